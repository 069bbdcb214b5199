import type { taskd } from '../../../net/wire/generated/messages.js';
import type { Change, OwnerLog } from './instance-table.js';
import { changeBytes, changeMessage, frameBytesAim, frameChangesMax } from './peer-codec.js';

/**
 * Minimum time between two deltas. A *delta* is a message that sends the latest changes of this name server's log to
 * its peers. Changes that happen during the wait are sent together.
 */
const gatherMs = 20;

/** Remembers which changes of this node's own log have been sent to the peers, and returns the next ones. */
export class DeltaSender {
  readonly #log: OwnerLog;
  #incarnation = 0;
  #sequence = 0;
  #sentMs = Number.NEGATIVE_INFINITY;
  #wakeMs = Number.NEGATIVE_INFINITY;

  constructor(log: OwnerLog) {
    this.#log = log;
  }

  get isDue(): boolean {
    return this.#log.sequence > this.#sequence || this.#log.incarnation !== this.#incarnation;
  }

  /**
   * Returns the time at which to send the pending changes, or `nowMs` if they can be sent now. Returns undefined if an
   * earlier call has already returned the same future time, so that the caller sets only one timer. Times are on the
   * monotonic clock.
   */
  wakeMs(nowMs: number): number | undefined {
    const dueMs = this.#sentMs + gatherMs;
    if (dueMs <= nowMs) return nowMs;
    if (this.#wakeMs === dueMs) return undefined;
    this.#wakeMs = dueMs;
    return dueMs;
  }

  /**
   * Returns the changes since the last call, as deltas. Returns undefined if the log has already dropped some of these
   * changes, or if its incarnation has changed. The caller must then send a digest instead: a summary of the logs that
   * this node has. From the digest, the peers see that they are behind, and request the missing changes.
   */
  take(nowMs: number): taskd.Delta.$Properties[] | undefined {
    const { incarnation, sequence } = this.#log;
    const from = this.#sequence + 1;
    const changes = incarnation === this.#incarnation ? this.#log.changesFrom(from) : undefined;
    this.#incarnation = incarnation;
    this.#sequence = sequence;
    this.#sentMs = nowMs;
    return changes === undefined ? undefined : deltas(this.#log, from, changes);
  }
}

/** Packs consecutive changes of `log` into deltas, one per frame. `from` is the sequence number of `changes[0]`. */
export function deltas(log: OwnerLog, from: number, changes: readonly Change[]): taskd.Delta.$Properties[] {
  const frames: taskd.Delta.$Properties[] = [];
  for (let at = 0; at < changes.length;) {
    const messages: taskd.Change.$Properties[] = [];
    const first = from + at;
    for (let bytes = 0; at < changes.length && bytes < frameBytesAim && messages.length < frameChangesMax; at++) {
      messages.push(changeMessage(changes[at]!));
      bytes += changeBytes(changes[at]!);
    }
    frames.push({ owner: log.owner, incarnation: log.incarnation, from: first, changes: messages });
  }
  return frames;
}
