import type { Reason } from '../../../src/base/reason.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import type { DispatchEffect } from '../../../src/roles/scheduler/core/owner/decisions/effects.js';
import { ShardCore } from '../../../src/roles/scheduler/core/shard-core.js';
import type { NewRecord } from '../../../src/storage/batch/record.js';
import type { CommittedBatch } from '../../../src/storage/state-machine/task-log.js';
import { everyPlanner } from '../../roles/scheduler/core/harness.js';
import { epochMs, SimFailure } from '../../roles/scheduler/core/simulated-scheduler.js';

const { RecordType, RunState } = taskd;
const noPolicy = new taskd.RunPolicy();
const unfinished = [RunState.SCHEDULED, RunState.READY, RunState.RUNNING, RunState.CANCELLING, RunState.RETRY_WAIT];

export interface LedgerJob {
  readonly name: string;
  /** Offset of its first JobPut. */
  readonly generation: number;
  policy: taskd.RunPolicy;
  jobPolicy: taskd.JobPolicy;
  /** Offset of the JobPlanned of its latest change, or -1. */
  changedAt: number;
  isPaused: boolean;
}

export interface LedgerRun {
  readonly id: number;
  readonly origin: 'submit' | 'fire' | 'request' | 'backfill' | 'replay' | 'part';
  readonly job: LedgerJob | undefined;
  policy: taskd.RunPolicy;
  /** For a part, the parent that it was created for. For a replay, the dead letter. */
  readonly from: LedgerRun | undefined;
  /** The idempotency key of its submission, also for a part or a replay. Empty if there is none. */
  readonly idempotencyKey: string;
  /** The time of its fire, if it has one. */
  readonly fireMs: number | undefined;
  /** The index of a part, also if it is a replay. Otherwise -1. */
  readonly index: number;
  /** The token of its lease, or -1. */
  token: number;
  leases: number;
  /** True if a client has purged its dead letter. */
  isPurged: boolean;
  /** Its final state, or 0. */
  state: number;
  /** Offset of the record that ended it, or -1. */
  cause: number;
  /** The append time of that record. */
  endedMs: number;
}

/** Returns the first run of the chain of replays that `run` belongs to. For a part, that of its parent. */
export const firstOf = (run: LedgerRun): LedgerRun => (run.from === undefined ? run : firstOf(run.from));

/** A record in the log. */
export interface Entry {
  readonly type: number;
  readonly value: Uint8Array;
  readonly offset: number;
  readonly appendMs: number;
  readonly tookEffect: boolean;
}

/** Checks one family of rules, and throws a `SimFailure` if one is broken. The methods are called in this order. */
export interface Checker {
  /** Called before the ledger shows the effects of the record. */
  record?(entry: Entry): void;
  ended?(run: LedgerRun, entry: Entry): void;
  created?(run: LedgerRun, entry: Entry): void;
  leased?(run: LedgerRun, workerId: string, entry: Entry): void;
  changed?(job: LedgerJob): void;
  /** A worker calls a processor. */
  started?(run: LedgerRun, dispatch: DispatchEffect): void;
  /** Checks the answers of a core that has replayed the whole log. */
  compare?(core: ShardCore): void;
  /** Says what must still happen; undefined if nothing must. */
  awaits?(): string | undefined;
}

/**
 * The runs and jobs of one shard, for the checkers. Their settings and relations come from the records. A core tells
 * only whether a record took effect, and when a lease or a run has ended. The core's own simulation checks those rules.
 */
export class Ledger {
  readonly reference: ShardCore = new ShardCore(epochMs, { planner: everyPlanner });
  readonly runs: Map<number, LedgerRun> = new Map();
  readonly live: Set<LedgerRun> = new Set();
  readonly jobs: Map<string, LedgerJob> = new Map();
  readonly checkers: Checker[] = [];
  /** The type of each proposal, by its offset. */
  readonly #proposals: Map<number, number> = new Map();
  /** The JobPut records that change a job, by their offset. */
  readonly #changes: Map<number, taskd.JobPut> = new Map();
  /** The leases show that the owner has read the log at least this far. */
  #readAt = -1;

  landed(record: NewRecord, batch: CommittedBatch, monoMs: number): void {
    const { reference, checkers } = this;
    const voided = reference.voided.records;
    reference.replay(batch, monoMs);
    const entry: Entry = {
      type: record.type!,
      value: record.value!,
      offset: batch.baseOffset,
      appendMs: batch.appendTimestampMs,
      tookEffect: reference.voided.records === voided,
    };
    for (const checker of checkers) checker.record?.(entry);
    if (!entry.tookEffect) return;
    for (const run of this.live) this.#update(run, entry);
    this.#apply(entry);
  }

  started(dispatch: DispatchEffect): void {
    const run = this.runs.get(dispatch.run)!;
    if (run.token !== dispatch.token) throw new SimFailure(`run ${run.id} starts without a valid lease`);
    for (const checker of this.checkers) checker.started?.(run, dispatch);
  }

  /** False if the owner may have decided on the latest lease before it read the latest change of the run's job. */
  isChangeKnown({ job }: LedgerRun): boolean {
    return job === undefined || job.changedAt < this.#readAt;
  }

  /** The runs with a valid lease. Every processor that runs under a valid lease belongs to one of them. */
  get leased(): LedgerRun[] {
    return [...this.live].filter(({ token }) => token >= 0);
  }

  /** Returns another unfinished run for the fire of `run`, if one of the two is a backfill. */
  rivalForFire(run: LedgerRun): LedgerRun | undefined {
    const first = firstOf(run);
    const isRival = (other: LedgerRun): boolean =>
      other.job === run.job &&
      other.fireMs === run.fireMs &&
      other.index < 0 &&
      firstOf(other) !== first &&
      (firstOf(other).origin === 'backfill' || (first.origin === 'backfill' && run.index < 0));
    return [...this.live].find((other) => isRival(other) && !this.#isBeingCancelled(other));
  }

  #isBeingCancelled({ id }: LedgerRun): boolean {
    const { state, waitReason } = this.reference.views.run(id)!;
    const wait = waitReason?.code === 'alsoPaused' ? (waitReason.first as Reason) : waitReason;
    return state === RunState.CANCELLING || wait?.code === 'partsStop';
  }

  /** Returns the fire in a RunScheduled or FireSkipped that took effect. `skip` is undefined if it creates a run. */
  fireOf({ type, value, tookEffect }: Entry): Fire | undefined {
    const isSkipped = type === RecordType.FIRE_SKIPPED;
    if (!tookEffect || (!isSkipped && type !== RecordType.RUN_SCHEDULED)) return undefined;
    const { job: generation, fireMs, merged, reason, inputs } = taskd.FireSkipped.decode(value);
    const job = [...this.jobs.values()].find((each) => each.generation === generation)!;
    return { job, fireMs, merged, skip: isSkipped ? reason : undefined, inputs: inputs as taskd.Input[] };
  }

  #update(run: LedgerRun, entry: Entry): void {
    if (run.token >= 0 && this.reference.leaseOf(run.id, run.token) === 'ended') run.token = -1;
    const state = this.reference.views.stateOf(run.id);
    if (unfinished.includes(state)) return;
    run.state = state;
    run.cause = entry.offset;
    run.endedMs = entry.appendMs;
    this.live.delete(run);
    for (const checker of this.checkers) checker.ended?.(run, entry);
  }

  #apply(entry: Entry): void {
    const { type, value, offset } = entry;
    if (type === RecordType.RUN_SUBMIT) {
      const { policy, parent, part, idempotencyKey } = taskd.RunSubmit.decode(value);
      if (parent != null) this.#create(entry, 'part', { from: this.runs.get(parent)!, index: part });
      else this.#create(entry, 'submit', { policy: (policy as taskd.RunPolicy | null) ?? noPolicy, idempotencyKey });
    } else if (type === RecordType.RUN_PART) {
      const { run, part } = taskd.RunPart.decode(value);
      this.#create(entry, 'part', { from: this.runs.get(run)!, index: part });
    } else if (type === RecordType.RUN_REPLAY || type === RecordType.PARENT_REPLAY) {
      const from = this.runs.get(taskd.RunReplay.decode(value).run)!;
      this.#create(entry, 'replay', { from, index: from.index });
    } else if (type === RecordType.RUN_DISCARD) {
      this.runs.get(taskd.RunDiscard.decode(value).run)!.isPurged = true;
    } else if (type === RecordType.RUN_SCHEDULED) {
      const { job, fireMs } = this.fireOf(entry)!;
      this.#create(entry, 'fire', { job, fireMs });
    } else if (type === RecordType.JOB_RUN) {
      const { name, fireMs } = taskd.JobRun.decode(value);
      this.#create(entry, fireMs == null ? 'request' : 'backfill', {
        job: this.jobs.get(name)!,
        fireMs: fireMs ?? undefined,
      });
    } else if (type === RecordType.RUN_REVISED) {
      const run = this.runs.get(taskd.RunRevised.decode(value).run)!;
      run.policy = run.job!.policy;
    } else if (type === RecordType.RUN_LEASED) {
      const { run: id, workerId, epoch } = taskd.RunLeased.decode(value);
      this.#readAt = Math.max(this.#readAt, id, epoch);
      const run = this.runs.get(id)!;
      run.token = offset;
      run.leases++;
      for (const checker of this.checkers) checker.leased?.(run, workerId, entry);
    } else this.#applyToJob(entry);
  }

  #applyToJob({ type, value, offset }: Entry): void {
    if (type === RecordType.JOB_PUT || type === RecordType.JOB_PAUSE || type === RecordType.JOB_RESUME) {
      this.#proposals.set(offset, type);
    }
    if (type === RecordType.JOB_PUT) {
      const put = taskd.JobPut.decode(value);
      const policy = (put.policy as taskd.RunPolicy | null) ?? noPolicy;
      const jobPolicy = put.jobPolicy as taskd.JobPolicy;
      const job = { name: put.name, generation: offset, policy, jobPolicy, changedAt: -1, isPaused: false };
      if (this.jobs.has(put.name)) this.#changes.set(offset, put);
      else this.jobs.set(put.name, job);
    } else if (type === RecordType.JOB_PLANNED) {
      const { name, version } = taskd.JobPlanned.decode(value);
      this.jobs.get(name)!.isPaused = this.#proposals.get(version) === RecordType.JOB_PAUSE;
      if (this.#changes.has(version)) this.#change(this.#changes.get(version)!, offset);
    } else if (type === RecordType.JOB_REFUSED) {
      throw new SimFailure(`a change of a job was refused: ${taskd.JobRefused.decode(value).message}`);
    }
  }

  #change(put: taskd.JobPut, offset: number): void {
    const job = this.jobs.get(put.name)!;
    job.policy = put.policy as taskd.RunPolicy;
    job.jobPolicy = put.jobPolicy as taskd.JobPolicy;
    job.changedAt = offset;
    for (const run of this.live) if (run.job === job) followLimits(run);
    for (const checker of this.checkers) checker.changed?.(job);
  }

  #create(entry: Entry, origin: LedgerRun['origin'], given: Partial<LedgerRun>): void {
    const { from, index = -1, job = from?.job, policy = (from ?? job)!.policy } = given;
    const run = {
      id: entry.offset,
      origin,
      job,
      policy,
      from,
      idempotencyKey: given.idempotencyKey ?? from?.idempotencyKey ?? '',
      fireMs: given.fireMs ?? from?.fireMs,
      index,
      token: -1,
      leases: 0,
      isPurged: false,
      state: 0,
      cause: -1,
      endedMs: 0,
    };
    if (origin === 'replay' && job !== undefined) followLimits(run);
    this.runs.set(run.id, run);
    this.live.add(run);
    // A request that its job's overlap rule refuses has ended already.
    this.#update(run, entry);
    for (const checker of this.checkers) checker.created?.(run, entry);
  }
}

function followLimits(run: LedgerRun): void {
  const { concurrency, rate = null } = run.job!.policy;
  run.policy = taskd.RunPolicy.decode(taskd.RunPolicy.encode({ ...run.policy, concurrency, rate }).finish());
}

export interface Fire {
  readonly job: LedgerJob;
  readonly fireMs: number;
  readonly merged: number;
  readonly skip: taskd.SkipReason | undefined;
  readonly inputs: readonly taskd.Input[];
}
