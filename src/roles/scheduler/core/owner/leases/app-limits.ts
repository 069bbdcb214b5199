import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { Allowance } from '../../tables/apps/control.js';
import type { App } from '../../tables/apps/ready-queue.js';
import type { LogClock } from '../../tables/log/log-clock.js';
import type { SessionTable } from '../sessions/session-table.js';

const { RunState } = taskd;

/** Checks the limits of apps, with the leases that the owner has decided but not read back. */
export class AppLimits {
  readonly #clock: LogClock;
  readonly #sessions: SessionTable;
  readonly #allowance: Allowance;
  /** For this round of decisions: how high the app's other shards let `Fleet.leasing` rise. */
  readonly #leasingMax = new Map<App, number>();

  constructor(clock: LogClock, sessions: SessionTable, allowance: Allowance) {
    this.#clock = clock;
    this.#sessions = sessions;
    this.#allowance = allowance;
  }

  /** Call this before granting leases. */
  review(): void {
    if (this.#leasingMax.size > 0) this.#leasingMax.clear();
  }

  leasesOf({ id, counts }: App): number {
    return counts[RunState.RUNNING]! + counts[RunState.CANCELLING]! + this.#sessions.leasing(id);
  }

  /** How many more leases the app's other shards leave to this one. Infinite if it has none. */
  allowanceOf(app: App): number {
    const leasing = this.#sessions.leasing(app.id);
    let most = this.#leasingMax.get(app);
    if (most === undefined) this.#leasingMax.set(app, (most = leasing + this.#allowance(app.id)));
    return most - leasing;
  }

  /** True if the app's other shards left this one no lease in the last round of decisions. Changes nothing. */
  isLeftNothing(app: App): boolean {
    return (this.#leasingMax.get(app) ?? Number.POSITIVE_INFINITY) <= this.#sessions.leasing(app.id);
  }

  /** The limit that forbids another lease now. */
  reached(app: App): 'concurrency' | 'rate' | undefined {
    if (app.limits === undefined) return undefined;
    const { concurrency, rate } = app.limits;
    if (concurrency > 0 && this.leasesOf(app) >= concurrency) return 'concurrency';
    const isUsedUp =
      rate != null && app.window.room(rate as taskd.Rate, this.#clock.nowMs) <= this.#sessions.leasing(app.id);
    return isUsedUp ? 'rate' : undefined;
  }
}
