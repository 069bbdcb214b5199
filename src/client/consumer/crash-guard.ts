/**
 * Finds records whose handler crashes the process. If a handler throws, its record is copied to a retry topic. If the
 * process crashes, no copy is made. Without this guard, the next consumer would start with the same record and crash,
 * too.
 *
 * To detect crashes, a consumer commits a short text (a *note*) along with the offset when it takes over a partition.
 * The consumer's next commit clears the note. So if a new consumer finds a note, the previous one probably crashed.
 * After two such crashes in a row, the partition is *examined* to find the record that causes them.
 * ```
 *   (no note) ── taken ──► "began 1" ── process ended, taken again ──► "began 2" ── again ──► examined
 * ```
 * A partition that is being examined is a *suspect*. While there are suspects, the consumer handles their records one
 * at a time and pauses all other partitions. Before each record, the note "alone N" is committed; N counts the attempts
 * with this record. After `aloneMax` crashes, the record becomes a dead letter.
 *
 * A crash can make all partitions of a consumer suspects. So they take turns record by record, and their time limits
 * run concurrently. If the time ends before a suspect's turn, its "began" count keeps growing, which gives it an
 * earlier turn after the next crash.
 *
 * Special case: an examined record A fails, and is to be retried in place (`retry.inPlace`). The examination then ends,
 * but the partition's later records wait until A is done and committed.
 *
 * Without that wait, a later record B that crashes the process would never be found. The committed offset can't pass A
 * while A waits for its retry. So after each crash, the next consumer would start at A again, with A's attempt count
 * reset, and its examination would again stop before B.
 */
import { ErrorCode, TaskdError } from '../../base/errors.js';
import type { Clock } from '../../runtime/clock.js';
import { describeBlocking } from './blocked-keys.js';
import type { Callbacks } from './callbacks.js';
import type { Committer } from './committer.js';
import type { ConsumerRecord } from './consumer-record.js';
import type { HandlerRunner } from './handler-runner.js';
import type { OpenPartition } from './open-partition.js';
import { elapse } from './waiting.js';
import type { PartitionWork, Task, WorkQueue } from './work-queue.js';

/** A partition that this consumer takes, its start offset, and the note that was stored with that offset. */
export interface Taken {
  readonly partition: OpenPartition;
  readonly offset: number;
  readonly note: string;
}

interface Suspect {
  readonly partition: OpenPartition;
  /** The partition's queue when it became a suspect. `partition.work` is replaced if the log is truncated. */
  readonly work: PartitionWork<ConsumerRecord>;
  /** Suspects with a higher rank get their first turn earlier. 0 after that turn. */
  readonly rank: number;
  /** How often the process has crashed while it handled only the next record. */
  readonly alone: number;
  /** Number of records that may still be examined. */
  readonly left: number;
  readonly endMs: number;
  /** The examination ends if no record is ready by this time. */
  readonly quietEndMs: number;
}

/** The highest count in a note. */
const countMax = 999;
/** A partition is examined after this many crashes in a row. */
const beganMax = 2;
/** An examined record becomes a dead letter after this many crashes. */
const aloneMax = 3;
/** An examination ends after this many records. */
const examinedMax = 100;
/** An examination starts no record after this time. Also the time limit for each of its records and commits. */
const examinationMs = 30_000;
/** An examination ends if no record comes for this long. */
const quietMs = 2_000;
const lookMs = 5;
const barrierLookMs = 100;

export class CrashGuard {
  readonly #clock: Clock;
  readonly #queue: WorkQueue<ConsumerRecord>;
  readonly #runner: HandlerRunner;
  readonly #committer: Committer;
  readonly #callbacks: Callbacks;
  /** The suspects, in the order of their next turns. Does not include the one whose record is being handled. */
  readonly #suspects: Suspect[] = [];
  #isExamining = false;

  constructor(
    clock: Clock,
    queue: WorkQueue<ConsumerRecord>,
    runner: HandlerRunner,
    committer: Committer,
    callbacks: Callbacks,
  ) {
    this.#clock = clock;
    this.#queue = queue;
    this.#runner = runner;
    this.#committer = committer;
    this.#callbacks = callbacks;
  }

  /** Commits a note for each partition that was taken over. Call this before the partitions are read. */
  async taken(all: readonly Taken[], deadlineMs: number): Promise<void> {
    const notes = all.map(({ partition, offset, note }) => {
      const { began, alone } = parse(note);
      return { partition, offset, note: alone > 0 ? note : `began ${Math.min(countMax, began + 1)}` };
    });
    // A start offset beyond the end can't be committed. The partition's reader applies `outOfRange` to it.
    if (notes.length > 0) await this.#committer.commitExactly(notes, deadlineMs, ErrorCode.OFFSET_OUT_OF_RANGE);
  }

  /**
   * Makes the partition a suspect if its note indicates repeated crashes. Call this after opening the partition, and
   * before any of its records enter the work queue.
   */
  opened({ partition, note }: Taken): void {
    const { began, alone } = parse(note);
    if (began < beganMax && alone === 0) return;
    const work = partition.work!;
    const nowMs = this.#clock.monotonicMs();
    const rank = alone > 0 ? Number.POSITIVE_INFINITY : began;
    const limits = { endMs: nowMs + examinationMs, quietEndMs: nowMs + quietMs, left: examinedMax };
    const before = this.#suspects.findLastIndex((each) => each.rank >= rank);
    this.#suspects.splice(before + 1, 0, { partition, work, rank, alone, ...limits });
    this.#queue.reserve(work);
    if (!this.#isExamining) void this.#examineAll();
  }

  async #examineAll(): Promise<void> {
    this.#isExamining = true;
    // Wait for the other partitions that are being opened.
    await elapse(this.#clock, lookMs);
    this.#report();
    for (let suspect = this.#suspects[0]; suspect !== undefined; suspect = this.#suspects[0]) {
      const isOver = this.#isOver(suspect);
      if (!isOver && !this.#queue.hasOne(suspect.work)) {
        await elapse(this.#clock, lookMs);
        continue;
      }
      this.#suspects.shift();
      // Ignore a failure to commit a note. The next consumer will examine the partition.
      if (!isOver && (await this.#examineOne(suspect).catch(() => false))) {
        const quietEndMs = this.#clock.monotonicMs() + quietMs;
        this.#suspects.push({ ...suspect, rank: 0, alone: 0, left: suspect.left - 1, quietEndMs });
      } else this.#queue.release(suspect.work);
    }
    this.#isExamining = false;
    this.#runner.plan();
  }

  #report(): void {
    const { partition, work } = this.#suspects[0]!;
    if (work.isStopped) return;
    const others = this.#suspects.length - 1;
    const more = others === 0 ? '' : ` and ${others} other partition${others === 1 ? '' : 's'}`;
    const effect = `records are handled one at a time for up to ${examinationMs / 1_000} s to find the cause`;
    const message = `consumers of ${partition.name}${more} have crashed repeatedly, so ${effect}; see their output`;
    this.#callbacks.trouble(new TaskdError(ErrorCode.BUSY, message), partition);
  }

  #isOver({ partition, work, endMs, quietEndMs, left }: Suspect): boolean {
    const nowMs = this.#clock.monotonicMs();
    if (work.isStopped || left === 0 || nowMs >= endMs) return true;
    // Records that are stored from now on can't have caused the earlier crashes.
    if (work.tasks.length === 0 && partition.reader!.hasCaughtUp) return true;
    return nowMs >= quietEndMs && this.#queue.runningCount === 0 && !this.#queue.hasOne(work);
  }

  /** Handles the partition's next record alone. Returns false if the partition's examination can't continue. */
  async #examineOne({ partition, work, alone }: Suspect): Promise<boolean> {
    if (alone >= aloneMax) {
      this.#runner.giveUp(work, `the process ended ${alone} times while handling this record`);
    } else {
      const note = `alone ${alone + 1}`;
      await this.#committer.commitExactly([{ partition, offset: work.doneEnd, note }], examinationMs);
      this.#runner.startOne(work);
    }
    const endMs = this.#clock.monotonicMs() + examinationMs;
    while (!work.isStopped && work.runningCount > 0 && this.#clock.monotonicMs() < endMs)
      await elapse(this.#clock, lookMs);
    const [blocking] = work.blocking;
    if (blocking !== undefined && !work.isStopped) void this.#holdBehind(partition, blocking);
    if (work.runningCount > 0 || blocking !== undefined) {
      // This record is slow or waits for a retry, so let other records start. Replace the "alone" note first, so that
      // this record isn't blamed if a different record crashes the process.
      const note = `began ${beganMax}`;
      await this.#committer.commitExactly([{ partition, offset: work.doneEnd, note }], examinationMs);
      return false;
    }
    await this.#committer.commit(examinationMs);
    return true;
  }

  /** Starts no later record of the partition until `task` is done and committed. */
  async #holdBehind(partition: OpenPartition, task: Task<ConsumerRecord>): Promise<void> {
    const { work, offset } = task;
    this.#queue.setBarrier(work, offset);
    const message = `${partition.name} is suspected of crashing its consumers, so all its later records, whatever their key, wait for ${describeBlocking(task)}`;
    this.#callbacks.trouble(new TaskdError(ErrorCode.BUSY, message), partition);
    while (!work.isStopped && work.doneEnd <= offset) await elapse(this.#clock, barrierLookMs);
    // Ignore a failed commit. At worst, the next consumer waits for the same record again after a crash.
    if (!work.isStopped) await this.#committer.commit(examinationMs).catch(() => {});
    this.#queue.setBarrier(work, undefined);
    this.#runner.plan();
  }
}

function parse(note: string): { readonly began: number; readonly alone: number } {
  const [, kind, count] = /^(began|alone) (\d{1,3})$/.exec(note) ?? [];
  return { began: kind === 'began' ? Number(count) : 0, alone: kind === 'alone' ? Number(count) : 0 };
}
