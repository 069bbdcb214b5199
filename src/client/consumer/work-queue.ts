/**
 * Decides which record is handled next, and up to which offset a partition can be committed. Pure.
 *
 * States of a record:
 * ```
 *          add             its turn                next               finished
 *  (none) ─────► WAITING ────────────────► READY ──────────► RUNNING ──────────► DONE ──► (removed, once all earlier
 *                   │                       │ ▲ retry           │ putBack                  records are done)
 *                   │ stop, drop            │ └───── PARKED ◄───┘
 *                   └───────────────────────┴──────────┴──► DROPPED
 * ```
 * - The `order` option decides which records wait. With `'partition'`, each partition runs one record at a time. With
 *   `'key'`, records with the same key start in offset order, `concurrencyPerKey` at a time; records without a key
 *   never wait. With `'none'`, no record waits. If the handler takes batches, `order` is ignored, and each partition
 *   runs one batch at a time.
 * - A failed record can be retried *in place*: in this queue, instead of through a retry topic. Such a record is
 *   *blocking* from its first failure until it is done. No later record with the same key starts before it. Between
 *   attempts, the blocking record is *delayed*, and doesn't count as a running handler. It is PARKED if its turn comes
 *   during the delay.
 * - Only the order `'key'` keeps a line for every key. The other orders open a line when a record fails, so they cost
 *   nothing without failures. A partition that runs one call at a time needs the line only while the record is PARKED.
 *   Afterwards, the key's records return to the front of `ready` together, so that they can share a batch.
 * - The `doneEnd` of a partition is the offset to commit: all records below it are done. Records above `doneEnd` stay
 *   in the queue even if they are done. The queue holds at most `aheadMax` records per partition. So if one handler
 *   never ends, the queue fills up with the records after it, and the partition stalls.
 * - A partition is *stopped* before it moves to another group member. `startedMax` is the highest offset that has
 *   started. After the stop, the queue hands out only the unstarted records below that offset. Once all records up to
 *   `startedMax` are done, the commit covers every record that was started, so the other member processes no record a
 *   second time.
 * - The queue hands out no records of a *dropped* partition.
 */
import { assert } from '../../base/errors.js';

export type Order = 'partition' | 'key' | 'none';

export const TaskState = { WAITING: 0, READY: 1, RUNNING: 2, DONE: 3, DROPPED: 4, PARKED: 5 } as const;
export type TaskState = (typeof TaskState)[keyof typeof TaskState];

/** A record, from its fetch until its commit. */
export interface Task<R> {
  readonly work: PartitionWork<R>;
  readonly offset: number;
  readonly bytes: number;
  /** True while the record waits for its next attempt. */
  isDelayed: boolean;
  /** True if the record's next call must have no other record. */
  isAlone: boolean;
  /** The queue of this record's key. Undefined if the record is in none, or is done. */
  line: KeyLine<R> | undefined;
  /** Cleared once the record is done or dropped. */
  record: R | undefined;
  state: TaskState;
  /** The next record with the same key. */
  next: Task<R> | undefined;
}

/** The unfinished records of one key in one partition. */
export interface KeyLine<R> {
  readonly key: string;
  /** The records that have not started, linked by `next`. Only the first can be READY. */
  first: Task<R> | undefined;
  last: Task<R> | undefined;
  waitingCount: number;
  /** Records that have started and are not done. */
  startedCount: number;
  blockingCount: number;
}

/** Maximum number of records that the queue holds for a partition, done or not. Fetching pauses at this number. */
export const aheadMax = 10_000;

const byOffset = (a: Task<unknown>, b: Task<unknown>): number => a.offset - b.offset;

/** A queue with `push` and `shift` in constant time. */
class Fifo<T> {
  #items: (T | undefined)[] = [];
  #head = 0;

  get length(): number {
    return this.#items.length - this.#head;
  }

  get first(): T | undefined {
    return this.#items[this.#head];
  }

  push(item: T): void {
    this.#items.push(item);
  }

  /** Puts `items` before all others. */
  prepend(items: readonly T[]): void {
    if (items.length > this.#head) {
      const room = items.length + (this.length >> 1);
      this.#items = new Array<T | undefined>(room).fill(undefined).concat(this.#items.slice(this.#head));
      this.#head = room;
    }
    for (let i = items.length - 1; i >= 0; i--) this.#items[--this.#head] = items[i];
  }

  shift(): T | undefined {
    if (this.#head === this.#items.length) return undefined;
    const item = this.#items[this.#head];
    this.#items[this.#head++] = undefined;
    if (this.#head > 1_024 && this.#head * 2 > this.#items.length) {
      this.#items = this.#items.slice(this.#head);
      this.#head = 0;
    }
    return item;
  }

  *[Symbol.iterator](): IterableIterator<T> {
    for (let i = this.#head; i < this.#items.length; i++) yield this.#items[i]!;
  }
}

/** The queue's state of one partition. Only the queue writes these fields. */
export class PartitionWork<R> {
  readonly topicId: number;
  readonly partition: number;
  /** The next offset to fetch. Every lower offset was either passed to `add`, or skipped with `skipTo`. */
  fetchedEnd: number;
  /** Highest offset whose handling has started; -1 if there is none. */
  startedMax = -1;
  /** True once a record has been blocking. From then on, later records can be done before earlier ones have started. */
  wasBlocked = false;
  runningCount = 0;
  /** Bytes of the records that are queued or running. */
  bytes = 0;
  isPaused = false;
  isStopped = false;
  isDropped = false;
  isQueued = false;
  readonly tasks: Fifo<Task<R>> = new Fifo<Task<R>>();
  readonly ready: Fifo<Task<R>> = new Fifo<Task<R>>();
  readonly keys: Map<string, KeyLine<R>> = new Map<string, KeyLine<R>>();
  /** Records that have failed and are not done. Empty unless records are retried in place. */
  readonly blocking: Set<Task<R>> = new Set<Task<R>>();
  /** If set, ready records above this offset are moved to `behindBarrier` instead of being handed out. */
  barrier: number | undefined;
  readonly behindBarrier: Task<R>[] = [];

  constructor(topicId: number, partition: number, offset: number) {
    this.topicId = topicId;
    this.partition = partition;
    this.fetchedEnd = offset;
  }

  /** The lowest offset that is not done. */
  get doneEnd(): number {
    return this.tasks.first?.offset ?? this.fetchedEnd;
  }

  /**
   * The lowest offset whose record is left behind because of a failure. A commit beyond it would lose that record.
   * `storedEnd` is the offset that the program commits, so it has stored the running records below it.
   */
  heldOffset(storedEnd: number): number {
    for (const { offset, state } of this.wasBlocked ? this.tasks : []) {
      if (offset > this.startedMax) break;
      if (state === TaskState.RUNNING ? offset >= storedEnd : state !== TaskState.DONE) return offset;
    }
    return Number.POSITIVE_INFINITY;
  }

  /** True if no record runs, and none can start before a retry is due or more records are added. */
  get isAtRest(): boolean {
    return this.runningCount === 0 && this.ready.length === 0 && this.behindBarrier.length === 0;
  }
}

/** How a record that isn't done is handed out again. */
export interface Again<R> {
  /** What the next call receives. */
  readonly record: R;
  /** True: not before `retry` is called. */
  readonly isDelayed?: boolean;
  readonly isAlone?: boolean;
}

export interface WorkQueueOptions<R> {
  /** Without failures, only the order `'key'` calls this. */
  readonly keyOf: (record: R) => string | undefined;
  readonly order: Order;
  /** Maximum number of handlers that run at the same time. */
  readonly concurrency: number;
  /** With the order `'key'`: maximum number of started records of one key. Default 1. */
  readonly concurrencyPerKey?: number;
  /** Maximum number of records that `next` returns. */
  readonly batchRecords: number;
}

/** The fetched records of all partitions of one consumer. The rules are at the top of the file. */
export class WorkQueue<R> {
  /** True if each partition runs one call at a time. */
  readonly #isSerial: boolean;
  readonly #linesUpAll: boolean;
  readonly #keyOf: (record: R) => string | undefined;
  readonly #concurrency: number;
  readonly #concurrencyPerKey: number;
  readonly #batchRecords: number;
  readonly #works = new Set<PartitionWork<R>>();
  /** Partitions with ready records, served in turn. */
  readonly #queue = new Fifo<PartitionWork<R>>();
  #runningCount = 0;
  #bytes = 0;
  #isPaused = false;
  #isReserved = false;

  constructor(options: WorkQueueOptions<R>) {
    this.#isSerial = options.order === 'partition' || options.batchRecords > 1;
    this.#linesUpAll = options.order === 'key' && !this.#isSerial;
    this.#keyOf = options.keyOf;
    this.#concurrency = options.concurrency;
    this.#concurrencyPerKey = this.#linesUpAll ? (options.concurrencyPerKey ?? 1) : Number.POSITIVE_INFINITY;
    this.#batchRecords = options.batchRecords;
  }

  /** Number of running handlers. */
  get runningCount(): number {
    return this.#runningCount;
  }

  /** Bytes of all records that are queued or running. */
  get bytes(): number {
    return this.#bytes;
  }

  open(topicId: number, partition: number, offset: number): PartitionWork<R> {
    const work = new PartitionWork<R>(topicId, partition, offset);
    this.#works.add(work);
    return work;
  }

  /** Adds a record, unless the partition is stopped. Records must come in the order of their offsets. */
  add(work: PartitionWork<R>, offset: number, bytes: number, record: R): Task<R> | undefined {
    if (work.isStopped || work.isDropped) return undefined;
    assert(offset >= work.fetchedEnd, 'records come in the order of their offsets');
    const task: Task<R> = {
      work,
      offset,
      bytes,
      isDelayed: false,
      isAlone: false,
      line: undefined,
      record,
      state: TaskState.READY,
      next: undefined,
    };
    work.fetchedEnd = offset + 1;
    work.bytes += bytes;
    this.#bytes += bytes;
    work.tasks.push(task);
    const key = this.#linesUpAll ? this.#keyOf(record) : undefined;
    if (key !== undefined) this.#lineUp(task, this.#lineOf(work, key));
    else work.ready.push(task);
    this.#enqueue(work);
    return task;
  }

  /** Advances `fetchedEnd` to `end`, past offsets with no record. Add all records below `end` first. */
  skipTo(work: PartitionWork<R>, end: number): void {
    if (!work.isStopped && !work.isDropped && end > work.fetchedEnd) work.fetchedEnd = end;
  }

  /**
   * The records to handle now: one record, or a batch of one partition. Returns an empty array if no record is ready,
   * or if `concurrency` handlers are already running.
   */
  next(): Task<R>[] {
    if (this.#isPaused || this.#isReserved || this.#runningCount >= this.#concurrency) return [];
    for (let looks = this.#queue.length; looks > 0; looks--) {
      const work = this.#queue.shift()!;
      work.isQueued = false;
      if (work.isDropped || work.isPaused) continue;
      // The partition is queued again when its running record or batch has finished.
      if (work.runningCount > 0 && this.#isSerial) continue;
      const taken = this.#take(work);
      this.#enqueue(work);
      if (taken.length === 0) continue;
      this.#runningCount++;
      return taken;
    }
    return [];
  }

  /**
   * Reserves all handler slots for `CrashGuard`, which takes records one at a time with `nextOf`. Meanwhile, `next`
   * returns no records.
   */
  setReserved(isReserved: boolean): void {
    this.#isReserved = isReserved;
  }

  /** True if `nextOf` would return a record. */
  hasOne(work: PartitionWork<R>): boolean {
    if (this.#isPaused || this.#runningCount > 0 || work.isPaused || work.isDropped) return false;
    return work.ready.first?.state === TaskState.READY;
  }

  /** Returns the next record of this partition, or nothing while any handler runs. */
  nextOf(work: PartitionWork<R>): Task<R>[] {
    if (!this.hasOne(work)) return [];
    const taken = this.#take(work, 1);
    this.#runningCount += taken.length;
    return taken;
  }

  /**
   * Call this when the handler for `tasks` has ended. `tasks` is the result of one call to `next` or `nextOf`. `isDone`
   * is false if the records will be handled again, by this member or another one. Returns true if `doneEnd` has
   * advanced.
   */
  finished(tasks: readonly Task<R>[], isDone: boolean): boolean {
    return this.#finish(tasks[0]!.work, tasks, isDone);
  }

  #finish(work: PartitionWork<R>, tasks: readonly Task<R>[], isDone: boolean): boolean {
    this.#runningCount--;
    const before = work.doneEnd;
    for (const task of tasks) {
      assert(task.state === TaskState.RUNNING, 'only running tasks can be finished');
      work.runningCount--;
      this.#forget(task, isDone ? TaskState.DONE : TaskState.DROPPED);
      const wasBlocking = work.blocking.size > 0 && work.blocking.delete(task);
      const { line } = task;
      if (line === undefined) continue;
      task.line = undefined;
      line.startedCount--;
      if (wasBlocking) line.blockingCount--;
      if (line.startedCount + line.waitingCount === 0) work.keys.delete(line.key);
      else this.#admit(line);
    }
    while (work.tasks.first?.state === TaskState.DONE) work.tasks.shift();
    this.#enqueue(work);
    return work.doneEnd > before;
  }

  /**
   * As `finished`, but the records in `again` are not done. They are handed out again, before the later records of their
   * keys. So is each later record of the call that has the key of a blocking one, unless it is in `settled`. Returns the
   * number of records that are done.
   */
  putBack(tasks: readonly Task<R>[], again: ReadonlyMap<Task<R>, Again<R>>, settled?: ReadonlySet<Task<R>>): number {
    const { work } = tasks[0]!;
    const keys = new Set<string | undefined>();
    const done: Task<R>[] = [];
    const ready: Task<R>[] = [];
    for (const task of tasks) {
      const how = again.get(task);
      const key = this.#keyOf(task.record!);
      if (how === undefined && (!keys.has(key) || settled?.has(task))) {
        done.push(task);
        continue;
      }
      if (key !== undefined && work.blocking.has(task)) keys.add(key);
      work.runningCount--;
      task.record = how?.record ?? task.record;
      task.isDelayed = how?.isDelayed === true;
      task.isAlone = how?.isAlone === true;
      task.state = task.isDelayed && task.line !== undefined ? TaskState.PARKED : TaskState.READY;
      if (task.state === TaskState.READY) ready.push(task);
      if (work.isDropped) this.#forget(task, TaskState.DROPPED);
    }
    work.ready.prepend(ready);
    this.#finish(work, done, true);
    // A release doesn't wait for a retry. The partition's next consumer reads the record again.
    if (work.isStopped && tasks.some(({ isDelayed }) => isDelayed)) this.drop(work);
    return done.length;
  }

  /**
   * Call this when a running record has failed and is to be retried in place. No later record with the same key starts
   * before it.
   */
  block(task: Task<R>): void {
    const { work } = task;
    work.wasBlocked = true;
    if (work.blocking.has(task)) return;
    work.blocking.add(task);
    if (!this.#isSerial) this.#holdKey(task);
  }

  /** Call this right after `add` if the record has failed in an earlier consumer. See `Again` for the arguments. */
  resume(task: Task<R>, record: R, isDelayed: boolean): void {
    task.record = record;
    task.isDelayed = isDelayed;
    task.work.wasBlocked = true;
  }

  /** Ends the delay of these records of one partition. Ignores those that were dropped meanwhile. */
  retry(tasks: readonly Task<R>[]): void {
    const { work } = tasks[0]!;
    const ready: Task<R>[] = [];
    for (const task of tasks) {
      task.isDelayed = false;
      if (task.state !== TaskState.PARKED) continue;
      ready.push(task);
      if (!this.#isSerial || task.line === undefined) continue;
      work.keys.delete(task.line.key);
      for (let next = task.line.first; next !== undefined; next = next.next) ready.push(next);
    }
    for (const task of ready) {
      task.state = TaskState.READY;
      if (this.#isSerial) task.line = task.next = undefined;
    }
    work.ready.prepend(ready.sort(byOffset));
    this.#enqueue(work);
  }

  /** Hands out no record above `offset`. Undefined removes the barrier. */
  setBarrier(work: PartitionWork<R>, offset: number | undefined): void {
    work.barrier = offset;
    work.ready.prepend(work.behindBarrier.splice(0));
    this.#enqueue(work);
  }

  /**
   * Stops a partition: from now on, only its records below `startedMax` are handed out. The aim is to finish all
   * records up to `startedMax`. That is impossible if the partition is paused or has a delayed record. Such a partition
   * is dropped instead.
   */
  stop(work: PartitionWork<R>): void {
    if (work.isStopped) return;
    work.isStopped = true;
    if (work.isPaused || this.#isPaused || (work.wasBlocked && [...work.tasks].some(({ isDelayed }) => isDelayed))) {
      this.drop(work);
      return;
    }
    for (const task of work.tasks) {
      if (task.offset > work.startedMax && task.state !== TaskState.RUNNING) this.#forget(task, TaskState.DROPPED);
    }
  }

  /** From now on, hands out no records of the partition. Running handlers continue. */
  drop(work: PartitionWork<R>): void {
    if (work.isDropped) return;
    work.isStopped = true;
    work.isDropped = true;
    for (const task of work.tasks) {
      if (task.state !== TaskState.RUNNING) this.#forget(task, TaskState.DROPPED);
    }
    work.keys.clear();
  }

  /** Removes a partition. The results of its running handlers are ignored. */
  close(work: PartitionWork<R>): void {
    this.drop(work);
    this.#works.delete(work);
  }

  /** True if a stopped partition has no running handler and no more records to hand out. */
  isIdle(work: PartitionWork<R>): boolean {
    if (work.runningCount > 0) return false;
    return work.isDropped || work.startedMax < work.doneEnd;
  }

  pause(work: PartitionWork<R>, isPaused: boolean): void {
    if (work.isStopped) return;
    work.isPaused = isPaused;
    this.#enqueue(work);
  }

  pauseAll(isPaused: boolean): void {
    this.#isPaused = isPaused;
  }

  #take(work: PartitionWork<R>, max = this.#batchRecords): Task<R>[] {
    const taken: Task<R>[] = [];
    while (taken.length < max) {
      const task = work.ready.first;
      if (task === undefined || (task.isAlone && taken.length > 0)) break;
      // Don't park a record while an earlier one of its key is in this batch. If that one fails, it must come first.
      if (task.isDelayed && task.state === TaskState.READY && this.#sharesKey(task, taken)) break;
      work.ready.shift();
      if (task.state !== TaskState.READY) continue;
      if (work.barrier !== undefined && task.offset > work.barrier) {
        work.behindBarrier.push(task);
        continue;
      }
      if (work.wasBlocked && work.keys.size > 0 && this.#joinsLine(task)) continue;
      task.state = TaskState.RUNNING;
      // Remove the task from its key's queue. A retried task was already removed at its first attempt.
      if (task.line?.first === task) this.#leaveLine(task, task.line);
      if (task.offset > work.startedMax) work.startedMax = task.offset;
      if (task.isDelayed) {
        this.#park(task);
        continue;
      }
      work.runningCount++;
      taken.push(task);
      if (task.isAlone) break;
    }
    return work.wasBlocked ? taken.sort(byOffset) : taken;
  }

  #sharesKey(task: Task<R>, others: readonly Task<R>[]): boolean {
    const key = this.#keyOf(task.record!);
    return key !== undefined && others.some(({ record }) => this.#keyOf(record!) === key);
  }

  #park(task: Task<R>): void {
    task.state = TaskState.PARKED;
    this.block(task);
    if (this.#isSerial) this.#holdKey(task);
  }

  /** Makes the later records of a started record's key wait. */
  #holdKey(task: Task<R>): void {
    const key = this.#keyOf(task.record!);
    if (key === undefined) return;
    if (task.line === undefined) {
      task.line = this.#lineOf(task.work, key);
      task.line.startedCount++;
    }
    const { line } = task;
    line.blockingCount++;
    // If the key's next record is READY, set it back to WAITING. It stays in `work.ready`, but `#take` skips it.
    if (line.first?.state === TaskState.READY) line.first.state = TaskState.WAITING;
  }

  /** If a failure has opened a line for the record's key, puts the record there, and returns true. */
  #joinsLine(task: Task<R>): boolean {
    const key = task.line === undefined ? this.#keyOf(task.record!) : undefined;
    const line = key === undefined ? undefined : task.work.keys.get(key);
    if (line !== undefined) this.#lineUp(task, line);
    return line !== undefined;
  }

  #lineOf(work: PartitionWork<R>, key: string): KeyLine<R> {
    let line = work.keys.get(key);
    if (line === undefined) {
      line = { key, first: undefined, last: undefined, waitingCount: 0, startedCount: 0, blockingCount: 0 };
      work.keys.set(key, line);
    }
    return line;
  }

  #lineUp(task: Task<R>, line: KeyLine<R>): void {
    task.line = line;
    task.state = TaskState.WAITING;
    if (line.last === undefined) line.first = task;
    else line.last.next = task;
    line.last = task;
    line.waitingCount++;
    this.#admit(line);
  }

  #leaveLine(task: Task<R>, line: KeyLine<R>): void {
    line.first = task.next;
    if (line.first === undefined) line.last = undefined;
    task.next = undefined;
    line.waitingCount--;
    line.startedCount++;
    this.#admit(line);
  }

  /** Makes the next record of a key ready, if it may start. */
  #admit(line: KeyLine<R>): void {
    const { first } = line;
    if (first?.state !== TaskState.WAITING) return;
    if (line.blockingCount > 0 || line.startedCount >= this.#concurrencyPerKey) return;
    first.state = TaskState.READY;
    first.work.ready.push(first);
  }

  #enqueue(work: PartitionWork<R>): void {
    if (work.isQueued || work.isPaused || work.isDropped || work.ready.length === 0) return;
    work.isQueued = true;
    this.#queue.push(work);
  }

  #forget(task: Task<R>, state: TaskState): void {
    if (task.state === TaskState.DONE || task.state === TaskState.DROPPED) return;
    task.state = state;
    task.record = undefined;
    task.work.bytes -= task.bytes;
    this.#bytes -= task.bytes;
  }
}
