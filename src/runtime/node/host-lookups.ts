/**
 * Looks up host names for outgoing connections, so that slow or failing DNS doesn't keep servers apart.
 *
 * `getaddrinfo` can't be cancelled, and holds a thread of libuv's pool until it ends. If each attempt to connect began
 * its own lookup, those for one unanswered name would fill the pool. So all attempts share one lookup for each name.
 *
 * Each attempt asks DNS, so a changed address is noticed at once. The last answer is used only if DNS is slow or
 * doesn't answer.
 */

import type { LookupAddress, LookupAllOptions } from 'node:dns';
import type { LookupFunction } from 'node:net';
import { BoundedMap } from '../../base/bounded-map.js';
import { clearTimeout, setTimeout } from './real-timers.js';

/** The number of names whose last answer is kept. */
const namesMax = 1_024;

export type Resolve = (host: string, options: LookupAllOptions) => Promise<LookupAddress[]>;

export class HostLookups {
  readonly #resolve: Resolve;
  /** The running lookup of each name. */
  readonly #running = new Map<string, Promise<LookupAddress[]>>();
  /** The last answer for each name, oldest first. */
  readonly #answers = new BoundedMap<string, LookupAddress[]>(namesMax, 'drop oldest');

  constructor(resolve: Resolve) {
    this.#resolve = resolve;
  }

  /** Returns the option `lookup` of `net.connect`. If DNS hasn't answered after `waitMs`, the last answer is used. */
  option(waitMs: number): LookupFunction {
    return (host, options, callback) => {
      this.#addresses(host, { ...options, all: true }, waitMs).then(
        (found) => (options.all ? callback(null, found) : callback(null, found[0]!.address, found[0]!.family)),
        (error: NodeJS.ErrnoException) => callback(error, ''),
      );
    };
  }

  #addresses(host: string, options: LookupAllOptions, waitMs: number): Promise<LookupAddress[]> {
    const running = this.#running.get(host) ?? this.#begin(host, options);
    const last = this.#answers.get(host);
    if (last === undefined) return running;
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => resolve(last), waitMs);
      running.then(resolve, reject).finally(() => clearTimeout(timer));
    });
  }

  #begin(host: string, options: LookupAllOptions): Promise<LookupAddress[]> {
    const answers = this.#answers;
    const running = this.#resolve(host, options)
      .then(
        (found) => {
          answers.setNewest(host, found);
          return found;
        },
        (error: NodeJS.ErrnoException) => {
          // EAI_AGAIN means that no DNS server has answered. After any other error, the name may be gone.
          if (error.code !== 'EAI_AGAIN') answers.delete(host);
          return answers.get(host) ?? Promise.reject(error);
        },
      )
      .finally(() => this.#running.delete(host));
    this.#running.set(host, running);
    return running;
  }
}
