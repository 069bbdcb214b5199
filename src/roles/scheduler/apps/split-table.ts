import { authorIn } from '../../../model/audit.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { BatchClass } from '../../../storage/batch/header.js';
import type { StoredRecord } from '../../../storage/batch/record.js';
import type { CommittedBatch } from '../../../storage/state-machine/task-log.js';
import { tryDecode } from '../core/formats/hot-records.js';
import { AuditTrail } from '../core/tables/log/audit-trail.js';
import type { BoundApp } from './app-table.js';

/** The shards of an app that is split, or was split before. */
export interface Split {
  readonly app: BoundApp;
  /** The offset of the app's last applied `AppSplit` record. */
  readonly offset: number;
  /** The append time of the record at `offset`. */
  readonly appendMs: number;
  /** The extra shards that take new runs. */
  readonly open: readonly number[];
  /**
   * All extra shards that are or ever were in `open`. The list never shrinks, because a shard that leaves `open` still
   * holds the app's ended runs and dead letters. Such a shard can even get new runs: when a dead letter is replayed, or
   * when a client doesn't know yet that the shard has left `open`.
   */
  readonly used: readonly number[];
  /** True if an operator chose the number of shards. Schedulers then don't change that number. */
  readonly byHand: boolean;
  /**
   * For an automatic split: the app's attempts per second in the overloaded scheduler, at the time of the split.
   * Nothing is throttled to this rate. `AutoSplit` merges the app if the app's rate stays below half of this value.
   */
  readonly limitPerSecond: number;
}

/** The splits of all apps, according to the topic taskd.apps. */
export class SplitTable {
  /** The splits and merges that clients have requested. */
  readonly audit: AuditTrail = new AuditTrail();
  readonly #shards: number;
  readonly #appOf: (appId: number) => BoundApp | undefined;
  readonly #byAppId = new Map<number, Split>();

  constructor(shards: number, appOf: (appId: number) => BoundApp | undefined) {
    this.#shards = shards;
    this.#appOf = appOf;
  }

  of(appId: number): Split | undefined {
    return this.#byAppId.get(appId);
  }

  all(): IterableIterator<Split> {
    return this.#byAppId.values();
  }

  /** Applies an `AppSplit`, and returns its app. Returns undefined if the record is invalid or outdated. */
  replay(
    { value, offset, headers = [] }: Pick<StoredRecord, 'value' | 'offset'> & Partial<StoredRecord>,
    { batchClass, appendTimestampMs: appendMs }: Pick<CommittedBatch, 'batchClass' | 'appendTimestampMs'>,
  ): BoundApp | undefined {
    if (batchClass !== BatchClass.OWNER) return undefined;
    const message = tryDecode(taskd.AppSplit, value ?? new Uint8Array(0));
    if (message === undefined) return undefined;
    const { appId, replaces, shards, byHand, limitPerSecond } = message;
    const app = this.#appOf(appId);
    const before = this.#byAppId.get(appId);
    if (app === undefined || replaces !== (before?.offset ?? 0)) return undefined;
    if (shards.some((shard) => shard >= this.#shards || shard === app.shard)) return undefined;
    const open = [...new Set(shards)];
    const used = [...new Set([...(before?.used ?? []), ...open])];
    this.#byAppId.set(appId, { app, offset, appendMs, open, used, byHand, limitPerSecond });
    const author = authorIn(headers);
    const [old, chosen] = [chosenShards(before), chosenShards(this.of(appId))];
    if (author !== undefined && (old !== chosen || open.length !== (before?.open.length ?? 0))) {
      const values = { before: { shards: old }, after: { shards: chosen } };
      this.audit.add({ timeMs: appendMs, author, action: byHand ? 'app.split' : 'app.merge', appId, ...values });
    }
    return app;
  }
}

const chosenShards = (split: Split | undefined): number => (split?.byHand ? split.open.length + 1 : 0);
