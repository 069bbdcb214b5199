import type { taskd } from '../../../../../net/wire/generated/messages.js';

/** A process of an older release than this many deploys ago counts as new when it restarts. */
const hashesMax = 100;
/** How long the workers of a declaration are expected back: longer than a restart or a reconnection usually takes. */
export const absenceMs = 30_000;
/** An app keeps the ranks of this many tasks that have no current declaration, and of as many job sets. */
const withdrawnMax = 2_000;

/** A declaration that a worker has sent. */
export interface Offered<Declaration> {
  readonly hash: string;
  readonly declaration: Declaration;
}

/**
 * The declarations of one task or job set that the shard has seen, and the *current* one. A declaration gets the highest
 * *rank* whenever it becomes current, so the rank tells the newer of two.
 */
export class Ranks<Declaration> {
  readonly appId: number;
  readonly name: string;
  /** Undefined if it was withdrawn. Otherwise it has the highest rank. */
  current: Declaration | undefined;
  /** The offset and the append time of the record that has changed `current` last. The offset is one of the home shard. */
  changedAt = -1;
  changedMs = 0;
  /** Lowest rank first. */
  #hashes: readonly string[] = [];

  constructor(appId: number, name: string) {
    this.appId = appId;
    this.name = name;
  }

  /** The hash of the declaration with the highest rank. */
  get newest(): string | undefined {
    return this.#hashes.at(-1);
  }

  /** -1 for an unknown hash. Ranks can be compared only until the next change. */
  rankOf(hash: string): number {
    return this.#hashes.lastIndexOf(hash);
  }

  change(current: Declaration | undefined, hash: string, offset: number, appendMs: number): void {
    this.current = current;
    this.changedAt = offset;
    this.changedMs = appendMs;
    if (current !== undefined) this.#hashes = [...this.#hashes.filter((each) => each !== hash), hash].slice(-hashesMax);
  }

  saved(): taskd.SavedRanks.$Properties {
    const { appId, name, changedAt, changedMs } = this;
    return { appId, name, hashes: [...this.#hashes], changedAt, changedMs };
  }

  restore({ hashes, changedAt, changedMs }: taskd.SavedRanks, current: Declaration | undefined): void {
    Object.assign(this, { current, changedAt, changedMs });
    this.#hashes = hashes;
  }
}

/** Call this with an app's entries when one of them was withdrawn. */
export function dropOldRanks(byName: Map<string, Ranks<unknown>>): void {
  if (byName.size <= withdrawnMax) return;
  const withdrawn = [...byName.values()].filter(({ current }) => current === undefined);
  if (withdrawn.length > withdrawnMax)
    byName.delete(withdrawn.reduce((a, b) => (b.changedAt < a.changedAt ? b : a)).name);
}
