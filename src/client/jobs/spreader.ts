import { Deadline } from '../../link/deadline.js';
import type { LogMark } from '../../link/log-mark.js';
import { type App, appFields, type Schedulers } from '../../link/schedulers.js';
import { hasOnlyLabels } from '../../model/labels.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { submitTargets } from '../../net/wire/methods.js';
import type { Clock } from '../../runtime/clock.js';

/** How often the client refreshes an app's list of shards while it is submitting runs. */
const refreshMs = 2_000;
/** The list of shards expires this long after it was requested. Runs then go to the home shard. */
const validMs = 10_000;
/**
 * While an app isn't known to be split, most submissions don't check whether its list of shards needs a refresh. Only
 * one in this many does.
 */
const submitsMin = 16;
/**
 * Maximum duration of a *series*: consecutive runs that all go to the same shard. Sending runs in series keeps batches
 * large.
 */
const seriesMs = 10;
/** Maximum number of runs in a series. */
const seriesMax = 256;

/** What the client knows about the shards of one app. */
class Spread {
  /**
   * One `App` object for each shard that accepts new runs of the app, home shard first. Empty if the app isn't split.
   */
  targets: readonly App[] = [];
  processors: ReadonlySet<string> = new Set<string>();
  mark: LogMark | undefined;
  askedMs: number = Number.NEGATIVE_INFINITY;
  validUntilMs = 0;
  submits = 0;
  series = 0;
  seriesLeft = 0;
  seriesEndMs = 0;
}

/** Chooses the shard for each run of a split app. A submission never waits for the list of shards. */
export class Spreader {
  readonly #clock: Clock;
  readonly #schedulers: Schedulers;
  readonly #spreads = new WeakMap<App, Spread>();

  constructor(clock: Clock, schedulers: Schedulers) {
    this.#clock = clock;
    this.#schedulers = schedulers;
  }

  /**
   * Chooses the shard for a run. Returns `app` itself for the home shard, or a copy of `app` that names an extra shard.
   * Call this only for runs that have no idempotency key, no debounce key and no artifact.
   */
  target(app: App, record: taskd.RunSubmit.$Properties): App {
    if (!hasOnlyLabels(record.policy) || record.runAtMs != null || record.delayMs) return app;
    let spread = this.#spreads.get(app);
    if (spread === undefined) this.#spreads.set(app, (spread = new Spread()));
    const { targets } = spread;
    if (targets.length === 0 && ++spread.submits % submitsMin !== 0) return app;
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - spread.askedMs >= refreshMs) void this.#refresh(app, spread, nowMs);
    if (targets.length === 0 || nowMs > spread.validUntilMs || !spread.processors.has(record.processor!)) return app;
    if (--spread.seriesLeft <= 0 || nowMs >= spread.seriesEndMs) {
      spread.series++;
      spread.seriesLeft = seriesMax;
      spread.seriesEndMs = nowMs + seriesMs;
    }
    return targets[spread.series % targets.length]!;
  }

  async #refresh(app: App, spread: Spread, nowMs: number): Promise<void> {
    spread.askedMs = nowMs;
    // Ignore errors, because every run can go to the home shard instead.
    const answer = await this.#askTargets(app, spread).catch(() => {});
    if (answer === undefined || app.mark === undefined) return;
    const { shards, processors, offset, appendMs } = answer;
    // Give the extra shards a mark (see log-mark.ts) for the record that split the app. If the log is restored from an
    // older copy, that record can be lost, and no worker serves the extra shards any more. The check of the mark then
    // fails, so submissions to those shards fail too. Without the mark, the runs would be stored but never executed.
    if (spread.mark?.offset !== offset) spread.mark = { ...app.mark, offset, appendMs, startId: undefined };
    const { mark } = spread;
    spread.targets = shards.length === 0 ? [] : [app, ...shards.map((shard) => ({ ...app, shard, mark }))];
    spread.processors = new Set(processors);
    spread.validUntilMs = nowMs + validMs;
    // Vary the starting shard, so that clients that start together don't all pick the same one.
    spread.series += Math.floor(nowMs);
  }

  /** Also looks up each shard that is new to `spread`, because it may get the newest rules later than the home shard. */
  async #askTargets(app: App, spread: Spread): Promise<taskd.SubmitTargetsResponse> {
    const deadline = new Deadline(this.#clock, refreshMs);
    const answer = await this.#schedulers.ask(app.shard, submitTargets, appFields(app), deadline);
    const added = answer.shards.filter((shard) => !spread.targets.some((target) => target.shard === shard));
    await Promise.all(added.map((shard) => this.#schedulers.locateIn(app.name, shard, { verb: 'submit', deadline })));
    return answer;
  }
}
