/**
 * Counts runs and attempts by app and processor. Replay fills the tallies in every scheduler, but never reads them, and
 * no checkpoint has them. Attempts count at the append time of their end, so an old log adds nothing recent.
 *
 * The ready queues of one app and processor share a `Tally`. So a run that gets another processor's queue needs
 * `ReadyQueues.move`.
 */
import { hourMs, minuteMs } from '../../../../../base/typed-numbers.js';
import { bucketCount, bucketOf } from '../../../../../model/processor-figures.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';

/** The window is the current minute, and this many before it. */
const windowMinutes = 5;
const minuteSlots = windowMinutes + 1;
/** Maximum numbers of processors with an `Activity`, which takes 7 KB. */
const measuredInAppMax = 500;
const measuredInShardMax = 2_000;
const failedRunsMax = 10;

/** The layout of a minute's slot. The slot of an hour has only durations. */
const succeededAt = 0;
const failedAt = 1;
const waitsAt = 2;
const durationsAt = waitsAt + bucketCount;

/** A ring of slots with counters, each for one period of time. */
class Periods {
  readonly counts: Uint32Array;
  readonly #periodMs: number;
  readonly #width: number;
  /** The number of each slot's period since 1970. */
  readonly #periods: number[];

  constructor(periodMs: number, slots: number, width: number) {
    this.counts = new Uint32Array(slots * width);
    this.#periodMs = periodMs;
    this.#width = width;
    this.#periods = new Array<number>(slots).fill(-1);
  }

  /** Returns where the slot for this time begins in `counts`. Clears it if it held another period. */
  slotFor(timeMs: number): number {
    const period = Math.floor(timeMs / this.#periodMs);
    const slot = period % this.#periods.length;
    const start = slot * this.#width;
    if (this.#periods[slot] !== period) {
      this.#periods[slot] = period;
      this.counts.fill(0, start, start + this.#width);
    }
    return start;
  }

  /** Adds up `length` counters of the slots that are still current. */
  sums(at: number, length: number, nowMs: number): number[] {
    const sums = new Array<number>(length).fill(0);
    const now = Math.floor(nowMs / this.#periodMs);
    this.#periods.forEach((period, slot) => {
      // The log's clock may be a little ahead of `nowMs`.
      if (period <= now - this.#periods.length || period > now + 1) return;
      for (let i = 0; i < length; i++) sums[i]! += this.counts[slot * this.#width + at + i]!;
    });
    return sums;
  }
}

/** The recent attempts of a processor. Counting a success allocates nothing. */
class Activity {
  readonly #minutes = new Periods(minuteMs, minuteSlots, durationsAt + bucketCount);
  readonly #hours = new Periods(hourMs, 2, bucketCount);
  /** When something was last counted. */
  lastMs = 0;
  failuresInRow = 0;
  successesInRow = 0;
  /** The length of the series of failures that the last successes have ended. */
  failuresBefore = 0;
  /** The ids of the runs that have failed last, oldest first. */
  readonly failedRuns: number[] = [];
  /** The latest failure: its run or -1, and the offset and append time of its record. */
  failedRun = -1;
  failedAt = -1;
  failedMs = 0;

  /** `durationMs` is -1 for the try of a step. */
  succeeded(durationMs: number, appendMs: number): void {
    this.#add(succeededAt, appendMs);
    if (this.successesInRow++ === 0) this.failuresBefore = this.failuresInRow;
    this.failuresInRow = 0;
    if (durationMs < 0) return;
    const bucket = bucketOf(durationMs);
    this.#add(durationsAt + bucket, appendMs);
    this.#hours.counts[this.#hours.slotFor(appendMs) + bucket]!++;
  }

  failed(run: number, offset: number, appendMs: number): void {
    this.#add(failedAt, appendMs);
    this.failuresInRow++;
    this.successesInRow = 0;
    if (!this.failedRuns.includes(run) && this.failedRuns.push(run) > failedRunsMax) this.failedRuns.shift();
    this.failedRun = run;
    this.failedAt = offset;
    this.failedMs = appendMs;
  }

  /** Call this once for each ended attempt. */
  waited(ms: number, appendMs: number): void {
    this.#add(waitsAt + bucketOf(ms), appendMs);
  }

  outcomes(nowMs: number): { succeeded: number; failed: number } {
    const sums = this.#minutes.sums(0, waitsAt, nowMs);
    return { succeeded: sums[succeededAt]!, failed: sums[failedAt]! };
  }

  histograms(nowMs: number): Pick<taskd.ProcessorView, 'waits' | 'durations' | 'earlierDurations'> {
    const durations = this.#minutes.sums(durationsAt, bucketCount, nowMs);
    const earlier = this.#hours.sums(0, bucketCount, nowMs).map((count, i) => Math.max(0, count - durations[i]!));
    return {
      waits: trimmed(this.#minutes.sums(waitsAt, bucketCount, nowMs)),
      durations: trimmed(durations),
      earlierDurations: trimmed(earlier),
    };
  }

  #add(at: number, appendMs: number): void {
    this.#minutes.counts[this.#minutes.slotFor(appendMs) + at]!++;
    this.lastMs = appendMs;
  }
}

const trimmed = (counts: number[]): number[] => counts.slice(0, counts.findLastIndex((count) => count > 0) + 1);

/** What the ready queues of one app and processor share. It exists as long as one of them does. */
export class Tally {
  readonly appId: number;
  readonly name: string;
  /** As `App.counts`. */
  readonly counts: Float64Array = new Float64Array(taskd.RunState.REFUSED + 1);
  /** Number of detached leases. */
  detached = 0;
  queues = 0;
  /** Undefined before the first attempt, and if too many other processors are active. */
  activity: Activity | undefined;

  constructor(appId: number, name: string) {
    this.appId = appId;
    this.name = name;
  }
}

const noTallies: ReadonlyMap<string, Tally> = new Map();

/** The tallies of a shard. */
export class Tallies {
  /** Those with an `activity`. */
  readonly measured: Set<Tally> = new Set<Tally>();
  /** The time of the checkpoint from which the shard was loaded, or 0. Earlier attempts are unknown. */
  sinceMs = 0;
  readonly #apps = new Map<number, { readonly byName: Map<string, Tally>; measured: number }>();
  #sweptMs = 0;

  of(appId: number): ReadonlyMap<string, Tally> {
    return this.#apps.get(appId)?.byName ?? noTallies;
  }

  /** Call this for each new queue, and `release` when the queue is gone. */
  retain(appId: number, name: string): Tally {
    let app = this.#apps.get(appId);
    if (app === undefined) this.#apps.set(appId, (app = { byName: new Map(), measured: 0 }));
    let tally = app.byName.get(name);
    if (tally === undefined) app.byName.set(name, (tally = new Tally(appId, name)));
    tally.queues++;
    return tally;
  }

  release(tally: Tally): void {
    if (--tally.queues > 0) return;
    this.#stopMeasuring(tally);
    const { byName } = this.#apps.get(tally.appId)!;
    byName.delete(tally.name);
    if (byName.size === 0) this.#apps.delete(tally.appId);
  }

  /** Returns the activity in which to count, or undefined if there is no room for another one. */
  measure(tally: Tally, appendMs: number): Activity | undefined {
    if (tally.activity !== undefined) return tally.activity;
    const app = this.#apps.get(tally.appId)!;
    if (!this.#hasRoom(app.measured)) this.#sweep(appendMs);
    if (!this.#hasRoom(app.measured)) return undefined;
    app.measured++;
    this.measured.add(tally);
    return (tally.activity = new Activity());
  }

  /** How much time the activities cover of an app that was created at `createdMs`. At least a second. */
  windowMs(nowMs: number, createdMs: number): number {
    const fromMs = Math.max((Math.floor(nowMs / minuteMs) - windowMinutes) * minuteMs, this.sinceMs, createdMs);
    return Math.max(1_000, Math.round(nowMs - fromMs));
  }

  #hasRoom(inApp: number): boolean {
    return inApp < measuredInAppMax && this.measured.size < measuredInShardMax;
  }

  /** Drops the activities that have nothing in the window. Does so at most once a minute. */
  #sweep(nowMs: number): void {
    if (Math.abs(nowMs - this.#sweptMs) < minuteMs) return;
    this.#sweptMs = nowMs;
    for (const tally of this.measured) {
      if (Math.abs(nowMs - tally.activity!.lastMs) > minuteSlots * minuteMs) this.#stopMeasuring(tally);
    }
  }

  #stopMeasuring(tally: Tally): void {
    if (this.measured.delete(tally)) this.#apps.get(tally.appId)!.measured--;
    tally.activity = undefined;
  }
}
