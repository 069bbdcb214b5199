import { ErrorCode, isTaskdError } from '../../base/errors.js';
import { awaitedRunsMax } from '../../base/limits.js';
import { letSend } from '../../link/producer/producer.js';
import type { App, Schedulers, Stored } from '../../link/schedulers.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { awaitRuns } from '../../net/wire/methods.js';
import type { Clock } from '../../runtime/clock.js';

/** A batch waits this long for its runs to end. */
export const batchWaitMs = 1_000;
/** A batch is over after this long, even if no scheduler answers. */
export const batchMsMax = 3_000;
export const keptRunsMax = 4_096;
export const keptBytesMax: number = 8 * 1024 * 1024;
/** After a scheduler of 0.1.0 has refused a batch, none is sent for this long. */
const oldSchedulerMs = 60_000;

interface OwnRun {
  readonly shard: number;
  readonly jobsTopicId: number;
  readonly run: number;
  readonly createdMs: number;
  readonly arguments: Uint8Array;
}

interface Waiting {
  readonly own: OwnRun;
  readonly resolve: (view: taskd.RunView | undefined) => void;
}

interface Batch {
  readonly shard: number;
  readonly jobsTopicId: number;
  readonly waiting: Map<number, Waiting>;
}

/**
 * Callers get their results in slices of this many. The server then works on what the callers of one slice submit, while
 * this process handles the next. Otherwise each would wait while the other handles one large group.
 */
const sliceRuns = 128;
const noBytes = new Uint8Array(0);

/**
 * The short way of `runs.result`, for a run that this client has submitted and that ends soon. The client keeps the
 * run's arguments, so the scheduler need not read and return them. Runs that are awaited in the same turn of the event
 * loop share one call.
 *
 * It handles no failure. In any unusual case it gives the run up, and `runs.result` asks with `getRun`.
 */
export class OwnResults {
  readonly #clock: Clock;
  readonly #schedulers: Schedulers;
  /** The runs that were submitted and not yet awaited, by id. */
  readonly #kept = new Map<string, OwnRun>();
  #keptBytes = 0;
  /** False from when a limit is reached until the next `await`, so that a client that only submits keeps nothing. */
  #isKeeping = true;
  #pausedUntilMs: number = Number.NEGATIVE_INFINITY;
  /** The batches that are sent at the end of this turn. */
  #open: Batch[] = [];

  constructor(clock: Clock, schedulers: Schedulers) {
    this.#clock = clock;
    this.#schedulers = schedulers;
  }

  /** Call this when `record` has created the run `id`. The record's arguments must not change afterwards. */
  keep(id: string, { shard, jobsTopicId }: App, stored: Stored, record: taskd.RunSubmit.$Properties): void {
    // A later submission can replace the arguments of a debounced run.
    if (!this.#isKeeping || record.debounce != null) return;
    const given = record.arguments ?? noBytes;
    this.#keptBytes += given.length;
    if (this.#kept.size < keptRunsMax && this.#keptBytes <= keptBytesMax) {
      this.#kept.set(id, {
        shard,
        jobsTopicId,
        run: stored.offset,
        createdMs: stored.appendTimestampMs,
        arguments: given,
      });
      return;
    }
    this.clear();
    this.#isKeeping = false;
  }

  /** Forgets all kept arguments. */
  clear(): void {
    this.#kept.clear();
    this.#keptBytes = 0;
  }

  /**
   * Resolves with the ended run, or with undefined if the caller must ask for it. Never rejects. Returns undefined if
   * the run isn't kept.
   */
  await(id: string): Promise<taskd.RunView | undefined> | undefined {
    this.#isKeeping = true;
    const own = this.#kept.get(id);
    if (own === undefined) return undefined;
    this.#kept.delete(id);
    this.#keptBytes -= own.arguments.length;
    return new Promise((resolve) => {
      this.#batchFor(own).waiting.set(own.run, { own, resolve });
    });
  }

  #batchFor({ shard, jobsTopicId }: OwnRun): Batch {
    const last = this.#open.findLast((each) => each.shard === shard && each.jobsTopicId === jobsTopicId);
    if (last !== undefined && last.waiting.size < awaitedRunsMax) return last;
    const batch = { shard, jobsTopicId, waiting: new Map<number, Waiting>() };
    if (this.#open.push(batch) === 1) this.#clock.defer(this.#sendOpen);
    return batch;
  }

  readonly #sendOpen = (): void => {
    const open = this.#open;
    this.#open = [];
    for (const batch of open) void this.#send(batch);
  };

  /** A scheduler answers as soon as one run has ended, so this asks again for the others. */
  async #send({ shard, jobsTopicId, waiting }: Batch): Promise<void> {
    const beganMs = this.#clock.monotonicMs();
    const settle = (run: number, view?: taskd.RunView): void => {
      const { own, resolve } = waiting.get(run)!;
      waiting.delete(run);
      // After the broker was restored from a copy, the id can belong to another run. An erased run has no arguments,
      // and one that has restarted has others.
      const isOwn = view?.createdMs === own.createdMs && !view.isErased && view.restarts === 0;
      if (isOwn) view.arguments = own.arguments;
      resolve(isOwn ? view : undefined);
    };
    try {
      while (waiting.size > 0 && beganMs >= this.#pausedUntilMs) {
        const spentMs = Math.ceil(this.#clock.monotonicMs() - beganMs);
        if (spentMs >= batchWaitMs) break;
        const request = { shard, jobsTopicId, runs: [...waiting.keys()], waitMs: batchWaitMs - spentMs };
        const { ended, declined } = await this.#schedulers.ask(shard, awaitRuns, request, batchMsMax - spentMs);
        for (const [i, view] of (ended as taskd.RunView[]).entries()) {
          if (i > 0 && i % sliceRuns === 0) await letSend(this.#clock);
          settle(view.run, view);
        }
        for (const run of declined) settle(run);
      }
    } catch (error) {
      if (isTaskdError(error, ErrorCode.UNKNOWN_METHOD)) this.#pausedUntilMs = beganMs + oldSchedulerMs;
    }
    for (const { resolve } of waiting.values()) resolve(undefined);
  }
}
