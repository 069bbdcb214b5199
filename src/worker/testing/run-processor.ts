/**
 * Runs a single processor in a unit test, without a server or a worker. As in a real run, arguments and results are
 * encoded and decoded, the same size limits apply, and errors have the same effects.
 */

import { invalid } from '../../base/errors.js';
import { checkInteger } from '../../base/option-values.js';
import { checkOptions, isBytes, type OptionNames, shown } from '../../base/options.js';
import { stepList } from '../../client/jobs/step-list.js';
import type { BatchSettings } from '../../model/batches.js';
import { checkedUses } from '../../model/budgets.js';
import { type DeclaredTask, isTask, partsOf, submissionOf, type TaskArguments } from '../../model/declared-task.js';
import { runSubmit } from '../../model/job-definition.js';
import { checkedLabels } from '../../model/labels.js';
import { checkCodecOption, encodePayload, type PayloadCodec, resultValue } from '../../model/payload.js';
import { attemptsDefault } from '../../model/retry-defaults.js';
import { formatRunId, parseRunId } from '../../model/run-id.js';
import type { RunStep } from '../../model/steps.js';
import type { ResultValue } from '../../model/tasks.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { type Report, throttleOf } from '../attempts/report.js';
import type { Throttle } from '../attempts/run-error.js';
import { LeaseBatch } from '../batch-queue.js';
import { HeldLease } from '../lease-core.js';
import { batchOf } from '../processors/batch-processor.js';
import { checkMiddleware } from '../processors/middleware.js';
import {
  type BatchProcessor,
  type BytesProcessor,
  callable,
  checkManaged,
  type FlowProcessor,
  isBatch,
  isManaged,
  type NamedContext,
  type NotBatch,
  type Processor,
  type SchemaProcessor,
  type StrictProcessor,
  type WithoutRun,
} from '../processors/processor.js';
import { stepDefaultsOf, withStepDefaults } from '../processors/step-defaults.js';
import type { Step } from '../steps/journal-link.js';
import { type BatchTask, inlineFormOf, type TaskRunOptions } from '../task.js';
import type { MemoryJournal } from './memory-journal.js';
import { memoryBatchPayment, type TestPayment } from './memory-payments.js';
import { type AttemptOptions, TestRun, type TestSignal, testJson } from './test-run.js';
import type { Ending } from './undone-ending.js';

/** What a run has done with its mailbox. A field is absent if there is nothing to show. */
export interface MailboxOutcome {
  /** The latest value of `setStatus`. */
  readonly status?: unknown;
  /** The replies in their order. `signal` is an index in the option `signals`, and `name` is that signal's name. */
  readonly replies?: readonly { readonly signal: number; readonly name: string; readonly value: unknown }[];
  /** How many signals had been sent when the run ended, and were not read. */
  readonly unreadSignals?: number;
  /** How often the run has restarted. `steps` has only the steps since then. */
  readonly restarts?: number;
}

/**
 * How the attempt ended. `error` is what the processor threw. `steps` is absent if it has stored none. Their times are
 * virtual. `payments` is absent if no step or batch has paid, and `used` was not called.
 */
export type AttemptOutcome<R> = MailboxOutcome & {
  readonly steps?: readonly RunStep[];
  readonly payments?: readonly TestPayment[];
  /**
   * Set if a run with an `undo` has ended for good without success, or if the `catch` of a cancelled run has failed for
   * good. If an undo has failed, or work without a result is left, `error` names the steps, and its `cause` is the run's own.
   */
  readonly isUndoIncomplete?: boolean;
} & (
    | { readonly outcome: 'succeeded'; readonly value: R }
    | {
        readonly outcome: 'failed';
        readonly error: unknown;
        /**
         * False if the error is a `NonRetryable`, or a `TaskdError` with the code INVALID. A real run would then become a
         * dead letter without further attempts.
         */
        readonly isRetryable: boolean;
        /**
         * The delay, if the processor threw `RetryAfter`. Otherwise undefined, and a real run would use the delay from
         * its retry policy.
         */
        readonly retryAfterMs: number | undefined;
      }
    /** The processor or one of its steps threw `Throttled`. A real run would wait, and use no attempt. */
    | ({ readonly outcome: 'throttled'; readonly error: unknown } & Throttle)
    | { readonly outcome: 'timed-out' | 'cancelled'; readonly error: unknown }
  );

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
  middleware: true,
  runId: true,
  onLog: true,
  onProgress: true,
  onOutput: true,
  onDiscard: true,
  signals: true,
  children: true,
  stepRetry: true,
  strictCancel: true,
  ...{ key: true, labels: true, fireMs: true, part: true, parts: true, caller: true, after: true },
};

const signalNames: OptionNames<TestSignal> = { name: true, value: true, afterMs: true };

type AnyProcessor<A, R, O> =
  | WithoutRun<A, R, NamedContext>
  | NotBatch<BytesProcessor<R, NamedContext>>
  | FlowProcessor<O, R, NamedContext>
  | StrictProcessor<O, R, NamedContext>
  | SchemaProcessor<A, O, R, NamedContext>
  // For a value of the type `ProcessorOf`, which may be any kind of processor.
  | { readonly batch: BatchSettings; readonly bytes?: undefined };

/**
 * Runs one attempt of `processor`. Pass `args` as you would when submitting a run. Resolves with the outcome, even if the
 * processor throws. Rejects if a client would refuse to submit these arguments. For a `ManagedProcessor`, calls its
 * `start` method before the attempt, and its `close` method afterwards.
 *
 * Sleeps, timeouts of waits, and delays between the tries of a step pass at once, in the order of a virtual clock.
 * `Date.now()` doesn't follow that clock. As in a real run, the processor is executed again from its first line after a
 * wait (the first 100 times), and after a cancel if it has stored steps. Rejects with INVALID if a wait can never end,
 * or if `children` lacks a processor that is called. The run goes on through up to 10,000 restarts.
 *
 * Steps and calls with `undo` are undone after a cancel, after `finishWithinMs`, and after a failure for good: one that is
 * not retryable, or that of the last attempt. So pass `attemptsMax: 1` to see what any error undoes.
 *
 * Steps and batches with `uses` never wait: each budget exists and has room.
 *
 * For a `BatchProcessor` or a task with `batch`, pass the items of one batch as a list. You get a list with the
 * outcome of each. Their runs have consecutive ids, and share the other options.
 *
 * A task gives the options its app, name, key, labels, attempts and time limits. It runs in this thread, whatever its `runIn`.
 */
export function runProcessor<A, R, O>(
  task: BatchTask<A, R, O>,
  items: readonly NoInfer<A>[],
  options?: AttemptOptions,
): Promise<AttemptOutcome<ResultValue<R>>[]>;
export function runProcessor<A, R>(
  task: DeclaredTask<A, R>,
  ...rest: TaskArguments<A, AttemptOptions>
): Promise<AttemptOutcome<ResultValue<R>>>;
export function runProcessor<A, R>(
  processor: BatchProcessor<A, R, NamedContext>,
  items: readonly NoInfer<A>[],
  options?: AttemptOptions,
): Promise<AttemptOutcome<ResultValue<Exclude<R, Error>>>[]>;
export function runProcessor<A, R, O = unknown>(
  processor: AnyProcessor<A, R, O>,
  args: NoInfer<A> | Uint8Array,
  options: AttemptOptions & { readonly codec: PayloadCodec },
): Promise<AttemptOutcome<ResultValue<Awaited<R>, { hasCodec: true }>>>;
export function runProcessor<A, R, O = unknown>(
  processor: AnyProcessor<A, R, O>,
  args?: NoInfer<A> | Uint8Array,
  options?: AttemptOptions,
): Promise<AttemptOutcome<ResultValue<Awaited<R>>>>;
export async function runProcessor(
  // biome-ignore lint/suspicious/noExplicitAny: as in `JsonProcessor`
  processor: AnyProcessor<any, unknown, any> | DeclaredTask,
  args?: unknown,
  options: AttemptOptions = {},
): Promise<AttemptOutcome<unknown> | AttemptOutcome<unknown>[]> {
  checkOptions(options, 'runProcessor', attemptOptions);
  checkCodecOption(options.codec);
  checkMiddleware(options.middleware);
  checkStepOptions(options);
  checkInteger(options.finishWithinMs, 'finishWithinMs', 1, Number.MAX_SAFE_INTEGER);
  checkedLabels(options.labels ?? {});
  if (isTask(processor)) return runTask(processor, args, options);
  if (typeof processor === 'object' && processor !== null && 'file' in processor && !isManaged(processor)) {
    throw invalid("runProcessor doesn't load files: import the processor, and pass it");
  }
  if (isBatch(processor)) {
    const batch = batchOf(options.processor ?? 'runProcessor', processor);
    return runBatch(
      batch,
      itemsOf(args, batch.settings).map((item) => ({ args: item, options })),
      options,
    );
  }
  const defaults = stepDefaultsOf(options, processor);
  if (!isManaged(processor))
    return runAttempt(withStepDefaults(defaults, callable('runProcessor', processor)), args, options);
  const handle = checkManaged('runProcessor', processor);
  await processor.start?.();
  try {
    return await runAttempt(withStepDefaults(defaults, handle), args, options);
  } finally {
    await processor.close?.();
  }
}

async function runTask(
  task: DeclaredTask,
  args: unknown,
  given: AttemptOptions,
): Promise<AttemptOutcome<unknown> | AttemptOutcome<unknown>[]> {
  const processor = inlineFormOf(task);
  const runs: TestItem[] = [];
  for (const item of isBatch(processor) ? itemsOf(args, processor.batch) : [args]) {
    const work = await submissionOf(task, item, { labels: given.labels }, given.codec ?? testJson);
    runSubmit(0, work, undefined, given.codec);
    const { key, labels, finishWithinMs, timeoutMs = 0, retry: { attemptsMax = attemptsDefault } = {} } = work;
    const options = {
      app: task.app,
      processor: task.name,
      key,
      timeoutMs,
      finishWithinMs,
      attemptsMax,
      ...given,
      labels,
    };
    runs.push({ args: work.arguments, options });
  }
  const { start, close } = partsOf(task).processor as TaskRunOptions;
  await start?.();
  try {
    if (isBatch(processor)) return await runBatch(batchOf(task.name, processor), runs, given);
    return await runProcessor(processor as BytesProcessor, runs[0]!.args as Uint8Array, runs[0]!.options);
  } finally {
    await close?.();
  }
}

interface TestItem {
  readonly args: unknown;
  readonly options: AttemptOptions;
}

function itemsOf(items: unknown, { size }: BatchSettings): unknown[] {
  if (Array.isArray(items) && items.length <= size) return items;
  const got = Array.isArray(items) ? `${items.length} items` : shown(items);
  throw invalid(`runProcessor got ${got} for a batch processor: give a list of at most ${size} items`);
}

async function runBatch(
  { settings, single }: ReturnType<typeof batchOf>,
  items: readonly TestItem[],
  { codec = testJson, runId = '0:1' }: AttemptOptions,
): Promise<AttemptOutcome<unknown>[]> {
  const { shard, run } = parseRunId(runId);
  const runs = items.map(({ args, options }, index) =>
    TestRun.create(single, encodePayload(args, 'the arguments', codec), {
      ...options,
      runId: formatRunId(shard, run + index),
    }),
  );
  const batch = new LeaseBatch<HeldLease>();
  const uses = checkedUses(settings.uses ?? {});
  const payments = runs.map(({ journal }) => journal.payments);
  if (uses.length > 0) batch.payment = memoryBatchPayment(uses, payments);
  // This lease holds up the call until all runs have started.
  const last = new HeldLease(0, 0);
  batch.leases.add(last);
  const endings = runs.map((each) => Object.assign(each, { batch }).finish());
  batch.leave(last);
  return (await Promise.all(endings)).map((ending, i) => ({ ...outcomeOf(ending!, codec), ...paymentsOf(runs[i]!) }));
}

async function runAttempt(
  processor: Processor,
  args: unknown,
  options: AttemptOptions,
): Promise<AttemptOutcome<unknown>> {
  const { codec = testJson } = options;
  const run = TestRun.create(processor, encodePayload(args, 'the arguments', codec), options);
  for (const [index, { name, value, afterMs = 0 }] of (options.signals ?? []).entries()) {
    const bytes = encodePayload(value, `the contents of signal ${shown(name)}`, codec);
    run.journal.signal(name, { value: bytes, isBytes: isBytes(value), isEncoded: !isBytes(value) }, afterMs, index);
  }
  const ending = await run.finish();
  if (ending === undefined) {
    const remedy = 'give the wait a timeoutMs, or pass the signal in the option signals';
    throw invalid(`the processor would wait forever for ${run.journal.endlessWaits}: ${remedy}`);
  }
  const steps = stepsOf(run.journal, ending.report, codec);
  return {
    ...outcomeOf(ending, codec),
    ...(steps.length === 0 ? {} : { steps }),
    ...(ending.isUndoIncomplete !== undefined && { isUndoIncomplete: ending.isUndoIncomplete }),
    ...paymentsOf(run),
    ...mailboxOf(run, ending.report, codec),
  };
}

function mailboxOf({ journal, restarts }: TestRun, { signalsRead }: Report, codec: PayloadCodec): MailboxOutcome {
  const decoded = ({ value, isBytes }: Step): unknown => (isBytes ? value : resultValue(value!, codec));
  const { status } = journal.mailbox;
  const replies = journal.mailbox.replies.map(({ signal: { index, name }, reply }) => {
    return { signal: index, name, value: decoded(reply) };
  });
  const unreadSignals = journal.unreadSignals(signalsRead);
  return {
    ...(status && { status: decoded(status) }),
    ...(replies.length > 0 && { replies }),
    ...(unreadSignals > 0 && { unreadSignals }),
    ...(restarts > 0 && { restarts }),
  };
}

function paymentsOf({ journal: { payments } }: TestRun): { readonly payments?: readonly TestPayment[] } {
  return payments.made.length === 0 ? {} : { payments: payments.made };
}

function checkStepOptions({ signals = [], children = {} }: AttemptOptions): void {
  if (!Array.isArray(signals)) throw invalid(`signals is ${shown(signals)}: give an array of { name, value }`);
  for (const signal of signals) {
    checkOptions(signal, 'a signal', signalNames);
    if (typeof signal.name !== 'string') throw invalid(`a signal's name is ${shown(signal.name)}: give a text`);
    checkInteger(signal.afterMs, 'afterMs', 0, Number.MAX_SAFE_INTEGER);
  }
  if (typeof children !== 'object' || children === null || Array.isArray(children)) {
    throw invalid(`children is ${shown(children)}: give an object with a function or a result for each processor`);
  }
}

function stepsOf({ entries }: MemoryJournal, { outcome }: Report, codec: PayloadCodec | undefined): RunStep[] {
  const stored = entries.map((entry) => taskd.StepEntry.create({ ...entry, step: taskd.Step.create(entry.step) }));
  const isOver = outcome === taskd.Outcome.OUTCOME_SUCCEEDED || outcome === taskd.Outcome.OUTCOME_CANCELLED;
  return stepList(stored, isOver).map(({ step, outcome }) => {
    const value = outcome && resultValue(outcome.value, codec);
    return value === undefined ? step : { ...step, value };
  });
}

function outcomeOf({ report, error }: Ending, codec: PayloadCodec | undefined): AttemptOutcome<unknown> {
  if (report.result != null) return { outcome: 'succeeded', value: resultValue(report.result, codec) };
  if (report.outcome === taskd.Outcome.OUTCOME_CANCELLED) return { outcome: 'cancelled', error };
  if (report.outcome === taskd.Outcome.OUTCOME_TIMED_OUT) return { outcome: 'timed-out', error };
  const throttle = throttleOf(report);
  if (throttle !== undefined) return { outcome: 'throttled', error, ...throttle };
  const retryAfterMs = report.retryAfterMs ?? undefined;
  return { outcome: 'failed', error, isRetryable: report.nonRetryable !== true, retryAfterMs };
}
