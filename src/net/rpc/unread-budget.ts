import { frameBytesMax } from '../../base/limits.js';
import { type MemoryLimited, poolBytes } from '../../base/pool-sizes.js';
import type { Ticking } from '../transport/ticker.js';

/** The part of a channel that `UnreadBudget` uses. */
export interface UnreadQueue {
  readonly unreadBytes: number;
  readonly unreadSinceMs: number | undefined;
  close(mode: 'reset', reason: string): void;
}

/**
 * Limits the total memory that a server holds for peers that are slow to read. Each connection has its own limit, but
 * thousands of slow peers together could still use up the memory. When the total exceeds the pool `unread`, peers are
 * disconnected, starting with the one that has been stalled the longest.
 */
export class UnreadBudget implements Ticking {
  readonly #channels: Iterable<UnreadQueue>;
  readonly #bytesMax: number;

  constructor(channels: Iterable<UnreadQueue>, server: MemoryLimited = {}) {
    this.#bytesMax = Math.max(poolBytes(server, 'unread'), frameBytesMax);
    this.#channels = channels;
  }

  tick(): void {
    let bytes = 0;
    for (const channel of this.#channels) bytes += channel.unreadBytes;
    if (bytes <= this.#bytesMax) return;
    const reason = `${bytes} bytes are queued for slow peers, more than ${this.#bytesMax} (unreadBytesMax)`;
    const slow = [...this.#channels].filter(({ unreadSinceMs }) => unreadSinceMs !== undefined);
    slow.sort((a, b) => a.unreadSinceMs! - b.unreadSinceMs!);
    for (const channel of slow) {
      if (bytes <= this.#bytesMax) return;
      bytes -= channel.unreadBytes;
      channel.close('reset', `${reason}; this peer is among the slowest`);
    }
  }
}
