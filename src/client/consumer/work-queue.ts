/**
 * Decides which record is handled next, and up to which offset a partition can be committed. Pure.
 *
 * States of a record:
 * ```
 *          add             its turn                next               finished
 *  (none) ─────► WAITING ────────────────► READY ──────────► RUNNING ──────────► DONE ──► (removed, once all earlier
 *                   │                       │ ▲ retry           │ park                     records are done)
 *                   │ stop, drop            │ └───── PARKED ◄───┘
 *                   └───────────────────────┴──────────┴──► DROPPED
 * ```
 * - The `order` option decides which records wait. With `'partition'`, each partition runs one record at a time. With
 *   `'key'`, records with the same key start in offset order, `concurrencyPerKey` at a time; records without a key
 *   never wait. With `'none'`, no record waits. If the handler takes batches, `order` is ignored, and each partition
 *   runs one batch at a time.
 * - A failed record can be retried *in place*: in this queue, instead of through a retry topic. Such a record is
 *   *blocking* from its first failure until it is done. During that time, no other record with the same key starts.
 *   Between attempts, the blocking record is PARKED and doesn't count as a running handler.
 * - Records of a failed batch can go back from RUNNING to READY. Each of them is then handed out alone.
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
  /** The queue of this record's key. Undefined if the record is not ordered by key, or is done. */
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

  /** Puts `items` before all others. Takes linear time. */
  prepend(items: readonly T[]): void {
    this.#items = [...items, ...this.#items.slice(this.#head)];
    this.#head = 0;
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
  /** A batch ends after a record below this offset, so such a record is handled alone. */
  aloneEnd = 0;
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
}

export interface WorkQueueOptions {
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
  readonly #order: Order;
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

  constructor(options: WorkQueueOptions) {
    this.#order = options.order;
    this.#concurrency = options.concurrency;
    this.#concurrencyPerKey = options.concurrencyPerKey ?? 1;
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

  /** Adds a record of the partition. Records must come in the order of their offsets. */
  add(work: PartitionWork<R>, offset: number, key: string | undefined, bytes: number, record: R): void {
    if (work.isStopped || work.isDropped) return;
    assert(offset >= work.fetchedEnd, 'records come in the order of their offsets');
    const task: Task<R> = { work, offset, bytes, line: undefined, record, state: TaskState.READY, next: undefined };
    work.fetchedEnd = offset + 1;
    work.bytes += bytes;
    this.#bytes += bytes;
    work.tasks.push(task);
    if (this.#order === 'key' && key !== undefined && this.#batchRecords === 1) {
      this.#lineUp(task, key);
    } else work.ready.push(task);
    this.#enqueue(work);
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
      if (work.runningCount > 0 && (this.#order === 'partition' || this.#batchRecords > 1)) continue;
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
    this.#runningCount++;
    return this.#take(work, 1);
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
   * As `finished`, for a batch whose records are done, except for those in `again`. These are handed out next, one at a
   * time. `again` must be in the order of the offsets.
   */
  separate(tasks: readonly Task<R>[], again: ReadonlySet<Task<R>>): void {
    const { work } = tasks[0]!;
    for (const task of again) {
      work.runningCount--;
      if (work.isDropped) this.#forget(task, TaskState.DROPPED);
      else task.state = TaskState.READY;
      work.aloneEnd = task.offset + 1;
    }
    work.ready.prepend([...again]);
    this.#finish(
      work,
      tasks.filter((task) => !again.has(task)),
      true,
    );
  }

  /**
   * Call this when a running record has failed and is to be retried in place. No other record with the same key starts
   * until the failed record is finished.
   */
  block(task: Task<R>): void {
    const { work, line } = task;
    if (work.blocking.has(task)) return;
    work.blocking.add(task);
    if (line === undefined) return;
    line.blockingCount++;
    // If the key's next record is READY, set it back to WAITING. It stays in `work.ready`, but `#take` skips it.
    if (line.first?.state === TaskState.READY) line.first.state = TaskState.WAITING;
  }

  /**
   * Frees the handler slot of a blocking record, and holds the task until `retry` is called. The next attempt receives
   * `record`. The partition must not be stopped.
   */
  park(task: Task<R>, record: R): void {
    assert(task.state === TaskState.RUNNING && !task.work.isStopped, 'only running tasks can be parked');
    task.state = TaskState.PARKED;
    task.record = record;
    task.work.runningCount--;
    this.#runningCount--;
  }

  /** Makes a parked record ready. Does nothing if it was dropped meanwhile. */
  retry(task: Task<R>): void {
    if (task.state !== TaskState.PARKED) return;
    task.state = TaskState.READY;
    task.work.ready.push(task);
    this.#enqueue(task.work);
  }

  /** Hands out no record above `offset`. Undefined removes the barrier. */
  setBarrier(work: PartitionWork<R>, offset: number | undefined): void {
    work.barrier = offset;
    for (const task of work.behindBarrier.splice(0)) work.ready.push(task);
    this.#enqueue(work);
  }

  /**
   * Stops a partition: from now on, only its records below `startedMax` are handed out. The aim is to finish all
   * records up to `startedMax`. That is impossible if the partition is paused or has a parked record. Such a partition
   * is dropped instead.
   */
  stop(work: PartitionWork<R>): void {
    if (work.isStopped) return;
    work.isStopped = true;
    if (work.isPaused || this.#isPaused || [...work.blocking].some(({ state }) => state === TaskState.PARKED)) {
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
      if (task === undefined) break;
      work.ready.shift();
      if (task.state !== TaskState.READY) continue;
      if (work.barrier !== undefined && task.offset > work.barrier) {
        work.behindBarrier.push(task);
        continue;
      }
      task.state = TaskState.RUNNING;
      // Remove the task from its key's queue. A retried task was already removed at its first attempt.
      if (task.line?.first === task) this.#leaveLine(task, task.line);
      work.runningCount++;
      if (task.offset > work.startedMax) work.startedMax = task.offset;
      taken.push(task);
      if (task.offset < work.aloneEnd) break;
    }
    return taken;
  }

  #lineUp(task: Task<R>, key: string): void {
    let line = task.work.keys.get(key);
    if (line === undefined) {
      line = { key, first: undefined, last: undefined, waitingCount: 0, startedCount: 0, blockingCount: 0 };
      task.work.keys.set(key, line);
    }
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
