/** What a unit test knows of a run beside the scheduler's state: its code, its options, and what its attempts have thrown. */

import { invalid } from '../../base/errors.js';
import { inMs } from '../../base/time-options.js';
import { formatOf, isTask } from '../../model/declared-task.js';
import { runSubmit, type Submission } from '../../model/job-definition.js';
import { encodePayload, formatIn, type PayloadFormat } from '../../model/payload.js';
import { attemptsDefault } from '../../model/retry-defaults.js';
import { catalogue, periodMsMax } from '../../model/setting-catalogue.js';
import { classesIn } from '../../model/values/classes.js';
import { taskd } from '../../net/wire/generated/messages.js';
import type { Attempt } from '../attempts/attempt.js';
import { type Report, throttleOf } from '../attempts/report.js';
import { inlineProcessor } from '../processors/inline-processor.js';
import type { Processor } from '../processors/processor.js';
import { stepDefaultsOf } from '../processors/step-defaults.js';
import { codeOf, type TaskCode } from '../processors/task-code.js';
import type { Step, Uses } from '../steps/journal-link.js';
import { hasRetries } from './attempt-options.js';
import { testAppId } from './memory-shard.js';
import type { TestOptions } from './remote-worker.js';
import { PaymentRecord } from './test-payments.js';

/** The name under which the scheduler knows the processor of the test's own runs. */
export const ownProcessor = 'runProcessor';

/** A run that restarts or is throttled for ever must not hang its test. */
const restartsMax = 10_000;
const throttlesMax = 1_000;

/** A run that `runProcessor` submits. */
export interface TestItem {
  readonly args: unknown;
  readonly options: TestOptions;
  /** For a task: what a client would submit. */
  readonly ofTask?: taskd.RunSubmit.$Properties;
}

/** Gives the options the settings of what a client would submit. */
export function itemOf(work: Submission, given: TestOptions): TestItem {
  const { key, labels, finishWithinMs, timeoutMs = 0, retry: { attemptsMax = attemptsDefault } = {} } = inMs(work);
  const options = { key, timeoutMs, finishWithinMs, attemptsMax, ...given, labels };
  return { args: work.arguments, options, ofTask: runSubmit(0, work, undefined, formatIn(given)) };
}

export interface TestWork extends TestItem {
  readonly code: TaskCode;
  /** For a batch processor. Runs with the same object that start together are one batch. */
  readonly batch?: { readonly uses: Uses } | undefined;
}

/** How an execution has ended. `error` is what the processor threw. */
export interface Ending {
  readonly report: Report;
  readonly error?: unknown;
  /** The lease token of the execution. Absent if the scheduler has ended the run. */
  readonly token?: number;
}

/** One object serves a run, its replays, and the runs that its signals start. */
export class TestedRun {
  readonly work: TestWork;
  readonly processor: Processor;
  /** The idempotency key of one of the test's own runs. Undefined for a child. */
  readonly key: string | undefined;
  readonly payments: PaymentRecord = new PaymentRecord();
  /** `signal` is the offset of the signal's record. */
  readonly replies: { readonly signal: number; readonly reply: Step }[] = [];
  /** By run: how its latest attempt has ended. Suspensions and undoings don't count. */
  readonly endings: Map<number, Ending> = new Map();
  /** The failure or throttle that is the test's outcome, although the run could go on. */
  halt: Ending | undefined;
  suspensions = 0;
  /** True once an execution has stayed for `workMsMax`. */
  hasEndlessWork = false;
  #throttles = 0;
  #restarts = 0;

  constructor(work: TestWork, key?: string) {
    this.work = work;
    const { processor: name = ownProcessor, remote } = work.options;
    const shared = { ...work.options, classes: classesIn(work.options.classes) };
    this.processor = remote?.processorOf(name) ?? inlineProcessor(name, work.code, shared);
    this.key = key;
  }

  /** Throws INVALID if `options.children` lacks the call's processor. A remote worker finds that out itself. */
  static childOf(caller: TestedRun, call: Step, timeoutMs: number): TestedRun {
    const { children = {}, codec, classes, middleware = [], app = 'test', remote } = caller.work.options;
    const { processor: name } = call.child as taskd.RunSubmit;
    if (!Object.hasOwn(children, name) && remote === undefined) {
      throw invalid(`the processor calls "${name}": pass that processor or its result, as in children: { ${name}: … }`);
    }
    const given = children[name];
    const isCode = isTask(given) || typeof given === 'function' || typeof Object(given).run === 'function';
    const code = codeOf(name, isCode ? given : () => given);
    const options = {
      ...{ processor: name, app: call.app || app, children, middleware, timeoutMs, remote },
      ...(codec && { codec }),
      ...(classes && { classes }),
      ...stepDefaultsOf(caller.work.options),
    };
    return new TestedRun({ code, args: undefined, options, batch: code.batch && { uses: [] } });
  }

  get format(): PayloadFormat {
    const { code, options } = this.work;
    return code.task ? formatOf(code.task, formatIn(options)) : formatIn(options);
  }

  get isChild(): boolean {
    return this.key === undefined;
  }

  /** Call this when an execution has ended. Throws INVALID if the run seems to go on for ever. */
  note(run: number, ending: Ending, { flow }: Attempt): void {
    const { outcome } = ending.report;
    if (outcome !== taskd.Outcome.OUTCOME_SUSPENDED && !flow.start.isUndoing) this.endings.set(run, ending);
    if (outcome === taskd.Outcome.OUTCOME_RESTARTED && ++this.#restarts > restartsMax)
      throw invalid(
        `the processor has restarted ${restartsMax} times: give it arguments or a signal with which it ends`,
      );
    if (throttleOf(ending.report) !== undefined && ++this.#throttles > throttlesMax)
      throw invalid(
        `the processor was throttled ${throttlesMax} times: let the service that it calls answer in the end`,
      );
  }

  /** Each submission gets a run that is due at once, whatever the task's `delayMs`, `debounce` and `overlap`. */
  submission(args: unknown): taskd.RunSubmit.$Properties {
    const { options, batch, ofTask = {} } = this.work;
    const { labels = {}, finishWithinMs, attempt = 1, attemptsMax = attemptsDefault } = options;
    // The scheduler must know which attempt of an item is the last. Any other run may restart, and then needs all attempts.
    const attemptsLeft = Math.max(1, batch ? attemptsMax - attempt + 1 : attemptsMax);
    const submit = runSubmit(testAppId, {
      ...{ processor: ownProcessor, labels },
      ...(this.key !== undefined && { idempotencyKey: this.key, idempotencyMs: 0 }),
      retry: { attemptsMax: Math.min(attemptsLeft, catalogue.attemptsMax.max!) },
      ...(finishWithinMs && { finishWithinMs: Math.min(finishWithinMs, periodMsMax) }),
    });
    const own = new taskd.RunPolicy(submit.policy ?? {});
    const policy = { ...ofTask.policy, labels: own.labels, finishWithinMs: own.finishWithinMs, overlap: null };
    // Keys take turns, which would change the order of a batch's items.
    if (!hasRetries(options)) policy.key = '';
    return {
      ...{ ...submit, policy, priority: ofTask.priority ?? 0 },
      retry: { ...submit.retry, delaysMs: ofTask.retry?.delaysMs ?? [] },
      arguments: encodePayload(args, 'the arguments', this.format),
    };
  }
}
