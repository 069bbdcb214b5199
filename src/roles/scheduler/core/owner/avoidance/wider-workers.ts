/**
 * Finds a worker whose code waits for a signal that a suspended run has left untaken: see untaken-signals.ts. The execution that
 * the signal has caused may have gone to older code, or the signal came before the deploy.
 *
 * The runs of a queue with the same awaited and the same untaken names form a *group*. Each worker is *tried* with a few of them,
 * unless misfits.ts finds that pointless. If it widens a wait, it gets all of them. Most such signals are merely early, so this
 * sets no timer, and gives a run no reason to wait.
 *
 * None of this is in the log, so a new owner tries all workers again.
 */
import type { Sliced } from '../../../../../base/sliced.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { untakenOf } from '../../derived/untaken-signals.js';
import type { ReadyQueue } from '../../tables/apps/ready-queue.js';
import type { Tables } from '../../tables/shard-state.js';
import type { Decisions } from '../decisions/decisions.js';
import type { Router } from '../routing/router.js';
import type { Report, Session, SessionFilter } from '../sessions/session.js';
import { type Alike, Misfits, type Words, wordsOf } from './misfits.js';

/** With how many runs of a group a worker is tried. */
const triesMax = 3;
/** How many woken runs of a group may be without a report. */
const wokenMax = 32;

class Group implements Alike {
  readonly names: string;
  /** How often a worker that has widened the waits of others has left those of these runs as they were. */
  readonly level: number;
  readonly processor: string;
  readonly words: Words;
  /** The runs that may be woken, oldest first. */
  readonly resting: Set<number> = new Set();
  readonly tries: WeakMap<Session, number> = new WeakMap();
  readonly wideners: WeakSet<Session> = new WeakSet();
  runs = 0;
  woken = 0;

  constructor(names: string, level: number, { processor, words }: Alike) {
    this.names = names;
    this.level = level;
    this.processor = processor;
    this.words = words;
  }

  get key(): string {
    return `${this.level} ${this.names}`;
  }

  readonly widens: SessionFilter = (session) => this.wideners.has(session);
}

interface Woken {
  readonly takers: SessionFilter;
  /** The length of the journal. With a later entry, the run has work for any worker. */
  readonly entries: number;
}

type State = Tables<'runs' | 'queues' | 'journals' | 'rules'>;

/** What this uses of the `Owner`. */
export interface WiderWorkersOwner {
  readonly router: Router;
  readonly decisions: Decisions;
  readonly monoMs: number;
}

export class WiderWorkers {
  readonly #state: State;
  readonly #owner: WiderWorkersOwner;
  readonly #groups = new Map<string, Group>();
  readonly #groupOf = new Map<number, Group>();
  /** The groups that may have a worker left to try. */
  readonly #open = new Set<Group>();
  readonly #woken = new Map<number, Woken>();
  /** The runs whose group may have changed. */
  readonly #changed = new Set<number>();
  readonly #misfits = new Misfits();
  #hasNewWorkers = false;

  constructor(state: State, owner: WiderWorkersOwner) {
    this.#state = state;
    this.#owner = owner;
  }

  *activate(): Sliced {
    const { runs, journals } = this.#state;
    if (journals.size > 0) yield* runs.eachRow((row) => journals.isSuspended(row) && this.changed(row));
  }

  /** Call this when a lease of the run has ended. */
  changed(row: number): void {
    if (this.#state.journals.hasInbox(row) || this.#groupOf.has(row)) this.#changed.add(row);
  }

  /** Call this when a worker may have begun to take runs. */
  workersChanged(): void {
    this.#hasNewWorkers = true;
  }

  /** Call this for each report. */
  reported(row: number, session: Session, { outcome, leftOff }: Report): void {
    const woken = this.#settle(row);
    if (outcome !== taskd.Outcome.OUTCOME_SUSPENDED) return;
    const isWidened = Boolean(leftOff?.widened?.length);
    let group = this.#review(row);
    if (group === undefined) return;
    if (isWidened) {
      if (group.widens(session)) return;
      group.wideners.add(session);
      if (this.#misfits.isUnlikely(session, group)) this.workersChanged();
      this.#misfits.tried(session, group, true);
      this.#open.add(group);
      return;
    }
    if (group.widens(session) || woken?.takers === group.widens)
      group = this.#join(row, group.names, group.level + 1, group);
    else if (woken?.takers(session)) return;
    this.#count(group, session);
  }

  /** Call this when the run has ended. */
  forget(row: number): void {
    if (this.#groupOf.size + this.#changed.size === 0) return;
    this.#changed.delete(row);
    this.#settle(row);
    const group = this.#groupOf.get(row);
    if (group === undefined) return;
    this.#groupOf.delete(row);
    group.resting.delete(row);
    if (--group.runs === 0) this.#groups.delete(group.key);
  }

  has(row: number): boolean {
    return this.#woken.size > 0 && this.#woken.has(row);
  }

  /** The workers for which the run was woken. Undefined if any will do. */
  takersOf(queue: ReadyQueue, row: number): SessionFilter | undefined {
    const woken = this.#woken.get(row);
    if (woken === undefined || this.#state.journals.of(row)?.length !== woken.entries) return undefined;
    return this.#owner.router.hasResponsive(queue, this.#owner.monoMs, woken.takers) ? woken.takers : undefined;
  }

  decide(): void {
    const { decisions } = this.#owner;
    if (this.#hasNewWorkers) for (const group of this.#groups.values()) this.#open.add(group);
    this.#hasNewWorkers = false;
    for (const row of this.#changed) {
      if (!decisions.countSkip()) return;
      this.#changed.delete(row);
      const group = this.#review(row);
      if (group === undefined || this.#woken.has(row)) continue;
      group.resting.add(row);
      this.#open.add(group);
    }
    for (const group of this.#open) {
      if (decisions.room === 0 || !decisions.countSkip()) return;
      this.#open.delete(group);
      if (group.woken < wokenMax && this.#advance(group)) this.#open.add(group);
    }
  }

  /** Wakes the group's oldest run, or notes that it executes anyway. Returns false if no run or no worker is left. */
  #advance(group: Group): boolean {
    const { runs, journals, queues } = this.#state;
    const [row] = group.resting;
    if (row === undefined) return false;
    if (journals.isSuspended(row)) {
      const takers = this.#nextTakers(group, queues.of(row));
      if (takers === undefined) return false;
      const message = { run: runs.id.get(row), triesWorker: true };
      this.#owner.decisions.add(taskd.RecordType.RUN_WOKEN, taskd.RunWoken.encode(message).finish());
      this.#woken.set(row, { takers, entries: journals.of(row)!.length });
      group.woken++;
    }
    return group.resting.delete(row);
  }

  /** A try counts from its start, so a worker that never reports can't keep runs busy. */
  #nextTakers(group: Group, queue: ReadyQueue): SessionFilter | undefined {
    const { router, monoMs } = this.#owner;
    if (router.hasResponsive(queue, monoMs, group.widens)) return group.widens;
    const tries = Math.min(triesMax, group.runs);
    const next = router
      .responsive(queue, monoMs)
      .find((each) => (group.tries.get(each) ?? 0) < tries && !this.#misfits.isUnlikely(each, group));
    if (next === undefined) return undefined;
    this.#count(group, next);
    return (session) => session === next;
  }

  #count(group: Group, session: Session): void {
    const tries = group.tries.get(session) ?? 0;
    group.tries.set(session, tries + 1);
    if (tries < triesMax && !this.#misfits.isUnlikely(session, group)) this.#misfits.tried(session, group, false);
  }

  /** Ends the run's time as a woken one, and returns what it was woken for. */
  #settle(row: number): Woken | undefined {
    const woken = this.has(row) ? this.#woken.get(row) : undefined;
    if (woken === undefined) return undefined;
    const group = this.#groupOf.get(row)!;
    this.#woken.delete(row);
    group.woken--;
    this.#open.add(group);
    return woken;
  }

  /** Puts the run into the group that its journal calls for, and returns that. */
  #review(row: number): Group | undefined {
    const untaken = untakenOf(this.#state, row);
    if (untaken === undefined) return void this.forget(row);
    const { app, processor, index } = this.#state.queues.of(row);
    const awaited = sorted(untaken.waits.flatMap(({ name, names }) => names ?? name));
    const got = sorted(untaken.signals.map(({ name }) => name));
    const names = JSON.stringify([app.id, processor, index, awaited, got]);
    const group = this.#groupOf.get(row);
    return group?.names === names
      ? group
      : this.#join(row, names, 0, { processor, words: wordsOf([...awaited, '', ...got]) });
  }

  #join(row: number, names: string, level: number, alike: Alike): Group {
    this.forget(row);
    const group = this.#groups.get(`${level} ${names}`) ?? new Group(names, level, alike);
    this.#groups.set(group.key, group);
    this.#groupOf.set(row, group);
    group.runs++;
    return group;
  }
}

const sorted = (names: readonly string[]): string[] => [...new Set(names)].sort();
