/**
 * The list of what can hold a run back, and the questions that are put to it. hold.ts says what an entry answers.
 *
 * keepers.ts has the waits that replay applies itself. Their holds only explain them.
 *
 * Those who ask read this list, and name no single hold. There are two exceptions: ages and alarms leave out paused
 * runs, and recalls.ts knows pauses and throttles.
 *
 * | question                       | methods                                 | who asks                              |
 * | ------------------------------ | --------------------------------------- | ------------------------------------- |
 * | may it get a lease?            | `concerns`, `closes`, `isFull`, `check` | dispatcher.ts                         |
 * | why not?                       | `reason`                                | a run's `waitsFor`                    |
 * | which runs are in its way?     | `blockers`                              | the search for deadlocks              |
 * | who waits outside the queues?  | `eachDue`                               | the length and the age of a queue     |
 * | how old is its backlog?        | `label`, `firstRuns`                    | backlogs.ts                           |
 *
 * A ready queue gets a mask of the holds that concern it, once in each round of decisions. With an empty mask, its runs
 * are leased without asking any. The log records no wait. So replay accepts a RunLeased for a run that a process takes
 * for held.
 */

import type { OwnReason } from '../../../../../base/reason-sentences.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { ReadyQueue } from '../../tables/apps/ready-queue.js';
import { Place } from '../../tables/runs/run-table.js';
import type { ShardState, Tables } from '../../tables/shard-state.js';
import type { Owner } from '../shared/owner.js';
import { type Blockers, endsByItself, type Search } from './blockers.js';
import { batchPaymentHold, budgetHold, misfitHold, paymentHold } from './budget-holds.js';
import { type Hold, Stage, type VisitDue } from './hold.js';
import { keyHold, tenantHold } from './key-holds.js';
import { appLimitHold } from './limits.js';
import { childrenHold, debounceHold, jobTurnHold, orderHold, partsHold, windDownHold } from './other-runs.js';
import { attemptHold, timeHold } from './own-waits.js';
import { earlierKeyHold, preparationHold, unattendedHold } from './preparation-hold.js';
import { rivalKeyHold } from './rival-key-hold.js';
import { memoryHold, pauseHold, stepMemoryHold, taskCopyHold, throttleHold } from './stops.js';
import { leaseWriteHold, noWorkerHold, slotHold } from './worker-holds.js';

const { RunState } = taskd;

/**
 * The first hold that has an answer gives it: as the run's `waitsFor`, as its blockers, and just before its lease.
 */
// biome-ignore format: one hold in each line
export const holds: readonly Hold[] = [
  pauseHold,
  stepMemoryHold,
  paymentHold,
  attemptHold,
  batchPaymentHold,
  orderHold,
  debounceHold,
  jobTurnHold,
  windDownHold,
  childrenHold,
  preparationHold,
  partsHold,
  timeHold,
  throttleHold,
  unattendedHold,
  leaseWriteHold,
  taskCopyHold,
  misfitHold,
  noWorkerHold,
  earlierKeyHold,
  rivalKeyHold,
  budgetHold,
  tenantHold,
  keyHold,
  memoryHold,
  appLimitHold,
  slotHold,
];

const closers = holds.filter(({ closes }) => closes !== undefined);
const checkers = holds.filter(({ concerns }) => concerns !== undefined);
const labelled = holds.filter(({ label }) => label !== undefined);

for (const { concerns, closes, isFull, skipsSuspect, check, granted } of holds) {
  if (!concerns && (closes ?? isFull ?? skipsSuspect ?? check ?? granted)) throw new Error('a hold lacks `concerns`');
}
if (checkers.length > 31) throw new Error('a mask has room for 31 holds with `concerns`');

export const holdLabels: readonly string[] = [...new Set(labelled.map(({ label }) => label!))];

// Leases.

/** Returns a mask with a bit for each hold that concerns the queue. */
export function maskOf(state: ShardState, owner: Owner, queue: ReadyQueue): number {
  let mask = 0;
  for (let i = 0; i < checkers.length; i++) if (checkers[i]!.concerns!(state, owner, queue)) mask |= 1 << i;
  return mask;
}

const byMask = new Map<number, readonly Hold[]>();

/** The holds of a mask, in their order. */
export function holdsIn(mask: number): readonly Hold[] {
  let chosen = byMask.get(mask);
  if (chosen === undefined) byMask.set(mask, (chosen = checkers.filter((_, i) => (mask & (1 << i)) !== 0)));
  return chosen;
}

export function isClosed(state: ShardState, owner: Owner, queue: ReadyQueue): boolean {
  return closers.some((hold) => hold.concerns!(state, owner, queue) && hold.closes!(state, owner, queue));
}

// Queries.

function stageOf({ runs }: Tables<'runs'>, { starts }: Owner, row: number): number {
  const state = runs.state.get(row);
  if (runs.isLeased(row)) return starts.isWaiting(row) ? Stage.PREFETCHED : Stage.STARTED;
  if (state !== RunState.READY) return Stage.EARLY;
  if (runs.hasPlace(row, Place.TAKEN)) return Stage.TAKEN;
  return runs.hasPlace(row, Place.AT_GATE) ? Stage.UNQUEUED : Stage.QUEUED;
}

/** What an unfinished run waits for. Undefined while its processor executes, and none of its steps is held. */
export function waitReason(state: ShardState, owner: Owner, row: number): OwnReason | undefined {
  const stage = stageOf(state, owner, row);
  let next = 0;
  const later = (): OwnReason | undefined => {
    while (next < holds.length) {
      const hold = holds[next++]!;
      const reason = hold.stages & stage ? hold.reason(state, owner, row, later) : undefined;
      if (reason !== undefined) return reason;
    }
    return undefined;
  };
  const first = later();
  if (!state.runs.compensates(row) || state.runs.isCancelledByCaller(row)) return first;
  return { code: state.journals.hasMarks(row) ? 'undoing' : 'compensation', first };
}

/** The first hold with a label that holds the run. */
export function labelledHoldOf(state: ShardState, owner: Owner, row: number): Hold | undefined {
  const stage = stageOf(state, owner, row);
  return labelled.find((hold) => hold.stages & stage && hold.reason(state, owner, row, () => undefined));
}

/** Undefined, or no `runs`, if the run has ended or no run blocks it. */
export function blockersOf(state: ShardState, owner: Owner, run: number, search: Search): Blockers | undefined {
  const row = run < 0 ? 0 : state.runs.find(run);
  if (row === 0 || !state.runs.isLive(row)) return undefined;
  // Such a run would seem to wait for its own former share.
  if (search.waiters.hasLeft(state, search.shard, row)) return undefined;
  if (endsByItself(state, row)) return undefined;
  for (const hold of holds) {
    const blockers = hold.blockers?.(state, owner, row, search);
    if (blockers !== undefined) return blockers;
  }
  return undefined;
}

/** Calls `Hold.eachDue` for one app, or for all. */
export function eachDue(state: ShardState, owner: Owner, appId: number | undefined, visit: VisitDue): void {
  const visitOwn: VisitDue = (row, count) => state.queues.of(row).app.id === appId && visit(row, count);
  for (const hold of holds) hold.eachDue?.(state, owner, appId === undefined ? visit : visitOwn, appId);
}
