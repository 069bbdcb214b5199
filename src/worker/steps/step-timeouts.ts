/** Implements the `timeoutMs` of steps, and follows the functions that go on after it. See `Step.is_late`. */
import { abortAndWatch } from '../../base/noticed-signal.js';
import { lateTryMs } from '../../model/steps.js';
import type { Timer } from '../../runtime/clock.js';
import { wokenWithin } from '../../runtime/waiting.js';
import type { Ask, Shared } from './ask.js';
import type { StepTry } from './output-origin.js';

interface LateTry {
  readonly ask: Ask;
  /** On the monotonic clock. */
  readonly untilMs: number;
  /** Undefined once the try is released. */
  onReleased: (() => void) | undefined;
}

export class StepTimeouts {
  readonly #shared: Shared;
  /** By try: of its time limit, or of the wait for it once it is late. By request: of the wait after its cancel. */
  readonly #timers = new Map<StepTry | Ask, Timer>();
  /** The tries whose functions have not ended, and that the execution has ended nevertheless. */
  readonly #late = new Map<StepTry, LateTry>();
  #onLateEnded: (() => void) | undefined;

  constructor(shared: Shared) {
    this.#shared = shared;
    // A step that hangs must not keep the process alive after its attempt.
    shared.attempt.defer(() => {
      for (const timer of this.#timers.values()) timer.cancel();
    });
  }

  get hasLateTries(): boolean {
    return this.#late.size > 0;
  }

  /** Returns `call` such that it rejects after `timeoutMs`, and aborts the try's signal. Call `ended` once it has settled. */
  limited(ask: Ask, begun: StepTry, timeoutMs: number, call: () => Promise<unknown>): () => Promise<unknown> {
    return () =>
      new Promise((resolve, reject) => {
        const timeOut = (): void => {
          const message = `step "${ask.name}" has not ended within its timeoutMs of ${timeoutMs}`;
          begun.timeout = Object.assign(new Error(message), { name: 'TimeoutError' });
          begun.isLate = true;
          const ended = (): void => this.functionEnded(begun);
          called.then(ended, ended);
          reject(begun.timeout);
          if (ask.controller !== undefined) abortAndWatch(ask.controller, begun.timeout);
        };
        this.#timers.set(begun, this.#shared.clock.timer(timeoutMs, timeOut));
        const called = call();
        called.then(resolve, reject);
      });
  }

  /** The function of the try that executes gets as long to obey its cancel as a late one. Call `ended` with both. */
  cancelled(ask: Ask, begun: StepTry, reason: Error): void {
    const giveUp = (): void => {
      begun.timeout = reason;
      begun.isLate = true;
      begun.giveUp!(reason);
    };
    this.#timers.set(ask, this.#shared.clock.timer(lateTryMs, giveUp));
  }

  ended(...keys: (StepTry | Ask)[]): void {
    for (const key of keys) {
      this.#timers.get(key)?.cancel();
      this.#timers.delete(key);
    }
  }

  /** Call this after `ended` if the try `isLate`. `onReleased` is called when its function ends, or after `lateTryMs`. */
  follow(ask: Ask, begun: StepTry, onReleased: () => void): void {
    const { clock, core } = this.#shared;
    const late = { ask, untilMs: clock.monotonicMs() + lateTryMs, onReleased };
    this.#late.set(begun, late);
    core.beginnings.lateTryBegan(ask.slot!);
    this.#timers.set(
      begun,
      clock.timer(lateTryMs, () => this.#release(late)),
    );
  }

  /** Call this when the processor has returned. Undefined if the run's end need not wait for a late try. */
  lateEnded(): Promise<void> | undefined {
    const { clock } = this.#shared;
    const awaited = (): LateTry[] => [...this.#late.values()].filter(({ onReleased }) => onReleased !== undefined);
    const last = awaited().at(-1);
    if (last === undefined) return undefined;
    return wokenWithin(clock, Math.max(0, last.untilMs - clock.monotonicMs()), (wake) => {
      this.#onLateEnded = () => void (awaited().length === 0 && wake());
    });
  }

  functionEnded(begun: StepTry): void {
    begun.isLate = false;
    const late = this.#late.get(begun);
    if (late === undefined) return;
    this.#late.delete(begun);
    this.ended(begun);
    this.#shared.core.beginnings.lateTryEnded(late.ask.slot!);
    this.#release(late);
    this.#onLateEnded?.();
  }

  #release(late: LateTry): void {
    this.#shared.plan();
    if (late.onReleased === undefined) return;
    late.onReleased();
    late.onReleased = undefined;
    this.#shared.core.beginnings.lateTryReleased(late.ask.slot!);
  }
}
