/**
 * Serves fetches as long polls. A fetch is answered as soon as there is enough data or an error, and at the latest when
 * its wait time expires.
 *
 * Recent data is sent from memory. Answers with recent data are small, so copying their bytes is cheaper than the
 * system calls for sending a file. For data that is only on disk, the answer contains file regions instead of bytes,
 * and the connection sends the bytes from the files. Only `coldReadsMax` fetches can open files at the same time, so
 * that consumers with a large lag can't occupy the whole thread pool.
 *
 * A client can set the flag `checked` to have the broker verify each batch. The broker then reads the batches into
 * memory, instead of sending file regions.
 */
import { ErrorCode, Retry, TaskdError } from '../../../base/errors.js';
import { partitionKey } from '../../../base/partition-key.js';
import { type MemoryLimited, poolBytes } from '../../../base/pool-sizes.js';
import { taskdErrorInfo } from '../../../net/rpc/error-info.js';
import type { ServerCall } from '../../../net/rpc/service.js';
import type { taskd } from '../../../net/wire/generated/messages.js';
import type { Clock } from '../../../runtime/clock.js';
import { bytesOf, type Piece, releasePieces } from '../../../runtime/file-region.js';
import { LogRegion } from '../../../storage/log/segment-reader.js';
import { storageFailed } from '../../../storage/log/storage-error.js';
import type { Timers } from '../../../timer/timers.js';
import type { ClientQuota } from '../client-quota.js';
import type { Partition } from '../partitions/partition.js';
import type { Partitions } from '../partitions/partitions.js';
import { AnswerBudget } from './answer-budget.js';
import { answerEarlyMs, FetchQuota, type MeteredFetch } from './fetch-quota.js';
import { Purgatory, type PurgatoryLimits, type Waiting } from './purgatory.js';

type FetchCall = ServerCall<taskd.IFetchResponse>;

export const fetchPartitionsMax = 1_024;
/** Limit on the bytes in one answer. An answer exceeds it only if its first batch alone is larger. */
export const fetchBytesMax: number = 8 * 1024 * 1024;
/** Limit on the bytes of an answer if the fetch sets none. */
const fetchBytesDefault: number = 1024 * 1024;
const fetchWaitMaxMs = 30_000;
/**
 * Limits on the number of waiting fetches, and on the number of partitions that they request. Each requested partition
 * takes a few hundred bytes of memory while its fetch waits, and needs one lookup when the fetch is answered.
 */
const waitingLimits: PurgatoryLimits = { waitingMax: 100_000, keysMax: 262_144, peerKeysMax: 32_768 };
/** Limit on concurrent *cold* reads: fetches that have to open or read files. */
const coldReadsMax = 8;
/**
 * Refuse a peer's fetches while more than this many bytes are queued for sending to it. Queued file regions need little
 * memory, but they must be limited too, because each one keeps a segment file open.
 */
const peerQueuedBytesMax = 256 * 1024 * 1024;
/**
 * Like `fetchBytesMax`, for a `checked` fetch. The limit is lower because such an answer stays in memory until it is
 * sent.
 */
const checkedBytesMax: number = 1024 * 1024;
/**
 * The part of the pool `unread` for `checked` answers that are read from disk. An answer counts from the start of its read until it is
 * sent.
 */
const ownedShare = 1 / 8;
/**
 * The limit on those for one peer. While a peer is at this limit, its `checked` fetches that need a disk read fail with
 * BUSY.
 */
const peerOwnedBytesMax: number = 1024 * 1024;
/**
 * The part for queued answers that share memory with a log's buffers. If a client stops reading, its answers keep
 * these buffers in memory even after the log has dropped them. Above the limit, fetches are served from files.
 */
const lentShare = 1 / 16;

interface Wanted {
  readonly topicId: number;
  readonly partition: number;
  readonly offset: number;
  readonly bytesMax: number;
  /** Data below this offset is already counted in the fetch's `readyBytes`. */
  counted: number;
}

interface Fetch extends Waiting, MeteredFetch {
  readonly call: FetchCall;
  readonly wanted: readonly Wanted[];
  readonly bytesMax: number;
  readonly bytesMin: number;
  readonly isChecked: boolean;
  /** Total bytes available to this fetch, as of the last check of each partition. */
  readyBytes: number;
  timer: number;
}

/** The part of an answer that comes from one partition. */
interface Found {
  readonly state: Partition | undefined;
  readonly pieces: readonly Piece[];
  readonly bytes: number;
  /** The offset after the last record in `pieces`, if known. */
  readonly end?: number | undefined;
  readonly error: TaskdError | undefined;
}

export class FetchService {
  readonly #partitions: Partitions;
  readonly #timers: Timers;
  readonly #rates: ClientQuota;
  readonly #quota: FetchQuota<Fetch>;
  readonly #purgatory = new Purgatory<Fetch>(waitingLimits);
  readonly #lent: AnswerBudget;
  readonly #owned: AnswerBudget;
  readonly #coldQueue: Fetch[] = [];
  #coldReads = 0;
  /** Number of bytes that were sent from memory, for metrics. */
  memoryBytes = 0;
  #isStopped = false;

  constructor(partitions: Partitions, timers: Timers, quota: ClientQuota, clock: Clock, server: MemoryLimited) {
    const unreadBytes = poolBytes(server, 'unread');
    this.#lent = new AnswerBudget(lentShare * unreadBytes);
    this.#owned = new AnswerBudget(Math.max(ownedShare * unreadBytes, 4 * checkedBytesMax), peerOwnedBytesMax);
    this.#partitions = partitions;
    this.#timers = timers;
    this.#rates = quota;
    this.#quota = new FetchQuota(quota, timers, clock, (fetch) => this.#serve(fetch));
    partitions.onCommitted = (partition) => this.#wake(partition);
  }

  /** Number of fetches waiting for data. */
  get waiting(): number {
    return this.#purgatory.size;
  }

  /** Upper bound on the memory used by `checked` answers that are read from disk, including reads in flight. */
  get ownedBytes(): number {
    return this.#owned.bytes;
  }

  /** See `AnswerBudget.bytes`. */
  get lentBytes(): number {
    return this.#lent.bytes;
  }

  handle(request: taskd.FetchRequest, call: FetchCall): void {
    if (request.partitions.length === 0 || request.partitions.length > fetchPartitionsMax) {
      const message = `a fetch must name 1 to ${fetchPartitionsMax} partitions, but this one names ${request.partitions.length}`;
      call.fail(new TaskdError(ErrorCode.INVALID, message));
      return;
    }
    const wanted = request.partitions.map(({ topicId, partition, offset, bytesMax }) => {
      return {
        topicId: topicId ?? 0,
        partition: partition ?? 0,
        offset: offset ?? 0,
        bytesMax: bytesMax || fetchBytesMax,
        counted: offset ?? 0,
      };
    });
    const keys = wanted.map(({ topicId, partition }) => partitionKey(topicId, partition));
    if (new Set(keys).size < keys.length) {
      call.fail(new TaskdError(ErrorCode.INVALID, 'a fetch must name each partition only once; remove the duplicates'));
      return;
    }
    const fetch: Fetch = {
      keys,
      peerId: call.peer.id,
      call,
      wanted,
      bytesMax: Math.min(
        request.bytesMax || fetchBytesDefault,
        request.checked ? checkedBytesMax : fetchBytesMax,
        this.#rates.bytesAtOnce(call.peer.clientId),
      ),
      bytesMin: Math.min(request.bytesMin, fetchBytesMax),
      isChecked: request.checked,
      readyBytes: 0,
      reserved: 0,
      timer: 0,
    };
    const waitMs = Math.min(request.waitMs, fetchWaitMaxMs, call.remainingMs() - answerEarlyMs);
    if (waitMs > 0 && !this.#isStopped && !this.#isReady(fetch) && this.#purgatory.add(fetch))
      this.#park(fetch, waitMs);
    else this.#answer(fetch);
  }

  /** Answers all waiting fetches with the data that is available. Later fetches are answered without waiting. */
  stop(): void {
    this.#isStopped = true;
    this.#quota.stop();
    for (const fetch of this.#purgatory.drain()) {
      this.#timers.cancel(fetch.timer);
      this.#answer(fetch);
    }
  }

  #park(fetch: Fetch, waitMs: number): void {
    fetch.timer = this.#timers.after(waitMs, () => {
      if (this.#purgatory.remove(fetch)) this.#answer(fetch);
    });
    fetch.call.onCancel(() => {
      if (!this.#purgatory.remove(fetch)) return;
      this.#timers.cancel(fetch.timer);
      fetch.call.reply({});
    });
  }

  #wake(partition: Partition): void {
    for (const fetch of this.#purgatory.wake(partition.key, (each, index) => this.#countReady(each, index))) {
      this.#timers.cancel(fetch.timer);
      this.#answer(fetch);
    }
  }

  /** True if the fetch can be answered now: it has enough bytes, a partition has an error, or data is only on disk. */
  #isReady(fetch: Fetch): boolean {
    if (fetch.bytesMin === 0) return true;
    for (let index = 0; index < fetch.wanted.length; index++) if (this.#countReady(fetch, index)) return true;
    return false;
  }

  /**
   * Counts the bytes that one partition of the fetch has gained since it was last checked. Returns true if the fetch
   * can be answered now.
   */
  #countReady(fetch: Fetch, index: number): boolean {
    const wanted = fetch.wanted[index]!;
    const partition = this.#partitions.find(wanted.topicId, wanted.partition);
    if (partition === undefined || problemOf(partition, wanted.offset) !== undefined) return true;
    const { highWatermark } = partition;
    if (wanted.counted >= highWatermark) return false;
    const bytes = fetch.bytesMin > 1 ? partition.log.hotBytes(wanted.counted) : undefined;
    if (bytes === undefined) return true;
    wanted.counted = highWatermark;
    fetch.readyBytes += bytes;
    return fetch.readyBytes >= fetch.bytesMin;
  }

  #answer(fetch: Fetch): void {
    this.#quota.admit(fetch);
  }

  #serve(fetch: Fetch): void {
    if (fetch.call.isCancelled) {
      // Reply anyway, because a cancelled call counts as running until it is answered.
      this.#quota.settle(fetch, 0);
      fetch.call.reply({});
      return;
    }
    if (fetch.call.peer.queuedBytes > peerQueuedBytesMax) {
      this.#fail(fetch, sendQueueFull());
      return;
    }
    const answer = new Answer(fetch.bytesMax);
    for (const wanted of fetch.wanted) {
      const found = this.#find(fetch, wanted, answer.left);
      if (found === undefined) {
        answer.drop();
        this.#answerCold(fetch);
        return;
      }
      answer.add(found);
    }
    this.#reply(answer, fetch);
  }

  #reply(answer: Answer, fetch: Fetch): void {
    this.#quota.settle(fetch, answer.bytes);
    answer.reply(fetch, this.#partitions.startId);
  }

  #fail(fetch: Fetch, error: TaskdError): void {
    this.#quota.settle(fetch, 0);
    fetch.call.fail(error);
  }

  /** Returns the partition's part of the answer. Returns undefined if the data must first be read from the disk. */
  #find(fetch: Fetch, wanted: Wanted, bytesMax: number): Found | undefined {
    const state = this.#partitions.find(wanted.topicId, wanted.partition);
    if (state === undefined) {
      return { state, pieces: [], bytes: 0, error: this.#partitions.absence(wanted.topicId, wanted.partition) };
    }
    const error = problemOf(state, wanted.offset);
    if (error !== undefined || wanted.offset >= state.highWatermark || bytesMax === 0) {
      return { state, pieces: [], bytes: 0, error };
    }
    const most = Math.min(wanted.bytesMax, bytesMax);
    const hot = state.log.readHot(wanted.offset, most);
    const lent = hot === undefined ? undefined : this.#lent.lend(fetch.call.peer, hot);
    if (lent === undefined && fetch.isChecked) return undefined;
    const pieces = lent ?? state.log.regionsNow(wanted.offset, most);
    if (pieces === undefined) return undefined;
    const bytes = bytesOf(pieces);
    if (lent !== undefined) this.memoryBytes += bytes;
    return { state, pieces, bytes, end: endOf(pieces), error: undefined };
  }

  #answerCold(fetch: Fetch): void {
    if (this.#coldReads >= coldReadsMax) {
      this.#coldQueue.push(fetch);
      return;
    }
    const { peer } = fetch.call;
    const reserved = fetch.isChecked ? fetch.bytesMax : 0;
    if (fetch.isChecked && !this.#owned.begin(peer, reserved)) {
      this.#fail(fetch, checkedMemoryFull());
      return;
    }
    this.#coldReads++;
    void this.#readCold(fetch).then((answer) => {
      this.#coldReads--;
      if (fetch.isChecked) this.#owned.end(peer, reserved, answer instanceof TaskdError ? 0 : answer.bytes);
      if (answer instanceof TaskdError) this.#fail(fetch, answer);
      else if (fetch.call.peer.queuedBytes > peerQueuedBytesMax) {
        answer.drop();
        this.#fail(fetch, sendQueueFull());
      } else this.#reply(answer, fetch);
      this.#answerQueued();
    });
  }

  /**
   * Serves queued fetches until `coldReadsMax` reads are in flight again. This needs a loop, because a queued fetch
   * doesn't always start a read: it might have been cancelled, or might no longer need to open a file.
   */
  #answerQueued(): void {
    while (this.#coldReads < coldReadsMax) {
      const next = this.#coldQueue.shift();
      if (next === undefined) return;
      this.#serve(next);
    }
  }

  async #readCold(fetch: Fetch): Promise<Answer | TaskdError> {
    const answer = new Answer(fetch.bytesMax);
    for (const wanted of fetch.wanted) {
      const found = await this.#findAnywhere(fetch, wanted, answer.left);
      if (found instanceof TaskdError) {
        answer.drop();
        return found;
      }
      answer.add(found);
    }
    return answer;
  }

  async #findAnywhere(fetch: Fetch, wanted: Wanted, bytesMax: number): Promise<Found | TaskdError> {
    try {
      const hot = this.#find(fetch, wanted, bytesMax);
      if (hot !== undefined) return hot;
      const state = this.#partitions.get(wanted.topicId, wanted.partition);
      const most = Math.min(wanted.bytesMax, bytesMax);
      const pieces = await (fetch.isChecked
        ? state.log.read(wanted.offset, most)
        : state.log.regions(wanted.offset, most));
      return { state, pieces, bytes: bytesOf(pieces), end: endOf(pieces), error: undefined };
    } catch (error) {
      const state = this.#partitions.find(wanted.topicId, wanted.partition);
      // If this read has put the partition out of service, say that: the reader then waits for the repair.
      const refusal = state?.isReadable === false ? state.refusal : undefined;
      if (error instanceof TaskdError) return { state, pieces: [], bytes: 0, error: refusal ?? error };
      const what = `partition ${wanted.partition} of topic ${wanted.topicId} could not be read`;
      const { message } = storageFailed(what, "repair the broker's disk or its permissions", error);
      return new TaskdError(ErrorCode.INTERNAL, message, { cause: error, retry: Retry.AFTER, retryAfterMs: 100 });
    }
  }
}

/**
 * Returns the error for a fetch at `offset` if the partition isn't readable or the offset is outside its log. Waiting
 * for data would not help in these cases.
 */
function problemOf(partition: Partition, offset: number): TaskdError | undefined {
  if (!partition.isReadable) {
    try {
      partition.assertServing();
    } catch (error) {
      if (error instanceof TaskdError) return error;
      throw error;
    }
  }
  const { logStart, logEnd } = partition;
  if (offset >= logStart && offset <= logEnd) return undefined;
  const message = `offset ${offset} is outside the log, which starts at offset ${logStart}; its next record will get offset ${logEnd}`;
  return new TaskdError(ErrorCode.OFFSET_OUT_OF_RANGE, message);
}

/**
 * Replaces the data with an error if the partition stopped during the disk read. A stopped partition has no known high
 * watermark. If the data were sent without one, a client would mistake the end of the data for the end of the log.
 */
function failedIfStopped(found: Found, offset: number): Found {
  const { state } = found;
  if (state === undefined || state.isReadable || found.error !== undefined) return found;
  releasePieces(found.pieces);
  return { state, pieces: [], bytes: 0, error: problemOf(state, offset) };
}

function endOf(pieces: readonly Piece[]): number | undefined {
  const last = pieces.at(-1);
  return last instanceof LogRegion ? last.end : undefined;
}

function sendQueueFull(): TaskdError {
  const message = `more than ${peerQueuedBytesMax} bytes of earlier answers are still queued for this connection: read them first`;
  return new TaskdError(ErrorCode.BUSY, message, { retry: Retry.AFTER, retryAfterMs: 100 });
}

function checkedMemoryFull(): TaskdError {
  const message =
    'the memory for answers with checked batches is full, for this connection or for the whole broker: read earlier answers first, and send fewer fetches in parallel';
  return new TaskdError(ErrorCode.BUSY, message, { retry: Retry.AFTER, retryAfterMs: 100 });
}

/** Collects the data of all partitions of a fetch, up to its byte limit. */
class Answer {
  left: number;
  readonly #bytesMax: number;
  readonly #found: Found[] = [];

  constructor(bytesMax: number) {
    this.left = bytesMax;
    this.#bytesMax = bytesMax;
  }

  get bytes(): number {
    let bytes = 0;
    for (const found of this.#found) bytes += found.bytes;
    return bytes;
  }

  /**
   * Adds a partition's part of the answer. If its data doesn't fit into the remaining bytes, adds the part without
   * data. The first partition that has data always keeps it. Batches are never split, so without this exception a batch
   * larger than the limit could never be fetched.
   */
  add(found: Found): void {
    const fits = found.bytes <= this.left || this.left === this.#bytesMax;
    if (fits) {
      this.#found.push(found);
      this.left = Math.max(0, this.left - found.bytes);
    } else {
      releasePieces(found.pieces);
      this.#found.push({ ...found, pieces: [], bytes: 0 });
    }
  }

  /** Releases the data of an answer that is not sent. */
  drop(): void {
    for (const { pieces } of this.#found) releasePieces(pieces);
  }

  reply(fetch: Fetch, startId: number): void {
    const payload: Piece[] = [];
    const partitions = this.#found.map((found, i) => {
      const { topicId, partition, offset } = fetch.wanted[i]!;
      const { state, pieces, bytes, end, error } = failedIfStopped(found, offset);
      payload.push(...pieces);

      const each: taskd.IFetchedPartition = { topicId, partition, payloadBytes: bytes };
      if (state?.isReadable) {
        each.highWatermark = state.highWatermark;
        each.logStart = state.logStart;
        if (offset < state.logStart && offset >= state.deletedEnd) each.hasMissedNothing = true;
        const isAtEnd = offset === state.logEnd && offset === state.highWatermark;
        if (isAtEnd && state.isActive) each.lastAppendMs = state.log.lastTimestampMs;
        const pressure = state.internal ? state.pressure : undefined;
        if (pressure !== undefined) each.pressure = pressure;
      }
      if (end !== undefined && bytes > 0) each.nextOffset = end;
      if (error !== undefined) each.error = taskdErrorInfo(error);
      return each;
    });
    fetch.call.reply({ partitions, startId }, payload);
  }
}
