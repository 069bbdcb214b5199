/**
 * Finds the oldest runs that holds keep back, and the runs in their way. A *look* visits the first run of each line, which is
 * usually the oldest. It also visits the other due runs outside the queues, because they may belong to other processors. Each
 * source gets a bounded number of steps. The next look goes on from there, and keeps the oldest runs of this one.
 */

import { taskd } from '../../../../net/wire/generated/messages.js';
import type { Search, Share } from '../owner/holds/blockers.js';
import type { Hold } from '../owner/holds/hold.js';
import { holds, labelledHoldOf } from '../owner/holds/holds.js';
import { addShares } from '../owner/holds/waiters.js';
import type { Owner } from '../owner/shared/owner.js';
import type { Budget } from '../tables/apps/budget.js';
import type { ReadyQueue } from '../tables/apps/ready-queue.js';
import { Place } from '../tables/runs/run-table.js';
import type { ShardState } from '../tables/shard-state.js';

/** For one source in one look. A line takes one step, and the search for its blockers `blockerSteps` more. */
const stepsMax = 20_000;
const blockerSteps = 10;
/** A look is valid for 1 ms for so many steps, because workers poll the figures. */
const stepsPerMs = 20;
const cheapSteps = 200;
const blockersMax = 1_000;
/** Passing this many other rows counts as one step. */
const rowsPerStep = 64;
/** Addresses with this shard are in the same one. */
const here = -1;

export interface Backlog {
  readonly queue: ReadyQueue;
  readonly hold: Hold;
  /** Its first run. */
  readonly row: number;
  /** When that run became due, or its queue was resumed. */
  readonly sinceMs: number;
}

/** A backlog hasn't moved since `sinceMs`. Of the runs in its way, `run` has started first. */
export interface Blockage {
  readonly run: number;
  readonly sinceMs: number;
}

interface Source {
  readonly firstRuns: (state: ShardState, owner: Owner) => Iterable<number>;
  cursor?: Iterator<number> | undefined;
  /** The ids of two runs for each queue: the oldest, and the one that hasn't moved for longest. */
  oldest: readonly number[];
}

export class Backlogs {
  readonly #state: ShardState;
  readonly #sources: readonly Source[];
  #validUntilMs: number = Number.NEGATIVE_INFINITY;

  constructor(state: ShardState) {
    this.#state = state;
    const sources = [
      firstInQueues,
      firstInValueLines,
      outsideQueues,
      ...holds.flatMap(({ firstRuns }) => firstRuns ?? []),
    ];
    this.#sources = sources.map((firstRuns) => ({ firstRuns, oldest: [] }));
  }

  /** Leaves out paused queues. */
  *find(owner: Owner, isWanted: (queue: ReadyQueue) => boolean): Generator<Backlog> {
    const { runs, queues } = this.#state;
    if (owner.monoMs >= this.#validUntilMs) {
      const search = this.search(owner);
      const steps = this.#sources.reduce((sum, source) => sum + this.#look(owner, source, search), 0);
      this.#validUntilMs = owner.monoMs + (steps < cheapSteps ? 0 : steps / stepsPerMs);
    }
    for (const row of this.#sources.flatMap((source) => this.#oldestRows(source))) {
      const queue = queues.of(row);
      const hold = queue.isPaused || !isWanted(queue) ? undefined : labelledHoldOf(this.#state, owner, row);
      if (hold !== undefined) yield { queue, hold, row, sinceMs: queue.waitingSinceMs(runs.due.get(row)) };
    }
  }

  /** A search in which every lease counts as a waiter, so that a full limit names all its holders. For one query. */
  search(owner: Owner): Search {
    let shares: Map<Budget | number, Share> | undefined;
    return {
      shard: here,
      waiters: {
        shareOf: (limit) => (shares ??= this.#shares(owner)).get(limit),
        find: () => undefined,
        hasLeft: () => false,
      },
      concurrencyOf: (appId) => this.#state.queues.apps.get(appId)?.limits?.concurrency ?? 0,
    };
  }

  /** Undefined if the backlog waits for a time, or for a run that is about to start. */
  blockage(owner: Owner, { hold, row, sinceMs }: Omit<Backlog, 'queue'>, search: Search): Blockage | undefined {
    const { runs, queues, journals } = this.#state;
    let first: Blockage | undefined;
    let [movedMs, count] = [sinceMs, 0];
    for (const { shard, run } of hold.blockers?.(this.#state, owner, row, search)?.runs ?? []) {
      const other = shard === here && run >= 0 ? runs.find(run) : 0;
      if (other === 0 || ++count > blockersMax) return undefined;
      const isReady = runs.state.get(other) === taskd.RunState.READY && !journals.isUnderway(other);
      if (isReady && owner.router.isServed(queues.of(other))) return undefined;
      const startedMs = journals.startedMs(other);
      if (first === undefined || startedMs < first.sinceMs) first = { run, sinceMs: startedMs };
      movedMs = Math.max(movedMs, startedMs);
    }
    return first && { run: first.run, sinceMs: movedMs };
  }

  #shares({ sessions }: Owner): Map<Budget | number, Share> {
    const { runs, budgets } = this.#state;
    const shares = new Map<Budget | number, Share>();
    for (const { info, leases } of sessions.all()) {
      for (const row of leases.rows(runs))
        addShares(shares, { shard: here, run: runs.id.get(row) }, info.appId, budgets.stakeOf(row));
    }
    return shares;
  }

  #oldestRows({ oldest }: Source): number[] {
    const { runs } = this.#state;
    return oldest.map((run) => runs.find(run)).filter((row) => row !== 0 && runs.isLive(row));
  }

  /** Returns the number of its steps. */
  #look(owner: Owner, source: Source, search: Search): number {
    const { runs } = this.#state;
    const byQueue = new Map<number, { oldest: number; stillest: number; movedMs: number }>();
    let steps = 0;
    const visit = (row: number): void => {
      const sinceMs = runs.due.get(row);
      const best = byQueue.get(runs.queue.get(row)) ?? {
        oldest: row,
        stillest: row,
        movedMs: Number.POSITIVE_INFINITY,
      };
      if (sinceMs >= best.movedMs) return;
      steps += blockerSteps;
      const hold = labelledHoldOf(this.#state, owner, row);
      if (hold === undefined) return;
      byQueue.set(runs.queue.get(row), best);
      if (sinceMs < runs.due.get(best.oldest)) best.oldest = row;
      const movedMs = this.blockage(owner, { hold, row, sinceMs }, search)?.sinceMs ?? best.movedMs;
      if (movedMs < best.movedMs) Object.assign(best, { stillest: row, movedMs });
    };
    const isWhole = source.cursor === undefined;
    source.cursor ??= source.firstRuns(this.#state, owner)[Symbol.iterator]();
    while (source.cursor !== undefined && steps++ < stepsMax) {
      const { done, value: row } = source.cursor.next();
      if (done) source.cursor = undefined;
      else if (row !== 0 && runs.isLive(row)) visit(row);
    }
    if (!isWhole || source.cursor !== undefined) for (const row of this.#oldestRows(source)) visit(row);
    const rows = new Set([...byQueue.values()].flatMap(({ oldest, stillest }) => [oldest, stillest]));
    source.oldest = Array.from(rows, (row) => runs.id.get(row));
    return steps;
  }
}

function* firstInQueues({ runs, queues }: ShardState): Generator<number> {
  for (const { busy, suspectQueues, asideQueues } of queues.apps.values()) {
    for (const queue of busy) yield queue.oldest(runs);
    for (const { suspects } of suspectQueues) yield suspects.head;
    for (const { aside } of asideQueues) yield aside.head;
  }
}

function* outsideQueues({ runs }: ShardState): Generator<number> {
  for (let row = 1; runs.policies.size > 0 && row < runs.rowsUsed; row++) {
    if (runs.id.get(row) >= 0 && runs.hasPlace(row, Place.AT_GATE | Place.HELD)) yield row;
    else if (row % rowsPerStep === 0) yield 0;
  }
}

function* firstInValueLines({ queues }: ShardState): Generator<number> {
  for (const line of queues.values.all()) yield line.holds > 0 ? line.behind.head : 0;
}
