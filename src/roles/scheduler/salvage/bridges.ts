/**
 * Replay ignores a decision unless the state is the one on which it was made. After a gap that would void the rest of
 * the log: one lost Acquire voids all decisions of its owner. But each decision names its premises, and so tells what
 * the lost records did. A *bridge* puts these premises into the state just before the decision is replayed.
 *
 * A premise is believed only if a gap can explain it. So the decisions of a deposed owner stay void.
 */

import { replayRulesDefaults, replayRulesDialects } from '../../../model/replay-rules.js';
import { stepsMax } from '../../../model/steps.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { BatchClass } from '../../../storage/batch/header.js';
import type { StoredRecord } from '../../../storage/batch/record.js';
import { isLost, type LostRange } from '../../../storage/state-machine/damaged-log.js';
import type { CommittedBatch } from '../../../storage/state-machine/task-log.js';
import { noBytes, tryDecode } from '../core/formats/hot-records.js';
import { JobPlanner, planJob } from '../core/owner/jobs/job-planner.js';
import type { Replayer } from '../core/replay/replayer.js';
import type { Job } from '../core/tables/jobs/job-table.js';
import type { Tables } from '../core/tables/shard-state.js';

const { RecordType } = taskd;

export interface JobName {
  readonly appId: number;
  readonly name: string;
}

export function recordAt(offset: number, type: number, value: Uint8Array): StoredRecord {
  const unused = { key: undefined, headers: [], timestampDelta: 0, deliverAtMs: 0, origin: 0 };
  return { ...unused, targetTopicId: 0, targetPartition: 0, offset, type, value };
}

type State = Tables<
  | 'runs'
  | 'queues'
  | 'jobs'
  | 'journals'
  | 'lines'
  | 'logClock'
  | 'budgets'
  | 'rules'
  | 'logCopiesFrom'
  | 'ownership'
  | 'nextOffset'
  | 'appendMs'
>;

export class Bridges {
  /** The gaps that replay has passed. */
  readonly gaps: LostRange[] = [];
  /** Runs that later records name, but that the state lacks. */
  readonly lostRuns: Set<number> = new Set<number>();
  /** Runs that were still unfinished after the latest gap, because they got a lease. */
  readonly leasedRuns: Set<number> = new Set<number>();
  /** Runs that have ended in a gap, because a run behind them in their line (see run-lines.ts) got a lease. */
  readonly overtakenRuns: Set<number> = new Set<number>();
  /** Jobs that later records name, but that the state lacks. */
  readonly lostJobs: JobName[] = [];
  /** For lost jobs that later records know only by their generation: their runs. */
  readonly namelessJobs: Map<number, number[]> = new Map<number, number[]>();
  /** Jobs whose latest change is lost, with the offset of that change. */
  readonly outdatedJobs: Map<Job, number> = new Map<Job, number>();
  readonly #state: State;
  readonly #replayer: Replayer;
  readonly #folderRules: number;
  readonly #planner: JobPlanner;
  /** A job that was put again after its first JobPut was lost has another generation than its fires name. */
  readonly #byVersion = new Map<number, Job>();

  constructor(state: State, replayer: Replayer, folderRules: number) {
    this.#folderRules = folderRules;
    this.#state = state;
    this.#replayer = replayer;
    this.#planner = new JobPlanner(planJob, state);
  }

  /** Call this when replay reaches a gap. The owner's answers to the waiting proposals may have been in it. */
  pass(gap: LostRange): void {
    const state = this.#state;
    this.gaps.push(gap);
    this.leasedRuns.clear();
    state.budgets.mayLackRecords = true;
    if (state.ownership.generation === 0) state.rules = this.#folderRules;
    if (state.rules >= replayRulesDefaults) state.logCopiesFrom ??= 0;
    state.ownership.epoch = Math.max(0, state.ownership.epoch);
    for (const job of [...state.jobs.proposed]) while (job.proposals.length > 0) this.#answer(job);
  }

  replay(record: StoredRecord, batch: CommittedBatch): void {
    const isBridged = this.gaps.length > 0 && batch.batchClass !== BatchClass.CLIENT;
    this.#replayer.apply(isBridged ? this.#bridge(record, record.value ?? noBytes) : record, batch);
  }

  /** Returns the record to replay. */
  #bridge(record: StoredRecord, value: Uint8Array): StoredRecord {
    const { type } = record;
    if (type === RecordType.ACQUIRE) this.#acquire(value);
    else if (type === RecordType.RUN_REPORT) this.#token(tryDecode(taskd.RunReport, value));
    else if (type === RecordType.RUN_STEP) this.#step(tryDecode(taskd.RunStep, value));
    else if (!this.#isCurrent(type, value)) return record;
    switch (type) {
      case RecordType.RUN_LEASED:
        this.#lease(taskd.RunLeased.decode(value), record.offset);
        break;
      case RecordType.LEASE_BEGUN:
      case RecordType.LEASE_RETURNED:
      case RecordType.LEASE_LOST:
      case RecordType.ATTEMPT_TIMED_OUT:
        this.#token(taskd.LeaseLost.decode(value));
        break;
      case RecordType.JOB_PLANNED:
        this.#planned(taskd.JobPlanned.decode(value));
        break;
      case RecordType.RUN_SCHEDULED:
      case RecordType.FIRE_SKIPPED:
        return this.#fire(record, taskd.FireSkipped.decode(value));
    }
    return record;
  }

  #acquire(value: Uint8Array): void {
    const { ownership } = this.#state;
    const generation = tryDecode(taskd.Acquire, value)?.generation ?? 0;
    if (ownership.epoch < this.gaps.at(-1)!.to) ownership.generation = Math.max(ownership.generation, generation - 1);
  }

  /** True for a decision of the current owner. An epoch in a gap is that of an owner whose Acquire is lost. */
  #isCurrent(type: number, value: Uint8Array): boolean {
    if (type < RecordType.RELEASE || type === RecordType.CHECKPOINT_PIECE) return false;
    const { ownership } = this.#state;
    // All other decisions have their epoch in the same field as a Release.
    const epoch = tryDecode<{ epoch: number }>(
      type === RecordType.PARENT_REPLAY ? taskd.ParentReplay : taskd.Release,
      value,
    )?.epoch;
    if (epoch !== undefined && epoch > ownership.epoch && isLost(this, epoch)) ownership.epoch = epoch;
    return epoch === ownership.epoch;
  }

  /** The run was waiting, whatever happened to its earlier lease. */
  #lease({ run, attempt, lost }: taskd.RunLeased, offset: number): void {
    const { runs } = this.#state;
    const row = runs.find(run);
    if (row === 0 && run >= this.gaps[0]!.from) this.lostRuns.add(run);
    if (row === 0 || !runs.isLive(row)) return;
    this.leasedRuns.add(run);
    this.#overtake(row);
    if (Math.max(run, runs.lease.get(row)) >= this.gaps.at(-1)!.to) return;
    this.#endLease(row, offset);
    if (!runs.isLive(row)) return;
    runs.attempts.set(row, attempt - 1);
    runs.lost.set(row, lost);
  }

  #overtake(row: number): void {
    const { runs, lines } = this.#state;
    for (let ahead = lines.predecessor(row); ahead !== 0; ahead = lines.predecessor(ahead)) {
      if (this.overtakenRuns.has(runs.id.get(ahead))) return;
      this.overtakenRuns.add(runs.id.get(ahead));
    }
  }

  /** A token in a gap is that of a lost RunLeased. */
  #token(message: { readonly run: number; readonly token: number } | undefined): void {
    if (message === undefined || !isLost(this, message.token)) return;
    const { runs, ownership } = this.#state;
    const { run, token } = message;
    const row = runs.find(run);
    if (row === 0) this.lostRuns.add(run);
    if (row === 0 || !runs.isLive(row) || runs.lease.get(row) >= token) return;
    this.#overtake(row);
    this.#endLease(row, token);
    const lease = { epoch: ownership.epoch, run, attempt: runs.attempts.get(row) + 1, lost: runs.lost.get(row) };
    this.#apply(token, RecordType.RUN_LEASED, taskd.RunLeased.encode({ ...lease, workerId: 'unknown' }).finish());
  }

  /** The lease has stored the steps before this one, perhaps in a gap. See damaged-journals.ts. */
  #step(message: taskd.RunStep | undefined): void {
    if (message === undefined || message.token >= this.gaps.at(-1)!.to) return;
    this.#token(message);
    const { runs, journals } = this.#state;
    const row = runs.find(message.run);
    if (row === 0 || !runs.isLeased(row) || runs.lease.get(row) !== message.token) return;
    const stored = (journals.ensure(row).stored ??= []);
    while (stored.length < Math.min(message.sequence - 1, stepsMax)) stored.push(0);
  }

  /** Ends the run's lease, if it has one, and counts no attempt. */
  #endLease(row: number, offset: number): void {
    if (this.#state.runs.isLeased(row)) this.#replayer.runs.attempts.takeBack(row, offset, this.#state.appendMs);
  }

  #planned({ appId, name, version, nextFireMs }: taskd.JobPlanned): void {
    const { jobs } = this.#state;
    const job = jobs.find(appId, name);
    const proposal = job?.proposals[0];
    if (job !== undefined && proposal?.offset === version && proposal.put !== undefined) {
      this.#byVersion.set(version, job);
      this.outdatedJobs.delete(job);
    } else if (!job?.isInForce) {
      this.lostJobs.push({ appId, name });
      // A pause or resume of a lost job must not take effect.
      if (proposal?.offset === version) this.#answer(job!);
    } else if (isLost(this, version)) {
      // The change is unknown, but the plan shows whether it left a scheduled job paused.
      const isPaused = job.put!.cron === '' ? job.paused : nextFireMs == null;
      const later = job.proposals;
      job.proposals = [];
      jobs.propose(job, { offset: version, kind: isPaused ? 'pause' : 'resume', put: undefined });
      job.proposals = [...job.proposals, ...later];
      this.outdatedJobs.set(job, version);
    }
  }

  /** The job had this fire planned. Decodes a RunScheduled too, whose fields are those of a FireSkipped. */
  #fire(record: StoredRecord, fire: taskd.FireSkipped): StoredRecord {
    const job = this.#state.jobs.byGeneration(fire.job) ?? this.#byVersion.get(fire.version);
    if (!job?.isInForce) {
      if (!isLost(this, fire.job)) return record;
      const runs = this.namelessJobs.get(fire.job) ?? [];
      this.namelessJobs.set(fire.job, runs);
      if (record.type === RecordType.RUN_SCHEDULED) runs.push(record.offset);
      return record;
    }
    if (fire.version > job.version && isLost(this, fire.version)) this.outdatedJobs.set(job, fire.version);
    else if (fire.version !== job.version) return record;
    if (fire.inputs.length === 0) job.nextFireMs = fire.fireMs;
    // Only a job that isn't paused fires.
    job.paused = job.isHeld = false;
    job.pausedMs = 0;
    const value = taskd.FireSkipped.encode({ ...fire, job: job.generation, version: job.version }).finish();
    return { ...record, value };
  }

  /** Answers the job's oldest proposal as its owner would have. */
  #answer(job: Job): void {
    const { ownership, appendMs, rules, nextOffset } = this.#state;
    const proposal = job.proposals[0]!;
    const plan = this.#planner.judge(job, proposal, appendMs, rules >= replayRulesDialects);
    const about = { epoch: ownership.epoch, appId: job.appId, name: job.name, version: proposal.offset };
    if (plan.accepted) {
      const planned = { ...about, dialect: plan.dialect, nextFireMs: plan.nextFireMs ?? null, inputs: [...job.inputs] };
      this.#byVersion.set(proposal.offset, job);
      this.#apply(nextOffset, RecordType.JOB_PLANNED, taskd.JobPlanned.encode(planned).finish());
    } else {
      this.#apply(nextOffset, RecordType.JOB_REFUSED, taskd.JobRefused.encode({ ...about, ...plan }).finish());
    }
  }

  #apply(offset: number, type: number, value: Uint8Array): void {
    const { appendMs: appendTimestampMs, nextOffset } = this.#state;
    const records = [recordAt(offset, type, value)];
    this.#replayer.apply(records[0]!, { baseOffset: offset, appendTimestampMs, batchClass: BatchClass.OWNER, records });
    this.#state.nextOffset = nextOffset;
  }
}
