/**
 * The connection to another broker. It carries the messages of all partitions, in frames. It reconnects automatically
 * until `close` is called. Messages are dropped while the connection is down or congested; Raft sends them again.
 *
 * Each connection begins with the call `meet`, in which the two brokers exchange their identities. Frames travel in one
 * direction only, to the other broker. That broker opens its own connection for the frames that it sends.
 */
import { ErrorCode, isTaskdError, TaskdError } from '../../../base/errors.js';
import { loggedText } from '../../../base/logged-error.js';
import { poolBytes } from '../../../base/pool-sizes.js';
import type { Reason } from '../../../base/reason.js';
import { type ClientIdentity, dial, type RpcConnection } from '../../../net/rpc/connection.js';
import type { taskd } from '../../../net/wire/generated/messages.js';
import { meetBroker, replicaFrame } from '../../../net/wire/methods.js';
import type { Timer } from '../../../runtime/clock.js';
import { bytesOf } from '../../../runtime/file-region.js';
import type { Address } from '../../../runtime/net.js';
import type { Runtime } from '../../../runtime/runtime.js';
import type { Outgoing } from './raft-wire.js';

const dialMs = 1_000;
const retryMs = 200;
/** Log the reason once if no connection can be made for this long. A restart of a broker takes less. */
const reportMs = 5_000;
/**
 * Send an empty frame as a keep-alive if no frame was sent for this long. This is longer than the interval of the
 * leader's heartbeats.
 */
const beatMs = 300;
/** The other broker counts as down if no frame has arrived from it for this long. */
const silentMs = 1_000;
/** A broker checks its logs twice a second, so it reports missing records within this time after connecting. */
const newMs = 1_500;
/**
 * Reconnect if no frame has arrived for this long. After a network outage, an old TCP connection may take much longer
 * to resume than a new one takes to open.
 */
const redialMs = 3_000;
/** A frame is sent immediately once it has this many payload bytes. It can exceed the limit by one batch. */
const framePayloadBytes = 4 * 1024 * 1024;
/** A frame is sent immediately once it has this many messages. */
const frameMessagesMax = 4_096;

export interface LinkHost {
  identity(): taskd.BrokerIdentity.$Properties;
  /** The fields of a frame besides its messages. */
  header(link: Link): taskd.ReplicaFrame.$Properties;
  /** Notes the other broker's rules. Returns why it must get no records, or undefined. */
  refuseOlder(link: Link, other: taskd.BrokerIdentity): string | undefined;
  /** Called after each attempt to connect, successful or not. `refusal` is set if the other broker refused it. */
  met(link: Link, refusal: TaskdError | undefined): void;
}

export class Link {
  readonly id: number;
  readonly address: Address;
  /** The other broker's answer to `meet`. Undefined while there is no connection. */
  answer: taskd.MeetResponse | undefined;
  /** The `Peer.id` of the incoming connection from the other broker. Frames on any other connection are ignored. */
  peerId: number | undefined;
  /**
   * The `BrokerIdentity.process` from the incoming connection: a random number that the other broker picks each time it
   * starts.
   */
  process: number | undefined;
  /** The client id of the incoming connection. */
  clientId: string | undefined;
  /**
   * Used while the other broker leads: the send time of the latest heartbeat that this broker has accepted from it. The
   * time is on the other broker's monotonic clock. This broker echoes it in `ReplicaFrame.followed_ms`.
   */
  followingMs = 0;
  /**
   * Used while this broker leads: the send time of the latest heartbeat that the other broker has accepted. The time is
   * on this broker's monotonic clock. The other broker echoes it in `ReplicaFrame.followed_ms`.
   */
  followedMs = 0;
  /** Why the other broker should not lead, according to its latest frame. Empty if it has no problem. */
  problem = '';
  problemReason: Reason | undefined;
  /** See `ReplicaFrame.missed_free_bytes`. */
  missedFreeBytes = 0;
  sparedBytes = 0;
  /** See `ReplicaFrame.room_bytes`. */
  roomBytes = 0;
  /** How far the other broker's wall clock is ahead of the local clock. */
  clockAheadMs = 0;
  /** The `BrokerIdentity.replay_rules` that the other broker has last announced. 0 if it has not. */
  replayRules = 0;
  /** True once the first attempt to connect has ended. */
  wasTried = false;
  readonly #runtime: Runtime;
  readonly #client: ClientIdentity;
  readonly #host: LinkHost;
  #connection: RpcConnection | undefined;
  #retry: Timer | undefined;
  /** When the first of the failed attempts to connect ended. Undefined after a success. */
  #failedMs: number | undefined;
  #isReported = false;
  #isDialing = false;
  #heardMs: number = Number.NEGATIVE_INFINITY;
  #openedMs = 0;
  /** When the last frame was sent. */
  #sentMs: number = Number.NEGATIVE_INFINITY;
  /** The value of `followingMs` when the last frame was sent. */
  #sentFollowingMs = 0;
  #messages: taskd.ReplicaMessage.$Properties[] = [];
  #payload: Uint8Array[] = [];
  #payloadBytes = 0;
  #isClosed = false;

  constructor(runtime: Runtime, client: ClientIdentity, host: LinkHost, id: number, address: Address) {
    this.#runtime = runtime;
    this.#client = client;
    this.#host = host;
    this.id = id;
    this.address = address;
  }

  get isUp(): boolean {
    return this.#connection !== undefined && this.#runtime.clock.monotonicMs() - this.#heardMs < silentMs;
  }

  /** True if the connection is so new that the other broker may not have noticed yet that it lacks records. */
  get isNew(): boolean {
    return this.#runtime.clock.monotonicMs() - this.#openedMs < newMs;
  }

  get queuedBytes(): number {
    return this.#connection?.queuedBytes ?? 0;
  }

  heard(): void {
    this.#heardMs = this.#runtime.clock.monotonicMs();
  }

  /** Opens a new connection, and introduces this broker again. */
  reconnect(): void {
    this.#drop();
    if (!this.#isDialing && !this.#isClosed) void this.#connect();
  }

  /** Repeats `meet` on the current connection. Resolves with true if the call succeeds in time. */
  async isAlive(): Promise<boolean> {
    const request = { sender: this.#host.identity(), to: this.id };
    const call = this.#connection?.call(meetBroker, request, { deadlineMs: dialMs / 2 });
    return call !== undefined && (await call.catch(() => undefined)) !== undefined;
  }

  /** Adds a message to the next frame. */
  add({ fields, payload }: Outgoing): void {
    if (this.#connection === undefined || this.queuedBytes > 4 * poolBytes(this.#runtime, 'replication')) return;
    if (payload !== undefined) {
      fields.payloadBytes = bytesOf(payload);
      this.#payloadBytes += fields.payloadBytes;
      for (const chunk of payload) this.#payload.push(chunk);
    }
    this.#messages.push(fields);
    if (this.#payloadBytes >= framePayloadBytes || this.#messages.length >= frameMessagesMax) this.flush();
  }

  /**
   * Sends the queued messages in one frame. If `more` is given, adds its fields to the frame, and sends the frame even
   * if no messages are queued.
   */
  flush(more?: taskd.ReplicaFrame.$Properties): void {
    if (more === undefined && this.#messages.length === 0) return;
    const frame = Object.assign(this.#host.header(this), more);
    frame.messages = this.#messages;
    this.#connection?.send(replicaFrame, frame, this.#payload);
    this.#connection?.flush();
    this.#sentMs = frame.sentMs!;
    this.#sentFollowingMs = this.followingMs;
    this.#messages = [];
    this.#payload = [];
    this.#payloadBytes = 0;
  }

  /** Sends an empty frame if a keep-alive is due, or to acknowledge the other broker's heartbeat. */
  beat(): void {
    const isDue = this.#runtime.clock.monotonicMs() - this.#sentMs >= beatMs;
    if (isDue || this.followingMs !== this.#sentFollowingMs) this.flush({});
  }

  /**
   * Reconnects if no frame has arrived for `redialMs`. Call this periodically, but only once replication has started.
   * Until then, it is normal that no frames arrive.
   */
  check(): void {
    const sinceMs = Math.max(this.#heardMs, this.#openedMs);
    if (this.#connection !== undefined && this.#runtime.clock.monotonicMs() - sinceMs > redialMs) this.reconnect();
  }

  close(): void {
    this.#isClosed = true;
    this.#connection?.close();
    this.#connection = undefined;
    this.#drop();
  }

  #drop(): void {
    const connection = this.#connection;
    this.#retry?.cancel();
    this.#connection = this.answer = undefined;
    connection?.abort('reconnecting to the other broker');
  }

  async #connect(): Promise<void> {
    this.#isDialing = true;
    let connection: RpcConnection | undefined;
    let refusal: TaskdError | undefined;
    try {
      connection = await dial(this.#runtime, this.address, this.#client, dialMs);
      const sender = this.#host.identity();
      const { message } = await connection.call(meetBroker, { sender, to: this.id }, { deadlineMs: 2 * dialMs });
      const tooOld = this.#host.refuseOlder(this, message.receiver as taskd.BrokerIdentity);
      if (tooOld !== undefined) throw new TaskdError(ErrorCode.UNSUPPORTED_VERSION, tooOld);
      // Discard the connection if this broker has joined the cluster during the call. The call introduced this broker
      // as a non-member, so the other broker would ignore frames on this connection. Do the same if the rules were raised.
      const { folder, neededRules } = this.#host.identity();
      if (!this.#isClosed && sender.folder === folder && sender.neededRules === neededRules)
        this.#opened(connection, message);
    } catch (error) {
      if (isTaskdError(error, ...refusals)) refusal = error;
      else this.#failed(error);
    }
    this.#isDialing = false;
    this.wasTried = true;
    if (this.#connection === undefined) {
      connection?.close();
      this.#retryLater();
    }
    if (!this.#isClosed) this.#host.met(this, refusal);
  }

  #failed(error: unknown): void {
    const { clock, logger } = this.#runtime;
    this.#failedMs ??= clock.monotonicMs();
    if (this.#isReported || this.#isClosed || clock.monotonicMs() - this.#failedMs < reportMs) return;
    this.#isReported = true;
    logger.warn({ broker: this.id, reason: loggedText(error) }, 'cannot connect to another broker; trying again');
  }

  #opened(connection: RpcConnection, answer: taskd.MeetResponse): void {
    if (this.#isReported) this.#runtime.logger.info({ broker: this.id }, 'connected to another broker again');
    this.#failedMs = undefined;
    this.#isReported = false;
    this.#connection = connection;
    this.answer = answer;
    this.#openedMs = this.#runtime.clock.monotonicMs();
    this.#sentMs = Number.NEGATIVE_INFINITY;
    const lost = (): void => {
      if (this.#connection !== connection) return;
      this.#drop();
      this.#retryLater();
    };
    connection.onDrain(lost);
    connection.onClose(lost);
  }

  #retryLater(): void {
    this.#retry?.cancel();
    if (!this.#isClosed) this.#retry = this.#runtime.clock.timer(retryMs, () => this.reconnect());
  }
}

/** Errors that an operator must see. All other errors only mean that the other broker is unavailable. */
const refusals = [
  ErrorCode.CONFLICT,
  ErrorCode.DUPLICATE_ID,
  ErrorCode.DATA_REPLACED,
  ErrorCode.UNKNOWN_METHOD,
  ErrorCode.UNAUTHENTICATED,
  ErrorCode.FORBIDDEN,
] as const;
