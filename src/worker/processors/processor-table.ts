/** Checks the options `processors` and `tasks` of a worker, and returns what its drivers need of them. */

import { invalid } from '../../base/errors.js';
import type { Logger } from '../../base/logger.js';
import { shown } from '../../base/options.js';
import { type InMs, inMs } from '../../base/time-options.js';
import type { BatchSettings } from '../../model/batches.js';
import { type DeclaredTask, isTask, partsOf } from '../../model/declared-task.js';
import { checkName, type Work } from '../../model/job-definition.js';
import { declarationOf } from '../../model/task-declaration.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import type { Clock } from '../../runtime/clock.js';
import type { Prepare } from '../preparer.js';
import { Slots } from '../slots.js';
import { taskNames } from '../task.js';
import { preparingWith } from './computed-settings.js';
import { classesOf, inlineProcessor, type SharedOptions } from './inline-processor.js';
import type { Lifecycle } from './managed-processors.js';
import type { Processor, TaskContext } from './processor.js';
import { importingProcessor } from './processor-file.js';
import { ProcessorPool } from './processor-pool.js';
import { stepDefaultsOf, withStepDefaults } from './step-defaults.js';
import { codeOf, type TaskCode } from './task-code.js';

const processorsMax = 1_000;

export class ProcessorTable {
  readonly processors: Map<string, Processor> = new Map();
  readonly managed: Map<Lifecycle, string> = new Map();
  readonly batches: Map<string, InMs<BatchSettings>> = new Map();
  readonly declarations: taskd.TaskDeclaration.$Properties[] = [];
  readonly prepare: Prepare;
  /** The sources of `managed`. An object that serves several names is started only once. */
  readonly #managedSources = new Set<unknown>();
  readonly #clock: Clock;
  readonly #shared: SharedOptions;

  /** The caller has checked `tasks`. Throws INVALID. */
  constructor(
    { clock, logger }: { readonly clock: Clock; readonly logger: Logger },
    processors: unknown,
    tasks: readonly DeclaredTask[],
    shared: SharedOptions,
  ) {
    this.#clock = clock;
    this.#shared = shared;
    if (typeof processors !== 'object' || processors === null || Array.isArray(processors)) {
      const remedy = 'give an object with a function for each name, { greet: async (args, context) => result }';
      throw invalid(`processors is ${shown(processors)}: ${remedy}, or give the option tasks`);
    }
    for (const [name, processor] of Object.entries(processors)) {
      checkName(name, 'a processor');
      if (isTask(processor)) throw invalid(`processor "${name}" is a task: list it in the option tasks`);
      const options = ignoredOptions(processor, this.#add(name, processor));
      if (options.length === 0) continue;
      const problem = `processor "${name}" ignores ${options.join(', ')}: declare it with task(), and list it in the option tasks`;
      // An object with `process` may have such a field for its own use.
      if ('process' in (processor as object)) logger.warn({ processor: name, options }, problem);
      else throw invalid(problem);
    }
    for (const task of tasks) {
      if (this.processors.has(task.name))
        throw invalid(`"${task.name}" is both a task and a processor: remove one of them`);
      this.#add(task.name, task);
      this.declarations.push(declarationOf(task));
      const problem = batchProblem(task);
      if (problem !== '') logger.warn({ processor: task.name }, problem);
    }
    this.prepare = preparingWith(clock, logger, tasks, shared.codec ?? shared.classes);
    const { size } = this.processors;
    if (size > 0 && size <= processorsMax) return;
    const note = size === 0 ? '; only own properties count, not the methods of a class' : '';
    throw invalid(`${size} processors: give 1 to ${processorsMax}${note}`);
  }

  #add(name: string, given: unknown): TaskCode {
    const code = codeOf(name, given);
    this.processors.set(name, this.#processorOf(name, code));
    if (code.batch) this.batches.set(name, { ...inMs(code.batch) });
    if ((code.start || code.close) && !this.#managedSources.has(given)) {
      this.#managedSources.add(given);
      this.managed.set(code, name);
    }
    return code;
  }

  #processorOf(name: string, code: TaskCode): Processor {
    const { codec, middleware } = this.#shared;
    const { run, file, runIn = 'inline', slots } = code;
    const defaults = stepDefaultsOf(this.#shared, code);
    if (runIn !== 'inline') {
      const classes = classesOf(name, code, this.#shared);
      return new ProcessorPool(this.#clock, name, { ...code, ...defaults, file: file! }, codec, middleware, classes);
    }
    const processor =
      run === undefined
        ? withStepDefaults(defaults, importingProcessor(name, file!, this.#shared))
        : inlineProcessor(name, code, this.#shared);
    return slots === undefined ? processor : limited(processor, slots);
  }
}

/** `concurrency` counts runs, so it also limits the size of a batch. Returns '' if the task's batches can fill. */
function batchProblem(task: DeclaredTask): string {
  const { processor, submission } = partsOf(task);
  const size = (processor['batch'] as BatchSettings | undefined)?.size ?? 0;
  const { concurrency = size } = submission as Partial<Work>;
  if (concurrency >= size) return '';
  const problem = `task "${task.name}" has concurrency ${concurrency}, which counts runs and not batches, so the runs of one key never fill a batch of ${size}`;
  return `${problem}: raise concurrency to a multiple of batch.size, or lower batch.size`;
}

/** Gives a processor its own slots. It is wrapped, because several tasks may have the same function. */
function limited(processor: Processor, limit: number): Processor {
  const own =
    typeof processor === 'function'
      ? (args: unknown, context: TaskContext) => processor(args, context)
      : { ...processor };
  return Object.assign(own, { slots: new Slots(limit) });
}

/** The options of a task that an object literal has, but that are not in its code. An instance of a class may have any field. */
function ignoredOptions(given: unknown, code: TaskCode): string[] {
  if (typeof given !== 'object' || given === null) return [];
  if (Object.getPrototypeOf(Object.getPrototypeOf(given) ?? {}) !== null) return [];
  const isIgnored = (name: string): boolean => name !== 'name' && Object.hasOwn(taskNames, name) && !(name in code);
  return Object.entries(given)
    .filter(([name, value]) => value !== undefined && value !== false && isIgnored(name))
    .map(([name]) => name);
}
