import { busy, ErrorCode, TaskdError } from '../../../base/errors.js';
import { nameLengthMax } from '../../../base/limits.js';
import { listsLength } from '../../../model/labels.js';
import { replayRulesLibraries } from '../../../model/replay-rules.js';
import type { Peer, ServerCall, ServerStream } from '../../../net/rpc/service.js';
import type { taskd } from '../../../net/wire/generated/messages.js';
import type { Effect } from '../core/owner/decisions/effects.js';
import type { UntypedInput } from '../core/tables/journals/journal.js';
import { withArgumentsDetached, withResultDetached } from '../queries/detached-trailers.js';

type Push = taskd.SessionPush.$Properties;
type Stream = ServerStream<Push>;

/**
 * A *push* is one frame of the stream, and a *dispatch* hands one run to the worker. This is the limit on the total
 * size of the dispatches in one push, including their runs' arguments. It is well below the size limit of a frame's
 * meta (its Protobuf message), where the dispatches are encoded.
 */
const pushBytesMax = 256 * 1_024;
const pushCountMax = 4_096;
/** A refusal has a text, so this many answers take at most as much as the dispatches. */
const pushPaymentsMax = 256;
/** Estimated size of a dispatch without its arguments and names. */
const dispatchBytes = 64;
const pingsMax = 16;
const noPreparations: taskd.Preparation.$Properties[] = [];

/**
 * Identifies the last batch read from the shard's log. Workers store this mark with their leases, so that they can tell
 * if the log is later restored from an older copy.
 */
export interface LastRead {
  offset: number;
  appendMs: number;
}

type WholeDispatch = taskd.Dispatch.$Properties & { readonly untyped?: UntypedInput };

interface WaitingPing {
  readonly sentMs: number;
  readonly call: ServerCall<taskd.ISessionPingResponse>;
}

/**
 * Sends the messages of one session to its worker. Messages are buffered until the end of the event-loop turn. They
 * wait longer if the stream has no flow-control credit or the socket buffer is full.
 *
 * This class also keeps the worker's ping and claim calls open until `ShardCore` answers them.
 */
export class SessionStream {
  readonly id: number;
  /**
   * A secret that identifies the session. The worker's watchdog thread has a separate connection, so its messages name
   * the session by this key.
   */
  readonly key: number;
  /** Returns the extra shards of a split app. The worker needs a session in each of them too. */
  readonly #extraShards: () => readonly number[];
  /** Identifies the worker, in the form `appId/workerId`. */
  worker = '';
  appId = 0;
  processors: readonly string[] = [];
  incarnation = 0;
  /** See `Abilities.libraryRules`. */
  libraryRules = 0;
  isDraining = false;
  readonly #stream: Stream;
  readonly #lastRead: LastRead;
  #dispatches: taskd.Dispatch.$Properties[] = [];
  #cancels: number[] = [];
  #finalCancels: number[] = [];
  #begun: number[] = [];
  #held: number[] = [];
  #awaited: number[] = [];
  #payments: taskd.PaymentAnswer.$Properties[] = [];
  #preparations: taskd.Preparation.$Properties[] = [];
  readonly #keptSchemas: taskd.KeptSchemas.$Properties[] = [];
  #acknowledged: number[] = [];
  #acknowledgedOffset = 0;
  #pings: WaitingPing[] = [];
  #claim: ServerCall<taskd.IClaimResponse> | undefined;
  #mustRecall = false;
  #isWaiting = false;
  #isOver = false;
  /** The worker's monotonic clock minus ours, according to each of its last two pings. */
  #aheadMs = Number.NEGATIVE_INFINITY;
  #earlierAheadMs = Number.NEGATIVE_INFINITY;

  constructor(id: number, key: number, stream: Stream, lastRead: LastRead, extraShards: () => readonly number[]) {
    this.#extraShards = extraShards;
    this.#lastRead = lastRead;
    this.id = id;
    this.key = key;
    this.#stream = stream;
  }

  get peer(): Peer {
    return this.#stream.peer;
  }

  get knowsTypes(): boolean {
    return this.libraryRules >= replayRulesLibraries;
  }

  /** True if messages other than acknowledgements are waiting to be sent. */
  get isUrgent(): boolean {
    const tokens = this.#cancels.length + this.#begun.length + this.#held.length + this.#awaited.length;
    const others = this.#payments.length + this.#preparations.length + this.#keptSchemas.length;
    return this.#dispatches.length + others + tokens > 0 || this.#mustRecall;
  }

  /** Converts `dispatch.startByMs` from our monotonic clock to the worker's. */
  dispatch(whole: WholeDispatch): void {
    const dispatch = withTrailersDetached(whole);
    if (dispatch.startByMs == null) {
      this.#dispatches.push(dispatch);
      return;
    }
    // The time that a ping travels makes its estimate too small. So the deadline can be early, but never late.
    const startByMs = dispatch.startByMs + Math.max(this.#aheadMs, this.#earlierAheadMs);
    this.#dispatches.push({ ...dispatch, startByMs: Number.isFinite(startByMs) ? startByMs : null });
  }

  /** Call this for each ping from the worker's main thread. Its watchdog has another clock. */
  compareClocks(sentMs: number, arrivedMs: number): void {
    this.#earlierAheadMs = this.#aheadMs;
    this.#aheadMs = sentMs - arrivedMs;
  }

  /** Lets the worker start a single-attempt run, now that its LeaseBegun is on disk. */
  begin(token: number): void {
    this.#begun.push(token);
  }

  cancel(token: number, isFinal = false): void {
    if (isFinal) this.#finalCancels.push(token);
    this.#cancels.push(token);
  }

  hold(token: number): void {
    this.#held.push(token);
  }

  awaited(token: number): void {
    this.#awaited.push(token);
  }

  answerPayment(answer: taskd.PaymentAnswer.$Properties): void {
    this.#payments.push(answer);
  }

  prepare(request: taskd.Preparation.$Properties): void {
    this.#preparations.push(withArgumentsDetached(request));
  }

  keep(schemas: taskd.KeptSchemas.$Properties): void {
    this.#keptSchemas.push(schemas);
  }

  /** Makes the worker open a new session. Waiting dispatches are dropped, because its claim decides on their leases. */
  recall(): void {
    this.#mustRecall = true;
    this.#dispatches = [];
  }

  acknowledge(token: number, offset: number): void {
    this.#acknowledged.push(token);
    if (offset > this.#acknowledgedOffset) this.#acknowledgedOffset = offset;
  }

  /** Keeps the call until `pong` answers it. If too many pings are pending, fails the call and returns false. */
  awaitPong(sentMs: number, call: ServerCall<taskd.ISessionPingResponse>): boolean {
    if (this.#pings.length >= pingsMax) {
      call.fail(busy(`this session already has ${pingsMax} pending pings`, 1_000));
      return false;
    }
    this.#pings.push({ sentMs, call });
    return true;
  }

  pong(sentMs: number, epoch: number): void {
    const at = this.#pings.findIndex((ping) => ping.sentMs === sentMs);
    if (at < 0) return;
    const [ping] = this.#pings.splice(at, 1);
    ping!.call.reply({ epoch, sentMonotonicMs: sentMs, extraShards: [...this.#extraShards()] });
  }

  awaitClaim(call: ServerCall<taskd.IClaimResponse>): void {
    this.#claim?.fail(new TaskdError(ErrorCode.SUPERSEDED, 'a later claim of this session replaced this one'));
    this.#claim = call;
  }

  claimed({ epoch, kept, held }: Extract<Effect, { kind: 'claimed' }>, skipsTime: boolean): void {
    // Adopted attempts and schemas must arrive before the answer.
    if (this.#dispatches.length + this.#keptSchemas.length > 0) this.flush();
    this.#claim?.reply({
      epoch,
      kept: [...kept],
      held: [...held],
      sessionKey: this.key,
      takesLogs: true,
      takesArtifacts: true,
      takesJobSets: true,
      skipsTime,
      readOffset: this.#lastRead.offset,
      readAppendMs: this.#lastRead.appendMs,
    });
    this.#claim = undefined;
  }

  /** Sends the collected messages in frames of limited size, as far as the stream's credit allows. */
  flush(): void {
    if (this.#isWaiting || this.#isOver) return;
    const hasDispatches = this.#dispatches.length > 0;
    // They may be large, and must come before the runs that they apply to.
    for (; this.#keptSchemas.length > 0; this.#keptSchemas.shift())
      if (!this.#push({ keptSchemas: this.#keptSchemas[0]! })) return;
    while (this.#acknowledged.length > 0 || this.isUrgent) {
      const taken = this.#fitting();
      const isLast = taken === this.#dispatches.length;
      // They have arguments too, so they get frames without dispatches.
      const preparations = taken === 0 ? this.#fittingPreparations() : noPreparations;
      const push = {
        preparations,
        dispatches: isLast ? this.#dispatches : this.#dispatches.slice(0, taken),
        // Send all dispatches before the cancels, because a worker ignores cancels for unknown leases.
        cancels: isLast ? this.#cancels : [],
        finalCancels: isLast ? this.#finalCancels : [],
        awaited: isLast ? this.#awaited : [],
        acknowledged: this.#acknowledged,
        acknowledgedOffset: this.#acknowledgedOffset,
        begun: this.#begun,
        payments: this.#payments.length <= pushPaymentsMax ? this.#payments : this.#payments.slice(0, pushPaymentsMax),
        // In each frame, because the worker may start a dispatch before the next frame arrives.
        held: this.#held,
        notOwner: this.#mustRecall || null,
        readOffset: this.#lastRead.offset,
        readAppendMs: this.#lastRead.appendMs,
      };
      if (!this.#push(push)) return;
      this.#dispatches = isLast ? [] : this.#dispatches.slice(taken);
      if (isLast) {
        this.#cancels = [];
        this.#finalCancels = [];
        this.#held = [];
        this.#awaited = [];
      }
      this.#acknowledged = [];
      this.#begun = [];
      if (this.#payments.length > 0) this.#payments = this.#payments.slice(pushPaymentsMax);
      if (preparations.length > 0) this.#preparations = this.#preparations.slice(preparations.length);
      this.#mustRecall = false;
    }
    if (hasDispatches) this.#stream.flush();
  }

  /** Returns false if the stream has no room. It is flushed again when it has. */
  #push(push: taskd.SessionPush.$Properties): boolean {
    if (this.#stream.push(push)) return true;
    this.#isWaiting = true;
    this.#stream.onWritable(() => {
      this.#isWaiting = false;
      this.flush();
    });
    return false;
  }

  #fittingPreparations(): taskd.Preparation.$Properties[] {
    if (this.#preparations.length === 0) return noPreparations;
    let bytes = 0;
    const end = this.#preparations.findIndex(({ processor, arguments: args, trailer, defaults }, i) => {
      bytes += defaults?.length ?? 0;
      bytes += 2 * dispatchBytes + 3 * processor!.length + (args?.length ?? 0) + (trailer?.length ?? 0);
      return i > 0 && bytes > pushBytesMax;
    });
    return end < 0 ? this.#preparations : this.#preparations.slice(0, end);
  }

  /** Number of dispatches that fit into the next frame. */
  #fitting(): number {
    let bytes = 0;
    let count = 0;
    for (const dispatch of this.#dispatches) {
      const { job, processor, traceparent, argumentsArtifact } = dispatch;
      bytes += dispatchBytes + (dispatch.arguments?.length ?? 0) + 3 * ((job?.length ?? 0) + (processor?.length ?? 0));
      bytes += (traceparent?.length ?? 0) + (argumentsArtifact?.length ?? 0) + 3 * (dispatch.externalId?.length ?? 0);
      bytes += (dispatch.trailer?.length ?? 0) + (dispatch.journal?.defaults?.length ?? 0);
      bytes += dispatch.journal?.defaultsArtifact?.length ?? 0;
      if (dispatch.links != null) bytes += linksBytes(dispatch.links);
      if (count > 0 && (bytes > pushBytesMax || count >= pushCountMax)) break;
      count++;
    }
    return count;
  }

  /** Ends the session. The worker then asks again which scheduler owns the shard. */
  end(error: TaskdError): void {
    if (this.#isOver) return;
    this.flush();
    this.#isOver = true;
    this.#failCalls(error);
    this.#stream.push({ notOwner: true });
    this.#stream.end();
  }

  /** Ends the session. Call this when the stream has closed, whether or not the underlying connection is still open. */
  closed(): void {
    this.#isOver = true;
    this.#failCalls(new TaskdError(ErrorCode.CANCELLED, 'the session has ended'));
    this.#dispatches = [];
    this.#preparations = [];
  }

  #failCalls(error: TaskdError): void {
    for (const { call } of this.#pings) call.fail(error);
    this.#claim?.fail(error);
    this.#pings = [];
    this.#claim = undefined;
  }
}

function withTrailersDetached(whole: WholeDispatch): taskd.Dispatch.$Properties {
  const { links, untyped } = whole;
  const dispatch = withArgumentsDetached(whole, untyped === 'all');
  if (!links?.inputs?.length) return dispatch;
  const inputs = links.inputs.map((input) => withResultDetached(input, untyped !== undefined));
  return { ...dispatch, links: { ...links, inputs } };
}

function linksBytes({ key, labels, inputs }: taskd.RunLinks.$Properties): number {
  const inputBytes = (inputs ?? []).reduce(
    (sum, { result, trailer }) => sum + 3 * nameLengthMax + (result?.length ?? 0) + (trailer?.length ?? 0),
    0,
  );
  return dispatchBytes + 3 * ((key?.length ?? 0) + listsLength({ labels: labels ?? null })) + inputBytes;
}
