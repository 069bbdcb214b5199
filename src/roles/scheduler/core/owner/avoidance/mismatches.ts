/**
 * Finds a worker for the runs whose steps did not fit the code of the last one: see `LeftOff.step`. Such a run is *parked*:
 * it is suspended, and costs nothing until the owner wakes it.
 *
 * Runs that have had the same mismatches form a *group*, which knows the sessions that have reported them. So a new worker
 * that doesn't fit is found out with a few runs. The runs of a group are woken while it has a worker left to try, and keep
 * away from the others until they end or restart. Since code may also depend on chance, each queue wakes one run now and then.
 *
 * With ids in the names of steps, each run is a group of its own. So a group passes over the workers that are unlikely to fit it
 * (see misfits.ts), except for an even sample of the queue's runs. If one of those fits, the others follow.
 *
 * Only `Journal.mismatch` is in the log, so a new owner tries all workers again.
 */
import { doubledMs } from '../../../../../base/doubling.js';
import { SetMap } from '../../../../../base/set-map.js';
import type { Sliced } from '../../../../../base/sliced.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { Mismatch } from '../../formats/mismatch.js';
import type { ReadyQueue } from '../../tables/apps/ready-queue.js';
import { Place } from '../../tables/runs/run-table.js';
import type { Tables } from '../../tables/shard-state.js';
import type { Decisions } from '../decisions/decisions.js';
import type { Router } from '../routing/router.js';
import type { Session, SessionFilter } from '../sessions/session.js';
import type { Timers } from '../timers/timers.js';
import { type Alike, Misfits, type Words, wordsOf } from './misfits.js';

/** How many woken runs of a queue may be in the way of its other runs. */
const wokenMax = 32;
/** How often the owner looks for new workers. Skipped time brings none, so a test server looks in each round instead. */
const lookMs = 1_000;
const tryMsMin = 10_000;
const tryMsMax = 600_000;
/** Code that depends on chance may have a new mismatch each time. A group stands for at most this many. */
const depthMax = 8;
/** How many runs of a queue try the workers that are unlikely to fit them. */
const samplesMax = 16;

class Group implements Alike {
  readonly key: string;
  readonly processor: string;
  readonly words: Words;
  readonly mismatch: string;
  readonly depth: number;
  /** The group of the earlier mismatches. */
  readonly before: Group | undefined;
  readonly refusers: WeakSet<Session> = new WeakSet();
  readonly isLikely: SessionFilter;
  runs = 0;

  constructor(key: string, mismatch: string, before: Group | undefined, { processor, words }: Alike, misfits: Misfits) {
    this.key = key;
    this.processor = processor;
    this.words = words;
    this.isLikely = (session) => this.mayFit(session) && !misfits.isUnlikely(session, this);
    this.mismatch = mismatch;
    this.before = before;
    this.depth = (before?.depth ?? 0) + 1;
  }

  readonly mayFit: SessionFilter = (session) => !this.refusers.has(session) && (this.before?.mayFit(session) ?? true);

  find(mismatch: string): Group | undefined {
    return this.mismatch === mismatch ? this : this.before?.find(mismatch);
  }
}

/** The parked runs of one queue. */
class Lot {
  /** Oldest first. */
  readonly rows: Set<number> = new Set();
  readonly byGroup: SetMap<Group, number> = new SetMap();
  /** The groups that may have a worker left to try. */
  readonly open: Set<Group> = new Set();
  readonly woken: Set<number> = new Set();
  /** The queue's workers at the last look. */
  workers: ReadonlySet<Session> = new Set();
  /** How many runs were passed over since the last sample. */
  passed = 0;
  tries = 0;
  /** Monotonic clock. */
  tryMs: number;

  constructor(monoMs: number) {
    this.tryMs = monoMs + tryMsMin;
  }
}

type State = Tables<'runs' | 'queues' | 'journals' | 'skipsTime'>;

/** What this uses of the `Owner`. */
export interface MismatchesOwner {
  readonly router: Router;
  readonly decisions: Decisions;
  readonly timers: Timers;
  readonly monoMs: number;
}

export class Mismatches {
  readonly #state: State;
  readonly #owner: MismatchesOwner;
  readonly #groups = new Map<string, Group>();
  readonly #groupOf = new Map<number, Group>();
  readonly #lots = new Map<ReadyQueue, Lot>();
  /** For parked runs, until they are woken. */
  readonly #lotOf = new Map<number, Lot>();
  /** For the runs that were woken to try a worker, until its report. */
  readonly #triedFrom = new Map<number, Lot>();
  readonly #misfits = new Misfits();
  #lookMs = 0;

  constructor(state: State, owner: MismatchesOwner) {
    this.#state = state;
    this.#owner = owner;
  }

  *activate(): Sliced {
    const { runs, journals } = this.#state;
    if (journals.size > 0) yield* runs.eachRow((row) => journals.mismatchOf(row) && this.parked(row));
  }

  /** Call this for each report. */
  reported(row: number, session: Session, mismatch: Mismatch | undefined): void {
    if (mismatch === undefined && this.#triedFrom.size === 0) return;
    const [lot, before] = [this.#triedFrom.get(row), this.#groupOf.get(row)];
    this.#triedFrom.delete(row);
    if (mismatch !== undefined) {
      const group = this.#join(row, mismatch);
      // Later runs of a known group would crowd out what other groups have shown.
      if (!group.refusers.has(session)) this.#misfits.tried(session, before ?? group, false);
      group.refusers.add(session);
    } else if (lot !== undefined) {
      if (this.#misfits.isUnlikely(session, before!)) lot.workers = new Set();
      this.#misfits.tried(session, before!, true);
    }
  }

  /** Call this when the run has ended or restarts. */
  forget(row: number): void {
    const group = this.#groupOf.size === 0 ? undefined : this.#groupOf.get(row);
    if (group === undefined) return;
    this.unparked(row);
    this.#groupOf.delete(row);
    this.#triedFrom.delete(row);
    if (--group.runs === 0) this.#groups.delete(group.key);
  }

  has(row: number): boolean {
    return this.#groupOf.size > 0 && this.#groupOf.has(row);
  }

  /** The workers that may fit the run. Undefined if any will do, or none is left. */
  takersOf(queue: ReadyQueue, row: number): SessionFilter | undefined {
    const { router, monoMs } = this.#owner;
    const group = this.#groupOf.get(row);
    return group && [group.isLikely, group.mayFit].find((each) => router.hasResponsive(queue, monoMs, each));
  }

  parked(row: number): void {
    const queue = this.#state.queues.of(row);
    const lot = this.#lots.get(queue) ?? new Lot(this.#owner.monoMs);
    this.#lots.set(queue, lot);
    this.#join(row, this.#state.journals.mismatchOf(row)!);
    const group = this.#groupOf.get(row)!;
    this.#lotOf.set(row, lot);
    lot.rows.add(row);
    lot.byGroup.add(group, row);
    lot.open.add(group);
  }

  unparked(row: number): void {
    const lot = this.#lotOf.get(row);
    this.#lotOf.delete(row);
    lot?.rows.delete(row);
    lot?.byGroup.delete(this.#groupOf.get(row)!, row);
  }

  /** Yields the oldest parked run of each queue, with the number of its parked runs. */
  *lots(): Generator<[row: number, count: number]> {
    for (const { rows } of this.#lots.values()) if (rows.size > 0) yield [rows.values().next().value!, rows.size];
  }

  decide(): void {
    if (this.#lots.size === 0) return;
    const { router, timers, monoMs } = this.#owner;
    const { skipsTime } = this.#state;
    const looks = skipsTime || monoMs >= this.#lookMs;
    if (looks) this.#lookMs = monoMs + lookMs;
    for (const [queue, lot] of this.#lots) {
      for (const row of lot.woken) if (!this.#isInTheWay(row)) lot.woken.delete(row);
      const [oldest] = lot.rows;
      if (oldest === undefined) {
        // A run that was woken for a try may come back.
        if (lot.woken.size === 0 && monoMs >= lot.tryMs) this.#lots.delete(queue);
        continue;
      }
      if (looks) {
        const workers = router.responsive(queue, monoMs);
        if (workers.some((each) => !lot.workers.has(each))) for (const [group] of lot.byGroup) lot.open.add(group);
        lot.workers = new Set(workers);
      }
      if (monoMs >= lot.tryMs && lot.workers.size > 0 && this.#hasRoom(lot)) {
        lot.tryMs = monoMs + doubledMs(tryMsMin, tryMsMax, ++lot.tries);
        this.#wake(lot, oldest);
      }
      if (lot.tryMs > monoMs) timers.lookAgainIn(lot.tryMs - monoMs);
      this.#wakeOpen(queue, lot);
    }
    if (!skipsTime) timers.lookAgainIn(this.#lookMs - monoMs);
  }

  /** The groups take turns. */
  #wakeOpen(queue: ReadyQueue, lot: Lot): void {
    const { router, decisions, monoMs } = this.#owner;
    for (const group of lot.open) {
      if (!this.#hasRoom(lot) || !decisions.countSkip()) return;
      lot.open.delete(group);
      const rows = lot.byGroup.get(group);
      const [row] = rows;
      if (row === undefined || !router.hasResponsive(queue, monoMs, group.mayFit)) continue;
      if (router.hasResponsive(queue, monoMs, group.isLikely)) lot.open.add(group);
      else {
        lot.passed += rows.size;
        if (lot.passed * samplesMax < lot.rows.size) continue;
        lot.passed = 0;
      }
      this.#wake(lot, row);
    }
  }

  #hasRoom({ woken }: Lot): boolean {
    return woken.size < wokenMax && this.#owner.decisions.room > 0;
  }

  #wake(lot: Lot, row: number): void {
    const message = { run: this.#state.runs.id.get(row), triesWorker: true };
    this.#owner.decisions.add(taskd.RecordType.RUN_WOKEN, taskd.RunWoken.encode(message).finish());
    this.unparked(row);
    lot.woken.add(row);
    this.#triedFrom.set(row, lot);
  }

  /** True until a woken run has left its queue. */
  #isInTheWay(row: number): boolean {
    const { runs, journals } = this.#state;
    if (!this.#groupOf.has(row) || this.#lotOf.has(row)) return false;
    const isQueued = runs.state.get(row) === taskd.RunState.READY && !runs.hasPlace(row, Place.AT_GATE);
    return isQueued || journals.mismatchOf(row) !== undefined;
  }

  /** Adds the mismatch to those of the run, and returns the group that stands for it. */
  #join(row: number, { step, missing }: Mismatch): Group {
    const before = this.#groupOf.get(row);
    const mismatch = JSON.stringify([step, missing]);
    const known = before?.depth === depthMax ? (before.find(mismatch) ?? before) : before?.find(mismatch);
    if (known !== undefined) return known;
    const { app, processor } = this.#state.queues.of(row);
    const key = (before?.key ?? `${app.id} ${processor}`) + mismatch;
    this.forget(row);
    const group =
      this.#groups.get(key) ??
      new Group(key, mismatch, before, { processor, words: wordsOf([missing]) }, this.#misfits);
    this.#groups.set(key, group);
    this.#groupOf.set(row, group);
    group.runs++;
    return group;
  }
}
