/** The waits that a run has asked for itself: its time, its next try, and its steps. */

import { isoTime } from '../../../../../base/reason.js';
import type { OwnReason } from '../../../../../base/reason-sentences.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { childOf, type RunAddress } from '../../derived/run-address.js';
import type { Mismatch } from '../../formats/mismatch.js';
import type { ReadonlyJournal, Wait } from '../../tables/journals/journal.js';
import type { ShardState, Tables } from '../../tables/shard-state.js';
import type { Owner } from '../shared/owner.js';
import { type Blockers, childrenBlockers, noBlockers, type Search } from './blockers.js';
import { type Hold, Stage } from './hold.js';
import { appBlockers, budgetBlockers, paymentBlockers } from './limit-blockers.js';

const { RunState, StepKind } = taskd;
/** How many of a suspended run's waits are named. */
const namedWaitsMax = 3;

export const attemptHold: Hold = {
  stages: Stage.ANY,
  reason({ runs, detached, bad, journals }, _owner, row) {
    if (detached.has(row)) return { code: 'callback' };
    if (runs.state.get(row) === RunState.CANCELLING) return { code: 'attemptStop' };
    const error = bad.get(runs.id.get(row))?.message;
    if (error !== undefined) return { code: 'refusal', error };
    if (journals.awaitsChildren(row)) return { code: 'childrenStop' };
    const mismatch = journals.mismatchOf(row);
    if (mismatch !== undefined) return mismatchReason(mismatch);
    return journals.isSuspended(row) ? stepsReason(journals.of(row)!) : undefined;
  },
  // A run that is under way has its place in its key and its job, so the later holds must not answer.
  blockers(state, owner, row, search) {
    const { runs, journals } = state;
    if (!journals.isUnderway(row) && !journals.isSuspended(row)) return undefined;
    if (journals.awaitsChildren(row)) return childrenBlockers(state, search.shard, row);
    const blockers = journals.isSuspended(row) ? noBlockers : codeBlockers(state, owner, row, search);
    if (blockers === undefined) return noBlockers;
    const journal = journals.of(row);
    const hasWoken = !runs.isLeased(row) && !journals.isSuspended(row) && journal?.awaitedStep === undefined;
    if (hasWoken || !journal?.waits?.size || journal.mismatch !== undefined) return blockers;
    return { runs: withChildren(blockers, state, search.shard, journal) };
  },
};

/** run-timers.ts ends these waits. */
export const timeHold: Hold = {
  stages: Stage.EARLY,
  reason: ({ runs }, _owner, row) =>
    runs.state.get(row) === RunState.RETRY_WAIT ? { code: 'retry', attempt: runs.attempts.get(row) } : { code: 'time' },
};

export const mismatchReason = ({ step, missing, lackedClass }: Mismatch): OwnReason => ({
  code: 'mismatch',
  step,
  missing,
  ...(step === missing ? { changed: step } : { remove: missing }),
  ...(lackedClass && { lackedClass }),
});

function stepsReason({ waits }: ReadonlyJournal): OwnReason {
  const named: OwnReason[] = [];
  for (const wait of waits!.values()) if (named.push(stepReason(wait)) === namedWaitsMax) break;
  // Clients offer `retryNow` only if a retry is named.
  if (waits!.size > named.length && !named.some(({ code }) => code === 'stepRetry')) {
    const retry = [...waits!.values()].find(({ kind }) => kind === StepKind.STEP_KIND_RETRY);
    if (retry !== undefined) named[namedWaitsMax - 1] = stepReason(retry);
  }
  return { code: 'steps', waits: named, more: waits!.size - named.length || undefined };
}

function stepReason({ kind, name, about, dueMs }: Wait): OwnReason {
  if (kind === StepKind.STEP_KIND_CALL) return { code: 'child', name };
  const time = dueMs < 0 ? undefined : isoTime(dueMs);
  if (kind === StepKind.STEP_KIND_WAIT) return { code: 'signal', name, ...(about && { about }), time };
  return { code: kind === StepKind.STEP_KIND_SLEEP ? 'sleep' : 'stepRetry', name, time };
}

/** What keeps the code of a run that isn't suspended from executing, apart from the waits in its journal. */
function codeBlockers(state: ShardState, owner: Owner, row: number, search: Search): Blockers | undefined {
  if (!state.runs.isLeased(row))
    return budgetBlockers(state, owner, row, search) ?? appBlockers(state, owner, row, search);
  const waiter = search.waiters.find(state, search.shard, row);
  if (waiter === undefined) return undefined;
  return waiter.told ? { runs: waiter.told.runs, shared: waiter.told } : paymentBlockers(owner, row, search);
}

/**
 * The code may be racing its waits, so any of them can let it go on. A signal without a timeout doesn't count, because it
 * may never be sent.
 */
function* withChildren(
  { runs }: Blockers,
  state: Tables<'calls'>,
  shard: number,
  { waits }: ReadonlyJournal,
): Generator<RunAddress> {
  for (const { id, dueMs } of waits!.values()) {
    if (dueMs >= 0 || state.calls.open.has(id)) yield childOf(state, shard, id);
  }
  yield* runs;
}
