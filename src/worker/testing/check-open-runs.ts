/** Tells before a deploy which unfinished runs the new code would not fit. model/past-check.ts has the rule. */

import { ErrorCode, invalid, isTaskdError } from '../../base/errors.js';
import { inParallel } from '../../base/in-parallel.js';
import { checkBoolean } from '../../base/option-values.js';
import { checkOptions, shown } from '../../base/options.js';
import type { TaskdClient } from '../../client/client.js';
import { type DeclaredTask, isTask } from '../../model/declared-task.js';
import { isJson } from '../../model/payload.js';
import { NodeClock } from '../../runtime/node/node-clock.js';
import { inlineProcessor } from '../processors/inline-processor.js';
import { checkMiddleware, type Middleware } from '../processors/middleware.js';
import { codeOf } from '../processors/task-code.js';
import { type OpenRun, openRunsOf, RunCopy } from '../steps/run-copy.js';
import { DryRun } from './dry-run.js';

/** The options of `checkOpenRuns`. */
export interface OpenRunsOptions {
  /** True: tries each run. Default: up to 20 of those that have stored the same steps. */
  readonly all?: boolean;
  /** That of your worker, if the tasks need it. */
  readonly middleware?: readonly Middleware[];
}

/** A run that would wait for other code, or fail. */
export interface UnfitRun {
  /** The run's id. */
  readonly id: string;
  /** The new step, call or wait that would be held back. Empty with `error`. */
  readonly step: string;
  /** The stored step to which the code has not come. Empty with `error`. */
  readonly missing: string;
  /** The class of a stored error that the code has got without it. If the code tests for it, add it to `classes`. */
  readonly lackedClass?: string;
  /** The first line of what the code throws, where earlier code did not. */
  readonly error?: string;
}

/** What `checkOpenRuns` has found. */
export interface OpenRunsReport {
  /** The number of the tasks' unfinished runs, without cancelled ones. */
  readonly open: number;
  /** How many runs were tried. One that has stored no step fits any code, and is not tried. */
  readonly checked: number;
  /** Those of them that the code doesn't fit. */
  readonly unfit: readonly UnfitRun[];
}

const samplesMax = 20;
const triesMax = 32;

/**
 * Executes new code on copies of the tasks' unfinished runs, and returns those that it doesn't fit. It calls no step's
 * function, stores nothing, and needs only the right to see runs. But code outside steps executes, as do `start` and `close`.
 *
 * Code that throws doesn't fit either, unless the run waits for a retry after the same error, or the code passes on a stored
 * failure that earlier code has not got past.
 *
 * A try ends where the code returns, throws, only waits, or would call the function of a step. So it can't see what follows
 * a new step with `catchUp`. A run doesn't count as checked if its try takes 10 s.
 */
export async function checkOpenRuns(
  // biome-ignore lint/suspicious/noExplicitAny: a client with any types of tasks
  client: TaskdClient<any>,
  tasks: readonly DeclaredTask[],
  options: OpenRunsOptions = {},
): Promise<OpenRunsReport> {
  checkOptions(options, 'checkOpenRuns', { all: true, middleware: true });
  checkBoolean(options.all, 'all');
  if (!Array.isArray(tasks) || tasks.length === 0 || !tasks.every(isTask))
    throw invalid(`tasks is ${shown(tasks)}: give the list of tasks that the new worker gets`);
  const middleware = [DryRun.middleware, ...checkMiddleware(options.middleware)];
  const { format } = client.runs;
  const clock = new NodeClock();
  const report = { open: 0, checked: 0, unfit: [] as UnfitRun[] };
  for (const [task, code] of tasks.map((task) => [task, codeOf(task.name, task)] as const)) {
    const processor = inlineProcessor(task.name, code, {
      ...(isJson(format) ? { classes: format } : { codec: format }),
      middleware,
    });
    const counts = new Map<string, number>();
    const isChosen = ({ sequence }: OpenRun): boolean => {
      if (sequence === null || options.all) return sequence !== null;
      return counts.set(sequence, (counts.get(sequence) ?? 0) + 1).get(sequence)! <= samplesMax;
    };
    const tries: Promise<void>[] = [];
    /** Resolves when the try has ended, or only waits. */
    const check = async ({ id }: OpenRun): Promise<void> => {
      const copy = await RunCopy.of(client, id);
      if (copy === undefined) return;
      const { promise: waits, resolve } = Promise.withResolvers<void>();
      const ended = new DryRun(copy, processor, { clock, format }).end(resolve).then((end) => {
        if (end !== undefined) report.checked++;
        if (end?.mismatch !== undefined) report.unfit.push({ id, ...end.mismatch });
        else if (end?.error !== undefined) report.unfit.push({ id, step: '', missing: '', error: end.error });
      });
      tries.push(ended);
      await Promise.race([ended, waits]);
    };
    await code.start?.();
    try {
      for await (const runs of pagesOf(client, task)) {
        report.open += runs.length;
        await inParallel(runs.filter(isChosen), triesMax, check);
      }
      await Promise.all(tries);
    } finally {
      await Promise.allSettled(tries);
      await code.close?.();
    }
  }
  return report;
}

async function* pagesOf(
  client: Pick<TaskdClient, 'runs'>,
  { app, name }: DeclaredTask,
): AsyncGenerator<readonly OpenRun[]> {
  let after: string | undefined;
  do {
    const page = await openRunsOf(client, app, name, { after }).catch((error: unknown) => {
      // Before its first deploy, the app doesn't exist.
      if (after === undefined && isTaskdError(error, ErrorCode.NOT_FOUND)) return { runs: [], next: undefined };
      throw error;
    });
    yield page.runs;
    after = page.next;
  } while (after !== undefined);
}
