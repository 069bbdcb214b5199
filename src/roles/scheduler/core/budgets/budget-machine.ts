/** Applies a BudgetPut. */

import { ErrorCode } from '../../../../base/errors.js';
import type { Sliced } from '../../../../base/sliced.js';
import { budgetNameProblem, budgetsMax } from '../../../../model/budget-rules.js';
import { budgetLimitsProblem } from '../../../../model/policy-rules.js';
import type { taskd } from '../../../../net/wire/generated/messages.js';
import { isStricter } from '../dispatch/control.js';
import type { App } from '../dispatch/ready-queue.js';
import type { ShardState } from '../shard-state.js';
import { Budget } from './budget.js';

export function* applyBudgetPut(state: ShardState, put: taskd.BudgetPut, offset: number): Sliced<boolean> {
  const { appId, name, limits, remove } = put;
  const problem = budgetNameProblem(name) || (remove ? '' : budgetLimitsProblem(limits));
  if (problem !== '') return state.refuse(offset, ErrorCode.INVALID, problem);
  const app = state.queues.app(appId);
  if (remove) return yield* removeBudget(state, app, name, offset);
  let budget = app.budgets.get(name);
  if (budget === undefined && app.budgets.size >= budgetsMax) {
    return state.refuse(offset, ErrorCode.QUOTA, `an app can have at most ${budgetsMax} budgets: remove one first`);
  }
  const recalls = budget !== undefined && isStricter(limits, budget.limits);
  if (budget === undefined) app.budgets.set(name, (budget = new Budget(name)));
  budget.limits = limits!;
  app.isDeleted = false;
  for (const queue of app.asideQueues) if (queue.route!.budgets!.includes(name)) yield* queue.bringBack(state.runs);
  if (recalls) {
    budget.limitedAt = offset;
    state.observer.controlled({ appId, limits: true, budget: name });
  }
  return true;
}

function* removeBudget(state: ShardState, app: App, name: string, offset: number): Sliced<boolean> {
  if (!app.budgets.has(name)) return state.refuse(offset, ErrorCode.NOT_FOUND, `there is no budget ${name}`);
  const isUser = (policy: taskd.RunPolicy.$Properties | null | undefined): boolean =>
    policy?.uses?.some((use) => use.name === name) === true;
  const { runs, queues, jobs } = state;
  const job = jobs
    .ofApp(app.id)
    .find(({ put, proposals }) => isUser(put?.policy) || proposals.some((each) => isUser(each.put?.policy)));
  if (job !== undefined) {
    return state.refuse(
      offset,
      ErrorCode.CONFLICT,
      `the job ${job.name} uses the budget ${name}: change the job first`,
    );
  }
  let users = 0;
  yield* runs.eachRow((row) => {
    if (runs.isLive(row) && isUser(runs.policyOf(row)) && queues.of(row).app === app) users++;
  });
  if (users > 0) {
    const what = users === 1 ? 'an unfinished run uses' : `${users} unfinished runs use`;
    return state.refuse(offset, ErrorCode.CONFLICT, `${what} the budget ${name}: wait for the end, or cancel first`);
  }
  return app.budgets.delete(name);
}
