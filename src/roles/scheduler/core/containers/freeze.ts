/**
 * A checkpoint and the search for an app's artifacts need the state of one moment, so they freeze it. That copies only
 * the lists of its chunks. Later copies share one room in the memory budget. If a freeze outgrows it, the work is done
 * again in a standstill.
 */
import type { Sliced } from '../../../../base/sliced.js';

/** The memory that copies may still take. All freezes of a scheduler share it. */
export interface CopyRoom {
  bytes: number;
  /** The number of freezes that have not ended. */
  freezes: number;
}

export const copyRoomOf = (bytes: number): CopyRoom => ({ bytes, freezes: 0 });

/** Thrown by work on a freeze that has ended. */
export const thawed: Error = new Error('the memory is too low for the copies of a frozen state');

/**
 * A *freeze* keeps parts of a shard's state as they were at one moment, while the shard goes on. A *frozen* part shares
 * its memory with the live one, which makes a *copy* of a chunk before it first changes that chunk.
 *
 * If a copy doesn't fit into the room, the freeze ends instead. So a freeze never takes more memory than it was given.
 */
export class Freeze {
  readonly #room: CopyRoom;
  readonly #releases: (() => void)[] = [];
  #copiedBytes = 0;
  #hasEnded = false;

  constructor(room: CopyRoom = copyRoomOf(Number.POSITIVE_INFINITY)) {
    this.#room = room;
    room.freezes++;
  }

  onEnd(release: () => void): void {
    this.#releases.push(release);
  }

  /** Counts a copy. Returns false if the freeze has ended, and so needs none. */
  takes(bytes: number): boolean {
    if (bytes > this.#room.bytes) this.end();
    if (this.#hasEnded) return false;
    this.#room.bytes -= bytes;
    this.#copiedBytes += bytes;
    return true;
  }

  end(): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    this.#room.bytes += this.#copiedBytes;
    this.#room.freezes--;
    for (const release of this.#releases.splice(0)) release();
  }

  /** Does work that reads frozen parts. Throws `thawed` if the freeze ends before it. */
  *reading(work: Sliced): Sliced {
    for (; !this.#hasEnded; yield) if (work.next().done && !this.#hasEnded) return;
    throw thawed;
  }
}
