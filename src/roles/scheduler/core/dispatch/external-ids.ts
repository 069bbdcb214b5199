/** A worker that takes any processor gets the external id of each run's job, and executes one run at a time per id. */

import type { ShardState } from '../shard-state.js';
import type { ReadyQueue } from './ready-queue.js';
import { isSticky, type Router } from './router.js';
import type { Session } from './session.js';

/** Of the runs that only one worker can take, it holds this many per id. A stuck job must leave it slots for others. */
const pinnedMax = 16;

/** The external id of a run's job. Empty if there is none. */
export function externalIdOf({ runs, jobs }: ShardState, row: number): string {
  const job = runs.job.get(row);
  return job === 0 ? '' : jobs.at(job).externalId;
}

/** Spreads the runs of one external id over such workers, so that none waits at a worker while another is free. */
export class JobSpread {
  readonly #state: ShardState;
  readonly #router: Router;
  /** The external ids of each session's latest leases, because `Session.leases` lacks those that aren't on disk yet. */
  readonly #picked = new WeakMap<Session, string[]>();

  constructor(state: ShardState, router: Router) {
    this.#state = state;
    this.#router = router;
  }

  /** Like `Router.pick`, among the workers with the fewest runs of this run's external id. */
  pick(queue: ReadyQueue, row: number, monoMs: number): Session | undefined {
    const router = this.#router;
    const key = this.#state.runs.policyOf(row)?.key ?? '';
    const id = externalIdOf(this.#state, row);
    if (id === '' || isSticky(queue.route)) return router.pick(queue, key, monoMs);
    const free = router.responsive(queue, monoMs).filter((session) => router.hasRoomAt(session, queue, monoMs));
    const counts = free.map((session) => this.#count(session, id));
    const least = Math.min(...counts);
    if (queue.route?.worker && least >= pinnedMax) return undefined;
    const session = router.pick(
      queue,
      key,
      monoMs,
      free.filter((_, i) => counts[i] === least),
    );
    if (session?.info.anyProcessor === true) this.#picked.set(session, [...this.#pending(session), id]);
    return session;
  }

  #count(session: Session, id: string): number {
    if (session.info.anyProcessor !== true) return 0;
    const held = session.leases.rows(this.#state.runs).map((row) => externalIdOf(this.#state, row));
    return [...held, ...this.#pending(session)].filter((each) => each === id).length;
  }

  #pending(session: Session): string[] {
    return session.leasing === 0 ? [] : (this.#picked.get(session)?.slice(-session.leasing) ?? []);
  }
}
