import { ByteInterner } from '../../../../../base/byte-interner.js';
import { LargeMap } from '../../../../../base/large-map.js';
import { isBreak, type Sliced } from '../../../../../base/sliced.js';
import { SortedSet } from '../../../../../base/sorted-set.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { Calendar } from '../../../../../timer/calendar.js';
import { RateWindow } from '../log/rate-window.js';
import type { Versioned } from '../log/versioned.js';
import { RunList } from '../runs/run-list.js';
import { Place, type RunTable } from '../runs/run-table.js';
import type { IdempotencyKeys } from '../submissions/idempotency-keys.js';
import type { OutboxKeys } from '../submissions/outbox-keys.js';
import type { Budget } from './budget.js';
import type { IncompleteUndos } from './incomplete-undos.js';
import type { Pauses } from './pauses.js';
import { Tallies, type Tally } from './processor-tallies.js';
import { isSameRequirements, type Requirements } from './requirements.js';
import { heldBy, isSameRoute, type Route, withBudgets, withRequirements, withThrottledBudget } from './route.js';
import type { AppThrottles } from './throttle.js';
import { type ValueLine, ValueLines } from './value-lines.js';

const { RunState } = taskd;
/** The highest value of RunState. */
const statesMax = RunState.REFUSED;
const noCalendars: App['calendars'] = new Map();

/**
 * True if the run is a *suspect*: it has lost its worker at least twice. The run itself might be crashing the workers,
 * so it gets a worker to itself.
 *
 * A loss that the worker itself has reported counts half, because the worker's process had not crashed.
 */
export function isSuspect(runs: RunTable, row: number): boolean {
  return runs.lost.get(row) - runs.abandoned.get(row) / 2 >= 2;
}

/** Every 16th lease goes to the oldest run, so that no priority starves. */
export const isTurnOfOldest = (leases: number): boolean => (leases & 15) === 15;

/** The counters, dead letters and ready queues of one app. */
export class App {
  readonly id: number;
  /** Number of runs by state. Dead letters that were replayed or dropped are not included. */
  readonly counts: Float64Array = new Float64Array(statesMax + 1);
  /** The dead letters, in the order of their failures. */
  readonly dead: RunList = new RunList();
  /** The ids of the runs in `dead`. */
  readonly deadIds: SortedSet<number> = new SortedSet<number>();
  /** Queues with at least one ready run. Runs in `ReadyQueue.suspects` don't count. */
  readonly busy: ReadyQueue[] = [];
  submittedTotal = 0;
  succeededTotal = 0;
  failedAttemptsTotal = 0;
  lostTotal = 0;
  cancelledTotal = 0;
  expiredTotal = 0;
  replayedTotal = 0;
  /** Counted only from `replayRulesTiming` on, because older checkpoints lack it. See app-ends.ts. */
  endedTotal = 0;
  /** Queues whose `suspects` list is not empty. */
  readonly suspectQueues: Set<ReadyQueue> = new Set<ReadyQueue>();
  /** Queues whose `aside` list is not empty. */
  readonly asideQueues: Set<ReadyQueue> = new Set<ReadyQueue>();
  /** See AppLimits. Undefined if the app has none. */
  limits: (Pick<taskd.AppLimits, 'concurrency' | 'rate'> & Versioned) | undefined;
  /** Leases below this offset were granted under laxer limits: see recalls.ts. 0 if the app has no limits. */
  limitedAt = 0;
  /** Undefined if nothing in the app was ever paused. */
  pauses: Pauses | undefined;
  /** Undefined while nothing in the app is throttled. */
  throttles: AppThrottles | undefined;
  throttledTotal = 0;
  /** The number of submitted runs that were refused, and the last of them. Undefined if none was. */
  refusals: Pick<taskd.SavedRefusals, 'total' | 'run' | 'causeAt' | 'appendMs'> | undefined;
  /** Undefined if no run has ended with an incomplete undoing. */
  incompleteUndos: IncompleteUndos | undefined;
  readonly window: RateWindow = new RateWindow();
  /** The calendars by name. */
  calendars: ReadonlyMap<string, Calendar> = noCalendars;
  /** By name. Empty in the extra shards of a split app. */
  readonly budgets: Map<string, Budget> = new Map<string, Budget>();
  idempotencyKeys: IdempotencyKeys | undefined;
  outboxKeys: OutboxKeys | undefined;
  /** True from an AppDelete until the app's next job, run or setting. */
  isDeleted = false;
  /** See AppRetention. Undefined if the app has none, and in its extra shards. */
  retention: (Pick<taskd.Retention, 'succeededMs' | 'failedMs'> & Versioned) | undefined;
  /** True if this process has forgotten a run that wasn't erased, since the last empty RunsExpired. Replay must not read it. */
  hasForgotten = false;

  constructor(id: number) {
    this.id = id;
  }

  addDead(runs: RunTable, row: number): void {
    runs.failure.set(row, 0);
    this.dead.push(runs, row);
    this.deadIds.add(runs.id.get(row));
  }

  removeDead(runs: RunTable, row: number): void {
    this.dead.remove(runs, row);
    this.deadIds.delete(runs.id.get(row));
  }
}

/** Tracks the runs of a `ReadyQueue` that have the same key, priority and value line. */
export interface KeyLine {
  /** Number of these runs that are in their priority's keyed list (see `ReadyQueue`), or wait only in their value line. */
  listed: number;
  /** The run that entered the keyed list last, or 0 if it has left that list. */
  newest: number;
  /** The other runs, which wait for a place in the keyed list. */
  readonly behind: RunList;
  /** True while the key is throttled. The runs in `behind` then get no place, and don't count for the queue's size. */
  isHeld: boolean;
}

/**
 * The ready runs of one combination of app, processor and route. Each combination has its own queue, so that a run for
 * which there is no suitable worker doesn't block other runs. Suspects (see `isSuspect`) are in a separate list.
 *
 * Each priority has two FIFO lists, which are served alternately. One holds the runs without a key. The other, the
 * *keyed list*, holds the runs that have a key, and is shared by all keys. A key can have at most its `share` of runs
 * in the keyed list (default: 1). Its other runs wait in `KeyLine.behind`. When a run leaves the keyed list, the next
 * waiting run with the same key is appended to that list. So keys are served round-robin, and a key with many runs
 * doesn't delay the others.
 *
 * If the queue has value lines (see value-lines.ts), a run passes its key's line, then its value line, and enters the keyed
 * list even without a key. So values take turns, and keys take turns within each value.
 */
export class ReadyQueue {
  readonly index: number;
  readonly app: App;
  readonly processor: string;
  readonly tally: Tally;
  /** True if the runs' arguments are artifacts. Any worker can read them, but checkpoints have these queues. */
  readonly needsArtifacts: boolean;
  /** Undefined if any worker with the processor may get the runs. */
  readonly route: Route | undefined;
  /** The FIFO lists of all priorities. A list's index is twice its priority, plus 1 for the keyed list. They are created as needed. */
  readonly #lists: RunList[] = [];
  /** Bit `n` is set if list `n` has runs. */
  #mask = 0;
  /** By priority, the `KeyLine` of each key that has runs. */
  #lines: (LargeMap<string, KeyLine> | undefined)[] | undefined;
  #wasKeyed = false;
  /**
   * The keyed run that `handedBack` has moved last, or 0 if it has moved none. Undefined if no run was handed back
   * since the last `take`.
   */
  #lastBack: number | undefined;
  #size = 0;
  /** Index in `app.busy`, or -1. */
  #busyIndex = -1;
  /** Runs suspected of crashing their workers (see `isSuspect`). Each gets a worker to itself. */
  readonly suspects: RunList = new RunList();
  /** Runs that can't start until one of their budgets is created or raised. They would block the others. */
  readonly aside: RunList = new RunList();
  /** True while the owner makes the next run wait for its turn: see budget-turns.ts. */
  isBlocked = false;
  /** False if no run with a policy has ever been here. */
  hasPolicies = false;
  /** The number of its runs that wait in tenant lines: see tenant-lines.ts. */
  behindTenants = 0;
  #takes = 0;

  readonly #values: ValueLines;
  readonly #shareOf: (row: number) => number;

  constructor(
    { values, shareOf }: ReadyQueues,
    index: number,
    app: App,
    tally: Tally,
    needsArtifacts = false,
    route?: Route,
  ) {
    this.#values = values;
    this.#shareOf = shareOf;
    this.route = route;
    this.needsArtifacts = needsArtifacts;
    this.index = index;
    this.app = app;
    this.processor = tally.name;
    this.tally = tally;
  }

  #list(index: number): RunList {
    while (this.#lists.length <= index) this.#lists.push(new RunList());
    return this.#lists[index]!;
  }

  /** Changes the app's and the processor's number of runs in this state. */
  count(state: taskd.RunState, change: number): void {
    this.app.counts[state]! += change;
    this.tally.counts[state]! += change;
  }

  get size(): number {
    return this.#size;
  }

  /** True if the queue is blocked, or all its value lines are held. */
  get isStalled(): boolean {
    return this.isBlocked || (this.#mask === 0 && this.#size > 0);
  }

  /** The number of runs in the FIFO lists. */
  get listed(): number {
    return this.#lists.reduce((sum, { size }) => sum + size, 0);
  }

  get isPaused(): boolean {
    return this.app.pauses?.covers(this.processor) === true;
  }

  /** True if the worker gets none of these runs because it is paused. For a session, see `Session.isBarredFrom`. */
  bars(workerId: string): boolean {
    return this.app.pauses?.coversWorker(workerId) === true && !this.route?.isTrial;
  }

  /** Since when a run that was due at `dueMs` has waited for a worker. A pause doesn't count: infinite while it lasts. */
  waitingSinceMs(dueMs: number): number {
    return Math.max(dueMs, this.app.pauses?.openSinceMs(this.processor) ?? 0);
  }

  /** The highest priority that has a run, or -1. */
  get topPriority(): number {
    return (31 - Math.clz32(this.#mask)) >> 1;
  }

  /** `hadTurn`: the run was next in this queue before, so it keeps its place before younger runs. */
  push(runs: RunTable, row: number, hadTurn = false): void {
    const policy = runs.policyOf(row);
    if (policy !== undefined) this.hasPolicies = true;
    if (isSuspect(runs, row)) {
      this.suspects.push(runs, row);
      this.app.suspectQueues.add(this);
      return;
    }
    if (this.route !== undefined) this.#values.join(runs, this, row);
    const line = policy?.key ? this.#lineOf(runs, row, policy.key) : undefined;
    // A run whose lease was returned unstarted has had its turn too.
    const isReturned = hadTurn || (runs.lease.get(row) === -1 && runs.started.get(row) !== 0);
    if (line !== undefined && (line.isHeld || line.listed >= this.#shareOf(row))) {
      runs.setPlace(row, Place.BEHIND_KEY);
      add(runs, line.behind, row, isReturned);
      if (line.isHeld) return;
    } else {
      if (line !== undefined) {
        line.listed++;
        line.newest = row;
      }
      this.#enlist(runs, row, line !== undefined, isReturned);
    }
    this.#grow(1);
  }

  /** Puts a run that has passed its key's line into its list, or behind the other runs of its value. */
  #enlist(runs: RunTable, row: number, isKeyed: boolean, isReturned = false): void {
    const value = this.#valueOf(row);
    if (value !== undefined && (value.listed !== 0 || value.holds > 0)) {
      runs.setPlace(row, Place.BEHIND_VALUE);
      add(runs, value.behind, row, isReturned);
      return;
    }
    if (value !== undefined) value.listed = row;
    const index = 2 * runs.priority.get(row) + (isKeyed || value !== undefined ? 1 : 0);
    add(runs, this.#list(index), row, isReturned);
    this.#mask |= 1 << index;
  }

  /** The opposite of `#enlist`. The next run of its value goes to the end of the list. */
  #unlist(runs: RunTable, row: number, isKeyed: boolean): void {
    const value = this.#valueOf(row);
    if (value !== undefined && value.listed !== row) {
      runs.clearPlace(row, Place.BEHIND_VALUE);
      value.behind.remove(runs, row);
      return;
    }
    const index = 2 * runs.priority.get(row) + (isKeyed || value !== undefined ? 1 : 0);
    const list = this.#list(index);
    list.remove(runs, row);
    if (list.size === 0) this.#mask &= ~(1 << index);
    if (value === undefined) return;
    value.listed = 0;
    if (value.holds === 0) this.#listNext(runs, value, false);
  }

  #listNext(runs: RunTable, value: ValueLine, isFirst: boolean): void {
    const row = value.behind.head;
    if (row === 0) return;
    runs.clearPlace(row, Place.BEHIND_VALUE);
    value.behind.remove(runs, row);
    value.listed = row;
    const index = 2 * runs.priority.get(row) + 1;
    const list = this.#list(index);
    list.insertBefore(runs, row, isFirst ? list.head : 0);
    this.#mask |= 1 << index;
  }

  #valueOf(row: number): ValueLine | undefined {
    return this.route === undefined ? undefined : this.#values.of(row);
  }

  /** Takes the line's run out of the list, until each call has had its `releaseValue`. */
  holdValue(runs: RunTable, value: ValueLine): void {
    const { listed, behind } = value;
    value.holds++;
    if (value.permitted?.size) this.#values.toYield.add(value);
    if (listed === 0) return;
    this.#unlist(runs, listed, true);
    runs.setPlace(listed, Place.BEHIND_VALUE);
    behind.insertBefore(runs, listed, behind.head);
  }

  /** The line was held when its turn had come, so it goes to the front. */
  releaseValue(runs: RunTable, value: ValueLine): void {
    if (--value.holds === 0) this.#listNext(runs, value, true);
  }

  #grow(count: number): void {
    if (this.#size === 0) {
      this.#busyIndex = this.app.busy.length;
      this.app.busy.push(this);
    }
    this.#size += count;
  }

  /** Moves a run from the keyed list back into its key's line, and lets no run leave that until `releaseLine`. */
  holdLine(runs: RunTable, row: number): KeyLine {
    const line = this.#lineOf(runs, row, runs.policyOf(row)!.key);
    if (!line.isHeld) this.#size -= line.behind.size;
    line.isHeld = true;
    // One more, so that `remove` doesn't delete the line.
    line.listed++;
    this.remove(runs, row);
    line.listed--;
    if (this.route !== undefined) this.#values.join(runs, this, row);
    runs.setPlace(row, Place.BEHIND_KEY);
    line.behind.insertById(runs, row);
    return line;
  }

  releaseLine(runs: RunTable, line: KeyLine): void {
    line.isHeld = false;
    if (line.behind.size > 0) this.#grow(line.behind.size);
    this.#fill(runs, line);
  }

  /** Gives the key as many places in the keyed list as its share, which a deploy may have changed. */
  #fill(runs: RunTable, line: KeyLine): void {
    const { behind } = line;
    for (let row = behind.head; row !== 0 && line.listed < this.#shareOf(row); row = behind.head) {
      runs.clearPlace(row, Place.BEHIND_KEY);
      behind.remove(runs, row);
      this.#enlist(runs, row, true);
      line.listed++;
      line.newest = row;
    }
  }

  /**
   * Gives a run that was handed back its turn again. Call this after `push`, in the order of the leases. A blocked
   * worker starts only the first of its runs. If the others had used up their turns, the same runs could always lose.
   */
  handedBack(runs: RunTable, row: number): void {
    if (isSuspect(runs, row)) return;
    const value = this.#valueOf(row);
    if (value !== undefined) {
      this.#valueHandedBack(runs, row, value);
      return;
    }
    const key = runs.policyOf(row)?.key;
    if (this.#lastBack === undefined) this.#wasKeyed = !key;
    this.#lastBack ??= 0;
    if (!key) return;
    const priority = runs.priority.get(row);
    const list = this.#list(2 * priority + 1);
    let after = this.#lastBack;
    if (runs.hasPlace(row, Place.BEHIND_KEY)) {
      // Change places with a younger run of the same key.
      const line = this.#lineOf(runs, row, key);
      const { newest, behind } = line;
      if (line.isHeld || newest === 0 || runs.id.get(newest) < runs.id.get(row)) return;
      if (after === newest) after = runs.previous.get(newest);
      list.remove(runs, newest);
      behind.remove(runs, row);
      behind.insertById(runs, newest);
      runs.setPlace(newest, Place.BEHIND_KEY);
      runs.clearPlace(row, Place.BEHIND_KEY);
      line.newest = row;
    } else list.remove(runs, row);
    const isFirst = after === 0 || runs.priority.get(after) !== priority;
    list.insertBefore(runs, row, isFirst ? list.head : runs.next.get(after));
    this.#lastBack = row;
  }

  /** The value gets its turn again, with the oldest of its runs that are past their keys. */
  #valueHandedBack(runs: RunTable, row: number, value: ValueLine): void {
    const { listed, behind } = value;
    if (!runs.hasPlace(row, Place.BEHIND_VALUE) || listed === 0 || runs.id.get(listed) < runs.id.get(row)) return;
    this.holdValue(runs, value);
    behind.remove(runs, listed);
    behind.insertById(runs, listed);
    this.releaseValue(runs, value);
  }

  /** Lends a run to the owner, until `putBack` or `remove`. This uses up the turn of its list. */
  take(runs: RunTable, row: number): void {
    this.remove(runs, row);
    this.#wasKeyed = Boolean(runs.policyOf(row)?.key);
    this.#lastBack = undefined;
    this.#takes++;
    runs.setPlace(row, Place.TAKEN);
  }

  putBack(runs: RunTable, row: number): void {
    runs.clearPlace(row, Place.TAKEN);
    this.push(runs, row);
  }

  setAside(runs: RunTable, row: number): void {
    this.remove(runs, row);
    runs.setPlace(row, Place.ASIDE);
    this.aside.push(runs, row);
    this.app.asideQueues.add(this);
  }

  /** Returns all runs of `aside` to the queue. */
  *bringBack(runs: RunTable): Sliced {
    for (let row = this.aside.head; row !== 0; row = this.aside.head) {
      this.remove(runs, row);
      this.push(runs, row);
      if (isBreak(this.aside.size)) yield;
    }
  }

  remove(runs: RunTable, row: number): void {
    if (runs.hasPlace(row, Place.TAKEN)) {
      runs.clearPlace(row, Place.TAKEN);
      return;
    }
    if (this.aside.size > 0 && runs.hasPlace(row, Place.ASIDE)) {
      runs.clearPlace(row, Place.ASIDE);
      this.aside.remove(runs, row);
      if (this.aside.size === 0) this.app.asideQueues.delete(this);
      return;
    }
    if (isSuspect(runs, row)) {
      this.suspects.remove(runs, row);
      if (this.suspects.size === 0) this.app.suspectQueues.delete(this);
      return;
    }
    const key = runs.policyOf(row)?.key;
    if (this.#lastBack === row) this.#lastBack = runs.previous.get(row);
    if (!key) this.#unlist(runs, row, false);
    const hasCounted = !key || this.#removeKeyed(runs, row, key);
    if (this.route !== undefined) this.#values.leave(row);
    if (hasCounted && --this.#size === 0) {
      const { busy } = this.app;
      const last = busy.pop()!;
      if (last !== this) {
        busy[this.#busyIndex] = last;
        last.#busyIndex = this.#busyIndex;
      }
      this.#busyIndex = -1;
    }
  }

  /**
   * Returns `oldest` or `first`. A queue with budgets ignores `wantsOldest`, and counts by itself. Its next run has a turn
   * at the budgets, so it must not change with the leases of other queues.
   */
  next(runs: RunTable, wantsOldest: boolean): number {
    return (this.route?.budgets === undefined ? wantsOldest : isTurnOfOldest(this.#takes))
      ? this.oldest(runs)
      : this.first();
  }

  /** Returns the row of the next run of the highest priority, or 0 if there is none. */
  first(): number {
    if (this.#mask === 0) return 0;
    const index = 2 * this.topPriority + (this.#wasKeyed ? 0 : 1);
    return this.#list(index).head || this.#list(index ^ 1).head;
  }

  /** Yields `first`, and then the other runs of the FIFO lists, highest priority first. If `mayPass` accepts a run, the runs behind it in its key's line follow it. */
  *startingWith(runs: RunTable, first: number, mayPass?: (row: number) => boolean): Generator<number> {
    yield* this.#withLine(runs, first, mayPass);
    for (let index = 31 - Math.clz32(this.#mask); index >= 0; index--) {
      for (let row = this.#list(index).head; row !== 0; row = runs.next.get(row))
        if (row !== first) yield* this.#withLine(runs, row, mayPass);
    }
  }

  *#withLine(runs: RunTable, row: number, mayPass?: (row: number) => boolean): Generator<number> {
    yield row;
    const key = runs.policyOf(row)?.key;
    if (!key || !mayPass?.(row) || this.#valueOf(row) !== undefined) return;
    const { behind, isHeld } = this.#lineOf(runs, row, key);
    for (let next = isHeld ? 0 : behind.head; next !== 0; next = runs.next.get(next)) yield next;
  }

  /** Returns the earliest due time among the list heads. Infinity if there are no runs. */
  earliestDueMs(runs: RunTable): number {
    let earliest = Number.POSITIVE_INFINITY;
    for (const { head } of [...this.#lists, this.suspects, this.aside]) {
      if (head !== 0) earliest = Math.min(earliest, runs.due.get(head));
    }
    return earliest;
  }

  /** Returns the row with the lowest id among the first runs of the FIFO lists, or 0 if there is none. */
  oldest(runs: RunTable): number {
    let best = 0;
    for (let mask = this.#mask; mask !== 0; mask &= mask - 1) {
      const { head } = this.#lists[31 - Math.clz32(mask & -mask)]!;
      if (best === 0 || runs.id.get(head) < runs.id.get(best)) best = head;
    }
    return best;
  }

  #lineOf(runs: RunTable, row: number, key: string): KeyLine {
    const lines = ((this.#lines ??= [])[runs.priority.get(row)] ??= new LargeMap<string, KeyLine>());
    const name = this.#lineName(row, key);
    let line = lines.get(name);
    if (line === undefined) lines.set(name, (line = { listed: 0, newest: 0, behind: new RunList(), isHeld: false }));
    return line;
  }

  /** A value that waits must not hold up the runs of other values with the same key. */
  #lineName(row: number, key: string): string {
    const value = this.#valueOf(row);
    return value === undefined ? key : `${value.id}\0${key}`;
  }

  /** Returns false if the run didn't count for the queue's size. */
  #removeKeyed(runs: RunTable, row: number, key: string): boolean {
    const line = this.#lineOf(runs, row, key);
    const isListed = !runs.hasPlace(row, Place.BEHIND_KEY);
    if (isListed) {
      this.#unlist(runs, row, true);
      line.listed--;
      if (line.newest === row) line.newest = 0;
      if (!line.isHeld) this.#fill(runs, line);
    } else {
      runs.clearPlace(row, Place.BEHIND_KEY);
      line.behind.remove(runs, row);
    }
    if (line.listed + line.behind.size === 0) this.#lines![runs.priority.get(row)]!.delete(this.#lineName(row, key));
    return isListed || !line.isHeld;
  }
}

function add(runs: RunTable, list: RunList, row: number, isById: boolean): void {
  if (isById) list.insertById(runs, row);
  else list.push(runs, row);
}

const fromUtf8 = new TextDecoder();
const recentQueuesMax = 8;

/** All ready queues and apps. A queue exists as long as a run, a job or a session refers to it. */
export class ReadyQueues {
  readonly #runs: RunTable;
  /** The `share` that applies to a run, at least 1. */
  readonly shareOf: (row: number) => number;
  readonly apps: Map<number, App> = new Map<number, App>();
  readonly values: ValueLines = new ValueLines();
  readonly tallies: Tallies = new Tallies();
  /** The latest results of `internName`. Most runs get one of these queues, and so need no JSON for their route. */
  #recent: ReadyQueue[] = [];
  /**
   * The reference-counted queues, each identified by `bytes` and `key`. Normally, `bytes` is the processor's name and
   * `key` is the app's id. If a queue has a route or needs artifacts, `bytes` is a JSON object with the processor,
   * `needsArtifacts` and the route, and `key` is `-appId - 1`. The negative key tells the two forms apart.
   */
  readonly table: ByteInterner<ReadyQueue> = new ByteInterner(
    (bytes, key, index) => {
      const text = fromUtf8.decode(bytes);
      if (key >= 0) return new ReadyQueue(this, index, this.app(key), this.tallies.retain(key, text));
      const { processor, needsArtifacts, route } = JSON.parse(text) as ReadyQueue;
      const app = this.app(-key - 1);
      return new ReadyQueue(this, index, app, this.tallies.retain(app.id, processor), needsArtifacts, route);
    },
    (queue) => {
      this.tallies.release(queue.tally);
      if (this.#recent.includes(queue)) this.#recent = this.#recent.filter((each) => each !== queue);
    },
  );

  constructor(runs: RunTable, shareOf: (row: number) => number) {
    this.#runs = runs;
    this.shareOf = shareOf;
  }

  /** The queue of the run in `row`, whether or not the run is in it now. */
  of(row: number): ReadyQueue {
    return this.table.at(this.#runs.queue.get(row));
  }

  app(appId: number): App {
    let app = this.apps.get(appId);
    if (app === undefined) this.apps.set(appId, (app = new App(appId)));
    return app;
  }

  at(index: number): ReadyQueue {
    return this.table.at(index);
  }

  /** Returns the index of the processor's queue, and adds a reference to the queue. Call `release` when done. */
  intern(appId: number, bytes: Uint8Array, start: number, end: number, needsArtifacts = false): number {
    if (!needsArtifacts) return this.table.intern(bytes, start, end, appId);
    return this.internName(appId, fromUtf8.decode(bytes.subarray(start, end)), needsArtifacts);
  }

  /** Like `intern`, for a name that is a string. */
  internName(appId: number, processor: string, needsArtifacts = false, route?: Route): number {
    for (const queue of this.#recent) {
      const isLike = queue.app.id === appId && queue.processor === processor && queue.needsArtifacts === needsArtifacts;
      if (!isLike || !isSameRoute(queue.route, route)) continue;
      this.retain(queue.index);
      return queue.index;
    }
    const isPlain = route === undefined && !needsArtifacts;
    const bytes = Buffer.from(isPlain ? processor : JSON.stringify({ processor, needsArtifacts, route }));
    const index = this.table.intern(bytes, 0, bytes.length, isPlain ? appId : -appId - 1);
    const queue = this.at(index);
    // Decoding drops a byte order mark, so a queue can show another name than the one that finds it.
    if (queue.processor === processor && this.#recent.unshift(queue) > recentQueuesMax) this.#recent.pop();
    return index;
  }

  /** Gives the run the queue for these requirements. The run must not be leased or in a queue. */
  routeRequirements(row: number, requirements: Requirements): void {
    const { route } = this.of(row);
    if (!isSameRequirements(route, requirements)) this.#reroute(row, withRequirements(route, requirements));
  }

  /** Gives the run the queue for the budgets of its policy. The run must not be in a queue. */
  routeBudgets(row: number): void {
    this.routeStep(row, this.of(row).route?.stepBudgets);
  }

  /** Like `routeBudgets`, with this `Route.stepBudgets`. */
  routeStep(row: number, stepBudgets: readonly string[] | undefined): void {
    this.#reroute(row, withBudgets(this.of(row).route, this.#runs.policyOf(row), stepBudgets));
  }

  /** Gives the run a queue that the budget's throttle holds. The run must not be leased or in a queue. */
  routeThrottled(row: number, budget: string): void {
    const { route } = this.of(row);
    if (!heldBy(route)?.includes(budget)) this.#reroute(row, withThrottledBudget(route, budget));
  }

  /** Gives an ended run the queue that tells only its app and its processor. */
  dropRoute(row: number): void {
    if (this.of(row).route !== undefined) this.#reroute(row, undefined);
  }

  /** Gives an unfinished run a queue that may be another processor's. The caller retains it, and releases the old one. */
  move(row: number, index: number): void {
    const state = this.#runs.state.get(row);
    this.of(row).count(state, -1);
    this.#runs.queue.set(row, index);
    this.of(row).count(state, 1);
  }

  #reroute(row: number, route: Route | undefined): void {
    const { index, app, processor, needsArtifacts } = this.of(row);
    this.#runs.queue.set(row, this.internName(app.id, processor, needsArtifacts, route));
    this.release(index);
  }

  retain(index: number): void {
    this.table.retain(index);
  }

  release(index: number): void {
    this.table.release(index);
  }
}
