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
 * A partition that is being examined is a *suspect*. Its records are handled one at a time, while nothing else is
 * handled (see `examination.ts`). Before each record, the note "alone N" is committed; N counts the attempts with this
 * record. After `aloneMax` crashes, the record becomes a dead letter.
 *
 * A broken release can crash each process soon after its start, whatever it handles. So before a record's last attempt,
 * the process must live without it for as long as an attempt is watched. A crash in that time clears the record's count.
 *
 * Special case: an examined record A is slow, or fails and is to be retried in place. The examination
 * then ends, but the partition's later records wait until A is done and committed.
 *
 * Without that wait, a later record B that crashes the process would never be found. The committed offset can't pass A
 * until A is done. So after each crash, the next consumer would start at A again, and its examination would again stop
 * before B.
 */
import { ErrorCode, TaskdError } from '../../base/errors.js';
import type { Clock } from '../../runtime/clock.js';
import type { Runtime } from '../../runtime/runtime.js';
import { elapse } from '../../runtime/waiting.js';
import { describeBlocking } from './blocked-keys.js';
import type { Callbacks } from './callbacks.js';
import type { Committer } from './committer.js';
import type { ConsumerRecord } from './consumer-record.js';
import { Examination, type Examined, examinationMs, lookMs } from './examination.js';
import type { HandlerRunner } from './handler-runner.js';
import type { OpenPartition } from './open-partition.js';
import type { PartitionWork, Task, WorkQueue } from './work-queue.js';

/** A partition that this consumer takes, its start offset, and the note that was stored with that offset. */
export interface Taken {
  readonly partition: OpenPartition;
  readonly offset: number;
  readonly note: string;
}

/** The highest count in a note. */
const countMax = 999;
/** A partition is examined after this many crashes in a row. */
const beganMax = 2;
/** An examined record becomes a dead letter after this many crashes. */
const aloneMax = 3;
const barrierLookMs = 100;

export class CrashGuard implements Examined {
  readonly #clock: Clock;
  readonly #examination: Examination;
  readonly #queue: WorkQueue<ConsumerRecord>;
  readonly #runner: HandlerRunner;
  readonly #committer: Committer;
  readonly #callbacks: Callbacks;
  /** New suspects that `onTrouble` hasn't been told about. */
  readonly #unreported: OpenPartition[] = [];

  constructor(
    runtime: Runtime,
    queue: WorkQueue<ConsumerRecord>,
    runner: HandlerRunner,
    committer: Committer,
    callbacks: Callbacks,
  ) {
    this.#clock = runtime.clock;
    this.#queue = queue;
    this.#runner = runner;
    this.#committer = committer;
    this.#callbacks = callbacks;
    this.#examination = Examination.of(runtime);
    this.#examination.join(this);
  }

  /** Commits a note for each partition that was taken over. Call this before the partitions are read. */
  async taken(all: readonly Taken[], deadlineMs: number): Promise<void> {
    const notes = all.map(({ partition, offset, note }) => {
      const { began, alone } = parse(note);
      return { partition, offset, crashes: alone > 0 ? note : `began ${Math.min(countMax, began + 1)}` };
    });
    // A start offset beyond the end can't be committed. The partition's reader applies `outOfRange` to it.
    if (notes.length > 0) await this.#committer.commitExactly(notes, deadlineMs, ErrorCode.OFFSET_OUT_OF_RANGE);
  }

  /**
   * Makes the partition a suspect if its note indicates repeated crashes. Call this after opening the partition, and
   * before any of its records enter the work queue.
   */
  opened({ partition, offset, note }: Taken): void {
    const { began, alone } = parse(note);
    if (began < beganMax && alone === 0) return;
    partition.isSuspect = true;
    // Read `partition.work` only once, because it is replaced if the log is truncated.
    const work = partition.work!;
    this.#examination.add({
      consumer: this,
      rank: alone > 0 ? Number.POSITIVE_INFINITY : began,
      // Records that are stored after the reader has caught up can't have caused the earlier crashes.
      hasNoRecordsLeft: () => work.isStopped || (work.tasks.length === 0 && partition.reader!.hasCaughtUp),
      isReady: () => this.#queue.hasOne(work),
      // The note applies only to the record at `offset`, which retention may have deleted.
      handleOne: () => this.#handleAlone(partition, work, work.doneEnd === offset ? alone : 0),
    });
    if (this.#unreported.push(partition) === 1) this.#clock.defer(() => this.#report());
  }

  setReserved(isReserved: boolean): void {
    this.#queue.setReserved(isReserved);
    this.#runner.plan();
  }

  hasRunningHandlers(): boolean {
    return this.#queue.runningCount > 0;
  }

  close(): void {
    this.#examination.leave(this);
  }

  #report(): void {
    const [partition, ...others] = this.#unreported.splice(0);
    const more = others.length === 0 ? '' : ` and ${others.length} other partition${others.length === 1 ? '' : 's'}`;
    const effect = `records are handled one at a time for up to ${examinationMs / 1_000} s to find the cause`;
    const message = `consumers of ${partition!.name}${more} have crashed repeatedly, so ${effect}; see their output`;
    this.#callbacks.trouble(new TaskdError(ErrorCode.BUSY, message), partition);
  }

  /**
   * Handles the partition's next record, which has crashed the process `alone` times. Returns false if the partition's
   * examination can't continue.
   */
  async #handleAlone(partition: OpenPartition, work: PartitionWork<ConsumerRecord>, alone: number): Promise<boolean> {
    const note = (crashes: string): Promise<void> =>
      this.#committer.commitExactly([{ partition, offset: work.doneEnd, crashes }], examinationMs);
    if (alone >= aloneMax) {
      this.#runner.giveUp(work, `the process ended ${alone} times while handling this record`);
    } else {
      if (alone === aloneMax - 1) {
        await note(`began ${beganMax}`);
        await this.#watch(work, () => true, barrierLookMs);
        if (work.isStopped) return false;
      }
      await note(`alone ${alone + 1}`);
      this.#runner.startOne(work);
    }
    await this.#watch(work, () => work.runningCount > 0, lookMs);
    if (work.runningCount > 0 || work.blocking.size > 0) {
      if (!work.isStopped) void this.#holdBehind(partition, work.tasks.first!);
      // This record is slow or waits for a retry, so let other records start. Replace the "alone" note first, so that
      // this record isn't blamed if a different record crashes the process.
      await note(`began ${beganMax}`);
      return false;
    }
    await this.#committer.commit(examinationMs);
    return true;
  }

  /** Waits while `goesOn` returns true and the partition is open, for at most `examinationMs`. */
  async #watch(work: PartitionWork<ConsumerRecord>, goesOn: () => boolean, everyMs: number): Promise<void> {
    const endMs = this.#clock.monotonicMs() + examinationMs;
    while (!work.isStopped && goesOn() && this.#clock.monotonicMs() < endMs) await elapse(this.#clock, everyMs);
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
