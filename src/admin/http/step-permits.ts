import type { Clock } from '../../runtime/clock.js';
import { elapse } from '../../runtime/waiting.js';

/** The time that an answer gets to reach its worker, which may then begin a step. */
const travelMs = 250;
/** How long a cancelled execution may go on after it has stored the step that was executing. */
const afterCancelMs = 10_000;
const unknownStep = '';

/**
 * Decides whether an HTTP worker may begin another step of an execution.
 *
 * A worker that *announces* its steps asks before each one. Any other worker begins a step whenever it has an answer,
 * so each answer is a permit, and a step may be executing at any time.
 */
export class StepPermits {
  readonly #clock: Clock;
  /** The announced steps that are not stored yet. Undefined if the worker announces none. */
  readonly #executing: Set<string> | undefined;
  #grantedMs: number | undefined;
  #cancelledMs: number | undefined;
  isHeld = false;
  /** True once a permit was denied. The run then has work left, whether or not a wait is open. */
  hasDenied = false;

  constructor(clock: Clock, announces: boolean) {
    this.#clock = clock;
    this.#executing = announces ? new Set() : undefined;
  }

  get isExecuting(): boolean {
    return this.#executing === undefined ? this.#grantedMs !== undefined : this.#executing.size > 0;
  }

  /** Call this when the run is sent to the worker. */
  given(): void {
    this.#grantedMs = this.#clock.monotonicMs();
  }

  /** Call this instead of `given` if another server has sent the run. A step may be executing until one is stored. */
  inherited(): void {
    this.given();
    this.#executing?.add(unknownStep);
  }

  /** Denies further permits. Resolves when the last one should have arrived. */
  async hold(): Promise<void> {
    this.isHeld = true;
    const leftMs = this.#grantedMs === undefined ? 0 : this.#grantedMs + travelMs - this.#clock.monotonicMs();
    if (leftMs > 0) await elapse(this.#clock, leftMs);
  }

  /** Returns true if the announced step may begin. */
  announce(name: string, isStopped: boolean): boolean {
    if (!this.#decide(!isStopped)) return false;
    this.#executing!.add(name);
    return true;
  }

  /** True if the worker announces its steps, but has not announced this one. */
  lacks(name: string): boolean {
    return this.#executing?.has(name) === false;
  }

  /** Call this when a try has ended whose outcome is not stored now. */
  ended(name: string): void {
    this.#executing?.delete(name);
  }

  stored(name: string): void {
    this.ended(name);
    this.#executing?.delete(unknownStep);
  }

  /** Returns true if the worker may get an answer after which its code goes on. */
  mayGoOn(isCancelled: boolean): boolean {
    if (this.#executing !== undefined) return true;
    const nowMs = this.#clock.monotonicMs();
    return this.#decide(!isCancelled || nowMs - (this.#cancelledMs ??= nowMs) < afterCancelMs);
  }

  #decide(isAllowed: boolean): boolean {
    if (isAllowed && !this.isHeld) this.#grantedMs = this.#clock.monotonicMs();
    else this.hasDenied = true;
    return !this.hasDenied;
  }
}
