import { ErrorCode, invalid, TaskdError } from '../../base/errors.js';
import { checkBoolean, checkInteger } from '../../base/option-values.js';
import { checkOptions, shown } from '../../base/options.js';
import { appFields, type Schedulers } from '../../link/schedulers.js';
import type { TaskInfo } from '../../model/generated/answers/tasks.js';
import { jobOf } from '../../model/job.js';
import { checkName } from '../../model/job-definition.js';
import { runPolicyIn } from '../../model/policy.js';
import type { RunSettings } from '../../model/run-settings.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { listTasks } from '../../net/wire/methods.js';
import { type ProcessorStats, statsByName } from './app-processors.js';

export type { TaskInfo, TaskWorker } from '../../model/generated/answers/tasks.js';

/** The constant settings of a task. Each is absent if the task doesn't have it, or computes it. */
export interface DeclaredSettings extends Omit<RunSettings, 'idempotencyKey' | 'idempotencyMs' | 'overlap'> {
  /** What a submit does if the task has an unfinished run with the same key. */
  readonly overlap?: 'cancel-previous' | 'skip';
  /** In the form in which it is stored: `NAME:KEY`. */
  readonly idempotencyKey?: string;
  /** How long the idempotency key of a run is kept. */
  readonly idempotencyMs?: number;
  /** It has no `key` if the task computes that. */
  readonly debounce?: { readonly key?: string; readonly delayMs: number; readonly maxDelayMs?: number };
  /** How long after its submit a run is due. */
  readonly delayMs?: number;
}

/** The options of `tasks.list`. */
export interface TaskListOptions {
  /** Only tasks whose names sort after this one. Default: begin with the first. */
  readonly after?: string | undefined;
  /** Maximum number of tasks. Default: all. */
  readonly limit?: number | undefined;
  /** Leaves out the JSON Schemas, which can be large. */
  readonly withoutSchemas?: boolean | undefined;
}

/** @internal */
export interface TaskPage {
  readonly tasks: readonly TaskInfo[];
  /** The `after` of the next page. Undefined on the last page. */
  readonly next: string | undefined;
}

/**
 * Shows the tasks that workers have declared. Each method rejects with NOT_FOUND if the app has never been used.
 */
export class Tasks {
  readonly #schedulers: Schedulers;

  /** @internal */
  constructor(schedulers: Schedulers) {
    this.#schedulers = schedulers;
  }

  /** The app's tasks, sorted by name. A task stays listed while no worker is connected. */
  async list(appName: string, options: TaskListOptions = {}): Promise<readonly TaskInfo[]> {
    checkOptions(options, 'tasks.list', { after: true, limit: true, withoutSchemas: true });
    const { after = '', limit = Number.MAX_SAFE_INTEGER, withoutSchemas = false } = options;
    if (typeof after !== 'string') throw invalid(`after is ${shown(after)}: give the name of a task`);
    checkBoolean(withoutSchemas, 'withoutSchemas');
    checkInteger(limit, 'limit', 1, Number.MAX_SAFE_INTEGER);
    const found: TaskInfo[] = [];
    for (let next: string | undefined = after; next !== undefined && found.length < limit;) {
      const page: TaskPage = await this.page(appName, { after: next, limit: limit - found.length, withoutSchemas });
      found.push(...page.tasks);
      next = page.next;
    }
    return found;
  }

  /** Describes one task. Rejects with NOT_FOUND if it has no current declaration, like an ordinary processor. */
  async get(appName: string, name: string): Promise<TaskInfo> {
    checkName(name, 'the task');
    const [task] = (await this.#ask(appName, { name })).tasks;
    if (task !== undefined) return task;
    const remedy = 'start a worker that has it in its option tasks';
    throw new TaskdError(ErrorCode.NOT_FOUND, `there is no task "${name}" in the app "${appName}": ${remedy}`);
  }

  /** One answer of the scheduler, which limits its size. So it may have fewer than `limit` tasks. @internal */
  page(appName: string, { after = '', limit = 0, withoutSchemas = false }: TaskListOptions): Promise<TaskPage> {
    return this.#ask(appName, { after, countMax: Math.min(limit, 2 ** 31), withoutSchemas });
  }

  #ask(appName: string, query: taskd.ListTasksRequest.$Properties): Promise<TaskPage> {
    const schedulers = this.#schedulers;
    return schedulers.queryApp(appName, async (app, deadline) => {
      const answer = await schedulers.ask(app.shard, listTasks, { ...appFields(app), ...query }, deadline);
      const views = answer.tasks as taskd.TaskView[];
      if (views.length === 0) return { tasks: [], next: undefined };
      const names = views.map(({ declaration }) => declaration!.name!);
      const stats = await statsByName(schedulers, app, names, deadline);
      return { tasks: views.map((view, i) => taskOf(view, stats[i]!)), next: answer.more ? names.at(-1) : undefined };
    });
  }
}

function taskOf(view: taskd.TaskView, stats: ProcessorStats): TaskInfo {
  const { hash, sinceMs, jobCount, workerCount, outdatedCount } = view;
  const declaration = view.declaration as taskd.TaskDeclaration;
  const { name, computed, schema } = declaration;
  const task: TaskInfo = {
    ...{ app: stats.app, name, hash, sinceMs, settings: settingsOf(declaration) },
    computed: [...computed] as TaskInfo['computed'],
    ...(schema !== '' && { schema: JSON.parse(schema) }),
    jobs: (view.jobs as taskd.JobView[]).map((job) => jobOf(job)),
    ...{ jobCount, stats, workerCount, outdatedCount },
    workers: (view.workers as taskd.TaskWorkerView[]).map((worker) => ({
      workerId: worker.workerId,
      ...(worker.hash !== '' && { hash: worker.hash }),
      isOutdated: worker.hash !== hash,
    })),
  };
  return Object.defineProperty(task, 'schemaText', { value: schema });
}

function settingsOf(declaration: taskd.TaskDeclaration): DeclaredSettings {
  const { retry, timeoutMs, priority, policy, idempotencyKey, idempotencyMs, debounce, delayMs } = declaration;
  return {
    ...(retry?.attemptsMax ? { attemptsMax: retry.attemptsMax } : {}),
    ...(retry?.delaysMs?.length ? { delaysMs: retry.delaysMs } : {}),
    ...(timeoutMs > 0 && { timeoutMs }),
    ...(priority > 0 && { priority }),
    ...(policy && runPolicyIn(policy)),
    ...(idempotencyKey !== '' && { idempotencyKey }),
    ...(idempotencyMs != null && { idempotencyMs }),
    ...(debounce && {
      debounce: {
        ...(debounce.key ? { key: debounce.key } : {}),
        delayMs: debounce.delayMs!,
        ...(debounce.maxDelayMs != null && { maxDelayMs: debounce.maxDelayMs }),
      },
    }),
    ...(delayMs > 0 && { delayMs }),
  };
}
