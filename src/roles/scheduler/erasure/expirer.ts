/**
 * Retention uses the stages of an erasure (see core/tables/ended/erasures.ts). The owner lists the expired runs in a
 * RunsExpired, and replay erases and forgets them. core/derived/expiry.ts says which results must stay longer. The
 * history applies the retention to its own copies.
 *
 * What others need of an expired run is stored with them, so it needs no cleanup of its own. Descendants have the ids
 * of the runs above them, and an idempotency key has its run's final state.
 */
import { taskd } from '../../../net/wire/generated/messages.js';
import { aligned, type Clock, type Timer } from '../../../runtime/clock.js';
import { BatchClass } from '../../../storage/batch/header.js';
import type { NewRecord } from '../../../storage/batch/record.js';
import type { AppDirectory } from '../apps/app-directory.js';
import type { ExpiryQuery } from '../core/derived/expiry.js';
import { inParts } from '../core/formats/section.js';
import type { App } from '../core/tables/apps/ready-queue.js';
import { unrelayedMax } from '../core/tables/ended/erasures.js';
import type { HistoryWriter } from '../history/history-writer.js';
import type { ShardDriver } from '../shard/shard-driver.js';

const passMs = 20_000;
/** Replaying a record looks through all of its app's keys and parts, so a record has many runs. */
const recordRunsMax = 20_000;

type History = Pick<HistoryWriter, 'writtenBefore'>;

/**
 * Makes the owned shards drop the runs whose retention is over. Every scheduler follows all shards, so the owner of an extra
 * shard reads the retention from the app's home shard, and needs no copy.
 */
export class Expirer {
  readonly #clock: Clock;
  readonly #apps: AppDirectory;
  readonly #drivers: readonly ShardDriver[];
  readonly #history: History | undefined;
  readonly #writing = new Set<ShardDriver>();
  #timer: Timer | undefined;

  /** `history` is undefined if the history is turned off. */
  constructor(clock: Clock, apps: AppDirectory, drivers: readonly ShardDriver[], history: History | undefined) {
    this.#clock = clock;
    this.#apps = apps;
    this.#drivers = drivers;
    this.#history = history;
  }

  start(): void {
    this.#timer = this.#clock.timer(aligned(this.#clock, passMs), () => {
      this.start();
      for (const driver of this.#drivers) {
        if (this.#writing.has(driver)) continue;
        this.#writing.add(driver);
        // If this fails, the next pass tries again.
        const done = (): unknown => this.#writing.delete(driver);
        this.pass(driver, { isForWipe: false }).then(done, done);
      }
    });
  }

  stop(): void {
    this.#timer?.cancel();
  }

  /** Writes the RunsExpired records that are due. Resolves with the offset of the last one, if there is any. */
  async pass(driver: ShardDriver, { isForWipe }: { readonly isForWipe: boolean }): Promise<number | undefined> {
    let last: number | undefined;
    for (const record of this.#due(driver, isForWipe)) [last] = await driver.log.append([record], BatchClass.OWNER);
    return last;
  }

  #due(driver: ShardDriver, isForWipe: boolean): NewRecord[] {
    const { core, shard } = driver;
    const { epoch, erasures, views } = core;
    if (driver.state !== 'active') return [];
    const retentions = this.#retentionsIn(driver);
    // Leave room for clients' erasures while the relay is stuck.
    if (retentions.size === 0 || erasures.unrelayed.length > unrelayedMax / 2) return [];
    // Any shard may have raised a retention, or may have a job that needs a result.
    if (!this.#drivers.every(({ isCurrent, isDamaged }) => isCurrent || isDamaged)) return [];
    const inputs = new Set(this.#drivers.flatMap((each) => each.core.checkpoints.inputsFrom(shard)));
    const query: ExpiryQuery = {
      retentionOf: (appId) => retentions.get(appId),
      // Each of the two clocks can be ahead, which would drop runs early.
      nowMs: Math.min(views.logTimeMs(this.#clock.monotonicMs()), this.#clock.wallMs()),
      // A low disk takes no history, so waiting for the history would never end.
      endedBefore: (driver.log.pressure?.wasLow ? undefined : this.#history?.writtenBefore(driver)) ?? core.nextOffset,
      isInput: (job, cause, { isLatest }) =>
        inputs.has(cause) || (isLatest && this.#drivers.some((each) => each.core.views.hasDownstream(job))),
    };
    const expired = views.expiredRuns(query);
    return [...retentions.keys()].flatMap((appId) => {
      const parts = [...inParts(expired.get(appId) ?? [], recordRunsMax)];
      // A busy shard forgets runs before they expire. Their records must be swept too, and an empty list asks for that.
      // It is slow to replay, so one for each sweep is enough.
      if (views.app(appId)!.hasForgotten && (isForWipe || !erasures.needsSweep)) parts.push([]);
      const audited = [...inParts(views.auditedRuns(appId, query), recordRunsMax)];
      return [...parts.map((runs) => ({ runs })), ...audited.map((audited) => ({ audited }))].map((ids) => ({
        type: taskd.RecordType.RUNS_EXPIRED,
        value: taskd.RunsExpired.encode({ epoch, appId, ...ids }).finish(),
      }));
    });
  }

  /** The retentions of the apps that the shard knows, by their ids. */
  #retentionsIn({ core }: ShardDriver): Map<number, NonNullable<App['retention']>> {
    const found = new Map<number, NonNullable<App['retention']>>();
    for (const appId of core.views.appIds()) {
      const home = this.#drivers[this.#apps.withId(appId)?.shard ?? -1];
      const retention = home?.isCurrent ? home.core.views.app(appId)?.retention : undefined;
      if (retention !== undefined) found.set(appId, retention);
    }
    return found;
  }
}
