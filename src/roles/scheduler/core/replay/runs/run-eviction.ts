import { eachOf, type Sliced } from '../../../../../base/sliced.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';
import type { StoredRecord } from '../../../../../storage/batch/record.js';
import type { ReportFields } from '../../formats/hot-records.js';
import { Flag } from '../../tables/runs/run-table.js';
import type { ShardState } from '../../tables/shard-state.js';

/** The memory of ended runs. */
export class RunEviction {
  readonly #state: ShardState;

  constructor(state: ShardState) {
    this.#state = state;
  }

  /** Caches the arguments and result of a run that is about to succeed, so that the history writer needn't read them. */
  cachePayloads(row: number, record: StoredRecord, report: ReportFields): void {
    const { runs, ended, arguments: cache } = this.#state;
    const position = runs.arguments.get(row);
    if (!ended.isKeeping || position <= 0 || report.error.end > 0 || report.artifact.end > 0) return;
    const given = cache.get(position);
    if (given !== undefined) ended.payloads.add(record.offset, given, record.value!, report.result);
  }

  /** Frees the cached arguments and the trace context of a run that has ended. They can still be read from the log. */
  freeArguments(row: number): void {
    const { runs, arguments: cache, traces } = this.#state;
    traces.ended(runs.id.get(row));
    const position = runs.arguments.get(row);
    if (position <= 0) return;
    runs.setArgumentsAt(row, runs.argumentsAt(row));
    cache.release(position);
  }

  /** RunsForgotten: evicts ended runs early, even if the history lacks them. */
  forgotten({ before, deletedBefore }: taskd.RunsForgotten): Sliced {
    const { runs } = this.#state;
    return this.forget(
      (row) => runs.cause.get(row) < (this.#state.isDeleted(row) ? Math.max(before, deletedBefore) : before),
    );
  }

  /** Evicts the ended runs whose rows `isForgotten` selects. Dead letters stay. */
  *forget(isForgotten: (row: number) => boolean): Sliced {
    yield* eachOf(this.#state.ended.takeAll(isForgotten), (row) => this.#evict(row));
  }

  rememberEnded(row: number): void {
    const { ended } = this.#state;
    ended.add(row);
    this.#state.journals.retire(row);
    // Evict up to two runs for the one that was added. So an oversized buffer shrinks once the history catches up.
    for (let i = 0; i < 2; i++) {
      const oldest = ended.takeExcess();
      if (oldest === 0) return;
      this.#evict(oldest);
    }
  }

  /** Evicts some runs of dropped bursts: see ended-runs.ts. Returns true if more are left. */
  evictDropped(): boolean {
    const { ended } = this.#state;
    for (let i = 0; i < 1_000 && ended.hasDropped; i++) {
      const row = ended.takeDropped();
      if (row !== 0) this.#evict(row);
    }
    return ended.hasDropped;
  }

  #evict(row: number): void {
    const { runs, queues, specs, workers, jobs, relations } = this.#state;
    if (!runs.hasFlag(row, Flag.UNLISTED)) queues.of(row).count(runs.state.get(row), -1);
    if (!runs.isErased(row)) queues.of(row).app.hasForgotten = true;
    this.#state.pastAttempts.evict(row);
    queues.release(runs.queue.get(row));
    specs.release(runs.spec.get(row));
    if (runs.worker.get(row) !== 0) workers.release(runs.worker.get(row));
    if (runs.job.get(row) !== 0) jobs.release(jobs.at(runs.job.get(row)));
    if (runs.policy.get(row) !== 0) runs.policies.release(runs.policy.get(row));
    relations.evict(row);
    this.#state.recencies.release(row);
    this.#state.journals.remove(row);
    this.#state.journals.facts.evict(row);
    this.#state.stopFacts.evict(row);
    this.#state.keptFingerprints.evict(row);
    this.#state.outputs.evict(row);
    this.#state.progress.evict(row);
    this.#state.observer?.decisions.evicted(row);
    runs.remove(row);
  }
}
