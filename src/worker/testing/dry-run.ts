/** Executes a processor on the copy of a run, until it is clear whether the code fits that run. */
import { errorLine } from '../../base/error-text.js';
import type { PastCheck } from '../../model/past-check.js';
import type { Timer } from '../../runtime/clock.js';
import { type Attempt, AttemptContext } from '../attempts/attempt.js';
import { failureReport } from '../attempts/report.js';
import type { Middleware } from '../processors/middleware.js';
import type { Processor, TaskContext } from '../processors/processor.js';
import type { JournalLink, PaymentLink, StepHost } from '../steps/journal-link.js';
import { busyStayMs, lingerLimitMs } from '../steps/linger.js';
import type { RunCopy } from '../steps/run-copy.js';

type End = { readonly mismatch: PastCheck['mismatch'] | undefined; readonly error?: string | undefined } | undefined;

const timeMsMax = 10_000;

const ignore = (): void => {};
const freePayments: PaymentLink = {
  ...{ begin: ignore, end: ignore, withdraw: ignore },
  ...{ pay: async () => ({}), paid: async () => undefined, correct: async () => undefined },
};

export class DryRun {
  static readonly #ofAttempt = new WeakMap<Attempt, DryRun>();

  /** Replaces the function of each step. The processor must have it as its outermost middleware. */
  static readonly middleware: Middleware = (_, context, next) => {
    const run = DryRun.#ofAttempt.get(AttemptContext.attemptOf(context))!;
    const { step } = context;
    const replaced: TaskContext['step'] = (name, _work, options) =>
      step(name, () => run.#reachedWork(), options as never);
    Object.assign(context, { step: replaced });
    return next();
  };

  readonly #attempt: Attempt;
  readonly #copy: RunCopy;
  readonly #host: Pick<StepHost<Attempt>, 'clock' | 'format'>;
  readonly #timers: Timer[] = [];
  #finish: (end: End) => void = ignore;
  #onWait: () => void = ignore;

  constructor(copy: RunCopy, processor: Processor, host: Pick<StepHost<Attempt>, 'clock' | 'format'>) {
    const attempt = (this.#attempt = copy.attempt(processor));
    this.#copy = copy;
    this.#host = host;
    DryRun.#ofAttempt.set(attempt, this);
    const link: JournalLink = {
      store: (steps) => copy.store(steps),
      storeDefaults: async () => undefined,
      read: (from) => copy.read(from),
      linger: () => this.#onlyWaits(),
      suspend: () => this.#judge(),
      payments: () => freePayments,
    };
    attempt.stepHost = { ...host, linkOf: () => link };
    attempt.outputHost = {
      linkOf: () => ({ add: ignore, flush: async () => ({ roomBytes: Number.MAX_SAFE_INTEGER }) }),
    };
  }

  /** Undefined if the code has come to no end in time. Calls `onWait` if the try only waits for work outside steps. */
  async end(onWait: () => void): Promise<End> {
    this.#onWait = onWait;
    const attempt = this.#attempt;
    const end = await new Promise<End>((finish) => {
      this.#finish = finish;
      this.#timers.push(this.#host.clock.timer(timeMsMax, () => finish(undefined)));
      attempt.execute().then(
        () => this.#judge(),
        (thrown: unknown) => this.#judge(this.#newError(thrown)),
      );
    });
    for (const timer of this.#timers) timer.cancel();
    attempt.stop('lease-lost');
    await attempt.cleanUp();
    return end;
  }

  #judge(error?: string): void {
    this.#finish({ mismatch: this.#attempt.flow.execution?.mismatch, error });
  }

  #newError(thrown: unknown): string | undefined {
    const { error, failedStep } = failureReport(thrown);
    const isRethrown = failedStep != null && this.#attempt.flow.execution?.hasReachedPast === true;
    return this.#copy.isNewError(error ?? '', isRethrown) ? errorLine(error ?? '') : undefined;
  }

  /** Code that only waits must have come to all stored steps too. Otherwise its run is held when it goes on. */
  #onlyWaits(): Promise<void> {
    const { execution, start } = this.#attempt.flow;
    void execution!.fitted();
    return this.#patience(lingerLimitMs(start.length));
  }

  /** As on a worker, work outside steps gets time to come to a missing step. */
  #patience(limitMs: number): Promise<void> {
    if (this.#attempt.flow.execution?.mismatch === undefined) return Promise.resolve();
    this.#onWait();
    return new Promise((resolve) => this.#timers.push(this.#host.clock.timer(limitMs, resolve)));
  }

  /** Stands in for the function of a step. Rejects when the attempt is stopped. */
  #reachedWork(): Promise<never> {
    const { flow, signal } = this.#attempt;
    const { length, busyMs = 0 } = flow.start;
    void this.#patience(lingerLimitMs(length) + busyStayMs(busyMs, undefined, 0)).then(() => this.#judge());
    return new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)));
  }
}
