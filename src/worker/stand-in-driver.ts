import type { Attempt } from './attempts/attempt.js';
import { LeasePhase } from './lease-core.js';
import type { LeaseDriver } from './lease-driver.js';
import { handBackMs, WorkerDriver } from './worker-driver.js';

const confirmedMs = 2_000;

/**
 * The driver of a worker outside this process: an executor of XXL-JOB (adoption.ts), or an HTTP worker (proxy.ts).
 * `LeaseDriver` describes the methods that only pass an attempt on to its shard.
 */
export class StandInDriver extends WorkerDriver {
  /** Starts waiting runs if `mayStart` now allows it. */
  wake(): void {
    for (const driver of this.shards.all) driver.wake();
  }

  isLate(attempt: Attempt): boolean {
    return this.shards.of(attempt.shard).isLate(attempt);
  }

  giveBack(attempt: Attempt): void {
    this.shards.of(attempt.shard).giveBack(attempt);
  }

  /**
   * Resolves with true once this attempt's report is on disk, or with false after `limitMs` or when the worker stops.
   */
  async reportStored(attempt: Attempt, limitMs: number): Promise<boolean> {
    const isStored = (): boolean => attempt.phase === LeasePhase.FORGOTTEN;
    await this.shards.of(attempt.shard).waits.until(isStored, limitMs);
    return isStored();
  }

  // ---- for the option `adoption`

  /**
   * True while the attempt's session is valid. A process that was paused may have lost it to a standby, so check this
   * right before each request that starts or stops work.
   */
  holds(attempt: Attempt): boolean {
    return this.shards.of(attempt.shard).holds(attempt);
  }

  /**
   * Stops the worker, and leaves its begun attempts to the next process. Waits at most `handBackMs` for the last reports
   * and log lines.
   */
  async release(): Promise<void> {
    const drivers = this.shards.all;
    for (const driver of drivers) {
      driver.adopter!.isReleased = true;
      driver.session.drain();
      driver.leave();
      driver.abandon();
    }
    await Promise.all(drivers.map((driver) => driver.waits.until(() => driver.isIdle, handBackMs)));
    await this.stop();
  }

  // ---- for the option `succession`

  /** True if `shard` is an extra shard of the app, and not its home shard. */
  isExtra(shard: number): boolean {
    return this.shards.of(shard) !== this.shards.home;
  }

  /** Resolves when the attempts in these extra shards have been claimed too. */
  claimedIn(extra: readonly number[]): Promise<void> {
    const { shards } = this;
    return shards.home.waits.until(() => shards.areKnown && extra.every((shard) => shards.of(shard).isClaimed));
  }

  /** True if the owner has just answered a ping, which it doesn't do for a proxy that was replaced. */
  get isConfirmed(): boolean {
    return this.silentMs < confirmedMs;
  }

  /**
   * Like `release`, but holds the attempts while it waits up to `limitMs` for the last reports and log lines, because a
   * claim without them would start them again.
   */
  async passOn(limitMs: number): Promise<void> {
    const drivers = this.shards.all;
    for (const driver of drivers) driver.session.drain();
    const isSent = (driver: LeaseDriver): boolean => driver.core.unreportedCount === 0 && driver.logs.isEmpty;
    if (limitMs > 0) await Promise.all(drivers.map((driver) => driver.waits.until(() => isSent(driver), limitMs)));
    for (const driver of drivers) driver.leave();
    await this.stop();
  }
}
