/** What the audit trail gets of the records about runs. See changes.ts. */
import { authorIn } from '../../../../../model/audit.js';
import type { AuditAction } from '../../../../../model/audit-actions.js';
import { replayRulesCentre } from '../../../../../model/replay-rules.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { StoredRecord } from '../../../../../storage/batch/record.js';
import { isCorrecting } from '../../derived/corrections.js';
import type { ShardState } from '../../tables/shard-state.js';
import { removedJobsIn } from '../erasure/removed-jobs.js';
import { type Change, type Changes, payloadValue, type Value } from './changes.js';

const { RunState } = taskd;

/** A record that erases more runs gets a single entry, so that a large erasure doesn't displace the rest of the trail. */
const namedRunsMax = 20;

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

export function submitted(state: ShardState, submit: taskd.RunSubmit, record: StoredRecord): Changes | undefined {
  if (submit.parent != null || authorIn(record.headers) === undefined) return undefined;
  return started(state, record.offset, 'run.start', payloadValue(submit.arguments));
}

export function jobRun(state: ShardState, message: taskd.JobRun, { offset }: StoredRecord): Changes {
  const fireMs = message.fireMs ?? null;
  const action = fireMs === null ? 'run.start' : 'run.backfill';
  const worker = state.rules >= replayRulesCentre && message.worker ? { worker: message.worker } : undefined;
  return started(state, offset, action, { fireMs, ...worker, ...payloadValue(message.arguments) });
}

export function onRun(state: ShardState, run: number, action: AuditAction, after: Value | null): Changes | undefined {
  const about = aboutRun(state, run);
  if (about === undefined) return undefined;
  const before = { state: stateOf(state, run) };
  return () => [{ action, ...about, before, after }];
}

/** New arguments get an entry about the new run, so that they are erased and expire with that run. */
export function replayed(state: ShardState, message: taskd.RunReplay, { offset }: StoredRecord): Changes | undefined {
  const replay = onRun(state, message.run, 'run.replay', { newRun: offset });
  if (replay === undefined || message.arguments == null || !isCorrecting(state, message)) return replay;
  const start = started(state, offset, 'run.start', payloadValue(message.arguments));
  return () => [...replay(), ...start()];
}

export function cancelled(state: ShardState, { run, isSecond, force }: taskd.RunCancel): Changes | undefined {
  const row = state.runs.find(run);
  if (row === 0 || (stateOf(state, run) === 'cancelling' && !isSecond && !force)) return undefined;
  return onRun(state, run, 'run.cancel', null);
}

export function hurried(state: ShardState, { run, catchUp }: taskd.RunHurry): Changes | undefined {
  if (catchUp) return onRun(state, run, 'run.catch-up', null);
  const about = aboutRun(state, run);
  if (about === undefined) return undefined;
  const row = state.runs.find(run);
  // A suspended run has no due time: each of its steps has one.
  const before = state.journals.isSuspended(row) ? null : { dueMs: state.runs.due.get(row) };
  return () => [{ action: 'run.hurry', ...about, before, after: { dueMs: state.appendMs } }];
}

export function signalled(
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
export function erased(
  state: ShardState,
  { appId, runs, removedJobs }: taskd.RunErase,
  { offset }: StoredRecord,
): Changes {
  const ids = [...new Set(runs)].filter((run) => run < offset && !state.erasures.covers(appId, run));
  const about = { action: 'run.erase', appId } as const;
  const ofRuns: Change[] =
    ids.length > namedRunsMax ? [{ ...about, after: { count: ids.length } }] : ids.map((run) => ({ ...about, run }));
  const jobs = removedJobs == null ? [] : removedJobsIn(state, appId, removedJobs);
  return () => ofRuns.concat(jobs.map((entries) => ({ action: 'job.erase', appId, name: entries[0]!.name })));
}
