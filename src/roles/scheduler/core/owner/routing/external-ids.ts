/** A worker that takes any processor gets the external id of each run's job, and executes one run at a time per id. */

import type { ReadyQueue } from '../../tables/apps/ready-queue.js';
import type { Tables } from '../../tables/shard-state.js';
import type { Session } from '../sessions/session.js';
import { isSticky, type Router } from './router.js';

/** Of the runs that only one worker can take, it holds this many per id. A stuck job must leave it slots for others. */
const pinnedMax = 16;

/** The external id of a run's job. Empty if there is none. */
export function externalIdOf({ runs, jobs }: Tables<'runs' | 'jobs'>, row: number): string {
  const job = runs.job.get(row);
  return job === 0 ? '' : jobs.at(job).externalId;
}

type State = Tables<'runs' | 'jobs'>;

/** Spreads the runs of one external id over such workers, so that none waits at a worker while another is free. */
export class JobSpread {
  readonly #state: State;
  readonly #router: Router;
  /** The external ids of each session's latest leases, because `Session.leases` lacks those that aren't on disk yet. */
  readonly #picked = new WeakMap<Session, string[]>();

  constructor(state: State, router: Router) {
    this.#state = state;
    this.#router = router;
  }

  /** Like `Router.pick`, among the workers with the fewest runs of this run's external id. */
  pick(queue: ReadyQueue, row: number, monoMs: number): Session | undefined {
    const router = this.#router;
    const id = externalIdOf(this.#state, row);
    if (id === '' || isSticky(queue.route)) return router.pick(queue, row, monoMs);
    let least = Number.POSITIVE_INFINITY;
    // A search that finds no worker has seen all free ones.
    let session = router.pick(queue, row, monoMs, (each) => {
      const count = this.#count(each, id);
      least = Math.min(least, count);
      return count === 0;
    });
    if (least > 0 && least < (queue.route?.worker ? pinnedMax : Number.POSITIVE_INFINITY))
      session = router.pick(queue, row, monoMs, (each) => this.#count(each, id) === least);
    if (session?.info.anyProcessor === true) this.#picked.set(session, [...this.#pending(session), id]);
    return session;
  }

  #count(session: Session, id: string): number {
    if (session.info.anyProcessor !== true) return 0;
    const { runs } = this.#state;
    let count = 0;
    for (let row = session.leases.head; row !== 0; row = runs.next.get(row))
      if (externalIdOf(this.#state, row) === id) count++;
    for (const each of this.#pending(session)) if (each === id) count++;
    return count;
  }

  #pending(session: Session): string[] {
    return session.leasing === 0 ? [] : (this.#picked.get(session)?.slice(-session.leasing) ?? []);
  }
}
