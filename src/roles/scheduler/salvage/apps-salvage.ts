/**
 * Rebuilds the log of taskd.apps, for `taskctl log repair`. An app's id is the offset of its AppBind, so each record
 * keeps its offset. An app that a shard knows, but whose AppBind is lost, gets a new AppBind at the same offset.
 */
import { taskd } from '../../../net/wire/generated/messages.js';
import { BatchClass } from '../../../storage/batch/header.js';
import type { StoredRecord } from '../../../storage/batch/record.js';
import { type DamagedLog, isLost, type Loss, type NewLog } from '../../../storage/state-machine/damaged-log.js';
import type { CommittedBatch } from '../../../storage/state-machine/task-log.js';
import { AppTable } from '../apps/app-table.js';
import { SplitTable } from '../apps/split-table.js';
import { tryDecode } from '../core/formats/hot-records.js';
import { recordAt } from './bridges.js';

const { RecordType } = taskd;

/** An app that the state of a shard has. `name` is empty if it is unknown. */
export interface UsedApp {
  readonly shard: number;
  readonly appId: number;
  readonly name: string;
  readonly hasJobs: boolean;
}

export interface SalvagedApps {
  readonly table: AppTable;
  readonly log: NewLog;
  readonly losses: readonly Loss[];
}

/** Returns "APP_ID SHARD" for each shard of an AppSplit. None of these is the app's home shard. */
function extraShardsIn({ type, value }: StoredRecord): string[] {
  const split = type === RecordType.APP_SPLIT && value !== undefined ? tryDecode(taskd.AppSplit, value) : undefined;
  return split?.shards.map((shard) => `${split.appId} ${shard}`) ?? [];
}

export async function salvageApps(log: DamagedLog, shards: number, used: readonly UsedApp[]): Promise<SalvagedApps> {
  const batches: CommittedBatch[] = [];
  const losses: Loss[] = [];
  const add = (record: StoredRecord): number =>
    batches.push({ baseOffset: record.offset, appendTimestampMs: 0, batchClass: BatchClass.OWNER, records: [record] });
  // A running scheduler notices the other append time, and reads the log again.
  for await (const batch of log.batches()) batches.push({ ...batch, appendTimestampMs: batch.appendTimestampMs + 1 });
  const extraShards = new Set(batches.flatMap(({ records }) => records.flatMap(extraShardsIn)));
  for (const appId of new Set(used.map((app) => app.appId).filter((id) => isLost(log, id)))) {
    const places = used.filter((app) => app.appId === appId);
    const known = places.find((app) => app.name !== '')?.name;
    const homes = places.filter(({ shard }) => !extraShards.has(`${appId} ${shard}`));
    const bind = {
      name: known ?? `recovered-${appId}`,
      shard: (places.find((app) => app.hasJobs) ?? homes[0] ?? places[0]!).shard,
    };
    add(recordAt(appId, RecordType.APP_BIND, taskd.AppBind.encode(bind).finish()));
    const effect =
      'has lost its name, but has its jobs and runs: start a worker for it, or move its jobs to the right app';
    if (known === undefined) losses.push({ kind: 'app', name: bind.name, effect });
  }
  batches.sort((a, b) => a.baseOffset - b.baseOffset);
  const table = new AppTable(shards);
  const splits = new SplitTable(shards, (appId) => table.withId(appId));
  for (const batch of batches) {
    for (const record of batch.records) (record.type === RecordType.APP_SPLIT ? splits : table).replay(record, batch);
  }
  // Workers look for runs only in the shards that this log gives to their app.
  let offset = log.end;
  for (const { appId, shard: home } of table.all()) {
    const { open = [], used: extra = [], offset: replaces = 0, byHand = false } = splits.of(appId) ?? {};
    const missing = used.filter((app) => app.appId === appId && app.shard !== home && !extra.includes(app.shard));
    const split = { appId, replaces, byHand, shards: [...open, ...missing.map(({ shard }) => shard)] };
    if (missing.length > 0) add(recordAt(offset++, RecordType.APP_SPLIT, taskd.AppSplit.encode(split).finish()));
  }
  return { table, log: { start: 0, end: log.end, batches }, losses };
}
