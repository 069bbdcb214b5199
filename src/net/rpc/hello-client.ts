/**
 * The client side of the hello, the handshake that opens every connection.
 *
 * States: waiting → open | refused.
 * - waiting: the hello was sent, directly after the preface (the first bytes of a connection, which identify the
 *   protocol). The hello contains the client's token, if the client has one.
 * - open: the server accepted the hello, and frames pass through to the rest of the pipeline.
 * - refused: the server rejected the hello, or the connection failed before a valid answer arrived.
 *
 * Current servers never send an `authChallenge`. A client that receives one disconnects with UNAUTHENTICATED.
 */
import { ErrorCode, TaskdError } from '../../base/errors.js';
import { inFlightCallsMax } from '../../base/limits.js';
import { version } from '../../base/version.js';
import { NetError } from '../../runtime/net.js';
import { Handler, type Inbound, type UserEvent } from '../transport/channel.js';
import type { FrameCodec } from '../transport/frame-codec.js';
import type { Heartbeat } from '../transport/heartbeat.js';
import { correlationOf, type Frame, Kind } from '../wire/frame.js';
import { OutboundFrame } from '../wire/frame-writer.js';
import { taskd } from '../wire/generated/messages.js';
import { hello } from '../wire/methods.js';
import { protocolMinor } from '../wire/preface.js';
import { fromErrorInfo } from './error-info.js';

/** The software name and version sent to the peer. */
export const software: string = `taskd-node/${version}`;

/** The heartbeat interval in the server's answer is clamped to `heartbeatMsMin`..`heartbeatMsMax`. */
const heartbeatMsMin = 100;
const heartbeatMsMax = 60_000;
/** Cap on `inFlightMax` in the server's answer, which limits the number of concurrent calls. */
const slotsMax = 0xffff;

export interface HelloEvents {
  /** The server accepted the hello. Called before the next handlers become active. */
  opened(answer: taskd.HelloOk): void;
  /** The server refused the hello, or the connection ended before the answer. Never called after `opened`. */
  refused(error: Error): void;
}

export class HelloClient extends Handler {
  readonly #codec: FrameCodec;
  readonly #heartbeat: Heartbeat;
  readonly #request: taskd.Hello.$Properties;
  readonly #events: HelloEvents;
  #state: 'waiting' | 'open' | 'refused' = 'waiting';

  constructor(codec: FrameCodec, heartbeat: Heartbeat, request: taskd.Hello.$Properties, events: HelloEvents) {
    super();
    this.#codec = codec;
    this.#heartbeat = heartbeat;
    this.#request = { ...request, software, minor: protocolMinor };
    this.#events = events;
  }

  override channelActive(): void {
    const out = new OutboundFrame();
    out.kind = Kind.REQ;
    out.method = hello.id;
    out.correlation = correlationOf(0, 1);
    out.codec = taskd.Hello;
    out.message = this.#request;
    out.deadlineMs = hello.deadlineMs;
    this.previous.write(out);
  }

  override channelRead(message: Inbound): void {
    if (this.#state === 'open') this.next.channelRead(message);
    else if (this.#state === 'waiting') this.#answered(message as Frame);
  }

  override channelReadComplete(): void {
    if (this.#state === 'open') this.next.channelReadComplete();
  }

  override userEvent(event: UserEvent): void {
    if (this.#state === 'open') this.next.userEvent(event);
    else this.#refuse(new NetError('ECONNRESET', 'the server closed the connection instead of answering the hello'));
  }

  override exceptionCaught(error: Error): void {
    if (this.#state === 'open') this.next.exceptionCaught(error);
    else this.#refuse(error);
  }

  override channelInactive(error: Error | undefined): void {
    if (this.#state === 'open') this.next.channelInactive(error);
    else this.#refuse(error ?? new NetError('ECONNRESET', 'the connection was closed before the hello was complete'));
  }

  #answered(frame: Frame): void {
    if (frame.kind === Kind.ERR) {
      this.#refuse(fromErrorInfo(frame.decode(taskd.ErrorInfo)));
      return;
    }
    if (frame.kind !== Kind.RES || frame.method !== hello.id) {
      throw new TaskdError(ErrorCode.MALFORMED, `the server answered the hello with a frame of kind ${frame.kind}`);
    }
    const answer = frame.decode(taskd.HelloOk);
    if (answer.authChallenge.length > 0) {
      throw new TaskdError(
        ErrorCode.UNAUTHENTICATED,
        'the server requires a kind of authentication that this client does not support',
      );
    }
    answer.heartbeatMs = Math.min(heartbeatMsMax, Math.max(heartbeatMsMin, answer.heartbeatMs));
    answer.inFlightMax = Math.min(slotsMax, Math.max(1, answer.inFlightMax || inFlightCallsMax));
    this.#state = 'open';
    this.#codec.open();
    this.#heartbeat.begin(answer.heartbeatMs);
    this.#events.opened(answer);
    this.next.channelActive();
  }

  #refuse(error: Error): void {
    if (this.#state !== 'waiting') return;
    this.#state = 'refused';
    // Close our side first. After refusing a hello, a server sends its FIN only once it has received ours.
    this.channel.close('end', error.message);
    this.#events.refused(error);
  }
}
