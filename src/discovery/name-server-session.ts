/**
 * Decides which name server this process uses, and when to switch servers. Here, a *session* is the use of one
 * connection to one name server. A `NameServerSession` starts a new session whenever the last one has ended.
 *
 *   WAITING ──random wait──▶ TRYING ──the server answers a beat──▶ UP
 *   TRYING ──no answer in time, or NOT_READY──▶ WAITING for the next server
 *   UP ──connection closed, two beats without any answer, or NOT_READY──▶ WAITING for the next server
 *   UP, frozen server ──another server answers and isn't frozen──▶ UP with that server
 *
 * A *beat* is a heartbeat request. When a connection closes, the name server ends the registrations that were made on
 * it. So a client leaves a name server by closing the connection. `ServerOrder` decides which name server to try next,
 * and when.
 *
 * A name server is *frozen* while it can't reach a majority of the cluster. The client keeps using a frozen server, but
 * at each beat it asks all other name servers for their state. It moves to the first one that is ready and not frozen
 * (rule `majMove` of src/roles/nameserver/README.md).
 */

import { doubledMs } from '../base/doubling.js';
import { ErrorCode, isTaskdError, Retry, TaskdError } from '../base/errors.js';
import type { OwnConnection } from '../net/rpc/caller.js';
import type { Connections } from '../net/rpc/connections.js';
import { isInterruption, isSlowAnswer } from '../net/rpc/interruptions.js';
import type { taskd } from '../net/wire/generated/messages.js';
import { beat, listNodes } from '../net/wire/methods.js';
import type { Timer } from '../runtime/clock.js';
import { type Address, formatAddress } from '../runtime/net.js';
import type { Runtime } from '../runtime/runtime.js';
import { firstWaitMs, ServerOrder } from './server-order.js';

const beatMs = 3_000;
/** The session ends if the name server sends nothing for this many beats. */
const unansweredMax = 2;
/** Timeout for connecting. The first request gets the same timeout. A live server needs only milliseconds. */
const tryMs = 1_000;
/** The timeout doubles up to this value while no name server answers, and some are only slow. */
const tryMsMax = 4_000;

/** The callbacks of a `NameServerSession`. None of them is called from its constructor. */
export interface SessionListener {
  /** A session is established. `connection` can be used until `down` is called. */
  up(connection: OwnConnection): void;
  /** The session has ended. The client is looking for another name server. */
  down(): void;
  /** The beat sent at `sentMs` was answered. */
  beatAnswered(answer: taskd.BeatResponse, sentMs: number): void;
  /** All name servers were tried without success. `reason` is the error of one of them. The client keeps trying. */
  noneAnswered(reason: Error): void;
}

export class NameServerSession {
  readonly #runtime: Runtime;
  readonly #connections: Connections;
  readonly #servers: readonly Address[];
  readonly #listener: SessionListener;
  readonly #order: ServerOrder;
  #connection: OwnConnection | undefined;
  /** Index in `#servers` of the current name server. */
  #server = 0;
  #next: { readonly server: number; readonly atMs: number; readonly timer: Timer } | undefined;
  #beatTimer: Timer | undefined;
  #unanswered = 0;
  /** Failed rounds in a row in which a server was too slow. */
  #slowRounds = 0;
  /** The timeouts and lost connections of the current round. */
  #interruptions: Error[] = [];
  #isTryingOthers = false;
  #isClosed = false;

  /** Immediately starts to look for a name server. */
  constructor(runtime: Runtime, connections: Connections, servers: readonly Address[], user: SessionListener) {
    this.#runtime = runtime;
    this.#connections = connections;
    this.#servers = servers;
    this.#listener = user;
    this.#order = new ServerOrder(servers.length, runtime.random);
    this.#tryNext();
  }

  /** The connection to the current name server. */
  get connection(): OwnConnection | undefined {
    return this.#connection;
  }

  /** Call this when the name server has sent anything over `connection`. Resets the count of unanswered beats. */
  heard(connection: OwnConnection): void {
    if (this.#connection === connection) this.#unanswered = 0;
  }

  /**
   * Call this when the current name server has reported that it is frozen. Moves to another name server if any of them
   * is ready and not frozen.
   */
  leaveIfPossible(connection: OwnConnection): void {
    if (this.#connection === connection) this.#tryOthers(connection);
  }

  /** Ends this session and tries the next name server. */
  leave(connection: OwnConnection, reason: Error): void {
    if (this.#connection !== connection || this.#isClosed) return;
    const nowMs = this.#runtime.clock.monotonicMs();
    this.#order.lost(this.#server, nowMs);
    this.#drop(connection);
    this.#log('a name server session ended', this.#server, { reason: reason.message });
    this.#tryNext();
  }

  /**
   * Call this when a request is waiting for a session. Shortens the backoff, so that the next attempt to connect starts
   * within half a second.
   */
  trySoon(): void {
    if (this.#next === undefined) return;
    const { server, atMs, timer } = this.#next;
    if (atMs - this.#runtime.clock.monotonicMs() <= firstWaitMs) return;
    timer.cancel();
    this.#tryLater(server, this.#runtime.random.unit() * firstWaitMs);
  }

  /** Closes the connection. No callback is called after this. */
  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#next?.timer.cancel();
    this.#beatTimer?.cancel();
    this.#connection?.close();
    this.#connection = undefined;
  }

  #tryNext(): void {
    const { server, waitMs } = this.#order.next(this.#runtime.clock.monotonicMs());
    if (waitMs === 0) void this.#try(server);
    else this.#tryLater(server, waitMs);
  }

  #tryLater(server: number, waitMs: number): void {
    const { clock } = this.#runtime;
    const timer = clock.timer(waitMs, () => {
      this.#next = undefined;
      void this.#try(server);
    });
    this.#next = { server, atMs: clock.monotonicMs() + waitMs, timer };
  }

  /** Tries to start a session: connects and sends one beat. If the name server isn't ready, the beat fails. */
  async #try(server: number): Promise<void> {
    let connection: OwnConnection | undefined;
    const deadlineMs = doubledMs(tryMs, tryMsMax, this.#slowRounds);
    try {
      connection = await this.#connections.dial(this.#servers[server]!, deadlineMs);
      const { message } = await connection.call(beat, {}, { deadlineMs });
      if (this.#isClosed) connection.close();
      else this.#up(server, connection, message.frozen);
    } catch (error) {
      connection?.close();
      if (this.#isClosed) return;
      this.#failed(server, forCallers(this.#servers[server]!, error as Error));
    }
  }

  #failed(server: number, reason: Error): void {
    this.#log('a name server does not answer', server, { reason: reason.message });
    const isRoundOver = this.#order.failed(server, this.#runtime.clock.monotonicMs());
    if (isInterruption(reason)) this.#interruptions.push(reason);
    if (isRoundOver) {
      const interruptions = this.#interruptions.splice(0);
      this.#slowRounds = interruptions.some(isSlowAnswer) ? this.#slowRounds + 1 : 0;
      // A server that is down must not hide one that is worth another try.
      this.#listener.noneAnswered(isTaskdError(reason, ErrorCode.NOT_SENT) ? (interruptions.at(-1) ?? reason) : reason);
    }
    if (!this.#isClosed) this.#tryNext();
  }

  #up(server: number, connection: OwnConnection, isFrozen: boolean): void {
    const { clock, random } = this.#runtime;
    this.#server = server;
    this.#connection = connection;
    this.#unanswered = 0;
    this.#slowRounds = 0;
    this.#interruptions = [];
    this.#order.reached(server, clock.monotonicMs());
    this.#log('a name server answers', server);
    connection.onDrain(() => this.leave(connection, new Error('the name server asked its clients to disconnect')));
    connection.onClose((error) => this.leave(connection, error ?? new Error('the name server closed the connection')));
    if (this.#connection !== connection) return;
    // Start after a random time, so that clients that connect together don't send their beats together.
    this.#armBeat(connection, random.unit() * beatMs);
    this.#listener.up(connection);
    if (isFrozen) this.leaveIfPossible(connection);
  }

  #armBeat(connection: OwnConnection, waitMs: number): void {
    this.#beatTimer = this.#runtime.clock.timer(waitMs, () => {
      if (this.#unanswered >= unansweredMax) {
        const text = `the name server sent nothing for ${unansweredMax} heartbeats`;
        this.leave(connection, new TaskdError(ErrorCode.DEADLINE, text));
        return;
      }
      this.#armBeat(connection, beatMs);
      void this.#beat(connection);
    });
  }

  async #beat(connection: OwnConnection): Promise<void> {
    const sentMs = this.#runtime.clock.monotonicMs();
    this.#unanswered++;
    try {
      const { message } = await connection.call(beat, {}, { deadlineMs: unansweredMax * beatMs });
      if (this.#connection !== connection) return;
      this.#unanswered = 0;
      if (message.frozen) this.leaveIfPossible(connection);
      this.#listener.beatAnswered(message, sentMs);
    } catch (error) {
      if (isTaskdError(error, ErrorCode.NOT_READY)) this.leave(connection, error);
      // Ignore other errors: the session ends when too many beats are unanswered or the connection closes.
    }
  }

  #tryOthers(from: OwnConnection): void {
    if (this.#isTryingOthers || this.#servers.length === 1) return;
    this.#isTryingOthers = true;
    this.#runtime.clock.timer(this.#runtime.random.unit() * firstWaitMs, () => {
      const others = this.#connection === from ? this.#order.others(this.#server) : [];
      void Promise.all(others.map((server) => this.#tryToMove(server, from))).then(() => {
        this.#isTryingOthers = false;
      });
    });
  }

  /**
   * Tries another server. If it is ready and not frozen, moves the session there. The move is abandoned if `from` is no
   * longer the current connection.
   */
  async #tryToMove(server: number, from: OwnConnection): Promise<void> {
    let connection: OwnConnection | undefined;
    try {
      connection = await this.#connections.dial(this.#servers[server]!, tryMs);
      const { message } = await connection.call(listNodes, {}, { deadlineMs: tryMs });
      if (message.ready && !message.frozen && connection.isOpen && this.#connection === from) {
        this.#order.lost(this.#server, this.#runtime.clock.monotonicMs());
        this.#drop(from);
        this.#up(server, connection, false);
        return;
      }
    } catch (error) {
      this.#log('a name server does not answer', server, { reason: (error as Error).message });
    }
    connection?.close();
  }

  /** Calls the listener's `down` first, so that the listener stops using the connection before it is closed. */
  #drop(connection: OwnConnection): void {
    this.#connection = undefined;
    this.#beatTimer?.cancel();
    this.#listener.down();
    connection.close();
  }

  #log(what: string, server: number, more: { readonly reason?: string } = {}): void {
    this.#runtime.logger.debug({ nameServer: formatAddress(this.#servers[server]!), ...more }, what);
  }
}

/** Turns the error of the first beat into one for the calls that wait for a session. Their requests were not sent. */
function forCallers(address: Address, cause: Error): Error {
  if (isTaskdError(cause, ErrorCode.DEADLINE, ErrorCode.CONNECTION_LOST)) {
    const what = cause.code === ErrorCode.DEADLINE ? 'did not answer in time' : 'closed the connection';
    const text = `the name server at ${formatAddress(address)} ${what}: check its load and the network`;
    return new TaskdError(ErrorCode.NOT_SENT, text, { retry: Retry.OTHER, cause });
  }
  if (!isTaskdError(cause, ErrorCode.UNKNOWN_METHOD)) return cause;
  const text = `${formatAddress(address)} is a server, but not a name server: give the address of a name server`;
  return new TaskdError(ErrorCode.UNKNOWN_METHOD, text, { retry: Retry.OTHER, cause });
}
