/** A run's way to a worker. These holds only explain it: dispatcher.ts asks for the worker. */

import type { OwnReason } from '../../../../../base/reason-sentences.js';
import { oldestLibrary, releaseFor } from '../../../../../model/releases.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { isSuspect, type ReadyQueue } from '../../tables/apps/ready-queue.js';
import { meets } from '../../tables/apps/requirements.js';
import { Place } from '../../tables/runs/run-table.js';
import type { Tables } from '../../tables/shard-state.js';
import { pauseMsMax } from '../sessions/lacks.js';
import { offers, type Session } from '../sessions/session.js';
import type { Owner } from '../shared/owner.js';
import { type Hold, Stage } from './hold.js';

export const noWorkerHold: Hold = {
  stages: Stage.QUEUED,
  reason: ({ queues }, owner, row) =>
    owner.router.isServed(queues.of(row)) ? undefined : unservedReason(owner, queues.of(row)),
};

export const leaseWriteHold: Hold = {
  stages: Stage.TAKEN,
  reason: () => ({ code: 'leaseStored' }),
  eachDue({ runs }, { decisions }, visit) {
    decisions.each((run) => {
      const row = runs.find(run);
      if (row !== 0 && runs.hasPlace(row, Place.TAKEN)) visit(row, 1);
    });
  },
};

/** It always has a reason, so it is the last hold. */
export const slotHold: Hold = {
  stages: Stage.QUEUED | Stage.PREFETCHED,
  reason: (state, owner, row) => (state.runs.isLeased(row) ? prefetchedReason : queuedReason)(state, owner, row),
  eachDue({ runs }, { sessions, starts }, visit, appId) {
    for (const { info, leases } of sessions.all()) {
      if (appId !== undefined && info.appId !== appId) continue;
      for (let row = leases.head; row !== 0; row = runs.next.get(row)) {
        if (runs.state.get(row) === taskd.RunState.RUNNING && starts.isWaiting(row)) visit(row, 1);
      }
    }
  },
};

function prefetchedReason(
  { runs, queues, workers }: Tables<'runs' | 'queues' | 'workers'>,
  owner: Owner,
  row: number,
): OwnReason {
  const { workerId } = workers.at(runs.worker.get(row));
  const sessions = owner.router.serving(queues.of(row)).filter(({ info }) => info.workerId === workerId);
  const deadlock = deadlockIn(sessions);
  const batch = sessions[0]?.batchOf(queues.of(row))?.settings;
  if (batch === undefined) return { code: 'slot', worker: workerId, deadlock };
  return { code: 'batch', worker: workerId, size: batch.size, waitMs: batch.waitMs, deadlock };
}

function queuedReason(
  { runs, queues }: Tables<'runs' | 'queues'>,
  { router, avoidance, monoMs }: Owner,
  row: number,
): OwnReason {
  const queue = queues.of(row);
  const { processor } = queue;
  const serving = router.serving(queue);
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
  const paused = pausedWorkersReason(sessions, queue);
  if (paused !== undefined) return paused;
  const unmet = requirementReason(sessions, queue);
  if (unmet !== undefined) return unmet;
  const standIns = router.standIns(queue);
  if (standIns.length > 0) {
    if (router.mayReconnect(monoMs)) return { code: 'reconnect' };
    const { info, lacks } = standIns[0]!;
    const fields = { needs, seconds: pauseMsMax / 1_000, error: lacks!.errorOf(processor) };
    if (standIns.length === 1) return { code: 'workerLacks', worker: info.workerId, ...fields };
    return { code: 'workersLack', count: standIns.length, ...fields };
  }
  return route?.worker || route?.tags.length ? { code: 'noRoutedWorker', needs } : { code: 'noWorker', processor };
}

/** For a queue that no worker serves now. Undefined if its runs have no requirements. */
function requirementReason(sessions: Owner['sessions'], queue: ReadyQueue): OwnReason | undefined {
  const { steps, libraryRules = 0 } = queue.route ?? {};
  const needs = needsOf(queue);
  const hasLibrary = ({ info, isCurrent, isDraining }: Session): boolean =>
    isCurrent && !isDraining && meets(info, { libraryRules }) && offers(info, queue);
  // A worker with the library may still lack steps or marks.
  if (libraryRules > oldestLibrary.rules && (steps === undefined || ![...sessions.attached()].some(hasLibrary)))
    return { code: 'noLibraryWorker', needs, release: releaseFor(libraryRules).name };
  return steps === undefined ? undefined : { code: 'noStepsWorker', needs };
}

/** For a queue that no worker serves now. Undefined unless the resume of a worker would help. */
export function pausedWorkersReason(sessions: Owner['sessions'], queue: ReadyQueue): OwnReason | undefined {
  const worker = queue.route?.worker;
  if (worker) return queue.bars(worker) ? { code: 'workerPaused', worker } : undefined;
  const ids = sessions
    .pausedFor(queue)
    .map(({ info }) => info.workerId)
    .sort();
  if (ids.length === 0) return undefined;
  return {
    code: 'workersPaused',
    needs: needsOf(queue),
    workers: ids.slice(0, 3),
    more: ids.slice(3).length || undefined,
  };
}

function deadlockIn(sessions: readonly Session[]): OwnReason | undefined {
  const worker = sessions.find(({ isDeadlocked }) => isDeadlocked)?.info.workerId;
  return worker === undefined ? undefined : { code: 'deadlock', worker };
}

/** What a worker needs to serve a queue. */
export function needsOf({ processor, route }: ReadyQueue): OwnReason {
  const tags = route?.tags.length ? route.tags : undefined;
  return { code: 'needs', processor, tags, worker: route?.worker || undefined };
}
