/**
 * Measures the scheduler's core alone, in this process, without log, disk or network.
 *
 * - `runUs`: time per run: replay of its three records, decision, report and effects.
 * - `replayPerSec`: records of the same log, replayed by a core that does not own the shard.
 *
 * Times are CPU times of this process, including garbage collection, so that other load on the machine matters little.
 */

import { taskd } from '../../src/net/wire/generated/messages.js';
import { planJob } from '../../src/roles/scheduler/core/owner/jobs/job-planner.js';
import { ShardCore } from '../../src/roles/scheduler/core/shard-core.js';
import { BatchClass } from '../../src/storage/batch/header.js';
import type { NewRecord } from '../../src/storage/batch/record.js';
import type { CommittedBatch } from '../../src/storage/state-machine/task-log.js';
import type { BenchArguments, BenchResult } from './contract.js';
import { appId, epochMs, Log, owner, submits } from './core-log.js';
import { ownCpuMs } from './cpu-time.js';

interface Reports {
  readonly sessionId: number;
  readonly reports: taskd.IRunReport[];
}

/** Processes `batches` of submits until all runs have ended. Returns the core's milliseconds per step. */
function whole(log: Log, core: ShardCore, batches: readonly CommittedBatch[]): Record<string, number> {
  const ms = { submit: 0, decide: 0, lease: 0, report: 0, end: 0 };
  let waiting = new Map<number, Reports>();
  const timed = (step: keyof typeof ms, work: () => void): void => {
    const start = ownCpuMs();
    work();
    ms[step] += ownCpuMs() - start;
  };
  const drain = (): void =>
    core.drain((effect) => {
      if (effect.kind !== 'dispatch') return;
      let to = waiting.get(effect.sessionId);
      if (to === undefined) waiting.set(effect.sessionId, (to = { sessionId: effect.sessionId, reports: [] }));
      to.reports.push({ run: effect.run, token: effect.token, outcome: taskd.Outcome.OUTCOME_SUCCEEDED });
    });
  for (const batch of batches) {
    timed('submit', () => core.replay(batch, 0));
    let records: NewRecord[] = [];
    timed('decide', () => {
      records = core.decide(epochMs, 0);
    });
    const leases = log.commit(records, BatchClass.OWNER);
    timed('lease', () => {
      core.replay(leases, 0);
      drain();
    });
    const reported = waiting;
    waiting = new Map<number, Reports>();
    const reports: NewRecord[] = [];
    timed('report', () => {
      for (const { sessionId, reports: all } of reported.values()) reports.push(...core.report(sessionId, all));
    });
    const ends = log.commit(reports, BatchClass.OWNER);
    timed('end', () => {
      core.replay(ends, 0);
      drain();
    });
  }
  return ms;
}

export function run(args: BenchArguments): Promise<BenchResult> {
  const runs = Number(args['runs']);
  const workers = Number(args['workers']);
  const credit = Number(args['credit']);
  const bytes = Number(args['bytes']);

  const warm = new Log();
  whole(warm, owner(warm, workers, credit), [...submits(warm, 50_000, bytes)]);

  const log = new Log();
  const core = owner(log, workers, credit);
  const ms = whole(log, core, [...submits(log, runs, bytes)]);
  const succeeded = core.views.stats(appId).succeededTotal;

  const replica = new ShardCore(epochMs, { planner: planJob });
  let start = ownCpuMs();
  for (const batch of log.batches) replica.replay(batch, 0);
  const replayMs = ownCpuMs() - start;
  const records = log.nextOffset;
  log.batches.length = 0;

  const delayed = [...submits(new Log(), runs, bytes, (index) => ({ delayMs: 3_600_000 + index }))];
  const pending = new ShardCore(epochMs, { planner: planJob, argumentsBytesMax: 1 });
  start = ownCpuMs();
  for (const batch of delayed) pending.replay(batch, 0);
  const pendingMs = ownCpuMs() - start;
  const perRun = (value: number): number => (value / runs) * 1_000;
  return Promise.resolve({
    name: 'core',
    metrics: {
      succeeded,
      runUs: perRun(Object.values(ms).reduce((a, b) => a + b, 0)),
      submitUs: perRun(ms['submit']!),
      decideUs: perRun(ms['decide']!),
      leaseUs: perRun(ms['lease']!),
      reportUs: perRun(ms['report']!),
      endUs: perRun(ms['end']!),
      replayPerSec: (records / replayMs) * 1_000,
      delayedSubmitUs: perRun(pendingMs),
    },
    config: { runs, workers, credit, bytes },
  });
}
