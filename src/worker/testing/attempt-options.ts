/** The options of `runProcessor`, and their checks. */
import { invalid } from '../../base/errors.js';
import { isRecord } from '../../base/objects.js';
import { checkBoolean, checkInteger, instantMs } from '../../base/option-values.js';
import { checkOptions, type OptionNames, shown } from '../../base/options.js';
import type { Duration, InMs, Time } from '../../base/time-options.js';
import type { BudgetOptions } from '../../model/budgets.js';
import { checkedLabels } from '../../model/labels.js';
import { formatIn, type PayloadCodec } from '../../model/payload.js';
import type { ClassList } from '../../model/values/classes.js';
import { checkMiddleware, type Middleware } from '../processors/middleware.js';
import type { Related, StepDefaults, TaskContext } from '../processors/processor.js';
import type { TestRun } from './test-run.js';

/** Properties of the attempt. The processor sees them in its context. */
export interface AttemptOptions extends Omit<Related, 'fireMs'>, StepDefaults {
  /** The run's id, such as '3:17'. Default: '0:1'. */
  readonly runId?: string;
  /** The number that the processor sees as `context.attempt`. Default: 1. */
  readonly attempt?: number;
  /** The number that it sees as `context.attemptsMax`. A failure of the last attempt undoes the steps. Default: that of the task, or 14. */
  readonly attemptsMax?: number;
  /** The name that the processor sees as `context.job`. Default: the run belongs to no job. */
  readonly job?: string;
  /** When the run was due. Default: now. */
  readonly dueMs?: Time;
  /** When the run was created. Default: `dueMs`. */
  readonly createdMs?: Time;
  /** The time that the processor sees as `context.fireMs`. Default: none. */
  readonly fireMs?: Time | undefined;
  /** The processor's name. Default: 'runProcessor'. */
  readonly processor?: string;
  /** The app's name. Default: 'test'. */
  readonly app?: string;
  /** The attempt's signal is aborted after this time. Default: no limit. */
  readonly timeoutMs?: Duration;
  /** The run is stopped as by a cancel after this much virtual time, and ends as 'timed-out'. Default: that of the task, or no limit. */
  readonly finishWithinMs?: Duration | undefined;
  /** Abort this signal to cancel the run, and the children that are executing. */
  readonly cancel?: AbortSignal;
  /** Encodes the arguments and the result. Default: JSON. */
  readonly codec?: PayloadCodec;
  /** As in a worker. */
  readonly classes?: ClassList;
  /** Called around the processor and its children, as in a worker. */
  readonly middleware?: readonly Middleware[];
  /** Gets the text of each call of `context.log`. */
  readonly onLog?: (text: string) => void;
  /** Gets the arguments of each call of `context.progress`. */
  readonly onProgress?: (done: number, text: string) => void;
  /** Gets each value of `context.emit`, as a watcher would. A resumption repeats none. */
  readonly onOutput?: (value: unknown, about: { readonly step?: string; readonly passage: number }) => void;
  /** Gets the `passage` of the values that a watcher would drop, such as those of a step's failed try. */
  readonly onDiscard?: (passage: number) => void;
  /** The signals that the run gets, for its `waitFor`. Children get none. */
  readonly signals?: readonly TestSignal[];
  /**
   * What `call` runs, by the name of the child's processor. A task, a function or a `{ schema, run }` is the processor. It gets
   * one attempt, unless `retries` is set, and can use steps too. A `{ batch, run }` is called for each child separately. Any
   * other value is the child's result. With `retries`, a task also gives its settings to a call that has only its name.
   */
  readonly children?: Readonly<Record<string, TestChild | object | string | number | boolean | null | undefined>>;
  /**
   * Goes on after a failure or a throttle, as a real run does, until the run has ended. The delays pass at once. Children
   * get all their attempts too. Only with this option do `concurrency`, `rate`, `share`, `ordered`, `priority` and a child's
   * `overlap` count. Default: false, so the first failure or throttle is the outcome.
   */
  readonly retries?: boolean;
  /**
   * All budgets of the app, by name, as for `budgets.put`. Runs and steps then wait for room, and are refused if they
   * name another budget. Batches never wait. Default: each budget exists and has room.
   */
  readonly budgets?: Readonly<Record<string, BudgetOptions>>;
  /**
   * Is called when the run has started, to act on it as a client or an operator would. While this function is at work,
   * the virtual clock jumps only in `run.advance`. Afterwards the run goes on to its end. Implies `retries`.
   */
  readonly drive?: (run: TestRun) => unknown;
}

// biome-ignore lint/suspicious/noExplicitAny: as in `JsonProcessor`
type TestChild = (args: any, context: TaskContext) => unknown;

/** A signal that `runProcessor` sends to the run, as `runs.signal` would. */
export interface TestSignal {
  /** The name that the processor passes to `waitFor`. */
  readonly name: string;
  /** What `waitFor` gives the processor as `value`. */
  readonly value?: unknown;
  /** Only a `waitFor` with the same `about` takes the signal. */
  readonly about?: string | undefined;
  /** When the signal is sent, in virtual milliseconds after the run's start. Default: 0. */
  readonly afterMs?: Duration;
}

const attemptOptions: OptionNames<AttemptOptions> = {
  attempt: true,
  attemptsMax: true,
  job: true,
  dueMs: true,
  createdMs: true,
  processor: true,
  app: true,
  timeoutMs: true,
  finishWithinMs: true,
  cancel: true,
  codec: true,
  classes: true,
  middleware: true,
  runId: true,
  onLog: true,
  onProgress: true,
  onOutput: true,
  onDiscard: true,
  signals: true,
  children: true,
  stepRetry: true,
  catchUp: true,
  removed: true,
  retries: true,
  budgets: true,
  drive: true,
  ...{ key: true, labels: true, fireMs: true, part: true, parts: true, caller: true, after: true },
};

const signalNames: OptionNames<TestSignal> = { name: true, value: true, about: true, afterMs: true };

/** False if the first failure ends a run. @internal */
export const hasRetries = ({ retries, drive }: AttemptOptions): boolean => retries ?? drive !== undefined;

/** Throws INVALID. @internal */
const timeNames = ['dueMs', 'createdMs', 'fireMs'] as const;

/** The options with numbers for their times and durations. */
export type CheckedOptions = InMs<AttemptOptions> & { readonly [Name in 'dueMs' | 'createdMs' | 'fireMs']?: number };

export function checkedAttemptOptions(given: AttemptOptions): CheckedOptions {
  const options = checkOptions(given, 'runProcessor', attemptOptions);
  checkValues(options);
  const times = timeNames.filter((name) => typeof options[name] === 'object' && options[name] !== null);
  const numbers = times.map((name) => [name, Math.ceil(instantMs(options[name], name))]);
  return { ...options, ...Object.fromEntries(numbers) };
}

function checkValues(options: InMs<AttemptOptions>): void {
  formatIn(options);
  checkMiddleware(options.middleware);
  checkStepOptions(options);
  checkInteger(options.finishWithinMs, 'finishWithinMs', 1, Number.MAX_SAFE_INTEGER);
  checkedLabels(options.labels ?? {});
  const { retries, budgets = {}, drive } = options;
  checkBoolean(retries, 'retries');
  if (!isRecord(budgets)) throw invalid(`budgets is ${shown(budgets)}: give an object with the limits of each budget`);
  if (drive === undefined) return;
  if (typeof drive !== 'function') throw invalid(`drive is ${shown(drive)}: give async (run) => { … }`);
  if (retries === false) throw invalid('drive needs a run that goes on after a failure: leave out retries');
}

function checkStepOptions({ signals = [], children = {} }: AttemptOptions): void {
  if (!Array.isArray(signals)) throw invalid(`signals is ${shown(signals)}: give an array of { name, value }`);
  for (const signal of signals) {
    const { afterMs } = checkOptions(signal as TestSignal, 'a signal', signalNames);
    if (typeof signal.name !== 'string') throw invalid(`a signal's name is ${shown(signal.name)}: give a text`);
    checkInteger(afterMs, 'afterMs', 0, Number.MAX_SAFE_INTEGER);
  }
  if (!isRecord(children)) {
    throw invalid(`children is ${shown(children)}: give an object with a function or a result for each processor`);
  }
}
