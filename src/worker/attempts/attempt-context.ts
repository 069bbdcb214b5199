import { copyTraps, SignalContext } from '../../base/signal-context.js';
import { describeThrown } from '../../base/thrown.js';
import type { Labels } from '../../model/labels.js';
import { logLineBytesMax } from '../../model/run-log-limits.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { emit } from '../output/emitter.js';
import type { ProcessorContext, RunContext } from '../processors/processor.js';

import type { Attempt } from './attempt.js';

const noLabels: Labels = Object.freeze({});

/**
 * The context passed to a processor. It can be copied and destructured. The functions for steps are getters, so that a
 * run without steps doesn't create them.
 */
export class AttemptContext extends SignalContext implements ProcessorContext {
  // Without `declare`, each field would first be set to undefined, for every run.
  declare readonly runId: string;
  declare readonly job: string;
  declare readonly attempt: number;
  declare readonly leaseToken: number;
  declare readonly dueMs: number;
  declare readonly createdMs: number;
  declare readonly processor: string;
  declare readonly app: string;
  declare readonly deadline: number | undefined;
  declare readonly traceparent: string;
  declare readonly key: RunContext['key'];
  declare readonly labels: Labels;
  declare readonly fireMs: RunContext['fireMs'];
  declare readonly part: RunContext['part'];
  declare readonly parts: RunContext['parts'];
  declare readonly caller: RunContext['caller'];
  declare readonly after: RunContext['after'];
  declare step: ProcessorContext['step'];
  declare sleep: ProcessorContext['sleep'];
  declare waitFor: ProcessorContext['waitFor'];
  declare call: ProcessorContext['call'];
  declare patched: ProcessorContext['patched'];
  declare defer: ProcessorContext['defer'];
  declare emit: ProcessorContext['emit'];
  readonly #source: Attempt;

  constructor(source: Attempt) {
    super(source);
    const { related } = source;
    this.#source = source;
    this.runId = source.runId;
    this.job = source.job;
    this.attempt = source.attempt;
    this.leaseToken = source.token;
    this.dueMs = source.dueMs;
    // Schedulers of the first release don't send `createdMs`.
    this.createdMs = source.createdMs || source.dueMs;
    this.processor = source.processorName;
    this.app = source.app;
    this.deadline = source.deadline;
    this.traceparent = source.traceparent;
    this.key = related.key;
    this.labels = related.labels ?? noLabels;
    this.fireMs = related.fireMs;
    this.part = related.part;
    this.parts = related.parts;
    this.caller = related.caller;
    this.after = related.after;
  }

  /**
   * Returns the attempt that `context` belongs to. Only taskd's built-in processors may call this. It doesn't work on
   * a copy of a context, and built-in processors always get the original.
   */
  static attemptOf(context: RunContext): Attempt {
    return (context as AttemptContext).taskdAttempt;
  }

  /** Unlike a private field, a getter can be read through the view that `copyable` returns. */
  get taskdAttempt(): Attempt {
    return this.#source;
  }

  readonly log: RunContext['log'] = (...values) =>
    this.#source.log({ source: taskd.LogSource.LOG_SOURCE_LOG, text: values.map(textOf).join(' '), timeMs: 0 });

  readonly progress: RunContext['progress'] = (done, text = '') => {
    const progress = Math.min(1, Math.max(0, Number(done) || 0));
    const note = progress === done ? '' : `(progress must be from 0 to 1, but is ${textOf(done)}) `;
    this.#source.log({ source: taskd.LogSource.LOG_SOURCE_PROGRESS, text: `${note}${textOf(text)}`, progress });
  };
}

const functionNames = ['step', 'sleep', 'waitFor', 'call', 'patched', 'defer', 'emit'] as const;
for (const kind of functionNames) {
  Object.defineProperty(AttemptContext.prototype, kind, {
    configurable: true,
    get(this: AttemptContext) {
      const attempt = this.taskdAttempt;
      if (kind === 'defer') return (fn: unknown) => attempt.defer(fn);
      if (kind === 'emit') return (value: unknown) => emit(attempt, value);
      return (name: string, second: unknown, third: unknown) => attempt.flow.ask(kind, name, second, third);
    },
    // Users' code may assign its own value to the name.
    set(value: unknown) {
      Object.defineProperty(this, kind, { value, writable: true, enumerable: true, configurable: true });
    },
  });
}

export const contextTraps: ProxyHandler<SignalContext> = copyTraps(AttemptContext.prototype, functionNames);

/** Converts a logged value to text. Processors may log any value, such as an error. */
function textOf(value: unknown): string {
  return typeof value === 'string' ? value : describeThrown(value, logLineBytesMax);
}
