import type { taskd } from '../../wire/generated/messages.js';
import type { Change, OwnerLog } from './owner-log.js';
import { changeBytes, changeMessage, frameBytesAim, frameChangesMax } from './peer-codec.js';

/**
 * Minimum time between two deltas. A *delta* is a message that sends the latest changes of this name server's log to
 * its peers. Changes that happen during the wait are sent together.
 */
export const gatherMs = 20;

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
   * Returns when to send the pending changes, which may be `nowMs`. A future time is returned only once, so that the
   * caller sets only one timer; repeated calls return undefined. Times are on the monotonic clock.
   */
  wakeMs(nowMs: number): number | undefined {
    const dueMs = this.#sentMs + gatherMs;
    if (dueMs <= nowMs) return nowMs;
    if (this.#wakeMs === dueMs) return undefined;
    this.#wakeMs = dueMs;
    return dueMs;
  }

  /**
   * Returns the changes since the last call. Returns undefined if the log no longer keeps all of them, or if the log's
   * incarnation has changed. The caller must then send a digest, which summarizes this node's logs. The digest shows
   * the peers that they are behind, and they pull the changes.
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

/** Consecutive changes of a log, divided into frames. */
export function deltas(log: OwnerLog, from: number, changes: readonly Change[]): taskd.Delta.$Properties[] {
  const frames: taskd.Delta.$Properties[] = [];
  for (let at = 0; at < changes.length; ) {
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
