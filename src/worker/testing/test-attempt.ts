/** Executes one lease of a unit test. It does what `AttemptRunner` and `SessionSteps` do in a worker, but waits less. */

import { ErrorCode } from '../../base/errors.js';
import { encodePayload, type PayloadFormat, ways } from '../../model/payload.js';
import { attemptsDefault } from '../../model/retry-defaults.js';
import { taskd } from '../../net/wire/generated/messages.js';
import type { DispatchEffect } from '../../roles/scheduler/core/owner/decisions/effects.js';
import type { Clock, Timer } from '../../runtime/clock.js';
import { Attempt } from '../attempts/attempt.js';
import { mapUpstream } from '../attempts/dispatched-lease.js';
import { failureReport, ReportedFailure, suspensionReport } from '../attempts/report.js';
import type { StopCause } from '../attempts/run-error.js';
import { LeasePhase } from '../lease-core.js';
import { AttemptPayments } from '../payments/attempt-payments.js';
import type { PaymentChannel } from '../payments/payment-channel.js';
import type { JournalLink, PaymentLink, Step, StoreAnswer } from '../steps/journal-link.js';
import { TestJournal, type TestParts } from './test-journal.js';
import type { Ending, TestedRun } from './tested-run.js';

/**
 * How long a processor may take to stop after its signal was aborted. A worker allows more time, but tests should
 * finish quickly.
 */
const stopGraceMs = 1_000;
/** After this many suspensions, waits end within the execution. Otherwise a long loop of waits takes quadratic time. */
const suspensionsMax = 100;
/** How long a remote worker's execution stays for work outside steps. Once that was too short, the run stays less. */
const workMsMax = 3_000;
const workMsMin = 100;
/** Without an answer, the execution would keep a timer, and so the test's process, alive. */
const leaseLost: StoreAnswer = {
  ...{ indexes: [], ids: [], length: 0 },
  refusal: { code: ErrorCode.CONFLICT, message: 'the attempt has lost its lease' },
};

export interface AttemptParts extends TestParts {
  /** The real clock. */
  readonly clock: Clock;
  readonly channel: PaymentChannel;
  ended(attempt: TestAttempt, ending: Ending): void;
  /** See `StepHost.wentOn`. */
  wake(lease: DispatchEffect, busyMs: number, error?: string): void;
  /** Rejects the test's call. */
  fail(error: unknown): void;
}

export class TestAttempt {
  readonly lease: DispatchEffect;
  readonly tested: TestedRun;
  readonly attempt: Attempt;
  readonly journal: TestJournal;
  /** True while the execution only waits, and stays for its news. */
  isLingering = false;
  readonly #parts: AttemptParts;
  readonly #timers: Timer[] = [];
  #payments: AttemptPayments | undefined;
  #stay: Timer | undefined;
  #isEnding = false;
  /** False once the attempt is reported or abandoned. */
  #isOpen = true;

  constructor(parts: AttemptParts, lease: DispatchEffect) {
    this.#parts = parts;
    this.lease = lease;
    this.tested = parts.runs.of(lease.run);
    this.journal = new TestJournal(parts, lease);
    this.attempt = this.#newAttempt();
  }

  start(): void {
    const { attempt } = this;
    const { clock } = this.#parts;
    if (attempt.timeoutMs > 0) {
      attempt.deadline = clock.wallMs() + attempt.timeoutMs;
      this.#timers.push(clock.timer(attempt.timeoutMs, () => this.stop('timed-out')));
    }
    attempt
      .execute()
      .then((value) => attempt.reportOf(value))
      .then(
        (report) => this.#end({ report }),
        (error: unknown) => this.#failed(error),
      );
  }

  stop(cause: StopCause): void {
    if (this.attempt.stopped !== undefined) return;
    this.isLingering = false;
    this.#awaitStop();
    this.attempt.stop(cause);
  }

  /** Ends the attempt without a report. */
  abandon(): void {
    this.#close();
    this.attempt.stop('lease-lost');
    void this.attempt.cleanUp();
  }

  #awaitStop(): void {
    const { attempt } = this;
    const giveUp = (): void => (attempt.flow.delaysUndoing ? this.#awaitStop() : this.#failed(attempt.stopped));
    this.#timers.push(this.#parts.clock.timer(stopGraceMs, giveUp));
  }

  #failed(thrown: unknown): void {
    const report = failureReport(thrown, this.attempt.stopCause, this.attempt.classes);
    void this.#end({ report, error: thrown instanceof ReportedFailure ? thrown.original : thrown });
  }

  async #end(ending: Ending): Promise<void> {
    if (this.#isEnding) return;
    this.#isEnding = true;
    this.isLingering = false;
    this.attempt.batch?.leave(this.attempt);
    await this.attempt.cleanUp();
    if (!this.#isOpen) return;
    this.#payments?.close();
    this.#parts.channel.flush();
    this.#close();
    this.#parts.ended(this, ending);
  }

  #close(): void {
    this.#isOpen = false;
    this.attempt.phase = LeasePhase.FORGOTTEN;
    this.#stay?.cancel();
    for (const timer of this.#timers) timer.cancel();
  }

  #newAttempt(): Attempt {
    const { lease, tested } = this;
    const { shard, runs, clock } = this.#parts;
    const { options } = tested.work;
    const { timeoutMs = 0, processor = 'runProcessor', onLog, onProgress } = options;
    const { dueMs = lease.createdMs, createdMs = dueMs, attemptsMax = attemptsDefault } = options;
    const journal = lease.journal && { ...lease.journal, defaults: shard.defaultsIn(lease.journal) };
    const dispatch = taskd.Dispatch.create({
      ...{ run: lease.run + runs.shift, token: lease.token, processor, job: options.job ?? '', timeoutMs },
      ...{ arguments: shard.argumentsOf(lease), journal, dueMs, createdMs, attemptsMax },
      attempt: lease.attempt + runs.attemptsBefore(lease),
      ...(tested.isChild && { dueMs: lease.dueMs, attemptsMax: lease.attemptsMax, links: lease.links }),
    });
    const attempt = new Attempt(dispatch, runs.shardNumber, tested.processor, {
      write: (_, { text, progress }) => (progress == null ? onLog?.(text!) : onProgress?.(progress, text!)),
    });
    attempt.phase = LeasePhase.RUNNING;
    attempt.app = options.app ?? 'test';
    attempt.related = tested.isChild
      ? { ...attempt.related, caller: runs.idOf(lease.links!.caller!) }
      : withEncodedUpstream(options, tested.format);
    attempt.outputHost = { linkOf: () => this.journal.outputLink(() => this.#isOpen) };
    const wake = (busyMs: number, error?: string): void => this.#parts.wake(lease, busyMs, error);
    attempt.stepHost = {
      ...{ clock, format: runs.format, linkOf: () => this.#link() },
      ...{ wentOn: (_, busyMs, error) => wake(busyMs, error), wakerOf: () => wake },
    };
    const { flow } = attempt;
    // With fixed times, the idempotency keys of steps are the same in each test.
    const originRun = (lease.journal?.originRun ?? lease.run) + runs.shift;
    const seed = options.remote?.keySeed ?? 1;
    flow.start = { ...flow.start, originRun, originMs: seed, stableMs: seed };
    return attempt;
  }

  #link(): JournalLink {
    const { attempt } = this;
    let payments: PaymentLink | undefined;
    return {
      store: (steps) => this.#store(steps),
      storeDefaults: async (defaults) => (this.#isOpen ? this.journal.storeDefaults(defaults) : leaseLost.refusal),
      read: (from) => this.journal.read(from),
      linger: (_, mayBeAtWork) => this.#linger(mayBeAtWork && attempt.standsIn),
      // As for a local processor, a throttle begins only with the report.
      ...(attempt.standsIn && { load: async (place) => this.journal.load(place), throttle: async () => undefined }),
      payments: () => (payments ??= this.#paymentLink()),
      suspend: (known, isReady, awaited) => {
        this.tested.suspensions++;
        attempt.suspended();
        if (attempt.stopped !== undefined) this.#failed(attempt.stopped);
        else if (attempt.flow.throttle !== undefined) this.#failed(new ReportedFailure(attempt.flow.throttle));
        else void this.#end({ report: suspensionReport(known, isReady, awaited) });
      },
    };
  }

  #store(steps: readonly Step[]): Promise<StoreAnswer> {
    this.isLingering = false;
    this.#stay?.cancel();
    return new Promise((resolve) => {
      try {
        resolve(this.#isOpen ? this.journal.store(steps) : leaseLost);
      } catch (error) {
        this.#parts.fail(error);
      }
    });
  }

  /** `isAtWork`: the worker has seen a branch that works outside steps. The library can only guess that. */
  #linger(isAtWork: boolean): Promise<void> {
    this.#stay?.cancel();
    if (isAtWork) return this.#stayForWork();
    // A cancelled run has a time limit while it holds a lease, and a payment can end a linger at any time.
    const mustSuspend = this.attempt.flow.start.isCancelled || this.#payments?.isWaiting;
    if (mustSuspend || this.tested.suspensions < suspensionsMax) return Promise.resolve();
    this.isLingering = true;
    this.#parts.decide();
    return new Promise(() => {});
  }

  #stayForWork(): Promise<void> {
    const { tested } = this;
    return new Promise((resolve) => {
      this.#stay = this.#parts.clock.timer(tested.hasEndlessWork ? workMsMin : workMsMax, () => {
        tested.hasEndlessWork = true;
        resolve();
      });
    });
  }

  #paymentLink(): PaymentLink {
    const { channel, runs } = this.#parts;
    const ignore = (): void => {};
    const begins = (): void => void (this.isLingering = false);
    const events = { waits: ignore, begins, leaseLost: ignore, stalled: ignore };
    this.#payments = new AttemptPayments(this.attempt, channel, events);
    return this.tested.payments.around(this.#payments, runs);
  }
}

function withEncodedUpstream(related: Attempt['related'], format: PayloadFormat): Attempt['related'] {
  const encoded = (value: unknown): Uint8Array => encodePayload(value, 'the values in after', format, ways.result);
  const after = mapUpstream(related, (run) => ({ ...run, value: encoded(run.value) }));
  return after === undefined ? related : { ...related, after };
}
