/** Converts what an HTTP worker's login says about its tasks, with the same checks and defaults as `task()` has. */

import { z } from 'zod';
import { invalid, isTaskdError, TaskdError } from '../../base/errors.js';
import { shown } from '../../base/options.js';
import { settingParts, type TaskSettings } from '../../model/declared-task.js';
import { stepNameLengthMax } from '../../model/steps.js';
import { computableNames, declarationOf, declaredSignals } from '../../model/task-declaration.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { jsonText } from '../../text/json.js';
import { namedEnum, namedObject } from './named-shapes.js';
import { checked } from './problems.js';
import { type JobBody, taskSettings } from './shapes.js';
import { workOf } from './work-body.js';

export const taskDeclaration: z.ZodType<object> = namedObject('TaskDeclaration', {
  ...taskSettings,
  computed: z
    .array(namedEnum('ComputedSetting', computableNames as [string, ...string[]]))
    .nullish()
    .describe(
      'The settings that are functions of a run\'s arguments. For "debounce", that is its key. With any of them, the worker must keep a request to /workers/{worker}/preparations open',
    ),
  signals: z
    .array(z.string().min(1).max(stepNameLengthMax))
    .nullish()
    .describe('The names of the signals that the task takes. The server then refuses other names. Default: any name'),
  schema: z
    .unknown()
    .optional()
    .describe(
      "The JSON Schema of the arguments. The worker gets no run with a field that this schema drops and the current declaration's keeps. It is left out above 32 KiB",
    ),
  signalSchemas: z
    .record(z.string(), z.unknown())
    .nullish()
    .describe('The same for the values of signals, by their names. They share the 32 KiB with "schema"'),
});

interface DeclarationBody {
  readonly computed?: readonly string[] | null;
  readonly schema?: unknown;
  readonly signalSchemas?: object | null;
  readonly signals?: readonly string[] | null;
  readonly debounce?: object;
  readonly timeoutMs?: number | null;
}

/** Stands for a function that only the worker has. */
const remote = (): undefined => undefined;

/** Throws INVALID or TOO_LARGE, with the task's name. */
export function checkedDeclarations(
  app: string,
  tasks: Readonly<Record<string, unknown>>,
  processors: readonly string[],
): taskd.TaskDeclaration.$Properties[] {
  return Object.entries(tasks).map(([name, body]) => {
    const what = `task ${shown(name)}`;
    if (!processors.includes(name)) throw invalid(`"tasks" names the ${what}: add it to "processors"`);
    const { computed, schema, signalSchemas, signals, ...constant }: DeclarationBody = checked(
      taskDeclaration,
      body,
      what,
    );
    try {
      const settings: Record<string, unknown> = workOf(constant);
      for (const each of new Set(computed ?? [])) {
        if (each === 'debounce') settings[each] = { ...constant.debounce, key: remote };
        else if (each in settings) throw invalid(`${each} has a value and is in "computed": leave one of them out`);
        else settings[each] = remote;
      }
      const parts = { ...settingParts(name, settings as TaskSettings), processor: {} };
      return {
        ...declarationOf({ app, name, '~task': parts as object }),
        schema: schema == null ? '' : jsonText(schema),
        ...(signalSchemas && { signalSchemas: jsonText(signalSchemas) }),
        ...declaredSignals(signals),
      };
    } catch (error) {
      throw isTaskdError(error) ? new TaskdError(error.code, `${what}: ${error.message}`) : error;
    }
  });
}

/** Without a job set, each job is the schedule of a task. Returns these tasks, without settings. Throws INVALID. */
export function tasksOfJobs(
  jobs: Readonly<Record<string, JobBody>>,
  processors: readonly string[],
): Record<string, object> {
  for (const [name, { processor }] of Object.entries(jobs)) {
    if (processor === name && processors.includes(name)) continue;
    const remedy = 'give it the name of its processor and list that in "processors", or add "jobSet"';
    throw invalid(`job ${shown(name)}: it is not the schedule of one of the worker's tasks: ${remedy}`);
  }
  return Object.fromEntries(Object.keys(jobs).map((name) => [name, {}]));
}
