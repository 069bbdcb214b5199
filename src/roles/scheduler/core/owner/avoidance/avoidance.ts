/**
 * Keeps runs away from workers on which they are likely to fail. This narrows the workers among which the run's
 * strategy chooses, in three steps. A step that would leave no worker is skipped, so a run never waits for a worker
 * that isn't there.
 *
 * 1. Not a worker that has refused this run's arguments (see refusals.ts), whose code doesn't fit its steps (see
 *    mismatches.ts), or that was unfit for it (see `RunReport.unfit`). A run that was woken to try a worker goes to that
 *    one: see wider-workers.ts.
 * 2. Not a worker that gets only probes (see worker-health.ts), unless the run can be its next probe.
 * 3. Not a worker on which the run has failed; with a sticky strategy, failed twice. If all others are busy, the run
 *    waits `patienceMs` for them, and the runs behind it go first.
 *
 * A run never goes to a worker that would drop one of its fields, even if no other is left: see dropped-fields.ts.
 *
 * A failed try of a step counts like a failed attempt.
 *
 * None of this is in the log. It only guides the owner's choice of a worker.
 */

import type { OwnReason } from '../../../../../base/reason-sentences.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { mismatchIn } from '../../formats/mismatch.js';
import type { ReadyQueue } from '../../tables/apps/ready-queue.js';
import type { Tables } from '../../tables/shard-state.js';
import type { EffectQueue } from '../decisions/effects.js';
import { isSticky, type Router } from '../routing/router.js';
import type { Report, Session, SessionFilter } from '../sessions/session.js';
import type { SessionTable } from '../sessions/session-table.js';
import type { Standing } from '../sessions/standing.js';
import { DroppedFields, type KeeperSource } from './dropped-fields.js';
import type { Mismatches } from './mismatches.js';
import { Refusals, type RefusalsOwner } from './refusals.js';
import { type Failures, RunFailures } from './run-failures.js';
import type { WiderWorkers } from './wider-workers.js';
import { WorkerHealth } from './worker-health.js';

const { Outcome, StepKind } = taskd;

/** How long a retry waits for busy workers, before it goes to a worker on which it has failed. */
const patienceMs = 5_000;
/** The same for a run's last attempt, if that worker gets only probes. */
const probePatienceMs = 300_000;
/** How many runs of a queue may wait for other workers while one is free. Beyond that, the first loses its patience. */
const passedMax = 16;
/** The same for refused runs, which never lose their patience. Beyond that, the runs behind them wait too. */
const refusedPassedMax = 1_000;
/** Among those, how many may have different refusers. Each costs a search of the workers. */
const searchesMax = 64;

export interface Placed {
  readonly row: number;
  readonly session: Session;
}

type State = Tables<'runs' | 'queues' | 'specs' | 'workers' | 'journals' | 'logClock' | 'tasks' | 'ownership'>;

interface AvoidanceOwner extends RefusalsOwner {
  readonly router: Router;
  readonly effects: EffectQueue;
  readonly mismatches: Mismatches;
  readonly declarations: RefusalsOwner['declarations'] & { readonly keepers: KeeperSource };
  readonly widerWorkers: WiderWorkers;
}

export class Avoidance {
  readonly health: WorkerHealth;
  readonly refusals: Refusals;
  readonly #state: State;
  readonly #sessions: SessionTable;
  readonly #router: Router;
  readonly #failures: RunFailures;
  readonly #mismatches: Mismatches;
  readonly #dropped: DroppedFields;
  readonly #widerWorkers: WiderWorkers;

  constructor(state: State, owner: AvoidanceOwner) {
    this.#mismatches = owner.mismatches;
    this.#widerWorkers = owner.widerWorkers;
    const { sessions, router, effects } = owner;
    this.#state = state;
    this.#sessions = sessions;
    this.#router = router;
    this.#failures = new RunFailures(state);
    this.#dropped = new DroppedFields(state, owner.declarations.keepers);
    this.refusals = new Refusals(state, owner, this.#failures);
    this.health = new WorkerHealth(state, sessions, effects);
  }

  // Outcomes.

  /** Learns from the report of an attempt that `session` has executed. */
  reported(row: number, session: Session, report: Report, outcome: number): void {
    const { runs, queues } = this.#state;
    const queue = queues.of(row);
    if (report.unfit !== true) session.lacks?.found(queue.processor);
    if (report.droppedField != null) this.#dropped.reported(row, session, report.droppedField);
    this.#widerWorkers.reported(row, session, report);
    // Bad arguments and signals say nothing about a worker's health.
    if (report.refusesArguments === true || report.leftOff?.refusedSignal?.isFinal === false) return;
    if (report.unfit !== true) this.refusals.forget(row);
    this.#mismatches.reported(row, session, mismatchIn(report.leftOff));
    if (outcome === Outcome.OUTCOME_RESTARTED) this.#mismatches.forget(row);
    if (
      outcome === Outcome.OUTCOME_SUCCEEDED ||
      outcome === Outcome.OUTCOME_DETACHED ||
      outcome === Outcome.OUTCOME_RESTARTED
    ) {
      this.health.succeeded(session, queue, runs.attempts.get(row) > 0);
      return;
    }
    const isFailure = outcome === Outcome.OUTCOME_FAILED || outcome === Outcome.OUTCOME_TIMED_OUT;
    // A run that only one worker may take can't move, and allows no comparison between workers.
    if (!isFailure || runs.isCancelledByCaller(row) || queue.route?.worker) return;
    if (isPostponed(report)) this.#failures.postponed(row);
    else this.#failed(row, session, queue, report);
  }

  /** Learns from a step that a leased run stores. The failure of a step's last try counts when the attempt reports it. */
  tried(row: number, step: taskd.Step): void {
    const { runs, queues, journals } = this.#state;
    // Other results prove nothing: a broken worker may succeed in all steps before the one that it always fails.
    const hasRecovered = step.kind === StepKind.STEP_KIND_RESULT && journals.of(row)?.wasRetried(step.name) === true;
    if (!hasRecovered && !isFailedTry(step)) return;
    const session = this.#sessions.holderOf(row);
    const queue = queues.of(row);
    if (session === undefined || runs.isCancelledByCaller(row) || queue.route?.worker) return;
    if (hasRecovered) this.health.succeeded(session, queue, hasRecovered);
    else this.#failed(row, session, queue, { run: runs.id.get(row), error: step.error });
  }

  #failed(row: number, session: Session, queue: ReadyQueue, report: Report): void {
    const key = isSticky(queue.route) ? this.#state.runs.policyOf(row)?.key : '';
    this.health.failed(session, queue, report, this.#failures.failed(row, session.info.workerId), key);
  }

  /** Learns from a report with `unfit`. Returns true if another worker should try the run, and no attempt counts. */
  passOn(row: number, session: Session, report: Report, monoMs: number): boolean {
    const queue = this.#state.queues.of(row);
    this.#widerWorkers.reported(row, session, report);
    if (session.lacks !== undefined && !session.names(queue)) {
      // Like any run whose processor no worker has, this one waits for a worker that has it.
      return session.lacks.note(queue.processor, report.error ?? '', monoMs) && !this.#router.isTied(queue, row);
    }
    const unfit = queue.route?.worker ? undefined : this.#failures.unfit(row, session.info.workerId);
    if (unfit === undefined) return false;
    const hasOther = this.#router.hasResponsive(queue, monoMs, ({ info }) => !unfit.includes(info.workerId));
    if (!hasOther && !this.#router.mayReconnect(monoMs)) return false;
    this.health.failed(session, queue, report, []);
    return true;
  }

  ended(row: number): void {
    this.refusals.forget(row);
    this.#mismatches.forget(row);
    this.#dropped.forget(row);
    this.#widerWorkers.forget(row);
    this.#failures.ended(row);
  }

  // Choices.

  /** False if the run may go to any worker of its queue, as nearly all runs may. */
  applies(queue: ReadyQueue, row: number): boolean {
    if (queue.route?.worker) return this.#dropped.takersOf(row) !== undefined;
    return this.health.isProbing(queue) || this.#hasPast(row);
  }

  #hasPast(row: number): boolean {
    return this.#failures.of(row) !== undefined || this.#isChoosy(row);
  }

  /** True if the run may wait for certain workers without a limit. */
  #isChoosy(row: number): boolean {
    if (this.#widerWorkers.has(row)) return true;
    return this.refusals.has(row) || this.#mismatches.has(row) || this.#dropped.takersOf(row) !== undefined;
  }

  /** True if a leased run, one of whose steps has just failed a try, prefers another worker for the next try. */
  shouldMove(row: number, monoMs: number): boolean {
    const session = this.#sessions.holderOf(row);
    const queue = this.#state.queues.of(row);
    if (session === undefined || queue.route?.worker || !hasLeft(this.#failures.of(row), session, queue)) return false;
    return this.#router.hasResponsive(queue, monoMs, (other) => other !== session);
  }

  /** Chooses a worker for the run in `first`. If that run waits for busy workers, chooses one for a run behind it. */
  place(queue: ReadyQueue, first: number, monoMs: number): Placed | undefined {
    const { runs } = this.#state;
    const router = this.#router;
    if (!router.hasFree(queue, monoMs)) return undefined;
    const takersOf = this.#search(queue);
    const tryRun = (row: number, patience: 'patient' | 'impatient'): Placed | undefined => {
      const among = this.#narrow(queue, row, patience, monoMs, takersOf(row));
      const session = router.pick(queue, row, monoMs, among);
      return session && { row, session };
    };
    let passed = 0;
    let refused = 0;
    let busy: Set<SessionFilter> | undefined;
    for (const row of queue.startingWith(runs, first, (each) => this.#isChoosy(each))) {
      const takers = takersOf(row);
      if (takers !== undefined && (busy?.has(takers) || !router.hasRoom(queue, monoMs, takers))) {
        if (++refused === refusedPassedMax || (busy ??= new Set()).add(takers).size === searchesMax) break;
        continue;
      }
      if (passed++ === passedMax) return tryRun(first, 'impatient');
      const placed = tryRun(row, 'patient');
      // A run without failures waits for a free slot, and so would the runs behind it.
      if (placed !== undefined || !this.#hasPast(row)) return placed;
    }
    return undefined;
  }

  /** Returns a function that gives the only workers that may get a run of this queue, or undefined if all may. */
  #search(queue: ReadyQueue): (row: number) => SessionFilter | undefined {
    let search: ReturnType<Refusals['search']> | undefined;
    return (row) => {
      const keeping = this.#dropped.takersOf(row);
      const fitting = this.refusals.has(row)
        ? (search ??= this.refusals.search(queue))(row)
        : this.#mismatches.takersOf(queue, row);
      if (keeping === undefined && !this.refusals.has(row)) return this.#widerWorkers.takersOf(queue, row) ?? fitting;
      return keeping && fitting ? both(keeping, fitting) : (keeping ?? fitting);
    };
  }

  /** The workers that may get this run now, busy or not. */
  workersFor(queue: ReadyQueue, row: number, monoMs: number): SessionFilter {
    const takers = this.#search(queue)(row);
    return this.#router.restrict(queue, this.#narrow(queue, row, 'patient', monoMs, takers));
  }

  /** Call this when `session` gets a run for which `applies` is true. */
  leased(queue: ReadyQueue, session: Session, monoMs: number): void {
    this.health.badStanding(session, queue)?.probed(monoMs);
  }

  /** Says which workers the run avoids, and why. Undefined if it avoids none, or all. */
  waitReason(queue: ReadyQueue, row: number, monoMs: number): OwnReason | undefined {
    const workers = this.#router.responsive(queue, monoMs);
    const failures = this.#failures.of(row);
    const mayFit = this.#mismatches.takersOf(queue, row);
    const keeps = this.#dropped.takersOf(row);
    if (keeps !== undefined && !workers.some(keeps)) return this.#dropped.waitReason(row);
    const avoided = workers.flatMap((session): OwnReason | [] => {
      const worker = session.info.workerId;
      const standing = this.#standingFor(session, queue, failures);
      if (keeps?.(session) === false) return { code: 'workerDrops', worker };
      if (this.refusals.hasRefused(row, session.info)) return { code: 'workerRefused', worker };
      if (mayFit?.(session) === false) return { code: 'workerMismatch', worker };
      if (failures?.unfit.includes(worker)) return { code: 'workerUnfit', worker };
      if (standing === undefined) return hasLeft(failures, session, queue) ? { code: 'workerFailed', worker } : [];
      const code = standing.state === 'held back' ? 'workerHeldBack' : 'workerFailing';
      return { code, worker, failures: standing.failuresInRow };
    });
    if (avoided.length === 0 || (avoided.length === workers.length && !this.refusals.has(row))) return undefined;
    return { code: 'otherSlot', avoided: avoided.slice(0, 3), more: avoided.slice(3).length || undefined };
  }

  /** The three steps at the top of this file. */
  #narrow(
    queue: ReadyQueue,
    row: number,
    patience: 'patient' | 'impatient',
    monoMs: number,
    takers: SessionFilter | undefined,
  ): SessionFilter {
    const { runs, specs } = this.#state;
    const router = this.#router;
    const failures = this.#failures.of(row);
    const isLast = runs.attempts.get(row) + 1 >= specs.at(runs.spec.get(row)).attemptsMax;
    const waitedMs = failures === undefined ? 0 : monoMs - (failures.soughtMs ??= monoMs);
    const exists = (filter: SessionFilter): boolean => router.hasResponsive(queue, monoMs, filter);
    const mayCome = this.#router.mayReconnect(monoMs);

    let among: SessionFilter = takers ?? (() => true);
    if (failures !== undefined && failures.unfit.length > 0) {
      const fit = both(among, ({ info }) => !failures.unfit.includes(info.workerId));
      if (exists(fit) || mayCome) among = fit;
    }

    const standingOf = (session: Session): Standing | undefined => this.#standingFor(session, queue, failures);
    if (exists(both(among, (session) => standingOf(session) === undefined))) {
      among = both(among, (session) => {
        const standing = standingOf(session);
        if (standing === undefined) return true;
        const hasFailedHere = failures?.failedOn.includes(session.info.workerId);
        if (hasFailedHere && waitedMs < (isLast ? probePatienceMs : patienceMs)) return false;
        return standing.isProbeDue(isLast, monoMs) && this.#sessions.hasRoomAt(session, queue, monoMs);
      });
    }

    if (failures === undefined) return among;
    let others = both(among, (session) => !hasLeft(failures, session, queue));
    if (!exists(others) && !isSticky(queue.route))
      others = both(among, ({ info }) => info.workerId !== failures.failedOn.at(-1));
    if (!exists(others)) return mayCome && isLast ? others : among;
    if (router.hasFree(queue, monoMs, others)) return others;
    if (waitedMs >= patienceMs) return among;
    // A long queue is no reason to risk a last attempt on a worker of which nothing is known, as after a takeover.
    const isSafe = (session: Session): boolean => !isLast || session.standings.has(queue.processor);
    return patience === 'patient' ? others : both(among, isSafe);
  }

  /** The standing that keeps a run from this worker. A doubt alone doesn't move a run with a sticky strategy. */
  #standingFor(session: Session, queue: ReadyQueue, failures: Failures | undefined): Standing | undefined {
    const standing = this.health.badStanding(session, queue);
    const stays = standing?.state === 'doubted' && isSticky(queue.route) && !hasLeft(failures, session, queue);
    return stays ? undefined : standing;
  }
}

function both(a: SessionFilter, b: SessionFilter): SessionFilter {
  return (session) => a(session) && b(session);
}

/** True if the run has failed on this worker often enough to prefer another. */
function hasLeft(failures: Failures | undefined, { info }: Session, { route }: ReadyQueue): boolean {
  const first = failures?.failedOn.indexOf(info.workerId) ?? -1;
  return first >= 0 && (!isSticky(route) || failures!.failedOn.includes(info.workerId, first + 1));
}

/** True if a step has failed and will be tried again, unless it has only asked to be called later. */
export function isFailedTry({ kind, errorName }: taskd.Step.$Properties): boolean {
  return kind === StepKind.STEP_KIND_RETRY && errorName !== 'RetryAfter';
}

/** True if the processor asked to be called again later, which says nothing about its worker. */
function isPostponed(report: Report): boolean {
  return report.retryAfterMs != null && report.delayByRule !== true;
}
