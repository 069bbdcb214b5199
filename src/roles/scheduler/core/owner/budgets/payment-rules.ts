/** Which requests for payments the owner accepts. Each function returns why one is refused, or ''. */

import { batchSizeMax } from '../../../../../model/batches.js';
import { usesProblem } from '../../../../../model/budget-rules.js';
import { stepNameLengthMax } from '../../../../../model/steps.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { App } from '../../tables/apps/ready-queue.js';

const { PAYMENT_ACTION_PAY, PAYMENT_ACTION_CORRECT, PAYMENT_ACTION_WITHDRAW } = taskd.PaymentAction;

export function formProblem({ action, leases, name, uses, isBatch }: taskd.PaymentRequest): string {
  if (action < PAYMENT_ACTION_PAY || action > PAYMENT_ACTION_WITHDRAW) return `a payment has no action ${action}`;
  const leasesMax = action === PAYMENT_ACTION_PAY && isBatch ? batchSizeMax : 1;
  if (leases.length < 1 || leases.length > leasesMax || leases.some(({ shard }) => shard !== leases[0]!.shard)) {
    return `a payment needs 1 to ${leasesMax} leases, all of one shard`;
  }
  if (name.length > stepNameLengthMax || (name === '' && action !== PAYMENT_ACTION_CORRECT)) {
    return `a payment's name must have 1 to ${stepNameLengthMax} characters, not ${name.length}`;
  }
  if (action === PAYMENT_ACTION_PAY && uses.length === 0) return 'uses is empty: name a budget, or leave it out';
  return usesProblem(uses, action === PAYMENT_ACTION_CORRECT ? 0 : 1);
}

/** `held` has the names of the budgets that the payment's own runs use. */
export function payProblem({ budgets }: App, request: taskd.PaymentRequest, held: ReadonlySet<string>): string {
  const { uses, isBatch, enclosing } = request;
  for (const { name } of uses as taskd.Use[]) {
    const budget = budgets.get(name);
    if (isBatch && budget?.per) {
      return `the budget "${name}" counts for each value of the label "${budget.per}", but a batch mixes values: put it into the uses of the runs instead`;
    }
    if (budget?.concurrency && (held.has(name) || enclosing.includes(name))) {
      const holder = held.has(name) ? (isBatch ? 'one of its own runs' : 'its own run') : 'a step around it';
      return `it needs the concurrency of the budget "${name}", which ${holder} holds, so it could wait for ever: name that budget in only one of the two places`;
    }
  }
  return '';
}

/** `paid` has the names of the budgets that the step, the batch or the run has paid. */
export function usedProblem(used: readonly taskd.Use.$Properties[], paid: readonly string[]): string {
  const other = used.find(({ name }) => !paid.includes(name!));
  return other === undefined ? '' : `used names the budget "${other.name}", which was not paid here: add it to uses`;
}
