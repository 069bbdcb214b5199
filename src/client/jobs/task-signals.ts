/** Sends signals to the flows of tasks: `client.signal` and `client.ask`. */

import { invalid } from '../../base/errors.js';
import { checkOptions } from '../../base/options.js';
import {
  checkTask,
  type DeclaredTask,
  encodeArguments,
  partsOf,
  submissionOf,
  type TaskRunId,
} from '../../model/declared-task.js';
import type { SentSignal } from '../../model/generated/answers/outcomes.js';
import type { Submission } from '../../model/job-definition.js';
import type { PayloadFormat } from '../../model/payload.js';
import { signalPayload } from '../../model/task-signals.js';
import type { Decoding, KnownClasses } from './known-classes.js';
import {
  type ReplyOptions,
  replyNames,
  type SignalMessage,
  type TaskSignalOptions,
  taskSignalNames,
} from './signal-message.js';
import type { Signals } from './signals.js';

export type { SentSignal } from '../../model/generated/answers/outcomes.js';

/** The parameters that follow the name of a signal. Its value is optional if it may be undefined. */
export type SignalArguments<V, Options> = undefined extends V
  ? [value?: NoInfer<V>, options?: Options]
  : [value: NoInfer<V>, options?: Options];

const askNames = { ...taskSignalNames, ...replyNames };

/** @internal */
export class TaskSignals {
  readonly #signals: Signals;
  readonly #format: PayloadFormat;
  readonly #classes: KnownClasses;

  constructor(signals: Signals, { format, classes }: Required<Decoding>) {
    this.#classes = classes;
    this.#signals = signals;
    this.#format = format;
  }

  async signal(
    task: DeclaredTask,
    args: unknown,
    name: string,
    value: unknown,
    options: TaskSignalOptions = {},
  ): Promise<SentSignal> {
    checkTask(task, 'client.signal', "to signal by a run's id or key, use client.runs.signal");
    checkOptions(options, 'client.signal', taskSignalNames);
    const message = this.#message(task, args, name, value, options);
    const { id, isDuplicate } = await this.#signals.sender.deliver(message, { isRoutine: true });
    return { id: id as TaskRunId<unknown>, isDuplicate };
  }

  async ask(
    task: DeclaredTask,
    args: unknown,
    name: string,
    value: unknown,
    options: TaskSignalOptions & ReplyOptions = {},
  ): Promise<unknown> {
    checkTask(task, 'client.ask', "to ask by a run's id or key, use client.runs.ask");
    checkOptions(options, 'client.ask', askNames);
    return this.#signals.ask(() => this.#message(task, args, name, value, options), options, task);
  }

  /** Reads all its arguments before it waits for a schema. */
  async #message(
    task: DeclaredTask,
    args: unknown,
    name: string,
    value: unknown,
    { about, idempotencyKey, traceparent }: TaskSignalOptions,
  ): Promise<SignalMessage> {
    const noKey = (problem: string, remedy: string): Error =>
      invalid(`task "${task.name}" ${problem}, so a signal can't find its run: ${remedy}`);
    if (partsOf(task).submission['idempotencyKey'] === undefined) {
      throw noKey(
        'has no idempotencyKey',
        "declare one, or give the run's id to client.runs.signal or client.runs.ask",
      );
    }
    this.#classes.add(task);
    const [payload, submit] = await Promise.all([
      promised(() => signalPayload(task, name, value, this.#format)),
      promised(() => encodedSubmission(task, args, this.#format)),
    ]);
    if (submit.idempotencyKey === undefined) {
      throw noKey('has no idempotencyKey for these arguments', 'let its function return a key for them');
    }
    const target = { app: task.app, idempotencyKey: submit.idempotencyKey };
    return this.#signals.message(target, name, payload, { about, idempotencyKey, traceparent, submit });
  }
}

/** Turns a throw into a rejection, so that `Promise.all` handles the rejection of the other check too. */
const promised = async <V>(make: () => V | Promise<V>): Promise<V> => make();

/** Without a schema, a submission still has the caller's arguments, which may change while the signal waits. */
function encodedSubmission(
  task: DeclaredTask,
  args: unknown,
  format?: PayloadFormat,
): Submission | Promise<Submission> {
  const submission = submissionOf(task, args, undefined, format);
  if (submission instanceof Promise || submission.arguments !== args) return submission;
  return { ...submission, arguments: encodeArguments(task, args, format) };
}
