import { ErrorCode, TaskdError } from '../../base/errors.js';
import { appFields, type Schedulers } from '../../link/schedulers.js';
import { type BudgetLimits, checkedBudgetLimits } from '../../model/budgets.js';
import { checkName } from '../../model/job-definition.js';
import { limitsIn } from '../../model/policy.js';
import { replayRulesBudgets } from '../../model/replay-rules.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { appSettings } from '../../net/wire/methods.js';
import type { Controls } from './controls.js';
import type { ShardLog } from './shard-log.js';

/** A budget's limits, and how much of it is used now. */
export interface Budget extends BudgetLimits {
  /** The name by which runs refer to the budget in their setting `uses`. */
  readonly name: string;
  /** The cost that counts against `rate` now. 0 if the budget has no rate. */
  readonly spent: number;
  /** The cost of the runs that workers have: those that execute, and prefetched ones. */
  readonly inUse: number;
  /**
   * Number of due runs that use the budget, and wait for a budget or a worker. Runs that the limits or the order of their
   * key hold back don't count.
   */
  readonly waiting: number;
  /** Set while `Throttled` holds back the budget's runs. */
  readonly throttledUntilMs?: number | undefined;
}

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
   * Resolves once the limits hold at every worker, also for prefetched runs. Waits and rejects as `apps.pause` does.
   * Attempts that have started continue. A waiting run whose cost is above the new limits lets the others pass, and
   * waits until the budget is raised again.
   */
  async put(appName: string, name: string, limits: BudgetLimits): Promise<void> {
    checkName(name, 'the budget');
    await this.#change(appName, { name, limits: checkedBudgetLimits(limits) });
  }

  /** Rejects with NOT_FOUND if there is no such budget. */
  async get(appName: string, name: string): Promise<Budget> {
    checkName(name, 'the budget');
    const [budget] = await this.#ask(appName, name);
    if (budget === undefined) throw new TaskdError(ErrorCode.NOT_FOUND, `there is no budget ${name}`);
    return budget;
  }

  /** The app's budgets, sorted by name. */
  list(appName: string): Promise<readonly Budget[]> {
    return this.#ask(appName, '');
  }

  /** Deletes a budget. Rejects with CONFLICT if a job or an unfinished run uses it, and with NOT_FOUND if it doesn't exist. */
  async remove(appName: string, name: string): Promise<void> {
    checkName(name, 'the budget');
    await this.#change(appName, { name, remove: true });
  }

  async #ask(appName: string, budget: string): Promise<Budget[]> {
    const { budgets } = await this.#schedulers.queryApp(appName, (app, deadline) =>
      this.#schedulers.ask(app.shard, appSettings, { ...appFields(app), budget }, deadline),
    );
    return (budgets as taskd.BudgetView[]).map(({ name, limits, spent, inUse, waiting, throttledUntilMs }) => ({
      ...{ name, ...limitsIn(limits), spent, inUse, waiting },
      ...(throttledUntilMs != null && { throttledUntilMs }),
    }));
  }

  #change(appName: string, put: taskd.BudgetPut.$Properties & { name: string }): Promise<void> {
    const what = 'the change of the budget';
    return this.#schedulers.changeApp(appName, { verb: 'manage', create: !put.remove }, async (app, deadline) => {
      await this.#schedulers.awaitRules(app, replayRulesBudgets, what, deadline);
      const value = taskd.BudgetPut.encode({ ...put, appId: app.appId }).finish();
      const stored = await this.#log.append(app, taskd.RecordType.BUDGET_PUT, value, deadline);
      await this.#controls.confirm({ budget: put.name }, what, app, stored, deadline);
    });
  }
}
