/**
 * Tells the history about the erasures of the shards that this process owns. A *round* has three steps:
 *
 * 1. Append an `Erasure` to taskd.history for each entry of `Erasures.unrelayed`.
 * 2. Read the records that had the runs' values, and append the artifacts that they name, so that the brokers can delete them.
 * 3. Append an ErasuresDone to the shard's log, which removes the entries.
 *
 * After a crash or a takeover, the owner repeats the round. The history ignores repetitions.
 */

import { digestBytes, digestsIn } from '../../../base/digest.js';
import { loggedText } from '../../../base/logged-error.js';
import { historyTopicBytes } from '../../../model/history-limits.js';
import { historyTopicName } from '../../../model/system-topics.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { aligned, type Timer } from '../../../runtime/clock.js';
import { pageSize } from '../../../runtime/paging.js';
import type { Runtime } from '../../../runtime/runtime.js';
import { inSlices } from '../../../runtime/slices.js';
import { elapse } from '../../../runtime/waiting.js';
import { BatchClass } from '../../../storage/batch/header.js';
import type { AppDirectory } from '../apps/app-directory.js';
import { inParts } from '../core/formats/section.js';
import type { Unrelayed } from '../core/tables/ended/erasures.js';
import type { DatedDigest } from '../core/tables/ended/mentions.js';
import type { SchedulerDeps } from '../scheduler-deps.js';
import { PerEpoch } from '../shard/per-epoch.js';
import type { ShardDriver } from '../shard/shard-driver.js';

const checkMs = 1_000;
/** How long to wait for the app of an erasure to appear in the list of apps. */
const unknownAppMs = 60_000;
/** Maximum number of entries in a round. Those of one record may exceed it. */
const roundEntriesMax = 100;
/** These keep a record below 128 KiB. */
const recordRunsMax = 10_000;
const recordDigestsMax = (128 * 1024) / digestBytes;
/** Number of records to read at a time. Each record may keep its whole batch in memory. */
const stepRecords = 1_000;

type Erasure = taskd.Erasure.$Properties;

interface Progress {
  /** The offset of the last ErasuresDone. The next round waits until it is replayed. */
  writtenAt: number;
  problem: string | undefined;
}

export class ErasureRelay {
  readonly #runtime: Runtime;
  readonly #deps: SchedulerDeps;
  readonly #apps: AppDirectory;
  readonly #drivers: readonly ShardDriver[];
  /** The shards that are in a round, or in the pause after a failed one. */
  readonly #busy = new Set<ShardDriver>();
  readonly #progress = new PerEpoch<Progress>(() => ({ writtenAt: -1, problem: undefined }));
  #timer: Timer | undefined;

  constructor(runtime: Runtime, deps: SchedulerDeps, apps: AppDirectory, drivers: readonly ShardDriver[]) {
    this.#runtime = runtime;
    this.#deps = deps;
    this.#apps = apps;
    this.#drivers = drivers;
  }

  start(): void {
    this.#timer = this.#runtime.clock.timer(aligned(this.#runtime.clock, checkMs), () => {
      this.start();
      for (const driver of this.#drivers) this.check(driver);
    });
  }

  stop(): void {
    this.#timer?.cancel();
  }

  /** Why the shard's last round has failed. Undefined if it hasn't. */
  problemOf(driver: ShardDriver): string | undefined {
    return this.#progress.of(driver).problem;
  }

  /** Begins a round if the shard needs one. */
  check(driver: ShardDriver): void {
    const { state, core } = driver;
    if (core.erasures.unrelayed.length === 0 || state !== 'active' || this.#busy.has(driver)) return;
    // Replay may still be filling the last entry.
    if (driver.standstill.isOn) return;
    if (core.nextOffset > this.#progress.of(driver).writtenAt && this.#apps.isCaughtUp) void this.#try(driver);
  }

  async #try(driver: ShardDriver): Promise<void> {
    const progress = this.#progress.of(driver);
    this.#busy.add(driver);
    try {
      progress.writtenAt = await this.#round(driver);
      progress.problem = undefined;
    } catch (error) {
      const level = progress.problem !== undefined || driver.state !== 'active' ? 'debug' : 'warn';
      const fields = { shard: driver.shard, error: loggedText(error) };
      this.#runtime.logger[level](fields, 'an erasure could not be passed to the history; trying again');
      progress.problem = fields.error;
      await elapse(this.#runtime.clock, checkMs);
    } finally {
      this.#busy.delete(driver);
    }
  }

  /** Resolves with the offset of its ErasuresDone. */
  async #round(driver: ShardDriver): Promise<number> {
    const { core, log, shard } = driver;
    const { epoch, erasures } = core;
    const relayedBefore = erasures.unrelayed.slice(0, roundEntriesMax).at(-1)!.cause + 1;
    const entries = erasures.unrelayed.filter(({ cause }) => cause < relayedBefore);
    // The list of apps is another log, which this process may have read less far.
    if (entries.some((entry) => this.#isAppLate(entry))) throw new Error('its app is not in the list of apps yet');
    const about = ({ appId, cause }: Unrelayed): Erasure => ({ app: this.#apps.nameOf(appId), shard, cause });
    const hidden = entries.flatMap((entry): Erasure[] => {
      const { runs, isWholeApp, retention } = entry;
      if (isWholeApp || retention !== null) return [{ ...about(entry), isWholeApp, retention }];
      return Array.from(inParts(runs, pageSize(driver, recordRunsMax)), (part) => ({ ...about(entry), runs: part }));
    });
    await this.#append(driver, hidden);
    for (const entry of entries) {
      for (const part of inParts(byTime(entry.digests), stepRecords)) {
        await this.#append(
          driver,
          part.map((each) => ({ ...about(entry), ...each })),
        );
      }
      const offsets = await inSlices(this.#runtime.clock, entry.records.sortedSet());
      for await (const artifacts of artifactsIn(driver, offsets)) {
        await this.#append(driver, [{ ...about(entry), artifacts, artifactsMs: entry.appendMs }]);
      }
    }
    const value = taskd.ErasuresDone.encode({ epoch, relayedBefore }).finish();
    const [offset] = await log.append([{ type: taskd.RecordType.ERASURES_DONE, value }], BatchClass.OWNER);
    return offset!;
  }

  /** A record can name an app that doesn't exist. That must not hold up the others for ever. */
  #isAppLate({ appId, appendMs }: Unrelayed): boolean {
    return this.#apps.nameOf(appId) === '' && Math.abs(this.#runtime.clock.wallMs() - appendMs) < unknownAppMs;
  }

  /** Creates the topic even if the history is off: the brokers learn from it that they have something to wipe. */
  async #append({ log }: ShardDriver, erasures: readonly Erasure[]): Promise<void> {
    const type = taskd.HistoryRecordType.HISTORY_ERASURE;
    const records = erasures
      .filter(({ app }) => app)
      .map((each) => ({ type, value: taskd.Erasure.encode(each).finish() }));
    if (records.length === 0) return;
    const { topicId } = await this.#deps.ensureTopic(historyTopicName, 1, { retentionBytes: historyTopicBytes });
    await this.#deps.taskLog(topicId, 0).append(records, BatchClass.OWNER, [log]);
  }
}

/** Joins the digests that have the same time, in parts. */
function* byTime(digests: readonly DatedDigest[]): Generator<Pick<Erasure, 'artifacts' | 'artifactsMs'>> {
  const groups = new Map<number, Set<string>>();
  for (const { hex, appendMs } of digests) groups.set(appendMs, (groups.get(appendMs) ?? new Set<string>()).add(hex));
  for (const [artifactsMs, hexes] of groups) {
    for (const part of inParts(hexes, recordDigestsMax))
      yield { artifacts: Buffer.from(part.join(''), 'hex'), artifactsMs };
  }
}

/** Yields the digests that the records at these offsets name, joined in parts. */
async function* artifactsIn({ records }: ShardDriver, sorted: Float64Array): AsyncGenerator<Uint8Array> {
  const found = new Set<string>();
  for (let at = 0; at < sorted.length; at += stepRecords) {
    for (const record of await records.all([...sorted.subarray(at, at + stepRecords)])) {
      if (record?.value !== undefined) for (const hex of digestsIn(record.value)) found.add(hex);
    }
    if (found.size < recordDigestsMax && at + stepRecords < sorted.length) continue;
    for (const part of inParts(found, recordDigestsMax)) yield Buffer.from(part.join(''), 'hex');
    found.clear();
  }
}
