/** Checks the options `processors` and `tasks` of a worker, and returns what its drivers need of them. */
import { invalid } from '../../base/errors.js';
import type { Logger } from '../../base/logger.js';
import { shown } from '../../base/options.js';
import type { BatchSettings } from '../../model/batches.js';
import { type DeclaredTask, isTask, partsOf } from '../../model/declared-task.js';
import { checkName, type Work } from '../../model/job-definition.js';
import type { PayloadCodec } from '../../model/payload.js';
import { declarationOf } from '../../model/task-declaration.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import type { Clock } from '../../runtime/clock.js';
import type { Prepare } from '../preparer.js';
import { Slots } from '../slots.js';
import { inlineFormOf, type TaskRunOptions, taskNames } from '../task.js';
import { batchOf } from './batch-processor.js';
import { preparingWith } from './computed-settings.js';
import type { Lifecycle } from './managed-processors.js';
import { around, type Middleware } from './middleware.js';
import {
  callable,
  checkManaged,
  decodingWith,
  type FileProcessor,
  isBatch,
  isManaged,
  type Processor,
  type ProcessorContext,
  type StepDefaults,
} from './processor.js';
import { inlineProcessor } from './processor-file.js';
import { ProcessorPool } from './processor-pool.js';
import { stepDefaultsOf, withStepDefaults } from './step-defaults.js';

const processorsMax = 1_000;

/** The worker's options that apply to each of its processors. */
export interface SharedOptions extends StepDefaults {
  readonly codec: PayloadCodec | undefined;
  readonly middleware: readonly Middleware[];
}

export class ProcessorTable {
  readonly processors: Map<string, Processor> = new Map();
  readonly managed: Map<Lifecycle, string> = new Map();
  readonly batches: Map<string, BatchSettings> = new Map();
  readonly declarations: taskd.TaskDeclaration.$Properties[] = [];
  readonly prepare: Prepare;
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
      this.#add(name, processor);
      const options = ignoredOptions(processor);
      if (options.length === 0) continue;
      const problem = `processor "${name}" ignores ${options.join(', ')}`;
      logger.warn({ processor: name, options }, `${problem}: declare it with task(), and list it in the option tasks`);
    }
    for (const task of tasks) {
      this.#addTask(task);
      const problem = batchProblem(task);
      if (problem !== '') logger.warn({ processor: task.name }, problem);
    }
    this.prepare = preparingWith(clock, logger, tasks, shared.codec);
    const { size } = this.processors;
    if (size > 0 && size <= processorsMax) return;
    const note = size === 0 ? '; only own properties count, not the methods of a class' : '';
    throw invalid(`${size} processors: give 1 to ${processorsMax}${note}`);
  }

  #add(name: string, given: unknown): void {
    const { codec, middleware } = this.#shared;
    if (isBatch(given)) {
      const { settings, single } = batchOf(name, given);
      this.batches.set(name, settings);
      this.processors.set(name, decodingWith(codec, around(middleware, single)));
      return;
    }
    this.processors.set(name, decodingWith(codec, this.#processorOf(name, given)));
    if (isManaged(given)) this.managed.set(given, name);
  }

  #processorOf(name: string, given: unknown): Processor {
    const { codec, middleware } = this.#shared;
    const defaults = stepDefaultsOf(this.#shared, given);
    if (isManaged(given)) return withStepDefaults(defaults, around(middleware, checkManaged(name, given)));
    if (typeof given !== 'object' || given === null || !('file' in given)) {
      return withStepDefaults(defaults, around(middleware, callable(name, given)));
    }
    const options = given as FileProcessor;
    if (options.runIn === 'thread' || options.runIn === 'process')
      return new ProcessorPool(this.#clock, name, { ...options, ...defaults }, codec, middleware);
    return withStepDefaults(defaults, inlineProcessor(name, options, codec, middleware));
  }

  #addTask(task: DeclaredTask): void {
    const { name } = task;
    if (this.processors.has(name)) throw invalid(`"${name}" is both a task and a processor: remove one of them`);
    const { processor } = partsOf(task);
    const { file, runIn = 'inline', slots, start, close, stepRetry, strictCancel } = processor as TaskRunOptions;
    const inline = inlineFormOf(task);
    this.#add(name, runIn === 'inline' ? inline : { file, runIn, slots, stepRetry, strictCancel });
    if (runIn === 'inline' && slots !== undefined)
      this.processors.set(name, limited(this.processors.get(name)!, slots));
    if (start || close) this.managed.set({ ...(start && { start }), ...(close && { close }) }, name);
    this.declarations.push(declarationOf(task));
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
      ? (args: unknown, context: ProcessorContext) => processor(args, context)
      : { ...processor };
  return Object.assign(own, { slots: new Slots(limit) });
}

/**
 * The options of a task that an object literal has, but that its form of processor doesn't read. An instance of a class
 * may have any field for its own use. A processor with `file` refuses unknown options.
 */
function ignoredOptions(given: unknown): string[] {
  if (typeof given !== 'object' || given === null || 'file' in given) return [];
  if (Object.getPrototypeOf(Object.getPrototypeOf(given) ?? {}) !== null) return [];
  const ofForm = isManaged(given) ? ['start', 'close'] : ['run', ...(Reflect.get(given, 'bytes') ? [] : ['schema'])];
  const read = ['name', 'bytes', 'stepRetry', 'strictCancel', ...ofForm, ...(isBatch(given) ? ['batch'] : [])];
  return Object.entries(given)
    .filter(([name, value]) => value !== undefined && Object.hasOwn(taskNames, name) && !read.includes(name))
    .map(([name]) => name);
}
