/** `task` declares a task. */
import { checkOptions, type OptionNames } from '../base/options.js';
import type { BatchSettings } from '../model/batches.js';
import {
  type DeclaredTask,
  settingParts,
  type TaskParts,
  type TaskSettings,
  taskSettingNames,
  withTaskNames,
} from '../model/declared-task.js';
import { checkName, jobRemedies } from '../model/job-definition.js';
import type { StandardSchema } from '../model/standard-schema.js';
import type { AnySends, CheckedSends, Sent } from '../model/task-sends.js';
import type { AnySignals, SignalInputs, SignalOutputs, SignalSchemas } from '../model/task-signals.js';
import type { AnyClasses, AnyTasks } from '../model/tasks.js';
import { type ClassList, classesIn } from '../model/values/classes.js';
import type { BatchResults, TaskContext, WithoutSteps } from './processors/processor.js';
import { checkCode, naming, type TaskRunOptions } from './processors/task-code.js';

/** `B` is the type of a task's option `batch`. */
type IfBatch<B, Then, Else> = B extends BatchSettings ? Then : Else;

/**
 * `IfBatch` for a parameter of a function. If the given parameter has a conditional type too, such as `z.output<S>` in a
 * generic function, the compiler pairs the parts of the two types, and infers nonsense. `NoInfer` keeps that from `B`. The
 * inner `IfBatch` lowers its priority, so that `schema` and `WithHints` decide.
 */
type ArgsIfBatch<B, Then, Else> = NoInfer<B> extends BatchSettings ? IfBatch<B, Then, never> : IfBatch<B, never, Else>;

/** The instances of the classes in the `ClassList` `C`. */
type InstancesOf<C> = ClassList extends C
  ? AnyClasses
  : PrototypeOf<C extends readonly unknown[] ? C[number] : C[keyof C]>;
type PrototypeOf<C> = (
  C extends { readonly asJson: true }
    ? never
    : C extends { readonly class: infer K }
      ? K
      : C
) extends infer K
  ? K extends { readonly prototype: infer L }
    ? L
    : never
  : never;

type Output<M> = unknown extends M ? unknown : Sent<M, 'output'>;

/** The type of a task's `run`. */
type TaskRun<O, R, A, S, B, L, Item = O, Entry = R, M = AnySends> = (
  args: ArgsIfBatch<B, Item[], O>,
  context: NoInfer<
    IfBatch<
      B,
      WithoutSteps<TaskContext<AnyTasks, Sent<M, 'output'>>>[],
      TaskContext<AnyTasks, Output<M>, A, SignalOutputs<S>, L, M>
    >
  >,
) => NoInfer<IfBatch<B, BatchResults<Entry> | PromiseLike<BatchResults<Entry>>, R | PromiseLike<R>>>;

/** The functions among the options, with no conditional type. `One` is the type of one run's arguments. */
type Hint<One, Result, Args = One> = TaskSettings<One, never> & {
  readonly run?: (args: Args, context: never) => Result | PromiseLike<Result>;
};

/**
 * Always the same as `Options`, but the compiler also infers from the branch that is never taken. `& NoInfer<B>` lowers
 * the priority of that to the one of `ArgsIfBatch` in `(args: Mail, context) => …`, so that both count.
 *
 * The compiler infers for both kinds of task at once. So a batch has its own type parameters for an item and its result:
 * otherwise a task that takes one list would seem to take single items.
 */
type WithHints<Options, O, R, B, Item, Entry> = Options &
  (B extends unknown
    ? unknown
    : Hint<O & NoInfer<B>, R> & Hint<Item & NoInfer<B>, BatchResults<Entry>, (Item & NoInfer<B>)[]>);

/**
 * The options of `task`. `O` is the type of the arguments that `run` gets, `R` that of its result, and `A` the type that is
 * submitted. `S` is the type of `signals`, and `B` that of `batch`. With `batch`, `Item` and `Entry` take the places of `O`
 * and `R`. `C` is the type of `classes`.
 */
export interface TaskOptions<
  O = unknown,
  R = unknown,
  A = O,
  S = AnySignals,
  B = undefined,
  Item = O,
  Entry = R,
  C = ClassList,
> extends TaskSettings<ArgsIfBatch<B, Item, O>, A>,
    TaskRunOptions {
  /** The app that the task's runs belong to. */
  readonly app: string;
  /** The name of the task's processor, and of its job. Runs store it, so keep it while the task has unfinished runs. */
  readonly name: string;
  /**
   * Checks the arguments at the submit, and again in the worker. The schema gets the arguments as they arrive, so a `Date`
   * is a `Date`. If it refuses them, it gets their plain JSON, in which a `Date` is a string. `run` gets its output.
   */
  readonly schema?: IfBatch<B, StandardSchema<A, Item>, StandardSchema<A, O>>;
  /**
   * A schema for the value of each signal, by its name. `client.signal`, `client.ask` and `waitFor` refuse other names.
   * Values are checked when they are sent, and again in the worker. `waitFor` gives the schema's output.
   */
  readonly signals?: IfBatch<B, never, S>;
  /**
   * The classes whose instances and errors keep their class in the task's arguments, result, steps, signals and failures,
   * such as `[Order, CardDeclined]`. Built-in errors need no entry. List each subclass too: only an error arrives as its
   * nearest listed class. A step's error has a class that isn't listed only in a worker in which a step has thrown it.
   *
   * An instance is made from its fields, without a call of its constructor. So a class with private fields needs `toJSON`
   * and a static `fromJSON`, and so does one whose `toJSON` leaves fields out or changes them. For a library's class, give
   * a `ForeignClass` or a `JsonClass`. Runs store the name of each class. If a minifier changes names, or you rename a class, give an
   * object, whose keys are stored instead: `{ Order, CardDeclined }`.
   *
   * With a codec, only errors that are thrown use this list. A worker refuses a codec that loses one of the other classes.
   */
  readonly classes?: C;
  /** Makes `run` get several runs in one call, as in a `BatchProcessor`: how many at most, and how long the worker waits for them. */
  // With a plain `B`, any name in it would pass. `Readonly` makes `B` a known type, also in a generic function.
  readonly batch?: IfBatch<B, BatchSettings, Readonly<B>>;
  /**
   * Handles a run, like a `JsonProcessor`. With `batch`, it gets lists, and returns one entry for each item. Leave it out to
   * attach it in the worker, with `withRun`.
   */
  readonly run?: TaskRun<O, R, A, S, B, InstancesOf<C>, Item, Entry>;
}

/** What `task` returns. Its type parameters mean the same as in `TaskOptions` and `DeclaredTask`. */
export interface WorkerTask<A, R, O = A, S = AnySignals, B = undefined, L = AnyClasses, M = AnySends>
  extends DeclaredTask<A, R, SignalInputs<S>, L, M> {
  /** True if the task has the option `batch`. */
  readonly isBatch: IfBatch<B, true, false>;
  /** Returns the same task with this `run`, and with these options in addition to its own. */
  withRun(run: TaskRun<O, R, A, S, B, L, O, R, M>, options?: TaskRunOptions): WorkerTask<A, R, O, S, B, L, M>;
  /** For a task without `run`: returns the same task, with `Result` as the type of one run's result. Only the compiler checks it. */
  returns<Result>(): WorkerTask<A, Result, O, S, B, L, M>;
  /**
   * For a task without `run`: returns the same task, with the types of what it sends while it runs, as in
   * `sends<{ output: string; status: Count; replies: { add: number } }>()`. Each name is optional:
   * - `output`: what it passes to `emit`, also in a step, and `runs.watch` yields
   * - `status`: what it passes to `setStatus`, and a run has as `status`
   * - `replies`: for each of its `signals`, what it passes to `reply`, and `client.ask` returns
   *
   * Only the compiler checks them.
   */
  sends<Types extends CheckedSends<Types, S>>(): WorkerTask<A, R, O, S, B, L, Types>;
}

/** A task with the option `batch`. */
export type BatchTask<A, R, O = A, L = AnyClasses> = WorkerTask<A, R, O, AnySignals, BatchSettings, L>;

const runOptionNames: OptionNames<TaskRunOptions> = {
  slots: true,
  runIn: true,
  file: true,
  bytes: true,
  start: true,
  close: true,
  stepRetry: true,
  catchUp: true,
  removed: true,
};
const processorNames = {
  ...runOptionNames,
  schema: true,
  signals: true,
  run: true,
  batch: true,
} as const;
/** @internal */
export const taskNames: OptionNames<TaskOptions> = {
  app: true,
  name: true,
  classes: true,
  ...processorNames,
  ...taskSettingNames,
};
const remedies = {
  ...jobRemedies,
  id: 'did you mean name?',
  processor: 'did you mean name?',
  strictCancel: 'leave it out, because only steps with cancellable: false begin after a cancel',
  handler: 'did you mean run?',
  process: 'did you mean run?',
  runAtMs: 'give it to client.submit',
  paused: 'pause its job with jobs.pause',
  set: 'give it to jobs.sync',
};

/**
 * Declares a task: a processor with its app, name, types, settings and schedule. Give it to a `Worker`, `client.submit`,
 * `client.run`, `runs.map`, `jobs.put` and `call`. Nothing is stored or connected. Throws INVALID for an invalid option.
 *
 * The types are inferred from `schema` and `run`. Without `run`, append `.returns<Result>()`. Without both, write
 * `task<Arguments, Result>({ app, name })`, or `task<Arguments, Result, BatchSettings>({ app, name, batch })`. A task whose
 * `run` declares no type of arguments takes none. With `batch`, the result is a `BatchTask`.
 */
// With overloads, the compiler's message could not say which option is misspelled.
export function task<
  O = void,
  R = unknown,
  B extends BatchSettings | undefined = undefined,
  Item = void extends O ? unknown : O,
  Entry = R,
  A = IfBatch<B, Item, O>,
  S extends SignalSchemas = AnySignals,
  C extends ClassList = ClassList,
>(
  options: WithHints<TaskOptions<O, R, A, S, B, Item, Entry, C>, O, R, B, Item, Entry>,
): IfBatch<
  B,
  BatchTask<A, Exclude<Entry, Error>, Item, InstancesOf<C>>,
  WorkerTask<A, R, O, S, undefined, InstancesOf<C>>
>;
export function task(options: Pick<TaskOptions, 'app' | 'name' | 'classes'>): DeclaredTask {
  const what = typeof options?.name === 'string' ? `task "${options.name}"` : 'a task';
  const { app, name, classes, ...rest } = checkOptions(options, what, taskNames, remedies);
  checkName(name, 'the name of a task');
  const given = Object.entries(rest).filter(([, value]) => value !== undefined);
  const processor = Object.fromEntries(given.filter(([option]) => option in processorNames));
  const settings = Object.fromEntries(given.filter(([option]) => !(option in processorNames)));
  const parts = naming(`task "${name}"`, () => {
    checkName(app, 'the app');
    return {
      ...settingParts(name, withTaskNames(app, settings)),
      classes: classesIn(classes),
    };
  });
  return declared(app, name, { ...parts, processor });
}

function declared(app: string, name: string, parts: TaskParts): DeclaredTask {
  const what = `task "${name}"`;
  checkCode(what, parts.processor);
  const withRun = (run: unknown, options: TaskRunOptions = {}): DeclaredTask => {
    checkOptions(options, `${what}: withRun`, runOptionNames);
    return declared(app, name, { ...parts, processor: { ...parts.processor, ...options, run: run ?? null } });
  };
  const isBatch = parts.processor['batch'] !== undefined;
  const same = (): DeclaredTask => value;
  const value = { app, name, '~task': parts as object, isBatch, withRun, returns: same, sends: same };
  return Object.freeze(value);
}
