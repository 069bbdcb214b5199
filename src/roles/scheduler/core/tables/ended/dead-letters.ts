import { replayRulesShares } from '../../../../../model/replay-rules.js';
import type { App, ReadyQueues } from '../apps/ready-queue.js';
import type { RunTable } from '../runs/run-table.js';
import { AppShares } from './app-shares.js';

/**
 * Maximum number of dead letters in a shard. Never change it. With a different limit, rereading an existing log would
 * evict different dead letters, so a RunReplay record in that log could have a different outcome than it had
 * originally.
 */
export const deadLettersMax = 100_000;

/** What `DeadLetters` uses of `ShardState`. */
interface DeadState {
  readonly runs: RunTable;
  readonly queues: ReadyQueues;
  readonly rules: number;
}

/** The dead letters of a shard, oldest first. Also maintains each app's own list, `App.dead`. */
export class DeadLetters {
  readonly #state: DeadState;
  readonly #runs: RunTable;
  readonly #max: number;
  readonly #shares = new AppShares();
  /**
   * Ids of the dead letters, oldest first. Entries before `#first` are obsolete. The id of a run that is no longer a
   * dead letter stays here until `removed` compacts the array.
   */
  #ids: number[] = [];
  #first = 0;
  #size = 0;
  /** Dead letters that were dropped to make room for newer ones, since the start of the log. */
  droppedTotal = 0;

  constructor(state: DeadState, max: number) {
    this.#state = state;
    this.#runs = state.runs;
    this.#max = max;
  }

  /**
   * Adds a dead letter. If that makes too many, returns the row of the one that the caller must drop: the oldest of the app
   * that has most, or under earlier rules the oldest of all. Otherwise returns 0.
   */
  add(row: number): number {
    const { queues, rules } = this.#state;
    const { app } = queues.of(row);
    app.addDead(this.#runs, row);
    this.#weigh(app);
    this.#ids.push(this.#runs.id.get(row));
    if (this.#size++ < this.#max) return 0;
    this.droppedTotal++;
    let dropped = rules >= replayRulesShares ? queues.app(this.#shares.largest).dead.head : 0;
    while (dropped === 0) dropped = this.#listed(this.#ids[this.#first++]!);
    this.removed();
    return dropped;
  }

  /** Takes a dead letter out of its app's list. Call this before anything that can end a run, or `add` may choose it again. */
  unlink(row: number): void {
    const { app } = this.#state.queues.of(row);
    app.removeDead(this.#runs, row);
    this.#weigh(app);
  }

  /** Of apps with equally many, the one whose oldest dead letter died first gives way. */
  #weigh({ id, dead }: App): void {
    this.#shares.set(id, dead.size, this.#runs.cause.get(dead.head));
  }

  /**
   * Call this when a client has replayed or discarded a dead letter. Set `Flag.REPLAYED` or `Flag.DROPPED` on the run
   * first, because compaction uses these flags to find the ids to remove.
   */
  removed(): void {
    this.#size--;
    if (this.#ids.length <= 2 * this.#size + 1_024) return;
    this.#ids = this.#ids.slice(this.#first).filter((id) => this.#listed(id) !== 0);
    this.#first = 0;
  }

  /** Calls `visit` with each dead letter, newest first, until it returns false. */
  walkBack(visit: (row: number) => boolean): void {
    for (let i = this.#ids.length - 1; i >= this.#first; i--) {
      const row = this.#listed(this.#ids[i]!);
      if (row !== 0 && !visit(row)) return;
    }
  }

  /** Returns the row of a run that is still a dead letter, otherwise 0. */
  #listed(id: number): number {
    const runs = this.#runs;
    const row = runs.find(id);
    return row !== 0 && runs.isDeadLetter(row) ? row : 0;
  }
}
