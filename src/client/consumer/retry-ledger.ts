/** Keeps what one partition's commits must say about retries in place, including what an earlier consumer has saved. */
import type { Failure } from '../../link/dead-records/failure.js';
import type { ConsumerRecord } from './consumer-record.js';
import { readSavedRetries, type SavedFailure, type SavedRetries, writeSavedRetries } from './saved-retries.js';
import { type PartitionWork, type Task, TaskState } from './work-queue.js';

/** @internal */
export class RetryLedger {
  readonly #work: PartitionWork<ConsumerRecord>;
  readonly #savesDone: boolean;
  /** A dropped task loses its record, but its failure must still be saved. */
  readonly #failures = new Map<Task<ConsumerRecord>, SavedFailure>();
  readonly #inherited: SavedRetries;
  /** The offset after the last record that `#inherited` is about. */
  readonly #inheritedEnd: number;
  /** The first entries of `#inherited` that the reader hasn't passed. */
  #nextFailure = 0;
  #nextDone = 0;
  #newestMs = 0;
  #last = { json: '', text: '' };

  /** `savesDone` is false if the program commits by itself: it may not have stored what its handler has returned from. */
  constructor(work: PartitionWork<ConsumerRecord>, saved: string, savesDone: boolean) {
    this.#work = work;
    this.#savesDone = savesDone;
    const inherited = readSavedRetries(saved) ?? { newestMs: 0, failures: [], done: [] };
    this.#inherited = inherited;
    this.#inheritedEnd = Math.max(inherited.done.at(-1) ?? 0, (inherited.failures.at(-1)?.offset ?? -1) + 1);
  }

  /** Call this for each batch that is read, before `inherited`. Returns false if nothing was saved about its records. */
  reads(baseOffset: number, appendMs: number): boolean {
    this.#newestMs = Math.max(this.#newestMs, appendMs);
    return baseOffset < this.#inheritedEnd && appendMs <= this.#inherited.newestMs;
  }

  /** What the earlier consumer has saved about a record. Ask in the order of the offsets. */
  inherited(offset: number): SavedFailure | 'done' | undefined {
    const { failures, done } = this.#inherited;
    while (done[this.#nextDone + 1]! <= offset) this.#nextDone += 2;
    if (done[this.#nextDone]! <= offset) return 'done';
    while (this.#nextFailure < failures.length && failures[this.#nextFailure]!.offset < offset) this.#nextFailure++;
    return failures[this.#nextFailure]?.offset === offset ? failures[this.#nextFailure] : undefined;
  }

  failed(task: Task<ConsumerRecord>, failure: Failure): void {
    const { attempts, firstError, lastError, firstFailedAtMs, lastFailedAtMs } = failure;
    this.#failures.set(task, { offset: task.offset, attempts, firstError, lastError, firstFailedAtMs, lastFailedAtMs });
  }

  /** The text to store with the committed offset. Empty if no failure concerns the records that are not done. */
  text(): string {
    const { doneEnd, fetchedEnd } = this.#work;
    for (const task of this.#failures.keys()) if (task.state === TaskState.DONE) this.#failures.delete(task);
    if (this.#failures.size === 0 && doneEnd >= this.#inheritedEnd) return '';
    // Once the reader has met a newer record, the rest is about records that a restore has removed.
    const unread = this.#newestMs <= this.#inherited.newestMs ? this.#inherited : { failures: [], done: [] };
    const saved: SavedRetries = {
      newestMs: Math.max(this.#newestMs, this.#inherited.newestMs),
      failures: [
        ...[...this.#failures.values()].sort((a, b) => a.offset - b.offset),
        ...unread.failures.filter(({ offset }) => offset >= fetchedEnd),
      ],
      done: this.#savesDone ? this.#done(unread.done) : [],
    };
    const json = JSON.stringify(saved);
    if (json !== this.#last.json) this.#last = { json, text: writeSavedRetries(saved) };
    return this.#last.text;
  }

  /** The ranges between the unfinished records, and those of `inherited` that haven't been read yet. */
  #done(inherited: readonly number[]): number[] {
    const { tasks, doneEnd, fetchedEnd } = this.#work;
    const done: number[] = [];
    const add = (from: number, to: number): void => void (from < to && done.push(from, to));
    let from = doneEnd;
    for (const { offset, state } of tasks) {
      if (state === TaskState.DONE) continue;
      add(from, offset);
      from = offset + 1;
    }
    add(from, fetchedEnd);
    for (let i = 0; i < inherited.length; i += 2) add(Math.max(inherited[i]!, fetchedEnd), inherited[i + 1]!);
    return done;
  }
}
