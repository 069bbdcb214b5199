import { BoundedMap } from '../../../../../base/bounded-map.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';

/**
 * Maximum number of request ids that a shard remembers. Never change this limit. All schedulers that replay a log must
 * evict the same ids, or they would disagree about which commands are duplicates.
 */
const requestIdsMax = 65_536;

const fromUtf8 = new TextDecoder();

/**
 * The request ids of the latest commands. A command is a record from a client, and its request id is the record's key.
 * A command whose id is already known is a repeat, and has no effect.
 */
export class RequestIds {
  readonly #offsets: BoundedMap<string, number>;

  constructor(max: number = requestIdsMax) {
    this.#offsets = new BoundedMap(max, 'drop oldest');
  }

  /** Adds the id of the record at `offset`. Returns false if an earlier record has the same id. */
  add(id: Uint8Array, offset: number): boolean {
    const key = fromUtf8.decode(id);
    if (this.#offsets.has(key)) return false;
    this.#offsets.set(key, offset);
    return true;
  }

  /** Returns the offset of the first record with this id, or undefined if the id is unknown or was forgotten. */
  find(id: string): number | undefined {
    return this.#offsets.get(id);
  }

  *saved(): Generator<taskd.SavedText.$Properties> {
    for (const [text, offset] of this.#offsets) yield { offset, text };
  }

  restore({ offset, text }: taskd.SavedText): void {
    this.#offsets.set(text, offset);
  }

  weight(): number {
    return this.#offsets.size;
  }
}
