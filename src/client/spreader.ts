import type { Clock } from '../runtime/clock.js';
import type { taskd } from '../wire/generated/messages.js';
import { submitTargets } from '../wire/methods.js';
import type { LogMark } from './log-mark.js';
import { type App, appFields, type Schedulers } from './schedulers.js';

/** How often the client refreshes an app's list of shards while it is submitting runs. */
const refreshMs = 2_000;
/** The list of shards expires after this time. Runs then go to the home shard. */
const validMs = 10_000;
/** For an app that isn't split, the client considers a refresh only once per this many submissions. */
const submitsMin = 16;
/**
 * A *series* of consecutive runs goes to one shard, to keep batches large. A series ends when it has lasted `seriesMs`
 * or has `seriesMax` runs.
 */
const seriesMs = 10;
const seriesMax = 256;

/** What the client knows about the shards of one app. */
class Spread {
  /** The app's location in each shard that takes new runs. Empty if the app isn't split. */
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

  /** Returns `app` with the shard for this run. The run must have no idempotency key and no artifact. */
  target(app: App, record: taskd.RunSubmit.$Properties): App {
    if (record.policy != null || record.runAtMs != null || record.delayMs) return app;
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
    // Ignore errors, because the home shard accepts every run. For example, older schedulers lack this method.
    const answer = await this.#schedulers.ask(app.shard, submitTargets, appFields(app), refreshMs).catch(() => {});
    if (answer === undefined || app.mark === undefined) return;
    const { shards, processors, offset, appendMs } = answer;
    // The mark identifies the record that split the app. If a restore removes that record, the mark makes submissions
    // to the extra shards fail. Otherwise those runs would be stored in shards that no worker serves.
    if (spread.mark?.offset !== offset) spread.mark = { ...app.mark, offset, appendMs, startId: undefined };
    const { mark } = spread;
    spread.targets = shards.length === 0 ? [] : [app, ...shards.map((shard) => ({ ...app, shard, mark }))];
    spread.processors = new Set(processors);
    spread.validUntilMs = nowMs + validMs;
    // Vary the starting shard, so that clients that start together don't all pick the same one.
    spread.series += Math.floor(nowMs);
  }
}
