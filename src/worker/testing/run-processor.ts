/**
 * Runs a single processor in a unit test, without a server or a worker. This file prepares its runs.
 * test-cluster.ts then executes it under the scheduler's core, so a real run's rules and limits apply.
 */

import { invalid } from '../../base/errors.js';
import { shown } from '../../base/options.js';
import { inMs } from '../../base/time-options.js';
import type { BatchSettings } from '../../model/batches.js';
import { checkedUses } from '../../model/budgets.js';
import { type DeclaredTask, submissionOf, type TaskArguments } from '../../model/declared-task.js';
import { formatIn, type PayloadCodec } from '../../model/payload.js';
import type { ResultValue } from '../../model/tasks.js';
import type {
  BatchProcessor,
  BytesProcessor,
  Declaring,
  FileProcessor,
  FlowProcessor,
  JsonProcessor,
  ManagedProcessor,
  SchemaProcessor,
} from '../processors/processor.js';
import { codeOf, type TaskCode } from '../processors/task-code.js';
import type { BatchTask } from '../task.js';
import { type AttemptOptions, type CheckedOptions, checkedAttemptOptions } from './attempt-options.js';
import type { AttemptOutcome } from './attempt-outcome.js';
import { outcomeOf } from './run-ends.js';
import { testRunOf } from './run-handle.js';
import { TestCluster } from './test-cluster.js';
import { itemOf, ownProcessor, type TestItem } from './tested-run.js';

type AnyProcessor<A, R, O> =
  | Declaring<JsonProcessor<A, R> | ManagedProcessor<A, R> | FileProcessor | BytesProcessor<R>, 'bytes' | 'batch'>
  | SchemaProcessor<A, O, R>
  | FlowProcessor<O, R>
  // For a value of the type `ProcessorOf`, which may be any kind of processor.
  | { readonly batch: BatchSettings; readonly bytes?: undefined };

/**
 * Runs one attempt of `processor`, or with `retries`, all that it needs. Pass `args` as you would when submitting a run. Resolves with the outcome, even if the
 * processor throws. Rejects if a client would refuse to submit these arguments. For a `ManagedProcessor`, calls its
 * `start` method before the attempt, and its `close` method afterwards.
 *
 * Sleeps, timeouts of waits, and delays between the tries of a step pass at once, in the order of a virtual clock.
 * `Date.now()` doesn't follow that clock. As in a real run, the processor is executed again from its first line after a
 * wait (the first 100 times), and after a cancel if it has stored steps. Rejects with INVALID if a wait can never end,
 * or if `children` lacks a processor that is called. The run goes on through up to 10,000 restarts and 1,000 throttles.
 *
 * Steps and calls with `undo` are undone after a cancel, after `finishWithinMs`, and after a failure for good: one that is
 * not retryable, or that of the last attempt. So pass `attemptsMax: 1` to see what any error undoes.
 *
 * Without the option `budgets`, nothing with `uses` waits: each budget exists and has room.
 *
 * For a `BatchProcessor` or a task with `batch`, pass the items of one batch as a list. You get a list with the
 * outcome of each. Their runs have consecutive ids, and share the other options.
 *
 * A task gives the options its app, name, key, labels, attempts and time limits. It runs in this thread, whatever its `runIn`.
 */
export function runProcessor<A, R, O, L = never>(
  task: BatchTask<A, R, O, L>,
  items: readonly NoInfer<A>[],
  options?: AttemptOptions,
): Promise<AttemptOutcome<ResultValue<R, unknown, L>>[]>;
export function runProcessor<A, R>(
  processor: BatchProcessor<A, R>,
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
// The compiler reports only why the last overload fails. So it takes processors too, and blames what follows them.
export function runProcessor<A, R, O = unknown, L = never>(
  task: DeclaredTask<A, R, unknown, L> | AnyProcessor<A, R, O>,
  ...rest: TaskArguments<A, AttemptOptions>
): Promise<AttemptOutcome<ResultValue<R, unknown, L>>>;
export async function runProcessor(
  // biome-ignore lint/suspicious/noExplicitAny: as in `JsonProcessor`
  processor: AnyProcessor<any, unknown, any> | DeclaredTask,
  args?: unknown,
  given: AttemptOptions = {},
): Promise<AttemptOutcome<unknown> | AttemptOutcome<unknown>[]> {
  const options = checkedAttemptOptions(given);
  const code = codeOf(options.processor ?? ownProcessor, processor);
  if (code.run === undefined) throw invalid("runProcessor doesn't load files: import the processor, and pass it");
  const items: TestItem[] = [];
  for (const each of code.batch ? itemsOf(args, code.batch) : [args]) {
    items.push(code.task ? await itemOfTask(code.task, each, options) : { args: each, options });
  }
  if (code.start !== undefined) await code.start();
  try {
    return await (code.batch ? runBatch(code, items, options) : runAttempt(code, items[0]!));
  } finally {
    await code.close?.();
  }
}

async function itemOfTask(task: DeclaredTask, args: unknown, given: CheckedOptions): Promise<TestItem> {
  const work = await submissionOf(task, args, { labels: given.labels }, formatIn(given));
  return itemOf(work, { app: task.app, processor: task.name, ...given });
}

function itemsOf(items: unknown, { size }: BatchSettings): unknown[] {
  if (Array.isArray(items) && items.length <= size) return items;
  const got = Array.isArray(items) ? `${items.length} items` : shown(items);
  throw invalid(`runProcessor got ${got} for a batch processor: give a list of at most ${size} items`);
}

async function runBatch(
  code: TaskCode,
  items: readonly TestItem[],
  options: CheckedOptions,
): Promise<AttemptOutcome<unknown>[]> {
  if (options.drive !== undefined) throw invalid('drive acts on one run, so it is not for a batch: leave it out');
  const cluster = new TestCluster({ ...options, signals: [] }, inMs(code.batch));
  const batch = { uses: checkedUses(code.batch!.uses ?? {}) };
  await cluster.finish(items.map((item) => ({ ...item, code, batch })));
  return cluster.runs.own.map((run) => outcomeOf(cluster, run));
}

async function runAttempt(code: TaskCode, item: TestItem): Promise<AttemptOutcome<unknown>> {
  const cluster = new TestCluster(item.options);
  const { drive } = item.options;
  await cluster.finish([{ ...item, code }], drive && ((run) => drive(testRunOf(cluster, run))));
  return outcomeOf(cluster, cluster.runs.own[0]!);
}
