import { ErrorCode, isTaskdError, notReady, TaskdError } from '../../base/errors.js';
import type { Logger } from '../../base/logger.js';
import type { Deadline } from '../../link/deadline.js';
import { runFromHistory } from '../../link/history-search.js';
import { dataReplaced } from '../../link/log-mark.js';
import type { Schedulers } from '../../link/schedulers.js';
import { isJson, type PayloadFormat } from '../../model/payload.js';
import { type Run, runOf } from '../../model/run.js';
import { parseRunId } from '../../model/run-id.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { checkShardMarks, getRun } from '../../net/wire/methods.js';
import type { Clock } from '../../runtime/clock.js';
import type { LargePayloads } from '../artifacts/large-payloads.js';
import type { ClientNetwork, TopicSource } from '../client-network.js';
import type { Waits } from '../waits/waits.js';
import { type Decoding, formatOfRun } from './known-classes.js';
import { isFromLostLog, type RunFolders, type RunRange } from './run-folders.js';

/** How many times `result` asks again for a missing run while the scheduler may still be reading a replaced broker. */
const missesMax = 15;
export const missPauseMs = 1_000;

/** What the parts of `Runs` read from. @internal */
export interface RunSources extends Decoding {
  readonly clock: Clock;
  readonly schedulers: Schedulers;
  readonly waits: Waits;
  readonly brokers: Pick<TopicSource, 'ask'>;
  readonly jobsTopic?: ClientNetwork['jobsTopic'];
  readonly payloads: LargePayloads;
  readonly folders: RunFolders;
  readonly logger: Pick<Logger, 'warn'>;
}

/** What a call that waits for a run needs. @internal */
export type WaitSources = Pick<RunSources, 'clock' | 'schedulers' | 'waits'>;

/**
 * Finds the run that an id means to this client, for the length of one call. A restored or replaced broker uses ids
 * again, so each answer is compared with what `RunFolders` knows of the client's own submissions.
 * @internal
 */
export class RunLookup {
  readonly shard: number;
  readonly #run: number;
  readonly #id: string;
  readonly #sources: RunSources;
  #range: RunRange | undefined;
  #misses = 0;
  #isConfirmed = false;

  constructor(sources: RunSources, id: string) {
    ({ shard: this.shard, run: this.#run } = parseRunId(id));
    this.#id = id;
    this.#sources = sources;
    this.#range = sources.folders.of(this.shard, this.#run);
  }

  /** The fields that identify the run in a request. */
  get fields(): Record<'shard' | 'run' | 'atLeast' | 'jobsTopicId', number> {
    return { shard: this.shard, run: this.#run, atLeast: this.#run, jobsTopicId: this.#range?.jobsTopicId ?? 0 };
  }

  /** Returns the run without its artifacts. */
  async find(deadline: Deadline, options?: Pick<taskd.GetRunRequest, 'withoutValues'>): Promise<Run> {
    let found: Run;
    try {
      found = await this.orFromHistory(
        this.#sources.schedulers.ask(this.shard, getRun, Object.assign(this.fields, options), deadline),
        deadline,
      );
    } catch (error) {
      if (await this.triesOtherRange(error)) return this.find(deadline, options);
      throw error;
    }
    if (await this.isOtherRun(found, deadline)) throw dataReplaced();
    return found;
  }

  /** Returns the run in the scheduler's answer. If the scheduler no longer has the run, searches the history. */
  async orFromHistory(answer: Promise<{ readonly run?: unknown }>, deadline: Deadline): Promise<Run> {
    try {
      return runOf((await answer).run as taskd.RunView);
    } catch (error) {
      const past = isTaskdError(error, ErrorCode.NOT_FOUND)
        ? await runFromHistory(this.#sources.brokers, this.#id, deadline)
        : undefined;
      if (past === undefined) throw error;
      return past;
    }
  }

  /**
   * Resolves with true if the broker was restored from an older copy, and has given the id to `found` since. Rejects with
   * NOT_READY if `found` is from a log that a restore has lost.
   */
  async isOtherRun({ createdMs }: Run, deadline: Deadline): Promise<boolean> {
    const range = this.#range;
    if (isFromLostLog(this.#run, createdMs, range)) {
      const message = `the scheduler has an older run with the id ${this.#id}, from before the broker was restored: ask again`;
      throw notReady(message, 1_000);
    }
    // A run within the range can be newer than the range's last run only if its id was reused, or if the broker's clock
    // was set back.
    if (range?.startId === undefined || createdMs <= range.toMs) return false;
    return (await this.#checkMark(this.shard, range, deadline)).replaced;
  }

  /** Asks whether the log still contains the last run of the range. */
  #checkMark(
    shard: number,
    { jobsTopicId, to, toMs }: RunRange,
    deadline?: Deadline,
  ): Promise<taskd.CheckMarksResponse> {
    const marks = [{ topicId: jobsTopicId, partition: shard, offset: to, appendMs: toMs }];
    return this.#sources.schedulers.ask(shard, checkShardMarks, { marks }, deadline);
  }

  /**
   * Resolves with true if a request has not found the run, but the caller should ask again after `missPauseMs`. Rejects
   * with `error` if that is pointless, or if there is no time for it before `endMs`.
   *
   * After a restore, the scheduler may still have the state of the lost log. So if our own run is missing, we ask until
   * one answer has followed a check that the scheduler's broker has our submission.
   */
  async mayAppear(error: unknown, deadline: Deadline, endMs: number): Promise<boolean> {
    if (!isTaskdError(error, ErrorCode.NOT_FOUND) || this.#range === undefined) return false;
    if (this.#isConfirmed || this.#misses++ >= missesMax) return false;
    const check = await this.#checkMark(this.shard, this.#range, deadline).catch(() => undefined);
    // The run was submitted before a backup was restored, so it can't appear any more.
    if (check?.skipped) throw error;
    this.#isConfirmed = !check?.replaced;
    // Without time for another answer, keep this one. A caller with a short timeout would otherwise never get it.
    if (this.#isConfirmed && endMs - this.#sources.clock.monotonicMs() < 2 * missPauseMs) throw error;
    return true;
  }

  /**
   * Call this when a request has failed. Resolves with true if `fields` has changed, so the caller should retry.
   *
   * This method handles one case: the client used data folder A, then folder B, and the broker has now returned to A.
   * The run's range belongs to B, which is assumed to be gone for good. Both folders can have a run with this id:
   * - If this client might have submitted the id in B, the method rejects with DATA_REPLACED.
   * - Otherwise the id is taken to mean the run in A, and the method resolves with true.
   *
   * In all other cases, it resolves with false.
   */
  async triesOtherRange(cause: unknown): Promise<boolean> {
    const { folders } = this.#sources;
    const range = this.#range;
    if (range === undefined || !isTaskdError(cause, ErrorCode.DATA_REPLACED)) return false;
    for (const earlier of folders.before(range)) {
      // The check rejects if the broker isn't using the folder of `earlier`.
      if ((await this.#checkMark(earlier.shard, earlier.range).catch(() => undefined)) === undefined) continue;
      range.isLeft = true;
      this.#range = folders.of(this.shard, this.#run);
      if (this.#range !== range) return true;
      const what = `in this client, ${this.#id} refers to a run in a data folder that the broker no longer uses`;
      const remedy = 'use a new client to look up this id in the current folder';
      throw new TaskdError(ErrorCode.DATA_REPLACED, `${what}: ${remedy}`, { cause });
    }
    return false;
  }
}

/** Like `formatOfRun`. It asks for the run only if the answer depends on it. @internal */
export async function formatOfId(sources: RunSources, id: string): Promise<PayloadFormat> {
  if (!isJson(sources.format) || sources.classes?.isEmpty !== false) return sources.format;
  return formatOfRun(sources, await new RunLookup(sources, id).find(sources.schedulers.queryDeadline()));
}
