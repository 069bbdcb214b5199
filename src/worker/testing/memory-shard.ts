/**
 * Drives the scheduler's core for a unit test, as `ShardDriver` does in a server. The log is an array, the clock is virtual,
 * and there is one app with one worker. Each call appends, replays and decides before it returns.
 */
import { digestOf, formatDigest } from '../../base/digest.js';
import { type ErrorCode, TaskdError } from '../../base/errors.js';
import { runArgumentsBytesMax } from '../../base/limits.js';
import { replayRulesNewest } from '../../model/replay-rules.js';
import { defaultsBytesMax } from '../../model/steps.js';
import { taskd } from '../../net/wire/generated/messages.js';
import type { DefaultsFields } from '../../roles/scheduler/core/derived/stored-defaults.js';
import type { DispatchEffect, Effect } from '../../roles/scheduler/core/owner/decisions/effects.js';
import { planJob } from '../../roles/scheduler/core/owner/jobs/job-planner.js';
import { offeredTasks } from '../../roles/scheduler/core/owner/sessions/offered-tasks.js';
import type { SessionInfo } from '../../roles/scheduler/core/owner/sessions/session.js';
import type { RunSnapshot } from '../../roles/scheduler/core/queries/snapshots.js';
import { ShardCore } from '../../roles/scheduler/core/shard-core.js';
import type { Entry } from '../../roles/scheduler/core/tables/journals/journal.js';
import { argumentsOf } from '../../roles/scheduler/core/tables/runs/arguments-cache.js';
import { runOutcome } from '../../roles/scheduler/queries/run-view.js';
import { shownEntry } from '../../roles/scheduler/steps/step-entries.js';
import { BatchClass } from '../../storage/batch/header.js';
import type { NewRecord, StoredRecord } from '../../storage/batch/record.js';
import type { Report } from '../attempts/report.js';

export const testAppId = 1;

const sessionId = 1;
/** The core adds the skipped time to this. */
const monoMs = 0;
/** The most that a scheduler grants a worker. */
const capacity = 4_096;
const noBytes = new Uint8Array(0);
const plainRecord = {
  ...{ key: undefined, headers: [], timestampDelta: 0, deliverAtMs: 0 },
  ...{ targetTopicId: 0, targetPartition: 0, origin: 0 },
} as const;

/** What the worker says that it executes. */
interface Offer extends Required<Pick<SessionInfo, 'batches'>> {
  readonly processors: string[];
  readonly tasks: taskd.TaskDeclaration.$Properties[];
}

export class MemoryShard {
  readonly core: ShardCore;
  nowMs: number;
  readonly #perform: (effect: Effect) => void;
  /** By offset. */
  readonly #log: StoredRecord[] = [];
  /** The values that are too large for a record, by their digests. */
  readonly #artifacts = new Map<string, Uint8Array>();
  /** Effects can call a processor's code, which may append again. So they wait here until the core has nothing to decide. */
  readonly #effects: Effect[] = [];

  constructor(nowMs: number, offer: Offer, perform: (effect: Effect) => void) {
    this.nowMs = nowMs;
    this.#perform = perform;
    this.core = new ShardCore(nowMs, { planner: planJob });
    this.#append([this.core.acquire('test', '', 0, new Uint8Array(16), replayRulesNewest)], BatchClass.OWNER);
    this.core.skips.enable();
    this.core.skips.keepLeases();
    this.#attach(offer);
  }

  #attach({ processors, batches, tasks }: Offer): void {
    const { core } = this;
    const worker = { sessionId, appId: testAppId, workerId: 'test', incarnation: 1, weight: 0, processors, capacity };
    core.attach({
      ...worker,
      batches,
      tasks: offeredTasks(new taskd.AttachRequest({ appId: testAppId, processors, tasks }), core.tasks),
      takesSteps: true,
      takesMarks: true,
      libraryRules: replayRulesNewest,
    });
    core.claim(sessionId, { incarnation: 1, running: [], unreported: [], acknowledgedOffset: undefined }, monoMs);
    core.ping(sessionId, monoMs, monoMs);
    core.caughtUp(core.nextOffset, monoMs, monoMs);
    // The tasks must be current before the first run is created.
    if (tasks.length > 0) this.write(core.decide(this.nowMs, monoMs));
  }

  // ---- appending

  /** Appends a client's record, and returns its offset. Throws if the core refuses it. Call `decide` afterwards. */
  command(type: taskd.RecordType, value: Uint8Array): number {
    const offset = this.#log.length;
    this.#append([{ type, value }], BatchClass.CLIENT);
    const verdict = this.core.views.verdict(offset);
    const refusal = verdict?.accepted === false ? verdict : this.core.views.pendingRefusal(offset);
    if (refusal !== undefined) throw new TaskdError(refusal.code as ErrorCode, refusal.message);
    return offset;
  }

  /** Appends the records that the core has made for a worker's request. Call `decide` afterwards. */
  write(records: readonly NewRecord[]): void {
    if (records.length > 0) this.#append(records, BatchClass.OWNER);
  }

  report(report: Report): void {
    const [result, resultArtifact] = this.pack(report.result);
    this.write(this.core.report(sessionId, [{ ...report, result, resultArtifact }]));
    this.decide();
  }

  /** Answers the effect `prepare`. Call `decide` afterwards. */
  prepared(answer: taskd.PreparationAnswer.$Properties): void {
    this.core.prepared(sessionId, [new taskd.PreparationAnswer({ ...answer, ...this.packDefaults(answer.defaults) })]);
  }

  pay(requests: taskd.PaymentRequests.$Properties): void {
    this.core.pay(sessionId, taskd.PaymentRequests.decode(taskd.PaymentRequests.encode(requests).finish()));
    this.decide();
  }

  #append(records: readonly NewRecord[], batchClass: BatchClass): void {
    const baseOffset = this.#log.length;
    for (const { type = 0, value } of records)
      this.#log.push({ ...plainRecord, offset: this.#log.length, type, value });
    const batch = { baseOffset, appendTimestampMs: this.nowMs, batchClass, records: this.#log.slice(baseOffset) };
    this.core.replay(batch, monoMs);
  }

  // ---- time

  /** Writes the decisions that are due, and then performs all effects. */
  decide(): void {
    for (let isQuiet = false; !isQuiet;) {
      const waiting = this.#effects.length;
      const decisions = this.core.decide(this.nowMs, monoMs);
      this.write(decisions);
      this.core.drain((effect) => this.#take(effect));
      isQuiet = decisions.length === 0 && this.#effects.length === waiting && this.nextMs > this.nowMs;
    }
    while (this.#effects.length > 0) this.#perform(this.#effects.shift()!);
  }

  #take(effect: Effect): void {
    this.#effects.push(effect);
    if (effect.kind !== 'dispatch') return;
    if (effect.guarded) this.core.begin(sessionId, [effect.run], [effect.token]);
    this.core.started(sessionId, [effect.number]);
  }

  /** When the core may have something to decide. Infinite if it only waits for input. */
  get nextMs(): number {
    return this.nowMs + Math.ceil(this.core.nextWakeMs(this.nowMs, monoMs) ?? Number.POSITIVE_INFINITY);
  }

  /** Moves the clock, at most to `nextMs`. Call `decide` afterwards. */
  skipTo(atMs: number): void {
    this.core.skips.skip(atMs - this.nowMs);
    this.nowMs = atMs;
  }

  // ---- reading

  /** Returns the two fields in which a record has a value: the bytes, or the digest of an artifact with them. */
  pack(
    bytes: Uint8Array | null | undefined,
    bytesMax: number = runArgumentsBytesMax,
  ): [bytes: Uint8Array | null, digest: string | null] {
    if (bytes == null || bytes.length <= bytesMax) return [bytes ?? null, null];
    const digest = formatDigest(digestOf(bytes));
    this.#artifacts.set(digest, bytes);
    return [null, digest];
  }

  packDefaults(bytes: Uint8Array | null | undefined): DefaultsFields {
    const [defaults, defaultsArtifact] = this.pack(bytes, defaultsBytesMax);
    return { defaults, defaultsArtifact };
  }

  defaultsIn({ defaults, defaultsArtifact }: DefaultsFields): Uint8Array {
    return this.#unpack(defaults, defaultsArtifact);
  }

  #unpack(bytes: Uint8Array | null | undefined, digest: string | null | undefined): Uint8Array {
    return (digest ? this.#artifacts.get(digest) : bytes) ?? noBytes;
  }

  recordAt(offset: number): StoredRecord | undefined {
    return this.#log[offset];
  }

  argumentsOf({ argumentsAt }: Pick<DispatchEffect, 'argumentsAt'>): Uint8Array {
    const found = argumentsOf(this.#log[argumentsAt]!);
    return this.#unpack(found.arguments, found.argumentsArtifact);
  }

  /** The result and the error with which a run has ended, and its status. */
  detailsOf(run: RunSnapshot): { result: Uint8Array; error: string; status: taskd.Step | undefined } {
    const { result, resultArtifact, error } = runOutcome(run, this.#log[run.causeAt]);
    const record = this.#log[run.statusAt ?? -1];
    const status = record && (taskd.RunStep.decode(record.value!).step as taskd.Step);
    return { result: this.#unpack(result, resultArtifact), error, status };
  }

  entries(run: number): taskd.StepEntry[] {
    return this.core.views.journal(run, 0, Number.POSITIVE_INFINITY)!.entries.map((entry) => this.read(entry));
  }

  /** The entry as a scheduler sends it, but with its whole value. It names a child as if this were shard 0. */
  read(entry: Entry): taskd.StepEntry {
    const read = shownEntry({ shard: 0, core: this.core }, entry, this.#log[entry.at]!);
    const step = new taskd.Step(read.step!);
    step.value = this.#unpack(step.value, step.valueArtifact);
    return new taskd.StepEntry({ ...read, step });
  }
}
