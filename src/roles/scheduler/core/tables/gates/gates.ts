/**
 * Enforces the `concurrency` and `rate` limits of keys and jobs. Each key or job with limits has a *gate*, which hands
 * out *permits*. A READY run needs a permit to enter its ready queue. Runs without a permit wait at the gate in FIFO
 * order. A run keeps its permit until the run ends or has to wait for a retry. A suspended run *rests*: it keeps its
 * permit, and its next lease is no new start for a rate. Resting runs are listed outside the heap. A gate that has nothing
 * else is removed, and is made again from that list.
 *
 * A run whose cancelled descendants still undo their steps keeps its place in the concurrency: see wind-downs.ts.
 *
 * A run that waits for its tenant's budget gives its permit up, and needs it again for its lease: see tenant-lines.ts.
 *
 * The runs of a key can have unequal limits. Each run is checked against its own. A start is remembered for the period of
 * its own rate, and counts in that time for each run of the key whose period includes it.
 *
 * A run's limits may be those of its task's current declaration: see applied-limits.ts and limit-changes.ts.
 * A run with its task's key passes its job's gate first, if the job has limits of its own: see job-gates.ts.
 * A child may use its caller's place: see loans.ts. Other tasks pass a run that waits for its rate: see rate-lines.ts.
 *
 * Permits aren't recorded in the log, so a scheduler that only replays the log (a non-owner) might give them to
 * different runs than the owner did. When the non-owner replays a RunLeased for a run without a permit, it issues an
 * extra permit. So after a takeover, a gate may have issued too many permits. The owner therefore rechecks the limits
 * before each lease (`mayLease`).
 */

import type { OwnReason } from '../../../../../base/reason-sentences.js';
import { isBreak, type Sliced } from '../../../../../base/sliced.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { RowSet } from '../../containers/columns.js';
import { SmallMap } from '../../containers/small-map.js';
import { keyHash } from '../../formats/key-hash.js';
import type { Tally } from '../apps/processor-tallies.js';
import type { Journals } from '../journals/journals.js';
import { rateReason } from '../log/rate-window.js';
import type { Observer } from '../observer/observer.js';
import type { RunList } from '../runs/run-list.js';
import { Place } from '../runs/run-table.js';
import { isLimiting, jobLimitsOf, type Limits, limitKeyOf, limitsOf } from '../tasks/applied-limits.js';
import type { Gate } from './gate.js';
import { type CheckState, GateChecks } from './gate-checks.js';
import { GateTable } from './gate-table.js';
import { JobGates, type JobLine } from './job-gates.js';
import { Lenders } from './lenders.js';
import { Loans } from './loans.js';
import { RateLine } from './rate-lines.js';
import { TenantLines } from './tenant-lines.js';

/** What the gates use of `ShardState`. */
interface GateState extends CheckState {
  readonly journals: Journals;
  readonly observer: Pick<Observer, 'gateTimers'> | undefined;
}

/** How often a gate looks again at the places and starts of other shards. */
const othersAgainMs = 100;
/** A gate moves this many runs at once. Its timer moves the rest. */
const admitsMax = 256;
const none: readonly never[] = [];

function limitReason(of: OwnReason, { concurrency, rate }: Limits, isFull: boolean, counts: OwnReason): OwnReason {
  return rate == null || isFull
    ? { code: 'concurrency', of, limit: concurrency, counts }
    : { code: 'rate', of, limit: rateReason(rate as taskd.Rate), counts };
}

export class Gates {
  readonly tenants: TenantLines;
  readonly lenders: Lenders;
  readonly table: GateTable;
  readonly checks: GateChecks;
  /** The tasks whose runs are not yet in the places for their limits. See limit-changes.ts. */
  readonly outdated: Set<Tally> = new Set<Tally>();
  readonly #state: GateState;
  readonly #jobs: JobGates;
  /** The runs in rate lines. */
  readonly #passed = new RowSet();

  constructor(state: GateState) {
    this.#state = state;
    this.tenants = new TenantLines(state);
    this.lenders = new Lenders(state);
    this.table = new GateTable(state, this.tenants);
    this.checks = new GateChecks(state);
    this.#jobs = new JobGates(state, this.table, this.checks, (row, isAtGate) =>
      isAtGate ? state.runs.setPlace(row, Place.AT_GATE) : state.runs.clearPlace(row, Place.AT_GATE),
    );
  }

  /** Handles a READY run: puts the run into its ready queue, or makes it wait at its gate. */
  enter(row: number): void {
    if (this.#lacksJobPermit(row)) {
      if (!this.#hasPassed(row) && !this.#state.journals.isResumed(row)) {
        this.#admitInJob(this.#jobs.wait(row, false).name);
        return;
      }
      this.#jobs.permit(row);
    }
    this.#enterOwn(row);
  }

  /** `enter`, behind job-gates.ts. */
  #enterOwn(row: number): void {
    const { runs, queues } = this.#state;
    const gate = this.#choose(row);
    if (gate === undefined || this.#hasPassed(row)) {
      queues.of(row).push(runs, row);
      return;
    }
    this.#stop(gate, row);
    gate.waiting.push(runs, row);
    this.#admit(gate);
  }

  /** Removes a run that waits at its gate. */
  leave(row: number): void {
    if (this.#jobs.isWaiting(row)) {
      this.#leaveJob(row);
      return;
    }
    const gate = this.table.of(row);
    this.#unlist(gate, row);
    this.#left(gate, row);
    this.#admit(gate);
  }

  /** Takes back the run's permits, if it has any. The run must not be leased or in its ready queue. */
  release(row: number): void {
    this.#releaseOwn(row);
    if (!this.#jobs.isWaiting(row)) this.#leaveJob(row);
  }

  /** `release`, but the run keeps a permit of job-gates.ts. */
  #releaseOwn(row: number): void {
    const gate = this.#drop(row);
    if (gate === undefined) return;
    this.#admit(gate);
    this.#admitInJob(gate.name);
  }

  /** `#releaseOwn`, but no other run moves. Returns the gate if the run had a place there. */
  #drop(row: number): Gate | undefined {
    const hasPermit = this.#state.runs.hasPlace(row, Place.PERMIT);
    if (!hasPermit && !this.#leaveTenant(row)) return undefined;
    const gate = this.table.of(row);
    if (hasPermit) this.#takePermit(gate, row);
    this.#left(gate, row);
    return gate;
  }

  /** True if the run has a permit, or has yielded it. */
  #hasPassed(row: number): boolean {
    return this.#state.runs.hasPlace(row, Place.PERMIT) || this.tenants.of(row) !== undefined;
  }

  /**
   * Rechecks the limits of a run in a ready queue, just before the owner leases it. If they forbid the lease, moves the
   * run back to the front of its gate's waiting list and returns false.
   */
  mayLease(row: number): boolean {
    const { runs, queues } = this.#state;
    if (!runs.hasPlace(row, Place.PERMIT) || runs.hasPlace(row, Place.RESTING)) return true;
    const gate = this.table.of(row);
    if (this.checks.allows(gate, row, limitsOf(this.#state, row))) return true;
    const value = queues.values.of(row);
    if (value !== undefined && this.#mayYield(row)) {
      // The former owner has let other tenants pass. This tenant's later runs must not start in place of this one.
      for (const each of new Set([row, ...gate.admittedRows()]))
        if (queues.values.of(each) === value && this.#mayYield(each)) this.#yield(gate, each);
      this.returnYielded(row);
      return false;
    }
    this.#sendBack(gate, row);
    this.#addFirst(gate, row);
    this.#admit(gate);
    return false;
  }

  /** False if the run needs a permit, and another shard of its app has the turn to start such runs. */
  isTurnOf(row: number): boolean {
    const { runs, queues } = this.#state;
    if (!this.#hasPassed(row) || runs.hasPlace(row, Place.RESTING)) return true;
    return this.checks.otherShards(queues.of(row).app.id)?.mayStart(runs.created.get(row)) ?? true;
  }

  // The gate of a job, before that of the key.

  /** Like `mayLease`, and to be called before it. */
  mayLeaseInJob(row: number): boolean {
    const { runs, queues, journals } = this.#state;
    if (jobLimitsOf(this.#state, row) === undefined || journals.isResumed(row)) return true;
    const line = this.#jobs.permit(row);
    if (this.#jobs.reached(line, row) === undefined) return true;
    queues.of(row).remove(runs, row);
    this.#releaseOwn(row);
    this.#jobs.remove(line, row);
    this.wake(this.#jobs.wait(row, true).name);
    return false;
  }

  #lacksJobPermit(row: number): boolean {
    return jobLimitsOf(this.#state, row) !== undefined && this.#jobs.of(row) === undefined;
  }

  #leaveJob(row: number): void {
    const line = this.#jobs.of(row);
    if (line === undefined) return;
    this.#jobs.remove(line, row);
    this.wake(line.name);
  }

  #restInJob(row: number): void {
    if (jobLimitsOf(this.#state, row) !== undefined) this.#jobs.setUnderway(this.#jobs.permit(row), row, true);
  }

  /** `#admit` for the job whose gate has this name. */
  #admitInJob(name: string): number {
    const line = this.#jobs.lines.size === 0 ? undefined : this.#jobs.lines.get(name);
    let count = 0;
    for (let row: number | undefined; (row = line?.waiting.head); count++) {
      const limit = this.#jobs.reached(line!, row);
      if (limit === 'rate') {
        const gate = this.table.named(name);
        const { perMs } = jobLimitsOf(this.#state, row)!.rate!;
        this.#wakeIn(gate, Math.ceil(gate.waitMs(this.#state.logClock.nowMs, perMs!)));
      } else if (limit === undefined && count === admitsMax) this.#wakeIn(this.table.named(name), 0);
      if (limit !== undefined || count === admitsMax) break;
      this.#jobs.permit(row);
      this.#enterOwn(row);
    }
    return count;
  }

  #jobReason(line: JobLine, row: number): OwnReason {
    const gate = this.table.named(line.name);
    const { head, size } = line.waiting;
    const limits = jobLimitsOf(this.#state, head) ?? jobLimitsOf(this.#state, row) ?? limitsOf(this.#state, row);
    const ahead = gate.permits - gate.leased - gate.resting || undefined;
    const counts: OwnReason = { code: 'limitCounts', running: gate.leased, ahead, waiting: size };
    return limitReason({ code: 'ownJob' }, limits, this.#jobs.reached(line, head) === 'concurrency', counts);
  }

  // Changed limits.

  /**
   * Gives an unfinished run of an outdated task the place for its limits. A run that has not begun loses its permit, and goes to
   * the front of its gate's line. Returns true if the run waits at a gate, and so needs `resume`.
   */
  follow(row: number): boolean {
    const { runs, queues, journals } = this.#state;
    if (this.#jobs.isWaiting(row)) return false;
    const isLimited = isLimiting(limitsOf(this.#state, row));
    if (runs.hasPlace(row, Place.AT_GATE)) {
      if (!isLimited || this.table.isAtOwnGate(row)) return true;
      this.leave(row);
    } else if (runs.isLeased(row)) {
      if (isLimited && runs.hasPlace(row, Place.PERMIT) && this.table.isAtOwnGate(row)) return false;
      this.leaseEnded(row);
      this.#releaseOwn(row);
      this.leased(row);
      return false;
    } else if (journals.isResumed(row)) {
      this.rest(row);
      return false;
    } else if (!isLimited || runs.state.get(row) !== taskd.RunState.READY || runs.hasPlace(row, Place.HELD)) {
      this.#choose(row);
      return false;
    } else if (runs.hasPlace(row, Place.TAKEN)) {
      this.reserve(row);
      return false;
    } else {
      // A run that waits for its tenant's budget has no permit, and gets it only under the new limits.
      if (this.tenants.of(row) !== undefined && this.table.isAtOwnGate(row)) return false;
      queues.of(row).remove(runs, row);
      const before = this.#drop(row);
      if (before !== undefined && !this.table.isAtOwnGate(row)) this.#admit(before);
    }
    const gate = this.#choose(row)!;
    this.#stop(gate, row);
    this.#addFirst(gate, row);
    return true;
  }

  /** Call this when the run's task is no longer outdated. `row` may be 0. Returns how many runs have moved. */
  resume(row: number): number {
    if (row === 0 || !this.#state.runs.hasPlace(row, Place.AT_GATE) || this.#jobs.isWaiting(row)) return 0;
    const gate = this.table.of(row);
    if (isLimiting(limitsOf(this.#state, row))) return this.#admit(gate);
    this.#unlist(gate, row);
    this.#left(gate, row);
    this.enter(row);
    return 1 + this.#admit(gate);
  }

  #isOutdated(row: number): boolean {
    return this.outdated.size > 0 && this.outdated.has(this.#state.queues.of(row).tally);
  }

  // Loans.

  /** Call this when the run has got its caller, and when the runs above it may have changed. */
  reviewLender(row: number): void {
    if (!this.lenders.mayHave(row) || this.#jobs.isWaiting(row)) return;
    if (!this.#state.runs.hasPlace(row, Place.AT_GATE) && !this.#hasPassed(row)) return;
    const gate = this.table.of(row);
    if (this.#findLender(gate, row)) this.#wakeIn(gate, 0);
  }

  /** Returns true if the run has a lender. */
  #findLender(gate: Gate, row: number): boolean {
    const lender = this.lenders.mayHave(row) ? this.lenders.of(row, this.checks.keepers(gate)) : undefined;
    if (lender !== gate.loans?.lenderOf(row)) gate.loans?.remove(row);
    if (lender === undefined) return false;
    gate.loans ??= new Loans(this.#state.runs, (run) => this.checks.keepers(gate).includes(run));
    gate.loans.add(row, lender);
    return true;
  }

  /** Call this when a run has no place at the gate any more. If it has ended, its children turn to the callers above it. */
  #left(gate: Gate, row: number): void {
    const { loans } = gate;
    if (loans === undefined) return;
    const { runs } = this.#state;
    loans.remove(row);
    if (!runs.isLive(row)) for (const each of loans.borrowersOf(runs.id.get(row))) this.#findLender(gate, each);
    if (loans.isEmpty) gate.loans = undefined;
  }

  // Tenants.

  /** Call this for a run in a ready queue that waits for its tenant's budget. Returns true if other runs have moved. */
  yieldPermit(row: number): boolean {
    if (!this.#mayYield(row) && this.tenants.of(row) === undefined) return false;
    const gate = this.table.of(row);
    const isWanted = gate.waitingCount > 0 || this.tenants.hasAny(gate);
    // A tenant line for each of a million keys would take much memory. Only a value line can ask again later.
    if (isWanted || this.#state.queues.values.of(row) === undefined) this.#yield(gate, row);
    else if (!gate.spare?.has(row)) (gate.spare ??= new SmallMap()).set(row, row);
    return this.#admit(gate) > 0;
  }

  /** Gives a yielded run its permit again. Returns false if the limits have no room for it. */
  retake(row: number): boolean {
    const gate = this.table.of(row);
    if (this.checks.reachedLimits(gate, row) !== undefined) return false;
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
      this.#stop(line.gate, each);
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
    runs.clearPlace(row, Place.AT_GATE);
    this.#leaveTenant(row);
    this.#left(line.gate, row);
    this.enter(row);
    return true;
  }

  #mayYield(row: number): boolean {
    const { runs } = this.#state;
    return runs.hasPlace(row, Place.PERMIT) && !runs.hasPlace(row, Place.RESTING) && !runs.policyOf(row)?.ordered;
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
   * younger than one that waits at the gate.
   */
  handedBack(row: number): void {
    const { runs } = this.#state;
    if (!runs.hasPlace(row, Place.PERMIT) || runs.hasPlace(row, Place.RESTING)) return;
    const gate = this.table.of(row);
    const limits = limitsOf(this.#state, row);
    const { newest } = gate;
    const { head } = gate.rateLineOf(this.#state.queues.of(row).processor) ?? gate.waiting;
    const isOldest = head === 0 || runs.id.get(row) < runs.id.get(head);
    if (isOldest && this.checks.allows(gate, row, limits)) return;
    const isNewestYounger =
      isOldest && newest !== 0 && !runs.hasPlace(newest, Place.TAKEN) && runs.id.get(newest) > runs.id.get(row);
    const younger = isNewestYounger ? newest : row;
    this.#sendBack(gate, younger);
    const line = this.tenants.find(gate, younger);
    if (line === undefined) this.#listFor(gate, younger).insertById(runs, younger);
    else this.tenants.addBehind(line, younger, true);
    this.#admit(gate);
  }

  /** Takes a run out of its ready queue. The caller must add it to a line of the gate. */
  #sendBack(gate: Gate, row: number): void {
    const { runs, queues } = this.#state;
    queues.of(row).remove(runs, row);
    this.#takePermit(gate, row);
    this.#stop(gate, row);
  }

  /** Marks the run as waiting at the gate. The caller must add it to a line of the gate. */
  #stop(gate: Gate, row: number): void {
    const { runs, queues } = this.#state;
    const { processor } = queues.of(row);
    gate.processor = (gate.processor ?? processor) === processor ? processor : '';
    runs.setPlace(row, Place.AT_GATE);
    this.#moved(gate, row);
  }

  /** Call this when a run has got a permit, or has joined a line. */
  #moved(gate: Gate, row: number): void {
    if (gate.loans?.lenderOf(row) === undefined) this.#findLender(gate, row);
    gate.loans?.moved(row);
  }

  /** The list that has the oldest waiting runs of the run's task. The caller must add the run to it. */
  #listFor(gate: Gate, row: number): RunList {
    const line = gate.rateLineOf(this.#state.queues.of(row).processor);
    if (line !== undefined) this.#passed.add(row);
    return line ?? gate.waiting;
  }

  #addFirst(gate: Gate, row: number): void {
    const list = this.#listFor(gate, row);
    list.insertBefore(this.#state.runs, row, list.head);
  }

  /** Takes a run that waits at the gate out of its line. */
  #unlist(gate: Gate, row: number): void {
    const { runs, queues } = this.#state;
    runs.clearPlace(row, Place.AT_GATE);
    if (this.#leaveTenant(row)) return;
    const line = this.#passed.delete(row) ? gate.rateLineOf(queues.of(row).processor) : undefined;
    (line ?? gate.waiting).remove(runs, row);
    if (line?.size === 0) gate.rateLines = gate.rateLines.filter((each) => each !== line);
  }

  /** For a run at its gate: 0 in a tenant line, 1 in a rate line, 3 in a `JobLine`, and otherwise 2. Lower lines have the older runs. */
  lineRank(row: number): number {
    if (this.#jobs.isWaiting(row)) return 3;
    return this.tenants.of(row) !== undefined ? 0 : this.#passed.has(row) ? 1 : 2;
  }

  #takePermit(gate: Gate, row: number): void {
    this.#state.runs.clearPlace(row, Place.PERMIT);
    this.stopResting(row);
    gate.permits--;
    gate.removeAdmitted(row);
    gate.loans?.moved(row);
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
    this.leased(row, isStart ? appendMs : undefined);
  }

  /**
   * Counts a lease against the run's gate. Omit `appendMs` if the lease isn't new, and so doesn't count for the
   * rate again: it is restored from a checkpoint, or the run's limits have changed.
   */
  leased(row: number, appendMs?: number): void {
    const ofJob = jobLimitsOf(this.#state, row);
    const jobGate = ofJob && this.#jobs.leased(row, ofJob, appendMs);
    this.#leasedAtOwn(row, appendMs);
    if (jobGate !== undefined) this.wake(jobGate.name);
  }

  #leasedAtOwn(row: number, appendMs: number | undefined): void {
    const { runs, queues } = this.#state;
    const gate = this.#choose(row);
    if (gate === undefined) return;
    const rate = limitsOf(this.#state, row).rate as taskd.Rate | null;
    if (rate != null && appendMs !== undefined) {
      gate.countStart(rate, appendMs);
      gate.rateLineOf(queues.of(row).processor)?.countStart(rate, appendMs);
    }
    this.#leaveTenant(row);
    if (!runs.hasPlace(row, Place.PERMIT)) gate.permits++;
    runs.setPlace(row, Place.PERMIT);
    this.stopResting(row);
    gate.leased++;
    (gate.leasedRows ??= new SmallMap()).set(row, row);
    gate.removeAdmitted(row);
    this.#moved(gate, row);
    this.#admit(gate);
    this.#admitInJob(gate.name);
  }

  /** Gives a permit to a run whose lease is decided, but not read back yet. */
  reserve(row: number): void {
    if (this.#lacksJobPermit(row)) this.#jobs.permit(row);
    const gate = this.#choose(row);
    if (gate === undefined || this.#state.runs.hasPlace(row, Place.PERMIT)) return;
    this.#leaveTenant(row);
    this.#permit(gate, row);
  }

  leaseEnded(row: number): void {
    const line = this.#jobs.of(row);
    if (line !== undefined) this.#jobs.setUnderway(line, row, this.#state.journals.isResumed(row));
    if (!this.#state.runs.hasPlace(row, Place.PERMIT)) return;
    const gate = this.table.of(row);
    gate.leased--;
    gate.leasedRows?.delete(row);
    if (this.#state.journals.isResumed(row)) this.rest(row);
  }

  /** Lets a run rest that is suspended, or ready after a suspension. It gets a permit whatever the limits say. */
  rest(row: number): void {
    const { runs } = this.#state;
    this.#restInJob(row);
    const gate = this.#choose(row);
    if (gate === undefined || runs.hasPlace(row, Place.RESTING)) return;
    this.#leaveTenant(row);
    if (!runs.hasPlace(row, Place.PERMIT)) gate.permits++;
    runs.setPlace(row, Place.PERMIT | Place.RESTING);
    gate.resting++;
    gate.removeAdmitted(row);
    this.#moved(gate, row);
    this.table.resting.push(gate.name, row);
    // The gate of several runs will soon be needed again, so it is left to `#sweep`.
    if (gate.resting === 1) this.table.removeIfIdle(gate);
  }

  /** `rest` for a run of a checkpoint, which has no place and no lender yet. It creates no gate only to remove it. */
  restoreResting(row: number): void {
    const { runs } = this.#state;
    this.#restInJob(row);
    if (!isLimiting(limitsOf(this.#state, row))) return;
    const key = runs.policyOf(row)?.key;
    const name = key ? this.table.nameOf(row, key) : undefined;
    if (name === undefined || this.table.find(name) !== undefined) this.rest(row);
    else {
      runs.setPlace(row, Place.PERMIT | Place.RESTING);
      this.table.resting.push(name, row);
    }
  }

  stopResting(row: number): void {
    const { runs, journals } = this.#state;
    const line = this.#jobs.of(row);
    if (line !== undefined && !runs.isLeased(row)) this.#jobs.setUnderway(line, row, journals.isResumed(row));
    if (!runs.hasPlace(row, Place.RESTING)) return;
    runs.clearPlace(row, Place.RESTING);
    const gate = this.table.of(row);
    gate.resting--;
    this.table.resting.remove(row);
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
    const ofJob = jobLimitsOf(this.#state, row)?.rate;
    if (ofJob != null)
      this.table
        .find(this.table.nameOf(row, ''))
        ?.windowOf(ofJob as taskd.Rate)
        ?.remove(leasedMs);
    const { rate } = limitsOf(this.#state, row);
    if (rate != null && runs.hasPlace(row, Place.PERMIT))
      this.table
        .of(row)
        .windowOf(rate as taskd.Rate)
        ?.remove(leasedMs);
  }

  /** Returns the limit that blocks a run at its gate. */
  waitReason(row: number): OwnReason {
    if (this.#jobs.isWaiting(row)) return this.#jobReason(this.#jobs.of(row)!, row);
    const { queues } = this.#state;
    const gate = this.table.of(row);
    const first = this.#firstFor(gate, row);
    const limits = this.checks.reachedLimits(gate, first) ?? limitsOf(this.#state, first);
    const key = this.table.keyOf(row);
    const of: OwnReason = key === '' ? { code: 'ownJob' } : { code: 'key', key };
    const counts: OwnReason = {
      code: 'limitCounts',
      running: gate.leased,
      resting: gate.resting || undefined,
      ahead: gate.permits - gate.leased - gate.resting || undefined,
      waiting: gate.waitingCount + this.tenants.countAt(gate),
    };
    const isFull =
      limits.concurrency > 0 &&
      !this.checks.hasPlace(gate, first, limits, this.checks.otherShards(queues.of(row).app.id));
    return limitReason(of, limits, isFull, counts);
  }

  /** The run that must get a permit before this one can. It may be the run itself. */
  #firstFor(gate: Gate, row: number): number {
    if (gate.loans?.mayBorrow(row)) return row;
    return gate.rateLineOf(this.#state.queues.of(row).processor)?.head ?? (this.#next(gate) || row);
  }

  /**
   * For a run whose attempt has not begun: the runs that are underway at its gate, if they alone fill its concurrency.
   * For a run at the gate, all permit holders count. Each is the same object for all runs of a gate. Otherwise the first
   * run of its line, if that one is blocked.
   */
  blockingRows(row: number): Pick<SmallMap<number>, 'values'> | number | undefined {
    const { runs } = this.#state;
    if (this.#jobs.isWaiting(row)) {
      const line = this.#jobs.of(row)!;
      return this.#jobs.reached(line, row) === 'concurrency' ? line.holders : undefined;
    }
    const isAtGate = runs.hasPlace(row, Place.AT_GATE);
    if (!isAtGate && limitsOf(this.#state, row).concurrency === 0) return undefined;
    const name = this.table.nameOf(row, isAtGate ? this.table.keyOf(row) : limitKeyOf(this.#state, row));
    const gate = this.table.resting.count(name) > 0 ? this.table.named(name) : this.table.byName.get(name);
    if (gate === undefined) return undefined;
    // It waits at most for its siblings, and the search reaches those through its lender.
    if (this.lenders.mayHave(row) && this.lenders.of(row, this.checks.keepers(gate)) !== undefined) return undefined;
    const underway = gate.leased + gate.resting - (gate.loans?.lentUnderway ?? 0);
    const isFullFor = (each: number, admitted = 0): boolean => {
      const { concurrency } = limitsOf(this.#state, each);
      return concurrency > 0 && underway + admitted >= concurrency;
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
    const first = isAtGate ? this.#firstFor(gate, row) : 0;
    return first !== 0 && isFullFor(first) ? first : undefined;
  }

  *#underway({ name, leasedRows }: Gate): Generator<number> {
    yield* leasedRows?.values() ?? none;
    yield* this.table.resting.rows(name);
  }

  *#holders(gate: Gate): Generator<number> {
    for (const { rows } of gate.admitted) yield* rows.values();
    yield* this.#underway(gate);
  }

  *firstRuns(): Generator<number> {
    for (const gate of this.table.byName.values()) {
      yield this.#next(gate);
      for (const { head } of gate.rateLines) yield head;
    }
    for (const { waiting } of this.#jobs.lines.values()) yield waiting.head;
  }

  /** Lets each gate give out the permits that time has freed, and ask a new owner for its timer. */
  *admitAll(): Sliced {
    let index = 0;
    for (const gate of this.table.byName.values()) if (this.#admit(gate) > 0 || isBreak(index++)) yield;
    for (const { name } of this.#jobs.lines.values()) if (this.#admitInJob(name) > 0 || isBreak(index++)) yield;
  }

  /** Call this when the timer of a gate has fired. Returns the number of runs that it has moved. */
  wake(name: string): number {
    const gate = this.table.byName.get(name);
    if (gate === undefined) return this.#admitInJob(name);
    gate.isBehind = false;
    return this.#admit(gate) + this.#admitInJob(name);
  }

  /**
   * Returns the gate for the run's current limits, or undefined if it has none. Takes back a permit of another gate. The run
   * must not wait at a gate.
   */
  #choose(row: number): Gate | undefined {
    const isLimited = isLimiting(limitsOf(this.#state, row));
    if (this.#hasPassed(row) && !(isLimited && this.table.isAtOwnGate(row))) this.#releaseOwn(row);
    return isLimited ? this.table.enter(row) : undefined;
  }

  /** The run that gets the next permit, or that moves to a rate line next. 0 if there is none. */
  #next(gate: Gate): number {
    const borrower = gate.loans?.next() ?? 0;
    if (borrower !== 0 && !this.#isOutdated(borrower) && this.checks.reachedLimits(gate, borrower) === undefined)
      return borrower;
    const line = this.tenants.next(gate);
    const first = line === undefined ? 0 : (line.reservation?.row ?? line.behind.head);
    if (first !== 0 && !this.checks.letsPass(gate, first)) return first;
    for (const { head } of gate.rateLines) if (!this.checks.letsPass(gate, head)) return head;
    return gate.waiting.head || first;
  }

  /** The name for `WindDown.gate`. Undefined if the run has no concurrency. */
  placeOf(row: number): string | undefined {
    if (limitsOf(this.#state, row).concurrency > 0)
      return keyHash(this.table.nameOf(row, limitKeyOf(this.#state, row)));
    return jobLimitsOf(this.#state, row)?.concurrency ? keyHash(this.table.nameOf(row, '')) : undefined;
  }

  /** Call this when a wind-down with this `gate` has ended. */
  placeFreed(hash: string): void {
    const name = this.checks.kept.get(hash);
    if (!this.checks.kept.delete(hash)) return;
    this.table.byName.get(name!)?.loans?.placeFreed();
    this.wake(name!);
  }

  /** For a run at its gate: a run whose wind-downs keep it there. */
  keeper(row: number): number | undefined {
    if (!this.#state.windDowns.keepGates) return undefined;
    if (this.#jobs.isWaiting(row)) return this.#jobs.keepers(this.#jobs.of(row)!, row)[0];
    const gate = this.table.of(row);
    return gate.places < limitsOf(this.#state, row).concurrency ? this.checks.keepers(gate)[0] : undefined;
  }

  /** Gives permits to waiting runs, and returns how many runs have moved. */
  #admit(gate: Gate): number {
    const { queues } = this.#state;
    // Each record of a batch may call this.
    const countMax = gate.isBehind ? 1 : admitsMax;
    let count = 0;
    let reached: Limits | undefined;
    let row = this.#next(gate);
    for (; row !== 0 && !this.#isOutdated(row); row = this.#next(gate)) {
      const isPassed = this.#mustBePassed(gate, row);
      reached = isPassed ? undefined : this.checks.reachedLimits(gate, row);
      if (reached !== undefined || count === countMax) break;
      count++;
      if (isPassed) this.#pass(gate, row);
      else this.#advance(gate, row);
    }
    gate.isBehind = reached === undefined && row !== 0 && !this.#isOutdated(row);
    if (gate.isBehind) this.#wakeIn(gate, 0);
    else {
      this.#awaitRoom(gate, row, reached);
      for (const { head } of gate.rateLines) this.#awaitRoom(gate, head, limitsOf(this.#state, head));
      const borrower = gate.loans?.next() ?? 0;
      if (borrower !== 0) this.#awaitRoom(gate, borrower, this.checks.reachedLimits(gate, borrower));
    }
    if (reached !== undefined && gate.spare !== undefined) {
      for (const each of gate.spare.values()) queues.values.watch(each);
      gate.spare = undefined;
    }
    return count;
  }

  /** Sets the gate's timer for limits that hold a run back. Other shards don't tell this one when they have room. */
  #awaitRoom(gate: Gate, row: number, limits: Limits | undefined): void {
    if (limits === undefined) return;
    const { queues, logClock } = this.#state;
    if (limits.rate != null) this.#wakeIn(gate, Math.ceil(gate.waitMs(logClock.nowMs, limits.rate.perMs!)));
    for (const each of this.checks.otherShards(queues.of(row).app.id)?.gates ?? none) {
      if (each.underwayAt(gate.name) > 0) this.#wakeIn(gate, othersAgainMs);
      const waitMs = limits.rate && each.find(gate.name)?.waitMs(logClock.nowMs, limits.rate.perMs!);
      if (waitMs) this.#wakeIn(gate, Math.ceil(waitMs));
    }
  }

  /** True for the first run of the gate's own line if it belongs in a rate line. */
  #mustBePassed(gate: Gate, row: number): boolean {
    if (gate.processor !== '' || row !== gate.waiting.head) return false;
    if (row === gate.loans?.next() && this.checks.reachedLimits(gate, row) === undefined) return false;
    return gate.rateLineOf(this.#state.queues.of(row).processor) !== undefined || this.checks.letsPass(gate, row);
  }

  #pass(gate: Gate, row: number): void {
    const { runs, queues, logClock } = this.#state;
    const { processor } = queues.of(row);
    gate.waiting.remove(runs, row);
    if (gate.rateLineOf(processor) === undefined)
      gate.rateLines = [...gate.rateLines, new RateLine(processor, logClock.nowMs)];
    this.#listFor(gate, row).push(runs, row);
  }

  /** Moves the gate's next run on: into its ready queue, or behind the earlier runs of its tenant. */
  #advance(gate: Gate, row: number): void {
    const { runs, queues } = this.#state;
    const { tenants } = this;
    if (!runs.hasPlace(row, Place.AT_GATE)) {
      this.#permitYielded(gate, row);
      return;
    }
    // The earlier runs of a child's tenant may wait for the place of its caller.
    const borrows = gate.loans?.mayBorrow(row) === true;
    const own = tenants.of(row);
    // With a permit, it would pass the yielded runs that are before it in the queue.
    const yields = own !== undefined && !borrows && tenants.hasYieldedLike(own, row);
    const hadTurn = own?.returned === row;
    this.#unlist(gate, row);
    const line = own === undefined && !borrows ? tenants.find(gate, row) : undefined;
    if (line !== undefined) {
      this.#stop(gate, row);
      tenants.addBehind(line, row, false);
      return;
    }
    if (yields) gate.loans?.moved(row);
    else if (isLimiting(limitsOf(this.#state, row))) this.#permit(gate, row);
    else this.#left(gate, row);
    queues.of(row).push(runs, row, hadTurn);
    if (yields) tenants.addYielded(gate, row);
  }

  #permit(gate: Gate, row: number): void {
    this.#state.runs.setPlace(row, Place.PERMIT);
    gate.permits++;
    gate.addAdmitted(row, limitsOf(this.#state, row));
    this.#moved(gate, row);
  }

  #wakeIn({ name }: Gate, delayMs: number): void {
    this.#state.observer?.gateTimers.bringForward(name, name, this.#state.logClock.elapsedMs + delayMs);
  }
}
