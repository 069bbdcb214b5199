import { ByteInterner } from '../../base/byte-interner.js';
import { taskd } from '../../wire/generated/messages.js';
import { RunList } from './run-list.js';
import type { RunTable } from './run-table.js';
import type { SessionHeap } from './session-heap.js';

const { RunState } = taskd;
export const priorityMax = 9;
/** The highest value of RunState. */
const statesMax = RunState.REFUSED;
/** Limits the search for the place of a returned run. */
const insertStepsMax = 1_024;

/**
 * A run is a *suspect* after two of its workers have disappeared. The run itself may be crashing them, so it gets a
 * worker to itself. A worker that was stopped counts half: this is usually a deployment, but some programs also stop
 * their worker after an uncaught error.
 */
export function isSuspect(runs: RunTable, row: number): boolean {
  return runs.lost.get(row) - runs.abandoned.get(row) / 2 >= 2;
}

/** The counters, dead letters and ready queues of one app. */
export class App {
  readonly id: number;
  /** Number of runs by state. Dead letters that were replayed or dropped are not included. */
  readonly counts: Float64Array = new Float64Array(statesMax + 1);
  readonly dead: RunList = new RunList();
  /** Queues with at least one ready run. Runs in `ReadyQueue.suspects` don't count. */
  readonly busy: ReadyQueue[] = [];
  /** Scratch list for `Decider.decide`: those queues in the `busy` list whose workers may still have room. */
  open: ReadyQueue[] = [];
  submittedTotal = 0;
  succeededTotal = 0;
  failedAttemptsTotal = 0;
  lostTotal = 0;
  cancelledTotal = 0;
  replayedTotal = 0;
  /**
   * Number of times that `Decider` looked for this app's next run. Every 16th time, it looks for the oldest run,
   * whatever its priority.
   */
  picks = 0;
  /** Queues whose `suspects` list is not empty. */
  readonly suspectQueues: Set<ReadyQueue> = new Set<ReadyQueue>();
  /** True if one of this app's workers is reserved for a run from `suspects`. */
  hasReserved = false;
  /** When a suspect last got a worker to itself; undefined if `SessionTable.limitIsolation` has nothing to do. */
  isolatedMs: number | undefined;
  /**
   * For load balancing, each worker session has a numeric key, and the lowest key gets the next run. This is the key at
   * which the latest session was chosen. See `SessionTable.useCredit`.
   */
  pickedKey = 0;

  constructor(id: number) {
    this.id = id;
  }
}

/**
 * The ready runs of one app for one processor. A queue consists of one FIFO list per priority and a list of suspects.
 * Each processor has its own queue, so that runs without a suitable worker don't block other runs.
 */
export class ReadyQueue {
  readonly index: number;
  readonly app: App;
  readonly processor: string;
  /** True if the arguments of these runs are artifacts. Not every worker can read those, so they have their own queue. */
  readonly needsArtifacts: boolean;
  readonly #byPriority: RunList[] = Array.from({ length: priorityMax + 1 }, () => new RunList());
  /** Bit `n` is set if there are runs with priority `n`. */
  #mask = 0;
  #size = 0;
  /** Index in `app.busy`, or -1. */
  #busyIndex = -1;
  /** Runs suspected of crashing their workers (see `isSuspect`). Each gets a worker to itself. */
  readonly suspects: RunList = new RunList();
  /** Sessions whose workers have this processor and can accept more runs. Only the shard's owner sets this field. */
  sessions: SessionHeap | undefined;

  constructor(index: number, app: App, processor: string, needsArtifacts = false) {
    this.needsArtifacts = needsArtifacts;
    this.index = index;
    this.app = app;
    this.processor = processor;
  }

  get size(): number {
    return this.#size;
  }

  /** The highest priority that has a run, or -1. */
  get topPriority(): number {
    return 31 - Math.clz32(this.#mask);
  }

  push(runs: RunTable, row: number): void {
    if (isSuspect(runs, row)) {
      this.suspects.push(runs, row);
      this.app.suspectQueues.add(this);
      return;
    }
    const priority = runs.priority.get(row);
    // A run whose lease was returned unstarted keeps its place before younger runs.
    const isReturned = runs.lease.get(row) === -1 && runs.started.get(row) !== 0;
    if (isReturned) this.#byPriority[priority]!.insertById(runs, row, insertStepsMax);
    else this.#byPriority[priority]!.push(runs, row);
    this.#mask |= 1 << priority;
    if (this.#size++ === 0) {
      this.#busyIndex = this.app.busy.length;
      this.app.busy.push(this);
    }
  }

  remove(runs: RunTable, row: number): void {
    if (isSuspect(runs, row)) {
      this.suspects.remove(runs, row);
      if (this.suspects.size === 0) this.app.suspectQueues.delete(this);
      return;
    }
    const priority = runs.priority.get(row);
    const list = this.#byPriority[priority]!;
    list.remove(runs, row);
    if (list.size === 0) this.#mask &= ~(1 << priority);
    if (--this.#size === 0) {
      const { busy } = this.app;
      const last = busy.pop()!;
      if (last !== this) {
        busy[this.#busyIndex] = last;
        last.#busyIndex = this.#busyIndex;
      }
      this.#busyIndex = -1;
    }
  }

  /** Returns the first run of the highest priority, or 0. */
  first(): number {
    return this.#mask === 0 ? 0 : this.#byPriority[this.topPriority]!.head;
  }

  /** Returns the earliest due time among the list heads. Infinity if there are no runs. */
  earliestDueMs(runs: RunTable): number {
    let earliest = Number.POSITIVE_INFINITY;
    for (const { head } of [...this.#byPriority, this.suspects]) {
      if (head !== 0) earliest = Math.min(earliest, runs.due.get(head));
    }
    return earliest;
  }

  /** Returns the run with the lowest id among the heads of the priority lists, or 0. */
  oldest(runs: RunTable): number {
    let best = 0;
    for (let mask = this.#mask; mask !== 0; mask &= mask - 1) {
      const { head } = this.#byPriority[31 - Math.clz32(mask & -mask)]!;
      if (best === 0 || runs.id.get(head) < runs.id.get(best)) best = head;
    }
    return best;
  }
}

const fromUtf8 = new TextDecoder();
const toUtf8 = new TextEncoder();

/** All ready queues and apps. A queue exists as long as a run, a job or a session refers to it. */
export class ReadyQueues {
  readonly apps: Map<number, App> = new Map<number, App>();
  readonly #queues: ByteInterner<ReadyQueue> = new ByteInterner(
    (processor, key, index) =>
      new ReadyQueue(index, this.app(key < 0 ? -key - 1 : key), fromUtf8.decode(processor), key < 0),
  );

  app(appId: number): App {
    let app = this.apps.get(appId);
    if (app === undefined) this.apps.set(appId, (app = new App(appId)));
    return app;
  }

  at(index: number): ReadyQueue {
    return this.#queues.at(index);
  }

  /** Returns the index of the processor's queue, and adds a reference to the queue. Call `release` when done. */
  intern(appId: number, bytes: Uint8Array, start: number, end: number, needsArtifacts = false): number {
    return this.#queues.intern(bytes, start, end, needsArtifacts ? -appId - 1 : appId);
  }

  /** Returns the index of the processor's queue, and adds a reference to the queue. Call `release` when done. */
  internName(appId: number, processor: string, needsArtifacts = false): number {
    const bytes = toUtf8.encode(processor);
    return this.intern(appId, bytes, 0, bytes.length, needsArtifacts);
  }

  retain(index: number): void {
    this.#queues.retain(index);
  }

  release(index: number): void {
    this.#queues.release(index);
  }
}
