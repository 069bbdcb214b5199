/**
 * Carries an app's pauses from its home shard to its extra shards, and tells clients when a pause or a limit holds.
 *
 * The owner of an extra shard copies the pauses into that shard's log: at once if a client asks, and otherwise within
 * `checkMs`. So a pause or a resume is completed even if its client dies. A shard that joins a paused app gets no runs
 * until it has the copy: see `Splits.submitTargets`.
 */

import { ErrorCode, TaskdError } from '../../../base/errors.js';
import type { ServerCall } from '../../../net/rpc/service.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { aligned, type Clock, type Timer } from '../../../runtime/clock.js';
import { BatchClass } from '../../../storage/batch/header.js';
import type { AppDirectory } from '../apps/app-directory.js';
import { checkAccepted, type QueryService } from '../queries/query-service.js';
import type { ShardDriver } from '../shard/shard-driver.js';
import type { SharedLimits } from './shared-limits.js';

const checkMs = 1_000;
const workersMax = 10;
const processorsMax = 1_000;

export class SharedControls {
  readonly #clock: Clock;
  readonly #apps: AppDirectory;
  readonly #drivers: readonly ShardDriver[];
  readonly #queries: QueryService;
  readonly #limits: SharedLimits;
  /** The copies that are being written, as `shard/appId`. */
  readonly #copying = new Set<string>();
  #timer: Timer | undefined;

  constructor(
    clock: Clock,
    apps: AppDirectory,
    drivers: readonly ShardDriver[],
    queries: QueryService,
    limits: SharedLimits,
  ) {
    this.#limits = limits;
    this.#clock = clock;
    this.#apps = apps;
    this.#drivers = drivers;
    this.#queries = queries;
  }

  start(): void {
    this.#timer = this.#clock.timer(aligned(this.#clock, checkMs), () => {
      this.start();
      for (const { app, used } of this.#apps.splits.all()) {
        const home = this.#drivers[app.shard]!;
        for (const shard of used) {
          const extra = this.#drivers[shard]!;
          if (!hasSamePauses(home, extra, app.appId)) this.#copy(home, extra, app.appId);
        }
      }
    });
  }

  stop(): void {
    this.#timer?.cancel();
  }

  check(
    driver: ShardDriver,
    { appId, offset, workerId, limits, job, budget }: taskd.CheckPauseRequest,
    call: ServerCall<taskd.ICheckPauseResponse>,
  ): void {
    this.#queries.checkMayView(appId, call.peer);
    const app = this.#apps.withId(appId);
    if (app === undefined) throw new TaskdError(ErrorCode.NOT_FOUND, `there is no app ${appId}: look the app up again`);
    const home = this.#drivers[app.shard]!;
    this.#queries.whenApplied(driver, driver === home ? offset : undefined, call, () => {
      const { views } = driver.core;
      const pauses = views.app(appId)?.pauses;
      if (driver === home) checkAccepted(driver, offset);
      const isApplied =
        driver === home ||
        (limits ? this.#hasLimits(home, driver, appId, offset) : this.#hasPauses(home, driver, appId, offset));
      const { mayStart, mayStep } = views.unconfirmed({ appId, workerId, limits, job, budget });
      call.reply({
        isApplied,
        unconfirmed: mayStart.slice(0, workersMax),
        unheld: mayStep.slice(0, workersMax),
        paused: pauses?.shown() ?? null,
        processors: views.processors(appId).slice(0, processorsMax),
        extraShards: this.#apps.extraShards(appId),
      });
    });
  }

  /** True if the extra shard has the home shard's pauses from `offset` on. Otherwise starts to copy them. */
  #hasPauses(home: ShardDriver, extra: ShardDriver, appId: number, offset: number): boolean {
    // An equal copy isn't enough: an older one that differs may still be on its way to the log.
    if ((extra.core.views.app(appId)?.pauses?.homeEnd ?? 0) > offset) return true;
    if (home.core.nextOffset > offset) this.#copy(home, extra, appId);
    return false;
  }

  /** The same for limits. */
  #hasLimits(home: ShardDriver, extra: ShardDriver, appId: number, offset: number): boolean {
    if (!this.#apps.extraShards(appId).includes(extra.shard)) return true;
    return !home.isLoading && home.core.nextOffset > offset && this.#limits.hasCopy(home, extra.shard, appId);
  }

  #copy(home: ShardDriver, extra: ShardDriver, appId: number): void {
    const key = `${extra.shard}/${appId}`;
    const homeEnd = home.core.nextOffset;
    const pauses = home.core.views.app(appId)?.pauses;
    if (extra.state !== 'active' || this.#copying.has(key)) return;
    // Half of a checkpoint has the offset without the pauses, so its copy would resume the app.
    if (home.isLoading || homeEnd < (extra.core.views.app(appId)?.pauses?.homeEnd ?? 0)) return;
    if (!this.#apps.extraShards(appId).includes(extra.shard)) return;
    this.#copying.add(key);
    const state = { ...pauses?.saved(), homeEnd };
    const value = taskd.PauseCopy.encode({ epoch: extra.core.epoch, appId, state }).finish();
    // Whether or not the write succeeds, a later check compares the shards again.
    const done = (): unknown => this.#copying.delete(key);
    extra.log
      .append([{ type: taskd.RecordType.PAUSE_COPY, value }], BatchClass.OWNER, [extra.log, home.log])
      .then(done, done);
  }
}

/** True if the extra shard has a copy of the app's current pauses, as far as this process has read the two logs. */
export function hasSamePauses(home: ShardDriver, extra: ShardDriver, appId: number): boolean {
  const versionIn = ({ core }: ShardDriver): number => core.views.app(appId)?.pauses?.version ?? 0;
  return versionIn(home) === versionIn(extra);
}
