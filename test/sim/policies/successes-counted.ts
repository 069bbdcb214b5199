import type { Reason } from '../../../src/base/reason.js';
import { hasCode, type ReasonCode } from '../../../src/base/reason-sentences.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import type { ShardCore } from '../../../src/roles/scheduler/core/shard-core.js';
import { appId } from '../../roles/scheduler/core/harness.js';
import { SimFailure } from '../../roles/scheduler/core/simulated-scheduler.js';
import type { Checker, Entry, Ledger } from './ledger.js';

const { RecordType, RunState, SkipReason } = taskd;
type Reference = taskd.JobReference.$Properties;

/**
 * Each upstream success fires the job after it, is counted as merged, or is ignored by a change of that job. A job that
 * waits for a missing job, or keeps losing rounds, says so in its problem.
 */
export class SuccessesCounted implements Checker {
  readonly #ledger: Ledger;
  readonly #ledgerOf: (app: string) => Ledger;
  /** For each job and upstream job: the number of successes that are accounted for. */
  readonly #settled: Map<string, number> = new Map();

  constructor(ledger: Ledger, ledgerOf: (app: string) => Ledger) {
    this.#ledger = ledger;
    this.#ledgerOf = ledgerOf;
  }

  record(entry: Entry): void {
    if (entry.type === RecordType.JOB_PLANNED && entry.tookEffect) {
      const { name, inputs } = taskd.JobPlanned.decode(entry.value);
      for (const input of inputs as taskd.Input[]) this.#settle(name, input);
    }
    const fire = this.#ledger.fireOf(entry);
    if (fire === undefined || fire.inputs.length === 0) return;
    const { job, inputs, merged, skip } = fire;
    const settled = inputs.reduce((sum, input) => sum + this.#settle(job.name, input), 0);
    if (settled !== inputs.length + merged) {
      throw new SimFailure(`the job ${job.name} passes ${settled} successes at ${entry.offset}, and merges ${merged}`);
    }
    if (skip === SkipReason.SKIP_MERGED && job.isPaused) throw new SimFailure(`${job.name} counts during a pause`);
  }

  compare({ views }: ShardCore): void {
    const waitsFor = (reason: Reason | undefined, ...codes: ReasonCode[]): boolean =>
      ((reason?.['waits'] ?? []) as Reason[]).some((each) => hasCode(each, ...codes));
    const local = views.job(appId, 'local');
    // A core without a directory finds no job at all, not even those of its own shard.
    if (local === undefined || local.paused || waitsFor(local.waitReason, 'upstreamMissing', 'upstreamUnread')) return;
    const orphan = views.job(appId, 'orphan');
    if (waitsFor(orphan?.waitReason, 'upstreamMissing') && orphan?.problemReason?.code !== 'afterMissing') {
      throw new SimFailure('a job waits for a missing job, and has no problem');
    }
    const problem = local.problemReason?.code;
    if (problem === 'roundsCancelled') return;
    const { after } = this.#ledger.jobs.get('local')!.jobPolicy;
    const rounds = Math.min(...after.map((of) => this.#successes(of) - (this.#settled.get(keyOf('local', of)) ?? 0)));
    const isStuck = rounds >= 3 && views.upstream(appId, 'local')!.occupancy === 0;
    if ((problem === 'roundsOverlap') !== isStuck) {
      throw new SimFailure(`a job has lost ${rounds} rounds, and has the problem "${problem}"`);
    }
  }

  awaits(): string | undefined {
    for (const { name, jobPolicy, isPaused } of this.#ledger.jobs.values()) {
      const { after, afterAny } = jobPolicy;
      if ((after.length > 1 && !afterAny) || isPaused) continue;
      if (after.some((of) => (this.#settled.get(keyOf(name, of)) ?? 0) < this.#successes(of)))
        return `${name} to count each success`;
    }
    return undefined;
  }

  /** Returns the number of successes that `input` accounts for. */
  #settle(name: string, { of, count }: taskd.Input): number {
    if (count > this.#successes(of!)) throw new SimFailure(`${name} counts a success of ${of!.job} that never was`);
    const before = this.#settled.get(keyOf(name, of!)) ?? 0;
    this.#settled.set(keyOf(name, of!), count);
    return count - before;
  }

  #successes({ app, job }: Reference): number {
    const runs = [...this.#ledgerOf(app!).runs.values()];
    return runs.filter((run) => run.job?.name === job && run.index < 0 && run.state === RunState.SUCCEEDED).length;
  }
}

const keyOf = (name: string, { app, job }: Reference): string => `${name} ${app} ${job}`;
