/** Asks the owner of a shard to wake suspended runs. See `LeaseSteps.busy_ms`. */
import { storeSteps } from '../../net/wire/methods.js';
import type { Clock } from '../../runtime/clock.js';
import type { Attempt } from '../attempts/attempt.js';
import type { OwnerSession } from '../owner-session.js';

const againMs = 200;
const requestLeasesMax = 1_000;

/** What a wake needs of an attempt. */
export type Suspended = Pick<Attempt, 'shard' | 'run' | 'token' | 'stopCause' | 'folder' | 'runId' | 'processorName'>;

/** A copy that doesn't keep the attempt in memory. */
export function suspendedOf({ shard, run, token, stopCause, folder, runId, processorName }: Attempt): Suspended {
  return { shard, run, token, stopCause, folder, runId, processorName };
}

export interface WakeLink {
  /** False if the worker has stopped, or the lease is from another data folder. */
  mayWake(lease: Suspended): boolean;
  connectionFor(lease: Suspended): OwnerSession['connection'];
  isPassing(error: unknown): boolean;
  notWoken(lease: Suspended): void;
  /** `isIdle` has become true. */
  idle(): void;
}

export class Wakes {
  readonly #clock: Clock;
  readonly #link: WakeLink;
  #unanswered = 0;

  constructor(clock: Clock, link: WakeLink) {
    this.#clock = clock;
    this.#link = link;
  }

  get isIdle(): boolean {
    return this.#unanswered === 0;
  }

  /** Tries until an owner has answered, or the worker has stopped. */
  send(leases: readonly Suspended[], busyMs: number, error = ''): void {
    for (let from = 0; from < leases.length; from += requestLeasesMax) {
      this.#unanswered++;
      this.#try(leases.slice(from, from + requestLeasesMax), busyMs, error);
    }
  }

  #try(given: readonly Suspended[], busyMs: number, error: string): void {
    const link = this.#link;
    const leases = given.filter((lease) => lease.stopCause === undefined && link.mayWake(lease));
    const again = (): void => void this.#clock.timer(againMs, () => this.#try(leases, busyMs, error));
    const end = (notWoken?: Suspended): void => {
      if (notWoken !== undefined) link.notWoken(notWoken);
      if (--this.#unanswered === 0) link.idle();
    };
    const [first] = leases;
    const connection = first && link.connectionFor(first);
    if (first === undefined) end();
    else if (connection === undefined) again();
    else {
      const wakes = leases.map(({ run, token }) => ({ run, token, busyMs, error, steps: [] }));
      connection.call(storeSteps, { shard: first.shard, leases: wakes }).then(
        ({ message }) => end(message.leases[0]?.isWoken ? undefined : first),
        (thrown: unknown) => (link.isPassing(thrown) ? again() : end(first)),
      );
    }
  }
}
