/**
 * The records of a run. A worker may also write those with a star. The offset of a RunLeased is the token of its lease.
 *
 * | event                                    | record            | writer | the run's next state                           |
 * | ---------------------------------------- | ----------------- | ------ | ---------------------------------------------- |
 * | a client submits a run                   | RunSubmit         | client | SCHEDULED until it is due, then READY          |
 * | a job fires                              | RunScheduled      | owner  | READY                                          |
 * | a client runs a job now                  | JobRun            | client | READY, or REFUSED by the overlap rule          |
 * | a run lacks fixed settings of its task   | RunPrepared       | owner  | unchanged; DEAD if all workers refuse it       |
 * | its task's order or budget is in a cycle | RunWaived         | owner  | unchanged; READY if only its order held it     |
 * | a worker has credit                      | RunLeased         | owner  | RUNNING; the run is sent to the worker         |
 * | a run's only attempt may start           | LeaseBegun        | owner  | RUNNING; the worker calls the processor        |
 * | the processor has ended                  | RunReport         | owner* | SUCCEEDED, RETRY_WAIT, DEAD or TIMED_OUT       |
 * | the attempt continues outside the worker | RunReport         | owner* | RUNNING, until a later RunReport               |
 * | the processor stores a step              | RunStep           | owner  | unchanged; its journal gets an entry           |
 * | the processor has emitted values         | RunOutput         | owner  | unchanged; watchers get the values             |
 * | the processor has reported progress      | RunsProgressed    | owner  | unchanged; runs/run-progress.ts has it         |
 * | the processor only waits                 | RunReport         | owner* | SCHEDULED until its journal gets an entry      |
 * | a sleep or a timeout is over             | StepDue           | owner  | READY if the run was suspended                 |
 * | code goes on after a suspension          | RunWoken          | owner  | READY if the run was suspended                 |
 * | code keeps failing after suspensions     | RunWoken, StepDue | owner  | READY after growing delays                     |
 * | the worker stops in order                | RunReport         | owner* | READY; DEAD if the run has only one attempt    |
 * | a service says "not now"                 | RunReport         | owner* | READY; nothing is counted                      |
 * | the same, but the report must wait       | RunThrottle       | owner  | unchanged; other runs wait                     |
 * | the worker is lost                       | LeaseLost         | owner  | READY, RETRY_WAIT; DEAD after too many losses  |
 * | a lease ends before its attempt starts   | LeaseReturned     | owner  | READY; nothing is counted                      |
 * | the worker doesn't act on a timeout      | AttemptTimedOut   | owner  | CANCELLING                                     |
 * | a client cancels a run                   | RunCancel         | client | CANCELLED, or CANCELLING while an attempt runs |
 * | a client ends a delay                    | RunHurry          | client | READY                                          |
 * | it is too late to start an attempt       | RunExpired        | owner  | TIMED_OUT: runs/start-deadlines.ts             |
 * | it is too late to finish                 | RunOverdue        | owner  | as after a cancel, but TIMED_OUT               |
 * | a run with parts is due                  | RunSplit, RunPart | owner  | SCHEDULED; its parts are created               |
 * | all its parts have ended                 | RunJoined         | owner  | READY for its summary, or a final state        |
 * | a client replays a dead letter           | RunReplay         | client | unchanged; a new run is created                |
 * | its last dead part's replay succeeds     | ParentReplay      | owner  | unchanged; a new parent is created             |
 * | the worker of a broadcast's part is gone | PartOrphaned      | owner  | READY for another worker, or DEAD              |
 * | a processor calls a child                | RunStep           | owner  | unchanged; the child is created                |
 * | a run of another shard or app calls      | CallTaken         | owner  | the child is created: shard/call-relay.ts      |
 * | a client erases a run                    | RunErase          | client | as after a final cancel; it loses its values   |
 * | an ended run's retention is over         | RunsExpired       | owner  | the shard forgets the run                      |
 * | no worker can take a changed job's run   | RunRevised        | owner  | unchanged, with the job's processor and route  |
 */
import { digestTextLength } from '../../../base/digest.js';
import { ErrorCode } from '../../../base/errors.js';
import { nameLengthMax } from '../../../base/limits.js';
import { atOnce, type Sliced } from '../../../base/sliced.js';
import {
  replayRulesBudgets,
  replayRulesCentre,
  replayRulesCheckpoints,
  replayRulesConversations,
  replayRulesDecisions,
  replayRulesDeclarations,
  replayRulesDefaults,
  replayRulesDeploys,
  replayRulesErasure,
  replayRulesFirst,
  replayRulesFullDisk,
  replayRulesGateway,
  replayRulesPayments,
  replayRulesPolicies,
  replayRulesRequests,
  replayRulesResumptions,
  replayRulesSteps,
  replayRulesStopping,
  replayRulesTasks,
  replayRulesTeam,
  replayRulesTiming,
  replayRulesTogether,
  replayRulesUndo,
} from '../../../model/replay-rules.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { BatchClass } from '../../../storage/batch/header.js';
import type { StoredRecord } from '../../../storage/batch/record.js';
import type { CommittedBatch } from '../../../storage/state-machine/task-log.js';
import { AppMachine } from './app-machine.js';
import { applyAudited, applyingAudited, isAudited } from './audit/audit-recorder.js';
import { applyBudgetPut } from './budgets/budget-machine.js';
import { carryOutline } from './checkpoints/log-space.js';
import { cutOffProblem } from './erasure/cut-offs.js';
import { Eraser } from './erasure/eraser.js';
import { noBytes, tryDecode } from './hot-records.js';
import { BatchMachine } from './jobs/batch-machine.js';
import { JobMachine } from './jobs/job-machine.js';
import type { Job } from './jobs/job-table.js';
import { hurry } from './runs/hurry.js';
import { firstOverlapIn } from './runs/rivals.js';
import { RunCreator } from './runs/run-creator.js';
import { RunMachine } from './runs/run-machine.js';
import { hasLeftPhase, phaseChanged } from './runs/run-phase.js';
import type { ShardState } from './shard-state.js';
import { CallMachine } from './steps/call-machine.js';
import { catchUp } from './steps/left-off.js';
import { SignalMachine, type Submit } from './steps/signals.js';
import { noteRunsUnderWay } from './stops/earlier-rules.js';
import { applyWaiver } from './tasks/waivers.js';

const { RecordType } = taskd;
const byClient = 1 << BatchClass.CLIENT;
const byWorker = 1 << BatchClass.WORKER;
const byOwner = 1 << BatchClass.OWNER;

/**
 * For each type of record: who may write it, as a bit mask of batch classes, and from which replay rules on it counts.
 * Replay ignores a record whose type isn't listed, whose batch has another class, or that precedes its rules.
 */
const recordTypes: readonly (readonly [type: taskd.RecordType, writers: number, rules?: number])[] = [
  [RecordType.JOB_PUT, byClient],
  [RecordType.JOB_PAUSE, byClient],
  [RecordType.JOB_RESUME, byClient],
  [RecordType.JOB_DELETE, byClient],
  [RecordType.JOB_RUN, byClient],
  [RecordType.JOBS_PROPOSED, byClient, replayRulesDeclarations],
  [RecordType.RUN_SUBMIT, byClient],
  [RecordType.OUTBOX_RELEASE, byClient],
  [RecordType.RUN_CANCEL, byClient],
  [RecordType.RUN_HURRY, byClient, replayRulesTiming],
  [RecordType.RUN_REPLAY, byClient],
  [RecordType.APP_LIMITS, byClient, replayRulesPolicies],
  [RecordType.APP_PAUSE, byClient, replayRulesTiming],
  [RecordType.WORKER_PAUSE, byClient, replayRulesCentre],
  [RecordType.CALENDAR_PUT, byClient, replayRulesPolicies],
  [RecordType.BUDGET_PUT, byClient, replayRulesBudgets],
  [RecordType.APP_DELETE, byClient, replayRulesPolicies],
  [RecordType.RUN_DISCARD, byClient, replayRulesPolicies],
  [RecordType.RUN_SIGNAL, byClient, replayRulesSteps],
  [RecordType.RUN_ERASE, byClient, replayRulesErasure],
  [RecordType.APP_RETENTION, byClient, replayRulesErasure],
  [RecordType.RUN_REPORT, byWorker | byOwner],
  [RecordType.WORKER_ALIVE, byWorker],
  [RecordType.ACQUIRE, byOwner],
  [RecordType.RELEASE, byOwner],
  [RecordType.JOB_PLANNED, byOwner],
  [RecordType.JOB_REFUSED, byOwner],
  [RecordType.JOB_STAGED, byOwner, replayRulesDeclarations],
  [RecordType.JOBS_CHANGED, byOwner, replayRulesDeclarations],
  [RecordType.RUN_SCHEDULED, byOwner],
  [RecordType.FIRE_SKIPPED, byOwner],
  [RecordType.RUN_REFUSED, byOwner],
  [RecordType.RUN_EXPIRED, byOwner, replayRulesTiming],
  [RecordType.RUN_OVERDUE, byOwner, replayRulesUndo],
  [RecordType.RUN_LEASED, byOwner],
  [RecordType.LEASE_RETURNED, byOwner],
  [RecordType.LEASE_LOST, byOwner],
  [RecordType.ATTEMPT_TIMED_OUT, byOwner],
  [RecordType.LEASE_BEGUN, byOwner],
  [RecordType.RUN_SPLIT, byOwner],
  [RecordType.RUN_PART, byOwner],
  [RecordType.RUN_JOINED, byOwner],
  [RecordType.PARENT_REPLAY, byOwner, replayRulesDecisions],
  [RecordType.PART_ORPHANED, byOwner, replayRulesDecisions],
  [RecordType.FIRE_PLANNED, byOwner],
  [RecordType.RUN_REVISED, byOwner],
  [RecordType.CHECKPOINT_PIECE, byOwner, replayRulesCheckpoints],
  [RecordType.CHECKPOINT, byOwner, replayRulesCheckpoints],
  [RecordType.CARRY, byOwner, replayRulesCheckpoints],
  [RecordType.SHARD_HEAD, byOwner, replayRulesCheckpoints],
  [RecordType.FIRES_HELD, byOwner, replayRulesFullDisk],
  [RecordType.PAUSE_COPY, byOwner, replayRulesTiming],
  [RecordType.RUNS_FORGOTTEN, byOwner, replayRulesFullDisk],
  [RecordType.RUN_STEP, byOwner, replayRulesSteps],
  [RecordType.STEP_DUE, byOwner],
  [RecordType.RUN_WOKEN, byOwner, replayRulesResumptions],
  [RecordType.RUN_OUTPUT, byOwner, replayRulesBudgets],
  [RecordType.RUNS_PROGRESSED, byOwner, replayRulesTasks],
  [RecordType.CALL_TAKEN, byOwner, replayRulesSteps],
  [RecordType.CALL_ANSWERED, byOwner, replayRulesSteps],
  [RecordType.CALL_DROPPED, byOwner, replayRulesSteps],
  [RecordType.WIND_DOWN_CHANGED, byOwner, replayRulesTogether],
  [RecordType.COMPENSATION_EXPIRED, byOwner],
  [RecordType.RUNS_EXPIRED, byOwner, replayRulesErasure],
  [RecordType.ERASURES_DONE, byOwner, replayRulesErasure],
  [RecordType.RUN_THROTTLE, byOwner, replayRulesBudgets],
  [RecordType.THROTTLE_ENDED, byOwner, replayRulesBudgets],
  [RecordType.THROTTLE_COPY, byOwner, replayRulesBudgets],
  [RecordType.PAYMENT_MADE, byOwner, replayRulesPayments],
  [RecordType.PAYMENT_CHANGED, byOwner, replayRulesPayments],
  [RecordType.TASK_DECLARED, byOwner, replayRulesDeclarations],
  [RecordType.RUN_PREPARED, byOwner, replayRulesDeclarations],
  [RecordType.RUN_WAIVED, byOwner, replayRulesDeclarations],
];
const writers: Uint8Array = new Uint8Array(128);
const firstRules: Uint8Array = new Uint8Array(128);
for (const [type, mask, rules = 0] of recordTypes) [writers[type], firstRules[type]] = [mask, rules];

/** These records can concern all runs of a shard, so they are applied as sliced work. */
const longTypes = [
  RecordType.ACQUIRE,
  RecordType.APP_DELETE,
  RecordType.BUDGET_PUT,
  RecordType.RUN_ERASE,
  RecordType.RUNS_EXPIRED,
  RecordType.ERASURES_DONE,
  RecordType.RUNS_FORGOTTEN,
] as const;
const isLong: Uint8Array = new Uint8Array(128);
for (const type of longTypes) isLong[type] = 1;

/** Each new receipt makes a few old ones expire. A checkpoint does that for a shard that gets no more signals. */
const sweptReceiptsMax = 20_000;

type Codec<T> = { decode(value: Uint8Array): T };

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
  /** True for a PaymentMade or a PaymentChanged. */
  isPayment: boolean;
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
  readonly #batches: BatchMachine;
  readonly #apps: AppMachine;
  readonly #calls: CallMachine;
  readonly #eraser: Eraser;
  readonly #signals: SignalMachine;
  readonly target: DecisionTarget = { decidedRun: -1, decidedJob: undefined, isPayment: false };

  constructor(state: ShardState) {
    this.#state = state;
    const submit: Submit = (offset, value, appendMs) => void this.#creator.submitted({ offset, value }, appendMs);
    this.runs = new RunMachine(state, submit);
    this.#signals = new SignalMachine(state, this.runs.steps, submit);
    this.#creator = new RunCreator(state, this.runs);
    this.#jobs = new JobMachine(state, this.runs, this.#creator);
    this.#batches = new BatchMachine(state, this.#jobs);
    this.#apps = new AppMachine(state, this.runs, this.#jobs);
    this.#calls = new CallMachine(state, this.runs, this.#creator);
    this.#eraser = new Eraser(state, this.runs);
  }

  /** True if the time for applying the record can grow with the state. */
  mayTakeLong(record: StoredRecord): boolean {
    return isLong[record.type] === 1 || firstOverlapIn(this.#state, record) !== undefined;
  }

  /** Returns true if the record took effect. */
  apply(record: StoredRecord, batch: CommittedBatch): boolean {
    if (isLong[record.type] === 1) return atOnce(this.applying(record, batch));
    if (!this.#begin(record, batch)) return this.#end(record, batch, false);
    const appendMs = batch.appendTimestampMs;
    return this.#end(
      record,
      batch,
      this.#isAudited(record) ? this.#applyAudited(record, appendMs) : this.#apply(record, appendMs),
    );
  }

  /** `apply` as sliced work. */
  *applying(record: StoredRecord, batch: CommittedBatch): Sliced<boolean> {
    const app = firstOverlapIn(this.#state, record);
    if (app !== undefined) yield* this.#state.lines.listRivals(app, record.offset);
    if (isLong[record.type] !== 1) return this.apply(record, batch);
    if (!this.#begin(record, batch)) return this.#end(record, batch, false);
    let work = this.#applyLong(record, batch.appendTimestampMs);
    if (this.#isAudited(record)) work = applyingAudited(this.#state, record, work);
    for (;;) {
      const step = work.next();
      if (step.done) return this.#end(record, batch, step.value);
      this.#state.packUnused();
      yield;
    }
  }

  /** Returns false if the record is forbidden or a repetition. */
  #begin(record: StoredRecord, batch: CommittedBatch): boolean {
    this.#state.packUnused();
    this.target.decidedRun = -1;
    this.target.decidedJob = undefined;
    this.target.isPayment = false;
    this.#state.appendMs = batch.appendTimestampMs;
    if (((writers[record.type] ?? 0) & (1 << batch.batchClass)) !== 0) return !this.#isRepeat(record, batch.batchClass);
    this.#state.forbiddenRecords++;
    return false;
  }

  #isAudited(record: StoredRecord): boolean {
    return isAudited(record) && this.#state.rules >= replayRulesTeam;
  }

  #end(record: StoredRecord, batch: CommittedBatch, tookEffect: boolean): boolean {
    if (!tookEffect) {
      this.#state.voidRecords++;
      this.#eraser.voided(record, batch.appendTimestampMs);
    }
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
    const fields = this.runs.leases.readLeased(value);
    if (fields === undefined || fields.epoch !== this.#state.ownership.epoch) return false;
    this.target.decidedRun = fields.run;
    return this.runs.leases.leased(value, fields, record.offset, appendMs);
  }

  #applyRare(record: StoredRecord, value: Uint8Array, appendMs: number): boolean {
    const state = this.#state;
    const { type, offset } = record;
    if (state.rules < firstRules[type]!) return false;
    switch (type) {
      // Steps and calls.
      case RecordType.RUN_STEP: {
        const message = tryDecode(taskd.RunStep, value);
        if (message === undefined || !this.runs.steps.stored(message, offset, appendMs)) return false;
        this.#calls.stepStored(message, offset, appendMs);
        return true;
      }
      case RecordType.CALL_TAKEN: {
        const message = this.#decision(taskd.CallTaken, value);
        return message !== undefined && this.#calls.taken(message, offset, appendMs);
      }
      case RecordType.CALL_ANSWERED: {
        const message = this.#decision(taskd.CallAnswered, value);
        if (message === undefined) return false;
        state.outputs.callAnswered(message);
        return this.#calls.answered(message, offset, appendMs);
      }
      case RecordType.CALL_DROPPED: {
        const message = this.#decision(taskd.CallDropped, value);
        return message !== undefined && this.#calls.dropped(message, offset, appendMs);
      }
      case RecordType.WIND_DOWN_CHANGED: {
        const message = this.#decision(taskd.WindDownChanged, value);
        return message !== undefined && this.runs.windDowns.changed(message);
      }
      case RecordType.STEP_DUE: {
        const message = this.#decision(taskd.StepDue, value);
        return message !== undefined && this.runs.steps.due(message, offset, appendMs);
      }
      case RecordType.RUN_WOKEN: {
        const message = tryDecode(taskd.RunWoken, value);
        return message !== undefined && this.runs.steps.woken(message, offset, appendMs);
      }
      case RecordType.COMPENSATION_EXPIRED: {
        const message = this.#decision(taskd.CompensationExpired, value);
        return message !== undefined && this.runs.stops.compensationExpired(message.run, offset, appendMs);
      }
      case RecordType.RUN_SIGNAL: {
        const signal = this.#command(taskd.RunSignal, value, offset);
        const outcome = signal !== undefined && this.#signals.apply(signal, offset, appendMs);
        if (typeof outcome === 'boolean') return outcome;
        state.verdicts.set(offset, { accepted: false, ...outcome });
        return false;
      }
      // Runs.
      case RecordType.RUN_CANCEL: {
        const message = tryDecode(taskd.RunCancel, value);
        if (message !== undefined && hasLeftPhase(state, message))
          return state.refuse(offset, ErrorCode.CONFLICT, phaseChanged);
        return message !== undefined && this.runs.stops.cancelledByClient(message, offset, appendMs);
      }
      case RecordType.RUN_OVERDUE: {
        const message = this.#decision(taskd.RunOverdue, value);
        return message !== undefined && this.runs.stops.overdue(message, offset, appendMs);
      }
      case RecordType.RUN_OUTPUT: {
        const message = tryDecode(taskd.RunOutput, value);
        return message !== undefined && state.outputs.stored(message);
      }
      case RecordType.RUNS_PROGRESSED: {
        const message = this.#decision(taskd.RunsProgressed, value);
        if (message !== undefined) state.progress.reported(message);
        return message !== undefined;
      }
      case RecordType.RUN_HURRY: {
        const message = this.#command(taskd.RunHurry, value, offset);
        if (message === undefined) return false;
        if (hasLeftPhase(state, message)) return state.refuse(offset, ErrorCode.CONFLICT, phaseChanged);
        const problem =
          message.catchUp && state.rules >= replayRulesDeploys
            ? catchUp(state, this.runs.steps, message.run, offset, appendMs)
            : hurry(state, this.runs.waiting, message.run, appendMs);
        return problem === '' || state.refuse(offset, ErrorCode.CONFLICT, problem);
      }
      case RecordType.RUN_DISCARD: {
        const message = tryDecode(taskd.RunDiscard, value);
        if (message !== undefined && this.runs.ends.discarded(message.run, offset, appendMs)) return true;
        return state.refuse(offset, ErrorCode.CONFLICT, 'the run has already been replayed or purged');
      }
      case RecordType.RUN_REPLAY: {
        const message = tryDecode(taskd.RunReplay, value);
        return message !== undefined && this.#creator.replayed(offset, message, appendMs);
      }
      case RecordType.RUN_EXPIRED: {
        const message = this.#decisionOnRun(taskd.RunExpired, value);
        return message !== undefined && this.runs.expired(message, offset, appendMs);
      }
      case RecordType.RUN_PREPARED: {
        const message = this.#decisionOnRun(taskd.RunPrepared, value);
        return message !== undefined && this.#creator.preparer.prepared(message, offset, appendMs);
      }
      case RecordType.RUN_WAIVED: {
        const message = this.#decisionOnRun(taskd.RunWaived, value);
        return message !== undefined && applyWaiver(this.#state, this.runs.waiting, message);
      }
      case RecordType.RUN_REVISED: {
        const message = this.#decisionOnRun(taskd.RunRevised, value);
        return message !== undefined && this.runs.changes.revised(message);
      }
      case RecordType.RUN_REFUSED: {
        const message = this.#decisionOnRun(taskd.RunRefused, value);
        return message !== undefined && this.runs.refused(message.run, offset, appendMs);
      }
      // Parts.
      case RecordType.RUN_SPLIT: {
        const message = this.#decisionOnRun(taskd.RunSplit, value);
        return message !== undefined && this.#creator.split(message, appendMs);
      }
      case RecordType.RUN_PART: {
        const message = this.#decision(taskd.RunPart, value);
        if (message?.more === false) this.target.decidedRun = message.run;
        return message !== undefined && this.#creator.partCreated(message, offset, appendMs);
      }
      case RecordType.RUN_JOINED: {
        const message = this.#decisionOnRun(taskd.RunJoined, value);
        return message !== undefined && this.#creator.joined(message, offset, appendMs);
      }
      case RecordType.PARENT_REPLAY: {
        const message = this.#decisionOnRun(taskd.ParentReplay, value);
        return message !== undefined && this.#creator.parentReplayed(offset, message.run, appendMs);
      }
      case RecordType.PART_ORPHANED: {
        const message = this.#decisionOnRun(taskd.PartOrphaned, value);
        return message !== undefined && this.#creator.orphaned(message, offset, appendMs);
      }
      // Jobs.
      case RecordType.JOB_PUT: {
        const put = this.#commandOnJob(taskd.JobPut, value, offset);
        if (put === undefined) return false;
        // Copy the arguments, so that the job doesn't keep the whole batch in memory.
        put.arguments = new Uint8Array(put.arguments);
        put.argumentsArtifact = state.hasArtifacts ? put.argumentsArtifact.slice(0, digestTextLength) : '';
        if (!state.hasPolicies) put.policy = put.jobPolicy = null;
        if (state.rules < replayRulesTeam) put.description = put.owner = null;
        if (state.rules < replayRulesGateway) put.externalId = null;
        if (put.jobPolicy?.afterAny && state.rules < replayRulesGateway) put.jobPolicy.afterAny = null;
        return this.#jobs.proposed(put.appId, put.name, { offset, kind: 'put', put });
      }
      case RecordType.JOB_PAUSE:
      case RecordType.JOB_RESUME: {
        const kind = type === RecordType.JOB_PAUSE ? 'pause' : 'resume';
        const message = this.#commandOnJob(taskd.JobPause, value, offset);
        return (
          message !== undefined && this.#jobs.proposed(message.appId, message.name, { offset, kind, put: undefined })
        );
      }
      case RecordType.JOB_DELETE: {
        const message = this.#commandOnJob(taskd.JobDelete, value, offset);
        if (message === undefined) return false;
        // Not for the removals of a sync: it prunes the jobs of a release whose workers are about to leave.
        state.observer?.declarations.schedules.review(message.appId, [message.name]);
        return this.#jobs.deleted(message.appId, message.name, offset, appendMs);
      }
      case RecordType.JOB_RUN: {
        const message = tryDecode(taskd.JobRun, value);
        return message !== undefined && this.#jobs.runRequested(message, offset, appendMs);
      }
      case RecordType.JOB_PLANNED: {
        const message = this.#decisionOnJob(taskd.JobPlanned, value);
        return message !== undefined && this.#jobs.planned(message, appendMs);
      }
      case RecordType.JOB_REFUSED: {
        const message = this.#decisionOnJob(taskd.JobRefused, value);
        return message !== undefined && this.#jobs.refused(message);
      }
      case RecordType.JOBS_PROPOSED: {
        const message = this.#command(taskd.JobsProposed, value, offset);
        return message !== undefined && this.#batches.proposed(message, offset);
      }
      case RecordType.JOB_STAGED: {
        const put = this.#decision(taskd.JobStaged, value)?.put;
        if (put != null) state.jobBatches.stage(put as taskd.JobPut, offset);
        return put != null;
      }
      case RecordType.JOBS_CHANGED: {
        const message = this.#decision(taskd.JobsChanged, value);
        if (message === undefined) return false;
        state.observer?.jobBatches.settled(message.appId);
        if (!this.#batches.changed(message, offset, appendMs)) return false;
        if (message.proposal == null) state.observer?.declarations.applied(message);
        return true;
      }
      case RecordType.RUN_SCHEDULED: {
        const message = this.#decisionOnFire(taskd.RunScheduled, value);
        return message !== undefined && this.#jobs.scheduled(message, offset, appendMs);
      }
      case RecordType.FIRE_SKIPPED: {
        const message = this.#decisionOnFire(taskd.FireSkipped, value);
        return message !== undefined && this.#jobs.skipped(message, appendMs);
      }
      case RecordType.FIRE_PLANNED: {
        const message = this.#decisionOnFire(taskd.FirePlanned, value);
        return message !== undefined && this.#jobs.firePlanned(message, appendMs);
      }
      // Apps.
      case RecordType.APP_LIMITS: {
        const message = this.#command(taskd.AppLimits, value, offset);
        return message !== undefined && this.#apps.limited(message, offset);
      }
      case RecordType.CALENDAR_PUT: {
        const message = this.#command(taskd.CalendarPut, value, offset);
        return message !== undefined && this.#apps.calendarPut(message, offset);
      }
      case RecordType.TASK_DECLARED: {
        const message = this.#decision(taskd.TaskDeclared, value);
        if (message !== undefined) state.observer?.declarations.settled(message);
        if (message?.ofWorkers != null && state.rules >= replayRulesConversations)
          return state.tasks.regrouped(message);
        if (message === undefined || !state.limitChanges.declared(message, offset, appendMs)) return false;
        state.observer?.declarations.schedules.review(message.appId, [message.name]);
        state.observer?.preparations.declared(state.tasks.find(message.appId, message.name)!);
        return true;
      }
      case RecordType.APP_PAUSE: {
        const message = this.#command(taskd.AppPause, value, offset);
        return message !== undefined && this.#apps.paused(message, offset, appendMs);
      }
      case RecordType.WORKER_PAUSE: {
        const message = this.#command(taskd.WorkerPause, value, offset);
        return message !== undefined && this.#apps.workerPaused(message, offset, appendMs);
      }
      case RecordType.PAUSE_COPY: {
        const message = this.#decision(taskd.PauseCopy, value);
        return message !== undefined && this.#apps.pausesCopied(message);
      }
      case RecordType.RUN_THROTTLE: {
        const message = tryDecode(taskd.RunThrottle, value);
        return message !== undefined && state.throttles.thrown(message, offset);
      }
      case RecordType.THROTTLE_ENDED: {
        const message = this.#decision(taskd.ThrottleEnded, value);
        return message !== undefined && state.throttles.ended(message);
      }
      case RecordType.THROTTLE_COPY: {
        const message = this.#decision(taskd.ThrottleCopy, value);
        return message !== undefined && state.throttles.copied(message, offset);
      }
      case RecordType.PAYMENT_MADE: {
        const message = this.#decision(taskd.PaymentMade, value);
        this.target.isPayment = message !== undefined;
        return message !== undefined && state.payments.made(message, appendMs);
      }
      case RecordType.PAYMENT_CHANGED: {
        const message = this.#decision(taskd.PaymentChanged, value);
        this.target.isPayment = message !== undefined;
        return message !== undefined && state.payments.changed(message, appendMs);
      }
      case RecordType.OUTBOX_RELEASE: {
        const message = tryDecode(taskd.OutboxRelease, value);
        return message !== undefined && this.#apps.outboxReleased(message, offset);
      }
      case RecordType.APP_RETENTION: {
        const message = this.#command(taskd.AppRetention, value, offset);
        return message !== undefined && this.#eraser.retained(message, offset, appendMs);
      }
      // The shard and its log.
      case RecordType.WORKER_ALIVE:
      case RecordType.CHECKPOINT_PIECE:
        return true;
      case RecordType.RELEASE:
        // The shard has no owner until the next Acquire.
        if (this.#decision(taskd.Release, value) === undefined) return false;
        Object.assign(state.ownership, { epoch: offset, owner: '', host: '', port: 0 });
        return true;
      case RecordType.CHECKPOINT: {
        const message = this.#decision(taskd.Checkpoint, value);
        if (message === undefined) return false;
        state.space.checkpoint = message;
        state.receipts.sweep(appendMs, sweptReceiptsMax);
        return true;
      }
      case RecordType.CARRY: {
        const message = this.#decision(carryOutline, value);
        return message !== undefined && state.space.carried(message, record);
      }
      case RecordType.SHARD_HEAD: {
        const message = this.#decision(taskd.ShardHead, value);
        return message !== undefined && state.space.headed(message);
      }
      case RecordType.FIRES_HELD: {
        const message = this.#decision(taskd.FiresHeld, value);
        if (message !== undefined) state.firesHeldUntilMs = message.untilMs ?? Number.POSITIVE_INFINITY;
        return message !== undefined;
      }
      default:
        return this.#decisionOnLease(type, value, offset, appendMs);
    }
  }

  *#applyLong({ type, offset, value = noBytes }: StoredRecord, appendMs: number): Sliced<boolean> {
    const state = this.#state;
    if (state.rules < firstRules[type]!) return false;
    switch (type as (typeof longTypes)[number]) {
      case RecordType.ACQUIRE:
        return yield* this.#acquired(tryDecode(taskd.Acquire, value), offset);
      case RecordType.APP_DELETE: {
        const message = this.#command(taskd.AppDelete, value, offset);
        if (message === undefined) return false;
        const problem = message.force ? '' : yield* cutOffProblem(state, message.appId);
        if (problem !== '') return state.refuse(offset, ErrorCode.CONFLICT, problem);
        const erases = message.erase && state.rules >= replayRulesErasure;
        if (erases && !(yield* this.#eraser.appErased(message.appId, offset, appendMs))) return false;
        this.#batches.appDeleted(message.appId);
        return yield* this.#apps.deleted(message.appId, offset, appendMs);
      }
      case RecordType.BUDGET_PUT: {
        const message = this.#command(taskd.BudgetPut, value, offset);
        return message !== undefined && (yield* applyBudgetPut(state, message, offset));
      }
      case RecordType.RUN_ERASE: {
        const message = this.#command(taskd.RunErase, value, offset);
        return message !== undefined && (yield* this.#eraser.erased(message, offset, appendMs));
      }
      case RecordType.RUNS_EXPIRED: {
        const message = this.#decision(taskd.RunsExpired, value);
        if (message !== undefined) yield* this.#eraser.expired(message, offset, appendMs);
        return message !== undefined;
      }
      case RecordType.ERASURES_DONE: {
        const message = this.#decision(taskd.ErasuresDone, value);
        if (message === undefined) return false;
        yield* state.erasures.done(message, appendMs);
        // Not with the erasure itself, so that a client that was refused just before it still gets its reason.
        if (state.rules >= replayRulesTogether) state.verdicts.dropMessages(message.relayedBefore);
        return true;
      }
      case RecordType.RUNS_FORGOTTEN: {
        const message = this.#decision(taskd.RunsForgotten, value);
        if (message === undefined) return false;
        yield* this.runs.memory.forgotten(message);
        if (state.rules < replayRulesDefaults) return true;
        yield* state.receipts.sweepAll(appendMs);
        if (message.auditBytes != null) yield* state.audit.shrink(message.auditBytes);
        return true;
      }
    }
  }

  /** Applies a LeaseReturned, LeaseLost, LeaseBegun or AttemptTimedOut. */
  #decisionOnLease(type: number, value: Uint8Array, offset: number, appendMs: number): boolean {
    // A LeaseBegun has the fields of the others with the same numbers, so its decoder reads them all.
    const message = this.#decisionOnRun(taskd.LeaseBegun, value);
    if (message === undefined) return false;
    const { run, token } = message;
    if (type === RecordType.LEASE_RETURNED)
      return this.runs.attempts.returned(
        run,
        token,
        offset,
        appendMs,
        tryDecode(taskd.LeaseReturned, value)?.libraryRules,
      );
    if (type === RecordType.LEASE_LOST) return this.runs.attempts.lost(run, token, offset, appendMs);
    if (type === RecordType.LEASE_BEGUN) return this.runs.leases.begun(message, appendMs);
    return type === RecordType.ATTEMPT_TIMED_OUT && this.runs.leases.timedOut(run, token);
  }

  /** Decodes a decision of the owner. Returns undefined if it is malformed or of an earlier epoch: it has no effect. */
  #decision<T extends { epoch: number }>(codec: Codec<T>, value: Uint8Array): T | undefined {
    const message = tryDecode(codec, value);
    return message?.epoch === this.#state.ownership.epoch ? message : undefined;
  }

  /** Like `#decision`, and sets `target`. So do the next two methods. */
  #decisionOnRun<T extends { epoch: number; run: number }>(codec: Codec<T>, value: Uint8Array): T | undefined {
    const message = this.#decision(codec, value);
    if (message !== undefined) this.target.decidedRun = message.run;
    return message;
  }

  #decisionOnJob<T extends taskd.JobPlanned | taskd.JobRefused>(codec: Codec<T>, value: Uint8Array): T | undefined {
    const message = this.#decision(codec, value);
    if (message !== undefined) this.target.decidedJob = this.#state.jobs.find(message.appId, message.name);
    return message;
  }

  #decisionOnFire<T extends { epoch: number; job: number }>(codec: Codec<T>, value: Uint8Array): T | undefined {
    const message = this.#decision(codec, value);
    if (message !== undefined) this.target.decidedJob = this.#state.jobs.byGeneration(message.job);
    return message;
  }

  /** Decodes a client's change. If it is malformed, refuses it, because the client might wait to learn the outcome. */
  #command<T>(codec: Codec<T>, value: Uint8Array, offset: number): T | undefined {
    const message = tryDecode(codec, value);
    if (message === undefined) this.#state.refuse(offset, ErrorCode.MALFORMED, 'the record is malformed');
    return message;
  }

  /**
   * Like `#command`, and refuses an invalid job name. Normally the owner refuses a proposal by writing a JobRefused. But
   * that record would copy the invalid name into the log again, so replay refuses the proposal directly.
   */
  #commandOnJob<T extends { name: string }>(codec: Codec<T>, value: Uint8Array, offset: number): T | undefined {
    const message = this.#command(codec, value, offset);
    if (message === undefined || (message.name !== '' && message.name.length <= nameLengthMax)) return message;
    const problem = `a job's name must have 1 to ${nameLengthMax} characters, not ${message.name.length}`;
    this.#state.refuse(offset, ErrorCode.INVALID, problem);
    return undefined;
  }

  /**
   * Applies an Acquire record, which makes its writer the owner of the shard. The *generation* counts how often the
   * shard has been acquired. The Acquire is ignored unless it contains the current generation + 1. A lower number means
   * that another process has acquired the shard in the meantime. A higher number is invalid: if jumps were allowed, one
   * record could jump to the maximum value and leave no generation for the next owner.
   */
  *#acquired(message: taskd.Acquire | undefined, offset: number): Sliced<boolean> {
    const { ownership } = this.#state;
    if (message === undefined || message.generation !== ownership.generation + 1) return false;
    if (message.rules > this.#state.rules) {
      const wasFirst = this.#state.rules === replayRulesFirst;
      const getsTogether = this.#state.rules < replayRulesTogether && message.rules >= replayRulesTogether;
      if (this.#state.rules < replayRulesStopping && message.rules >= replayRulesStopping)
        yield* noteRunsUnderWay(this.#state);
      this.#state.rules = message.rules;
      if (message.rules >= replayRulesDefaults) this.#state.logCopiesFrom ??= offset;
      if (getsTogether) this.#state.ancestorsFrom = offset;
      if (getsTogether) yield* this.#state.recencies.rulesChanged(yield* this.#state.runs.rowsById());
      if (wasFirst) this.runs.rulesChanged();
    }
    this.#state.jobBatches.staged.clear();
    ownership.epoch = offset;
    ownership.generation = message.generation;
    ownership.owner = message.owner;
    ownership.host = message.address?.host ?? '';
    ownership.port = message.address?.port ?? 0;
    return true;
  }
}
