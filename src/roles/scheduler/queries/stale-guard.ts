import type { Clock, Timer } from '../../../runtime/clock.js';

/**
 * How long the state counts as fresh, measured from the start of the last *check* (a read that reaches the end of the
 * log). Another scheduler needs at least this long to take over from an unresponsive owner, so no other scheduler can
 * have newer state within this time.
 */
const freshMs = 750;
/** How long queries wait for a check of the log. */
const waitMs = 1_000;
/**
 * Replaces `waitMs` for queries that name a record by its offset. The longer wait lets the shard's log reader reconnect
 * to a restarted broker.
 */
const recordWaitMs = 2_000;
/** Threshold for `isSilent`. A reachable log is checked at least once a second. */
const silentMs = 2_000;

/**
 * Delays queries while a shard's state may be stale, for example after this process was paused. Another scheduler may
 * have taken over in the meantime. A stale answer could then show a run as waiting after the client has seen it end.
 * The state is fresh again after a *check*: a read that reaches the end of the log. That is enough for statistics, and for
 * calls that name their record. Other reads pass read-barrier.ts first.
 *
 * If no check completes in time, the broker is probably down. Queries are then answered from the last known state,
 * without waiting. This continues until the log is reachable again, or until `Scheduler.setCutOff` makes all queries
 * fail.
 *
 * In a standstill (see shard/standstill.ts), queries wait for its end, as long as its lookout reaches the log.
 *
 * Even while the broker seems down, a query that names a record by its offset waits for a check, for up to
 * `recordWaitMs`. The broker may have just restarted with an older copy of the log, in which that offset refers to a
 * different record.
 */
export class StaleGuard {
  /** True while a record is half applied. There is no last known state then, so queries wait even without the log. */
  isInRecord = false;
  readonly #clock: Clock;
  readonly #checkLog: () => void;
  /** When the last completed check of the log began. */
  #checkedMs: number = Number.NEGATIVE_INFINITY;
  #answeredMs: number = Number.POSITIVE_INFINITY;
  #isLogAway = false;
  /** True from the start of a standstill until the state is fresh again. */
  #hasFallenBehind = false;
  readonly #waiting = new Map<Timer, () => void>();

  constructor(clock: Clock, checkLog: () => void) {
    this.#clock = clock;
    this.#checkLog = checkLog;
  }

  /**
   * True if the log seems unreachable. Set when a query times out waiting for a check. Cleared when a check makes the
   * state fresh again.
   */
  get isLogAway(): boolean {
    return this.#isLogAway;
  }

  /** True if the last successful check is more than `silentMs` old. False before the first check. */
  get isSilent(): boolean {
    return this.#clock.monotonicMs() - this.#answeredMs > silentMs;
  }

  /** True if the log is reachable, and the state lacks records only because of a standstill. */
  get isBehind(): boolean {
    return this.#hasFallenBehind && Number.isFinite(this.#answeredMs) && !this.isSilent;
  }

  /**
   * Calls `answer` now if the query need not wait. Otherwise calls it after a check of the log, or after a timeout.
   * `namesRecord` is true if the query names a record by its offset.
   */
  whenFresh(answer: () => void, namesRecord: boolean): void {
    if (this.#isFresh() || (this.#isLogAway && !namesRecord && !this.isInRecord)) {
      answer();
      return;
    }
    const timer = this.#giveUpAfter(namesRecord ? recordWaitMs : waitMs, () => {
      this.#isLogAway = true;
      this.#waiting.delete(timer);
      answer();
    });
    this.#waiting.set(timer, answer);
    if (this.#waiting.size === 1) this.#checkLog();
  }

  /** Call this when a read that began at `beganMs` has reached the end of the log. */
  logChecked(beganMs: number): void {
    this.#checkedMs = Math.max(this.#checkedMs, beganMs);
    this.#answeredMs = this.#clock.monotonicMs();
    if (!this.#isFresh()) return;
    this.#isLogAway = this.#hasFallenBehind = false;
    this.release();
  }

  /** Call this when a read of the log has failed. Earlier checks no longer count. */
  logFailed(): void {
    this.#checkedMs = Number.NEGATIVE_INFINITY;
  }

  /** Call this when a standstill begins. */
  fallsBehind(): void {
    this.#checkedMs = Number.NEGATIVE_INFINITY;
    this.#hasFallenBehind = true;
  }

  /** Call this when the lookout of a standstill has reached the end of the log. */
  lookedAhead(): void {
    this.#answeredMs = this.#clock.monotonicMs();
    this.#isLogAway = false;
  }

  /** Lets all waiting queries continue. */
  release(): void {
    if (this.#waiting.size === 0) return;
    const waiting = [...this.#waiting];
    this.#waiting.clear();
    for (const [timer, answer] of waiting) {
      timer.cancel();
      answer();
    }
  }

  #giveUpAfter(delayMs: number, giveUp: () => void): Timer {
    const check = (): void => {
      if (this.isBehind || this.isInRecord) timer = this.#clock.timer(waitMs, check);
      else giveUp();
    };
    let timer = this.#clock.timer(delayMs, check);
    return { cancel: () => timer.cancel() };
  }

  #isFresh(): boolean {
    return this.#clock.monotonicMs() - this.#checkedMs < freshMs;
  }
}
