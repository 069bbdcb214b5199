import type { TaskdError } from '../../../base/errors.js';
import { LoggedReasons } from '../../../base/logged-reasons.js';
import type { Runtime } from '../../../runtime/runtime.js';

/**
 * The log counts as blocked if our Acquire record, which takes ownership of the shard, is still missing from the log
 * after this long. A healthy broker stores the record within milliseconds.
 */
const blockedMs = 3_000;

/**
 * Detects that a shard's log can be read but accepts no records, usually because the broker's disk is full. The
 * scheduler then can't acquire the shard. But it has replayed the whole log, so it can still answer queries.
 */
export class WriteBlock {
  readonly #runtime: Runtime;
  readonly #shard: number;
  readonly #logged = new LoggedReasons();
  /** When a read first reached the end of the log without finding our Acquire. */
  #sinceMs: number | undefined;
  #isBlocked = false;
  #reason = '';

  constructor(runtime: Runtime, shard: number) {
    this.#runtime = runtime;
    this.#shard = shard;
  }

  get isBlocked(): boolean {
    return this.#isBlocked;
  }

  /** Why the log accepts no records, as far as it is known. */
  get reason(): string {
    return this.#reason || "the broker's disk may be full";
  }

  /**
   * Call this when a read has reached the end of the log without finding our Acquire. `beganMs` is when that read began,
   * which is long ago if replay was slow.
   */
  stillWaiting(problem: TaskdError | undefined, beganMs: number): void {
    this.#sinceMs ??= this.#runtime.clock.monotonicMs();
    if (beganMs - this.#sinceMs < blockedMs) return;
    this.#isBlocked = true;
    this.#reason = problem?.message ?? this.#reason;
    if (!this.#logged.add(this.reason)) return;
    this.#runtime.logger.error(
      { shard: this.#shard, reason: this.reason },
      'the log of a shard accepts no records, so no runs start: jobs and runs can still be read',
    );
  }

  /** Call this when a read has failed. Time during which the broker is unreachable doesn't count toward `blockedMs`. */
  readFailed(): void {
    this.#sinceMs = undefined;
  }

  /** Call this when the shard is acquired, or when this process no longer tries to acquire it. */
  clear(isAcquired: boolean): void {
    if (this.#logged.clear() && isAcquired) {
      this.#runtime.logger.info({ shard: this.#shard }, 'the log of a shard accepts records again');
    }
    this.#sinceMs = undefined;
    this.#isBlocked = false;
    this.#reason = '';
  }
}
