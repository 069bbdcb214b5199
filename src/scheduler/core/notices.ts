import type { StoredRecord } from '../../batch/record.js';
import { taskd } from '../../wire/generated/messages.js';
import type { EffectQueue } from './effects.js';
import type { Replayer } from './replayer.js';
import type { ShardState } from './shard-state.js';

const { RecordType, RunState, Outcome } = taskd;

/**
 * Call this after applying a record. Emits an effect if the record marked a lease as lost, turned a run into a dead
 * letter, or skipped a fire.
 */
export function noteTrouble(
  { type, value }: StoredRecord,
  state: ShardState,
  replayer: Replayer,
  effects: EffectQueue,
): void {
  if (type !== RecordType.RUN_REPORT && type !== RecordType.LEASE_LOST && type !== RecordType.FIRE_SKIPPED) return;
  const { report } = replayer.runs;
  if (type === RecordType.RUN_REPORT && report.outcome === Outcome.OUTCOME_SUCCEEDED) return;
  const { decidedRun, decidedJob } = replayer.target;
  let run = decidedRun;
  if (type === RecordType.FIRE_SKIPPED) {
    const { fireMs, nextFireMs, reason } = taskd.FireSkipped.decode(value!);
    // After a clock change, the owner also writes a FireSkipped to move a job's next fire to an earlier time. Such a
    // record doesn't skip a fire, so don't report it.
    if (decidedJob === undefined || (nextFireMs ?? fireMs) < fireMs) return;
    effects.add({ kind: 'skipped', appId: decidedJob.appId, job: decidedJob.name, reason });
    return;
  }
  if (type === RecordType.LEASE_LOST) effects.add({ kind: 'notice', notice: 'lost', run, job: '' });
  else run = report.run;
  const { runs, jobs } = state;
  const row = runs.find(run);
  if (row === 0 || (runs.state.get(row) !== RunState.DEAD && runs.state.get(row) !== RunState.TIMED_OUT)) return;
  const job = runs.job.get(row);
  effects.add({ kind: 'notice', notice: 'dead', run, job: job === 0 ? '' : jobs.at(job).name });
}
