/**
 * Stores the log lines of runs in the topic taskd.run-logs, and finds the lines of one run there.
 *
 * All lines of a run are in one of the topic's partitions, in order. A read scans that partition by time, from a minute
 * before the run's start to a minute after its end. The cost of a read therefore depends on how much all runs logged to
 * that partition in that period. So the latest progress of a run also goes to its shard's log, as a RunsProgressed.
 * Some records are also copied to the topic's last partition: see log-copies.ts.
 */

import { withoutPrintedSecrets } from '../../../base/credentials.js';
import { busy, ErrorCode, TaskdError } from '../../../base/errors.js';
import { poolBytes } from '../../../base/pool-sizes.js';
import type { Labels } from '../../../model/labels.js';
import { isLackLabel } from '../../../model/lack-labels.js';
import { isFinal } from '../../../model/run.js';
import { formatRunId } from '../../../model/run-id.js';
import {
  logMoreMs,
  logPartBytesMax,
  logPartitions,
  logReadersMax,
  logReadersReserve,
  logRetentionBytes,
  logRetentionMs,
} from '../../../model/run-log-limits.js';
import { runLogsTopicName } from '../../../model/system-topics.js';
import type { Peer, ServerCall } from '../../../net/rpc/service.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import type { Clock } from '../../../runtime/clock.js';
import type { Runtime } from '../../../runtime/runtime.js';
import { BatchClass } from '../../../storage/batch/header.js';
import type { TaskLog } from '../../../storage/state-machine/task-log.js';
import type { AppDirectory } from '../apps/app-directory.js';
import type { WarningEffect } from '../core/owner/decisions/effects.js';
import type { RunSnapshot } from '../core/queries/snapshots.js';
import type { QueryService } from '../queries/query-service.js';
import { checkMayViewApp, checkMayWork } from '../rights.js';
import type { SchedulerDeps, TopicInfo } from '../scheduler-deps.js';
import type { ShardDriver } from '../shard/shard-driver.js';
import { type CopySearch, LogCopier, ReadWithCopies, type RunRecords } from './log-copies.js';
import { readPage } from './run-log-page.js';
import { SharedRoom } from './shared-room.js';

/**
 * How far a read scans before a run's start and after its end. This margin allows for clock skew between brokers, and
 * for lines that arrive after their attempt has ended.
 */
const lateMs = 60_000;

/** The fields needed to find a run's lines. */
type LoggedRun = Pick<
  RunSnapshot,
  'run' | 'attempt' | 'lost' | 'stops' | 'restarts' | 'createdMs' | 'startedMs' | 'endedMs'
> & {
  readonly isErased?: boolean;
  readonly outputLeases?: RunSnapshot['outputLeases'];
  readonly outputOutline?: RunSnapshot['outputOutline'];
  /** A run of the shard has its labels in `links`, and one of the history in `labels`. */
  readonly links?: RunSnapshot['links'];
  readonly labels?: Labels | undefined;
};

/** About the size of a `RunProgress`. */
const progressBytes = 32;

const lineCounters = 4_096;

/** A `RunLogPart` of a run. */
interface EncodedPart {
  readonly run: number;
  readonly value: Uint8Array;
}

/** Where a run's lines and output are. */
interface Place {
  readonly partition: number;
  readonly log: TaskLog;
  /** Undefined if the run can have no copies. */
  readonly copies: TaskLog | undefined;
}

export class RunLogs {
  readonly #deps: SchedulerDeps;
  readonly #clock: Clock;
  readonly #logger: Runtime['logger'];
  readonly #apps: AppDirectory;
  readonly #queries: QueryService;
  #topic: Promise<TopicInfo> | undefined;
  #readers = 0;
  /** For each run whose worker has said that more lines will follow: the time at which we stop expecting them. */
  readonly #moreUntilMs = new Map<string, number>();
  /** Counts the stored parts with lines. Runs share these counters, so that they take no memory of their own. */
  readonly #lineCounts = new Uint32Array(lineCounters);
  /** The last append to each partition. */
  readonly #appends = new Map<number, Promise<unknown>>();
  /** For the log writes in flight. Without room, workers get BUSY, and drop the lines. */
  readonly #room: SharedRoom;
  readonly #copier: LogCopier;

  constructor(deps: SchedulerDeps, runtime: Runtime, apps: AppDirectory, queries: QueryService) {
    this.#deps = deps;
    this.#clock = runtime.clock;
    this.#room = new SharedRoom(poolBytes(runtime, 'runLogs'));
    this.#copier = new LogCopier(runtime.clock, poolBytes(runtime, 'runLogs'));
    this.#logger = runtime.logger;
    this.#apps = apps;
    this.#queries = queries;
  }

  /**
   * Stores a worker's log lines without their secrets, and answers once they are on disk. Ignores lines of runs that don't exist
   * or are erased.
   */
  store(
    driver: ShardDriver,
    { parts }: taskd.StoreRunLogsRequest,
    call: ServerCall<taskd.IStoreRunLogsResponse>,
  ): void {
    const records: EncodedPart[] = [];
    const progress: taskd.RunProgress.$Properties[] = [];
    let bytes = 0;
    // A worker serves one app.
    let appId = 0;
    for (const part of parts as taskd.RunLogPart[]) {
      const run = driver.core.views.run(part.run);
      if (run === undefined || run.isErased) continue;
      ({ appId } = run);
      checkMayWork(this.#apps.nameOf(appId), call.peer);
      this.#noteMore(driver.shard, part);
      const done = progressIn(part);
      if (done !== undefined && !isFinal(run.state)) progress.push({ run: part.run, attempt: part.attempt, done });
      if (part.lines.length === 0) continue;
      part.output = part.progress = null;
      for (const line of part.lines) if (line.text) line.text = withoutPrintedSecrets(line.text);
      const value = taskd.RunLogPart.encode(part).finish();
      if (value.length > 2 * logPartBytesMax) {
        const message = `a part has ${value.length} bytes of lines; at most ${2 * logPartBytesMax} are allowed`;
        throw new TaskdError(ErrorCode.TOO_LARGE, message);
      }
      bytes += value.length;
      records.push({ run: part.run, value });
    }
    bytes += progress.length * progressBytes;
    if (!this.#room.admits(appId, bytes)) throw busy('too many log lines are being stored', 1_000);
    const write = Promise.all([this.#appendProgress(driver, progress), this.#appendLines(driver, records)]);
    this.#room.during(appId, bytes, write).then(
      ([progressAt]) => {
        for (const part of parts as taskd.RunLogPart[]) if (part.position > 0) driver.core.logStored(part);
        // After a takeover the record is void. The call then fails, and the worker sends its progress again.
        if (progressAt === undefined) call.reply({});
        else this.#queries.whenApplied(driver, progressAt, call, () => call.reply({}));
      },
      (error: unknown) => call.fail(error),
    );
  }

  /** Appends at once, so that the record comes before the attempt's report. Resolves with its offset, if there is one. */
  async #appendProgress(driver: ShardDriver, runs: taskd.RunProgress.$Properties[]): Promise<number | undefined> {
    const { core, log } = driver;
    if (runs.length === 0) return undefined;
    if (!core.isActive) throw driver.notOwner();
    // The last room on a full disk is for reports.
    if (log.pressure !== undefined && log.pressure.roomBytes <= log.pressure.keptBytes) return undefined;
    const value = taskd.RunsProgressed.encode({ epoch: core.epoch, runs }).finish();
    return (await log.append([{ type: taskd.RecordType.RUNS_PROGRESSED, value }], BatchClass.OWNER))[0];
  }

  /** Adds a line of the scheduler's own. If that fails, the server's log gets it. */
  warn(driver: ShardDriver, { run, attempt, text }: WarningEffect): void {
    const value = taskd.RunLogPart.encode({ run, attempt, lines: [{ text, timeMs: this.#clock.wallMs() }] }).finish();
    this.#appendLines(driver, [{ run, value }]).catch(() =>
      this.#logger.warn({ run: formatRunId(driver.shard, run) }, text),
    );
  }

  read(driver: ShardDriver, request: taskd.ReadRunLogsRequest, call: ServerCall<taskd.IReadRunLogsResponse>): void {
    this.#queries.whenApplied(driver, request.run, call, () => {
      const run = driver.core.views.run(request.run);
      if (run !== undefined) this.#queries.checkMayView(run.appId, call.peer);
      const readersMax = logReadersMax + (request.waitMs === 0 ? logReadersReserve : 0);
      if (this.#readers >= readersMax) {
        throw busy(`${readersMax} run logs are already being read`, 1_000);
      }
      this.#readers++;
      Promise.resolve(run ?? this.pastRun(driver.shard, request.run, call.peer))
        .then((found) => this.#read(driver, found, request, call))
        .then(
          (page) => call.reply(page),
          (error: unknown) => call.fail(error),
        )
        .finally(() => {
          this.#readers--;
        });
    });
  }

  /** Looks up a run in the history. Used for runs that are no longer in the shard's state. */
  async pastRun(shard: number, run: number, peer: Peer): Promise<LoggedRun> {
    const id = formatRunId(shard, run);
    const found = await this.#deps.pastRun(id);
    if (found === undefined) {
      throw new TaskdError(ErrorCode.NOT_FOUND, `there is no run ${id}, or it ended too long ago`);
    }
    checkMayViewApp(found.app, peer);
    return { stops: 0, ...found, run };
  }

  /** Remembers whether the worker will send more lines of the attempt. */
  #noteMore(shard: number, { run, more }: taskd.RunLogPart): void {
    const id = formatRunId(shard, run);
    // Delete before inserting, so that the map stays ordered by deadline.
    this.#moreUntilMs.delete(id);
    const nowMs = this.#clock.monotonicMs();
    if (more) this.#moreUntilMs.set(id, nowMs + logMoreMs);
    for (const [other, untilMs] of this.#moreUntilMs) {
      if (untilMs > nowMs) break;
      this.#moreUntilMs.delete(other);
    }
  }

  /** True if the run has ended, and no more of its lines are expected. */
  #isComplete(driver: ShardDriver, run: number): boolean {
    const untilMs = this.#moreUntilMs.get(formatRunId(driver.shard, run)) ?? 0;
    return (
      untilMs <= this.#clock.monotonicMs() && isFinal(driver.core.views.run(run)?.state ?? taskd.RunState.SUCCEEDED)
    );
  }

  async #read(
    driver: ShardDriver,
    run: LoggedRun,
    request: taskd.ReadRunLogsRequest,
    call: ServerCall<unknown>,
  ): Promise<taskd.ReadRunLogsResponse.$Properties> {
    if (run.isErased) return { next: request.after ?? 0, complete: true };
    // First check whether all of the run's lines have arrived, and then wait for the appends in flight. In the opposite
    // order, the last lines could arrive between the two steps. The answer would then be marked complete, although
    // those lines weren't in the log yet.
    const isComplete = this.#isComplete(driver, run.run);
    const place = this.#placeOf(await this.#needTopic(), driver, run.run);
    const { partition, log, copies } = place;
    await this.#appends.get(partition);
    // `startedMs` may be that of the latest lease. If there may have been earlier ones, scan from the run's creation.
    const journal = driver.core.views.journal(run.run, 0, 0);
    const hasSteps = Boolean(run.restarts) || (journal !== undefined && (journal.length > 0 || journal.isForgotten));
    // The warning about a lack label is written when the run is prepared, which can be long before its start.
    const labels = run.links?.labels ?? Object.keys(run.labels ?? {}).map((name) => ({ name }));
    const hasEarlyLines = hasSteps || run.attempt + run.lost + run.stops > 1 || labels.some(isLackLabel);
    const sinceMs = this.#scanStartMs(hasEarlyLines ? run.createdMs : Math.max(run.createdMs, run.startedMs));
    const first = await log.offsetAt(sinceMs);
    // Clamp the client's offset to the end of the log.
    const after = request.after == null ? 0 : Math.min(request.after, await log.offsetAt(Number.MAX_SAFE_INTEGER));
    // If the partition has nothing older than the run, it may have deleted lines of the run.
    const mayHaveLost = copies !== undefined && after < first && first === (await log.offsetAt(0));
    const key = keyOf(driver.shard, run.run);
    const endMs = isComplete ? run.endedMs + lateMs : undefined;
    return readPage(recordsIn(place, { key, sinceMs, endMs, skipsLost: true }), this.#clock, {
      key,
      offset: mayHaveLost ? after : Math.max(first, after),
      pageSizeMax: driver.pageSizeMax,
      endMs,
      waitMs: Math.min(request.waitMs, call.remainingMs() / 2),
      hasEnded: () => this.#isComplete(driver, run.run),
      onCancel: (callback) => call.onCancel(callback),
    });
  }

  /**
   * If a scan would start in the future, the clock must have been ahead during the run. The run's times are then useless
   * for finding its records, so scan from the start of the partition.
   */
  #scanStartMs(beganMs: number): number {
    return beganMs - lateMs > this.#clock.wallMs() ? 0 : Math.max(0, beganMs - lateMs);
  }

  /** See `LinesStamp`. A read that begins later finds all lines that the stamp counts. */
  stampOf({ shard, core }: ShardDriver, run: number): { readonly epoch: number; readonly count: number } {
    return { epoch: core.epoch, count: this.#lineCounts[counterOf(shard, run)]! };
  }

  /** Wakes the waits for lines also after a failure, because some parts may be stored. */
  #appendLines(driver: ShardDriver, parts: readonly EncodedPart[]): Promise<unknown> {
    return this.append(driver, parts).finally(() => {
      for (const { run } of parts) {
        this.#lineCounts[counterOf(driver.shard, run)]!++;
        driver.waiters.changed(run);
      }
    });
  }

  /** Resolves with the offset of each part, once all are on disk. */
  async append(driver: ShardDriver, parts: readonly EncodedPart[]): Promise<number[]> {
    // Ask before the append, because the shard may forget the runs meanwhile. The parts of one call are of one app.
    const appId = parts[0] && driver.core.views.appOf(parts[0].run);
    const topic = await this.#needTopic();
    const places = parts.map(({ run }) => this.#placeOf(topic, driver, run));
    const records = parts.map(({ run, value }) => ({ key: keyOf(driver.shard, run), value }));
    const byPartition = new Map<number, number[]>();
    for (const [index, { partition }] of places.entries()) {
      if (byPartition.get(partition)?.push(index) === undefined) byPartition.set(partition, [index]);
    }
    const offsets = parts.map(() => 0);
    const appends = [...byPartition].map(async ([partition, indexes]) => {
      const own = indexes.map((i) => records[i]!);
      const append = places[indexes[0]!]!.log.append(own, BatchClass.OWNER, [driver.log]);
      this.#appends.set(
        partition,
        append.catch(() => {}),
      );
      for (const [i, offset] of (await append).entries()) offsets[indexes[i]!] = offset;
    });
    await Promise.all(appends);
    const copies = places.find((place) => place.copies)?.copies;
    const originals = records.flatMap((record, i) => (places[i]!.copies ? { ...record, offset: offsets[i]! } : []));
    if (copies !== undefined && appId !== undefined) this.#copier.copy(copies, driver.log, appId, originals);
    return offsets;
  }

  /** The records among which a run's output is. `endedMs` is undefined while the run is unfinished. */
  async outputOf(
    driver: ShardDriver,
    run: number,
    createdMs: number,
    endedMs: number | undefined,
  ): Promise<RunRecords> {
    const place = this.#placeOf(await this.#needTopic(), driver, run);
    const [sinceMs, endMs] = [this.#scanStartMs(createdMs), endedMs && endedMs + lateMs];
    return recordsIn(place, { key: keyOf(driver.shard, run), sinceMs, endMs, skipsLost: false });
  }

  /** The cursor of the run's lines from `timeMs` on. That of time 0 is also before the lines that have only a copy left. */
  async offsetAt(driver: ShardDriver, run: number, timeMs: number): Promise<number> {
    return timeMs === 0 ? 0 : this.#placeOf(await this.#needTopic(), driver, run).log.offsetAt(timeMs);
  }

  #placeOf({ topicId, partitions }: TopicInfo, { core }: ShardDriver, run: number): Place {
    const last = partitions - 1;
    const copiesFrom = last === 0 ? null : core.logCopiesFrom;
    const partition = partitionOf(run, copiesFrom !== null && run >= copiesFrom ? last : partitions);
    const copies = copiesFrom === null || partition === last ? undefined : this.#deps.taskLog(topicId, last);
    return { partition, log: this.#deps.taskLog(topicId, partition), copies };
  }

  /** Returns the topic taskd.run-logs. Creates it on first use. */
  #needTopic(): Promise<TopicInfo> {
    const config = { retentionMs: logRetentionMs, retentionBytes: logRetentionBytes };
    this.#topic ??= this.#deps.ensureTopic(runLogsTopicName, logPartitions, config).catch((error: unknown) => {
      this.#topic = undefined;
      throw error;
    });
    return this.#topic;
  }
}

function recordsIn({ log, copies }: Place, search: CopySearch): RunRecords {
  if (copies === undefined) return log;
  return { read: (offset, reader) => new ReadWithCopies(log, copies, search, offset, reader) };
}

function progressIn({ progress, lines }: taskd.RunLogPart): number | undefined {
  return (
    progress ?? lines.findLast(({ source }) => source === taskd.LogSource.LOG_SOURCE_PROGRESS)?.progress ?? undefined
  );
}

const counterOf = (shard: number, run: number): number => partitionOf(run + shard, lineCounters);

export function keyOf(shard: number, run: number): Uint8Array {
  return Buffer.from(formatRunId(shard, run));
}

/**
 * Returns the partition for a run's lines. Never change this function, or older lines won't be found. It multiplies the
 * run id by a constant and uses the high bits, because the low bits would distribute evenly spaced ids poorly.
 */
function partitionOf(run: number, partitions: number): number {
  return (Math.imul(run, 0x9e3779b1) >>> 16) % partitions;
}
