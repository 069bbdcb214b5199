/**
 * Splits an app over several shards, and merges the app back into its home shard.
 *
 * A shard's core accepts the runs of any app, so a split needs nothing but a list of the app's extra shards. The list
 * is stored in the topic taskd.apps. A crash can't leave a split or a merge half done, because each one writes a single
 * record and moves no existing runs.
 *
 * The owner of the app's home shard tells clients which shards accept their runs, and tells workers which shards to
 * open sessions with.
 */

import { ErrorCode, notReady, TaskdError } from '../../../base/errors.js';
import { appShardsMax } from '../../../base/limits.js';
import { Bit } from '../../../model/setting-origins.js';
import type { ServerCall } from '../../../net/rpc/service.js';
import type { taskd } from '../../../net/wire/generated/messages.js';
import type { RecordHeader } from '../../../storage/batch/record.js';
import type { AppDirectory } from '../apps/app-directory.js';
import type { BoundApp } from '../apps/app-table.js';
import { headersOf } from '../audit/authors.js';
import type { QueryService } from '../queries/query-service.js';
import type { ShardDriver } from '../shard/shard-driver.js';
import type { LoadMeter } from './load-meter.js';
import { hasSamePauses } from './shared-controls.js';

const none: readonly number[] = [];

/** A shard that could take runs of a split app. */
interface Candidate {
  readonly shard: number;
  /** The node id of the shard's owner. */
  readonly owner: string;
  /** Attempts per second, of all apps. */
  readonly load: number;
  /** True if the app has used this shard before. */
  readonly isUsed: boolean;
}

/** The settings with which a run may go to an extra shard. */
const spreadBits = Bit.attemptsMax | Bit.delaysMs | Bit.timeoutMs | Bit.priority | Bit.labels;

export class Splits {
  readonly #apps: AppDirectory;
  readonly #drivers: readonly ShardDriver[];
  readonly #meter: LoadMeter;
  readonly #queries: QueryService;

  constructor(apps: AppDirectory, drivers: readonly ShardDriver[], meter: LoadMeter, queries: QueryService) {
    this.#apps = apps;
    this.#drivers = drivers;
    this.#meter = meter;
    this.#queries = queries;
  }

  splitApp(
    driver: ShardDriver,
    { appId, groups, via }: taskd.SplitAppRequest,
    call: ServerCall<taskd.ISplitAppResponse>,
  ): void {
    call.peer.principal?.demand('manage', this.#apps.nameOf(appId));
    this.#queries.whenApplied(driver, undefined, call, () => {
      if (driver.isReadOnly) throw driver.notOwner();
      this.#setByHand(this.#appAt(driver, appId), groups, headersOf(call.peer, via)).then(
        (shards) => call.reply({ shards }),
        (error: unknown) => call.fail(error),
      );
    });
  }

  submitTargets(
    driver: ShardDriver,
    { appId }: taskd.SubmitTargetsRequest,
    call: ServerCall<taskd.ISubmitTargetsResponse>,
  ): void {
    this.#queries.checkMayView(appId, call.peer);
    this.#queries.whenApplied(driver, undefined, call, () => {
      call.reply(this.#targets(this.#appAt(driver, appId).appId));
    });
  }

  #appAt({ shard }: ShardDriver, appId: number): BoundApp {
    const app = this.#apps.withId(appId);
    if (app?.shard === shard) return app;
    throw new TaskdError(ErrorCode.NOT_FOUND, `shard ${shard} is not the home of app ${appId}: look the app up again`);
  }

  /**
   * Returns the extra shards that take new runs of the app, or still have unfinished runs of it. The app's workers need
   * a session with each of these shards.
   */
  activeShards(appId: number): readonly number[] {
    const split = this.#apps.splits.of(appId);
    if (split === undefined) return none;
    return split.used.filter((shard) => {
      const { views } = this.#drivers[shard]!.core;
      return split.open.includes(shard) || views.waitingRuns(appId) + views.leaseCount(appId) > 0;
    });
  }

  /** Returns the app's row in the list of apps, or undefined if the app is deleted. */
  listed(app: BoundApp): taskd.IAppInfo | undefined {
    const { open = none, used = none, byHand = false } = this.#apps.splits.of(app.appId) ?? {};
    const isDeletedIn = (shard: number): boolean | undefined =>
      this.#drivers[shard]?.core.views.app(app.appId)?.isDeleted;
    if (isDeletedIn(app.shard) && used.every((shard) => isDeletedIn(shard) !== false)) return undefined;
    const mergingShards = this.activeShards(app.appId).filter((shard) => !open.includes(shard));
    const paused = this.#drivers[app.shard]?.core.views.app(app.appId)?.pauses?.shown() ?? null;
    return { ...app, extraShards: [...open], mergingShards, byHand, paused };
  }

  /**
   * Returns the extra shards to which clients can submit the app's runs, and the processors for which that is allowed.
   * Call this only if this process owns the app's home shard.
   */
  #targets(appId: number): taskd.ISubmitTargetsResponse {
    const split = this.#apps.splits.of(appId);
    if (split === undefined || split.open.length === 0) return {};
    const home = this.#drivers[split.app.shard]!;
    const takesRuns = (extra: ShardDriver): boolean => isUsable(extra) && hasSamePauses(home, extra, appId);
    const shards = split.open.filter((shard) => takesRuns(this.#drivers[shard]!));
    return { shards, processors: this.spreadProcessors(split.app), offset: split.offset, appendMs: split.appendMs };
  }

  /**
   * Returns the processors whose runs are allowed in extra shards. A processor qualifies if it has at least one worker.
   * Its task must give it no setting that would send a submit to the home shard. The
   * list is empty if the app has limits (see shared-limits.ts). Call this only if this process owns the app's home shard.
   */
  spreadProcessors({ appId, shard }: BoundApp): string[] {
    const { core, sessions } = this.#drivers[shard]!;
    if (core.views.app(appId)?.limits !== undefined) return [];
    const served = new Set<string>();
    for (const { sessionId, processors } of core.views.stats(appId).workers) {
      const session = sessions.find(sessionId);
      if (session === undefined || session.isDraining) continue;
      for (const processor of processors) served.add(processor);
    }
    return [...served].filter((processor) => ((core.tasks.find(appId, processor)?.bits ?? 0) & ~spreadBits) === 0);
  }

  /** The shards that could take runs of the app now. */
  candidates(appId: number): Candidate[] {
    const used = this.#apps.splits.of(appId)?.used ?? none;
    return this.#drivers.filter(isUsable).map(({ shard, core }) => ({
      shard,
      owner: core.owner!.owner,
      load: this.#meter.loadOf(shard),
      isUsed: used.includes(shard),
    }));
  }

  /**
   * Handles `SplitAppRequest`. `groups` is the requested number of shards, including the home shard. If `groups` is 0,
   * merges the app and re-enables automatic splitting. Resolves with the shards that take new runs, home shard first.
   */
  async #setByHand(app: BoundApp, groups: number, author: readonly RecordHeader[]): Promise<number[]> {
    const { core } = this.#drivers[app.shard]!;
    const most = Math.min(appShardsMax, this.#drivers.length);
    if (groups > most) {
      throw new TaskdError(ErrorCode.INVALID, `groups is ${groups}: this cluster allows at most ${most}`);
    }
    if (groups > 1 && core.views.app(app.appId)?.limits !== undefined) {
      const text = `the app "${app.name}" has limits, which keep its runs in one shard: remove the limits first`;
      throw new TaskdError(ErrorCode.CONFLICT, text);
    }
    const before = this.#apps.splits.of(app.appId);
    if (before === undefined && groups === 0) return [app.shard];
    const shards = [app.shard, ...(before?.open ?? none)].slice(0, Math.max(1, groups));
    const candidates = this.candidates(app.appId);
    while (shards.length < groups) {
      const next = nextShard(candidates, shards);
      if (next === undefined) throw tryAgain(`only ${shards.length} shards are in service`);
      shards.push(next.shard);
    }
    const change = { appId: app.appId, replaces: before?.offset ?? 0, shards: shards.slice(1), byHand: groups > 0 };
    if (!(await this.#apps.split(change, author)))
      throw tryAgain("another request changed the app's shards at the same time");
    return shards;
  }
}

/** True if the shard can take runs of a split app. */
function isUsable({ isCurrent, isDamaged, core }: ShardDriver): boolean {
  return isCurrent && !isDamaged && core.owner !== undefined;
}

function tryAgain(cause: string): TaskdError {
  return notReady(`${cause}: try again`, 200);
}

/** The attempts per second in all shards of `owner`. */
export function ownerLoad(owner: string, shards: readonly Candidate[]): number {
  return shards.reduce((sum, shard) => sum + (shard.owner === owner ? shard.load : 0), 0);
}

/**
 * Chooses one more shard for an app. `taken` lists the app's current shards. Returns undefined if all are taken.
 *
 * Compares the shards by these criteria, in order. A later criterion only breaks ties:
 * 1. The shard's owner has the fewest of the app's shards.
 * 2. The shard's owner has the lowest load.
 * 3. The app has used the shard before.
 * 4. The shard has the lowest load.
 */
export function nextShard(shards: readonly Candidate[], taken: readonly number[]): Candidate | undefined {
  const takenBy = shards.filter(({ shard }) => taken.includes(shard)).map(({ owner }) => owner);
  const owners = new Map(
    [...new Set(shards.map(({ owner }) => owner))].map((owner) => [
      owner,
      { count: takenBy.filter((each) => each === owner).length, load: ownerLoad(owner, shards) },
    ]),
  );
  return shards
    .filter(({ shard }) => !taken.includes(shard))
    .sort((a, b) => {
      const [ofA, ofB] = [owners.get(a.owner)!, owners.get(b.owner)!];
      return ofA.count - ofB.count || ofA.load - ofB.load || Number(b.isUsed) - Number(a.isUsed) || a.load - b.load;
    })[0];
}
