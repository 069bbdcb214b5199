import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { StoredRecord } from '../../../../../storage/batch/record.js';
import type { Replayer } from '../../replay/replayer.js';
import type { Tables } from '../../tables/shard-state.js';
import type { EffectQueue } from './effects.js';

const { RecordType, RunState, Outcome } = taskd;

/**
 * Call this after applying a record. Emits an effect if the record marked a lease as lost, turned a run into a dead
 * letter, or skipped a fire.
 */
export function noteTrouble(
  { type, value }: StoredRecord,
  state: Tables<'runs' | 'queues' | 'jobs' | 'workers'>,
  replayer: Replayer,
  effects: EffectQueue,
): void {
  const isDecision =
    type === RecordType.LEASE_LOST ||
    type === RecordType.PART_ORPHANED ||
    type === RecordType.RUN_EXPIRED ||
    type === RecordType.RUN_PREPARED;
  const isOverdue = type === RecordType.RUN_OVERDUE;
  if (type !== RecordType.RUN_REPORT && !isDecision && !isOverdue && type !== RecordType.FIRE_SKIPPED) return;
  const { report } = replayer.runs;
  if (type === RecordType.RUN_REPORT && report.outcome === Outcome.OUTCOME_SUCCEEDED) return;
  const { decidedRun, decidedJob } = replayer.target;
  if (type === RecordType.FIRE_SKIPPED) {
    const { fireMs, nextFireMs, reason } = taskd.FireSkipped.decode(value!);
    // After a clock change, the owner also writes a FireSkipped to move a job's next fire to an earlier time. Such a
    // record doesn't skip a fire, so don't report it.
    if (decidedJob === undefined || (nextFireMs ?? fireMs) < fireMs) return;
    effects.add({ kind: 'skipped', appId: decidedJob.appId, job: decidedJob.name, reason });
    return;
  }
  const { runs, jobs, queues, workers } = state;
  const isLost = type === RecordType.LEASE_LOST;
  const run = isOverdue ? taskd.RunOverdue.decode(value!).run : isDecision ? decidedRun : report.run;
  const row = runs.find(run);
  if (row === 0) return;
  const isDead = runs.state.get(row) === RunState.DEAD || runs.state.get(row) === RunState.TIMED_OUT;
  if (!isLost && !isDead) return;
  const job = jobs.nameAt(runs.job.get(row));
  const worker = runs.worker.get(row) === 0 ? '' : workers.at(runs.worker.get(row)).workerId;
  const about = { run, appId: queues.of(row).app.id, job, worker };
  if (isLost) effects.add({ kind: 'notice', notice: 'lost', ...about });
  if (isDead) effects.add({ kind: 'notice', notice: 'dead', ...about });
}
