/** Finds what an unfinished run waits for, and why a job makes no progress. */

import type { OwnReason } from '../../../../base/reason-sentences.js';
import { replayRulesJobChanges } from '../../../../model/replay-rules.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import { pauseMsMax } from '../dispatch/lacks.js';
import { wholeApp } from '../dispatch/pauses.js';
import type { ReadyQueue } from '../dispatch/ready-queue.js';
import { isSuspect } from '../dispatch/ready-queue.js';
import type { Session } from '../dispatch/session.js';
import { isRevisable, revisedQueue } from '../jobs/job-changes.js';
import type { Job } from '../jobs/job-table.js';
import type { Owner } from '../owner.js';
import { rateReason } from '../runs/rate-window.js';
import { Flag, Mark, Place, Trait } from '../runs/run-table.js';
import type { ShardState } from '../shard-state.js';
import type { ReadonlyJournal, Wait } from '../steps/journal.js';

const { RunState, StepKind } = taskd;
/** How many of a suspended run's waits are named. */
const namedWaitsMax = 3;

/** Returns undefined while the run's processor executes, and none of its steps waits for a budget. */
export function waitReason(state: ShardState, owner: Owner, row: number): OwnReason | undefined {
  const first = (state.queues.of(row).isPaused && pauseReason(state, owner, row)) || obstacle(state, owner, row);
  if (!state.runs.hasTrait(row, Trait.COMPENSATES) || state.runs.isCancelledByCaller(row)) return first;
  return { code: 'compensation', first };
}

/** For a run whose app or processor is paused. Undefined if its attempt has started. */
function pauseReason(state: ShardState, owner: Owner, row: number): OwnReason | undefined {
  const { runs, queues, detached } = state;
  if (detached.has(row) || (runs.isLeased(row) && !owner.starts.isWaiting(row))) return undefined;
  const { app, processor } = queues.of(row);
  const pause: OwnReason = app.pauses!.names.has(wholeApp)
    ? { code: 'appPaused' }
    : { code: 'processorPaused', processor };
  const isNext = runs.isLeased(row) || runs.state.get(row) === RunState.READY;
  return isNext ? pause : { code: 'alsoPaused', first: obstacle(state, owner, row)!, pause };
}

function obstacle(state: ShardState, owner: Owner, row: number): OwnReason | undefined {
  const { runs, jobs, workers } = state;
  const runState = runs.state.get(row);
  if (state.detached.has(row)) return { code: 'callback' };
  const isHeld = runState === RunState.READY ? owner.heldRuns.holds(row) : owner.heldRuns.hasRefused(row);
  if (isHeld) return { code: 'stepMemory' };
  if (runState === RunState.RUNNING) {
    const payment = owner.payments.waitReason(row);
    if (payment !== undefined || !owner.starts.isWaiting(row)) return payment;
    if (state.throttles.holds(row)) return state.throttles.waitReason(row);
    const { workerId } = workers.at(runs.worker.get(row));
    const sessions = owner.router.serving(state.queues.of(row)).filter(({ info }) => info.workerId === workerId);
    const deadlock = deadlockIn(sessions);
    const batch = sessions[0]?.batchOf(state.queues.of(row))?.settings;
    if (batch === undefined) return { code: 'slot', worker: workerId, deadlock };
    return { code: 'batch', worker: workerId, size: batch.size, waitMs: batch.waitMs, deadlock };
  }
  if (runState === RunState.CANCELLING) return { code: 'attemptStop' };
  const error = state.bad.get(runs.id.get(row))?.message;
  if (error !== undefined) return { code: 'refusal', error };
  if (runs.hasFlag(row, Flag.PARKED)) return { code: 'jobTurn', run: jobs.at(runs.job.get(row)).turn };
  if (runs.hasPlace(row, Place.HELD))
    return state.lines.waitReason(row) ?? windDownReason(state, row) ?? partsReason(state, row);
  if (runState === RunState.RETRY_WAIT) return { code: 'retry', attempt: runs.attempts.get(row) };
  if (state.journals.awaitsChildren(row)) return { code: 'childrenStop' };
  if (state.journals.isSuspended(row)) return stepsReason(state.journals.of(row)!);
  const step = state.journals.of(row)?.awaitedStep?.name;
  if (runState === RunState.SCHEDULED) return step ? { code: 'stepPaymentRetry', name: step } : timeReason(state, row);
  const first = readyReason(state, owner, row);
  const isOfStep = step && state.queues.of(row).route?.stepBudgets?.includes(first['budget'] as string);
  return isOfStep ? { code: 'stepPayment', name: step, first } : first;
}

function readyReason(state: ShardState, owner: Owner, row: number): OwnReason {
  const { runs, gates } = state;
  const throttle = state.throttles.waitReason(row);
  if (throttle !== undefined) return throttle;
  if (runs.hasMark(row, Mark.OFF_QUEUE)) return { code: 'leaseStored' };
  const misfit = state.budgets.misfit(row);
  if (misfit !== undefined) return misfit;
  return runs.hasPlace(row, Place.AT_GATE) ? gates.waitReason(row) : workerReason(state, owner, row);
}

function windDownReason({ windDowns }: ShardState, row: number): OwnReason | undefined {
  const windDown = windDowns.held.get(row);
  if (windDown === undefined) return undefined;
  const { shard, run } = windDowns.awaited(windDown);
  if (run === null) return { code: 'descendantCancel', shard };
  return { code: 'descendantEnd', run, ...(shard >= 0 && { shard }) };
}

function timeReason({ runs, debounces }: ShardState, row: number): OwnReason {
  const key = debounces.keyOf(row);
  if (key === undefined) return { code: 'time' };
  const earlier = debounces.predecessor(row);
  return earlier === 0 ? { code: 'debounceQuiet', key } : { code: 'debounceTurn', run: runs.id.get(earlier), key };
}

function stepsReason({ waits }: ReadonlyJournal): OwnReason {
  const named: OwnReason[] = [];
  for (const wait of waits!.values()) if (named.push(stepReason(wait)) === namedWaitsMax) break;
  return { code: 'steps', waits: named, more: waits!.size - named.length || undefined };
}

function stepReason({ kind, name, dueMs }: Wait): OwnReason {
  if (kind === StepKind.STEP_KIND_CALL) return { code: 'child', name };
  // biome-ignore lint/style/noRestrictedGlobals: this formats a time, and reads no clock
  const time = dueMs < 0 ? undefined : new Date(dueMs).toISOString();
  if (kind === StepKind.STEP_KIND_WAIT) return { code: 'signal', name, time };
  return { code: kind === StepKind.STEP_KIND_SLEEP ? 'sleep' : 'stepRetry', name, time };
}

function partsReason({ runs, queues, relations }: ShardState, row: number): OwnReason {
  const group = relations.groups.get(row);
  if (group === undefined) {
    const needs = needsOf(queues.of(row));
    return runs.policyOf(row)!.broadcast ? { code: 'noBroadcastWorker', needs } : { code: 'partsCreated' };
  }
  const { total, created, succeeded, failed, isCancelled, missing } = group;
  if (isCancelled) return { code: 'partsStop', count: created - succeeded - failed };
  return { code: 'parts', total, succeeded, failed, missing: missing || undefined };
}

function workerReason({ runs, queues, logClock }: ShardState, owner: Owner, row: number): OwnReason {
  const { router, avoidance, monoMs } = owner;
  const queue = queues.of(row);
  const { app, processor } = queue;
  const serving = router.serving(queue);
  if (serving.length === 0) return unservedReason(owner, queue);
  const budget = owner.budgetTurns.waitReason(row);
  if (budget !== undefined) return budget;
  if (owner.heldRuns.covers(queue)) return { code: 'memory', processor };
  const limit = app.limitReached(logClock.nowMs);
  if (limit === 'concurrency') return { code: 'appConcurrency', limit: app.limits!.concurrency! };
  if (limit === 'rate' && queue.route?.steps !== 'resumed')
    return { code: 'appRate', limit: rateReason(app.limits!.rate as taskd.Rate) };
  if (isSuspect(runs, row)) return { code: 'suspect', lost: runs.lost.get(row) };
  if (serving.every(({ isReserved, isAlone }) => isReserved || isAlone)) return { code: 'workersReserved' };
  if (serving.every(({ stall }) => stall !== undefined)) return { code: 'workersBlocked' };
  if (router.problem(queue) !== '') return { code: 'strategy', error: router.problem(queue) };
  const avoiding = avoidance.waitReason(queue, row, monoMs);
  if (avoiding !== undefined) return avoiding;
  const worker = router.sticky(queue, monoMs)?.info.workerId;
  const workers = worker === undefined ? serving.length : undefined;
  const serialWorker = serving.find(({ isSerial }) => isSerial)?.info.workerId;
  return {
    code: 'freeSlot',
    worker,
    workers,
    ready: queue.size,
    processor,
    serialWorker,
    deadlock: deadlockIn(serving),
  };
}

/** For a queue that no worker serves now. */
function unservedReason({ router, sessions, monoMs }: Owner, queue: ReadyQueue): OwnReason {
  const { processor, route } = queue;
  const needs = needsOf(queue);
  if (sessions.blocked.idsFor(queue, monoMs).length > 0) return { code: 'workersBlocked' };
  if (route?.steps !== undefined) return { code: 'noStepsWorker', needs };
  const standIns = router.standIns(queue);
  if (standIns.length > 0) {
    if (router.mayReconnect(monoMs)) return { code: 'reconnect' };
    const { info, lacks } = standIns[0]!;
    const fields = { needs, seconds: pauseMsMax / 1_000, error: lacks!.errorOf(processor) };
    if (standIns.length === 1) return { code: 'workerLacks', worker: info.workerId, ...fields };
    return { code: 'workersLack', count: standIns.length, ...fields };
  }
  if (queue.needsArtifacts) return { code: 'noArtifactsWorker', needs };
  return route?.worker || route?.tags.length ? { code: 'noRoutedWorker', needs } : { code: 'noWorker', processor };
}

function deadlockIn(sessions: readonly Session[]): OwnReason | undefined {
  const worker = sessions.find(({ isDeadlocked }) => isDeadlocked)?.info.workerId;
  return worker === undefined ? undefined : { code: 'deadlock', worker };
}

/**
 * Explains why a job makes no progress. Detects two causes: its schedule and calendars allow no fire, or one of its
 * runs is stuck because it still has the job's former settings. Returns undefined if neither applies.
 */
export function jobProblem(state: ShardState, owner: Owner, job: Job): OwnReason | undefined {
  const { runs, queues, relations } = state;
  const { calendars, everyMs, endMs } = job.policy;
  if ((everyMs > 0 || job.put!.cron !== '') && !job.paused && job.nextFireMs === undefined) {
    if (endMs === 0 && calendars.length > 0) return { code: 'allExcluded' };
    if (job.fires + job.skipped === 0) return { code: 'neverFires' };
  }
  // A run keeps its processor and choice of worker until a worker for the job's new ones appears (see stranded-runs.ts).
  // So check whether the job's current run is stuck with other settings. Runs that may overlap take no turns.
  const id = job.turn < 0 ? job.oldestLive : job.turn;
  const current = id < 0 ? 0 : runs.find(id);
  if (current === 0) return undefined;
  const parts = runs.hasTrait(current, Trait.PARENT) ? relations.groups.get(current)?.parts : undefined;
  const part = parts?.find((each) => each?.state === 0);
  const row = part === undefined ? current : runs.find(part.run);
  if (row === 0 || !runs.isWaiting(row)) return undefined;
  if (job.turn < 0 && runs.state.get(row) !== RunState.READY) return undefined;
  const queue = queues.of(row);
  const isUnserved = owner.router.serving(queue).length === 0 || owner.router.problem(queue) !== '';
  if (!isUnserved || !isRevisable(state, row)) return undefined;
  const revised = revisedQueue(state, row, job);
  const needs = needsOf(queues.at(revised));
  queues.release(revised);
  if (revised === queue.index) return undefined;
  const wait = waitReason(state, owner, row)!;
  return state.rules >= replayRulesJobChanges
    ? { code: 'formerSettings', wait, needs }
    : { code: 'formerSettingsKept', wait };
}

/** What a worker needs to serve a queue. */
function needsOf({ processor, route }: ReadyQueue): OwnReason {
  const tags = route?.tags.length ? route.tags : undefined;
  return { code: 'needs', processor, tags, worker: route?.worker || undefined };
}
