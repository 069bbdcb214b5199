import { murmur2 } from '../../../../base/murmur2.js';
import type { App } from '../dispatch/ready-queue.js';
import type { ShardState } from '../shard-state.js';
import { errorPattern } from './error-pattern.js';

export interface Group {
  readonly appId: number;
  readonly id: number;
  readonly job: string;
  readonly processor: string;
  readonly lastRun: number;
  /** Offset of the record that ended `lastRun`. Orders the groups, also if the clock was set back. */
  readonly lastCause: number;
  readonly lastMs: number;
  firstMs: number;
  count: number;
}

export interface AppTally {
  total: number;
  /** Number of dead letters that have no group yet. */
  unread: number;
}

export interface Tally {
  /** Newest failure first. */
  readonly groups: readonly Group[];
  /** By app id. */
  readonly apps: ReadonlyMap<number, AppTally>;
}

const utf8 = new TextEncoder();

/**
 * Groups a shard's dead letters by job and error. Errors are not in memory, so the driver reads those of `unread` from
 * the log, and passes them to `assign`. Only the group's id is kept, in `RunTable.failure`. Replay never reads it.
 */
export class FailureGroups {
  readonly #state: ShardState;

  constructor(state: ShardState) {
    this.#state = state;
  }

  /** Returns the ids of up to `max` dead letters that have no group yet, newest first. */
  unread(max: number): number[] {
    const { runs, deadLetters } = this.#state;
    const ids: number[] = [];
    deadLetters.walkBack((row) => runs.failure.get(row) !== 0 || ids.push(runs.id.get(row)) < max);
    return ids;
  }

  /** Puts each of these runs into the group of its error. */
  assign(ids: readonly number[], errors: readonly string[]): void {
    const { runs, queues, jobs } = this.#state;
    for (const [i, id] of ids.entries()) {
      const row = runs.find(id);
      if (row === 0) continue;
      const job = jobs.nameAt(runs.job.get(row));
      const subject = job === '' ? `processor ${queues.of(row).processor}` : `job ${job}`;
      runs.failure.set(row, groupId(`${subject}\n${errorPattern(errors[i]!)}`));
    }
  }

  /** Counts the dead letters of the wanted apps, and returns the `max` groups that failed last. `job` may be empty. */
  tally(isWanted: (appId: number) => boolean, job: string, max: number): Tally {
    const apps = new Map<number, AppTally>();
    let groups: Group[] = [];
    for (const app of this.#state.queues.apps.values()) {
      if (app.dead.size === 0 || !isWanted(app.id)) continue;
      const tally = { total: 0, unread: 0 };
      apps.set(app.id, tally);
      const found = this.#groupsOf(app, job, max, groups[max - 1]?.lastCause ?? -1, tally);
      if (found.length > 0) groups = [...groups, ...found].sort((a, b) => b.lastCause - a.lastCause).slice(0, max);
    }
    return { groups, apps };
  }

  /** Returns the app's newest groups that have failed after the offset `after`, and counts into `tally`. */
  #groupsOf(app: App, job: string, max: number, after: number, tally: AppTally): Group[] {
    const { runs, queues, jobs } = this.#state;
    const groups = new Map<number, Group>();
    for (let row = app.dead.tail; row !== 0; row = runs.previous.get(row)) {
      if (job !== '' && jobs.nameAt(runs.job.get(row)) !== job) continue;
      tally.total++;
      const id = runs.failure.get(row);
      const group = groups.get(id);
      if (group !== undefined) {
        group.count++;
        group.firstMs = runs.timer.get(row);
      } else if (id === 0) tally.unread++;
      else if (groups.size < max && runs.cause.get(row) > after) {
        const lastMs = runs.timer.get(row);
        groups.set(id, {
          appId: app.id,
          id,
          job: jobs.nameAt(runs.job.get(row)),
          processor: queues.of(row).processor,
          lastRun: runs.id.get(row),
          lastCause: runs.cause.get(row),
          lastMs,
          firstMs: lastMs,
          count: 1,
        });
      }
    }
    return [...groups.values()];
  }
}

/** Returns a hash of 48 bits that is never 0. */
function groupId(text: string): number {
  const bytes = utf8.encode(text);
  return murmur2(bytes) * 0x1_0000 + (murmur2(bytes.reverse()) & 0xffff) || 1;
}
