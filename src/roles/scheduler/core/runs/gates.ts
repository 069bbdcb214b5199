/**
 * Enforces the `concurrency` and `rate` limits of keys and jobs. Each key or job with limits has a *gate*, which hands
 * out *permits*. A READY run needs a permit to enter its ready queue. Runs without a permit wait at the gate in FIFO
 * order. A run keeps its permit until the run ends or has to wait for a retry. A suspended run *rests*: it keeps its
 * permit, and its next lease is no new start for a rate. Resting runs are listed outside the heap. A gate that has nothing
 * else is removed, and is made again from that list.
 *
 * The runs of a key can have unequal limits. Each run is checked against its own. A start is remembered for the period of
 * its own rate, and counts in that time for each run of the key whose period includes it.
 *
 * Permits aren't recorded in the log, so a scheduler that only replays the log (a non-owner) might give them to
 * different runs than the owner did. When the non-owner replays a RunLeased for a run without a permit, it issues an
 * extra permit. So after a takeover, a gate may have issued too many permits. The owner therefore rechecks the limits
 * before each lease (`mayLease`).
 */

import { LargeMap } from '../../../../base/large-map.js';
import type { OwnReason } from '../../../../base/reason-sentences.js';
import { isBreak, type Sliced } from '../../../../base/sliced.js';
import { replayRulesErasure } from '../../../../model/replay-rules.js';
import type { taskd } from '../../../../net/wire/generated/messages.js';
import { TimingWheel, timerStepsMax } from '../../../../timer/timing-wheel.js';
import type { ReadyQueues } from '../dispatch/ready-queue.js';
import { isKeyHash, keyHash } from '../erasure/key-hash.js';
import type { JobTable } from '../jobs/job-table.js';
import type { Journals } from '../steps/journals.js';
import { SmallMap } from '../steps/small-map.js';
import { NamedLists } from './named-lists.js';
import { type LogClock, RateWindow, rateReason } from './rate-window.js';
import { RunList } from './run-list.js';
import { Mark, Place, type RunTable } from './run-table.js';

/** What the gates use of `ShardState`. */
interface GateState {
  readonly runs: RunTable;
  readonly queues: ReadyQueues;
  readonly jobs: JobTable;
  readonly logClock: LogClock;
  readonly journals: Journals;
  readonly rules: number;
}

const recentMax = 4_096;
/** A gate gives out this many permits at once. Its timer gives out the rest. */
const admitsMax = 256;
/** `advance` checks how much it has done after this many timers. */
const timersAtOnce = 16;
const none: readonly never[] = [];

const haveSameLimits = (a: taskd.RunPolicy, b: taskd.RunPolicy): boolean =>
  a.concurrency === b.concurrency && a.rate?.count === b.rate?.count && a.rate?.perMs === b.rate?.perMs;

class Gate {
  name: string;
  /** The app and key for which `Gates.#recent` may return this gate. `appId` is -1 if it must not. */
  appId = -1;
  key = '';
  readonly waiting: RunList = new RunList();
  /** The recent starts, in one window for each period. */
  windows: readonly RateWindow[] = none;
  /** The runs that got a permit and still wait for their lease, grouped by their limits. */
  admitted: readonly { readonly limits: taskd.RunPolicy; readonly rows: SmallMap<number> }[] = none;
  /** Number of runs that hold a permit. */
  permits = 0;
  /** Number of permit holders that are leased. */
  leased = 0;
  /** Number of permit holders that rest. */
  resting = 0;
  /** The rows of the permit holders that are leased, each by itself. */
  leasedRows: SmallMap<number> | undefined;
  /** See `Gates.blockingRows`. */
  underway: Pick<SmallMap<number>, 'values'> | undefined;
  /** True if the first waiting run waits only because of `admitsMax`. */
  isBehind = false;
  /** The run that got a permit last, or 0 if that run is leased or has lost its permit. */
  newest = 0;
  /** Handle of the timer that fires when the rate allows the next lease, or 0. */
  timer = 0;
  /** When that timer fires, and its payload. */
  dueMs = 0;
  payload = 0;

  constructor(name: string) {
    this.name = name;
  }

  addAdmitted(row: number, limits: taskd.RunPolicy): void {
    let group = this.admitted.find((each) => haveSameLimits(each.limits, limits));
    if (group === undefined) {
      group = { limits, rows: new SmallMap<number>() };
      this.admitted = this.admitted.concat(group);
    }
    group.rows.set(row, row);
    this.newest = row;
  }

  removeAdmitted(row: number): void {
    if (this.newest === row) this.newest = 0;
    for (const { rows } of this.admitted) {
      if (rows.delete(row) && rows.size === 0) this.admitted = this.admitted.filter((each) => each.rows !== rows);
    }
  }

  windowOf({ perMs }: taskd.Rate): RateWindow | undefined {
    return this.windows.find((each) => each.perMs === perMs);
  }

  countStart(rate: taskd.Rate, atMs: number): void {
    const window = this.windowOf(rate) ?? new RateWindow();
    if (window.perMs === 0)
      this.windows = this.windows.filter((each) => each.waitMs(atMs) !== undefined).concat(window);
    window.add(rate, atMs);
  }

  /** Time until fewer starts count for this period. Infinite if none does. */
  waitMs(nowMs: number, perMs = Number.POSITIVE_INFINITY): number {
    return this.windows.reduce((ms, each) => Math.min(ms, each.waitMs(nowMs, perMs) ?? ms), Number.POSITIVE_INFINITY);
  }
}

export class Gates {
  readonly #state: GateState;
  readonly #byName = new LargeMap<string, Gate>();
  /** The resting runs, by the name of their gate. */
  readonly #resting = new NamedLists();
  /** A cache of the gates of keys, by the index of a policy. A run needs its gate often, and a name is slow to build. */
  #recent: (Gate | undefined)[] | undefined;
  /** Where the next `#sweep` continues in `#byName`. */
  #cursor: Iterator<Gate> = this.#byName.values();
  /** The gates' timers. Undefined unless this process owns the shard. */
  #wheel: TimingWheel | undefined;
  /** Maps a timer's payload to its gate. The *payload* is the number that `#wheel` passes back when the timer fires. */
  #byPayload = new LargeMap<number, Gate>();
  #payloads = 0;
  /** Number of restored gates that no run has used yet, and whose name is still a hash. */
  #hashed = 0;

  constructor(state: GateState) {
    this.#state = state;
  }

  /** Handles a READY run that has a policy: puts the run into its ready queue, or makes it wait at its gate. */
  enter(row: number): void {
    const { runs, queues } = this.#state;
    const gate = runs.hasPlace(row, Place.PERMIT) ? undefined : this.#of(row);
    if (gate === undefined) {
      queues.of(row).push(runs, row);
      return;
    }
    runs.setPlace(row, Place.AT_GATE);
    gate.waiting.push(runs, row);
    this.#admit(gate);
  }

  /** Removes a run that waits at its gate. */
  leave(row: number): void {
    const { runs } = this.#state;
    const gate = this.#of(row)!;
    runs.clearPlace(row, Place.AT_GATE);
    gate.waiting.remove(runs, row);
    this.#admit(gate);
  }

  /** Takes back the run's permit, if it has one. The run must not be leased or in its ready queue. */
  release(row: number): void {
    const { runs } = this.#state;
    if (!runs.hasPlace(row, Place.PERMIT)) return;
    const gate = this.#of(row)!;
    this.#takePermit(gate, row);
    this.#admit(gate);
  }

  /**
   * Rechecks the limits of a run in a ready queue, just before the owner leases it. If they forbid the lease, moves the
   * run back to the front of its gate's waiting list and returns false.
   */
  mayLease(row: number): boolean {
    const { runs } = this.#state;
    if (!runs.hasPlace(row, Place.PERMIT) || runs.hasPlace(row, Place.RESTING)) return true;
    const gate = this.#of(row)!;
    if (this.#allows(gate, runs.policyOf(row)!, gate.permits - 1)) return true;
    this.#sendBack(gate, row);
    gate.waiting.insertBefore(runs, row, gate.waiting.head);
    this.#admit(gate);
    return false;
  }

  /**
   * Call this when a run that was handed back is in its ready queue again. If its lease had left the rate's window, a
   * later run got a permit in its place. The younger of the two then returns to the gate. So does a run that is
   * younger than one that waits for the rate.
   */
  handedBack(row: number): void {
    const { runs } = this.#state;
    if (!runs.hasPlace(row, Place.PERMIT) || runs.hasPlace(row, Place.RESTING)) return;
    const gate = this.#of(row)!;
    const { newest, waiting, permits } = gate;
    const isOldest =
      runs.policyOf(row)!.rate == null || waiting.size === 0 || runs.id.get(row) < runs.id.get(waiting.head);
    if (isOldest && this.#allows(gate, runs.policyOf(row)!, permits - 1)) return;
    const mayYield =
      isOldest && newest !== 0 && !runs.hasMark(newest, Mark.OFF_QUEUE) && runs.id.get(newest) > runs.id.get(row);
    const younger = mayYield ? newest : row;
    this.#sendBack(gate, younger);
    waiting.insertById(runs, younger);
    this.#admit(gate);
  }

  /** Takes a run out of its ready queue. The caller must add it to `gate.waiting`. */
  #sendBack(gate: Gate, row: number): void {
    const { runs, queues } = this.#state;
    queues.of(row).remove(runs, row);
    this.#takePermit(gate, row);
    runs.setPlace(row, Place.AT_GATE);
  }

  #takePermit(gate: Gate, row: number): void {
    this.#state.runs.clearPlace(row, Place.PERMIT);
    this.stopResting(row);
    gate.permits--;
    gate.removeAdmitted(row);
  }

  /**
   * Counts a replayed lease against the limits of the run and of its app. A lease counts against a rate at the append
   * time of its record, because an attempt can start only once its lease is on disk. If it counted at the time of the
   * owner's decision, the owner could keep granting leases during a log outage, and their attempts would all start at
   * once when the outage ends.
   */
  countLease(row: number, appendMs: number): void {
    const { limits, window } = this.#state.queues.of(row).app;
    const isStart = !this.#state.journals.isResumed(row);
    if (limits?.rate != null && isStart) window.add(limits.rate as taskd.Rate, appendMs);
    if (this.#state.runs.policy.get(row) !== 0) this.leased(row, isStart ? appendMs : undefined);
  }

  /**
   * Counts a lease against the run's gate. Omit `appendMs` if the lease isn't new, and so doesn't count for the
   * rate again: it is restored from a checkpoint, or the run's limits have changed.
   */
  leased(row: number, appendMs?: number): void {
    const { runs } = this.#state;
    const gate = this.#of(row);
    if (gate === undefined) return;
    const { rate } = runs.policyOf(row)!;
    if (rate != null && appendMs !== undefined) gate.countStart(rate as taskd.Rate, appendMs);
    if (!runs.hasPlace(row, Place.PERMIT)) gate.permits++;
    runs.setPlace(row, Place.PERMIT);
    this.stopResting(row);
    gate.leased++;
    (gate.leasedRows ??= new SmallMap()).set(row, row);
    gate.removeAdmitted(row);
    this.#admit(gate);
  }

  /** Gives a permit to a run whose lease is decided, but not read back yet. */
  reserve(row: number): void {
    const gate = this.#of(row);
    if (gate === undefined) return;
    this.#state.runs.setPlace(row, Place.PERMIT);
    gate.permits++;
  }

  leaseEnded(row: number): void {
    if (!this.#state.runs.hasPlace(row, Place.PERMIT)) return;
    const gate = this.#of(row)!;
    gate.leased--;
    gate.leasedRows?.delete(row);
    if (this.#state.journals.isResumed(row)) this.rest(row);
  }

  /** Lets a run rest that is suspended, or ready after a suspension. It gets a permit whatever the limits say. */
  rest(row: number): void {
    const { runs } = this.#state;
    const gate = this.#of(row);
    if (gate === undefined || runs.hasPlace(row, Place.RESTING)) return;
    if (!runs.hasPlace(row, Place.PERMIT)) gate.permits++;
    runs.setPlace(row, Place.PERMIT | Place.RESTING);
    gate.resting++;
    gate.removeAdmitted(row);
    this.#resting.push(gate.name, row);
    // The gate of several runs will soon be needed again, so it is left to `#sweep`.
    if (gate.resting === 1) this.#removeIfIdle(gate);
  }

  stopResting(row: number): void {
    const { runs } = this.#state;
    if (!runs.hasPlace(row, Place.RESTING)) return;
    runs.clearPlace(row, Place.RESTING);
    const gate = this.#of(row)!;
    gate.resting--;
    this.#resting.remove(row);
  }

  /**
   * Stops counting a lease against the rates of the run and of its app, because its attempt never started. Rates only
   * guide the owner's decisions, so schedulers need not agree on this.
   */
  refund(row: number): void {
    const { runs, queues, journals } = this.#state;
    if (journals.isResumed(row)) return;
    const leasedMs = runs.started.get(row);
    queues.of(row).app.window.remove(leasedMs);
    const rate = runs.policyOf(row)?.rate;
    if (rate != null)
      this.#of(row)!
        .windowOf(rate as taskd.Rate)
        ?.remove(leasedMs);
  }

  /** Returns the limit that blocks a run at its gate. */
  waitReason(row: number): OwnReason {
    const { runs } = this.#state;
    const gate = this.#of(row)!;
    const { key, concurrency, rate } = this.#reachedLimits(gate) ?? runs.policyOf(gate.waiting.head)!;
    const of: OwnReason = key === '' ? { code: 'ownJob' } : { code: 'key', key };
    const counts: OwnReason = {
      code: 'limitCounts',
      running: gate.leased,
      resting: gate.resting || undefined,
      ahead: gate.permits - gate.leased - gate.resting || undefined,
      waiting: gate.waiting.size,
    };
    return rate == null || (concurrency > 0 && gate.permits >= concurrency)
      ? { code: 'concurrency', of, limit: concurrency, counts }
      : { code: 'rate', of, limit: rateReason(rate as taskd.Rate), counts };
  }

  /**
   * For a run whose attempt has not begun: the runs that are underway at its gate, if they alone fill its concurrency.
   * That is the same object for all runs of a gate. Otherwise the first run of its line, if they block that one.
   */
  blockingRows(row: number): Pick<SmallMap<number>, 'values'> | number | undefined {
    const { runs } = this.#state;
    const isAtGate = runs.hasPlace(row, Place.AT_GATE);
    if (!isAtGate && !runs.policyOf(row)?.concurrency) return undefined;
    const name = this.#nameOf(row);
    const gate = this.#resting.count(name) > 0 ? this.#of(row) : this.#byName.get(name);
    if (gate === undefined) return undefined;
    const { leased, resting, waiting } = gate;
    const isFullFor = (each: number): boolean => {
      const { concurrency } = runs.policyOf(each)!;
      return concurrency > 0 && leased + resting >= concurrency;
    };
    if (isFullFor(row)) return (gate.underway ??= { values: () => this.#underway(gate) });
    return isAtGate && isFullFor(waiting.head) ? waiting.head : undefined;
  }

  *#underway({ name, leasedRows }: Gate): Generator<number> {
    yield* leasedRows?.values() ?? none;
    yield* this.#resting.rows(name);
  }

  /** Call this when this process has acquired the shard. */
  *activate(elapsedMs: number): Sliced {
    this.drop();
    const wheel = (this.#wheel = new TimingWheel(elapsedMs));
    let index = 0;
    for (const gate of this.#byName.values()) {
      if (this.#wheel !== wheel) return;
      gate.timer = 0;
      if (this.#admit(gate) > 0 || isBreak(index++)) yield;
    }
  }

  /** Drops all timers when this process loses the shard. Their handles stay in the gates until `activate`. */
  drop(): void {
    this.#wheel = undefined;
    this.#byPayload = new LargeMap();
  }

  advance(elapsedMs: number): void {
    if (this.#byPayload.size === 0) return;
    let steps = 0;
    const fire = (payload: number): void => {
      const gate = this.#byPayload.get(payload)!;
      this.#byPayload.delete(payload);
      gate.timer = 0;
      gate.isBehind = false;
      steps += this.#admit(gate);
    };
    do {
      this.#wheel!.advance(elapsedMs, fire, timersAtOnce);
      steps += timersAtOnce;
    } while (steps < timerStepsMax && (this.nextDueMs() ?? Number.POSITIVE_INFINITY) <= elapsedMs);
  }

  /** The elapsed time at which `advance` must be called next. */
  nextDueMs(): number | undefined {
    return this.#byPayload.size === 0 ? undefined : this.#wheel!.nextDueMs();
  }

  /** A gate outlasts the runs of its key, which may be erased. So only the hash of its name is saved. */
  *saved(): Generator<taskd.SavedWindow.$Properties | undefined> {
    let index = 0;
    const hashes = this.#state.rules >= replayRulesErasure;
    for (const { name, windows } of this.#byName.values()) {
      if (isBreak(index++)) yield;
      // Release 0.3.0 keeps only the last window of a gate.
      for (const window of windows.toSorted((a, b) => a.perMs - b.perMs))
        if (!window.isEmpty) yield window.saved(hashes && !isKeyHash(name) ? keyHash(name) : name);
    }
  }

  restore(saved: taskd.SavedWindow): void {
    const gate = this.#byName.get(saved.name) ?? new Gate(saved.name);
    if (gate.windows.length === 0 && isKeyHash(saved.name)) this.#hashed++;
    const window = new RateWindow();
    window.restore(saved);
    gate.windows = gate.windows.concat(window);
    this.#byName.set(saved.name, gate);
  }

  /** Returns the run's gate, or undefined if the run has no limits. */
  #of(row: number): Gate | undefined {
    const { runs, queues } = this.#state;
    const policy = runs.policyOf(row);
    if (policy === undefined || (policy.concurrency === 0 && policy.rate == null)) return undefined;
    const { app } = queues.of(row);
    const slot = runs.policy.get(row) % recentMax;
    const recent = (this.#recent ??= new Array(recentMax))[slot] as Gate | undefined;
    if (recent?.appId === app.id && recent.key === policy.key) return recent;
    const name = this.#nameOf(row);
    let gate = this.#byName.get(name) ?? this.#restored(name);
    if (gate === undefined) {
      this.#sweep();
      this.#byName.set(name, (gate = new Gate(name)));
      gate.permits = gate.resting = this.#resting.count(name);
    }
    if (policy.key !== '') {
      gate.appId = app.id;
      gate.key = policy.key;
      this.#recent[slot] = gate;
    }
    return gate;
  }

  #nameOf(row: number): string {
    const { runs, queues, jobs } = this.#state;
    const { app } = queues.of(row);
    const { key } = runs.policyOf(row)!;
    return key === '' ? `${app.id} job ${jobs.at(runs.job.get(row)).name}` : `${app.id} key ${key}`;
  }

  /** Gives a restored gate its name back. */
  #restored(name: string): Gate | undefined {
    const gate = this.#hashed === 0 ? undefined : this.#byName.get(keyHash(name));
    if (gate === undefined) return undefined;
    this.#hashed--;
    this.#byName.delete(gate.name);
    this.#byName.set((gate.name = name), gate);
    return gate;
  }

  /** Checks the next few gates. */
  #sweep(): void {
    for (let i = 0; i < 3; i++) {
      const { done, value: gate } = this.#cursor.next() as IteratorResult<Gate, undefined>;
      if (done) this.#cursor = this.#byName.values();
      else this.#removeIfIdle(gate);
    }
  }

  /** Removes a gate that has no recent starts, and no runs but resting ones. */
  #removeIfIdle(gate: Gate): void {
    if (gate.permits + gate.waiting.size > gate.resting) return;
    if (gate.waitMs(this.#state.logClock.nowMs) !== Number.POSITIVE_INFINITY) return;
    this.#byName.delete(gate.name);
    if (isKeyHash(gate.name)) this.#hashed--;
    gate.appId = -1;
  }

  /**
   * True if these limits allow a run while `permits` other runs hold a permit. A run that holds a permit but has no
   * lease yet already counts against the rate, because it is about to be leased.
   */
  #allows(gate: Gate, { concurrency, rate }: taskd.RunPolicy, permits: number): boolean {
    if (concurrency > 0 && permits >= concurrency) return false;
    const starting = permits - gate.leased - gate.resting;
    if (rate == null) return true;
    let room = rate.count!;
    for (const window of gate.windows) room -= window.countWithin(rate.perMs!, this.#state.logClock.nowMs);
    return room > starting;
  }

  /**
   * The limits that keep the first waiting run from a permit: its own, or those of an earlier run that still waits for
   * its lease. Otherwise runs with higher limits would send that run back to the gate again and again.
   */
  #reachedLimits(gate: Gate): taskd.RunPolicy | undefined {
    const own = this.#state.runs.policyOf(gate.waiting.head)!;
    if (!this.#allows(gate, own, gate.permits)) return own;
    return gate.admitted.find(({ limits }) => !this.#allows(gate, limits, gate.permits))?.limits;
  }

  /** Gives permits to waiting runs, and returns how many. */
  #admit(gate: Gate): number {
    const { runs, queues, logClock } = this.#state;
    // Each record of a batch may call this.
    const countMax = gate.isBehind ? 1 : admitsMax;
    let count = 0;
    let reached: taskd.RunPolicy | undefined;
    for (let row = gate.waiting.head; row !== 0; row = gate.waiting.head) {
      reached = this.#reachedLimits(gate);
      if (reached !== undefined || count === countMax) break;
      count++;
      gate.waiting.remove(runs, row);
      runs.clearPlace(row, Place.AT_GATE);
      runs.setPlace(row, Place.PERMIT);
      gate.permits++;
      gate.addAdmitted(row, runs.policyOf(row)!);
      queues.of(row).push(runs, row);
    }
    gate.isBehind = reached === undefined && gate.waiting.size > 0;
    if (this.#wheel === undefined) return count;
    if (gate.isBehind) this.#setTimer(gate, Math.floor(logClock.elapsedMs));
    else if (reached?.rate != null) {
      this.#setTimer(gate, logClock.elapsedMs + Math.ceil(gate.waitMs(logClock.nowMs, reached.rate.perMs!)));
    }
    return count;
  }

  #setTimer(gate: Gate, dueMs: number): void {
    if (dueMs === Number.POSITIVE_INFINITY) return;
    if (gate.timer !== 0) {
      // Keep the timer unless it is too late. It may have been set for a slower rate, or for a run that was cancelled.
      if (gate.dueMs <= dueMs + 1) return;
      this.#wheel!.cancel(gate.timer);
    } else {
      gate.payload = this.#payloads = (this.#payloads + 1) % 2 ** 31;
      this.#byPayload.set(gate.payload, gate);
    }
    gate.dueMs = dueMs;
    gate.timer = this.#wheel!.add(dueMs, gate.payload);
  }
}
