import { runArgumentsBytesMax } from '../../../base/limits.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import type { NewRecord, StoredRecord } from '../../../storage/batch/record.js';
import type { AppDirectory } from '../apps/app-directory.js';
import type { RunSnapshot } from '../core/queries/snapshots.js';
import type { ShardCore } from '../core/shard-core.js';
import type { Timeline } from '../core/tables/ended/timeline.js';
import { detachOfRun } from '../queries/detached-trailers.js';
import { type RunDetails, runDetails, statusIn } from '../queries/run-view.js';
import type { ShardDriver } from '../shard/shard-driver.js';
import { historyEntry } from './history-entry.js';
import { isCut, offsetsOf, RunPieces } from './run-pieces.js';

const { HistoryRecordType } = taskd;

/** Maximum number of runs. Each run holds up to 128 KiB of arguments and result in memory. */
const runsMax = 1_000;
/**
 * A batch is full once its timelines have this many items, each of up to 64 KiB. Their records are read this many at a
 * time, so a long journal adds only its pieces: see `historyValuesBytesMax`.
 */
const itemsMax = 1_000;

/** Reads the records at these offsets from a shard's log, as `RecordReader.all` does. */
export type ReadRecords = (driver: ShardDriver, offsets: readonly number[]) => Promise<(StoredRecord | undefined)[]>;

/** A run whose records must be read from its shard's log. */
interface Unread {
  readonly run: RunSnapshot;
  readonly timeline: Timeline | undefined;
  /** Its place in `HistoryBatch.#records`. */
  readonly index: number;
}

/** Turns ended runs into the records of taskd.history: for each run its pieces, if it has any, and then its entry. */
export class HistoryBatch {
  /** The size of all pieces, once `records` has resolved. */
  pieceBytes = 0;
  readonly #apps: Pick<AppDirectory, 'nameOf'>;
  /** The record or the records of each run. Those of an unread run are missing. */
  readonly #records: (NewRecord | NewRecord[])[] = [];
  readonly #unread = new Map<ShardDriver, Unread[]>();
  #items = 0;
  #itemsPerRead: number = itemsMax;

  constructor(apps: Pick<AppDirectory, 'nameOf'>) {
    this.#apps = apps;
  }

  get isEmpty(): boolean {
    return this.#records.length === 0;
  }

  get isFull(): boolean {
    return this.#records.length >= runsMax || this.#items >= itemsMax;
  }

  /** `core` has the run: it is the driver's core, or that of its backlog. */
  add(driver: ShardDriver, core: ShardCore, ended: RunSnapshot): void {
    // A backlog may not have reached the erasure yet.
    const current = core === driver.core ? ended : driver.core.views.run(ended.run);
    const run = current?.isErased ? current : ended;
    const timeline = run.isErased ? undefined : core.views.timeline(run.run);
    // The report of a caller that succeeds also cancels its open children. Its payloads are not theirs.
    const cached = run.state === taskd.RunState.SUCCEEDED ? core.unwritten.payloads.take(run.causeAt) : undefined;
    if (cached !== undefined && !run.isReplay && !run.isErased && (timeline ?? run.statusAt) === undefined) {
      const details = { arguments: cached.arguments, result: cached.result, error: '', replayOf: null };
      this.#records.push(this.#entry(driver, run, detachOfRun(details)));
      return;
    }
    this.#addUnread(driver, run, timeline);
  }

  #addUnread(driver: ShardDriver, run: RunSnapshot, timeline: Timeline | undefined): void {
    if (timeline !== undefined)
      this.#items += timeline.entries.length + timeline.inbox.length + timeline.attempts.length;
    const unread = this.#unread.get(driver) ?? [];
    this.#unread.set(driver, unread);
    unread.push({ run, timeline, index: this.#records.length });
    this.#records.push([]);
  }

  /** Yields the same runs in batches that read about `bytesMax` at once, even if all values have their largest size. */
  *split(bytesMax: number): Generator<HistoryBatch> {
    const valuesMax = Math.ceil(bytesMax / runArgumentsBytesMax);
    const unreadAt = new Map<number, [ShardDriver, Unread]>();
    for (const [driver, unread] of this.#unread) for (const each of unread) unreadAt.set(each.index, [driver, each]);
    for (let next = 0; next < this.#records.length;) {
      const part = new HistoryBatch(this.#apps);
      part.#itemsPerRead = valuesMax;
      for (; next < this.#records.length && 2 * part.#records.length + part.#items < valuesMax; next++) {
        const [driver, unread] = unreadAt.get(next) ?? [];
        if (unread === undefined) part.#records.push(this.#records[next]!);
        else part.#addUnread(driver!, unread.run, unread.timeline);
      }
      yield part;
    }
  }

  /** Resolves with all records, in the order of their runs. */
  async records(read: ReadRecords): Promise<NewRecord[]> {
    if (this.#unread.size === 0) return this.#records as NewRecord[];
    await Promise.all(Array.from(this.#unread, ([driver, unread]) => this.#fill(driver, unread, read)));
    return this.#records.flat();
  }

  async #fill(driver: ShardDriver, unread: readonly Unread[], read: ReadRecords): Promise<void> {
    const offsets: number[] = [];
    // If a run uses the arguments of its job's current version, take them from memory instead of reading the log.
    const jobArguments = unread.map(({ run }) => {
      if (run.isErased) {
        offsets.push(run.isReplay ? run.run : -1, -1, -1);
        return undefined;
      }
      const job = run.job === '' ? undefined : driver.core.views.job(run.appId, run.job);
      const known = job?.version === run.argumentsAt && job.argumentsArtifact === '' ? job.arguments : undefined;
      offsets.push(run.isReplay ? run.run : -1, known === undefined ? run.argumentsAt : -1, run.causeAt);
      return known;
    });
    const records = await read(driver, offsets);
    const itemOffsets = unread.flatMap(({ run, timeline }) => [
      ...(run.statusAt === undefined ? [] : [run.statusAt]),
      ...(timeline === undefined ? [] : offsetsOf(timeline)),
    ]);
    let items: (StoredRecord | undefined)[] = [];
    let next = 0;
    const nextRecord = async (): Promise<StoredRecord | undefined> => {
      const count = this.#itemsPerRead;
      if (next % count === 0) items = await read(driver, itemOffsets.slice(next, next + count));
      return items[next++ % count];
    };
    for (const [i, { run, timeline, index }] of unread.entries()) {
      const details = runDetails(run, records[3 * i], records[3 * i + 1], records[3 * i + 2]);
      details.arguments = jobArguments[i] ?? details.arguments;
      if (run.statusAt !== undefined) details.status = statusIn(await nextRecord());
      detachOfRun(details);
      if (timeline === undefined && !isCut(details)) {
        this.#records[index] = this.#entry(driver, run, details);
        continue;
      }
      const builder = new RunPieces(driver, run.run, details);
      if (timeline !== undefined) await builder.addTimeline(timeline, nextRecord);
      const { pieces, count } = builder.finish();
      for (const { length } of pieces) this.pieceBytes += length;
      const first = pieces.map((value) => ({ type: HistoryRecordType.HISTORY_RUN_DETAIL, value }));
      this.#records[index] = [...first, this.#entry(driver, run, details, count)];
    }
  }

  #entry({ shard }: ShardDriver, run: RunSnapshot, details: RunDetails, pieces?: number): NewRecord {
    const value = historyEntry(shard, this.#apps.nameOf(run.appId), run, details, pieces);
    return { type: HistoryRecordType.HISTORY_ENDED_RUN, value };
  }
}
