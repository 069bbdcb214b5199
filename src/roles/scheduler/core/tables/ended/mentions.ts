/**
 * A *mention* is a digest in a record that belongs to a run, but that the run's row may not refer to: a debounced
 * submission, which a later one can replace, a duplicate, or a restart. Its artifact is released when the run is erased or expires,
 * and not earlier, because a client may rely on the artifact's lease.
 */
import { BoundedMap } from '../../../../../base/bounded-map.js';
import { digestsIn, hexOf } from '../../../../../base/digest.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';

/** The oldest mentions give way. Their artifacts are deleted when their leases end. */
const mentionsMax = 10_000;

/** A digest, and the append time of the record that has it. An artifact that was uploaded again after that time stays. */
export interface DatedDigest {
  readonly hex: string;
  readonly appendMs: number;
}

interface Mention extends DatedDigest {
  readonly appId: number;
  readonly run: number;
}

export function datedDigestsIn(value: Uint8Array, appendMs: number): DatedDigest[] {
  return Array.from(digestsIn(value), (hex) => ({ hex, appendMs }));
}

export class Mentions {
  /** By run and digest, oldest first. */
  readonly #all = new BoundedMap<string, Mention>(mentionsMax, 'drop oldest');

  add(appId: number, run: number, value: Uint8Array, appendMs: number): void {
    for (const hex of digestsIn(value)) this.#set({ appId, run, hex, appendMs });
  }

  /** Moves the mentions of the chosen runs to `digests`. */
  take(appId: number, isChosen: (run: number) => boolean, digests: DatedDigest[]): void {
    for (const [key, mention] of this.#all) {
      if (mention.appId !== appId || !isChosen(mention.run)) continue;
      this.#all.delete(key);
      digests.push({ hex: mention.hex, appendMs: mention.appendMs });
    }
  }

  *saved(): Generator<taskd.SavedMention.$Properties> {
    for (const { hex, ...same } of this.#all.values()) yield { ...same, digest: Buffer.from(hex, 'hex') };
  }

  restore({ appId, run, digest, appendMs }: taskd.SavedMention): void {
    this.#set({ appId, run, hex: hexOf(digest), appendMs });
  }

  #set(mention: Mention): void {
    const key = `${mention.run} ${mention.hex}`;
    this.#all.setNewest(key, mention);
  }
}
