import type { ShardState } from './shard-state.js';

/** About the size of a row of the run table whose run has ended. */
const rowBytes = 100;
/** Fewer ended runs are not worth forgetting. */
const endedRunsMin = 256;

/** What a shard keeps in memory, and what it can give up. */
export class ShardMemory {
  readonly #state: ShardState;

  constructor(state: ShardState) {
    this.#state = state;
  }

  /** The number of runs in memory, including ended ones. */
  get runs(): number {
    return this.#state.runs.size;
  }

  /**
   * Frees unused parts of the run table. `backlog` counts unfinished runs, dead letters, held keys and jobs, and
   * `spareBytes` is the room that new ones can use again. This visits each run, key and job.
   */
  tidy(wallMs: number): { backlog: number; unfinished: number; spareBytes: number } {
    const { runs, queues, relations, jobs } = this.#state;
    const { slots, bytes } = relations.keys.table;
    let keys = 0;
    for (const app of queues.apps.values()) keys += app.idempotencyKeys?.heldCount(wallMs) ?? 0;
    // Only new keys remove expired ones, so these count as spare room.
    const spareKeyBytes = slots === 0 ? 0 : bytes * (1 - keys / slots);
    let [unfinished, dead] = [0, 0];
    runs.each((row) => {
      if (runs.isLive(row)) unfinished++;
      else if (runs.isDeadLetter(row)) dead++;
    });
    // A job keeps its arguments in memory, so a large one counts several times.
    let jobUnits = 0;
    for (const job of jobs.all()) jobUnits += 1 + (job.argumentsBytes >> 10);
    return {
      backlog: unfinished + dead + keys + jobUnits,
      unfinished,
      spareBytes: runs.shrink() * rowBytes + spareKeyBytes + runs.terms.spareBytes,
    };
  }

  /** Of the runs that ended before the offset `endedBefore`, half ended before the result. 0 if they are few. */
  olderHalf(endedBefore: number): number {
    const { runs, ended, relations } = this.#state;
    const causes: number[] = [];
    ended.walkBack((row) => {
      if (runs.cause.get(row) < endedBefore && !relations.mayRepeat(runs, row)) causes.push(runs.cause.get(row));
      return true;
    });
    return causes.length < endedRunsMin ? 0 : Float64Array.from(causes).sort()[causes.length >> 1]! + 1;
  }
}
