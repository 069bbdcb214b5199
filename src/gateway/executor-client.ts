/** Calls one executor over HTTP. It uses no proxy, follows no redirect, and never repeats a call. */
import * as http from 'node:http';
import * as https from 'node:https';
import type { LookupFunction, Socket } from 'node:net';
import type { Clock } from '../runtime/clock.js';
import { addressAttempts } from '../runtime/node/address-attempts.js';
import { LongAnswer } from './long-answer.js';
import { callHeaders, parseJson, type Reply, replyIn } from './wire.js';

export type CallName = 'beat' | 'idleBeat' | 'run' | 'trigger' | 'kill' | 'log';

/**
 * - `refused`: nothing listens at the address.
 * - `unsent`: there was no connection for another reason, or `maySend` has refused.
 * - `unclear`, `too-large`: the executor may have acted on the request.
 */
export type Answer =
  | ({ readonly kind: 'reply' } & Reply)
  | { readonly kind: 'refused' | 'unsent' | 'unclear' | 'too-large'; readonly message: string };

export const callMsMax = 3_000;
const logMsMax = 10_000;
const noAnswer = (limitMs: number): string =>
  `no answer within ${limitMs} ms: check the executor's load, and that the gateway can reach its address`;
const tooLarge: Answer = { kind: 'too-large', message: "the answer has more than 2 MiB, and is not an executor's log" };

export class ExecutorClient {
  readonly #clock: Clock;
  readonly #base: URL;
  readonly #token: string;
  readonly #headers: http.OutgoingHttpHeaders;
  readonly #lookup: LookupFunction;
  readonly #scheme: typeof http | typeof https;
  /**
   * Only for `/log`. A reused connection may have been closed, which would leave the outcome of other calls unclear. And
   * if processes share an address, it would take all probes to the same one, which may not have the attempt.
   */
  readonly #agent: http.Agent;
  /** Beats keep one connection open. Its end is the only sign of the protocol that the executor's process has ended. */
  readonly #beatAgent: http.Agent;
  #open: { readonly socket: Socket; beats: number } | undefined;
  readonly #broke: ((beats: number) => void) | undefined;

  /** `broke` is called if the executor ends the connection of the beats without notice, with the number that it carried. */
  constructor(
    clock: Clock,
    base: URL,
    app: string,
    token: string,
    lookup: LookupFunction,
    broke?: (beats: number) => void,
  ) {
    this.#clock = clock;
    this.#base = base;
    this.#token = token;
    this.#headers = callHeaders(app, token);
    this.#lookup = lookup;
    this.#scheme = base.protocol === 'https:' ? https : http;
    this.#agent = new this.#scheme.Agent({ keepAlive: true, maxFreeSockets: 4 });
    this.#beatAgent = new this.#scheme.Agent({ keepAlive: true });
    this.#broke = broke;
  }

  /** Never rejects. Asks `maySend` just before writing, because the process may be paused while it connects. */
  call(name: CallName, body: object, maySend?: () => boolean): Promise<Answer> {
    return new Promise((resolve) => {
      const agent = name === 'log' ? this.#agent : name === 'beat' && this.#beatAgent;
      const limitMs = name === 'log' ? logMsMax : callMsMax;
      const options = { method: 'POST', headers: this.#headers, agent, lookup: this.#lookup, ...addressAttempts() };
      const request = this.#scheme.request(new URL(name, this.#base), options);
      let isSent = false;
      const end = (answer: Answer): void => {
        timer.cancel();
        resolve(answer);
      };
      const fail = ({ code, message }: NodeJS.ErrnoException): void => {
        const kind = isSent ? 'unclear' : code === 'ECONNREFUSED' ? 'refused' : 'unsent';
        end({ kind, message: message || String(code) });
        request.destroy();
      };
      // The socket may have connected while this process was busy, so let its events arrive first.
      const timer = this.#clock.timer(limitMs, () => this.#clock.defer(() => fail(new Error(noAnswer(limitMs)))));
      const text = JSON.stringify(body);
      // Node writes a prepared request right after `connect`, which leaves a pause the least time after `maySend`.
      const isPrepared = this.#scheme === http;
      const send = (): void => {
        if (maySend?.() === false) fail(new Error('the gateway has lost its hold on the attempt or the executor'));
        else {
          isSent = true;
          if (!isPrepared) request.end(text);
        }
      };
      request.on('error', fail).on('socket', (socket) => {
        if (request.reusedSocket) send();
        else socket.prependOnceListener(this.#scheme === https ? 'secureConnect' : 'connect', send);
      });
      if (isPrepared) request.end(text);
      request.on('response', (response) => {
        if (name === 'beat') this.#watch(request.shouldKeepAlive ? response.socket : undefined);
        const body = new LongAnswer();
        response.on('error', fail).on('end', () => end(answerOf(response.statusCode!, body, this.#token)));
        response.on('data', (chunk: Buffer) => {
          body.add(chunk);
          if (name === 'log' || !body.isShortened) return;
          end(tooLarge);
          request.destroy();
        });
      });
    });
  }

  #watch(socket: Socket | undefined): void {
    if (socket === undefined) this.#open = undefined;
    else if (this.#open?.socket === socket) this.#open.beats++;
    else {
      const open = { socket, beats: 1 };
      this.#open = open;
      const ended = (): void => {
        if (this.#open !== open) return;
        this.#open = undefined;
        // The agent would give the half-closed socket to the next beat.
        socket.destroy();
        this.#broke?.(open.beats);
      };
      socket.once('end', ended).once('error', ended);
    }
  }

  close(): void {
    this.#open = undefined;
    this.#beatAgent.destroy();
    this.#agent.destroy();
  }
}

function answerOf(status: number, body: LongAnswer, token: string): Answer {
  if (status !== 200) {
    const message = `the answer has the HTTP status ${status}`;
    // A proxy's 5xx doesn't say whether the request has reached the executor.
    return status >= 400 && status < 500 ? { kind: 'reply', code: status, message } : { kind: 'unclear', message };
  }
  const reply = replyIn(parseJson(body.text(), token));
  if (body.isShortened) return reply === undefined ? tooLarge : { kind: 'reply', ...reply, isShortened: true };
  return reply === undefined
    ? { kind: 'unclear', message: "the answer is not the JSON of an executor's reply" }
    : { kind: 'reply', ...reply };
}
