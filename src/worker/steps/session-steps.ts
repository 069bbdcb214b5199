/**
 * Connects the executions of one shard to their journals, through the worker's session.
 *
 * The steps of all runs are sent together, at the end of the event-loop turn. A request whose outcome is unknown is sent
 * again, also on a new session; its sequence numbers let the owner store each step once. Large values are stored as
 * artifacts before the step that names them.
 */

import { ErrorCode, isTaskdError, mayRepeat } from '../../base/errors.js';
import { runArgumentsBytesMax } from '../../base/limits.js';
import { thrownMessage } from '../../base/thrown.js';
import { storePayload } from '../../client/artifacts/payload-artifacts.js';
import type { PayloadFormat } from '../../model/payload.js';
import { releaseFor } from '../../model/releases.js';
import { replayRulesCancels } from '../../model/replay-rules.js';
import { rulesOfEntry } from '../../model/step-kinds.js';
import { defaultsBytesMax } from '../../model/steps.js';
import type { ThrownClasses } from '../../model/thrown-classes.js';
import { attached } from '../../model/values/detached.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { readSteps, storeSteps } from '../../net/wire/methods.js';
import type { Clock, Timer } from '../../runtime/clock.js';
import type { Runtime } from '../../runtime/runtime.js';
import { elapse } from '../../runtime/waiting.js';
import type { Attempt } from '../attempts/attempt.js';
import type { PayloadStore } from '../attempts/attempt-artifacts.js';
import type { KeptFields } from '../attempts/kept-fields.js';
import { isRunning, type LeaseCore } from '../lease-core.js';
import type { OwnerSession } from '../owner-session.js';
import { AttemptPayments } from '../payments/attempt-payments.js';
import type { PaymentChannel } from '../payments/payment-channel.js';
import { endsTry, hidden } from './hidden-signals.js';
import type {
  JournalEntry,
  JournalLink,
  JournalPage,
  LoadedValue,
  PayingStep,
  Refusal,
  Step,
  StepHost,
  StoreAnswer,
  ValuePlace,
} from './journal-link.js';
import { isLoadable } from './journal-link.js';
import { JournalValues } from './journal-values.js';
import { SuspendedRuns } from './suspended-runs.js';
import { TypedValues } from './typed-values.js';
import { ValueCache } from './value-cache.js';
import { type Suspended, suspendedOf, Wakes } from './wakes.js';

/** Size at which a request is full. Its message may have 1 MiB, and the last lease may double this size. */
const requestBytesMax = 384 * 1_024;
/** Further steps wait while this much is unanswered, so that pings and reports don't queue behind a burst. */
const unansweredBytesMax = 8 * requestBytesMax;
const againMs = 200;
/** How long the owner may hold a read. The read can't be withdrawn when its run is suspended, so this is short. */
const pollMs = 5_000;
/** Maximum number of reads in progress, so that the connection has room for pings and steps. */
const readsMax = 2_048;
const unreadable = "the run's stored steps can't be read";
const defaultsNotStored = "the defaults that the schema has added to the arguments can't be stored";
const warningMs = 10_000;
const notStored = "steps can't be stored; their runs wait, and the worker tries again";
/** How long a draining worker repeats a call that an execution needs. It then hands the run back. */
export const drainGraceMs = 10_000;
/** An attempt lingers only in this first part of its timeout, so that its steps have the rest. */
const lingerShare = 0.1;

/** Errors that pass, although `mayRepeat` may not say so. */
const passingCodes: ErrorCode[] = [
  ErrorCode.BUSY,
  ErrorCode.CANCELLED,
  ErrorCode.DRAINING,
  ErrorCode.NOT_OWNER,
  ErrorCode.OUTCOME_UNKNOWN,
  ErrorCode.STORAGE_FULL,
  ErrorCode.SUPERSEDED,
];

export interface StepEvents {
  /** True if a lingering attempt must give up its slot. */
  needsSlot(attempt: Attempt): boolean;
  suspended(attempt: Attempt, known?: number, isReady?: boolean, awaited?: PayingStep): void;
  payments(): PaymentChannel;
  throttle(attempt: Attempt, budget: string, delayMs: number): Promise<Refusal | undefined>;
  leaseLost(attempt: Attempt): void;
  awaitsInStep(attempt: Attempt, calls: readonly number[]): Promise<void>;
  /** `mayLoseBranches` may have become false. */
  wakesEnded(): void;
}

/** What is kept for the journal of one attempt. */
interface Lease {
  readonly attempt: Attempt;
  readonly types: TypedValues;
  /** Undefined until there is a value that may be left out. */
  values?: JournalValues;
  sequence: number;
  /** The number of entries that the execution was given. */
  known: number;
  /** The number of entries that the journal is known to have. */
  length: number;
  /** Since when a draining worker has been repeating a call for this lease. */
  stalledMs: number | undefined;
  /** True once the owner wants the run back, because of a pause or for another worker. It then doesn't linger. */
  isLeaving: boolean;
  /** True once other runs wait for this run's place in the app's concurrency limit. */
  isPlaceNeeded: boolean;
  /** The latest read. */
  read: Read | undefined;
  payments?: AttemptPayments;
  /** When the latest entry that was read was stored. */
  lastEntryMs?: number | undefined;
}

/** A read can't be withdrawn. Without `settle`, it at least doesn't keep its execution in memory. */
interface Read {
  settle: ((answer: Promise<never>) => void) | undefined;
}

interface Sending {
  readonly lease: Lease;
  readonly steps: Step[];
  /** Instead of steps. */
  readonly defaults?: Pick<taskd.LeaseSteps.$Properties, 'defaults' | 'defaultsArtifact'>;
  readonly bytes: number;
  readonly resolve: (answer: StoreAnswer) => void;
}

export class SessionSteps implements StepHost<Attempt> {
  readonly clock: Clock;
  readonly format: PayloadFormat;
  readonly thrownClasses: ThrownClasses | undefined;
  readonly #runtime: Runtime;
  readonly #core: LeaseCore<Attempt>;
  readonly #session: () => OwnerSession;
  readonly #payloads: PayloadStore;
  readonly #kept: KeptFields;
  readonly #events: StepEvents;
  readonly #wakes: Wakes;
  readonly #suspended: SuspendedRuns;
  readonly #cache: ValueCache;
  #queue: Sending[] = [];
  #isPlanned = false;
  #unansweredBytes = 0;
  #reads = 0;
  /** The shard's replay rules, as of the latest read. */
  #rules = 0;
  #warnedMs = Number.NEGATIVE_INFINITY;
  readonly #lingering = new Map<Attempt, { readonly lease: Lease; readonly timer: Timer; readonly end: () => void }>();
  /** Those of the attempts that have not ended. */
  readonly #payments = new Map<Attempt, AttemptPayments>();

  constructor(
    runtime: Runtime,
    core: LeaseCore<Attempt>,
    session: () => OwnerSession,
    payloads: PayloadStore,
    { format, thrownClasses }: Partial<Pick<StepHost<Attempt>, 'format' | 'thrownClasses'>>,
    kept: KeptFields,
    events: StepEvents,
  ) {
    this.clock = runtime.clock;
    this.format = format;
    this.thrownClasses = thrownClasses;
    this.#runtime = runtime;
    this.#core = core;
    this.#session = session;
    this.#payloads = payloads;
    this.#kept = kept;
    this.#events = events;
    this.#cache = ValueCache.of(runtime);
    this.#suspended = new SuspendedRuns(runtime.clock);
    this.#wakes = new Wakes(runtime.clock, {
      mayWake: ({ folder }) => folder === core.folder && !session().hasClosed(),
      connectionFor: (attempt) => this.#connectionFor({ attempt }),
      isPassing: (error) => this.#isPassing(error),
      notWoken: (lease) => this.#notWoken(lease),
      idle: () => events.wakesEnded(),
    });
  }

  linkOf(attempt: Attempt): JournalLink {
    const lease: Lease = {
      attempt,
      types: new TypedValues(attempt),
      sequence: 1 + (attempt.adoption?.earlier?.storedSteps ?? 0),
      known: 0,
      length: attempt.flow.start.length,
      stalledMs: undefined,
      isLeaving: false,
      isPlaceNeeded: false,
      read: undefined,
    };
    let wasAtWork = false;
    this.#suspended.remove(attempt);
    return {
      permit: () => (this.#isInformed(lease) ? undefined : this.#untilInformed(lease)),
      isHeld: () => this.#isHeld(lease),
      store: (steps) => this.#store(lease, steps),
      storeDefaults: (defaults) => this.#storeDefaults(lease, defaults),
      read: (from) => this.#read(lease, from),
      load: (place) => this.#load(lease, place),
      awaitsInStep: (calls) => this.#events.awaitsInStep(attempt, calls),
      throttle: (budget, delayMs) => this.#events.throttle(attempt, budget, delayMs),
      linger: (limitMs, mayBeAtWork) => {
        wasAtWork = mayBeAtWork;
        return this.#linger(lease, mayBeAtWork || !(lease.isLeaving || this.#session().skipsTime) ? limitMs : 0);
      },
      // A worker that has stopped can't wake the run.
      suspend: (known, isReady = false, awaited = undefined) =>
        this.#suspend(lease, { known, isReady: isReady || (wasAtWork && this.#core.isDraining) }, awaited),
      payments: () => (lease.payments ??= this.#paymentsOf(attempt)),
    };
  }

  #paymentsOf(attempt: Attempt): AttemptPayments {
    const payments = new AttemptPayments(attempt, this.#events.payments(), {
      waits: () => void (this.#core.isDraining && attempt.flow.hold()),
      begins: () => this.#stopLingering(attempt),
      leaseLost: () => this.#events.leaseLost(attempt),
      stalled: () => this.#handBack(attempt),
    });
    if (isRunning(attempt)) this.#payments.set(attempt, payments);
    return payments;
  }

  /** Call this when the worker begins to drain. The steps that wait to pay then don't begin here. */
  holdUnpaid(): void {
    for (const [attempt, { isWaiting }] of this.#payments) if (isWaiting) void attempt.flow.hold();
  }

  wakerOf(attempt: Attempt): (busyMs: number, warning?: string) => void {
    const lease = suspendedOf(attempt);
    return (busyMs, warning) => this.wentOn(lease, busyMs, warning);
  }

  wentOn(lease: Suspended, busyMs: number, warning?: string): void {
    this.#suspended.remove(lease);
    this.#wakes.send([lease], busyMs, busyMs === 0 ? warning : '');
  }

  /** True if the code of a suspended run may still be at work here, or a wake is unanswered. */
  get mayLoseBranches(): boolean {
    return !this.#suspended.isEmpty || !this.#wakes.isIdle;
  }

  /** Wakes the runs whose code may still be at work here, because the worker stops. */
  wakeUnfinished(): void {
    if (this.#suspended.isEmpty) return;
    this.#wakes.send(this.#suspended.takeRecent(), 0);
    if (this.#wakes.isIdle) this.#events.wakesEnded();
  }

  #notWoken({ runId: run, processorName: processor }: Suspended): void {
    const cause = 'a run was suspended while it did work outside steps, and goes on only when one of its waits ends';
    this.#warn({ run, processor }, `${cause}: put that work into a step`);
  }

  warn({ runId: run, processorName: processor }: Attempt, message: string): void {
    this.#warn({ run, processor }, message);
  }

  /** Call this when an attempt has ended. */
  ended(attempt: Attempt): void {
    this.#stopLingering(attempt);
    if (!this.#cache.isEmpty) {
      this.#cache.drop(attempt);
      if (attempt.report?.outcome !== taskd.Outcome.OUTCOME_SUSPENDED) this.#cache.drop(attempt.runId);
    }
    if (this.#payments.size === 0) return;
    this.#payments.get(attempt)?.close();
    this.#payments.delete(attempt);
  }

  #stopLingering(attempt: Attempt): void {
    if (this.#lingering.size === 0) return;
    this.#lingering.get(attempt)?.timer.cancel();
    this.#lingering.delete(attempt);
  }

  /** Ends the lingering of the attempts whose slots are needed. */
  freeSlots(): void {
    if (this.#lingering.size === 0) return;
    for (const [attempt, { end }] of this.#lingering) if (this.#events.needsSlot(attempt)) end();
  }

  #suspend(
    { attempt, read, lastEntryMs }: Lease,
    { known, isReady }: { known: number; isReady: boolean },
    awaited?: PayingStep,
  ): void {
    this.#events.suspended(attempt, known, isReady, awaited);
    // A worker outside this process wakes its runs itself.
    const hasCodeHere = attempt.flow.execution !== undefined || attempt.isHosted;
    if (!hasCodeHere || isReady || attempt.report?.outcome !== taskd.Outcome.OUTCOME_SUSPENDED) return;
    if (read !== undefined) read.settle = undefined;
    // An execution that gets no further doesn't renew the time. Otherwise each stop would wake the run for the next one.
    const isRepeated = lastEntryMs !== undefined && known <= (attempt.flow.start.seenEntries ?? -1);
    this.#suspended.add(attempt, isRepeated ? Math.max(0, this.clock.wallMs() - lastEntryMs) : 0);
  }

  /** Suspends the lingering attempts without asking their executions, because the worker stops. */
  suspendLingering(): void {
    // An execution may have gone on since it began to linger, so its run must be ready at once.
    for (const [attempt, { lease }] of this.#lingering) {
      this.#suspend(lease, { known: lease.known, isReady: true });
      attempt.stop('worker-stops');
    }
  }

  #linger(lease: Lease, limitMs: number): Promise<void> {
    const { attempt } = lease;
    const { startedMs, timeoutMs } = attempt;
    this.#stopLingering(attempt);
    const leftMs = timeoutMs === 0 ? limitMs : startedMs + timeoutMs * lingerShare - this.clock.monotonicMs();
    const lingerMs = Math.min(limitMs, leftMs);
    if (lingerMs <= 0 || lease.isPlaceNeeded || !isRunning(lease.attempt) || this.#events.needsSlot(attempt))
      return Promise.resolve();
    return new Promise((end) => this.#lingering.set(attempt, { lease, timer: this.clock.timer(lingerMs, end), end }));
  }

  /** The session, if its claim was answered and it belongs to the data folder of this lease. */
  #connectionFor({ attempt }: { attempt: Suspended }): OwnerSession['connection'] {
    const session = this.#session();
    return session.logTarget !== undefined && attempt.folder === this.#core.folder ? session.connection : undefined;
  }

  /** False after this process was paused or cut off: the owner may have given up the lease, and confirmed a pause. */
  #isInformed(lease: Lease): boolean {
    return this.#connectionFor(lease) !== undefined && this.#core.isValid(this.clock.monotonicMs());
  }

  async #untilInformed(lease: Lease): Promise<void> {
    while (!this.#isInformed(lease)) {
      this.#stalled(lease);
      await this.#pause(lease);
    }
  }

  async #isHeld(lease: Lease): Promise<boolean> {
    const { attempt, sequence } = lease;
    const { shard, run, token } = attempt;
    if (attempt.droppedField !== undefined) return true;
    // A hold that comes meanwhile sets this again.
    delete attempt.isHeld;
    const asking = this.#connectionFor(lease)?.call(storeSteps, { shard, leases: [{ run, token, sequence }] });
    const answer = (await asking?.catch(() => undefined))?.message.leases[0];
    if (answer === undefined || answer.code || answer.isPaused) attempt.isHeld = true;
    return attempt.isHeld === true;
  }

  // ---- storing

  async #store(lease: Lease, given: readonly Step[]): Promise<StoreAnswer> {
    this.#stopLingering(lease.attempt);
    if (lease.attempt.droppedField !== undefined && !given.every(endsTry))
      return { indexes: [], ids: [], length: 0, refusal: this.#passOn(lease.attempt) };
    // A stored step is not executed again, so its output must be stored first.
    const refusal = lease.attempt.output && (await lease.attempt.output.link.flush()).refusal;
    if (refusal !== undefined) return { indexes: [], ids: [], length: 0, refusal };
    if (given.some((step) => rulesOfEntry(step) > this.#rules)) {
      const tooOld = await this.#rulesRefusal(lease, given);
      if (tooOld !== undefined) return { indexes: [], ids: [], length: 0, refusal: tooOld };
    }
    const steps: Step[] = [];
    let bytes = 0;
    for (const each of given) {
      let step = lease.types.marked(each);
      if (Math.max(step.value?.length ?? 0, step.child?.arguments?.length ?? 0) > runArgumentsBytesMax) {
        // Store the earlier steps first, so that a refusal is that of the first step.
        if (steps.length > 0) break;
        try {
          step = await this.#withArtifact(lease, step);
        } catch (error) {
          return { indexes: [], ids: [], length: 0, refusal: refusalOf(error, `step "${step.name}" can't be stored`) };
        }
      }
      steps.push(step);
      bytes += bytesOf(step);
      if (bytes > requestBytesMax) break;
    }
    return new Promise((resolve) => this.#enqueue({ lease, steps, bytes, resolve }));
  }

  async #storeDefaults(lease: Lease, given: Uint8Array): Promise<Refusal | undefined> {
    try {
      const upload = (): Promise<string> => this.#persist(lease, () => this.#payloads.store(given));
      const defaultsArtifact = given.length > defaultsBytesMax ? await upload() : undefined;
      if (defaultsArtifact) lease.attempt.flow.usedArtifact(defaultsArtifact);
      const defaults = defaultsArtifact ? { defaultsArtifact } : { defaults: given };
      const bytes = 128 + (defaults.defaults?.length ?? 0);
      const { refusal } = await new Promise<StoreAnswer>((resolve) =>
        this.#enqueue({ lease, steps: [], defaults, bytes, resolve }),
      );
      return refusal && { ...refusal, message: `${defaultsNotStored}: ${refusal.message}` };
    } catch (error) {
      return refusalOf(error, defaultsNotStored);
    }
  }

  /** The HTTP API also works while the servers' upgrade is incomplete. An older scheduler would store a step without the fields that it doesn't know. */
  async #rulesRefusal(lease: Lease, steps: readonly Step[]): Promise<Refusal | undefined> {
    try {
      this.#rules = (await this.#readNow(lease, lease.length)).rules;
    } catch (error) {
      return refusalOf(error, "the steps can't be stored");
    }
    const step = steps.find((each) => rulesOfEntry(each) > this.#rules);
    if (step === undefined) return undefined;
    const message = `"${step.name}" needs servers of ${releaseFor(rulesOfEntry(step)).name}: complete their upgrade`;
    return { code: ErrorCode.UNSUPPORTED_VERSION, message };
  }

  async #withArtifact(lease: Lease, step: Step): Promise<Step> {
    const { child, value, app } = step;
    const store = async (bytes: Uint8Array): Promise<string> => {
      const digest = await this.#persist(lease, () => this.#payloads.store(bytes, app || undefined));
      if (!child && step.repliesTo == null) this.#valuesOf(lease).stored(digest, bytes);
      return digest;
    };
    const { digest, trailer } = step.isBytes
      ? { digest: await store(value!), trailer: null }
      : await storePayload(child?.arguments ?? value!, store);
    lease.attempt.flow.usedArtifact(digest, trailer);
    if (child) return { ...step, child: { ...child, arguments: trailer, argumentsArtifact: digest } };
    return { ...step, value: trailer, valueArtifact: digest };
  }

  #enqueue(sending: Sending): void {
    this.#queue.push(sending);
    this.#planFlush();
  }

  #planFlush(): void {
    if (this.#isPlanned || this.#queue.length === 0) return;
    this.#isPlanned = true;
    this.clock.defer(this.#flush);
  }

  #enqueueLater(all: readonly Sending[]): void {
    for (const { lease } of all) this.#stalled(lease);
    if (!all.some(({ lease }) => isRunning(lease.attempt))) return;
    this.clock.timer(againMs, () => {
      for (const sending of all) this.#enqueue(sending);
    });
  }

  readonly #flush = (): void => {
    this.#isPlanned = false;
    const later: Sending[] = [];
    let part: Sending[] = [];
    let bytes = 0;
    for (const sending of this.#queue.splice(0)) {
      if (!isRunning(sending.lease.attempt)) continue;
      if (this.#connectionFor(sending.lease) === undefined) {
        later.push(sending);
        continue;
      }
      if (this.#unansweredBytes >= unansweredBytesMax) {
        this.#queue.push(sending);
        continue;
      }
      part.push(sending);
      bytes += sending.bytes;
      if (bytes <= requestBytesMax) continue;
      this.#send(part);
      part = [];
      bytes = 0;
    }
    if (part.length > 0) this.#send(part);
    this.#enqueueLater(later);
  };

  #send(part: readonly Sending[]): void {
    const { lease } = part[0]!;
    const leases = part.map(({ lease: { attempt, sequence }, steps, defaults }) => {
      return { run: attempt.run, token: attempt.token, sequence, steps, ...defaults };
    });
    const bytes = part.reduce((sum, sending) => sum + sending.bytes, 0);
    this.#unansweredBytes += bytes;
    void this.#connectionFor(lease)!
      .call(storeSteps, { shard: lease.attempt.shard, leases })
      .then(
        ({ message }) => {
          for (const [i, sending] of part.entries()) this.#answered(sending, message.leases[i] as taskd.StoredSteps);
        },
        (error: unknown) => {
          if (this.#isPassing(error)) this.#enqueueLater(part);
          else {
            // Not the refusal of one step: the processor must not handle it.
            const refusal = { ...refusalOf(error, "the steps can't be stored"), code: ErrorCode.NOT_READY };
            for (const { resolve } of part) resolve({ indexes: [], ids: [], length: 0, refusal });
          }
        },
      )
      .finally(() => {
        this.#unansweredBytes -= bytes;
        this.#planFlush();
      });
  }

  #answered(sending: Sending, stored: taskd.StoredSteps): void {
    const { indexes, ids, length, code, message, isPaused, shouldMove } = stored;
    const { lease, resolve } = sending;
    if (sending.defaults !== undefined && code === 0) {
      const tooOld = `they need servers of ${releaseFor(replayRulesCancels).name}: complete their upgrade`;
      const refusal = { code: ErrorCode.UNSUPPORTED_VERSION, message: tooOld };
      resolve({ indexes, ids, length, ...(!stored.hasDefaults && { refusal }) });
      return;
    }
    const isRefused = code !== 0 && !passingCodes.includes(code as ErrorCode);
    if (!isRefused && indexes.length === 0) {
      if (code !== ErrorCode.BUSY) this.#warn({ error: message }, notStored);
      if (code === ErrorCode.STORAGE_FULL && isPaused) {
        // A step that awaits one of the waits makes the execution try again, so don't answer at once.
        this.#stalled(lease);
        void this.#pause(lease).then(() => resolve({ indexes, ids, length, isDraining: true, defersWaits: true }));
      } else this.#enqueueLater([sending]);
      return;
    }
    lease.sequence += indexes.length;
    lease.length = Math.max(lease.length, length);
    lease.stalledMs = undefined;
    if (isPaused || shouldMove) lease.isLeaving = true;
    lease.known = Math.max(lease.known, (indexes.at(-1) ?? -1) + 1);
    if (code === ErrorCode.CONFLICT) this.#events.leaseLost(lease.attempt);
    const answer = { indexes, ids, length, isDraining: this.#core.isDraining || isPaused === true };
    resolve(isRefused ? { ...answer, refusal: { code: code as ErrorCode, message } } : answer);
  }

  // ---- reading

  async #read(lease: Lease, from: number): Promise<JournalPage> {
    try {
      const { entries: whole, length } = await this.#persist(lease, () => this.#readOnce(lease, from));
      const entries = whole.map((entry, i) => {
        const { step } = entry;
        if (step.valueArtifact) lease.attempt.flow.usedArtifact(step.valueArtifact, step.value);
        lease.types.read(step);
        return isLoadable(step) ? this.#valuesOf(lease).given(entry, from + i) : entry;
      });
      if (this.#kept.concernsSignal(lease.attempt)) {
        const index = await this.#hideDropped(lease, entries);
        // The code can't get past a signal that earlier executions have had.
        if (index >= 0 && from + index < lease.attempt.flow.start.length)
          return { entries: [], length: 0, refusal: this.#passOn(lease.attempt) };
      }
      if (entries.length > 0) this.#stopLingering(lease.attempt);
      lease.lastEntryMs = entries.at(-1)?.appendMs ?? lease.lastEntryMs;
      lease.known = Math.max(lease.known, from + entries.length);
      if (from < lease.length && entries.length === 0) this.#stalled(lease);
      return { entries, length };
    } catch (error) {
      return { entries: [], length: 0, refusal: refusalOf(error, unreadable) };
    }
  }

  /** Hides the signals from which the worker's schemas would drop a field. Returns the index of the first, or -1. */
  async #hideDropped(lease: Lease, entries: JournalEntry[]): Promise<number> {
    const { attempt } = lease;
    let first = -1;
    for (const [index, entry] of entries.entries()) {
      const { kind, signalName, value } = entry.step;
      if (kind !== taskd.StepKind.STEP_KIND_SIGNAL || !this.#kept.concernsSignal(attempt, signalName ?? '')) continue;
      const payload = entry.leftOut ? await this.#valuesOf(lease).load(entry.leftOut) : value;
      const dropped = payload && this.#kept.inSignal(attempt, signalName!, payload);
      if (!dropped) continue;
      entries[index] = hidden(entry);
      if (first < 0) first = index;
      attempt.droppedField ??= dropped;
      lease.isLeaving = true;
      void attempt.flow.hold();
    }
    return first;
  }

  /** Ends an attempt that has a `droppedField`, without waiting for its code. */
  #passOn(attempt: Attempt): Refusal {
    this.#handBack(attempt);
    return {
      code: ErrorCode.CONFLICT,
      message: "the run goes to a worker whose schema keeps all of a signal's fields",
    };
  }

  async #load(lease: Lease, place: ValuePlace): Promise<LoadedValue> {
    try {
      return { value: await this.#valuesOf(lease).load(place) };
    } catch (error) {
      return { refusal: refusalOf(error, unreadable) };
    }
  }

  #valuesOf(lease: Lease): JournalValues {
    const { attempt } = lease;
    return (lease.values ??= new JournalValues(
      {
        entries: async (from, isOneEnough) => {
          const { entries } = await this.#readNow(lease, from, Number(isOneEnough));
          return (entries as taskd.StepEntry[]).map(plainEntry);
        },
        artifact: (digest, app) => this.#persist(lease, () => this.#payloads.load(digest, app)),
        loaded: (step) => lease.types.read(step),
        isRunning: () => isRunning(attempt),
      },
      this.#cache,
      attempt,
      // The server's memory is for its own data.
      attempt.standsIn ? undefined : attempt.runId,
    ));
  }

  /** Doesn't wait for an entry. */
  #readNow(lease: Lease, from: number, entriesMax = 0): Promise<taskd.ReadStepsResponse> {
    return this.#persist(lease, async () => {
      await this.#untilInformed(lease);
      const { shard, run } = lease.attempt;
      const request = { shard, run, from, entriesMax, jobsTopicId: this.#session().location!.jobsTopicId };
      return (await this.#connectionFor(lease)!.call(readSteps, request)).message;
    });
  }

  async #readOnce(lease: Lease, from: number): Promise<JournalPage> {
    const connection = this.#connectionFor(lease);
    if (connection === undefined || this.#reads >= readsMax) {
      await this.#pause(lease);
      return { entries: [], length: 0 };
    }
    const { shard, run } = lease.attempt;
    const { jobsTopicId } = this.#session().location!;
    const request = { shard, run, from, wait: true, holdsPlace: !lease.isPlaceNeeded, jobsTopicId };
    try {
      const call = connection.call(readSteps, request, { deadlineMs: pollMs });
      const { message } = await this.#follow(call, (lease.read = { settle: undefined }));
      const entries = (message.entries as taskd.StepEntry[]).map(plainEntry);
      this.#rules = message.rules;
      if (message.isPlaceNeeded) {
        lease.isPlaceNeeded = true;
        this.#lingering.get(lease.attempt)?.end();
      }
      // The owner answers at once if the run has ended.
      if (entries.length === 0 && !message.isPlaceNeeded) await this.#pause(lease);
      return { entries, length: message.length };
    } catch (error) {
      if (isTaskdError(error, ErrorCode.DEADLINE) && isRunning(lease.attempt)) return { entries: [], length: 0 };
      throw error;
    }
  }

  /** Counts the read `call`, and passes its outcome on through `read`. */
  #follow<T>(call: Promise<T>, read: Read): Promise<T> {
    this.#reads++;
    const settled = (): void => {
      this.#reads--;
      read.settle?.(call as Promise<never>);
    };
    call.then(settled, settled);
    return new Promise((resolve) => (read.settle = resolve));
  }

  // ---- failures

  /** Repeats `work` while it fails for a passing reason. Never settles if the attempt ends meanwhile. */
  async #persist<T>(lease: Lease, work: () => Promise<T>): Promise<T> {
    for (;;) {
      try {
        return await work();
      } catch (error) {
        if (!this.#isPassing(error)) throw error;
      }
      this.#stalled(lease);
      await this.#pause(lease);
    }
  }

  #stalled(lease: Lease): void {
    if (!this.#core.isDraining || !isRunning(lease.attempt)) return;
    const nowMs = this.clock.monotonicMs();
    if (nowMs - (lease.stalledMs ??= nowMs) >= drainGraceMs) this.#handBack(lease.attempt);
  }

  #handBack(attempt: Attempt): void {
    attempt.stop('worker-stops');
    this.#events.suspended(attempt);
  }

  /** Never settles if the attempt has ended. */
  #pause(lease: Lease): Promise<void> {
    return isRunning(lease.attempt) ? elapse(this.clock, againMs) : new Promise(() => {});
  }

  #isPassing(error: unknown): boolean {
    if (isTaskdError(error, ErrorCode.STORAGE_FULL)) this.#warn({ error: thrownMessage(error) }, notStored);
    return isPassing(error);
  }

  #warn(fields: object, message: string): void {
    const nowMs = this.clock.monotonicMs();
    if (nowMs - this.#warnedMs < warningMs) return;
    this.#warnedMs = nowMs;
    this.#runtime.logger.warn(fields, message);
  }
}

/** True if a call to the owner should be repeated after this error. */
export function isPassing(error: unknown): boolean {
  return mayRepeat(error) || isTaskdError(error, ErrorCode.NOT_READY, ...passingCodes);
}

function refusalOf(error: unknown, what: string): Refusal {
  const code = isTaskdError(error) ? error.code : ErrorCode.INTERNAL;
  return { code, message: `${what}: ${thrownMessage(error)}` };
}

/** An upper estimate of a step's size in a request. */
function bytesOf({ name, value, error, errorCopy, child, traceparent, accepted }: Step): number {
  const texts = name!.length + (error?.length ?? 0) + (errorCopy?.length ?? 0) + (traceparent?.length ?? 0);
  const childBytes = child ? 1_024 + (child.policy ? 8_192 : 0) + (child.arguments?.length ?? 0) : 0;
  return 232 + 3 * texts + (value?.length ?? 0) + (accepted?.defaults?.length ?? 0) + childBytes;
}

/** Copies the value, which points into a reused receive buffer. */
export function plainEntry({ id, step, childRun, appendMs }: taskd.StepEntry): JournalEntry {
  const { kind, trailer } = step!;
  const value = attached(step!.value ?? new Uint8Array(0), trailer);
  const plain = { ...step, child: null, trailer: null, value: value.length > 0 ? Buffer.from(value) : null };
  // An entry has its own `sentMs` only if the signal was stored under rules that order signals.
  if (kind === taskd.StepKind.STEP_KIND_SIGNAL) plain.sentMs ||= appendMs;
  return { id, childRun, appendMs, step: plain };
}
