/** The holds of budgets. budget-turns.ts decides who is next at them. */

import { taskd } from '../../../../../net/wire/generated/messages.js';
import { isSuspect } from '../../tables/apps/ready-queue.js';
import type { Tables } from '../../tables/shard-state.js';
import type { Owner } from '../shared/owner.js';
import { type Hold, Stage } from './hold.js';
import { budgetBlockers, paymentBlockers } from './limit-blockers.js';

const { RunState } = taskd;

/** The budgets that a lease needs. */
export const budgetHold: Hold = {
  label: 'budget',
  stages: Stage.QUEUED,
  beforeLeases(state, owner) {
    const isWaiting = (row: number): boolean => holdsRates(state, owner, row);
    owner.grants.countStarts(isWaiting);
    owner.startNotes.review(isWaiting);
    owner.budgetTurns.review();
    owner.payments.decide();
  },
  concerns: (_state, _owner, { route }) => route?.budgets !== undefined,
  skipsSuspect: ({ queues }, { budgetTurns }, row) => !budgetTurns.accountsAllow(queues.of(row), row),
  check({ runs, queues }, { budgetTurns }, row, isNext) {
    if (!isNext) return budgetTurns.hasRoomFor(row) ? 'start' : 'wait';
    const queue = queues.of(row);
    const allowed = budgetTurns.next(queue, isSuspect(runs, row) ? queue.suspects : queue);
    if (allowed === 0) return 'wait';
    return allowed === row ? 'start' : 'moved';
  },
  granted: ({ queues }, { budgetTurns }, row) => budgetTurns.leased(queues.of(row), row),
  afterLeases: (_state, { budgetTurns }) => budgetTurns.planReview(),
  reason: (_state, { budgetTurns }, row) => budgetTurns.waitReason(row),
  blockers: budgetBlockers,
  giveBack({ grants, budgetTurns, payments }) {
    for (const part of [grants, payments, budgetTurns]) part.giveBack();
  },
};

/** A budget that is missing or too small for the run. `budgetHold` sets such a run aside. */
export const misfitHold: Hold = {
  label: 'budget',
  stages: Stage.UNQUEUED | Stage.QUEUED,
  reason: ({ budgets }, _owner, row) => budgets.misfit(row),
};

/** The budgets for which a batch waits at its worker. */
export const batchPaymentHold: Hold = {
  label: 'budget',
  firstRuns: (_state, { payments }) => payments.askingRows(),
  stages: Stage.PREFETCHED,
  reason: (_state, { payments }, row) => payments.waitReason(row),
  blockers: ({ runs }, owner, row, search) => (runs.isLeased(row) ? paymentBlockers(owner, row, search) : undefined),
};

/** The budgets of a step. If a suspended run waits for them, its next lease pays, so `budgetHold` decides. */
export const paymentHold: Hold = {
  stages: Stage.EARLY | Stage.READY | Stage.STARTED,
  reason({ runs, queues, journals }, { payments }, row, later) {
    const state = runs.state.get(row);
    if (runs.isLeased(row)) return state === RunState.RUNNING ? payments.waitReason(row) : undefined;
    const name = journals.isSuspended(row) ? undefined : journals.of(row)?.awaitedStep?.name;
    if (!name) return undefined;
    if (state !== RunState.READY) return { code: 'stepPaymentRetry', name };
    const first = later()!;
    return queues.of(row).route?.stepBudgets?.includes(first['budget'] as string)
      ? { code: 'stepPayment', name, first }
      : first;
  },
};

/**
 * True if the lease's rates still count as starting. Those of a batch that waits to pay don't, because the batch could
 * wait for ever for the room that they take.
 */
function holdsRates({ queues }: Tables<'queues'>, { starts, sessions }: Owner, row: number): boolean {
  return starts.isWaiting(row) && !sessions.holderOf(row)?.batchOf(queues.of(row))?.isWaiting;
}
