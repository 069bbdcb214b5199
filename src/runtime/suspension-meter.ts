import type { Clock } from './clock.js';
import { JumpDetector } from './jump-detector.js';

/** Shorter suspensions are ignored, because some systems give the uptime in whole seconds. */
const suspensionMsMin = 2_000;

/**
 * Measures the time that the monotonic clock has missed while the host was suspended. After a suspension, both the wall
 * clock and the host's uptime are ahead of it. One of them alone proves nothing: the wall clock can be set, and a
 * container's uptime may be emulated. Reading the uptime opens a file, so this happens only after the wall clock jumps.
 *
 * On Linux, Node.js uses CLOCK_MONOTONIC, which stops, and /proc/uptime, which doesn't. Where the monotonic clock keeps
 * counting, as on macOS and Windows, nothing is missed, and the result stays 0.
 */
export class SuspensionMeter {
  readonly #clock: Pick<Clock, 'wallMs' | 'monotonicMs'>;
  readonly #uptimeMs: () => number;
  readonly #wallJumps: JumpDetector;
  readonly #uptimeJumps: JumpDetector;
  #checkedWallMs: number;
  #totalMs = 0;

  /** `uptimeMs` returns NaN if the uptime is unknown. */
  constructor(clock: Pick<Clock, 'wallMs' | 'monotonicMs'>, uptimeMs: () => number) {
    this.#clock = clock;
    this.#uptimeMs = uptimeMs;
    this.#checkedWallMs = clock.wallMs();
    this.#wallJumps = new JumpDetector(this.#checkedWallMs, clock.monotonicMs());
    this.#uptimeJumps = new JumpDetector(uptimeMs(), clock.monotonicMs());
  }

  totalMs(): number {
    const wallMs = this.#clock.wallMs();
    if (Math.abs(wallMs - this.#checkedWallMs) < suspensionMsMin) return this.#totalMs;
    this.#checkedWallMs = wallMs;
    const monoMs = this.#clock.monotonicMs();
    const jumpMs = this.#wallJumps.observe(wallMs, monoMs);
    if (Math.abs(jumpMs) < suspensionMsMin) return this.#totalMs;
    const missedMs = Math.min(jumpMs, this.#uptimeJumps.observe(this.#uptimeMs(), monoMs));
    if (missedMs >= suspensionMsMin) this.#totalMs += Math.floor(missedMs);
    return this.#totalMs;
  }
}
