import { nameLengthMax } from '../../../base/limits.js';
import { eachOf, type Sliced } from '../../../base/sliced.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { BatchClass } from '../../../storage/batch/header.js';
import type { NewRecord, StoredRecord } from '../../../storage/batch/record.js';
import type { Shard } from '../../../storage/state-machine/shard-runtime.js';
import type { CommittedBatch } from '../../../storage/state-machine/task-log.js';
import { tryDecode } from '../core/formats/hot-records.js';
import { Placement } from './placement.js';

/**
 * An app and its home shard. `appId` is the offset of the `AppBind` record that assigned the app to that shard. All
 * other records refer to the app by this id, so a long app name doesn't make them larger.
 */
export interface BoundApp {
  readonly name: string;
  readonly appId: number;
  readonly shard: number;
}

export const appsMax = 1_000_000;
/** The `AppBind.shard` of a reservation. */
const noShard = 0xffff_ffff;

/**
 * The table of all apps, built by replaying the topic taskd.apps. Only the first binding of a name takes effect, so
 * an app keeps its home shard even if the number of shards changes.
 */
export class AppTable implements Shard<BoundApp | undefined> {
  readonly #shards: number;
  readonly #placement: Placement;
  readonly #byName: Map<string, BoundApp> = new Map<string, BoundApp>();
  readonly #byId: Map<number, BoundApp> = new Map<number, BoundApp>();

  constructor(shards: number) {
    this.#shards = shards;
    this.#placement = new Placement(shards);
  }

  /**
   * Applies an `AppBind` and returns the new app. If an app with that name already exists, returns the existing app.
   * Returns undefined for other record types, for a reservation, and for an `AppBind` that is ignored because:
   * - It wasn't written by a scheduler.
   * - It can't be decoded, or its name or shard is invalid.
   * - There are already `appsMax` apps.
   */
  replay(record: StoredRecord, { batchClass }: Pick<CommittedBatch, 'batchClass'>): BoundApp | undefined {
    if (record.type !== taskd.RecordType.APP_BIND || record.value === undefined) return undefined;
    if (batchClass !== BatchClass.OWNER) return undefined;
    const bind = tryDecode(taskd.AppBind, record.value);
    if (bind === undefined) return undefined;
    const known = this.#byName.get(bind.name);
    if (known !== undefined || !isAppName(bind.name) || this.#byName.size >= appsMax) return known;
    if (bind.shard === noShard) this.#placement.reserve(bind.name, bind.removedApps);
    if (bind.shard >= this.#shards) return undefined;
    const app = { name: bind.name, appId: record.offset, shard: bind.shard };
    this.#byName.set(app.name, app);
    this.#byId.set(app.appId, app);
    this.#placement.bind(app.name, app.shard);
    return app;
  }

  reservedShard(name: string): number | undefined {
    return this.#placement.reservedShard(name);
  }

  /** Counts the matching apps of each shard. The list ends with the last shard that has any. */
  *countByShard(matches: (app: BoundApp) => boolean): Sliced<number[]> {
    const counts: number[] = [];
    yield* eachOf(this.#byId.values(), (app) => {
      if (matches(app)) counts[app.shard] = (counts[app.shard] ?? 0) + 1;
    });
    return Array.from(counts, (count) => count ?? 0);
  }

  app(name: string): BoundApp | undefined {
    return this.#byName.get(name);
  }

  withId(appId: number): BoundApp | undefined {
    return this.#byId.get(appId);
  }

  nameOf(appId: number): string | undefined {
    return this.#byId.get(appId)?.name;
  }

  all(): BoundApp[] {
    return [...this.#byName.values()];
  }
}

export function isAppName(name: string): boolean {
  const bytes = Buffer.byteLength(name, 'utf8');
  return bytes > 0 && bytes <= nameLengthMax;
}

/** Returns the record that asks for a shard for the app `name`. See placement.ts. */
export function appReservation(name: string, removedApps: number[]): NewRecord {
  const value = taskd.AppBind.encode({ name, shard: noShard, removedApps }).finish();
  return { type: taskd.RecordType.APP_BIND, value };
}

export function appBind(name: string, shard: number): NewRecord {
  return { type: taskd.RecordType.APP_BIND, value: taskd.AppBind.encode({ name, shard }).finish() };
}
