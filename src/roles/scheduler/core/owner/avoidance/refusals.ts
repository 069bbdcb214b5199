/**
 * Finds a worker that accepts the arguments of a run, after another one has refused them. During a deploy, workers have
 * different schemas. See `RunReport.refuses_arguments`. The same goes for a `RefusedSignal`.
 *
 * A run waits for each *candidate*: a worker that could take it and has not refused it. A worker that is busy, blocked or
 * reconnecting counts too. The refusal that leaves no candidate ends the run. But if only outdated workers have refused, and
 * one that had the current declaration has just left, the run waits `absenceMs` for its restart.
 * A paused worker is no candidate, but in the same case the run waits for its resume.
 *
 * Workers whose declaration no refuser has are asked first. Equal declarations may still have different schemas, so the
 * others are asked too. In a large fleet, only the former and the newest process are left after `anyWorkerMax` refusals.
 *
 * None of this is in the log, so a new owner asks all workers again. Each refused run is remembered. `Avoidance.place`
 * limits their number, because it lets later runs overtake only a limited number.
 *
 * A refusal uses no attempt. The owner writes the last one without `refuses_arguments`, so that replay ends the run. A
 * step or a report may carry an `Accepted`. The journal keeps the offset of those arguments, so it is void for others.
 */

import type { ReadyQueue } from '../../tables/apps/ready-queue.js';
import { leaseMs } from '../../tables/runs/lease-times.js';
import type { Tables } from '../../tables/shard-state.js';
import { absenceMs } from '../../tables/tasks/ranks.js';
import { offers, type Session, type SessionFilter, type SessionInfo } from '../sessions/session.js';
import type { SessionTable } from '../sessions/session-table.js';
import type { RunFailures } from './run-failures.js';

const anyWorkerMax = 64;
const refusalsMax = 128;

type Worker = Pick<SessionInfo, 'workerId' | 'incarnation' | 'tasks'>;

interface Refused {
  /** Refusals of earlier arguments don't count. */
  readonly argumentsAt: number;
  /** The wait whose signal was refused, or 0 for the arguments. */
  readonly wait: number;
  /** The incarnation of each refuser, by its id. A restarted worker may have other code. */
  readonly by: Map<string, number>;
  /** The hashes of the refusers' declarations. */
  readonly hashes: Set<string>;
  count: number;
  /** `by` and `count` as text. */
  key: string;
}

type State = Tables<'runs' | 'queues' | 'tasks' | 'ownership'>;

/** What this uses of the `Owner`. */
export interface RefusalsOwner {
  readonly sessions: SessionTable;
  readonly declarations: { expectedBack(appId: number, name: string): readonly string[] };
  readonly monoMs: number;
  readonly activeSinceMs: number;
}

export class Refusals {
  readonly #state: State;
  readonly #owner: RefusalsOwner;
  readonly #failures: RunFailures;
  readonly #byRow = new Map<number, Refused>();
  /** The workers that have lost their session without a drain, oldest first. */
  readonly #absent = new Map<string, { readonly info: SessionInfo; readonly sinceMs: number }>();

  constructor(state: State, owner: RefusalsOwner, failures: RunFailures) {
    this.#failures = failures;
    this.#state = state;
    this.#owner = owner;
  }

  /** Call this when a session is detached. */
  left({ info, isDraining, isSuperseded }: Session): void {
    if (isSuperseded) return;
    const key = `${info.appId}/${info.workerId}`;
    this.#expireAbsent();
    this.#absent.delete(key);
    if (!isDraining) this.#absent.set(key, { info, sinceMs: this.#owner.monoMs });
  }

  /** Notes a refusal. Returns true if the run should wait for another worker. */
  passOn(row: number, { info }: Session, wait: number): boolean {
    const { runs, queues } = this.#state;
    const queue = queues.of(row);
    if (queue.route?.worker) return false;
    const argumentsAt = runs.argumentsAt(row);
    if (this.#of(row)?.wait !== wait) this.forget(row);
    const refused = this.#of(row) ?? { argumentsAt, wait, by: new Map(), hashes: new Set(), count: 0, key: '' };
    this.#byRow.set(row, refused);
    refused.by.set(info.workerId, info.incarnation);
    refused.key = JSON.stringify([++refused.count, [...refused.by].sort()]);
    refused.hashes.add(hashOf(info, queue));
    const workers = this.#workersOf(queue);
    return (
      this.#mayCome(refused, queue) ||
      workers.some(candidateTest(refused, queue, newestOf(workers), this.#failures.unfitFor(row)))
    );
  }

  /** Call this when a worker has accepted the run's arguments, and when the run has ended. */
  forget(row: number): void {
    if (this.#byRow.size > 0) this.#byRow.delete(row);
  }

  has(row: number): boolean {
    return this.#of(row) !== undefined;
  }

  hasRefused(row: number, { workerId, incarnation }: Worker): boolean {
    return this.#of(row)?.by.get(workerId) === incarnation;
  }

  /**
   * Returns a function that finds the workers that may get a refused run of this queue. Runs with the same refusers get the
   * same filter. The function is valid until a worker or a run changes.
   * If the last candidate has gone, any worker may get the run, so that its refusal ends the run.
   */
  search(queue: ReadyQueue): (row: number) => SessionFilter {
    const workers = this.#workersOf(queue);
    const newest = newestOf(workers);
    const known = new Map<string, SessionFilter>();
    const takersOf = (refused: Refused, unfit: readonly string[]): SessionFilter => {
      const isCandidate = candidateTest(refused, queue, newest, unfit);
      const differs = (worker: Worker): boolean => !refused.hashes.has(hashOf(worker, queue)) && isCandidate(worker);
      if (workers.some(differs)) return ({ info }) => differs(info);
      return this.#mayCome(refused, queue) || workers.some(isCandidate) ? ({ info }) => isCandidate(info) : () => true;
    };
    return (row) => {
      const refused = this.#of(row)!;
      const unfit = this.#failures.unfitFor(row);
      const key = unfit.length === 0 ? refused.key : refused.key + JSON.stringify(unfit);
      if (!known.has(key)) known.set(key, takersOf(refused, unfit));
      return known.get(key)!;
    };
  }

  #of(row: number): Refused | undefined {
    const refused = this.#byRow.size === 0 ? undefined : this.#byRow.get(row);
    return refused?.argumentsAt === this.#state.runs.argumentsAt(row) ? refused : undefined;
  }

  /** True while a new owner may not know all workers, or a worker with the current declaration is paused or may be restarting. */
  #mayCome({ count, hashes }: Refused, queue: ReadyQueue): boolean {
    if (count >= refusalsMax) return false;
    const { app, processor } = queue;
    const { monoMs, activeSinceMs, declarations, sessions } = this.#owner;
    const takeoverMs = this.#state.ownership.generation > 1 ? activeSinceMs : Number.NEGATIVE_INFINITY;
    if (monoMs - takeoverMs < leaseMs) return true;
    if (declarations.expectedBack(app.id, processor).some((hash) => !hashes.has(hash))) return true;
    const task = this.#state.tasks.find(app.id, processor);
    if (task?.current === undefined || hashes.has(task.newest!)) return false;
    if (sessions.pausedFor(queue).some(({ info }) => hashOf(info, queue) === task.newest)) return true;
    return monoMs - takeoverMs < absenceMs;
  }

  /** The workers that could take the runs of this queue, now or soon. */
  #workersOf(queue: ReadyQueue): Worker[] {
    const { sessions, monoMs } = this.#owner;
    const workers: Worker[] = sessions.blocked.awaitedFor(queue, monoMs);
    for (const session of sessions.attached()) {
      const { info, isSuperseded, isDraining, stall, attachedMs, lastPongMs } = session;
      if (info.appId !== queue.app.id || isSuperseded || isDraining || !session.names(queue)) continue;
      if (this.#isRecent(Math.max(attachedMs, lastPongMs)) && !stall?.isLong(monoMs)) workers.push(info);
    }
    this.#expireAbsent();
    for (const { info } of this.#absent.values()) {
      if (offers(info, queue) && sessions.current(info.appId, info.workerId) === undefined) workers.push(info);
    }
    return workers.filter(({ workerId }) => !queue.bars(workerId));
  }

  #expireAbsent(): void {
    for (const [key, { sinceMs }] of this.#absent) {
      if (this.#isRecent(sinceMs)) return;
      this.#absent.delete(key);
    }
  }

  #isRecent(heardMs: number): boolean {
    const { monoMs, activeSinceMs } = this.#owner;
    return monoMs - Math.max(heardMs, activeSinceMs) < leaseMs;
  }
}

/** Empty for a worker that declares no such task. */
function hashOf({ tasks }: Worker, { processor }: ReadyQueue): string {
  return tasks?.get(processor)?.hash ?? '';
}

/** An incarnation is the time at which the worker has started. */
function newestOf(workers: readonly Worker[]): number {
  return workers.reduce((newest, { incarnation }) => Math.max(newest, incarnation), 0);
}

function candidateTest(
  { by, hashes, count }: Refused,
  queue: ReadyQueue,
  newest: number,
  unfit: readonly string[],
): (worker: Worker) => boolean {
  return (worker) => {
    const { workerId, incarnation } = worker;
    if (count >= refusalsMax || by.get(workerId) === incarnation || unfit.includes(workerId)) return false;
    return count < anyWorkerMax || incarnation === newest || !hashes.has(hashOf(worker, queue));
  };
}
