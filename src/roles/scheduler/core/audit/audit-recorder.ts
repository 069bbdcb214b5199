/**
 * Adds the commands that replay applies to the shard's audit trail. It looks at the state before and after a record, so
 * a command that is refused, repeated or changes nothing leaves no entry. The entry comes from the same record as the
 * change, so no crash can keep one without the other.
 */

import { digestOf } from '../../../../base/digest.js';
import { eachOf, type Sliced } from '../../../../base/sliced.js';
import { authorIn } from '../../../../model/audit.js';
import type { AuditAction } from '../../../../model/audit-actions.js';
import { replayRulesCentre, replayRulesErasure, replayRulesPayments } from '../../../../model/replay-rules.js';
import { attemptsDefault } from '../../../../model/retry-defaults.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import type { StoredRecord } from '../../../../storage/batch/record.js';
import { removedJobsIn } from '../erasure/removed-jobs.js';
import { noBytes, tryDecode } from '../hot-records.js';
import { namesIn } from '../jobs/batch-machine.js';
import type { Job } from '../jobs/job-table.js';
import { isCorrecting } from '../runs/corrections.js';
import type { ShardState } from '../shard-state.js';
import type { NewEntry } from './audit-trail.js';

const { RecordType, RunState } = taskd;

type Value = taskd.AuditValue.$Properties;
/** An entry without its time. Its author is that of the record, unless it has its own. */
type Change = Omit<NewEntry, 'timeMs'>;
/** Called once the record has taken effect. Returns what it has changed. */
type Changes = () => readonly Change[];

const payloadBytesMax = 16 * 1024;
/** A record that erases more runs gets a single entry, so that a large erasure doesn't displace the rest of the trail. */
const namedRunsMax = 20;

/** True if the trail can get an entry from a client's record of this type, even if the record has no author. */
export function isAuditedCommand(type: number): boolean {
  const isDecision = type === RecordType.JOB_PLANNED || type === RecordType.JOBS_CHANGED;
  return watchers.has(type) && type !== RecordType.RUN_SUBMIT && !isDecision;
}

/** True if replay must pass the record to `applyAudited`. */
export function isAudited({ type, headers }: StoredRecord): boolean {
  return type === RecordType.RUN_SUBMIT ? headers.length > 0 : isWatched[type] === 1;
}

/** Calls `apply`, which applies the record and returns true if it took effect. Returns that result. */
export function applyAudited(state: ShardState, record: StoredRecord, apply: () => boolean): boolean {
  const changes = watchers.get(record.type)!(state, record);
  if (!apply()) return false;
  const author = authorIn(record.headers) ?? null;
  for (const change of changes?.() ?? []) state.audit.add({ author, ...change, timeMs: state.appendMs });
  return true;
}

/** `applyAudited` for a record that is applied as sliced work. */
export function* applyingAudited(state: ShardState, record: StoredRecord, applying: Sliced<boolean>): Sliced<boolean> {
  const deletion =
    record.type === RecordType.APP_DELETE ? tryDecode(taskd.AppDelete, record.value ?? noBytes) : undefined;
  const ofJobs = deletion === undefined ? [] : yield* jobDeletions(state, deletion);
  const changes = watchers.get(record.type)!(state, record);
  if (!(yield* applying)) return false;
  const author = authorIn(record.headers) ?? null;
  yield* eachOf(ofJobs.concat(changes?.() ?? []), (change) =>
    state.audit.add({ author, ...change, timeMs: state.appendMs }),
  );
  return true;
}

type Watcher = (state: ShardState, record: StoredRecord) => Changes | undefined;

function watcher<M>(
  codec: { decode(value: Uint8Array): M },
  watch: (state: ShardState, message: M, record: StoredRecord) => Changes | undefined,
): Watcher {
  return (state, record) => {
    const message = tryDecode(codec, record.value ?? noBytes);
    return message === undefined ? undefined : watch(state, message, record);
  };
}

// Jobs and apps.

/** A proposal changes nothing until the owner accepts it, so it only keeps its author. */
function proposed({ jobs }: ShardState, { appId, name }: taskd.JobPause, { headers }: StoredRecord): Changes {
  return () => {
    jobs.find(appId, name)!.proposals.at(-1)!.author = authorIn(headers);
    return [];
  };
}

function planned({ jobs }: ShardState, { appId, name }: taskd.JobPlanned): Changes | undefined {
  const job = jobs.find(appId, name);
  const proposal = job?.proposals[0];
  if (job === undefined || proposal === undefined) return undefined;
  const before = jobValue(job);
  return () => {
    const after = jobValue(job);
    if (isSame(before, after)) return [];
    const action = before === null ? 'job.create' : proposal.kind === 'put' ? 'job.change' : `job.${proposal.kind}`;
    return [{ action: action as AuditAction, author: proposal.author ?? null, appId, name, before, after }];
  };
}

function batchProposed({ jobBatches }: ShardState, { offset, headers }: StoredRecord): Changes {
  return () => {
    jobBatches.proposed.get(offset)!.author = authorIn(headers);
    return [];
  };
}

function jobsChanged({ jobs }: ShardState, message: taskd.JobsChanged): Changes {
  const { appId, author = null } = message;
  const all = namesIn(message).map((name) =>
    compared(
      () => jobValue(jobs.find(appId, name)),
      (before, after) => {
        const action = before === null ? 'job.create' : after === null ? 'job.delete' : 'job.change';
        return { action, author, appId, name };
      },
    ),
  );
  return () => all.flatMap((changes) => changes());
}

function jobDeleted({ jobs }: ShardState, { appId, name }: taskd.JobDelete): Changes {
  const changes = deletionOf(jobs.find(appId, name));
  return () => changes;
}

function deletionOf(job: Job | undefined): Change[] {
  return job?.isInForce ? [{ action: 'job.delete', appId: job.appId, name: job.name, before: jobValue(job) }] : [];
}

function jobValue(job: Job | undefined): Value | null {
  if (!job?.isInForce) return null;
  const { retry, policy, jobPolicy } = job.put!;
  // A setting that has its default must be encoded like an absent one. `jobs.update` spells out the attempts.
  const attemptsMax = retry?.attemptsMax === attemptsDefault ? 0 : (retry?.attemptsMax ?? 0);
  const delaysMs = retry?.delaysMs ?? [];
  const settings = {
    ...job.put,
    description: job.description || null,
    owner: job.owner || null,
    externalId: job.externalId || null,
    dialect: job.dialect,
    paused: job.paused,
    retry: attemptsMax + delaysMs.length > 0 ? { attemptsMax, delaysMs } : null,
    policy: policy && taskd.RunPolicy.encode(policy).len > 0 ? policy : null,
    jobPolicy: jobPolicy && taskd.JobPolicy.encode(jobPolicy).len > 0 ? jobPolicy : null,
  };
  return { job: settings, version: job.version, ...payloadValue(job.arguments) };
}

function payloadValue(payload: Uint8Array | null | undefined): Value {
  if (!payload?.length) return {};
  if (payload.length <= payloadBytesMax) return { payload };
  return { omittedBytes: payload.length, omittedDigest: digestOf(payload) };
}

function isSame(a: Value | null, b: Value | null): boolean {
  if (a === null || b === null) return a === b;
  const encoded = (value: Value): Uint8Array => taskd.AuditValue.encode({ ...value, version: null }).finish();
  return Buffer.compare(encoded(a), encoded(b)) === 0;
}

/** Compares what `read` returns before and after the record. */
function compared(read: () => Value | null, describe: (before: Value | null, after: Value | null) => Change): Changes {
  const before = read();
  return () => {
    const after = read();
    return isSame(before, after) ? [] : [{ ...describe(before, after), before, after }];
  };
}

function limited({ queues }: ShardState, { appId }: Pick<taskd.AppLimits, 'appId'>): Changes {
  const read = (): Value => {
    const { concurrency, rate } = queues.apps.get(appId)?.limits ?? {};
    return { limits: { concurrency: concurrency || null, rate: rate ?? null } };
  };
  return compared(read, () => ({ action: 'limits.change', appId }));
}

function paused({ queues }: ShardState, { appId, pause }: taskd.AppPause): Changes {
  const read = (): Value => ({ paused: queues.apps.get(appId)?.pauses?.shown() ?? {} });
  return compared(read, () => ({ action: pause ? 'app.pause' : 'app.resume', appId }));
}

function workerPaused(_state: ShardState, { appId, workerId, pause }: taskd.WorkerPause): Changes {
  return () => [{ action: pause ? 'worker.pause' : 'worker.resume', appId, name: workerId }];
}

function calendarChanged({ queues }: ShardState, appId: number, name: string): Changes {
  const read = (): Value | null => {
    const calendar = queues.apps.get(appId)?.calendars.get(name);
    return calendar === undefined ? null : { calendar: calendar.lists() };
  };
  return compared(read, (before, after) => {
    const action = before === null ? 'calendar.create' : after === null ? 'calendar.delete' : 'calendar.change';
    return { action, appId, name };
  });
}

function budgetChanged(
  { queues, accounts, rules }: ShardState,
  { appId, name, value }: Pick<taskd.BudgetPut, 'appId' | 'name'> & { readonly value?: string },
): Changes {
  const read = (): Value | null => {
    const budget = queues.apps.get(appId)?.budgets.get(name);
    if (budget === undefined) return null;
    if (!value || rules < replayRulesPayments) return { budget: budget.limits };
    const own = accounts.ownLimits(budget, value);
    return own === undefined ? null : { budget: own, budgetValue: value };
  };
  return compared(read, (before, after) => {
    const action = before === null ? 'budget.create' : after === null ? 'budget.delete' : 'budget.change';
    return { action, appId, name };
  });
}

function retained({ queues }: ShardState, { appId }: taskd.AppRetention): Changes {
  const read = (): Value => {
    const { succeededMs, failedMs } = queues.apps.get(appId)?.retention ?? {};
    return { retention: { succeededMs: succeededMs || null, failedMs: failedMs || null } };
  };
  return compared(read, () => ({ action: 'app.retention', appId }));
}

/** Each job of a deleted app gets its own entry, which has its last value unless it is erased. */
function* jobDeletions(state: ShardState, { appId, erase }: taskd.AppDelete): Sliced<Change[]> {
  if (state.queues.apps.get(appId)?.isDeleted) return [];
  const dropped = erase && state.rules >= replayRulesErasure ? { before: null, valuesDropped: true } : {};
  const changes: Change[] = [];
  const jobs = state.jobs.ofApp(appId).sort((a, b) => a.generation - b.generation);
  yield* eachOf(jobs, (job) => {
    for (const change of deletionOf(job)) changes.push({ ...change, ...dropped });
  });
  return changes;
}

/** So does each of its calendars, budgets and limits. */
function appDeleted(state: ShardState, { appId, erase }: taskd.AppDelete): Changes {
  const app = state.queues.apps.get(appId);
  const erasure: Change[] = erase && state.rules >= replayRulesErasure ? [{ action: 'app.erase', appId }] : [];
  if (app?.isDeleted) return () => erasure;
  const calendars = [...(app?.calendars.keys() ?? [])].map((name) => calendarChanged(state, appId, name));
  const budgets = [...(app?.budgets.keys() ?? [])].map((name) => budgetChanged(state, { appId, name }));
  const others = [...calendars, ...budgets, limited(state, { appId })];
  return () => [...others.flatMap((changes) => changes()), { action: 'app.delete', appId }, ...erasure];
}

// Runs.

/** Returns the fields of an entry that name a run, or undefined if there is no such run. */
function aboutRun({ runs, queues, jobs }: ShardState, run: number): Omit<Change, 'action'> | undefined {
  const row = runs.find(run);
  if (row === 0) return undefined;
  const job = runs.job.get(row);
  return { appId: queues.of(row).app.id, name: job === 0 ? '' : jobs.at(job).name, run };
}

/** The log doesn't say whether a waiting run is due, so the trail has fewer states than a run. */
function stateOf({ runs }: ShardState, run: number): string {
  const row = runs.find(run);
  if (runs.state.get(row) === RunState.CANCELLING) return 'cancelling';
  if (runs.isLive(row)) return runs.isLeased(row) ? 'running' : 'waiting';
  return runs.isDeadLetter(row) ? 'dead' : 'ended';
}

function started(state: ShardState, run: number, action: AuditAction, given: Value): Changes {
  return () => {
    const { runs, queues, bad } = state;
    const row = runs.find(run);
    if (row === 0 || runs.state.get(row) === RunState.REFUSED || bad.has(run)) return [];
    return [{ action, ...aboutRun(state, run), after: { processor: queues.of(row).processor, ...given } }];
  };
}

function submitted(state: ShardState, submit: taskd.RunSubmit, record: StoredRecord): Changes | undefined {
  if (submit.parent != null || authorIn(record.headers) === undefined) return undefined;
  return started(state, record.offset, 'run.start', payloadValue(submit.arguments));
}

function jobRun(state: ShardState, message: taskd.JobRun, { offset }: StoredRecord): Changes {
  const fireMs = message.fireMs ?? null;
  const action = fireMs === null ? 'run.start' : 'run.backfill';
  const worker = state.rules >= replayRulesCentre && message.worker ? { worker: message.worker } : undefined;
  return started(state, offset, action, { fireMs, ...worker, ...payloadValue(message.arguments) });
}

function onRun(state: ShardState, run: number, action: AuditAction, after: Value | null): Changes | undefined {
  const about = aboutRun(state, run);
  if (about === undefined) return undefined;
  const before = { state: stateOf(state, run) };
  return () => [{ action, ...about, before, after }];
}

/** New arguments get an entry about the new run, so that they are erased and expire with that run. */
function replayed(state: ShardState, message: taskd.RunReplay, { offset }: StoredRecord): Changes | undefined {
  const replay = onRun(state, message.run, 'run.replay', { newRun: offset });
  if (replay === undefined || message.arguments == null || !isCorrecting(state, message)) return replay;
  const start = started(state, offset, 'run.start', payloadValue(message.arguments));
  return () => [...replay(), ...start()];
}

function cancelled(state: ShardState, { run, isSecond, force }: taskd.RunCancel): Changes | undefined {
  const row = state.runs.find(run);
  if (row === 0 || (stateOf(state, run) === 'cancelling' && !isSecond && !force)) return undefined;
  return onRun(state, run, 'run.cancel', null);
}

function hurried(state: ShardState, { run, catchUp }: taskd.RunHurry): Changes | undefined {
  if (catchUp) return onRun(state, run, 'run.catch-up', null);
  const about = aboutRun(state, run);
  if (about === undefined) return undefined;
  const row = state.runs.find(run);
  // A suspended run has no due time: each of its steps has one.
  const before = state.journals.isSuspended(row) ? null : { dueMs: state.runs.due.get(row) };
  return () => [{ action: 'run.hurry', ...about, before, after: { dueMs: state.appendMs } }];
}

function signalled(
  state: ShardState,
  { run, appId, name, value }: taskd.RunSignal,
  { offset, headers }: StoredRecord,
): Changes | undefined {
  if (appId != null && headers.length === 0) return undefined;
  const after = { signal: name, ...payloadValue(value) };
  // The run of a key is known only when the record is applied.
  if (appId != null) {
    return () => {
      const about = aboutRun(state, state.signalledRuns.find(offset) ?? -1);
      return about === undefined ? [] : [{ action: 'run.signal', ...about, after }];
    };
  }
  // The signal may go to the run's replay, even if the run itself is forgotten.
  const row = state.journals.rowFor(run);
  if (row === 0) return undefined;
  const about = aboutRun(state, state.runs.id.get(row));
  return () => [{ action: 'run.signal', ...about, after }];
}

/** Looks at no run, because schedulers differ in which ended runs they remember. */
function erased(state: ShardState, { appId, runs, removedJobs }: taskd.RunErase, { offset }: StoredRecord): Changes {
  const ids = [...new Set(runs)].filter((run) => run < offset && !state.erasures.covers(appId, run));
  const about = { action: 'run.erase', appId } as const;
  const ofRuns: Change[] =
    ids.length > namedRunsMax ? [{ ...about, after: { count: ids.length } }] : ids.map((run) => ({ ...about, run }));
  const jobs = removedJobs == null ? [] : removedJobsIn(state, appId, removedJobs);
  return () => ofRuns.concat(jobs.map((entries) => ({ action: 'job.erase', appId, name: entries[0]!.name })));
}

const watchers: ReadonlyMap<number, Watcher> = new Map([
  [RecordType.JOB_PUT, watcher<taskd.JobPause>(taskd.JobPause, proposed)],
  [RecordType.JOB_PAUSE, watcher<taskd.JobPause>(taskd.JobPause, proposed)],
  [RecordType.JOB_RESUME, watcher<taskd.JobPause>(taskd.JobPause, proposed)],
  [RecordType.JOB_PLANNED, watcher<taskd.JobPlanned>(taskd.JobPlanned, planned)],
  [RecordType.JOB_DELETE, watcher<taskd.JobDelete>(taskd.JobDelete, jobDeleted)],
  [RecordType.JOBS_PROPOSED, batchProposed],
  [RecordType.JOBS_CHANGED, watcher<taskd.JobsChanged>(taskd.JobsChanged, jobsChanged)],
  [RecordType.APP_LIMITS, watcher<taskd.AppLimits>(taskd.AppLimits, limited)],
  [RecordType.APP_PAUSE, watcher<taskd.AppPause>(taskd.AppPause, paused)],
  [RecordType.WORKER_PAUSE, watcher<taskd.WorkerPause>(taskd.WorkerPause, workerPaused)],
  [RecordType.APP_DELETE, watcher<taskd.AppDelete>(taskd.AppDelete, appDeleted)],
  [
    RecordType.CALENDAR_PUT,
    watcher<taskd.CalendarPut>(taskd.CalendarPut, (state, { appId, calendar }) =>
      calendarChanged(state, appId, calendar?.name ?? ''),
    ),
  ],
  [RecordType.BUDGET_PUT, watcher<taskd.BudgetPut>(taskd.BudgetPut, budgetChanged)],
  [RecordType.APP_RETENTION, watcher<taskd.AppRetention>(taskd.AppRetention, retained)],
  [RecordType.RUN_ERASE, watcher<taskd.RunErase>(taskd.RunErase, erased)],
  [RecordType.RUN_SUBMIT, watcher<taskd.RunSubmit>(taskd.RunSubmit, submitted)],
  [RecordType.JOB_RUN, watcher<taskd.JobRun>(taskd.JobRun, jobRun)],
  [RecordType.RUN_CANCEL, watcher<taskd.RunCancel>(taskd.RunCancel, cancelled)],
  [RecordType.RUN_HURRY, watcher<taskd.RunHurry>(taskd.RunHurry, hurried)],
  [RecordType.RUN_SIGNAL, watcher<taskd.RunSignal>(taskd.RunSignal, signalled)],
  [RecordType.RUN_REPLAY, watcher<taskd.RunReplay>(taskd.RunReplay, replayed)],
  [
    RecordType.RUN_DISCARD,
    watcher<taskd.RunDiscard>(taskd.RunDiscard, (state, { run }) => onRun(state, run, 'run.purge', null)),
  ],
]);

/** `watchers.has`, for the path of every record. */
const isWatched = new Uint8Array(128);
for (const type of watchers.keys()) isWatched[type] = 1;
