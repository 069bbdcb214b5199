/**
 * Enforces the `concurrency` and `rate` limits of keys and jobs. Each key or job with limits has a *gate*, which hands
 * out *permits*. A READY run needs a permit to enter its ready queue. Runs without a permit wait at the gate in FIFO
 * order. A run keeps its permit until the run ends or has to wait for a retry. A suspended run *rests*: it keeps its
 * permit, and its next lease is no new start for a rate. Resting runs are listed outside the heap. A gate that has nothing
 * else is removed, and is made again from that list.
 *
 * A run whose cancelled descendants still undo their steps keeps its place in the concurrency: see steps/wind-downs.ts.
 *
 * A run that waits for its tenant's budget gives its permit up, and needs it again for its lease: see tenant-lines.ts.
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
import type { ReadyQueues } from '../dispatch/ready-queue.js';
import { isKeyHash, keyHash } from '../erasure/key-hash.js';
import type { JobTable } from '../jobs/job-table.js';
import type { Observer } from '../observer.js';
import type { Journals } from '../steps/journals.js';
import { SmallMap } from '../steps/small-map.js';
import type { LogClock } from '../timers/log-clock.js';
import { Gate } from './gate.js';
import { NamedLists } from './named-lists.js';
import { RateWindow, rateReason } from './rate-window.js';
import { Place, type RunTable } from './run-table.js';
import { TenantLines } from './tenant-lines.js';

/** What the gates use of `ShardState`. */
interface GateState {
  readonly runs: RunTable;
  readonly queues: ReadyQueues;
  readonly jobs: JobTable;
  readonly logClock: LogClock;
  readonly journals: Journals;
  readonly windDowns: { readonly keepGates: boolean; keepersOf(gate: string): number[] };
  readonly rules: number;
  readonly observer: Pick<Observer, 'gateTimers'> | undefined;
}

const recentMax = 4_096;
/** A gate moves this many runs at once. Its timer moves the rest. */
const admitsMax = 256;
const none: readonly never[] = [];

export class Gates {
  readonly tenants: TenantLines;
  readonly #state: GateState;
  readonly #byName = new LargeMap<string, Gate>();
  /** The resting runs, by the name of their gate. */
  readonly #resting = new NamedLists();
  /** The names of the gates at which runs wait for a wind-down, by their hashes. */
  readonly #kept = new Map<string, string>();
  /** A cache of the gates of keys, by the index of a policy. A run needs its gate often, and a name is slow to build. */
  #recent: (Gate | undefined)[] | undefined;
  /** Where the next `#sweep` continues in `#byName`. */
  #cursor: Iterator<Gate> = this.#byName.values();
  /** Number of restored gates that no run has used yet, and whose name is still a hash. */
  #hashed = 0;

  constructor(state: GateState) {
    this.#state = state;
    this.tenants = new TenantLines(state);
  }

  /** Handles a READY run that has a policy: puts the run into its ready queue, or makes it wait at its gate. */
  enter(row: number): void {
    const { runs, queues } = this.#state;
    const gate = runs.hasPlace(row, Place.PERMIT) || this.tenants.of(row) ? undefined : this.#of(row);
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
    if (!this.#leaveTenant(row)) gate.waiting.remove(runs, row);
    this.#admit(gate);
  }

  /** Takes back the run's permit, if it has one. The run must not be leased or in its ready queue. */
  release(row: number): void {
    const { runs } = this.#state;
    const hasPermit = runs.hasPlace(row, Place.PERMIT);
    if (!hasPermit && !this.#leaveTenant(row)) return;
    const gate = this.#of(row)!;
    if (hasPermit) this.#takePermit(gate, row);
    this.#admit(gate);
  }

  /**
   * Rechecks the limits of a run in a ready queue, just before the owner leases it. If they forbid the lease, moves the
   * run back to the front of its gate's waiting list and returns false.
   */
  mayLease(row: number): boolean {
    const { runs, queues } = this.#state;
    if (!runs.hasPlace(row, Place.PERMIT) || runs.hasPlace(row, Place.RESTING)) return true;
    const gate = this.#of(row)!;
    if (this.#allows(gate, runs.policyOf(row)!, gate.permits - 1)) return true;
    const value = queues.values.of(row);
    if (value !== undefined && this.#mayYield(row)) {
      // The former owner has let other tenants pass. This tenant's later runs must not start in place of this one.
      for (const each of new Set([row, ...gate.admittedRows()]))
        if (queues.values.of(each) === value && this.#mayYield(each)) this.#yield(gate, each);
      this.returnYielded(row);
      return false;
    }
    this.#sendBack(gate, row);
    gate.waiting.insertBefore(runs, row, gate.waiting.head);
    this.#admit(gate);
    return false;
  }

  /** Call this for a run in a ready queue that waits for its tenant's budget. Returns true if other runs have moved. */
  yieldPermit(row: number): boolean {
    if (!this.#mayYield(row) && this.tenants.of(row) === undefined) return false;
    const gate = this.#of(row)!;
    const isWanted = gate.waiting.size > 0 || this.tenants.hasAny(gate);
    // A tenant line for each of a million keys would take much memory. Only a value line can ask again later.
    if (isWanted || this.#state.queues.values.of(row) === undefined) this.#yield(gate, row);
    else if (!gate.spare?.has(row)) (gate.spare ??= new SmallMap()).set(row, row);
    return this.#admit(gate) > 0;
  }

  /** Gives a yielded run its permit again. Returns false if the limits have no room for it. */
  retake(row: number): boolean {
    const gate = this.#of(row)!;
    if (this.#reachedLimits(gate, row) !== undefined) return false;
    this.#permitYielded(gate, row);
    // The queue must not change now, because the run is about to be leased.
    if (this.tenants.next(gate) !== undefined) this.#wakeIn(gate, 0);
    return true;
  }

  /** Moves a yielded run, and those behind it in its value line, to the front of their tenant line. */
  returnYielded(row: number): void {
    const { runs, queues } = this.#state;
    const line = this.tenants.of(row)!;
    const lastFirst = (a: number, b: number): number =>
      runs.due.get(b) - runs.due.get(a) || runs.id.get(b) - runs.id.get(a);
    for (const each of [...this.tenants.yieldedLike(line, row)].sort(lastFirst)) {
      queues.of(each).remove(runs, each);
      runs.setPlace(each, Place.AT_GATE);
      this.tenants.addBehind(line, each, true);
    }
    line.returned = line.behind.head;
    this.#admit(line.gate);
  }

  /**
   * Call this when a waiting run's labels have changed. If it has another tenant now, it returns to the end of the gate's
   * line. Returns false if it was in no tenant line.
   */
  relabelled(row: number): boolean {
    const { runs, queues } = this.#state;
    const line = this.tenants.of(row);
    if (line === undefined || runs.hasPlace(row, Place.TAKEN)) return false;
    if (this.tenants.find(line.gate, row) === line) return true;
    if (!runs.hasPlace(row, Place.AT_GATE)) queues.of(row).remove(runs, row);
    this.#leaveTenant(row);
    this.enter(row);
    return true;
  }

  #mayYield(row: number): boolean {
    const { runs } = this.#state;
    return runs.hasPlace(row, Place.PERMIT) && !runs.hasPlace(row, Place.RESTING) && !runs.policyOf(row)!.ordered;
  }

  #yield(gate: Gate, row: number): void {
    if (this.#state.runs.hasPlace(row, Place.PERMIT)) this.#takePermit(gate, row);
    this.tenants.addYielded(gate, row);
  }

  #permitYielded(gate: Gate, row: number): void {
    this.#leaveTenant(row);
    this.#permit(gate, row);
    this.#state.queues.values.watch(row);
  }

  /** Returns false if the run is in no tenant line. */
  #leaveTenant(row: number): boolean {
    const line = this.tenants.of(row);
    if (line !== undefined) this.tenants.remove(line, row);
    return line !== undefined;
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
    if (isOldest && gate.allows(runs.policyOf(row)!, permits - 1, this.#state.logClock)) return;
    const isNewestYounger =
      isOldest && newest !== 0 && !runs.hasPlace(newest, Place.TAKEN) && runs.id.get(newest) > runs.id.get(row);
    const younger = isNewestYounger ? newest : row;
    this.#sendBack(gate, younger);
    const line = this.tenants.find(gate, younger);
    if (line === undefined) waiting.insertById(runs, younger);
    else this.tenants.addBehind(line, younger, true);
    this.#admit(gate);
  }

  /** Takes a run out of its ready queue. The caller must add it to a line of the gate. */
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
    this.#leaveTenant(row);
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
    this.#leaveTenant(row);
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
    const first = this.#next(gate) || row;
    const { key, concurrency, rate } = this.#reachedLimits(gate, first) ?? runs.policyOf(first)!;
    const of: OwnReason = key === '' ? { code: 'ownJob' } : { code: 'key', key };
    const counts: OwnReason = {
      code: 'limitCounts',
      running: gate.leased,
      resting: gate.resting || undefined,
      ahead: gate.permits - gate.leased - gate.resting || undefined,
      waiting: gate.waiting.size + this.tenants.countAt(gate),
    };
    return rate == null || (concurrency > 0 && gate.permits >= concurrency)
      ? { code: 'concurrency', of, limit: concurrency, counts }
      : { code: 'rate', of, limit: rateReason(rate as taskd.Rate), counts };
  }

  /**
   * For a run whose attempt has not begun: the runs that are underway at its gate, if they alone fill its concurrency.
   * For a run at the gate, all permit holders count. Each is the same object for all runs of a gate. Otherwise the first
   * run of its line, if that one is blocked.
   */
  blockingRows(row: number): Pick<SmallMap<number>, 'values'> | number | undefined {
    const { runs } = this.#state;
    const isAtGate = runs.hasPlace(row, Place.AT_GATE);
    if (!isAtGate && !runs.policyOf(row)?.concurrency) return undefined;
    const name = this.#nameOf(row);
    const gate = this.#resting.count(name) > 0 ? this.#of(row) : this.#byName.get(name);
    if (gate === undefined) return undefined;
    const { leased, resting } = gate;
    const isFullFor = (each: number, admitted = 0): boolean => {
      const { concurrency } = runs.policyOf(each)!;
      return concurrency > 0 && leased + resting + admitted >= concurrency;
    };
    if (isFullFor(row)) return (gate.underway ??= { values: () => this.#underway(gate) });
    if (
      isAtGate &&
      isFullFor(
        row,
        gate.admitted.reduce((sum, { rows }) => sum + rows.size, 0),
      )
    )
      return (gate.holders ??= { values: () => this.#holders(gate) });
    const first = isAtGate ? this.#next(gate) : 0;
    return first !== 0 && isFullFor(first) ? first : undefined;
  }

  *#underway({ name, leasedRows }: Gate): Generator<number> {
    yield* leasedRows?.values() ?? none;
    yield* this.#resting.rows(name);
  }

  *#holders(gate: Gate): Generator<number> {
    for (const { rows } of gate.admitted) yield* rows.values();
    yield* this.#underway(gate);
  }

  *firstRuns(): Generator<number> {
    for (const gate of this.#byName.values()) yield this.#next(gate);
  }

  /** Lets each gate give out the permits that time has freed, and ask a new owner for its timer. */
  *admitAll(): Sliced {
    let index = 0;
    for (const gate of this.#byName.values()) if (this.#admit(gate) > 0 || isBreak(index++)) yield;
  }

  /** Call this when the timer of a gate has fired. Returns the number of runs that it has moved. */
  wake(name: string): number {
    const gate = this.#byName.get(name);
    if (gate === undefined) return 0;
    gate.isBehind = false;
    return this.#admit(gate);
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
    if (gate.permits + gate.waiting.size > gate.resting || this.tenants.hasAny(gate)) return;
    if (gate.waitMs(this.#state.logClock.nowMs) !== Number.POSITIVE_INFINITY) return;
    this.#byName.delete(gate.name);
    if (isKeyHash(gate.name)) this.#hashed--;
    gate.appId = -1;
  }

  /** The run that gets the next permit, or 0. */
  #next(gate: Gate): number {
    const line = this.tenants.next(gate);
    return line === undefined ? gate.waiting.head : (line.claim?.row ?? line.behind.head);
  }

  /**
   * The limits that keep the run from a permit: its own, or those of an earlier run that still waits for its lease.
   * Otherwise runs with higher limits would send that run back to the gate again and again.
   */
  #reachedLimits(gate: Gate, row: number): taskd.RunPolicy | undefined {
    const own = this.#state.runs.policyOf(row)!;
    if (!this.#allows(gate, own, gate.permits)) return own;
    return gate.admitted.find(({ limits }) => !this.#allows(gate, limits, gate.permits))?.limits;
  }

  /** `Gate.allows`, with the places that wind-downs keep. */
  #allows(gate: Gate, limits: taskd.RunPolicy, permits: number): boolean {
    const { windDowns, logClock } = this.#state;
    if (!gate.allows(limits, permits, logClock)) return false;
    if (!windDowns.keepGates || limits.concurrency === 0) return true;
    if (permits + windDowns.keepersOf(gate.hash).length < limits.concurrency) return true;
    this.#kept.set(gate.hash, gate.name);
    return false;
  }

  /** The name for `WindDown.gate`. Undefined if the run has no concurrency. */
  placeOf(row: number): string | undefined {
    return this.#state.runs.policyOf(row)?.concurrency ? keyHash(this.#nameOf(row)) : undefined;
  }

  /** Call this when a wind-down with this `gate` has ended. */
  placeFreed(hash: string): void {
    const name = this.#kept.get(hash);
    if (this.#kept.delete(hash)) this.wake(name!);
  }

  /** For a run at its gate: a run whose wind-downs keep it there. */
  keeper(row: number): number | undefined {
    const { runs, windDowns } = this.#state;
    if (!windDowns.keepGates) return undefined;
    const gate = this.#of(row)!;
    return gate.permits < runs.policyOf(row)!.concurrency ? windDowns.keepersOf(gate.hash)[0] : undefined;
  }

  /** Gives permits to waiting runs, and returns how many runs have moved. */
  #admit(gate: Gate): number {
    const { queues, logClock } = this.#state;
    // Each record of a batch may call this.
    const countMax = gate.isBehind ? 1 : admitsMax;
    let count = 0;
    let reached: taskd.RunPolicy | undefined;
    let row = this.#next(gate);
    for (; row !== 0; row = this.#next(gate)) {
      reached = this.#reachedLimits(gate, row);
      if (reached !== undefined || count === countMax) break;
      count++;
      this.#advance(gate, row);
    }
    gate.isBehind = reached === undefined && row !== 0;
    if (gate.isBehind) this.#wakeIn(gate, 0);
    else if (reached?.rate != null) this.#wakeIn(gate, Math.ceil(gate.waitMs(logClock.nowMs, reached.rate.perMs!)));
    if (reached !== undefined && gate.spare !== undefined) {
      for (const each of gate.spare.values()) queues.values.watch(each);
      gate.spare = undefined;
    }
    return count;
  }

  /** Moves the gate's next run on: into its ready queue, or behind the earlier runs of its tenant. */
  #advance(gate: Gate, row: number): void {
    const { runs, queues } = this.#state;
    const { tenants } = this;
    if (!runs.hasPlace(row, Place.AT_GATE)) {
      this.#permitYielded(gate, row);
      return;
    }
    const own = tenants.of(row);
    // With a permit, it would pass the yielded runs that are before it in the queue.
    const yields = own !== undefined && tenants.hasYieldedLike(own, row);
    const hadTurn = own?.returned === row;
    if (own !== undefined) tenants.remove(own, row);
    else {
      gate.waiting.remove(runs, row);
      const line = tenants.find(gate, row);
      if (line !== undefined) {
        tenants.addBehind(line, row, false);
        return;
      }
    }
    runs.clearPlace(row, Place.AT_GATE);
    if (!yields) this.#permit(gate, row);
    queues.of(row).push(runs, row, hadTurn);
    if (yields) tenants.addYielded(gate, row);
  }

  #permit(gate: Gate, row: number): void {
    const { runs } = this.#state;
    runs.setPlace(row, Place.PERMIT);
    gate.permits++;
    gate.addAdmitted(row, runs.policyOf(row)!);
  }

  #wakeIn({ name }: Gate, delayMs: number): void {
    this.#state.observer?.gateTimers.bringForward(name, name, this.#state.logClock.elapsedMs + delayMs);
  }
}
