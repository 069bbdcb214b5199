/** The rows of the records about budgets, payments and throttles. See budget-ledger.ts. */

import { replayRulesBudgets, replayRulesPayments } from '../../../../../model/replay-rules.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { applyBudgetPut } from '../apps/budget-machine.js';
import { budgetChanged } from '../audit/app-audit.js';
import type { RecordRow } from './record-row.js';
import { oldestPayment } from './settling.js';

export const BUDGET_PUT: RecordRow<taskd.BudgetPut> = {
  codec: taskd.BudgetPut,
  writer: 'client',
  rules: replayRulesBudgets,
  right: 'manage',
  growth: 'addition',
  addsNothing({ queues, accounts }, { appId, name, value, remove }) {
    const budget = queues.apps.get(appId)?.budgets.get(name);
    return remove || (budget !== undefined && (value === '' || accounts.ownLimits(budget, value) !== undefined));
  },
  audit: budgetChanged,
  slicedEffect: ({ state }, message, { offset }) => applyBudgetPut(state, message, offset),
};

export const PAYMENT_MADE: RecordRow<taskd.PaymentMade> = {
  codec: taskd.PaymentMade,
  writer: 'owner',
  rules: replayRulesPayments,
  settles: oldestPayment,
  growth: 'attempt',
  audit: 'none',
  effect: ({ state }, message, _record, appendMs) => state.payments.made(message, appendMs),
};

export const PAYMENT_CHANGED: RecordRow<taskd.PaymentChanged> = {
  codec: taskd.PaymentChanged,
  writer: 'owner',
  rules: replayRulesPayments,
  settles: oldestPayment,
  growth: 'none',
  audit: 'none',
  effect: ({ state }, message, _record, appendMs) => state.payments.changed(message, appendMs),
};

export const RUN_THROTTLE: RecordRow<taskd.RunThrottle> = {
  codec: taskd.RunThrottle,
  writer: 'any owner',
  rules: replayRulesBudgets,
  growth: 'attempt',
  audit: 'none',
  effect: ({ state }, message, { offset }) => state.throttles.thrown(message, offset),
};

export const THROTTLE_ENDED: RecordRow<taskd.ThrottleEnded> = {
  codec: taskd.ThrottleEnded,
  writer: 'owner',
  rules: replayRulesBudgets,
  settles: 'nothing',
  growth: 'none',
  audit: 'none',
  effect: ({ state }, message) => state.throttles.ended(message),
};

/** Repeats, for another shard of a split app, what was admitted once. */
export const THROTTLE_COPY: RecordRow<taskd.ThrottleCopy> = {
  codec: taskd.ThrottleCopy,
  writer: 'owner',
  rules: replayRulesBudgets,
  settles: 'nothing',
  growth: 'none',
  audit: 'none',
  effect: ({ state }, message, { offset }) => state.throttles.copied(message, offset),
};
