/**
 * The scheduler and the worker of one call of `runProcessor`. It starts an attempt for each of the shard's dispatches,
 * reports its end, and moves the virtual clock.
 *
 * The cluster is *at rest* while no attempt is at work. The clock then jumps to the next timer or signal. Otherwise it
 * stands still, unless an attempt waits for news or a run has a deadline. Then time passes as usual, so that a sleep can
 * win a race against a step that hangs.
 */

import { invalid } from '../../base/errors.js';
import { silentLogger } from '../../base/logger.js';
import { Mutex } from '../../base/mutex.js';
import { inEnglish } from '../../base/reason-sentences.js';
import { type InMs, inMs } from '../../base/time-options.js';
import type { BatchSettings } from '../../model/batches.js';
import { type DeclaredTask, isTask } from '../../model/declared-task.js';
import { leaseAt } from '../../model/output-ledger.js';
import { isFinal } from '../../model/run.js';
import { declarationOf } from '../../model/task-declaration.js';
import { taskd } from '../../net/wire/generated/messages.js';
import type { DispatchEffect, Effect, PrepareEffect } from '../../roles/scheduler/core/owner/decisions/effects.js';
import type { Clock, Timer } from '../../runtime/clock.js';
import { NodeClock } from '../../runtime/node/node-clock.js';
import { type Report, throttleOf } from '../attempts/report.js';
import { LeaseBatch } from '../batch-queue.js';
import type { HeldLease } from '../lease-core.js';
import { PaymentChannel } from '../payments/payment-channel.js';
import type { Prepare } from '../preparer.js';
import { preparingWith } from '../processors/computed-settings.js';
import { type AttemptOptions, hasRetries } from './attempt-options.js';
import { MemoryRelay } from './memory-relay.js';
import { MemoryShard, testAppId } from './memory-shard.js';
import type { TestOptions } from './remote-worker.js';
import { endlessWaits } from './run-ends.js';
import { type AttemptParts, TestAttempt } from './test-attempt.js';
import { recordedBatchPayment } from './test-payments.js';
import { TestRuns, withTestedSettings } from './test-runs.js';
import { TestSignals } from './test-signals.js';
import { type Ending, ownProcessor, type TestWork } from './tested-run.js';

const { Outcome } = taskd;

/** While time passes as usual, a wait lasts at least this long. That lets an execution that only waits be suspended first. */
const realWaitMsMin = 100;
const lastFailure: Report = { nonRetryable: true, retryAfterMs: null, throttle: null };

export class TestCluster implements AttemptParts {
  readonly clock: Clock = new NodeClock();
  readonly shard: MemoryShard;
  readonly runs: TestRuns;
  readonly signals: TestSignals;
  readonly channel: PaymentChannel;
  readonly #options: TestOptions;
  readonly #relay: MemoryRelay;
  readonly #prepare: Prepare;
  #preparing = 0;
  /** The last run whose code didn't fit its steps. No other code will come. */
  #lastHeld: number | undefined;
  /** Held by each call of `advance`. */
  readonly #advances = new Mutex();
  #isDriven = true;
  /** By token. */
  readonly #attempts = new Map<number, TestAttempt>();
  #unstarted: TestAttempt[] = [];
  /** By run: how many of its values were searched for discards. */
  readonly #searched = new Map<number, number>();
  #realWait: { readonly untilMs: number; readonly timer: Timer } | undefined;
  readonly #onRest: (() => void)[] = [];
  #reject: (error: unknown) => void = () => {};
  #hasBegun = false;
  #isClosed = false;

  /** `batch` is that of the processor under test. */
  constructor(options: TestOptions, batch?: InMs<BatchSettings>) {
    this.#options = options;
    const { remote } = options;
    const processors = [...new Set([ownProcessor, ...Object.keys(options.children ?? {})])];
    const declared = declaredTasks(options);
    const declarations = remote?.declarations ?? declared.map(declarationOf);
    const tasks = declarations.map(
      (each) => new taskd.TaskDeclaration({ ...withTestedSettings(each, true), schema: '', signalSchemas: null }),
    );
    const batches = batch ? [{ ...batch, processor: ownProcessor }] : [];
    this.shard = new MemoryShard(remote?.startMs ?? this.clock.wallMs(), { processors, batches, tasks }, (effect) =>
      this.#perform(effect),
    );
    this.#relay = new MemoryRelay(this.clock, this.shard, () => this.decide());
    this.runs = new TestRuns(this.shard, options, declarations);
    this.#prepare = remote?.prepare ?? preparingWith(this.clock, silentLogger, declared, this.runs.format);
    this.signals = new TestSignals(this.shard, this.runs, this.clock, options.signals?.map(inMs) ?? []);
    const send = (_: unknown, requests: taskd.PaymentRequests.$Properties): void => this.#pay(requests);
    const session = { connection: { send }, location: { shard: this.runs.shardNumber }, logTarget: 'memory' };
    this.channel = new PaymentChannel(this.clock, session, () => true);
  }

  /** Submits the runs, calls `drive` with the first, and resolves when all have an outcome: see run-ends.ts. Call this once. */
  async finish(works: readonly TestWork[], drive?: (run: number) => unknown): Promise<void> {
    const { cancel } = this.#options;
    const { own } = this.runs;
    const onCancel = (): void => {
      for (const run of own) this.cancel(this.runs.latest(run), false);
    };
    const toEnd = async (): Promise<void> => {
      this.runs.submit(works);
      this.signals.sendDue();
      this.decide();
      if (cancel?.aborted) onCancel();
      cancel?.addEventListener('abort', onCancel, { once: true });
      // Not deferred: a test's loop may never give that turn a chance, and would keep each of its shards in memory.
      this.#hasBegun = true;
      this.#start();
      await drive?.(own[0]!);
      this.#isDriven = false;
      await this.#advances.idle();
      await this.#runToEnd();
    };
    try {
      await new Promise<void>((resolve, reject) => {
        this.#reject = reject;
        toEnd().then(resolve, reject);
      });
    } finally {
      cancel?.removeEventListener('abort', onCancel);
      this.#isClosed = true;
      this.#realWait?.timer.cancel();
      this.#unstarted = [];
      for (const attempt of this.#attempts.values()) attempt.abandon();
    }
  }

  /** Throws INVALID once the test has let go of the run. */
  checkDriven(method: string): void {
    if (this.#isDriven && !this.#isClosed) return;
    throw invalid(`run.${method} was called after drive had returned: await it inside drive`);
  }

  fail(error: unknown): void {
    this.#reject(error);
  }

  cancel(run: number, force: boolean | undefined): void {
    const record = taskd.RunCancel.encode({ run, force: force ?? null }).finish();
    this.shard.command(taskd.RecordType.RUN_CANCEL, record);
    this.decide();
  }

  killWorker(): void {
    for (const each of [...this.#attempts.values()]) {
      if (this.#unstarted.includes(each)) continue;
      each.abandon();
      this.ended(each, { report: { outcome: Outcome.OUTCOME_ABANDONED, error: 'its worker was killed' } });
    }
  }

  // ---- time

  advance(ms: number): Promise<void> {
    return this.#advances.run(async () => {
      const untilMs = this.shard.nowMs + ms;
      for (await this.#rest(); this.shard.nowMs < untilMs; await this.#rest())
        this.#skipTo(Math.min(this.#nextMs, untilMs));
    });
  }

  async #runToEnd(): Promise<void> {
    const { runs, shard } = this;
    const isOpen = (run: number): boolean => !runs.of(run).halt && !isFinal(shard.core.views.stateOf(run));
    for (;;) {
      await this.#rest();
      const open = runs.own.map((run) => runs.latest(run)).find(isOpen);
      if (open === undefined) return;
      const held = this.#lastHeld === undefined ? undefined : shard.core.views.run(this.#lastHeld)?.waitReason;
      if (held?.code === 'mismatch') throw invalid(`a run would wait forever for ${inEnglish(held)}`);
      if (this.#nextMs === Number.POSITIVE_INFINITY) {
        const remedy = 'give the wait a timeout, or pass the signal in the option signals';
        throw invalid(`the processor would wait forever for ${endlessWaits(shard, open)}: ${remedy}`);
      }
      this.#skipTo(this.#nextMs);
    }
  }

  get #nextMs(): number {
    return Math.min(this.shard.nextMs, this.signals.nextMs);
  }

  get #isAtRest(): boolean {
    for (const { isLingering } of this.#attempts.values()) if (!isLingering) return false;
    return !this.#relay.isBusy && this.#preparing === 0;
  }

  /** Never resolves once the test's call has settled. */
  async #rest(): Promise<void> {
    while (this.#isClosed || !this.#isAtRest) await new Promise<void>((resolve) => this.#onRest.push(resolve));
  }

  #skipTo(atMs: number): void {
    this.shard.skipTo(atMs);
    this.signals.sendDue();
    this.decide();
  }

  #planRealWait(): void {
    const watched = [...this.#attempts.values()].filter(({ journal }) => journal.isWatched);
    const { nowMs } = this.shard;
    const passes = !this.#isAtRest && (watched.length > 0 || this.runs.hasDeadline);
    const nextMs = watched.some(({ journal }) => journal.hasNews) ? nowMs : this.#nextMs;
    const untilMs = passes ? nextMs : Number.POSITIVE_INFINITY;
    if (this.#realWait?.untilMs === untilMs) return;
    this.#realWait?.timer.cancel();
    this.#realWait = undefined;
    if (untilMs === Number.POSITIVE_INFINITY) return;
    const timer = this.clock.timer(Math.max(realWaitMsMin, untilMs - nowMs), () =>
      this.#guarded(() => {
        this.#realWait = undefined;
        this.#skipTo(untilMs);
        for (const { journal } of this.#attempts.values()) if (journal.isWatched) journal.tell();
        this.decide();
      }),
    );
    this.#realWait = { untilMs, timer };
  }

  // ---- the shard's decisions

  decide(): void {
    if (this.#isClosed) return;
    this.#guarded(() => {
      this.shard.decide();
      this.#relay.turn();
      this.#passDiscards();
    });
    for (const each of this.#attempts.values()) {
      if (!each.isLingering || !each.journal.hasNews) continue;
      each.isLingering = false;
      each.journal.tell();
    }
    this.#planRealWait();
    if (this.#isAtRest) for (const resolve of this.#onRest.splice(0)) resolve();
  }

  /** For work that calls the test's listeners, or that may be refused, and has no caller to throw to. */
  #guarded(work: () => void): void {
    try {
      work();
    } catch (error) {
      this.fail(error);
    }
  }

  #perform(effect: Effect): void {
    if (effect.kind === 'dispatch') {
      const attempt = new TestAttempt(this, effect);
      this.#attempts.set(effect.token, attempt);
      // In a turn of its own, so that it doesn't inherit the async context of another run's code.
      if (this.#unstarted.push(attempt) === 1 && this.#hasBegun) this.clock.defer(() => this.#start());
    } else if (effect.kind === 'cancel') {
      const stopped = this.#attempts.get(effect.token);
      stopped?.stop('cancelled');
      if (effect.isFinal) stopped?.attempt.flow.cancelFinally();
    } else if (effect.kind === 'hold') void this.#attempts.get(effect.token)?.attempt.flow.hold();
    else if (effect.kind === 'prepare') this.#answer(effect).catch((error: unknown) => this.fail(error));
    else if (effect.kind === 'payment') this.channel.received([new taskd.PaymentAnswer(effect.answer)]);
    else if (effect.kind === 'warning') {
      this.runs.of(effect.run).work.options.onLog?.(effect.text);
      this.#options.remote?.warned(effect.text);
    }
  }

  async #answer(effect: PrepareEffect): Promise<void> {
    this.#preparing++;
    const asked = { ...effect, arguments: this.shard.argumentsOf(effect), defaults: this.shard.defaultsIn(effect) };
    const prepared = await this.#prepare(asked, new AbortController().signal);
    this.#preparing--;
    this.runs.provide(prepared.uses ?? []);
    this.shard.prepared({ ...prepared, number: effect.number });
    this.decide();
  }

  #passDiscards(): void {
    const { onDiscard } = this.#options;
    if (onDiscard === undefined) return;
    for (const run of this.runs.own.map((first) => this.runs.latest(first))) {
      const leases = this.shard.core.views.run(run)!.outputLeases ?? [];
      const from = this.#searched.get(run) ?? 0;
      this.#searched.set(run, leases.at(-1)?.end ?? 0);
      for (const { discards } of leases.slice(leaseAt(leases, from))) if (discards > 0) onDiscard(discards);
    }
  }

  // ---- attempts

  #start(): void {
    const attempts = this.#unstarted.splice(0);
    const batches = new Map<unknown, TestAttempt[]>();
    for (const each of attempts) {
      const { batch } = each.tested.work;
      if (batch === undefined) each.start();
      else if (each.lease.alone) batches.set(each, [each]);
      else batches.set(batch, [...(batches.get(batch) ?? []), each]);
    }
    for (const members of batches.values()) {
      const { uses } = members[0]!.tested.work.batch!;
      const batch = new LeaseBatch<HeldLease>();
      const records = members.map(({ tested }) => tested.payments);
      if (uses.length > 0) batch.payment = recordedBatchPayment(uses, records);
      for (const { attempt } of members) (attempt.batch = batch).leases.add(attempt);
      for (const member of members) member.start();
    }
  }

  ended(ended: TestAttempt, how: Ending): void {
    const { lease, tested, attempt } = ended;
    const ending = { ...how, token: lease.token };
    this.#options.remote?.ended(ended, ending.report);
    this.#attempts.delete(lease.token);
    this.#guarded(() => tested.note(lease.run, ending, attempt));
    if (attempt.leftOff?.step) this.#lastHeld = lease.run;
    const decision = decisionOn(ending.report, ended, this.runs.retries);
    if (decision === 'halt') tested.halt = ending;
    else {
      // No other worker could accept arguments that this one refuses.
      const facts = { run: lease.run, token: lease.token, accepted: attempt.accepted ?? null, refusesArguments: null };
      const ofSteps = { refusedStep: attempt.refusedStep ?? null, leftOff: attempt.leftOff ?? null };
      this.shard.report({ ...ending.report, ...facts, ...ofSteps, ...(decision === 'final' && lastFailure) });
    }
    this.decide();
  }

  wake({ run, token }: DispatchEffect, busyMs: number, error = ''): void {
    if (this.#isClosed) return;
    this.shard.write(
      this.shard.core.checkSteps(testAppId, new taskd.LeaseSteps({ run, token, busyMs, error })).records,
    );
    this.decide();
  }

  #pay({ requests }: taskd.PaymentRequests.$Properties): void {
    for (const { leases } of requests!) for (const lease of leases!) lease.run! -= this.runs.shift;
    this.shard.pay({ shard: this.runs.shardNumber, requests: requests! });
    this.decide();
  }
}

/** The children whose settings the scheduler gives to a call that lacks them. */
function declaredTasks(options: AttemptOptions): DeclaredTask[] {
  const children = hasRetries(options) ? Object.entries(options.children ?? {}) : [];
  return children.flatMap(([name, child]) => (isTask(child) && child.name === name ? [child] : []));
}

/**
 * What the test's options make of a report.
 * - `final`: the run gets no further attempt, whatever the scheduler has counted.
 * - `halt`: a real run would go on, but the failure is the test's outcome.
 */
function decisionOn(
  report: Report,
  { lease, tested, attempt }: TestAttempt,
  retries: boolean,
): 'final' | 'halt' | undefined {
  if (report.outcome !== Outcome.OUTCOME_FAILED && report.outcome !== Outcome.OUTCOME_TIMED_OUT) return undefined;
  const { isUndoing } = attempt.flow.start;
  const isThrottled = throttleOf(report) !== undefined;
  if (!isThrottled && !isUndoing && attempt.attempt >= attempt.attemptsMax)
    return lease.attempt < lease.attemptsMax ? 'final' : undefined;
  if (retries) return undefined;
  return tested.isChild || report.nonRetryable || (isUndoing && !isThrottled) ? 'final' : 'halt';
}
