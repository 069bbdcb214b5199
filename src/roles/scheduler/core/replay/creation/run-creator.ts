import { digestsIn } from '../../../../../base/digest.js';
import { ErrorCode } from '../../../../../base/errors.js';
import { nameLengthMax, runArgumentsBytesMax } from '../../../../../base/limits.js';
import { inEnglish } from '../../../../../base/reason-sentences.js';
import { type LabelList, mergedLabels } from '../../../../../model/labels.js';
import {
  replayRulesBackfills,
  replayRulesCancels,
  replayRulesCentre,
  replayRulesConsole,
  replayRulesDeclarations,
  replayRulesDefaults,
  replayRulesErasure,
  replayRulesJobChanges,
  replayRulesMailbox,
  replayRulesStopping,
  replayRulesTasks,
  replayRulesTiming,
  replayRulesUndo,
} from '../../../../../model/replay-rules.js';
import { Bit, followsWholeTask } from '../../../../../model/setting-origins.js';
import { textIn } from '../../../../../net/wire/fields.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { StoredRecord } from '../../../../../storage/batch/record.js';
import { removedBits } from '../../derived/attempt-settings.js';
import { isFireTaken, liveRunOfFire } from '../../derived/backfills.js';
import { type Correction, correctionOf } from '../../derived/corrections.js';
import { noPolicy, taskOf, usesOfReplay } from '../../derived/fixed-settings.js';
import { awaitsIdempotencyKey, freeKeyRefusal, heldKeyRefusal } from '../../derived/key-refusals.js';
import { failuresOfJob } from '../../derived/repeated-failures.js';
import { skippedFor } from '../../derived/rivals.js';
import { endState } from '../../derived/run-stop.js';
import { mapProblem } from '../../derived/start-settings.js';
import { isHalfUndone, joinsOverdue, stopOf } from '../../derived/stored-stop.js';
import { latestInputs } from '../../derived/successes.js';
import { allowsFailures } from '../../derived/summaries.js';
import { newSubmitFields, noBytes, readSubmit, type SubmitFields, tryDecode } from '../../formats/hot-records.js';
import { routeOf } from '../../tables/apps/route.js';
import { beginDeadlines } from '../../tables/deadlines/finish-deadlines.js';
import type { Job } from '../../tables/jobs/job-table.js';
import type { Verdict } from '../../tables/log/verdicts.js';
import { addOriginal } from '../../tables/relations/ancestors.js';
import { scopeOf } from '../../tables/relations/debounces.js';
import { type Part, PartGroup } from '../../tables/relations/part-group.js';
import { type LabelledPolicy, labelledPolicy } from '../../tables/runs/policy-labels.js';
import {
  attemptBits,
  changeSpec,
  type RunSpec,
  retryBytesMax,
  withoutDefaults,
} from '../../tables/runs/retry-policy.js';
import { Flag, Trait } from '../../tables/runs/run-table.js';
import { StopFact } from '../../tables/runs/stop-facts.js';
import type { ShardState } from '../../tables/shard-state.js';
import { fingerprintOf } from '../../tables/submissions/fingerprint.js';
import { OutboxKeys } from '../../tables/submissions/outbox-keys.js';
import {
  asInvalid,
  checkedDebounce,
  keysProblem,
  type Refusal,
  submitProblem,
  tooManyKeys,
} from '../../tables/submissions/submit-rules.js';
import { relabel } from '../runs/relabel.js';
import { inheritDefaults } from '../runs/run-defaults.js';
import type { RunMachine } from '../runs/run-machine.js';
import { handOver, undoConflict } from '../steps/handover.js';
import { stepWith } from '../steps/rewind.js';
import type { RunWaiting } from '../waiting/run-waiting.js';
import { replacePrevious } from './cancel-previous.js';
import { cancelRivals, cancelSubmittedRivals } from './cancel-rivals.js';
import { RunPreparer } from './run-preparer.js';

const { RunState, Overlap } = taskd;

/** An encoded RunSubmit, and the offset of the record that contains it. */
type Submission = Pick<StoredRecord, 'offset' | 'value'>;

/**
 * Applies the records that create runs, and those that split a run into parts, move or join the parts. `RunMachine` applies
 * all other records about runs.
 */
export class RunCreator {
  readonly preparer: RunPreparer;
  readonly #state: ShardState;
  readonly #machine: RunMachine;
  readonly #waiting: RunWaiting;
  readonly #submit: SubmitFields = newSubmitFields();
  /** That of `#submit`, if it has an idempotency key. */
  #fingerprint = 0;

  constructor(state: ShardState, machine: RunMachine) {
    this.#state = state;
    this.#machine = machine;
    this.preparer = new RunPreparer(state, machine);
    this.#waiting = machine.waiting;
  }

  /**
   * RunSubmit: creates a run, unless an earlier run has the same idempotency key, or the record updates a debounced run
   * or is skipped. An invalid run is created too, but never starts: the owner later refuses it with RunRefused. A
   * `problem` makes the run invalid. A child has the `heldKeys` of its `Caller`.
   */
  submitted(record: Submission, appendMs: number, problem = '', heldKeys?: readonly string[]): boolean {
    const isRead = readSubmit(record.value ?? noBytes, this.#submit);
    return this.#submitted(record, isRead, appendMs, problem, false, 0, heldKeys);
  }

  /** Like `submitted`, for a client's record, which may be a row of an outbox. */
  submittedByClient(record: Submission, appendMs: number): boolean {
    const value = record.value ?? noBytes;
    const isRead = readSubmit(value, this.#submit);
    const { appId, outboxRow } = this.#submit;
    if (outboxRow.end === 0 || !isRead || this.#state.rules < replayRulesTiming) {
      return this.#submitted(record, isRead, appendMs, '', true);
    }
    const row = tryDecode(taskd.OutboxRow, value.subarray(outboxRow.start, outboxRow.end));
    const keys = (this.#state.queues.app(appId).outboxKeys ??= new OutboxKeys());
    if (row === undefined || !keys.take(row, record.offset)) return false;
    this.#submit.waitedMs = row.waitedMs;
    this.#submitted(record, isRead, appendMs, '', true, row.lateMs);
    const { bad, verdicts, rules } = this.#state;
    const verdict = rules < replayRulesDefaults ? undefined : verdicts.get(record.offset);
    const refusal = bad.get(record.offset) ?? verdict;
    if (refusal !== undefined) keys.refuse(row.key, record.offset, refusal.message);
    return true;
  }

  /** `#submit` has the record's fields if `isRead` is true. */
  #submitted(
    record: Submission,
    isRead: boolean,
    appendMs: number,
    problem: string,
    isOfClient: boolean,
    lateMs = 0,
    heldKeys?: readonly string[],
  ): boolean {
    const { runs, queues, specs, hasPolicies, rules } = this.#state;
    const value = record.value ?? noBytes;
    const fields = this.#submit;
    const isArtifact = isRead && fields.artifact.end > fields.artifact.start && this.#state.hasArtifacts;
    if (isRead && hasPolicies && fields.parent >= 0) return this.#itemSubmitted(record, isArtifact, appendMs);
    const { processor, retry, idempotencyKey } = fields;
    const hasKeys = isRead && hasPolicies && fields.policy.end + idempotencyKey.end > 0;
    const key = hasKeys ? textIn(value, idempotencyKey) : '';
    const holder = key === '' ? undefined : queues.app(fields.appId).idempotencyKeys?.find(key, appendMs);
    if (key !== '') {
      this.#fingerprint = rules < replayRulesCancels ? 0 : fingerprintOf(value, fields);
      const barred = holder === undefined && problem === '' && freeKeyRefusal(this.#state, fields.appId, key);
      if (barred) return this.#state.refuse(record.offset, barred.code, barred.message);
    }
    if (holder !== undefined && this.#resumesMap(record, holder, appendMs)) return true;
    if (this.#isDuplicate(record.offset, holder)) {
      this.#noteOutcome(record.offset, key, textIn(value, processor));
      this.#noteDuplicate(record, key, appendMs);
      return false;
    }
    // Don't store an overlong processor name. The run will be refused, but even a refused run stays in memory for some
    // time, and would keep the name there.
    const isNamed = isRead && processor.end - processor.start <= nameLengthMax;
    const queue = isNamed
      ? queues.intern(fields.appId, value, processor.start, processor.end, isArtifact)
      : queues.internName(isRead ? fields.appId : 0, '');
    const spec =
      isRead && retry.end - retry.start <= retryBytesMax(rules)
        ? specs.intern(value, retry.start, retry.end, fields.timeoutMs)
        : specs.intern(noBytes, 0, 0, 0);
    let refusal = asInvalid(
      problem || (isRead ? submitProblem(fields, specs.at(spec), appendMs, rules) : 'the record is malformed'),
    );
    let debounce: taskd.Debounce | undefined;
    let scope = '';
    if (fields.debounce.end > 0 && refusal === undefined && this.#state.rules >= replayRulesTiming) {
      const checked = checkedDebounce(value, fields);
      if (typeof checked === 'string') refusal = asInvalid(checked);
      else {
        debounce = checked;
        scope = scopeOf(fields.appId, queues.at(queue).processor, debounce.key);
        const open = this.#state.debounces.newest(scope);
        if (open !== 0 && this.#state.debounces.isOpen(open)) {
          refusal = this.#update(open, record, specs.at(spec), isArtifact, debounce, key, appendMs);
          if (refusal === undefined) {
            queues.release(queue);
            specs.release(spec);
            return true;
          }
        }
      }
    }
    const rival =
      hasKeys && refusal === undefined ? skippedFor(this.#state, queues.at(queue), value, fields) : undefined;
    if (rival !== undefined) {
      refusal = this.#skip(rival, record, key, appendMs);
      if (refusal === undefined) {
        queues.release(queue);
        specs.release(spec);
        return false;
      }
    }
    const row = this.#create(record.offset, queue, spec, Math.min(fields.priority, 9), appendMs);
    if (isRead) this.#storeArguments(row, record, isArtifact);
    this.#state.traces.add(record.offset, value, fields.traceparent);
    queues.at(queue).app.submittedTotal++;
    if (isOfClient && fields.followsTask > 0 && debounce === undefined && rules >= replayRulesDefaults)
      runs.setTrait(row, Trait.FOLLOWS_TASK);
    if (hasKeys) {
      // A refused run has its labels too, because an erasure must find its arguments.
      const labelled = this.#applyLabels(row, value);
      refusal ??= asInvalid(keysProblem(fields)) ?? this.#applyKeys(row, value, labelled, key, appendMs);
    }
    if (key === '' && awaitsIdempotencyKey(this.#state, row))
      this.#state.keptFingerprints.add(row, fingerprintOf(value, fields));
    let { delayMs } = fields;
    if (this.#followsWholeTask && refusal === undefined && debounce === undefined) {
      const hasTime = fields.runAtMs >= 0 || delayMs >= 0;
      const ofTask = this.preparer.starter.submitted(row, taskOf(this.#state, row), hasTime);
      // A row of an outbox has spent some of the delay in its table.
      if (ofTask > 0) [delayMs, lateMs] = [ofTask - lateMs, Math.max(0, lateMs - ofTask)];
    }
    const hasPolicy =
      refusal === undefined && (this.preparer.created(row, debounce !== undefined, heldKeys) || hasKeys);
    if (hasPolicy) {
      this.#state.lines.join(row);
      this.#state.scheduledRivals.joined(row);
      this.#machine.children.cancelStrays(row, appendMs);
    }
    if (refusal !== undefined) {
      runs.setFlag(row, Flag.INVALID);
      this.#state.bad.set(record.offset, refusal);
      runs.due.set(row, appendMs);
    } else if (debounce !== undefined) {
      this.#mention(record.offset, value, appendMs);
      this.#machine.debouncer.begin(row, scope, debounce, appendMs, record.offset, appendMs);
    } else if (fields.runAtMs >= 0) this.#waiting.waitUntil(row, fields.runAtMs, appendMs);
    else this.#waiting.waitFor(row, RunState.SCHEDULED, Math.max(0, delayMs), appendMs);
    if (hasPolicy) {
      const dueMs = runs.due.get(row);
      // A row of an outbox may have become due while it waited in its table.
      const firstDueMs = Math.min(dueMs, Math.max(0, fields.runAtMs, dueMs - lateMs));
      beginDeadlines(this.#state, row, firstDueMs, fields.runAtMs > appendMs ? 'wall' : 'log');
      cancelRivals(this.#state, this.#machine, row, appendMs);
    }
    if ((hasPolicy || debounce !== undefined) && refusal === undefined) this.#state.recencies.submitted(row);
    return true;
  }

  get #followsWholeTask(): boolean {
    return this.#submit.followsTask >= followsWholeTask && this.#state.rules >= replayRulesCancels;
  }

  /** Replays the map `run` if the record has it in `resumes`. */
  #resumesMap({ offset, value }: Submission, run: number, appendMs: number): boolean {
    const { runs, relations, recencies, rules } = this.#state;
    const dead = runs.find(run);
    if (rules < replayRulesDefaults || dead === 0 || !runs.isDeadLetter(dead) || runs.isErased(dead)) return false;
    const group = relations.groups.get(dead);
    if (!group?.missing || group.isCancelled || tryDecode(taskd.RunSubmit, value!)?.resumes !== run) return false;
    if (recencies.conflict(dead) !== undefined) return false;
    this.#replay(dead, offset, appendMs);
    return true;
  }

  /** Applies a RunSubmit as an update of a debounced run. Returns the reason if that is impossible. */
  #update(
    row: number,
    record: Submission,
    spec: RunSpec,
    isArtifact: boolean,
    { delayMs }: taskd.Debounce,
    key: string,
    appendMs: number,
  ): Refusal | undefined {
    const { runs, traces } = this.#state;
    const id = runs.id.get(row);
    if (!this.#addKey(key, id, appendMs)) return tooManyKeys;
    const labels = labelledPolicy(record.value!, this.#submit.policy)?.labels;
    if (labels !== undefined) relabel(this.#state, row, labels);
    this.preparer.updated(row, spec, labels !== undefined);
    this.#mention(id, record.value!, appendMs);
    traces.ended(id);
    traces.add(id, record.value!, this.#submit.traceparent);
    const update = { argumentsAt: record.offset, isArtifact, submitMs: appendMs, delayMs };
    this.#machine.debouncer.update(row, update, record.offset, appendMs);
    return undefined;
  }

  /** Makes a RunSubmit a duplicate of its rival `run`. Returns the reason if that is impossible. */
  #skip(run: number, { offset, value }: Submission, key: string, appendMs: number): Refusal | undefined {
    if (!this.#addKey(key, run, appendMs)) return tooManyKeys;
    this.#state.duplicates.add(offset, run);
    this.#mention(run, value!, appendMs);
    return undefined;
  }

  /** Gives a run the submission's idempotency key, if any. Returns false if the app has too many keys. */
  #addKey(key: string, run: number, appendMs: number): boolean {
    const { appId, idempotencyMs } = this.#submit;
    if (key === '') return true;
    const keys = this.#state.idempotencyKeysOf(this.#state.queues.app(appId));
    const processor = this.#processorForKey(this.#state.runs.find(run));
    return keys.add(key, run, appendMs, idempotencyMs, this.#state.idempotencyKeysMax, processor, this.#fingerprint);
  }

  /** The processor that is stored with the idempotency key of the run in `row`. */
  #processorForKey(row: number): string {
    const { queues, relations, rules } = this.#state;
    return rules < replayRulesDeclarations ? '' : (relations.groups.get(row) ?? queues.of(row)).processor;
  }

  /** The shard may forget the run of the duplicate at `offset`, so its key says whose it is and how it ended. */
  #noteOutcome(offset: number, key: string, processor: string): void {
    const { runs, queues, duplicates, duplicateStates } = this.#state;
    const keys = queues.app(this.#submit.appId).idempotencyKeys!;
    const conflict = heldKeyRefusal(this.#state, this.#submit.appId, key, processor, this.#fingerprint);
    if (conflict !== undefined) this.#state.verdicts.set(offset, { accepted: false, ...conflict });
    const state = keys.finalState(key);
    if (state !== 0 && runs.find(duplicates.find(offset)!) === 0) duplicateStates.add(offset, state);
  }

  /** The artifacts of a duplicate are released with those of its run, or now if that is erased or has expired. */
  #noteDuplicate({ offset, value = noBytes }: Submission, key: string, appendMs: number): void {
    if (digestsIn(value).next().done) return;
    const { queues, duplicates, erasures } = this.#state;
    const { appId } = this.#submit;
    const run = duplicates.find(offset)!;
    // A key stays a hash when a new run takes it.
    const isErased = !this.#state.hasValuesOf(run) && queues.app(appId).idempotencyKeys!.isHashed(key);
    if (isErased && erasures.lastAt >= 0) erasures.releaseLate(appId, offset, appendMs);
    else this.#mention(run, value, appendMs);
  }

  /** See mentions.ts. */
  #mention(run: number, value: Uint8Array, appendMs: number): void {
    const { erasures, rules } = this.#state;
    if (rules >= replayRulesErasure) erasures.mentions.add(this.#submit.appId, run, value, appendMs);
  }

  /** RunScheduled: creates a run of the current version of `job`. */
  fired(job: Job, id: number, fireMs: number, appendMs: number): void {
    this.#state.queues.retain(job.queue);
    const row = this.#createOf(job, job.queue, id, appendMs);
    if (this.#state.hasPolicies) this.#state.relations.fireMs.set(row, fireMs);
    job.preempted = this.#startOf(job, row, fireMs, appendMs) ? job.preempted + 1 : 0;
    if (this.#state.runs.policy.get(row) !== 0) beginDeadlines(this.#state, row, job.dueMsOf(fireMs), 'wall');
  }

  /**
   * JobRun: creates a run as if the job had fired. Arguments in the message replace the job's, and labels are added
   * to the job's. If `problem` is not empty, the run ends at once as REFUSED.
   */
  requested(job: Job, id: number, message: taskd.JobRun, problem: string, appendMs: number): boolean {
    const { runs, queues, hasArtifacts } = this.#state;
    const { fireMs } = message;
    if (fireMs != null && this.#isDuplicate(id, liveRunOfFire(this.#state, job, fireMs))) return false;
    const hasArguments = message.arguments != null;
    const isArtifact = hasArtifacts && (hasArguments ? message : job.put!).argumentsArtifact !== '';
    const row = this.#createOf(job, queues.internName(job.appId, job.put!.processor, isArtifact), id, appendMs);
    queues.at(job.queue).app.submittedTotal++;
    this.#state.continueTrace(id, message.traceparent);
    if (hasArguments) runs.setArgumentsAt(row, id);
    if (message.labels.length > 0) runs.terms.setLabels(row, mergedLabels(runs.terms.labelsOf(row), message.labels));
    this.preparer.labelsAdded(row, message.labels);
    if (hasArguments) this.preparer.argumentsChanged(row);
    runs.due.set(row, appendMs);
    if (problem !== '') {
      this.#machine.ends.end(row, RunState.REFUSED, id, appendMs);
      return true;
    }
    if (fireMs != null) this.#makeBackfill(job, row, fireMs);
    this.#startOf(job, row, appendMs, appendMs, message.worker);
    beginDeadlines(this.#state, row, appendMs, 'log');
    return true;
  }

  /** RunReplay: creates the new run `id` from the dead letter `run`. Each dead letter can be replayed only once. */
  replayed(id: number, message: taskd.RunReplay, appendMs: number): boolean {
    const { run, fromStep, traceparent } = message;
    const { runs, verdicts, journals, hasSteps } = this.#state;
    const dead = runs.find(run);
    if (dead === 0 || !runs.isDeadLetter(dead)) return false;
    const refuse = (code: ErrorCode, problem: string, details?: Pick<Verdict, 'hint' | 'quote'>): false => {
      verdicts.set(id, { accepted: false, code, message: problem, ...details });
      return false;
    };
    const journal = journals.of(dead);
    const step = fromStep == null || journal === undefined ? undefined : stepWith(journal, fromStep);
    if (hasSteps && fromStep != null && step === undefined) {
      const problem = `the dead letter has no step with the id ${fromStep}: list its steps, and choose one of them`;
      return refuse(ErrorCode.NOT_FOUND, problem);
    }
    const undoProblem = undoConflict(this.#state, dead, step !== undefined);
    if (undoProblem !== '') return refuse(ErrorCode.CONFLICT, undoProblem);
    const conflict = this.#state.recencies.conflict(dead);
    // An undo concerns only the work of its own step, so it can't overwrite that of a newer run.
    if (conflict !== undefined && !isHalfUndone(this.#state, dead)) {
      const quoted = 'key' in conflict && { quote: JSON.stringify(conflict.key) };
      return refuse(ErrorCode.CONFLICT, inEnglish(conflict), { hint: 'superseded', ...quoted });
    }
    const correction = correctionOf(this.#state, dead, message);
    if (typeof correction === 'string') return refuse(ErrorCode.INVALID, correction);
    const { budgets, queues, jobs, rules } = this.#state;
    const allowFailures = message.allowFailures && rules >= replayRulesStopping;
    if (allowFailures && (runs.hasTrait(dead, Trait.PART) || !runs.policyOf(dead)?.summary))
      return refuse(ErrorCode.INVALID, 'allowFailures is for a parent with a summary: replay this run without it');
    // The replay takes its budgets from a job that is in force.
    const followsJob = runs.job.get(dead) !== 0 && jobs.at(runs.job.get(dead)).isInForce;
    const labels = correction?.labels ?? dead;
    const uses = usesOfReplay(this.#state, dead, correction?.arguments !== undefined);
    const misfit = followsJob ? '' : budgets.problem(queues.of(dead).app, uses, labels);
    if (misfit !== '') return refuse(ErrorCode.INVALID, misfit);
    const key = this.#takenKey(dead);
    if (key === undefined && !isFireTaken(this.#state, dead)) {
      this.#replay(dead, id, appendMs, correction, step, message.labels);
      if (allowFailures) this.#allowFailures(runs.find(id));
      this.#state.continueTrace(id, traceparent);
      return true;
    }
    const remedy = 'let that run do the work and purge the dead letter, or cancel that run and replay again';
    if (key === undefined)
      return refuse(
        ErrorCode.CONFLICT,
        `an unfinished run of the job is for the same fire as this dead letter: ${remedy}`,
      );
    const quote = JSON.stringify(key);
    const problem = `an unfinished run has the idempotency key ${quote} of this dead letter`;
    return refuse(ErrorCode.CONFLICT, `${problem}: ${remedy}`, { quote });
  }

  #allowFailures(row: number): void {
    const { runs, specs } = this.#state;
    const before = runs.policy.get(row);
    runs.setPolicy(
      row,
      runs.policies.internDecoded(new taskd.RunPolicy({ ...runs.policyOf(row), allowFailures: true })),
    );
    runs.policies.release(before);
    const { inherited, outdated } = specs.at(runs.spec.get(row));
    changeSpec(this.#state, row, {
      inherited: inherited & ~Bit.allowFailures,
      outdated: outdated & ~Bit.allowFailures,
    });
  }

  /** Replays a child for the call that adopts it. Returns false if another run has its idempotency key. */
  childReplayed(id: number, child: number, appendMs: number, correction?: Correction): boolean {
    if (this.#takenKey(child) !== undefined) return false;
    this.#replay(child, id, appendMs, correction);
    return true;
  }

  /** ParentReplay: creates the new run `id` from the parent `run`, whose group has been repaired. */
  parentReplayed(id: number, run: number, appendMs: number): boolean {
    const { runs, relations } = this.#state;
    const row = runs.find(run);
    if (!relations.awaitsReplay(runs, row)) return false;
    relations.undecided.delete(row);
    // If another run has the key or the fire, that run does the work again. The owner must not repeat this record.
    relations.groups.get(row)!.repairedAt = -1;
    if (this.#takenKey(row) !== undefined || isFireTaken(this.#state, row)) return false;
    if (this.#state.recencies.conflict(row) !== undefined) return false;
    this.#replay(row, id, appendMs);
    return true;
  }

  /**
   * Returns the idempotency key of an ended run if another, unfinished run has it. A part is checked with the key of its
   * parent, which the parent itself may hold.
   */
  #takenKey(row: number): string | undefined {
    const { queues, relations } = this.#state;
    const group = relations.parts.get(row)?.group;
    const key = group?.idempotencyKey ?? relations.keys.get(row) ?? '';
    const holder = queues.of(row).app.idempotencyKeys?.findLive(key);
    return holder === undefined || holder === group?.parent ? undefined : key;
  }

  #replay(
    dead: number,
    id: number,
    appendMs: number,
    correction?: Correction,
    fromStep?: number,
    added: LabelList = [],
  ): void {
    const { runs, queues, jobs, relations } = this.#state;
    const { app } = queues.of(dead);
    queues.retain(runs.queue.get(dead));
    const row = this.#createLike(dead, id, runs.queue.get(dead), appendMs);
    if (correction !== undefined) this.#correct(row, relations.parts.get(dead), correction, added);
    runs.setFlag(row, Flag.IS_REPLAY);
    // A run that has died before its first lease may still lack its idempotency key.
    runs.setTrait(row, Trait.FOLLOWS_TASK, runs.hasTrait(dead, Trait.FOLLOWS_TASK) && runs.lease.get(dead) < 0);
    this.#state.keptFingerprints.add(row, this.#state.keptFingerprints.of(dead));
    this.preparer.starter.replayed(row, dead);
    const staysSuperseded = isHalfUndone(this.#state, dead) && this.#state.recencies.conflict(dead) !== undefined;
    if (!staysSuperseded) this.#state.recencies.replayed(dead, row);
    runs.setTrait(row, Trait.PART, runs.hasTrait(dead, Trait.PART));
    this.#waiting.turns.inheritOverlap(row, dead);
    this.#machine.changes.replayed(row, dead);
    const caller = relations.callers.get(row);
    if (caller !== undefined) relations.setCaller(runs, row, caller);
    const part = relations.parts.get(dead);
    const group = relations.groups.get(dead);
    if (correction || group !== undefined || this.#state.journals.hasEntries(dead) || relations.originals.has(dead)) {
      addOriginal(this.#state, row, dead, runs.id.get(dead));
    }
    if (correction || relations.corrected.has(dead)) relations.corrected.add(row);
    // Without `allowFailures`, such a summary is from before these rules.
    if (group?.isProvisional && this.#state.rules >= replayRulesStopping && !runs.policyOf(dead)!.allowFailures)
      this.#state.stopFacts.add(row, StopFact.EARLIER_RULES);
    if (part !== undefined) {
      part.group.reopen(part);
      relations.start(part, row, id);
      runs.terms.setParent(row, part.group.parent);
      if (runs.job.get(row) !== 0) (jobs.at(runs.job.get(row)).replayedParts ??= new Set()).add(id);
    } else if (runs.job.get(dead) !== 0) {
      const job = jobs.at(runs.job.get(dead));
      const fireMs = relations.fireMs.get(row)!;
      const wasBackfill = this.#state.rules >= replayRulesBackfills && runs.hasTrait(dead, Trait.BACKFILL);
      const isFireFree = this.#state.rules >= replayRulesJobChanges || !job.backfills?.has(fireMs);
      if (wasBackfill && isFireFree) this.#makeBackfill(job, row, fireMs);
      this.#waiting.turns.join(row, job);
    }
    const key = relations.keys.get(dead);
    if (key !== undefined) {
      relations.keys.set(row, app.id, key);
      app.idempotencyKeys?.handOver(key, id, appendMs, this.#state.idempotencyKeysMax, this.#processorForKey(dead));
    }
    const scope = this.#state.debounces.of(dead)?.scope;
    if (scope !== undefined && !staysSuperseded)
      this.#state.debounces.add(row, { scope, sinceMs: appendMs, leftMs: 0 });
    app.replayedTotal++;
    // A summary that has succeeded is repeated with other outcomes of its parts, so it keeps no steps.
    if (runs.isDeadLetter(dead)) {
      if (this.#state.hasSteps) handOver(this.#state, this.#machine.children, dead, row, fromStep);
      this.#state.outputs.tookOverCalls(row);
      // Signals that have returned to the inbox may suit a wait that is still open.
      if (this.#state.rules >= replayRulesMailbox) this.#machine.steps.deliver(row, appendMs);
      this.#unlistReplayed(dead);
    }
    if (group !== undefined) this.#resume(group, row, appendMs);
    else if (this.#state.hasTiming && part === undefined && runs.policy.get(row) !== 0) {
      // A parent can expire before it is split.
      this.#state.relations.expectParts(runs, row);
    }
    if (runs.job.get(row) === 0) {
      this.#state.lines.join(row);
      this.#state.scheduledRivals.joined(row);
    }
    beginDeadlines(this.#state, row, appendMs, 'log');
    if (group !== undefined && group.processor !== queues.of(row).processor) this.preparer.taskChanged(row);
    this.preparer.review(row);
    this.#waiting.startSoon(row, appendMs);
  }

  /** The new replay in `row` must not be in any list. `part` is set if it is a part. `added` has the labels that a client has given. */
  #correct(row: number, part: Part | undefined, { arguments: form, labels }: Correction, added: LabelList): void {
    const { runs, queues } = this.#state;
    runs.terms.setLabels(row, labels);
    this.preparer.labelsAdded(row, added);
    if (form === undefined) return;
    this.preparer.argumentsChanged(row, { keepsLabels: this.#state.rules >= replayRulesCancels });
    const id = runs.id.get(row);
    const { app, processor, route, index } = queues.of(row);
    runs.setArgumentsAt(row, id);
    runs.queue.set(row, queues.internName(app.id, processor, form === 'artifact', route));
    queues.release(index);
    if (part === undefined) return;
    // A replay of the map creates the item again.
    part.argumentsAt = id;
    part.needsArtifacts = form === 'artifact';
  }

  /** RunSplit: creates the `PartGroup` of a parent run. */
  split({ run, workers }: taskd.RunSplit, appendMs: number): boolean {
    const { runs, queues, relations } = this.#state;
    const row = this.#parentRow(run);
    if (row === 0 || relations.groups.has(row)) return false;
    const { broadcast, parts } = runs.policyOf(row)!;
    const { processor, needsArtifacts } = queues.of(row);
    const group = new PartGroup(run, broadcast ? workers.length : parts, processor, broadcast ? workers : []);
    for (let index = 0; index < group.total; index++) group.add(index, -1, needsArtifacts);
    this.#adopt(group, row, appendMs);
    this.#waiting.proceed(row);
    this.#waiting.hold(row);
    return true;
  }

  /** RunPart: creates a part. */
  partCreated({ run, part: index }: taskd.RunPart, id: number, appendMs: number): boolean {
    const parent = this.#parentRow(run);
    const group = this.#state.relations.groups.get(parent);
    const part = group?.parts[index];
    if (part === undefined || part.run >= 0 || group!.isCancelled) return false;
    this.#waiting.proceed(parent);
    this.#waiting.hold(parent);
    const row = this.#createPart(parent, part, id, appendMs);
    if (part.argumentsAt >= 0) this.#state.runs.setArgumentsAt(row, part.argumentsAt);
    const former = this.#state.relations.takeFormer(part);
    if (former !== 0) addOriginal(this.#state, row, former, this.#state.runs.id.get(former));
    if (this.#state.relations.corrected.has(former)) {
      this.#state.relations.corrected.add(row);
      this.#state.runs.terms.setLabels(row, this.#state.runs.terms.labelsOf(former));
    }
    if (former !== 0) {
      handOver(this.#state, this.#machine.children, former, row);
      this.#state.outputs.tookOverCalls(row);
    }
    inheritDefaults(this.#state, row, parent);
    this.#preparePart(row, appendMs);
    this.#waiting.startSoon(row, this.#state.runs.due.get(parent));
    return true;
  }

  /** PartOrphaned: gives a waiting part of a broadcast to another worker, or makes it a dead letter. */
  orphaned(
    { run, replacement, lacksProcessor, isPaused }: taskd.PartOrphaned,
    offset: number,
    appendMs: number,
  ): boolean {
    const { runs, queues, relations } = this.#state;
    const row = runs.find(run);
    if (!relations.pinned.has(row) || !runs.isWaiting(row)) return false;
    const { group, index } = relations.parts.get(row)!;
    const isPassedOn =
      (lacksProcessor && this.#state.hasResumptions) || (isPaused && this.#state.rules >= replayRulesCentre);
    const mayShare = isPassedOn || relations.isPartReplayed(runs, row);
    if (group.workers.includes(replacement) && !mayShare) return false;
    this.#waiting.stopWaiting(row);
    if (replacement === '') this.#machine.ends.end(row, RunState.DEAD, offset, appendMs);
    else {
      group.workers[index] = replacement;
      this.#route(row, queues.of(row).processor, replacement);
      this.#waiting.startSoon(row, runs.due.get(row));
    }
    return true;
  }

  /** RunJoined: all parts have ended. Ends the parent, or queues it for its summary. */
  joined({ run, parts, missing, isOverdue }: taskd.RunJoined, offset: number, appendMs: number): boolean {
    const { runs, relations } = this.#state;
    const row = this.#parentRow(run);
    const group = relations.groups.get(row);
    if (missing > 0) {
      if (group?.missing !== missing || !group.awaitsOnlyItems) return false;
      this.#waiting.stopWaiting(row);
      this.#machine.ends.end(row, RunState.DEAD, offset, appendMs);
      return true;
    }
    if (!group?.isComplete) return false;
    // An erasure can turn a success into a failure. The parent's error and its caller take the count from the record.
    if (this.#state.rules >= replayRulesStopping && (parts?.failed ?? 0) !== group.failed) return false;
    if (isOverdue !== joinsOverdue(this.#state, row, group)) return false;
    const { summary } = runs.policyOf(row)!;
    if (group.isCancelled || summary === '' || (group.failed > 0 && !allowsFailures(this.#state, row))) {
      const state = group.failed === 0 ? RunState.SUCCEEDED : RunState.DEAD;
      this.#waiting.stopWaiting(row);
      this.#machine.ends.end(row, group.isCancelled ? endState(stopOf(this.#state, row)) : state, offset, appendMs);
      return true;
    }
    this.#waiting.proceed(row);
    relations.stopAwaitingParts(runs, row);
    group.isProvisional = this.#state.keepsDecisions && group.failed > 0;
    this.#route(row, summary);
    if (summary !== group.processor) this.preparer.taskChanged(row);
    this.preparer.review(row);
    this.#waiting.startSoon(row, runs.due.get(row));
    return true;
  }

  /** Returns the row of `run` if it is a parent whose RunJoined has not been applied yet. Otherwise returns 0. */
  #parentRow(run: number): number {
    const row = this.#state.runs.find(run);
    return row !== 0 && this.#state.runs.hasTrait(row, Trait.PARENT) ? row : 0;
  }

  #isDuplicate(offset: number, earlier: number | undefined): boolean {
    if (earlier !== undefined) this.#state.duplicates.add(offset, earlier);
    return earlier !== undefined;
  }

  /**
   * Gives the run the labels of a submission, if that has any. This needs no replay rules: only a budget with `per` reads them, and a
   * run with labels may reach an extra shard, or a child's shard, a moment before that has the new rules.
   */
  #applyLabels(row: number, value: Uint8Array): LabelledPolicy | undefined {
    const labelled = labelledPolicy(value, this.#submit.policy);
    if (labelled !== undefined) this.#state.runs.terms.setLabels(row, labelled.labels);
    return labelled;
  }

  /**
   * Gives a submitted run its policy and its idempotency key. `labelled` replaces a policy that has labels. Returns the
   * reason for refusing the run, if there is one.
   */
  #applyKeys(
    row: number,
    value: Uint8Array,
    labelled: LabelledPolicy | undefined,
    key: string,
    appendMs: number,
  ): Refusal | undefined {
    const { runs, queues } = this.#state;
    const { policy } = this.#submit;
    const { app, processor } = queues.of(row);
    let index = 0;
    if (labelled?.rest !== undefined) index = runs.policies.internDecoded(labelled.rest);
    else if (labelled === undefined && policy.end > policy.start)
      index = runs.policies.intern(value, policy.start, policy.end, 0);
    let problem = index === 0 ? '' : runs.policies.problem(index);
    if (problem === '' && index !== 0) {
      const { uses, map } = runs.policies.at(index);
      const task = map && this.#followsWholeTask ? taskOf(this.#state, row) : undefined;
      problem = (task && mapProblem(this.#state, row, task, key)) || this.#state.budgets.problem(app, uses, row);
      if (problem !== '') this.#state.refuse(runs.id.get(row), ErrorCode.INVALID, problem);
    }
    let refusal = asInvalid(problem);
    if (refusal === undefined && key !== '') {
      if (this.#state.keepsDecisions) this.#state.relations.keys.set(row, app.id, key);
      if (!this.#addKey(key, runs.id.get(row), appendMs)) {
        refusal = tooManyKeys;
        this.#state.relations.keys.delete(row);
      }
    }
    if (index === 0) return refusal;
    if (refusal === undefined) this.#setPolicy(row, index);
    runs.policies.release(index);
    const { map = false, parts = 0 } = runs.policyOf(row) ?? {};
    // Its replays need this record too, for the digest of the items.
    if (map && this.#state.rules >= replayRulesDefaults && runs.arguments.get(row) === 0)
      runs.setArgumentsAt(row, runs.id.get(row));
    if (map) this.#adopt(new PartGroup(runs.id.get(row), parts, processor, []), row, appendMs);
    return refusal;
  }

  /**
   * Applies a RunSubmit that names a parent: the record adds one item to a map, and the new run is a part of that map.
   * Returns false, and creates no run, if the item is invalid or the map can't accept it.
   */
  #itemSubmitted(record: Submission, isArtifact: boolean, appendMs: number): boolean {
    const { runs, queues, relations } = this.#state;
    const fields = this.#submit;
    const parent = this.#parentRow(fields.parent);
    const group = relations.groups.get(parent);
    if (group === undefined || !runs.policyOf(parent)!.map || group.isCancelled) return false;
    if (queues.of(parent).app.id !== fields.appId) return false;
    if (fields.part >= group.total || group.parts[fields.part] !== undefined) return false;
    if (fields.arguments.end - fields.arguments.start > runArgumentsBytesMax) return false;
    const row = this.#createPart(parent, group.add(fields.part, record.offset, isArtifact), record.offset, appendMs);
    runs.arguments.set(row, 0);
    this.#storeArguments(row, record, isArtifact);
    this.#state.traces.add(record.offset, record.value!, fields.traceparent);
    this.#preparePart(row, appendMs);
    this.#waiting.startSoon(row, appendMs);
    return true;
  }

  #preparePart(row: number, appendMs: number): void {
    const { runs, lines, deadlines, finishDeadlines } = this.#state;
    const { map, startWithinMs, finishWithinMs } = runs.policyOf(row)!;
    if (map) this.preparer.argumentsChanged(row);
    const isPrepared = this.preparer.created(row);
    if (runs.policyOf(row)!.ordered) lines.join(row);
    // Otherwise the parent's deadlines hold for the part.
    if (isPrepared && startWithinMs === 0) deadlines.begin(row, appendMs, 'log');
    if (isPrepared && finishWithinMs === 0) finishDeadlines.begin(row, appendMs, 'log');
  }

  #storeArguments(row: number, { value = noBytes, offset }: Submission, isArtifact: boolean): void {
    const { start, end } = this.#submit.arguments;
    if (!isArtifact && end === start) return;
    const position = isArtifact ? 0 : this.#state.arguments.add(value, start, end);
    if (position === 0) this.#state.runs.setArgumentsAt(row, offset);
    else this.#state.runs.arguments.set(row, position);
  }

  #create(id: number, queue: number, spec: number, priority: number, appendMs: number): number {
    const { runs } = this.#state;
    const row = runs.add(id);
    runs.created.set(row, appendMs);
    runs.zones.add(id, appendMs);
    runs.queue.set(row, queue);
    runs.spec.set(row, spec);
    runs.priority.set(row, priority);
    runs.state.set(row, RunState.SCHEDULED);
    const own = this.#state.queues.at(queue);
    own.count(RunState.SCHEDULED, 1);
    own.app.isDeleted = false;
    return row;
  }

  /**
   * Creates a run of the current version of `job`. The caller must have retained `queue`, and the run takes over that
   * reference.
   */
  #createOf(job: Job, queue: number, id: number, appendMs: number): number {
    const { runs, specs } = this.#state;
    specs.retain(job.spec);
    const row = this.#create(id, queue, job.spec, Math.min(job.put!.priority, 9), appendMs);
    runs.setArgumentsAt(row, job.version);
    if (job.put!.policy != null) runs.terms.setLabels(row, job.put!.policy.labels!);
    this.#link(row, job);
    this.preparer.fired(row, job);
    return row;
  }

  #makeBackfill(job: Job, row: number, fireMs: number): void {
    const { runs, relations } = this.#state;
    runs.setTrait(row, Trait.BACKFILL);
    relations.fireMs.set(row, fireMs);
    (job.backfills ??= new Map()).set(fireMs, runs.id.get(row));
  }

  /** Applies the job's policies to a new run, and queues the run. Returns true if that cancels an active run. `worker`: see JobRun. */
  #startOf(job: Job, row: number, dueMs: number, appendMs: number, worker = ''): boolean {
    const { runs, relations } = this.#state;
    const { overlap } = job.policy;
    const isBackfill = runs.hasTrait(row, Trait.BACKFILL);
    if (job.runPolicy !== 0) this.#setPolicy(row, job.runPolicy);
    this.preparer.created(row);
    if (worker !== '') this.#makeTrial(row, worker);
    if (job.inputs.length > 0) relations.inputs.set(row, latestInputs(job));
    if (!isBackfill) this.#waiting.turns.followOverlap(row, job);
    const hasPreempted =
      overlap === Overlap.OVERLAP_CANCEL_PREVIOUS && !isBackfill && this.#cancelPrevious(job, row, appendMs);
    this.#waiting.turns.join(row, job);
    this.#waiting.startSoon(row, dueMs);
    return hasPreempted;
  }

  /** Replaces the choice of worker that the run has from its job and its task. */
  #makeTrial(row: number, worker: string): void {
    const { runs, specs } = this.#state;
    const policy = runs.policyOf(row) ?? noPolicy;
    const choice = { worker, isTrial: true, strategy: '', tags: [], workerZone: '' };
    const division = { broadcast: false, parts: policy.broadcast ? 1 : policy.parts };
    const index = runs.policies.internDecoded(new taskd.RunPolicy({ ...policy, ...choice, ...division }));
    const before = runs.policy.get(row);
    this.#setPolicy(row, index);
    runs.policies.release(index);
    if (before !== 0) runs.policies.release(before);
    // They are the run's own now, so no later declaration changes them.
    const own = Bit.worker | Bit.strategy | Bit.tags | Bit.workerZone | Bit.broadcast | Bit.parts;
    const { inherited, explicit, outdated } = specs.at(runs.spec.get(row));
    changeSpec(this.#state, row, { inherited: inherited & ~own, explicit: explicit | own, outdated: outdated & ~own });
  }

  #cancelPrevious(job: Job, row: number, appendMs: number): boolean {
    const { runs } = this.#state;
    const rows = replacePrevious(this.#state, job, row);
    const wasActive = rows.some((each) => runs.hasFlag(each, Flag.OCCUPIES));
    const ids = rows.map((each) => runs.id.get(each));
    if (this.#state.rules >= replayRulesConsole) job.replacedFailures = failuresOfJob(this.#state, job, ids);
    for (const id of ids) this.#machine.stops.cancelled(id, runs.id.get(row), appendMs);
    cancelSubmittedRivals(this.#state, this.#machine, row, runs.id.get(row), appendMs);
    return wasActive;
  }

  /**
   * Creates a run with the settings and arguments of the run in row `model`. The caller must have retained `queue`, and
   * the new run takes over that reference.
   */
  #createLike(model: number, id: number, queue: number, appendMs: number): number {
    const { runs, jobs, specs, relations } = this.#state;
    specs.retain(runs.spec.get(model));
    const row = this.#create(id, queue, runs.spec.get(model), runs.priority.get(model), appendMs);
    this.#dropOldValues(row, runs.id.get(model));
    if (runs.arguments.get(model) !== 0) runs.setArgumentsAt(row, runs.argumentsAt(model));
    if (runs.job.get(model) !== 0) this.#link(row, jobs.at(runs.job.get(model)));
    runs.terms.inherit(row, model);
    runs.setPolicy(row, runs.policy.get(model));
    if (runs.policy.get(row) !== 0) runs.policies.retain(runs.policy.get(row));
    relations.copy(model, row);
    this.#state.recencies.share(model, row);
    return row;
  }

  /** The new run has the spec of the run `model`, which may have a retry or a timeout that its task no longer has. */
  #dropOldValues(row: number, model: number): void {
    const { runs, specs, rules } = this.#state;
    const spec = specs.at(runs.spec.get(row));
    const task = taskOf(this.#state, row);
    if (task === undefined) {
      if (spec.fromTask !== 0 && rules >= replayRulesTasks) changeSpec(this.#state, row, withoutDefaults(spec));
      return;
    }
    const removed = removedBits(task, model) & attemptBits & spec.inherited;
    if (removed !== 0) changeSpec(this.#state, row, { outdated: spec.outdated | removed });
  }

  #createPart(parent: number, part: Part, id: number, appendMs: number): number {
    const { runs, queues, relations } = this.#state;
    const { app } = queues.of(parent);
    const { group, index, needsArtifacts } = part;
    const route = routeOf(runs.policyOf(parent), this.#jobName(parent), group.workers[index]);
    const row = this.#createLike(
      parent,
      id,
      queues.internName(app.id, group.processor, needsArtifacts, route),
      appendMs,
    );
    runs.setTrait(row, Trait.PART);
    this.#state.continueTrace(id, this.#state.traces.of(runs.id.get(parent)));
    this.#state.deadlines.inherit(row, parent);
    relations.start(part, row, id);
    runs.terms.setParent(row, group.parent);
    app.submittedTotal++;
    return row;
  }

  #setPolicy(row: number, index: number): void {
    const { runs, queues } = this.#state;
    runs.policies.retain(index);
    runs.setPolicy(row, index);
    this.#state.relations.expectParts(runs, row);
    this.#route(row, queues.of(row).processor);
  }

  /**
   * Selects the run's ready queue from `processor`, the run's policy and, for a part of a broadcast, its `worker`. The run
   * must not be in any list.
   */
  #route(row: number, processor: string, worker?: string): void {
    const { runs, queues } = this.#state;
    const before = queues.of(row);
    const route = routeOf(runs.policyOf(row), this.#jobName(row), worker);
    if (route === undefined && processor === before.processor) return;
    queues.move(row, queues.internName(before.app.id, processor, before.needsArtifacts, route));
    queues.release(before.index);
  }

  #jobName(row: number): string {
    return this.#state.jobs.nameAt(this.#state.runs.job.get(row));
  }

  #adopt(group: PartGroup, row: number, appendMs: number): void {
    const { runs, relations } = this.#state;
    group.parent = runs.id.get(row);
    group.idempotencyKey = relations.keys.get(row) ?? '';
    group.isProvisional = false;
    group.repairedAt = -1;
    relations.adopt(runs, row, group);
    runs.started.set(row, appendMs);
  }

  /**
   * Called when a parent run is replayed. Transfers the old run's `PartGroup` to the new run in `row`. The parts that
   * have ended without success will run again, unless a client has cancelled or purged them.
   */
  #resume(group: PartGroup, row: number, appendMs: number): void {
    const { runs, journals, relations, keepsDecisions, hasSteps } = this.#state;
    runs.terms.moveParts(group.parent, runs.id.get(row));
    if (this.#state.rules >= replayRulesUndo) group.isCancelled = false;
    this.#adopt(group, row, appendMs);
    for (const part of group.parts as Part[]) {
      if (part.state === 0 || part.state === RunState.SUCCEEDED) continue;
      if (part.isPurged || (keepsDecisions && part.state === RunState.CANCELLED)) continue;
      const dead = runs.find(part.run);
      if (dead !== 0 && runs.isDeadLetter(dead)) {
        if (hasSteps) {
          journals.ensure(dead);
          relations.keepFormer(dead);
        }
        this.#unlistReplayed(dead);
      }
      group.reopen(part);
    }
  }

  #unlistReplayed(dead: number): void {
    this.#state.deadLetters.unlink(dead);
    this.#machine.ends.unlist(dead, 'replayed');
    this.#state.deadLetters.removed();
  }

  #link(row: number, job: Job): void {
    this.#state.runs.job.set(row, job.index);
    job.references++;
  }
}
