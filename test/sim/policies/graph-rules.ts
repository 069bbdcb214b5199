import { taskd } from '../../../src/net/wire/generated/messages.js';
import { SimFailure } from '../../roles/scheduler/core/simulated-scheduler.js';
import type { Checker, Entry, Ledger, LedgerRun } from './ledger.js';

const { Overlap, RecordType, RunState, SkipReason } = taskd;

/**
 * A job with `after` fires only with a success of each upstream job (of one, with `afterAny`), uses each success at most once, and never uses one
 * that is stale or came during a pause. It learns the fire of each. Unless it fires for each success, it never uses a
 * late one of an older fire. If it can fire, it does.
 */
export class GraphRules implements Checker {
  readonly #ledger: Ledger;
  readonly #ledgerOf: (app: string) => Ledger;
  /** For each job and upstream job: the end of the latest success that no longer counts. */
  readonly #used: Map<string, number> = new Map();
  /** Offset of each job's last JobResume. */
  readonly #resumed: Map<string, number> = new Map();
  /** The append time of the record that began each job's last pause. */
  readonly #pausedMs: Map<string, number> = new Map();
  /** Offsets of the JobPause records. */
  readonly #pauses: Set<number> = new Set();
  fires = 0;

  /** `ledgerOf` returns the ledger of an app's shard. */
  constructor(ledger: Ledger, ledgerOf: (app: string) => Ledger) {
    this.#ledger = ledger;
    this.#ledgerOf = ledgerOf;
  }

  record(entry: Entry): void {
    const { type, value, offset, tookEffect } = entry;
    if (type === RecordType.JOB_PAUSE) this.#pauses.add(offset);
    if (type === RecordType.JOB_PLANNED && tookEffect) {
      const { name, inputs, version } = taskd.JobPlanned.decode(value);
      if (this.#ledger.jobs.get(name)!.isPaused) this.#resumed.set(name, version);
      else if (this.#pauses.has(version)) this.#pausedMs.set(name, entry.appendMs);
      for (const { of, cause } of inputs as taskd.Input[]) this.#use(name, of!, cause);
    }
    const fire = this.#ledger.fireOf(entry);
    if (fire === undefined || fire.job.jobPolicy.after.length === 0 || fire.skip === SkipReason.SKIP_MERGED) return;
    this.fires++;
    const { job, inputs } = fire;
    if (job.isPaused) throw new SimFailure(`the job ${job.name} fires at ${offset} although it is paused`);
    // The owner had read its own log at least this far.
    const knownAt = Math.max(...inputs.filter(({ of }) => !of!.app).map(({ cause }) => cause));
    const { after, afterAny } = job.jobPolicy;
    if (afterAny && inputs.length !== 1)
      throw new SimFailure(`${job.name} fires at ${offset} without exactly one input`);
    for (const of of (afterAny ? [inputs[0]!.of] : after) as taskd.JobReference[]) {
      const input = inputs.find((each) => each.of!.job === of.job && each.of!.app === of.app);
      const runs = this.#runsOf(of);
      const success = runs.find(({ id, state }) => id === input?.run && state === RunState.SUCCEEDED);
      const fires = `the job ${job.name} fires at ${offset}`;
      if (success === undefined) throw new SimFailure(`${fires} without a success of ${of.job}`);
      const resumedAt = of.app === '' ? (this.#resumed.get(job.name) ?? -1) : -1;
      const isFromPause = success.cause < resumedAt && success.endedMs > this.#pausedMs.get(job.name)!;
      if (success.cause <= this.#usedBy(job.name, of) || isFromPause) {
        throw new SimFailure(`${fires} with run ${success.id} of ${of.job}, which no longer counts`);
      }
      if ((input!.fireMs ?? undefined) !== success.fireMs)
        throw new SimFailure(`${fires} without the fire of ${of.job}`);
      const successes = runs.filter(({ state }) => state === RunState.SUCCEEDED);
      const isLate = successes.some(
        (run) => !isBackfill(run) && run.cause < success.cause && run.fireMs! > success.fireMs!,
      );
      if (isLate && !isBackfill(success) && job.jobPolicy.overlap !== Overlap.OVERLAP_QUEUE_ALL) {
        throw new SimFailure(`${fires} with run ${success.id} of ${of.job}, although a later fire had succeeded`);
      }
      // A replay that turns out to be late leaves the success before it in force.
      const isKept = successes.some(({ id, origin }) => id > success.cause && origin === 'replay');
      if (of.app === '' && inputs.length > 1 && !isKept && runs.some(({ id }) => id > success.cause && id < knownAt)) {
        throw new SimFailure(`${fires} with run ${success.id} of ${of.job}, which is stale`);
      }
      this.#use(job.name, of, success.cause);
    }
  }

  awaits(): string | undefined {
    for (const { name, jobPolicy, isPaused } of this.#ledger.jobs.values()) {
      const counts = (of: taskd.JobReference): boolean => {
        const runs = this.#runsOf(of);
        const successes = runs.filter(({ state }) => state === RunState.SUCCEEDED);
        const isNewest = (run: LedgerRun): boolean =>
          isBackfill(run)
            ? successes.every(({ cause }) => cause <= run.cause)
            : run.origin !== 'replay' && successes.every(({ id, cause }) => id <= run.id || cause > run.cause);
        const cause = Math.max(-1, ...successes.filter(isNewest).map((run) => run.cause));
        return (
          cause > this.#usedBy(name, of) &&
          (jobPolicy.after.length === 1 || jobPolicy.afterAny || runs.every(({ id }) => id < cause))
        );
      };
      const after = jobPolicy.after as taskd.JobReference[];
      const isDue = jobPolicy.afterAny ? after.some(counts) : after.length > 0 && after.every(counts);
      if (!isPaused && isDue) return `a fire of ${name} after its upstream jobs`;
    }
    return undefined;
  }

  #runsOf({ app, job }: taskd.JobReference): LedgerRun[] {
    const runs = [...this.#ledgerOf(app).runs.values()];
    return runs.filter((run) => run.job?.name === job && run.index < 0 && run.state !== RunState.REFUSED);
  }

  #usedBy(name: string, of: taskd.JobReference.$Properties): number {
    return this.#used.get(`${name} ${of.app} ${of.job}`) ?? -1;
  }

  #use(name: string, of: taskd.JobReference.$Properties, cause: number): void {
    this.#used.set(`${name} ${of.app} ${of.job}`, Math.max(cause, this.#usedBy(name, of)));
  }
}

function isBackfill({ origin, from }: LedgerRun): boolean {
  return origin === 'backfill' || (from !== undefined && isBackfill(from));
}
