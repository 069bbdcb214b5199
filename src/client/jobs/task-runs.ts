/** Submits the runs of tasks, through `Runs`. */

import { type AbortOptions, abortable } from '../../base/abortable.js';
import { ErrorCode, invalid, TaskdError } from '../../base/errors.js';
import { shown } from '../../base/options.js';
import { shareErrorClass } from '../../base/package-copies.js';
import type { Schedulers } from '../../link/schedulers.js';
import { copiedError } from '../../model/copied-error.js';
import {
  checkSubmitOptions,
  checkTask,
  type DeclaredTask,
  partsOf,
  submissionOf,
  submitNames,
  type TaskSubmitOptions,
} from '../../model/declared-task.js';
import type { Submission } from '../../model/job-definition.js';
import { isJson, type PayloadFormat } from '../../model/payload.js';
import type { Submitted, UnsuccessfulRun } from '../../model/run.js';
import { errorCopies } from '../../model/run.js';
import { noClasses } from '../../model/values/classes.js';
import type { Decoding, KnownClasses } from './known-classes.js';
import type { Runs } from './runs.js';
import { checkManyRuns } from './submit-many.js';
import { allStored, type Outcome, outcomesOf } from './submit-outcomes.js';

/** `client.run` rejects with this error if the run ends without a result. */
export class RunFailed extends Error {
  override readonly name = 'RunFailed';
  /** The run, with its `state` and its `error`. */
  readonly run: UnsuccessfulRun;

  /**
   * For a dead letter whose task has thrown: a copy of that error, like the `cause` of `StepFailed`. Undefined if the run is
   * only in the history.
   */
  declare readonly cause?: Error;

  constructor(run: UnsuccessfulRun, cause?: Error) {
    super(
      `run ${run.id} of "${run.processor}" has ended as ${run.state}${run.error && `: ${run.error}`}`,
      cause && { cause },
    );
    this.run = run;
  }
}
shareErrorClass('RunFailed', RunFailed);

const abortableNames = { ...submitNames, signal: true } as const;

/** @internal */
export class TaskRuns {
  readonly #runs: Runs;
  readonly #schedulers: Schedulers;
  readonly #format: PayloadFormat;
  readonly #classes: KnownClasses;
  /** Resolves when the last call that waits for a schema has passed its runs on. Undefined if none waits. */
  #line: Promise<unknown> | undefined;

  constructor(runs: Runs, schedulers: Schedulers, { format, classes }: Required<Decoding>) {
    this.#classes = classes;
    this.#runs = runs;
    this.#schedulers = schedulers;
    this.#format = format;
  }

  submit(task: DeclaredTask, args: unknown, options: TaskSubmitOptions | undefined): Promise<Submitted> {
    try {
      checkTask(task, 'client.submit', 'to submit by name, use client.runs.submit');
      checkSubmitOptions(options, 'client.submit');
      return this.#submit(task, args, options);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  #submit(task: DeclaredTask, args: unknown, options: TaskSubmitOptions | undefined): Promise<Submitted> {
    this.#classes.add(task);
    const submission = submissionOf(task, args, options, this.#format);
    return this.#inOrder(submission, (checked) => this.#runs.submit(task.app, checked));
  }

  async run(task: DeclaredTask, args: unknown, options?: TaskSubmitOptions & AbortOptions): Promise<unknown> {
    checkTask(task, 'client.run', 'to submit by name, use client.runs.submit and client.runs.result');
    checkSubmitOptions(options, 'client.run', abortableNames);
    const signal = options?.signal;
    const { id, isDuplicate } = await (signal === undefined
      ? this.#submit(task, args, options)
      : abortable(signal, () => this.#submit(task, args, options)));
    const run = await this.#runs.result(id, signal && { signal });
    // The scheduler doesn't know the processor of a key that was taken under older replay rules.
    if (
      isDuplicate &&
      run.processor !== task.name &&
      run.processor !== partsOf(task).submission['summary'] &&
      run.processor !== options?.summary
    ) {
      const problem = `"${task.name}" was not run, because run ${id} of "${run.processor}" has its idempotency key`;
      throw new TaskdError(ErrorCode.CONFLICT, `${problem}: put the task's name into the key`);
    }
    if (run.state === 'SUCCEEDED') return run.value;
    const classes = noClasses.with(partsOf(task).classes).with(isJson(this.#format) ? this.#format : undefined);
    throw new RunFailed(run, copiedError(errorCopies.get(run) ?? '', run.error, classes));
  }

  async submitMany(
    task: DeclaredTask,
    list: readonly unknown[],
    options: TaskSubmitOptions & AbortOptions = {},
  ): Promise<Outcome[]> {
    checkTask(task, 'client.submitMany', 'to submit by name, use client.runs.submitMany');
    checkSubmitOptions(options, 'client.submitMany', abortableNames);
    if (!Array.isArray(list))
      throw invalid(`client.submitMany got ${shown(list)}: give an array with the arguments of each run`);
    checkManyRuns(list.length);
    this.#classes.add(task);
    const { signal } = options;
    const refusals = new Map<number, Outcome>();
    const refuse = (index: number, reason: unknown): undefined =>
      void refusals.set(index, { status: 'rejected', reason });
    const made = Array.from(list, (args, index) => {
      try {
        const submission = submissionOf(task, args, options, this.#format);
        return submission instanceof Promise ? submission.catch((error) => refuse(index, error)) : submission;
      } catch (error) {
        return refuse(index, error);
      }
    });
    const all = made.some((each) => each instanceof Promise) ? Promise.all(made) : (made as (Submission | undefined)[]);
    const sent = await this.#inOrder(all, (checked) => {
      const valid = checked.filter((each) => each !== undefined);
      return outcomesOf(this.#runs.submitMany(task.app, valid, { signal }));
    });
    let next = 0;
    return allStored(made.map((_, index) => refusals.get(index) ?? sent[next++]!));
  }

  /** Calls `send` in the order of the calls, also if a schema is asynchronous. Runs with a key depend on that order. */
  #inOrder<S, R>(checked: S | Promise<S>, send: (checked: S) => Promise<R>): Promise<R> {
    if (this.#line === undefined && !(checked instanceof Promise)) return send(checked);
    const sending = Promise.allSettled([checked, this.#line]).then(([own]) => {
      if (this.#line === sending) this.#line = undefined;
      return [own.status === 'fulfilled' ? send(own.value) : Promise.reject(own.reason)] as const;
    });
    this.#line = sending;
    return this.#schedulers.command(sending.then(([sent]) => sent));
  }
}
