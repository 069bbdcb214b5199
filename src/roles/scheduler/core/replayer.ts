import { digestTextLength } from '../../../base/digest.js';
import { ErrorCode } from '../../../base/errors.js';
import { nameLengthMax } from '../../../base/limits.js';
import {
  replayRulesCheckpoints,
  replayRulesFirst,
  replayRulesFullDisk,
  replayRulesGateway,
  replayRulesRequests,
  replayRulesTeam,
  replayRulesTiming,
} from '../../../model/replay-rules.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { BatchClass } from '../../../storage/batch/header.js';
import type { StoredRecord } from '../../../storage/batch/record.js';
import type { CommittedBatch } from '../../../storage/state-machine/task-log.js';
import { AppMachine } from './app-machine.js';
import { applyAudited, isAudited } from './audit/audit-recorder.js';
import { noBytes, tryDecode } from './hot-records.js';
import { JobMachine } from './jobs/job-machine.js';
import type { Job } from './jobs/job-table.js';
import { hurry } from './runs/hurry.js';
import { RunCreator } from './runs/run-creator.js';
import { RunMachine } from './runs/run-machine.js';
import type { ShardState } from './shard-state.js';
import { CallMachine } from './steps/call-machine.js';
import { applySignal } from './steps/signals.js';

const { RecordType } = taskd;
const byClient = 1 << BatchClass.CLIENT;
const byWorker = 1 << BatchClass.WORKER;
const byOwner = 1 << BatchClass.OWNER;

/**
 * Says who is allowed to write each type of record: clients, workers or the owner. The index is the record type, and
 * the value is a bit mask of batch classes. Replay ignores a record whose type isn't listed, or whose batch has another
 * class.
 */
const writers: Uint8Array = new Uint8Array(128);
for (const type of [
  RecordType.JOB_PUT,
  RecordType.JOB_PAUSE,
  RecordType.JOB_RESUME,
  RecordType.JOB_DELETE,
  RecordType.JOB_RUN,
  RecordType.RUN_SUBMIT,
  RecordType.OUTBOX_RELEASE,
  RecordType.RUN_CANCEL,
  RecordType.RUN_HURRY,
  RecordType.RUN_REPLAY,
  RecordType.APP_LIMITS,
  RecordType.APP_PAUSE,
  RecordType.CALENDAR_PUT,
  RecordType.APP_DELETE,
  RecordType.RUN_DISCARD,
  RecordType.RUN_SIGNAL,
]) {
  writers[type] = byClient;
}
writers[RecordType.RUN_REPORT] = byWorker | byOwner;
writers[RecordType.WORKER_ALIVE] = byWorker;
for (const type of [
  RecordType.ACQUIRE,
  RecordType.RELEASE,
  RecordType.JOB_PLANNED,
  RecordType.JOB_REFUSED,
  RecordType.RUN_SCHEDULED,
  RecordType.FIRE_SKIPPED,
  RecordType.RUN_REFUSED,
  RecordType.RUN_EXPIRED,
  RecordType.RUN_LEASED,
  RecordType.LEASE_RETURNED,
  RecordType.LEASE_LOST,
  RecordType.ATTEMPT_TIMED_OUT,
  RecordType.LEASE_BEGUN,
  RecordType.RUN_SPLIT,
  RecordType.RUN_PART,
  RecordType.RUN_JOINED,
  RecordType.PARENT_REPLAY,
  RecordType.PART_ORPHANED,
  RecordType.FIRE_PLANNED,
  RecordType.RUN_REVISED,
  RecordType.CHECKPOINT_PIECE,
  RecordType.CHECKPOINT,
  RecordType.CARRY,
  RecordType.SHARD_HEAD,
  RecordType.FIRES_HELD,
  RecordType.PAUSE_COPY,
  RecordType.RUNS_FORGOTTEN,
  RecordType.RUN_STEP,
  RecordType.STEP_DUE,
  RecordType.RUN_WOKEN,
  RecordType.CALL_TAKEN,
  RecordType.CALL_ANSWERED,
  RecordType.CALL_DROPPED,
  RecordType.COMPENSATION_EXPIRED,
]) {
  writers[type] = byOwner;
}

/**
 * If the last replayed record was a decision of the shard's current owner, this is the run or job that it concerned.
 * The owner uses it to mark its decision as no longer pending.
 */
export interface DecisionTarget {
  /**
   * Id of the run, or -1 if there is none. If one decision consists of several RunPart records, only the last of them
   * sets this field.
   */
  decidedRun: number;
  /** The job, or undefined if there is none. */
  decidedJob: Job | undefined;
}

/**
 * Applies records to the state, through the state machines for runs and jobs. The result is deterministic: it depends
 * only on the state, the record, and the class and append time of the record's batch. A malformed record never causes
 * an exception. A record that has no effect is called *void*.
 */
export class Replayer {
  readonly #state: ShardState;
  readonly runs: RunMachine;
  readonly #creator: RunCreator;
  readonly #jobs: JobMachine;
  readonly #apps: AppMachine;
  readonly #calls: CallMachine;
  readonly target: DecisionTarget = { decidedRun: -1, decidedJob: undefined };

  constructor(state: ShardState) {
    this.#state = state;
    this.runs = new RunMachine(state);
    this.#creator = new RunCreator(state, this.runs);
    this.#jobs = new JobMachine(state, this.runs, this.#creator);
    this.#apps = new AppMachine(state, this.runs, this.#jobs);
    this.#calls = new CallMachine(state, this.runs, this.#creator);
  }

  /** Returns true if the record took effect. */
  apply(record: StoredRecord, batch: CommittedBatch): boolean {
    this.target.decidedRun = -1;
    this.target.decidedJob = undefined;
    this.#state.appendMs = batch.appendTimestampMs;
    let tookEffect = false;
    if (((writers[record.type] ?? 0) & (1 << batch.batchClass)) === 0) {
      this.#state.forbiddenRecords++;
    } else if (isAudited(record) && this.#state.rules >= replayRulesTeam) {
      tookEffect = !this.#isRepeat(record, batch.batchClass) && this.#applyAudited(record, batch.appendTimestampMs);
    } else {
      tookEffect = !this.#isRepeat(record, batch.batchClass) && this.#apply(record, batch.appendTimestampMs);
    }
    if (!tookEffect) this.#state.voidRecords++;
    this.#state.nextOffset = record.offset + 1;
    return tookEffect;
  }

  /**
   * True if a client has sent this record before. The key of a client's record is a request id, so a repeated record
   * has the same key as an earlier one.
   */
  #isRepeat({ key, offset }: StoredRecord, writer: BatchClass): boolean {
    if (key === undefined || writer !== BatchClass.CLIENT || this.#state.rules < replayRulesRequests) return false;
    return !this.#state.requests.add(key, offset);
  }

  #applyAudited(record: StoredRecord, appendMs: number): boolean {
    return applyAudited(this.#state, record, () => this.#apply(record, appendMs));
  }

  #apply(record: StoredRecord, appendMs: number): boolean {
    switch (record.type) {
      case RecordType.RUN_SUBMIT:
        return this.#creator.submittedByClient(record, appendMs);
      case RecordType.RUN_LEASED:
        return this.#leased(record, appendMs);
      case RecordType.RUN_REPORT:
        return this.runs.reported(record, appendMs);
      default:
        return this.#applyRare(record, record.value ?? noBytes, appendMs);
    }
  }

  #leased(record: StoredRecord, appendMs: number): boolean {
    const value = record.value ?? noBytes;
    const fields = this.runs.readLeased(value);
    if (fields === undefined || fields.epoch !== this.#state.ownership.epoch) return false;
    this.target.decidedRun = fields.run;
    return this.runs.leased(value, fields, record.offset, appendMs);
  }

  #applyRare(record: StoredRecord, value: Uint8Array, appendMs: number): boolean {
    const { offset } = record;
    switch (record.type) {
      case RecordType.RUN_STEP: {
        const message = this.#state.hasSteps ? tryDecode(taskd.RunStep, value) : undefined;
        if (message === undefined || !this.runs.steps.stored(message, offset, appendMs)) return false;
        this.#calls.stepStored(message, offset, appendMs);
        return true;
      }
      case RecordType.CALL_TAKEN:
      case RecordType.CALL_ANSWERED:
      case RecordType.CALL_DROPPED:
        return this.#state.hasSteps && this.#decisionOnCall(record.type, value, offset, appendMs);
      case RecordType.STEP_DUE: {
        const message = tryDecode(taskd.StepDue, value);
        if (message === undefined || !this.#isCurrentEpoch(message.epoch)) return false;
        return this.runs.steps.due(message, offset, appendMs);
      }
      case RecordType.RUN_WOKEN: {
        const message = this.#state.hasResumptions ? tryDecode(taskd.RunWoken, value) : undefined;
        return message !== undefined && this.runs.steps.woken(message, appendMs);
      }
      case RecordType.RUN_CANCEL: {
        const message = tryDecode(taskd.RunCancel, value);
        if (message === undefined) return false;
        if (message.isSecond && this.runs.cancelledAgain(message.run, offset, appendMs)) return true;
        return this.runs.cancelled(message.run, offset, appendMs);
      }
      case RecordType.RUN_HURRY: {
        if (!this.#state.hasTiming) return false;
        const message = tryDecode(taskd.RunHurry, value);
        if (message === undefined) return this.#malformed(offset);
        const problem = hurry(this.#state, this.runs.waiting, message.run, appendMs);
        return problem === '' || this.#refused(offset, ErrorCode.CONFLICT, problem);
      }
      case RecordType.RUN_EXPIRED: {
        const message = this.#state.hasTiming ? tryDecode(taskd.RunExpired, value) : undefined;
        if (message === undefined || !this.#isCurrentEpoch(message.epoch)) return false;
        this.target.decidedRun = message.run;
        return this.runs.expired(message, offset, appendMs);
      }
      case RecordType.COMPENSATION_EXPIRED: {
        const message = tryDecode(taskd.CompensationExpired, value);
        if (message === undefined || !this.#isCurrentEpoch(message.epoch)) return false;
        return this.runs.compensationExpired(message.run, offset, appendMs);
      }
      case RecordType.RUN_REPLAY: {
        const message = tryDecode(taskd.RunReplay, value);
        return message !== undefined && this.#creator.replayed(offset, message, appendMs);
      }
      case RecordType.RUN_SIGNAL:
        return this.#state.hasSteps && this.#signalled(tryDecode(taskd.RunSignal, value), offset, appendMs);
      case RecordType.JOB_PUT: {
        const put = tryDecode(taskd.JobPut, value);
        if (put === undefined) return this.#malformed(offset);
        if (!isJobName(put.name)) return this.#misnamed(offset, put.name);
        // Copy the arguments, so that the job doesn't keep the whole batch in memory.
        put.arguments = new Uint8Array(put.arguments);
        put.argumentsArtifact = this.#state.hasArtifacts ? put.argumentsArtifact.slice(0, digestTextLength) : '';
        if (!this.#state.hasPolicies) put.policy = put.jobPolicy = null;
        if (this.#state.rules < replayRulesTeam) put.description = put.owner = null;
        if (this.#state.rules < replayRulesGateway) put.externalId = null;
        if (put.jobPolicy?.afterAny && this.#state.rules < replayRulesGateway) put.jobPolicy.afterAny = null;
        return this.#jobs.proposed(put.appId, put.name, { offset, kind: 'put', put });
      }
      case RecordType.JOB_PAUSE:
      case RecordType.JOB_RESUME: {
        const kind = record.type === RecordType.JOB_PAUSE ? 'pause' : 'resume';
        const message = tryDecode(taskd.JobPause, value);
        if (message === undefined) return this.#malformed(offset);
        if (!isJobName(message.name)) return this.#misnamed(offset, message.name);
        return this.#jobs.proposed(message.appId, message.name, { offset, kind, put: undefined });
      }
      case RecordType.JOB_DELETE: {
        const message = tryDecode(taskd.JobDelete, value);
        if (message === undefined) return this.#malformed(offset);
        if (!isJobName(message.name)) return this.#misnamed(offset, message.name);
        return this.#jobs.deleted(message.appId, message.name, offset, appendMs);
      }
      case RecordType.JOB_RUN: {
        const message = tryDecode(taskd.JobRun, value);
        return message !== undefined && this.#jobs.runRequested(message, offset, appendMs);
      }
      case RecordType.OUTBOX_RELEASE: {
        const message = tryDecode(taskd.OutboxRelease, value);
        return message !== undefined && this.#apps.outboxReleased(message, offset);
      }
      case RecordType.WORKER_ALIVE:
        return true;
      case RecordType.ACQUIRE:
        return this.#acquired(tryDecode(taskd.Acquire, value), offset);
      case RecordType.RELEASE:
        return this.#released(tryDecode(taskd.Release, value), offset);
      case RecordType.JOB_PLANNED:
      case RecordType.JOB_REFUSED:
      case RecordType.RUN_SCHEDULED:
      case RecordType.FIRE_SKIPPED:
        return this.#decisionOnJob(record.type, value, offset, appendMs);
      case RecordType.APP_LIMITS:
      case RecordType.CALENDAR_PUT:
      case RecordType.APP_DELETE:
      case RecordType.RUN_DISCARD:
        return this.#state.hasPolicies && this.#commandOnApp(record.type, value, offset, appendMs);
      case RecordType.APP_PAUSE:
      case RecordType.PAUSE_COPY:
        return this.#state.rules >= replayRulesTiming && this.#pause(record.type, value, offset, appendMs);
      case RecordType.RUN_SPLIT:
      case RecordType.RUN_PART:
      case RecordType.RUN_JOINED:
        return this.#decisionOnParent(record.type, value, offset, appendMs);
      case RecordType.PARENT_REPLAY:
      case RecordType.PART_ORPHANED:
        return this.#state.keepsDecisions && this.#repair(record.type, value, offset, appendMs);
      case RecordType.CHECKPOINT_PIECE:
      case RecordType.CHECKPOINT:
      case RecordType.CARRY:
      case RecordType.SHARD_HEAD:
        return this.#state.rules >= replayRulesCheckpoints && this.#cleaning(record, value);
      case RecordType.FIRES_HELD:
      case RecordType.RUNS_FORGOTTEN:
        return this.#state.rules >= replayRulesFullDisk && this.#decisionOnDisk(record.type, value);
      case RecordType.FIRE_PLANNED: {
        const message = tryDecode(taskd.FirePlanned, value);
        if (message === undefined || !this.#isCurrentEpoch(message.epoch)) return false;
        this.target.decidedJob = this.#state.jobs.byGeneration(message.job);
        return this.#jobs.firePlanned(message, appendMs);
      }
      case RecordType.RUN_REVISED: {
        const message = tryDecode(taskd.RunRevised, value);
        if (message === undefined || !this.#isCurrentEpoch(message.epoch)) return false;
        this.target.decidedRun = message.run;
        return this.runs.changes.revised(message);
      }
      default:
        return this.#decisionOnRun(record.type, value, offset, appendMs);
    }
  }

  #signalled(signal: taskd.RunSignal | undefined, offset: number, appendMs: number): boolean {
    if (signal === undefined) return this.#malformed(offset);
    const outcome = applySignal(this.#state, this.runs.steps, signal, offset, appendMs);
    return typeof outcome === 'boolean' ? outcome : this.#refused(offset, outcome.code, outcome.message);
  }

  #cleaning(record: StoredRecord, value: Uint8Array): boolean {
    const { space } = this.#state;
    if (record.type === RecordType.CHECKPOINT_PIECE) return true;
    try {
      if (record.type === RecordType.CARRY) {
        const carry = taskd.Carry.decode(value);
        return this.#isCurrentEpoch(carry.epoch) && space.carried(carry, record);
      }
      if (record.type === RecordType.SHARD_HEAD) {
        const head = taskd.ShardHead.decode(value);
        return this.#isCurrentEpoch(head.epoch) && space.headed(head);
      }
      const checkpoint = taskd.Checkpoint.decode(value);
      if (!this.#isCurrentEpoch(checkpoint.epoch)) return false;
      space.checkpoint = checkpoint;
      return true;
    } catch {
      return false;
    }
  }

  #decisionOnCall(type: number, value: Uint8Array, offset: number, appendMs: number): boolean {
    const codec =
      type === RecordType.CALL_TAKEN
        ? taskd.CallTaken
        : type === RecordType.CALL_ANSWERED
          ? taskd.CallAnswered
          : taskd.CallDropped;
    const message = tryDecode<taskd.CallTaken | taskd.CallAnswered | taskd.CallDropped>(codec, value);
    if (message === undefined || !this.#isCurrentEpoch(message.epoch)) return false;
    if (message instanceof taskd.CallTaken) return this.#calls.taken(message, offset, appendMs);
    if (message instanceof taskd.CallAnswered) return this.#calls.answered(message, offset, appendMs);
    return this.#calls.dropped(message, offset, appendMs);
  }

  #decisionOnDisk(type: number, value: Uint8Array): boolean {
    const codec = type === RecordType.FIRES_HELD ? taskd.FiresHeld : taskd.RunsForgotten;
    const message = tryDecode<taskd.FiresHeld | taskd.RunsForgotten>(codec, value);
    if (message === undefined || !this.#isCurrentEpoch(message.epoch)) return false;
    if (message instanceof taskd.RunsForgotten) this.runs.forgotten(message);
    else this.#state.firesHeldUntilMs = message.untilMs ?? Number.POSITIVE_INFINITY;
    return true;
  }

  #commandOnApp(type: number, value: Uint8Array, offset: number, appendMs: number): boolean {
    if (type === RecordType.APP_LIMITS) {
      const limits = tryDecode(taskd.AppLimits, value);
      return limits === undefined ? this.#malformed(offset) : this.#apps.limited(limits, offset);
    }
    if (type === RecordType.CALENDAR_PUT) {
      const put = tryDecode(taskd.CalendarPut, value);
      return put === undefined ? this.#malformed(offset) : this.#apps.calendarPut(put, offset);
    }
    if (type === RecordType.RUN_DISCARD) {
      const discard = tryDecode(taskd.RunDiscard, value);
      if (discard !== undefined && this.runs.discarded(discard.run, offset, appendMs)) return true;
      return this.#refused(offset, ErrorCode.CONFLICT, 'the run has already been replayed or purged');
    }
    const deletion = tryDecode(taskd.AppDelete, value);
    return deletion === undefined ? this.#malformed(offset) : this.#apps.deleted(deletion.appId, offset, appendMs);
  }

  #pause(type: number, value: Uint8Array, offset: number, appendMs: number): boolean {
    if (type === RecordType.PAUSE_COPY) {
      const copy = tryDecode(taskd.PauseCopy, value);
      return copy !== undefined && this.#isCurrentEpoch(copy.epoch) && this.#apps.pausesCopied(copy);
    }
    const pause = tryDecode(taskd.AppPause, value);
    return pause === undefined ? this.#malformed(offset) : this.#apps.paused(pause, offset, appendMs);
  }

  #decisionOnParent(type: number, value: Uint8Array, offset: number, appendMs: number): boolean {
    const codec =
      type === RecordType.RUN_SPLIT ? taskd.RunSplit : type === RecordType.RUN_PART ? taskd.RunPart : taskd.RunJoined;
    const message = tryDecode<taskd.RunSplit | taskd.RunPart | taskd.RunJoined>(codec, value);
    if (message === undefined || !this.#isCurrentEpoch(message.epoch)) return false;
    if (!(message instanceof taskd.RunPart && message.more)) this.target.decidedRun = message.run;
    if (message instanceof taskd.RunSplit) return this.#creator.split(message, appendMs);
    if (message instanceof taskd.RunPart) return this.#creator.partCreated(message, offset, appendMs);
    return this.#creator.joined(message.run, offset, appendMs);
  }

  #repair(type: number, value: Uint8Array, offset: number, appendMs: number): boolean {
    const codec = type === RecordType.PARENT_REPLAY ? taskd.ParentReplay : taskd.PartOrphaned;
    const message = tryDecode<taskd.ParentReplay | taskd.PartOrphaned>(codec, value);
    if (message === undefined || !this.#isCurrentEpoch(message.epoch)) return false;
    this.target.decidedRun = message.run;
    return message instanceof taskd.PartOrphaned
      ? this.#creator.orphaned(message, offset, appendMs)
      : this.#creator.parentReplayed(offset, message.run, appendMs);
  }

  #decisionOnRun(type: number, value: Uint8Array, offset: number, appendMs: number): boolean {
    if (type === RecordType.RUN_REFUSED) {
      const refused = tryDecode(taskd.RunRefused, value);
      if (refused === undefined || !this.#isCurrentEpoch(refused.epoch)) return false;
      this.target.decidedRun = refused.run;
      return this.runs.refused(refused.run, offset, appendMs);
    }
    // The remaining types are LeaseReturned, LeaseLost, LeaseBegun and AttemptTimedOut. A LeaseBegun has the fields
    // of the others with the same numbers, so its decoder reads them all.
    const message = tryDecode(taskd.LeaseBegun, value);
    if (message === undefined || !this.#isCurrentEpoch(message.epoch)) return false;
    const { run, token } = message;
    this.target.decidedRun = run;
    if (type === RecordType.LEASE_RETURNED) return this.runs.returned(run, token, offset, appendMs);
    if (type === RecordType.LEASE_LOST) return this.runs.lost(run, token, offset, appendMs);
    if (type === RecordType.LEASE_BEGUN) return this.runs.begun(message, appendMs);
    return type === RecordType.ATTEMPT_TIMED_OUT && this.runs.timedOut(run, token);
  }

  #decisionOnJob(type: number, value: Uint8Array, offset: number, appendMs: number): boolean {
    if (type === RecordType.JOB_PLANNED || type === RecordType.JOB_REFUSED) {
      const isPlan = type === RecordType.JOB_PLANNED;
      const message = isPlan ? tryDecode(taskd.JobPlanned, value) : tryDecode(taskd.JobRefused, value);
      if (message === undefined || !this.#isCurrentEpoch(message.epoch)) return false;
      this.target.decidedJob = this.#state.jobs.find(message.appId, message.name);
      return isPlan
        ? this.#jobs.planned(message as taskd.JobPlanned, appendMs)
        : this.#jobs.refused(message as taskd.JobRefused);
    }
    const isFire = type === RecordType.RUN_SCHEDULED;
    const message = isFire ? tryDecode(taskd.RunScheduled, value) : tryDecode(taskd.FireSkipped, value);
    if (message === undefined || !this.#isCurrentEpoch(message.epoch)) return false;
    this.target.decidedJob = this.#state.jobs.byGeneration(message.job);
    return isFire
      ? this.#jobs.scheduled(message, offset, appendMs)
      : this.#jobs.skipped(message as taskd.FireSkipped, appendMs);
  }

  /** A decision of an earlier epoch has no effect. */
  #isCurrentEpoch(epoch: number): boolean {
    return epoch === this.#state.ownership.epoch;
  }

  /**
   * Applies an Acquire record, which makes its writer the owner of the shard. The *generation* counts how often the
   * shard has been acquired. The Acquire is ignored unless it contains the current generation + 1. A lower number means
   * that another process has acquired the shard in the meantime. A higher number is invalid: if jumps were allowed, one
   * record could jump to the maximum value and leave no generation for the next owner.
   */
  #acquired(message: taskd.Acquire | undefined, offset: number): boolean {
    const { ownership } = this.#state;
    if (message === undefined || message.generation !== ownership.generation + 1) return false;
    if (message.rules > this.#state.rules) {
      const wasFirst = this.#state.rules === replayRulesFirst;
      this.#state.rules = message.rules;
      if (wasFirst) this.runs.rulesChanged();
    }
    ownership.epoch = offset;
    ownership.generation = message.generation;
    ownership.owner = message.owner;
    ownership.host = message.address?.host ?? '';
    ownership.port = message.address?.port ?? 0;
    return true;
  }

  /** The owner has released the shard, which has no owner until the next Acquire. */
  #released(message: taskd.Release | undefined, offset: number): boolean {
    if (message === undefined || !this.#isCurrentEpoch(message.epoch)) return false;
    Object.assign(this.#state.ownership, { epoch: offset, owner: '', host: '', port: 0 });
    return true;
  }

  /**
   * Refuses a client's malformed change to a job or app. Stores the refusal as the record's verdict, because the client
   * might be waiting to learn the outcome.
   */
  #malformed(offset: number): boolean {
    return this.#refused(offset, ErrorCode.MALFORMED, 'the record is malformed');
  }

  /**
   * Refuses a proposal with an invalid job name. Normally the owner refuses a proposal by writing a JobRefused record.
   * But that record would copy the invalid name into the log again, so replay refuses the proposal directly.
   */
  #misnamed(offset: number, name: string): boolean {
    const message = `a job's name must have 1 to ${nameLengthMax} characters, not ${name.length}`;
    return this.#refused(offset, ErrorCode.INVALID, message);
  }

  #refused(offset: number, code: ErrorCode, message: string): boolean {
    this.#state.verdicts.set(offset, { accepted: false, code, message });
    this.#state.observer.decided(offset);
    return false;
  }
}

const isJobName = (name: string): boolean => name !== '' && name.length <= nameLengthMax;
