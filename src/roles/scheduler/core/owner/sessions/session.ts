import type { HeapEntry } from '../../../../../base/heap.js';
import type { InMs } from '../../../../../base/time-options.js';
import { coversWorker } from '../../../../../base/worker-name.js';
import type { BatchSettings } from '../../../../../model/batches.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';
import type { ReadyQueue } from '../../tables/apps/ready-queue.js';
import { type Abilities, meets } from '../../tables/apps/requirements.js';
import { RunList } from '../../tables/runs/run-list.js';
import type { Offered } from '../../tables/tasks/ranks.js';
import { BatchCredit, batchLeasesMax } from './batch-credit.js';
import { Credit } from './credit.js';
import { Lacks } from './lacks.js';
import type { OfferedSet } from './offered-set.js';
import type { Stall } from './stall.js';
import type { Standing } from './standing.js';

/** What a worker says about itself when it connects. */
export interface SessionInfo extends Abilities {
  /** Unique in this process. A later connection has a higher id. */
  readonly sessionId: number;
  readonly appId: number;
  readonly workerId: string;
  /** A number that grows each time the worker's process starts. */
  readonly incarnation: number;
  readonly processors: readonly string[];
  /**
   * Maximum number of leases that the worker may hold at once. A capacity above `slots` lets the worker queue runs, so
   * that it can start the next run as soon as a slot becomes free.
   */
  readonly capacity: number;
  /** How many runs the worker can process at once. If 0 or undefined, only `capacity` limits the leases. */
  readonly slots?: number;
  /** Like `slots`, for each of `processors`. 0 means that only `slots` limits the processor. */
  readonly processorSlots?: readonly number[];
  /** The batch processors among `processors`. */
  readonly batches?: readonly (InMs<BatchSettings> & { readonly processor: string })[];
  /** By name. See `AttachRequest.tasks`. */
  readonly tasks?: ReadonlyMap<string, Offered<taskd.TaskDeclaration>> | undefined;
  readonly jobSet?: OfferedSet | undefined;
  /** False if the worker only connects again. */
  readonly isStarting?: boolean;
  /** For the audit trail. */
  readonly author?: taskd.Author.$Properties | null;
  /** The worker can't list its processors, so it is tried for all that no other worker names. See lacks.ts. */
  readonly anyProcessor?: boolean;
  /** The worker's share of the leases relative to other workers, from 1 to 10,000. 0 means 100. */
  readonly weight: number;
  /** See `AttachRequest.adopter`. Undefined for an ordinary worker. */
  readonly adopter?: number | undefined;
  /** See `AttachRequest.generation`. */
  readonly generation?: number | undefined;
  readonly zone?: string;
  readonly tags?: readonly string[];
}

export function bringsSchedules({ jobSet, tasks }: SessionInfo): boolean {
  return jobSet !== undefined || [...(tasks?.values() ?? [])].some(({ declaration }) => declaration.job != null);
}

/** A worker's request, on a new session, to keep the leases that it already has. */
export interface Claim {
  readonly incarnation: number;
  /** Lease tokens of the attempts that are running. */
  readonly running: readonly number[];
  /** Lease tokens of the attempts that have ended, but whose reports were not acknowledged. */
  readonly unreported: readonly number[];
  /** The highest log offset in any acknowledgement of the worker's reports. Undefined if it has received none. */
  readonly acknowledgedOffset: number | undefined;
  /** See `ClaimRequest.unstarted`. */
  readonly unstarted?: readonly number[];
  /** See `ClaimRequest.inherited`. */
  readonly inherited?: readonly number[];
}

export type SessionFilter = (session: Session) => boolean;

export type Report = taskd.RunReport | taskd.IRunReport;

const weightDefault = 100;
const weightMax = 10_000;

/** Initial value of `Session.reservationMs`. See `Session.isReserved` and `SessionTable.pickIdle`. */
export const reservationMsMin = 5_000;

/** A session numbers its dispatches (the messages that send runs to the worker). The numbers wrap at this value. */
const numbersMax = 2 ** 24;
/** Added to the rank of a full worker (see `#isFull`). Exceeds any difference in `key`, so full workers rank last. */
const fullRank = 2 ** 32;

/** What the sessions of one app share. */
export class Fleet {
  /** The sum of their `Session.leasing`. */
  leasing = 0;
  /** The number of runs that `Dispatcher` has picked for them, not counting suspects. */
  picks = 0;
  /** The virtual time in weighted fair queuing. See `SessionTable.useCredit`. */
  pickedKey = 0;
  /** True if one of them may be reserved for a suspect. */
  hasReserved = false;
  /** When a suspect last got a worker to itself, by the monotonic clock. Undefined once none has one any more. */
  isolatedMs: number | undefined;
}

/** What a session's changes need of a `Tier`. */
export interface TierOfSession {
  delete(session: Session): void;
  rerank(session: Session): void;
}

/** The same for a `Shortlist`. */
export interface ShortlistOfSession {
  offer(session: Session, monoMs: number): void;
}

/** A session's offer to take a run of one ready queue. */
export interface Offer extends HeapEntry {
  readonly session: Session;
  readonly queue: ReadyQueue;
  /** A copy of `Session.rank`. If that has risen, the copy is updated only when the offer comes first in its heap. */
  rank: number;
}

/**
 * A worker's session, in the core of the shard's owner.
 *
 * ```
 * attached ─claim handled─▶ ready ─draining─▶ drains
 *    └───────────┴─ a newer session of the worker ─▶ superseded ───┐
 *    └───────────┴─ a lease expired, or the worker hangs ─▶ fenced ┼─▶ removed, once closed and without leases
 *    └───────────┴─ detach ─▶ closed ──────────────────────────────┘
 * ```
 *
 * Only a ready session gets leases. In addition, one of its pings must have been answered recently, and the worker's
 * event loop must not be blocked.
 */
export class Session {
  readonly index: number;
  readonly info: SessionInfo;
  readonly fleet: Fleet;
  /** Index of the worker's id and incarnation in `ShardState.workers`. */
  readonly worker: number;
  readonly queues: readonly ReadyQueue[];
  /** For each of `queues`, the session's entry for that queue's heap of sessions that can take a run. */
  readonly offers: readonly Offer[];
  /** `SessionInfo.weight`, or its default. */
  readonly weight: number;
  /** Its tier in each pool that has it. See pools.ts. */
  readonly tiers: Set<TierOfSession> = new Set<TierOfSession>();
  /** The shortlists whose condition it didn't meet when it was last checked. */
  readonly parkedIn: Set<ShortlistOfSession> = new Set<ShortlistOfSession>();
  readonly leases: RunList = new RunList();
  /** How the worker does with each processor. See worker-health.ts. */
  readonly standings: Map<string, Standing> = new Map<string, Standing>();
  /** Undefined unless the worker takes any processor. */
  readonly lacks: Lacks | undefined;
  isReady = false;
  isDraining = false;
  /** A copy of `Pauses.coversWorker`. See `SessionTable.followPauses`. */
  isPaused = false;
  isClosed = false;
  isSuperseded = false;
  /**
   * True if the worker closed the connection itself. In that case, all of the worker's messages have arrived, so a
   * missing start announcement shows that the run never started.
   */
  isClosedByWorker = false;
  /**
   * Set when the worker's event loop is blocked. From then on, the worker starts no more runs of this session. It opens
   * a new session as soon as its event loop runs again.
   */
  stall: Stall | undefined;
  /** Number of start announcements received from the worker. */
  startsTotal = 0;
  /** Number of RunLeased records for this session that the owner has created, but not yet read back from the log. */
  leasing = 0;
  /** True while the session is kept free for a suspect. See `SessionTable.pickIdle`. */
  isReserved = false;
  /** True while the worker executes a suspect. The session gets no other runs meanwhile. */
  isAlone = false;
  /** True if the session's last run was a suspect. Cleared by the next lease. */
  wasAlone = false;
  /** When the last reservation began. Monotonic clock. */
  reservedMs: number = Number.NEGATIVE_INFINITY;
  /** How long a reservation waits for the session to become idle. Doubles each time a reservation times out. */
  reservationMs: number = reservationMsMin;
  /** Set when a reservation times out. The session isn't reserved again before this time. */
  pausedUntilMs: number = Number.NEGATIVE_INFINITY;
  /** Set when a lease expires or the worker hangs. The session's pings and claims are never answered again. */
  isFenced = false;
  /** Set when the owner asks a worker with outdated leases to open a new session. See recalls.ts. */
  isRecalled = false;
  /** True until the worker confirms that the attempts in `ClaimResponse.held` begin no more steps. */
  isHoldRequested = false;
  /** When the session was attached. Monotonic clock. */
  attachedMs = 0;
  /** When a ping was last answered. Monotonic clock. */
  lastPongMs: number = Number.NEGATIVE_INFINITY;
  /**
   * When the session's leases were last renewed by an answered ping. They expire `leaseMs` later. When a lease moves
   * here from another session, this field becomes the later of the two sessions' renewal times.
   */
  renewedMs: number = Number.NEGATIVE_INFINITY;
  readonly #credit: Credit;
  /** Lease limits by processor. Only processors limited by `processorSlots` have one. */
  readonly #ownCredits = new Map<string, Credit>();
  /** By processor. Undefined if the worker has no batch processor. */
  readonly #batches: Map<string, BatchCredit> | undefined;
  /** The sum of their leases. */
  #batchLeases = 0;
  /**
   * True if a worker with batches has returned a lease for want of a slot, until a slot is free. Incomplete batches use
   * no credit, so it would otherwise get the same runs again.
   */
  #isOverrun = false;
  /** A ring buffer with the `RunTable` rows of the most recently dispatched runs, indexed by dispatch number. */
  readonly #dispatched: Uint32Array;
  #dispatchedTotal = 0;
  /** The virtual finish time in weighted fair queuing. See `SessionTable.useCredit`. */
  key = 0;
  /** See `SessionPingRequest.is_full`. */
  #isFull = false;
  /** See `SessionPingRequest.is_deadlocked`. */
  isDeadlocked = false;
  /** See `SessionPingRequest.is_serial`. */
  isSerial = false;
  /** `inUse` by processor. Only for a worker that takes any processor. */
  readonly #inUseBy: Map<string, number> | undefined;

  constructor(index: number, info: SessionInfo, worker: number, queues: readonly ReadyQueue[], fleet: Fleet) {
    this.fleet = fleet;
    this.index = index;
    this.info = info;
    this.worker = worker;
    this.weight = Math.min(info.weight || weightDefault, weightMax);
    this.queues = queues;
    this.lacks = info.anyProcessor === true ? new Lacks() : undefined;
    this.#inUseBy = info.anyProcessor === true ? new Map() : undefined;
    this.offers = queues.map((queue) => ({ session: this, queue, rank: 0, index: -1 }));
    const { capacity, slots, processorSlots } = info;
    this.#credit = new Credit(Math.min(slots || capacity, capacity), capacity);
    info.processors.forEach((name, i) => {
      if (processorSlots?.[i]) this.#ownCredits.set(name, new Credit(processorSlots[i], capacity));
    });
    if (info.batches?.length) {
      this.#batches = new Map(info.batches.map((each) => [each.processor, new BatchCredit(each, this.#credit)]));
    }
    const leasesMax = capacity + (this.#batches === undefined ? 0 : batchLeasesMax);
    this.#dispatched = new Uint32Array(2 ** Math.ceil(Math.log2(leasesMax + 1) + 1));
  }

  /** Like `Credit.inUse`, but counts each lease of a batch. */
  get inUse(): number {
    if (this.#batches === undefined) return this.#credit.inUse;
    let inUse = this.#credit.inUse + this.#batchLeases;
    for (const { counted } of this.#batches.values()) inUse -= counted;
    return inUse;
  }

  /** Undefined unless the worker runs the queue's processor in batches. */
  batchOf(queue: ReadyQueue): BatchCredit | undefined {
    return this.#batches?.get(queue.processor);
  }

  /** See `BatchCredit.waits`. */
  batchWaits(processor: string, change: 1 | -1): void {
    this.#batches?.get(processor)?.waits(change);
  }

  /** True if the worker may get the runs of this queue. */
  serves(queue: ReadyQueue): boolean {
    return !this.isBarredFrom(queue) && this.suits(queue);
  }

  /** A paused worker gets only trials. */
  isBarredFrom({ route }: ReadyQueue): boolean {
    return this.isPaused && !route?.isTrial;
  }

  /** Like `serves`, but ignores a pause. */
  suits(queue: ReadyQueue): boolean {
    return this.names(queue) || (this.lacks !== undefined && this.#mayTry(queue));
  }

  #mayTry(queue: ReadyQueue): boolean {
    const { app, route } = queue;
    if (app.id !== this.info.appId || route?.steps !== undefined) return false;
    return meets(this.info, route) && isOnRoute(this.info, queue);
  }

  /** Like `suits`, but only if the worker has listed the queue's processor. */
  names(queue: ReadyQueue): boolean {
    if (queue.route === undefined) return this.queues.includes(queue);
    return meets(this.info, queue.route) && offers(this.info, queue);
  }

  /** The session with the lowest rank gets the next run. Full workers come after all others. */
  get rank(): number {
    return this.#isFull ? this.key + fullRank : this.key;
  }

  /** Records whether the worker is full. Returns true if that has lowered its rank. */
  setFull(isFull: boolean): boolean {
    const isFreed = this.#isFull && !isFull;
    this.#isFull = isFull;
    this.#isOverrun &&= isFull;
    return isFreed;
  }

  hasRoom(queue: ReadyQueue | undefined, monoMs: number): boolean {
    if (this.#batches === undefined ? !this.#credit.hasRoom(monoMs) : !this.#hasRoomBeside(queue, monoMs)) return false;
    if (this.isSerial && queue !== undefined && this.#inUseBy?.has(queue.processor)) return false;
    return queue === undefined || (this.#ownCredit(queue)?.hasRoom(monoMs) ?? true);
  }

  /** For a worker with batch processors. Without a queue, true if it may have room for any. */
  #hasRoomBeside(queue: ReadyQueue | undefined, monoMs: number): boolean {
    if (this.#isOverrun) return false;
    if (queue === undefined) return this.#batchLeases > 0 || this.#credit.hasRoom(monoMs);
    const batch = this.batchOf(queue);
    if (batch === undefined) return this.#credit.hasRoom(monoMs);
    return (
      this.#batchLeases < batchLeasesMax && (batch.isIncomplete || (!batch.isWaiting && this.#credit.hasRoom(monoMs)))
    );
  }

  /**
   * Counts a lease against the lease limits (the *credit*) of the worker and of `queue`'s processor. The lease is new
   * or was moved here from another session.
   */
  useCredit(queue: ReadyQueue): void {
    this.wasAlone = false;
    const batch = this.batchOf(queue);
    if (batch === undefined) this.#credit.inUse++;
    else batch.use();
    this.#count(queue, 1);
    const own = this.#ownCredit(queue);
    if (own !== undefined) own.inUse++;
  }

  /** Frees the credit of a lease. If the worker reported the end of the attempt, call `attemptEnded` instead. */
  freeCredit(queue: ReadyQueue): void {
    const batch = this.batchOf(queue);
    if (batch === undefined) this.#credit.inUse--;
    else batch.free();
    this.#count(queue, -1);
    const own = this.#ownCredit(queue);
    if (own !== undefined) own.inUse--;
  }

  /** Frees the credit of an attempt that has ended. */
  attemptEnded(queue: ReadyQueue, monoMs: number): void {
    (this.batchOf(queue) ?? this.#credit).attemptEnded(monoMs);
    this.#isOverrun = false;
    this.#count(queue, -1);
    this.#ownCredit(queue)?.attemptEnded(monoMs);
  }

  /** Call this when the worker itself has returned a lease. */
  gaveBack(): void {
    this.#isOverrun = this.#isFull;
  }

  /** See `Credit.leaseReturned`. */
  leaseReturned(queue: ReadyQueue): void {
    // Such a worker returns a run whose job or processor is busy. It still has room for other runs.
    if (this.info.anyProcessor === true && !this.#isFull) return;
    this.#credit.leaseReturned();
    this.#ownCredit(queue)?.leaseReturned();
  }

  /** Copies the lease limit of the worker's previous session, which `leaseReturned` may have lowered. */
  inheritCredit(previous: Session): void {
    this.#credit.inherit(previous.#credit);
  }

  /** The number of the next dispatch, with which the worker announces its start. */
  get nextNumber(): number {
    return (this.#dispatchedTotal % numbersMax) + 1;
  }

  /** Gives the run `nextNumber`. Returns the row of a run whose start can't be announced from now on, or 0. */
  dispatched(row: number): number {
    return this.#exchange(this.#dispatchedTotal++ % numbersMax, row);
  }

  /** The worker announced the start of the dispatch with this number. Returns its row, or 0. */
  started(number: number): number {
    this.startsTotal++;
    return number === 0 ? 0 : this.#exchange(number - 1, 0);
  }

  #exchange(position: number, row: number): number {
    const at = position & (this.#dispatched.length - 1);
    const former = this.#dispatched[at]!;
    this.#dispatched[at] = row;
    return former;
  }

  /** False if the queue's processor runs in its own threads or processes. */
  isInline(queue: ReadyQueue): boolean {
    return this.#ownCredit(queue) === undefined;
  }

  #count(queue: ReadyQueue, change: number): void {
    if (this.batchOf(queue) !== undefined) this.#batchLeases += change;
    if (this.#inUseBy === undefined) return;
    const count = (this.#inUseBy.get(queue.processor) ?? 0) + change;
    if (count > 0) this.#inUseBy.set(queue.processor, count);
    else this.#inUseBy.delete(queue.processor);
  }

  #ownCredit(queue: ReadyQueue): Credit | undefined {
    return this.#ownCredits.size === 0 ? undefined : this.#ownCredits.get(queue.processor);
  }

  /** True if dispatches and cancels may still be sent on this session. */
  get isCurrent(): boolean {
    return this.isReady && !this.isClosed && !this.isSuperseded && !this.isFenced;
  }
}

/** True if the worker has the app, the processor, the tags and the id that the queue's runs ask for. */
export function offers(
  worker: Pick<SessionInfo, 'appId' | 'workerId' | 'processors' | 'tags'>,
  queue: ReadyQueue,
): boolean {
  return worker.appId === queue.app.id && worker.processors.includes(queue.processor) && isOnRoute(worker, queue);
}

function isOnRoute({ workerId, tags = [] }: Pick<SessionInfo, 'workerId' | 'tags'>, { route }: ReadyQueue): boolean {
  if (route === undefined) return true;
  const isMeant = route.isTrial
    ? coversWorker(route.worker, workerId)
    : route.worker === '' || route.worker === workerId;
  return isMeant && route.tags.every((tag) => tags.includes(tag));
}
