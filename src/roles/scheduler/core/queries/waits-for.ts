/** Describes what an unfinished run is waiting for. Each text completes the phrase "waits for …". */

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
import { rateText } from '../runs/rate-window.js';
import { Flag, Mark, Place, Trait } from '../runs/run-table.js';
import type { ShardState } from '../shard-state.js';
import type { Journal, Wait } from '../steps/journal.js';

const { RunState, StepKind } = taskd;
/** How many of a suspended run's waits are named. */
const namedWaitsMax = 3;

export function waitsFor(state: ShardState, owner: Owner, row: number): string {
  const text = (state.queues.of(row).isPaused && pauseText(state, owner, row)) || obstacle(state, owner, row);
  if (!state.runs.hasTrait(row, Trait.COMPENSATES) || state.runs.isCancelledByCaller(row)) return text;
  return `its processor to compensate${text === '' ? '' : `, which needs ${text}`}; a second cancel ends it without that`;
}

/** For a run whose app or processor is paused. Empty if its attempt has started. */
function pauseText(state: ShardState, owner: Owner, row: number): string {
  const { runs, queues, detached } = state;
  if (detached.has(row) || (runs.isLeased(row) && !owner.starts.isWaiting(row))) return '';
  const { app, processor } = queues.of(row);
  const resume = `its paused ${app.pauses!.names.has(wholeApp) ? 'app' : `processor ${processor}`} to be resumed`;
  const isNext = runs.isLeased(row) || runs.state.get(row) === RunState.READY;
  return isNext ? resume : `${obstacle(state, owner, row)}, and ${resume}`;
}

function obstacle(state: ShardState, owner: Owner, row: number): string {
  const { runs, jobs, workers, gates } = state;
  const runState = runs.state.get(row);
  if (state.detached.has(row)) return 'the callback that reports the end of its work';
  if (runState === RunState.RUNNING) {
    if (!owner.starts.isWaiting(row)) return '';
    const { workerId } = workers.at(runs.worker.get(row));
    const sessions = owner.router.serving(state.queues.of(row)).filter(({ info }) => info.workerId === workerId);
    return `a slot at worker ${workerId}${deadlockText(sessions)}`;
  }
  if (runState === RunState.CANCELLING) return 'its worker to stop the attempt';
  const problem = state.bad.get(runs.id.get(row));
  if (problem !== undefined) return `the scheduler to refuse it: ${problem}`;
  if (runs.hasFlag(row, Flag.PARKED)) return `run ${jobs.at(runs.job.get(row)).turn} of the same job to end`;
  if (runs.hasPlace(row, Place.HELD)) return partsText(state, row);
  if (runState === RunState.RETRY_WAIT) return `its next try after attempt ${runs.attempts.get(row)}`;
  if (state.journals.awaitsChildren(row)) return 'its cancelled children to stop';
  if (state.journals.isSuspended(row)) return waitsText(state.journals.of(row)!);
  if (runState === RunState.SCHEDULED) return timeText(state, row);
  if (runs.hasMark(row, Mark.OFF_QUEUE)) return 'its lease to be stored; if this lasts, check the broker and its disk';
  return runs.hasPlace(row, Place.AT_GATE) ? gates.waitsFor(row) : workerText(state, owner, row);
}

function timeText({ runs, debounces }: ShardState, row: number): string {
  const key = debounces.quotedKey(row);
  if (key === undefined) return 'its time';
  const earlier = debounces.predecessor(row);
  return earlier === 0
    ? `its debounce key ${key} to be quiet`
    : `run ${runs.id.get(earlier)} with the same debounce key ${key} to end`;
}

function waitsText({ waits }: Journal): string {
  const texts: string[] = [];
  for (const wait of waits!.values()) if (texts.push(waitText(wait)) === namedWaitsMax) break;
  return texts.join(', ') + (waits!.size > texts.length ? `, and ${waits!.size - texts.length} more` : '');
}

function waitText({ kind, name, dueMs }: Wait): string {
  const quoted = JSON.stringify(name);
  // biome-ignore lint/style/noRestrictedGlobals: this formats a time, and reads no clock
  const time = (word: string): string => (dueMs < 0 ? '' : ` ${word} ${new Date(dueMs).toISOString()}`);
  if (kind === StepKind.STEP_KIND_WAIT) return `the signal ${quoted}${time('until')}`;
  if (kind === StepKind.STEP_KIND_CALL) return `the child of its call ${quoted}`;
  return `${kind === StepKind.STEP_KIND_SLEEP ? 'the end of its sleep' : 'the next try of its step'} ${quoted}${time('at')}`;
}

function partsText({ runs, queues, relations }: ShardState, row: number): string {
  const group = relations.groups.get(row);
  if (group === undefined) {
    const needs = needsText(queues.of(row));
    return runs.policyOf(row)!.broadcast ? `at least one worker with ${needs}` : 'its parts to be created';
  }
  const { total, created, succeeded, failed, isCancelled, missing } = group;
  if (isCancelled) return `its ${created - succeeded - failed} cancelled parts to stop`;
  const rest = missing === 0 ? '' : `; ${missing} are not submitted yet`;
  return `its ${total} parts: ${succeeded} have succeeded and ${failed} have failed${rest}`;
}

function workerText({ runs, queues, logClock }: ShardState, owner: Owner, row: number): string {
  const { router, sessions, avoidance, monoMs } = owner;
  const queue = queues.of(row);
  const serving = router.serving(queue);
  const unblocked = 'a worker whose event loop is not blocked by a processor';
  if (serving.length === 0 && sessions.blocked.idsFor(queue, monoMs).length > 0) return unblocked;
  if (serving.length === 0 && queue.route?.steps !== undefined) {
    return `a worker with ${needsText(queue)} that can go on after stored steps; none is connected (workers of older releases can't)`;
  }
  if (serving.length === 0 && router.standIns(queue).length > 0) return standInText(owner, queue);
  if (serving.length === 0 && queue.needsArtifacts) {
    return `a worker with ${needsText(queue)} that reads artifacts, because the arguments are stored as an artifact; none is connected (workers of older releases can't read artifacts)`;
  }
  if (serving.length === 0) return `a worker with ${needsText(queue)}; none is connected`;
  if (owner.heldStarts.covers(queue))
    return `memory: it is nearly full, and many runs of ${queue.processor} already wait between their steps`;
  const { app } = queue;
  const limit = app.limitReached(logClock.nowMs);
  if (limit === 'concurrency') return `its app's concurrency limit, ${app.limits!.concurrency} at a time`;
  if (limit === 'rate' && queue.route?.steps !== 'resumed')
    return `the rate limit of its app, ${rateText(app.limits!.rate as taskd.Rate)}`;
  if (isSuspect(runs, row))
    return `an idle worker: this run has lost its worker ${runs.lost.get(row)} times and may be the cause, so it must run alone`;
  if (serving.every(({ isReserved, isAlone }) => isReserved || isAlone)) {
    return 'a free worker; all matching workers are reserved for runs suspected of crashing workers';
  }
  if (serving.every(({ stall }) => stall !== undefined)) return unblocked;
  if (router.problem(queue) !== '') return `a worker, but its strategy can't choose one: ${router.problem(queue)}`;
  const avoided = avoidance.describe(queue, row, monoMs);
  if (avoided !== '') return `a free slot at a worker other than ${avoided}`;
  const chosen = router.sticky(queue, monoMs)?.info.workerId;
  const where = chosen === undefined ? `one of ${serving.length} workers` : `worker ${chosen}`;
  return `a free slot at ${where}; ${queue.size} runs are ready for ${queue.processor}${serialText(serving)}${deadlockText(serving)}`;
}

/** For a queue that none of the workers that take any processor may get now. */
function standInText({ router, monoMs }: Owner, queue: ReadyQueue): string {
  if (router.mayReconnect(monoMs)) return 'the workers to reconnect after a change of scheduler';
  const standIns = router.standIns(queue);
  const { info, lacks } = standIns[0]!;
  const who =
    standIns.length === 1
      ? `${info.workerId} lacks it, and is`
      : `all ${standIns.length} workers that take any processor lack it, and are`;
  return `a worker with ${needsText(queue)}; ${who} asked again within ${pauseMsMax / 1_000} s: ${lacks!.errorOf(queue.processor)}`;
}

function serialText(sessions: readonly Session[]): string {
  const worker = sessions.find(({ isSerial }) => isSerial)?.info.workerId;
  return worker === undefined ? '' : `; worker ${worker} takes one run of a processor at a time`;
}

function deadlockText(sessions: readonly Session[]): string {
  const worker = sessions.find(({ isDeadlocked }) => isDeadlocked)?.info.workerId;
  if (worker === undefined) return '';
  return `; the slots of worker ${worker} are held by processors that wait for other runs: use context.call there, which holds no slot`;
}

/**
 * Explains why a job makes no progress. Detects two causes: its schedule and calendars allow no fire, or one of its
 * runs is stuck because it still has the job's former settings. Returns an empty string if neither applies.
 */
export function jobProblem(state: ShardState, owner: Owner, job: Job): string {
  const { runs, queues, relations } = state;
  const { calendars, everyMs, endMs } = job.policy;
  if ((everyMs > 0 || job.put!.cron !== '') && !job.paused && job.nextFireMs === undefined) {
    if (endMs === 0 && calendars.length > 0)
      return 'its calendars exclude every scheduled time: change the calendars or the schedule';
    if (job.fires + job.skipped === 0)
      return 'it has never fired, and its schedule has no time left: change the schedule, or run the job by hand';
  }
  // A run keeps its processor and choice of worker until a worker for the job's new ones appears (see stranded-runs.ts).
  // So check whether the job's current run is stuck with other settings. Runs that may overlap take no turns.
  const id = job.turn < 0 ? job.oldestLive : job.turn;
  const current = id < 0 ? 0 : runs.find(id);
  if (current === 0) return '';
  const parts = runs.hasTrait(current, Trait.PARENT) ? relations.groups.get(current)?.parts : undefined;
  const part = parts?.find((each) => each?.state === 0);
  const row = part === undefined ? current : runs.find(part.run);
  if (row === 0 || !runs.isWaiting(row)) return '';
  if (job.turn < 0 && runs.state.get(row) !== RunState.READY) return '';
  const queue = queues.of(row);
  const isUnserved = owner.router.serving(queue).length === 0 || owner.router.problem(queue) !== '';
  if (!isUnserved || !isRevisable(state, row)) return '';
  const revised = revisedQueue(state, row, job);
  const needs = needsText(queues.at(revised));
  queues.release(revised);
  if (revised === queue.index) return '';
  const remedy =
    state.rules >= replayRulesJobChanges ? `start a worker with ${needs}` : 'cancel the waiting runs of this job';
  return `an earlier run with the job's former settings waits for ${waitsFor(state, owner, row)}: ${remedy}`;
}

/** Describes what a worker needs to serve a queue, for example "a processor send and the tag gpu". */
function needsText({ processor, route }: ReadyQueue): string {
  const tags = route?.tags.map((tag) => ` and the tag ${tag}`).join('') ?? '';
  return `a processor ${processor}${tags}${route?.worker ? ` and the id ${route.worker}` : ''}`;
}
