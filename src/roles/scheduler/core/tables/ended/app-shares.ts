/**
 * If a shard drops data to make room, and no other place has that data, the app with the largest share gives way. That
 * holds for dead letters and past attempts. The audit trail does the same by app and author.
 */
import { Heap, type HeapEntry } from '../../../../../base/heap.js';

interface Share extends HeapEntry {
  readonly appId: number;
  size: number;
  since: number;
}

/**
 * How much each app has of something that the shard limits. The app with the largest share gives way, so one app's flood
 * pushes out nothing of a neighbour that has less. A change takes O(log apps).
 *
 * The order depends only on the current shares, not on how they arose, so it is the same after loading a checkpoint.
 */
export class AppShares {
  readonly #byApp = new Map<number, Share>();
  readonly #heap = new Heap<Share>((a, b) => (b.size - a.size || a.since - b.since || a.appId - b.appId) < 0);

  /** The id of the app that gives way. Some app must have a share. */
  get largest(): number {
    return this.#heap.peek()!.appId;
  }

  /** Among equal sizes, the lowest `since` gives way, and then the lowest id. */
  set(appId: number, size: number, since = 0): void {
    const share = this.#byApp.get(appId) ?? { appId, size, since, index: -1 };
    share.size = size;
    share.since = since;
    if (size === 0) {
      this.#byApp.delete(appId);
      this.#heap.remove(share);
    } else if (share.index >= 0) this.#heap.changed(share);
    else {
      this.#byApp.set(appId, share);
      this.#heap.push(share);
    }
  }
}
