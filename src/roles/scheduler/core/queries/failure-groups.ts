/**
 * A group's id is the hash of its job and its error pattern (error-pattern.ts). It is in no record or checkpoint, and
 * each owner computes the same.
 */
import { murmur2 } from '../../../../base/murmur2.js';
import type { Sliced } from '../../../../base/sliced.js';
import type { RunError } from '../derived/run-error.js';
import { errorOffsetOf } from '../derived/run-error.js';
import type { App } from '../tables/apps/ready-queue.js';
import type { Tables } from '../tables/shard-state.js';
import { errorPattern } from './error-pattern.js';

/** Limits the groups of waiting runs while they are counted. Errors that have nothing in common make one each. */
const retryGroupsMax = 10_000;
/** Limits the different texts that are counted in a group. */
const textsMax = 50;
/** Errors that are equal up to this length are one text. */
export const shownLengthMax = 300;

/** The runs of a group whose errors have the same text. */
export interface ErrorText {
  last: RunError;
  count: number;
}

/** An empty name stands for any. */
export interface Subject {
  readonly job: string;
  readonly processor: string;
}

export interface Group {
  readonly appId: number;
  readonly id: number;
  readonly job: string;
  readonly processor: string;
  /** Its offset orders the groups, also if the clock was set back. */
  last: RunError;
  lastMs: number;
  firstMs: number;
  count: number;
  retrying: number;
  /** By the hash of the text. */
  readonly texts: Map<number, ErrorText>;
}

export interface AppTally {
  total: number;
  retrying: number;
  /** Number of those runs that have no group yet. */
  unread: number;
}

export interface Tally {
  /** Newest failure first. */
  readonly groups: readonly Group[];
  /** By app id. */
  readonly apps: ReadonlyMap<number, AppTally>;
}

const utf8 = new TextEncoder();

type State = Tables<'runs' | 'queues' | 'jobs' | 'deadLetters' | 'journals'>;

/**
 * Groups a shard's failed runs by job and error. Errors are not in memory, so the driver reads those of `unread` from
 * the log, and passes them to `assign`. Only hashes are kept, in `RunTable.failure` and `failureText`, until the run's next
 * lease or its death. Replay never reads them.
 */
export class FailureGroups {
  readonly #state: State;

  constructor(state: State) {
    this.#state = state;
  }

  /** Returns up to `max` runs that have no group yet. Dead letters come first, newest first. */
  *unread(max: number, withRetries: boolean): Sliced<RunError[]> {
    const { runs, deadLetters } = this.#state;
    const found: RunError[] = [];
    const visit = (row: number): boolean => {
      const at = runs.failure.get(row) === 0 ? errorOffsetOf(this.#state, row) : -1;
      return at < 0 || found.push({ run: runs.id.get(row), at }) < max;
    };
    deadLetters.walkBack(visit);
    if (withRetries && found.length < max) {
      yield* runs.eachRow((row) => void (found.length < max && runs.isWaiting(row) && visit(row)));
    }
    return found;
  }

  /** Puts each of these runs into the group of its error, unless it has a newer one. */
  assign(failed: readonly RunError[], errors: readonly string[]): void {
    const { runs, queues, jobs } = this.#state;
    for (const [i, { run, at }] of failed.entries()) {
      const row = runs.find(run);
      if (row === 0 || errorOffsetOf(this.#state, row) !== at) continue;
      const job = jobs.nameAt(runs.job.get(row));
      const subject = job === '' ? `processor ${queues.of(row).processor}` : `job ${job}`;
      runs.failure.set(row, groupId(`${subject}\n${errorPattern(errors[i]!)}`));
      runs.failureText.set(row, murmur2(utf8.encode(errors[i]!.slice(0, shownLengthMax))));
    }
  }

  /** Counts the failed runs of the wanted apps, and returns the `max` groups that failed last. */
  *tally(isWanted: (appId: number) => boolean, subject: Subject, max: number, withRetries: boolean): Sliced<Tally> {
    const { runs, queues } = this.#state;
    const wanted = [...queues.apps.values()].filter((app) => (withRetries || app.dead.size > 0) && isWanted(app.id));
    const apps = new Map(wanted.map(({ id }) => [id, { total: 0, retrying: 0, unread: 0 }]));
    const byApp = new Map(wanted.map(({ id }) => [id, new Map<number, Group>()]));
    let room = retryGroupsMax;
    if (withRetries && wanted.length > 0) {
      yield* runs.eachRow((row) => {
        const appId = queues.of(row).app.id;
        if (!runs.isWaiting(row) || runs.started.get(row) === 0 || !apps.has(appId)) return;
        const at = errorOffsetOf(this.#state, row);
        if (at < 0 || !this.#isOf(subject, row)) return;
        const [tally, groups, id] = [apps.get(appId)!, byApp.get(appId)!, runs.failure.get(row)];
        tally.retrying++;
        if (id === 0) tally.unread++;
        else if (groups.has(id) || room-- > 0) this.#add(groups, row, at, runs.started.get(row)).retrying++;
      });
    }
    let groups: Group[] = [];
    for (const app of wanted) {
      const own = byApp.get(app.id)!;
      this.#addDead(app, subject, own, own.size + max, apps.get(app.id)!);
      if (own.size > 0) groups = [...groups, ...own.values()].sort((a, b) => b.last.at - a.last.at).slice(0, max);
    }
    return { groups, apps };
  }

  /** Adds the app's dead letters, newest first, until there are `max` groups. Counts all of them into `tally`. */
  #addDead(app: App, subject: Subject, groups: Map<number, Group>, max: number, tally: AppTally): void {
    const { runs } = this.#state;
    for (let row = app.dead.tail; row !== 0; row = runs.previous.get(row)) {
      if (!this.#isOf(subject, row)) continue;
      tally.total++;
      const id = runs.failure.get(row);
      if (id === 0) tally.unread++;
      else if (groups.has(id) || groups.size < max)
        this.#add(groups, row, runs.cause.get(row), runs.endedMs.get(row)).count++;
    }
  }

  #isOf({ job, processor }: Subject, row: number): boolean {
    const { runs, queues, jobs } = this.#state;
    if (job !== '' && jobs.nameAt(runs.job.get(row)) !== job) return false;
    return processor === '' || queues.of(row).processor === processor;
  }

  #add(groups: Map<number, Group>, row: number, at: number, failedMs: number): Group {
    const { runs, queues, jobs } = this.#state;
    const id = runs.failure.get(row);
    let group = groups.get(id);
    if (group === undefined) {
      const { app, processor } = queues.of(row);
      const subject = { appId: app.id, id, job: jobs.nameAt(runs.job.get(row)), processor };
      const last = { run: runs.id.get(row), at };
      group = { ...subject, last, lastMs: failedMs, firstMs: failedMs, count: 0, retrying: 0, texts: new Map() };
      groups.set(id, group);
    } else if (at > group.last.at) [group.last, group.lastMs] = [{ run: runs.id.get(row), at }, failedMs];
    group.firstMs = Math.min(group.firstMs, failedMs);
    const hash = runs.failureText.get(row);
    const text = group.texts.get(hash);
    if (text !== undefined) {
      text.count++;
      if (at > text.last.at) text.last = { run: runs.id.get(row), at };
    } else if (group.texts.size < textsMax) group.texts.set(hash, { last: { run: runs.id.get(row), at }, count: 1 });
    return group;
  }
}

/** Returns a hash of 48 bits that is never 0. */
function groupId(text: string): number {
  const bytes = utf8.encode(text);
  return murmur2(bytes) * 0x1_0000 + (murmur2(bytes.reverse()) & 0xffff) || 1;
}
