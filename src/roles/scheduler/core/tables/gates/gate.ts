import type { taskd } from '../../../../../net/wire/generated/messages.js';
import { SmallMap } from '../../containers/small-map.js';
import { keyHash } from '../../formats/key-hash.js';
import { RateWindow } from '../log/rate-window.js';
import { RunList } from '../runs/run-list.js';
import type { Limits } from '../tasks/applied-limits.js';
import type { Loans } from './loans.js';
import type { RateLine } from './rate-lines.js';

const none: readonly never[] = [];

export const haveSameLimits = (a: Limits, b: Limits): boolean =>
  a.concurrency === b.concurrency && a.rate?.count === b.rate?.count && a.rate?.perMs === b.rate?.perMs;

/** The permits, the recent starts and the waiting runs of one key or job. See gates.ts. */
export class Gate {
  name: string;
  /** The app and key for which `Gates.#recent` may return this gate. `appId` is -1 if it must not. */
  appId = -1;
  key = '';
  readonly waiting: RunList = new RunList();
  /** See rate-lines.ts. */
  rateLines: readonly RateLine[] = none;
  /** The processor of all runs that have waited here. '' once they have differed, and undefined before the first. */
  processor: string | undefined;
  /** Undefined while no run here has a lender. */
  loans: Loans | undefined;
  /** The recent starts, in one window for each period. */
  windows: readonly RateWindow[] = none;
  /** The runs that got a permit and still wait for their lease, grouped by their limits. */
  admitted: readonly { readonly limits: Limits; readonly rows: SmallMap<number> }[] = none;
  /** Number of runs that hold a permit. */
  permits = 0;
  /** Number of permit holders that are leased. */
  leased = 0;
  /** Number of permit holders that rest. */
  resting = 0;
  /** The rows of the permit holders that are leased, each by itself. */
  leasedRows: SmallMap<number> | undefined;
  /** These two are the answers of `Gates.blockingRows`. */
  underway: Pick<SmallMap<number>, 'values'> | undefined;
  holders: Pick<SmallMap<number>, 'values'> | undefined;
  /** True if the first waiting run waits only because of `admitsMax`. */
  isBehind = false;
  /** The run that got a permit last, or 0 if that run is leased or has lost its permit. */
  newest = 0;
  /** The runs that have kept their permits while they waited for their tenants' budgets, because no other run wanted one. */
  spare: SmallMap<number> | undefined;
  #hash: string | undefined;

  constructor(name: string) {
    this.name = name;
  }

  /** Call this only while a run uses the gate, because its name is then in plain text. */
  get hash(): string {
    return (this.#hash ??= keyHash(this.name));
  }

  addAdmitted(row: number, limits: Limits): void {
    let group = this.admitted.find((each) => haveSameLimits(each.limits, limits));
    if (group === undefined) {
      group = { limits, rows: new SmallMap<number>() };
      this.admitted = this.admitted.concat(group);
    }
    group.rows.set(row, row);
    this.newest = row;
  }

  removeAdmitted(row: number): void {
    if (this.newest === row) this.newest = 0;
    this.spare?.delete(row);
    for (const { rows } of this.admitted) {
      if (rows.delete(row) && rows.size === 0) this.admitted = this.admitted.filter((each) => each.rows !== rows);
    }
  }

  admittedRows(): number[] {
    return this.admitted.flatMap(({ rows }) => [...rows.values()]);
  }

  windowOf({ perMs }: taskd.Rate): RateWindow | undefined {
    return this.windows.find((each) => each.perMs === perMs);
  }

  countStart(rate: taskd.Rate, atMs: number): void {
    const window = this.windowOf(rate) ?? new RateWindow();
    if (window.perMs === 0)
      this.windows = this.windows.filter((each) => each.waitMs(atMs) !== undefined).concat(window);
    window.add(rate, atMs);
  }

  /** The number of places that are taken. */
  get places(): number {
    return this.permits - (this.loans?.lent ?? 0);
  }

  /** The number of runs in `waiting` and in the rate lines. */
  get waitingCount(): number {
    return this.rateLines.reduce((sum, { size }) => sum + size, this.waiting.size);
  }

  rateLineOf(processor: string): RateLine | undefined {
    return this.rateLines.length === 0 ? undefined : this.rateLines.find((each) => each.processor === processor);
  }

  /** The number of starts that count for a rate with this period. */
  startsWithin(perMs: number, nowMs: number): number {
    let count = 0;
    for (const window of this.windows) count += window.countWithin(perMs, nowMs);
    return count;
  }

  /** The number of runs that hold a permit but have no lease yet. They count for rates, unless they have none. */
  get starting(): number {
    let count = this.permits - this.leased - this.resting;
    for (const { limits, rows } of this.admitted) if (limits.rate == null) count -= rows.size;
    return count;
  }

  /** Time until fewer starts count for this period. Infinite if none does. */
  waitMs(nowMs: number, perMs: number = Number.POSITIVE_INFINITY): number {
    return this.windows.reduce((ms, each) => Math.min(ms, each.waitMs(nowMs, perMs) ?? ms), Number.POSITIVE_INFINITY);
  }
}
