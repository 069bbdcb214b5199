/**
 * Chooses the home shards of new apps. Pure.
 *
 * Schedulers that create apps at the same time would all see the same shard as the emptiest. So a scheduler first writes
 * a *reservation*, and replay gives each reservation a shard in the order of the log. The scheduler then binds the app to
 * that shard. Only the binding decides where an app is, so a release that ignores reservations, or a log that has lost
 * some, has the same apps in the same shards. A reservation whose writer has died serves the next try with its name.
 */
import { keyPartition } from '../../../base/murmur2.js';

export class Placement {
  /** The number of apps and reservations in each shard. */
  readonly #counts: Uint32Array;
  readonly #reserved = new Map<string, number>();

  constructor(shards: number) {
    this.#counts = new Uint32Array(shards);
  }

  reservedShard(name: string): number | undefined {
    return this.#reserved.get(name);
  }

  /**
   * Reserves the shard with the fewest apps, without the number that `removed` has for each shard. Of several such shards,
   * takes the first from the hash of the name on.
   */
  reserve(name: string, removed: readonly number[]): void {
    if (this.#reserved.has(name)) return;
    const { length } = this.#counts;
    const appsIn = (shard: number): number => this.#counts[shard]! - (removed[shard] ?? 0);
    const first = keyPartition(Buffer.from(name, 'utf8'), length);
    let best = first;
    for (let i = 1; i < length; i++) {
      const shard = (first + i) % length;
      if (appsIn(shard) < appsIn(best)) best = shard;
    }
    this.#reserved.set(name, best);
    this.#counts[best]!++;
  }

  /** Counts a new app instead of its reservation. Another scheduler may have bound it to another shard. */
  bind(name: string, shard: number): void {
    const reserved = this.#reserved.get(name);
    if (reserved !== undefined) this.#counts[reserved]!--;
    this.#reserved.delete(name);
    this.#counts[shard]!++;
  }
}
