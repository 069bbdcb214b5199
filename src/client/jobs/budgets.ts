import { ErrorCode, invalid, TaskdError } from '../../base/errors.js';
import { checkBoolean, checkInteger } from '../../base/option-values.js';
import { checkOptions, shown } from '../../base/options.js';
import { appFields, type Schedulers } from '../../link/schedulers.js';
import { ownValuesPageMax } from '../../model/budget-rules.js';
import { type BudgetOptions, checkedBudgetPut, checkedFor } from '../../model/budgets.js';
import { type VersionCheck, versionFields } from '../../model/expected-version.js';
import type { Budget } from '../../model/generated/answers/budgets.js';
import { checkName } from '../../model/job-definition.js';
import { limitsIn } from '../../model/policy.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { appSettings } from '../../net/wire/methods.js';
import type { Controls } from './controls.js';
import type { ShardLog } from './shard-log.js';

export type { Budget } from '../../model/generated/answers/budgets.js';

/** The options of `budgets.get` and `budgets.remove`. */
export interface BudgetValueOptions {
  /** One value of the label, in a budget that has `per`. Leave it out to mean the whole budget: undefined is refused. */
  readonly for?: string;
}

/** The content, the size and the start of a page of `budgets.values`. */
export interface BudgetValuePageOptions {
  /** Only values that sort after this one, such as the `next` of the previous page. Default: begin with the first. */
  readonly after?: string | undefined;
  /** If true, lists the values that wait because the budget has no room for them, whatever their limits. */
  readonly waiting?: boolean | undefined;
  /** Maximum number of values, at most 1,000. Default 100. */
  readonly limit?: number | undefined;
}

/** One page of a budget's values, as `budgets.values` returns it. */
export interface BudgetValuePage {
  /** Sorted by `for`. The last page may be empty. */
  readonly values: readonly Budget[];
  /** Pass it as `after` to get the next page. Undefined: there are no more values. */
  readonly next: string | undefined;
}

type Query = Pick<taskd.AppSettingsRequest.$Properties, 'budgetValue' | 'budgetValuesAfter' | 'budgetValuesWaiting'>;

/** Manages the budgets of apps. A budget is a named limit that all runs share which name it in `uses`. */
export class Budgets {
  readonly #schedulers: Schedulers;
  readonly #log: ShardLog;
  readonly #controls: Controls;

  /** @internal */
  constructor(schedulers: Schedulers, log: ShardLog, controls: Controls) {
    this.#schedulers = schedulers;
    this.#log = log;
    this.#controls = controls;
  }

  /**
   * Creates a budget, or replaces its limits. What was spent still counts, so a program can call this at every start. An
   * app has at most 1,000 budgets, and need not exist yet.
   *
   * With `for`, replaces the own limits of one value instead, also for its waiting runs. That rejects with NOT_FOUND if
   * the budget doesn't exist, and with INVALID if it has no `per`. A put without `for` keeps the values' own limits. It
   * rejects with CONFLICT if it would change `per` while there are any, or while a job or an unfinished run uses the budget.
   *
   * Resolves once the limits hold at every worker, also for prefetched runs. Waits and rejects as `apps.pause` does.
   * Attempts that have started continue. A waiting run whose cost is above the new limits lets the others pass, and
   * waits until the budget is raised again.
   */
  async put(appName: string, name: string, limits: BudgetOptions): Promise<void> {
    checkName(name, 'the budget');
    await this.#change(appName, { name, ...checkedBudgetPut(limits) });
  }

  /**
   * Describes a budget. With `for`, describes one value, which need not have runs or limits of its own. Rejects with
   * NOT_FOUND if there is no such budget, and with INVALID if it gets `for` but has no `per`.
   */
  async get(appName: string, name: string, options: BudgetValueOptions = {}): Promise<Budget> {
    checkName(name, 'the budget');
    checkOptions(options, 'budgets.get', { for: true });
    const budgetValue = checkedFor(options);
    const [budget] = await this.#ask(appName, name, budgetValue === undefined ? undefined : { budgetValue });
    if (budget === undefined) throw new TaskdError(ErrorCode.NOT_FOUND, `there is no budget ${name}`);
    return budget;
  }

  /** The app's budgets, sorted by name. */
  list(appName: string): Promise<readonly Budget[]> {
    return this.#ask(appName, '');
  }

  /** Returns a page of the values that have limits of their own, or that wait, with their use. Rejects as `get` with `for` does. */
  async values(appName: string, name: string, options: BudgetValuePageOptions = {}): Promise<BudgetValuePage> {
    checkName(name, 'the budget');
    checkOptions(options, 'budgets.values', { after: true, limit: true, waiting: true });
    const { after = '', limit = 100, waiting = false } = options;
    checkBoolean(waiting, 'waiting');
    if (typeof after !== 'string') throw invalid(`after is ${shown(after)}: give the next of the previous page`);
    checkInteger(limit, 'limit', 1, ownValuesPageMax);
    const found = await this.#ask(appName, name, {
      budgetValuesAfter: after,
      ...(waiting && { budgetValuesWaiting: true }),
    });
    // The answer is also empty if the budget doesn't exist.
    if (found.length === 0) await this.get(appName, name);
    const values = found.slice(0, limit);
    const hasMore = found.length > limit || found.length === ownValuesPageMax;
    return { values, next: hasMore ? values.at(-1)!.for : undefined };
  }

  /**
   * Deletes a budget, with the own limits of its values. Rejects with CONFLICT if a job or an unfinished run uses it, and
   * with NOT_FOUND if it doesn't exist.
   *
   * With `for`, deletes only the own limits of that value, so that the budget's limits hold for it again. Its runs don't
   * prevent that. Rejects with NOT_FOUND if the value has no limits of its own.
   */
  async remove(appName: string, name: string, options: BudgetValueOptions & VersionCheck = {}): Promise<void> {
    checkName(name, 'the budget');
    checkOptions(options, 'budgets.remove', { for: true, expectedVersion: true });
    const value = checkedFor(options);
    await this.#change(appName, {
      name,
      remove: true,
      ...versionFields(options),
      ...(value !== undefined && { value }),
    });
  }

  async #ask(appName: string, budget: string, ofValues?: Query): Promise<Budget[]> {
    const { budgets } = await this.#schedulers.queryApp(appName, (app, deadline) =>
      this.#schedulers.ask(app.shard, appSettings, { ...appFields(app), budget, ...ofValues }, deadline),
    );
    return (budgets as taskd.BudgetView[]).map(budgetOf);
  }

  #change(appName: string, put: taskd.BudgetPut.$Properties & { name: string }): Promise<void> {
    const what = 'the change of the budget';
    const create = !put.remove && !put.value;
    return this.#schedulers.changeApp(appName, { verb: 'manage', create }, async (app, deadline) => {
      const value = taskd.BudgetPut.encode({ ...put, appId: app.appId }).finish();
      const stored = await this.#log.append(app, taskd.RecordType.BUDGET_PUT, value, deadline);
      await this.#controls.confirm({ budget: put.name }, what, app, stored, deadline);
    });
  }
}

function budgetOf(view: taskd.BudgetView): Budget {
  const { name, limits, value, ownLimits, ownValues, spent, inUse, waiting, isExhausted, throttledUntilMs } = view;
  return {
    name,
    ...(limits?.per ? { per: limits.per, ...(value === '' ? { ownValues } : { for: value }) } : {}),
    version: view.version,
    ...limitsIn(limits),
    ...(ownLimits && { own: limitsIn(ownLimits) }),
    ...{ spent, inUse, waiting },
    ...(isExhausted && { isExhausted }),
    ...(view.waitingValues.length > 0 && { waitingValues: view.waitingValues }),
    ...(throttledUntilMs != null && { throttledUntilMs }),
  };
}
