import type { OwnReason } from '../../../../../base/reason-sentences.js';
import type { ReadyQueue } from '../../tables/apps/ready-queue.js';
import type { ShardState } from '../../tables/shard-state.js';
import type { Shortage } from '../decisions/shortage.js';
import type { Owner } from '../shared/owner.js';
import type { Blockers, Search } from './blockers.js';

/** How far an unfinished run has come. */
export const Stage = {
  /** SCHEDULED or RETRY_WAIT. */
  EARLY: 1,
  /** READY, but not in its ready queue yet. */
  UNQUEUED: 2,
  QUEUED: 4,
  /** READY, but the owner has taken it out of its queue. */
  TAKEN: 8,
  /** UNQUEUED, QUEUED or TAKEN. */
  READY: 14,
  /** Leased, but its worker has not started it. */
  PREFETCHED: 16,
  STARTED: 32,
  ANY: 63,
} as const;

/**
 * A hold's answer just before a lease.
 * - `moved`: the hold has taken this run out of the way, so another one is next in its queue.
 * - `wait`: the run stays where it is, and its queue gets no further lease in this round of decisions.
 */
export type LeaseCheck = 'start' | 'moved' | 'wait';

/**
 * One thing that can hold a run back. It has no state of its own: that is in the tables of the shard, or in a part of the
 * owner. It has only the methods that it needs.
 *
 * To stop whole queues for a while, it needs `concerns`, `closes`, `stages` (usually `Stage.READY`) and `reason`.
 *
 * The core reads no clock, so take the time from `owner.timers.now(Follows.WALL)`. The owner looks again after each input. If
 * time alone can end the wait, call `owner.timers.lookAgainIn` when you forbid a lease, or set a timer.
 */
export interface Hold {
  // May the run start?

  /** The next five methods need this one, and are called for a queue only if it returns true. Must be cheap. */
  concerns?(state: ShardState, owner: Owner, queue: ReadyQueue): boolean;
  /** True if none of the queue's runs may start, even with room everywhere. They then keep no turn and reserve no worker. */
  closes?(state: ShardState, owner: Owner, queue: ReadyQueue): boolean;
  /** True if a limit has no room for any of the queue's runs now. */
  isFull?(state: ShardState, owner: Owner, queue: ReadyQueue): boolean;
  /** True if a suspect must let the suspects behind it pass. They have no lines of keys or values. */
  skipsSuspect?(state: ShardState, owner: Owner, row: number): boolean;
  /** `isNext` is false if the run is to pass others in its queue, which wait for other workers. */
  check?(state: ShardState, owner: Owner, row: number, isNext: boolean): LeaseCheck;
  /** The owner has decided to lease the run. */
  granted?(state: ShardState, owner: Owner, row: number): void;

  // Why not?

  /** The bits of `Stage` in which `reason` is asked. */
  readonly stages: number;
  /**
   * Undefined if this hold doesn't hold the run. Is asked whatever `concerns` says. `later` returns the reason of the holds
   * after this one.
   */
  reason(state: ShardState, owner: Owner, row: number, later: () => OwnReason | undefined): OwnReason | undefined;

  // Which runs are in its way?

  /** Asked in every stage. Undefined leaves the answer to the later holds. */
  blockers?(state: ShardState, owner: Owner, row: number, search: Search): Blockers | undefined;

  // For the figures.

  /** Its name in `taskd_oldest_held_run_seconds`. A hold has none if it is no limit, such as a delay or a lack of workers. */
  readonly label?: string;
  /**
   * Yields the first run of each line that it keeps outside the ready queues, or 0 for a line without one. The state may
   * change between two of them. See backlogs.ts.
   */
  firstRuns?(state: ShardState, owner: Owner): Iterable<number>;
  /** Visits the runs that count for the length and age of their ready queues, although they aren't listed there. */
  eachDue?(state: ShardState, owner: Owner, visit: VisitDue, appId: number | undefined): void;

  // The owner's rounds.

  beforeLeases?(state: ShardState, owner: Owner, shortage: Shortage | undefined): void;
  afterLeases?(state: ShardState, owner: Owner): void;
  /** The ownership ends, so the state must get back what this hold has taken from it. */
  giveBack?(owner: Owner): void;
}

/** `row` stands for `count` runs, and is the oldest of them. */
export type VisitDue = (row: number, count: number) => void;
