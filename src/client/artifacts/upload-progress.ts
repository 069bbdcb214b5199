import { notReady } from '../../base/errors.js';
import type { Deadline } from '../../link/deadline.js';
import { pauseLimitMs } from '../../net/rpc/backoff.js';
import type { Clock } from '../../runtime/clock.js';

/** After this many restarts without new progress, the time for sending the same bytes again counts as waiting. */
const freeRestartsMax = 2;
const pauseFirstMs = 100;
const pauseMaxMs = 10_000;

/**
 * Decides what counts as progress of an upload in parts. The upload restarts if the server drops the parts, as it does
 * when its bucket refuses the object, or if another server takes over.
 *
 * Only bytes beyond the furthest point so far renew the deadline. While the upload catches up with that point, the
 * deadline stands still, because a large upload may need longer for that than the limit. It also stands still while the
 * server answers that it has all bytes: it is then copying them to its bucket or to other brokers.
 */
export class UploadProgress {
  readonly #clock: Clock;
  readonly #deadline: Deadline;
  readonly #size: number;
  #furthest: number;
  #reached: number;
  #reachedMs: number;
  #restarts = 0;

  constructor(clock: Clock, deadline: Deadline, storedBytes: number, size: number) {
    this.#size = size;
    this.#reachedMs = clock.monotonicMs();
    this.#clock = clock;
    this.#deadline = deadline;
    this.#furthest = this.#reached = storedBytes;
  }

  /** The server has answered that it has this many bytes. */
  stored(bytes: number): void {
    if (bytes <= this.#reached && bytes !== this.#size) return;
    const nowMs = this.#clock.monotonicMs();
    if (bytes > this.#furthest) {
      this.#furthest = bytes;
      this.#restarts = 0;
      this.#deadline.renew();
    } else if (this.#restarts <= freeRestartsMax) {
      this.#deadline.renew(Math.min(nowMs, this.#deadline.sinceMs + nowMs - this.#reachedMs));
    }
    this.#reached = bytes;
    this.#reachedMs = nowMs;
  }

  /** Pauses before the upload goes back to the offset `bytes`. Rejects with the last cause at the deadline. */
  async restartAt(bytes: number): Promise<void> {
    const deadline = this.#deadline;
    await deadline.pause(pauseLimitMs(pauseFirstMs, Math.min(pauseMaxMs, deadline.limitMs / 5), this.#restarts++));
    if (deadline.hasPassed) {
      const message = `the server has kept no new part of the upload for ${deadline.limitMs} ms: see its log`;
      throw deadline.cause ?? notReady(message, 1_000);
    }
    this.#reached = bytes;
    this.#reachedMs = this.#clock.monotonicMs();
  }
}
