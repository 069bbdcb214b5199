/**
 * Exchanges the preface: the first eight bytes that each side sends. It consists of a magic number and the sender's
 * protocol version. The client sends its preface first. The server answers only if the magic number is correct, so that
 * port scans learn nothing.
 */
import { ErrorCode, Retry, TaskdError } from '../../base/errors.js';
import { guessProtocol, isMagic, preface, prefaceBytes, protocolMajor } from '../wire/preface.js';
import { Handler, type Inbound } from './channel.js';

/** Thrown when the peer doesn't speak our protocol. The peer gets no answer. */
export class WrongProtocolError extends Error {
  /** A guess at the protocol that the peer speaks instead, such as "TLS" or "HTTP". */
  readonly guess: string;

  constructor(guess: string) {
    super(`the peer does not speak taskd's protocol; it looks like ${guess}`);
    this.guess = guess;
  }
}

/** The error for a client that gets an answer in another protocol. */
function wrongPort(guess = 'an unknown protocol'): Error {
  const what = guess === 'HTTP' || guess === 'TLS' ? ', so it may be the admin port, which serves the console' : '';
  return new Error(`this port does not speak taskd's protocol but ${guess}${what}: use the port of taskd's --listen`);
}

export class PrefaceHandler extends Handler {
  readonly #isServer: boolean;
  readonly #received: Uint8Array = new Uint8Array(prefaceBytes);
  #have = 0;

  constructor(isServer: boolean) {
    super();
    this.#isServer = isServer;
  }

  override channelActive(): void {
    if (!this.#isServer) this.#send();
    this.next.channelActive();
  }

  override channelRead(message: Inbound): void {
    if (this.#have === prefaceBytes) {
      this.next.channelRead(message);
      return;
    }
    const chunk = message as Uint8Array;
    const count = Math.min(prefaceBytes - this.#have, chunk.length);
    this.#received.set(chunk.subarray(0, count), this.#have);
    this.#have += count;
    if (!isMagic(this.#received.subarray(0, this.#have))) {
      const guess = guessProtocol(this.#received.subarray(0, this.#have));
      throw this.#isServer ? new WrongProtocolError(guess ?? 'an unknown protocol, or a port scan') : wrongPort(guess);
    }
    if (this.#have < prefaceBytes) return;
    if (this.#isServer) this.#send();
    const major = this.#received[6]!;
    if (major !== protocolMajor) {
      throw new TaskdError(
        ErrorCode.UNSUPPORTED_VERSION,
        `this side speaks protocol version ${protocolMajor}, the peer ${major}; run the same release on both`,
        { retry: Retry.OTHER, hint: `${protocolMajor}` },
      );
    }
    if (count < chunk.length) this.next.channelRead(chunk.subarray(count));
  }

  #send(): void {
    this.channel.out.raw(preface);
    this.channel.wrote();
  }
}
