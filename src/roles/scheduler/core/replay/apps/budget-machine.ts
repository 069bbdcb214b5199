/** Applies a BudgetPut. */

import { ErrorCode } from '../../../../../base/errors.js';
import type { Sliced } from '../../../../../base/sliced.js';
import { budgetNameProblem, budgetsMax, ownValuesMax } from '../../../../../model/budget-rules.js';
import { budgetLimitsProblem } from '../../../../../model/policy-rules.js';
import { replayRulesPayments } from '../../../../../model/replay-rules.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { Budget, valueProblem } from '../../tables/apps/budget.js';
import { isStricter } from '../../tables/apps/control.js';
import type { App } from '../../tables/apps/ready-queue.js';
import { heldBy } from '../../tables/apps/route.js';
import { Place } from '../../tables/runs/run-table.js';
import type { Tables } from '../../tables/shard-state.js';
import { checkVersion, versionAt } from './versions.js';

export function* applyBudgetPut(
  state: Tables<'runs' | 'queues' | 'jobs' | 'accounts' | 'budgets' | 'payments' | 'rules' | 'observer' | 'refuse'>,
  put: taskd.BudgetPut,
  offset: number,
): Sliced<boolean> {
  const { appId, name, remove } = put;
  const hasValues = state.rules >= replayRulesPayments;
  const limits = hasValues ? put.limits : { ...put.limits, per: null };
  const problem = budgetNameProblem(name) || (remove ? '' : budgetLimitsProblem(limits));
  if (problem !== '') return state.refuse(offset, ErrorCode.INVALID, problem);
  const before = state.queues.apps.get(appId)?.budgets.get(name);
  const isOfValue = hasValues && put.value !== '';
  const replaced = isOfValue ? before && state.accounts.own(before, put.value) : before;
  if (!checkVersion(state, put, replaced, isOfValue ? 'value' : 'budget', offset)) return false;
  const app = state.queues.app(appId);
  if (isOfValue) return yield* putValue(state, app, put, offset);
  if (remove) return yield* removeBudget(state, app, name, offset);
  if (before === undefined && app.budgets.size >= budgetsMax) {
    return state.refuse(offset, ErrorCode.QUOTA, `an app can have at most ${budgetsMax} budgets: remove one first`);
  }
  const per = limits!.per ?? '';
  const conflict = before === undefined || before.per === per ? '' : yield* perConflict(state, app, before);
  if (conflict !== '') return state.refuse(offset, ErrorCode.CONFLICT, conflict);
  const budget = before?.per === per ? before : new Budget(name, per);
  const isLimited = budget === before && per === '' && isStricter(limits, budget.limits);
  app.budgets.set(name, budget);
  budget.limits = limits!;
  budget.version = versionAt(state, offset);
  if (isLimited) budget.limitedAt = offset;
  app.isDeleted = false;
  if (per !== (before?.per ?? '')) yield* requeue(state, app, name);
  const outdates = (yield* state.accounts.followBudget(budget, offset)) || isLimited;
  return yield* limitsChanged(state, app, name, outdates);
}

function* putValue(
  state: Tables<'runs' | 'accounts' | 'rules' | 'observer' | 'refuse'>,
  app: App,
  put: taskd.BudgetPut,
  offset: number,
): Sliced<boolean> {
  const { accounts } = state;
  const { name, value, limits, remove } = put;
  const budget = app.budgets.get(name);
  if (budget === undefined) {
    const remedy = remove ? '' : ': create it with per first';
    return state.refuse(offset, ErrorCode.NOT_FOUND, `there is no budget ${name}${remedy}`);
  }
  const problem = valueProblem(budget, value) || (limits?.per ? 'give either per or for, not both' : '');
  if (problem !== '') return state.refuse(offset, ErrorCode.INVALID, problem);
  const isNew = accounts.ownLimits(budget, value) === undefined;
  if (isNew && remove) {
    return state.refuse(offset, ErrorCode.NOT_FOUND, `this value has no limits of its own in the budget ${name}`);
  }
  if (isNew && accounts.ownCount(budget) >= ownValuesMax) {
    const message = `at most ${ownValuesMax} values of a budget can have limits of their own: give each plan a budget`;
    return state.refuse(offset, ErrorCode.QUOTA, message);
  }
  const outdates = accounts.setOwn(budget, value, remove ? undefined : limits!, offset, versionAt(state, offset));
  return yield* limitsChanged(state, app, name, outdates);
}

/** `outdates`: leases may have been granted under laxer limits. */
function* limitsChanged(state: Tables<'runs' | 'observer'>, app: App, name: string, outdates: boolean): Sliced<true> {
  for (const queue of app.asideQueues) if (queue.route!.budgets!.includes(name)) yield* queue.bringBack(state.runs);
  if (outdates) state.observer?.recalls.recall({ appId: app.id, limits: true, budget: name });
  return true;
}

/** Puts the ready runs that the budget holds into the right value lines, because its `per` has changed. */
function* requeue({ runs, queues }: Tables<'runs' | 'queues'>, app: App, name: string): Sliced {
  if (app.counts[taskd.RunState.READY] === 0) return;
  yield* runs.eachRow((row) => {
    if (runs.state.get(row) !== taskd.RunState.READY) return;
    if (runs.hasPlace(row, Place.TAKEN) || runs.hasPlace(row, Place.AT_GATE)) return;
    const queue = queues.of(row);
    if (queue.app !== app || !heldBy(queue.route)?.includes(name)) return;
    queue.remove(runs, row);
    queue.push(runs, row);
  });
}

function* removeBudget(
  state: Tables<'runs' | 'queues' | 'jobs' | 'payments' | 'refuse'>,
  app: App,
  name: string,
  offset: number,
): Sliced<boolean> {
  if (!app.budgets.has(name)) return state.refuse(offset, ErrorCode.NOT_FOUND, `there is no budget ${name}`);
  const use = yield* useOf(state, app, name);
  return use === '' ? app.budgets.delete(name) : state.refuse(offset, ErrorCode.CONFLICT, use);
}

/** Returns why the budget must keep its `per`, or ''. */
function* perConflict(
  state: Tables<'runs' | 'queues' | 'jobs' | 'accounts' | 'payments'>,
  app: App,
  budget: Budget,
): Sliced<string> {
  const { name, per } = budget;
  const use =
    state.accounts.ownCount(budget) > 0
      ? 'some of its values have limits of their own: remove these first'
      : yield* useOf(state, app, name);
  if (use === '') return '';
  const keep = per === '' ? 'leave out per' : `give per: '${per}' again`;
  return `per can't change while ${use}. To change only the limits, ${keep}`;
}

/** Names what uses the budget, and how to end that. Returns '' if nothing does. */
function* useOf(state: Tables<'runs' | 'queues' | 'jobs' | 'payments'>, app: App, name: string): Sliced<string> {
  const isUser = (policy: taskd.RunPolicy.$Properties | null | undefined): boolean =>
    policy?.uses?.some((use) => use.name === name) === true;
  const { runs, queues, jobs, payments } = state;
  const job = jobs
    .ofApp(app.id)
    .find(({ put, proposals }) => isUser(put?.policy) || proposals.some((each) => isUser(each.put?.policy)));
  if (job !== undefined) return `the job ${job.name} uses the budget ${name}: change the job first`;
  let users = 0;
  yield* runs.eachRow((row) => {
    if (!runs.isLive(row)) return;
    const queue = queues.of(row);
    if (queue.app === app && (isUser(runs.policyOf(row)) || queue.route?.stepBudgets?.includes(name))) users++;
  });
  if (users > 0) {
    const what = users === 1 ? 'an unfinished run uses' : `${users} unfinished runs use`;
    return `${what} the budget ${name}: wait for the end, or cancel first`;
  }
  return payments.holdsBudget(app.id, name) ? `a step or a batch uses the budget ${name}: wait for its end` : '';
}
