/**
 * Finds workers that fail a processor where other workers don't. Each session has a standing for each processor:
 *
 * ```
 * good ─fails far more often in a row than a peer would─▶ doubted ─that peer succeeds─▶ held back
 *   ▲                                                        │                              │
 *   └──── it succeeds once, its peers fail too, or no peer is left; doubted: also after 5 minutes
 * ```
 *
 * A worker that is doubted or held back gets only *probes*: single runs, at growing intervals. The doubt is needed
 * because failing is faster than working. A broken worker would use up a backlog before its peers report a success.
 *
 * Only the owner has this state. A new owner learns it again from the next few failures.
 */

import { errorLine } from '../../../../../base/error-text.js';
import type { ReadyQueue } from '../../tables/apps/ready-queue.js';
import type { Tables } from '../../tables/shard-state.js';
import type { EffectQueue } from '../decisions/effects.js';
import type { Report, Session } from '../sessions/session.js';
import type { SessionTable } from '../sessions/session-table.js';
import { rateAssumed, Standing } from '../sessions/standing.js';

/** A worker with this many failures in a row is *failing*. It can be held back, and it vouches for no processor. */
const failuresMin = 5;
/**
 * A worker stands out if its failures in a row are less likely than this at a peer's failure rate. So it takes 5
 * failures beside a peer that never fails, and 20 beside one that fails half of its runs.
 */
const chanceMax = 1e-6;
const doubtMsMax = 300_000;
/** Standings are reviewed after each outcome, and at least this often, because peers come and go. */
const reviewMs = 250;
const errorLengthMax = 200;
const keysMax = 64;

/** Returns the processors for which a session is held back, each with its standing. */
export function heldBack({ standings, isCurrent, isPaused }: Session): [processor: string, standing: Standing][] {
  return isCurrent && !isPaused ? [...standings].filter(([, { state }]) => state === 'held back') : [];
}

const noOutcomes = new Standing();
const standingOf = ({ standings }: Session, { processor }: ReadyQueue): Standing =>
  standings.get(processor) ?? noOutcomes;

type State = Tables<'logClock'>;

export class WorkerHealth {
  readonly #state: State;
  readonly #sessions: SessionTable;
  readonly #effects: EffectQueue;
  /**
   * The standings whose last outcome was a failure, or whose failure rate is still raised. While there are none, first
   * attempts that succeed aren't counted.
   */
  readonly #open = new Map<Standing, Session>();
  /** Those of `#open` that have been failing since the last review. Only they are reviewed after each outcome. */
  readonly #failing = new Map<Standing, Session>();
  /** For a standing that is held back, a peer whose success has justified that. It saves a search among all peers. */
  readonly #witnesses = new WeakMap<Standing, Session>();
  /** The processors for which a worker gets only probes, by app id. */
  readonly #probed = new Map<number, Set<string>>();
  /** Number of outcomes that were counted. */
  #outcomes = 0;
  #reviewDueMs = 0;
  #pruneDueMs = 0;

  constructor(state: State, sessions: SessionTable, effects: EffectQueue) {
    this.#effects = effects;
    this.#state = state;
    this.#sessions = sessions;
  }

  /** True if a worker gets only probes of this queue's processor. */
  isProbing({ app, processor }: ReadyQueue): boolean {
    return this.#probed.size > 0 && this.#probed.get(app.id)?.has(processor) === true;
  }

  /** Returns the session's standing for the queue's processor, unless it is good. */
  badStanding(session: Session, { processor }: ReadyQueue): Standing | undefined {
    const standing = session.standings.get(processor);
    return standing?.state === 'good' ? undefined : standing;
  }

  succeeded(session: Session, queue: ReadyQueue, isRetry: boolean): void {
    if (this.#open.size === 0 && !isRetry) return;
    const standing = this.#count(session, queue, 'success');
    standing.lastSuccess = this.#outcomes;
    this.#reduce(standing, standing.failuresInRow);
  }

  /**
   * `earlier` has the ids of the workers on which the same run has failed before, oldest first. `stickyKey` is the run's
   * key if its strategy binds that key to a worker, and otherwise empty.
   */
  failed(session: Session, queue: ReadyQueue, report: Report, earlier: readonly string[], stickyKey = ''): void {
    const standing = this.#count(session, queue, 'failure');
    const { appId, workerId } = session.info;
    const last = earlier.at(-1) ?? workerId;
    const before = last === workerId ? undefined : this.#sessions.current(appId, last)?.standings.get(queue.processor);
    if (before !== undefined) {
      // The run has failed on two workers. If either of them otherwise succeeds, it is the run's own fault.
      if (standing.failuresInRow === 0 && standing.lastSuccess > 0)
        this.#reduce(before, earlier.length - 1 - earlier.findLastIndex((id) => id !== last));
      if (before.failuresInRow < failuresMin && before.lastSuccess > 0) return;
    }
    if (standing.failuresInRow === 0) {
      standing.firstFailure = this.#outcomes;
      standing.keys.clear();
    }
    if (standing.keys.has(stickyKey)) return;
    if (stickyKey !== '' && standing.keys.size < keysMax) standing.keys.add(stickyKey);
    // A failure in a queue without peers must not lift a hold.
    if (standing.failuresInRow++ === 0 || queue === standing.queue || this.#isShared(queue, session))
      standing.queue = queue;
    if (standing.failuresInRow >= failuresMin) this.#failing.set(standing, session);
    standing.isFinal = report.nonRetryable === true && report.unfit !== true;
    standing.error = errorLine(report.error ?? '').slice(0, errorLengthMax);
    standing.errorRun = report.run ?? 0;
  }

  #isShared(queue: ReadyQueue, session: Session): boolean {
    for (const other of this.#sessions.attached()) if (other !== session && other.serves(queue)) return true;
    return false;
  }

  #count(session: Session, { processor }: ReadyQueue, outcome: 'success' | 'failure'): Standing {
    let standing = session.standings.get(processor);
    if (standing === undefined) session.standings.set(processor, (standing = new Standing()));
    standing.count(outcome === 'failure');
    if (outcome === 'failure') this.#open.set(standing, session);
    this.#outcomes++;
    this.#reviewDueMs = 0;
    return standing;
  }

  #reduce(standing: Standing, failures: number): void {
    standing.failuresInRow = Math.max(0, standing.failuresInRow - failures);
    if (standing.failuresInRow >= failuresMin) return;
    standing.state = 'good';
    standing.doubtedMs = undefined;
    if (standing.failuresInRow === 0 && standing.failureRate <= rateAssumed) this.#open.delete(standing);
  }

  /** Brings the standings up to date. Call this before leases are granted. */
  review(monoMs: number): void {
    if (this.#open.size + this.#probed.size === 0 || monoMs < this.#reviewDueMs) return;
    this.#reviewDueMs = monoMs + reviewMs;
    this.#probed.clear();
    if (monoMs >= this.#pruneDueMs) {
      this.#pruneDueMs = monoMs + reviewMs;
      for (const [standing, { isClosed }] of this.#open) if (isClosed) this.#open.delete(standing);
    }
    const peersByQueue = new Map<ReadyQueue, Standing[]>();
    for (const [standing, session] of this.#failing) {
      if (session.isClosed || standing.failuresInRow < failuresMin) this.#failing.delete(standing);
      if (!session.isCurrent || session.isPaused || standing.failuresInRow < failuresMin) continue;
      const queue = standing.queue!;
      if (!this.#staysHeld(standing, monoMs)) {
        if (!peersByQueue.has(queue)) peersByQueue.set(queue, this.#peers(queue, monoMs));
        this.#judge(session, standing, peersByQueue.get(queue)!, monoMs);
      }
      if (standing.state === 'good') continue;
      this.#probed.set(queue.app.id, (this.#probed.get(queue.app.id) ?? new Set<string>()).add(queue.processor));
    }
  }

  #peers(queue: ReadyQueue, monoMs: number): Standing[] {
    return [...this.#sessions.attached()]
      .filter((session) => this.#isPeer(session, queue, monoMs))
      .map((session) => standingOf(session, queue));
  }

  /** True if the worker could take the queue's runs, and isn't failing itself. */
  #isPeer(session: Session, queue: ReadyQueue, monoMs: number): boolean {
    return (
      this.#sessions.isResponsive(session, monoMs) &&
      session.serves(queue) &&
      standingOf(session, queue).failuresInRow < failuresMin
    );
  }

  /** True if the standing is held back, and a peer has succeeded since its failures began. */
  #staysHeld(standing: Standing, monoMs: number): boolean {
    if (standing.state !== 'held back') return false;
    const queue = standing.queue!;
    const isWitness = (peer: Session): boolean =>
      standingOf(peer, queue).lastSuccess > standing.firstFailure && this.#isPeer(peer, queue, monoMs);
    const known = this.#witnesses.get(standing);
    if (known !== undefined && isWitness(known)) return true;
    const witness = [...this.#sessions.attached()].find(isWitness);
    if (witness !== undefined) this.#witnesses.set(standing, witness);
    return witness !== undefined;
  }

  #judge({ info }: Session, standing: Standing, peers: readonly Standing[], monoMs: number): void {
    const hasSucceeded = (peer: Standing): boolean => peer.lastSuccess > standing.firstFailure;
    const better = peers.filter(({ failureRate }) => failureRate ** standing.failuresInRow < chanceMax);
    if (better.length > 0 && standing.doubtedMs === undefined) {
      standing.doubtedMs = standing.probedMs = monoMs;
      standing.heldProbes = 0;
    }
    if (better.some((peer) => peer.failuresInRow === 0 && hasSucceeded(peer))) {
      standing.state = 'held back';
      standing.heldSinceMs = Math.round(this.#state.logClock.nowMs);
      const { processor } = standing.queue!;
      this.#effects.add({ kind: 'heldBack', appId: info.appId, worker: info.workerId, processor });
    } else
      standing.state =
        better.length > 0 && !standing.isFinal && monoMs - standing.doubtedMs! < doubtMsMax ? 'doubted' : 'good';
  }
}
