import type { DiskPressure } from '../../../base/disk-pressure.js';
import { ErrorCode, isTaskdError, mayRepeat, notReady, Retry, TaskdError } from '../../../base/errors.js';
import { loggedText } from '../../../base/logged-error.js';
import { type FetchEvents, Fetcher } from '../../../link/fetcher/fetcher.js';
import type { LogMark } from '../../../link/log-mark.js';
import type { Producer } from '../../../link/producer/producer.js';
import type { CallerSource, TopicDirectory } from '../../../link/topic-directory.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { listOffsets, trimLog } from '../../../net/wire/methods.js';
import type { Address } from '../../../runtime/net.js';
import type { Runtime } from '../../../runtime/runtime.js';
import { elapse } from '../../../runtime/waiting.js';
import { type BatchClass, type BatchHeader, batchClass, headerBytes } from '../../../storage/batch/header.js';
import { type NewRecord, RecordError, readRecords, type StoredRecord } from '../../../storage/batch/record.js';
import type { LogReader, LogSubscription, TaskLog } from '../../../storage/state-machine/task-log.js';

const answerMs = 10_000;
const pauseMs = 50;

/** The clients that all remote logs of a process share. */
export interface LogClients {
  readonly callers: CallerSource;
  readonly topics: TopicDirectory;
  readonly producer: Producer;
}

/** A `TaskLog` for one partition of a remote broker. It looks up the partition's leader itself. */
export class RemoteTaskLog implements TaskLog {
  /** From the broker's last answer to a fetch. */
  pressure: DiskPressure | undefined;
  readonly #runtime: Runtime;
  readonly #clients: LogClients;
  readonly #topicId: number;
  readonly #partition: number;
  /**
   * The open readers, in the order in which they were opened. Appends and trims are checked against the first reader's
   * `mark`: the offset and append time of the last record that it read. An append or trim fails if the broker's log
   * doesn't match the mark, for example after a restore from backup.
   */
  readonly #readers = new Set<Fetcher>();

  constructor(runtime: Runtime, clients: LogClients, topicId: number, partition: number) {
    this.#runtime = runtime;
    this.#clients = clients;
    this.#topicId = topicId;
    this.#partition = partition;
  }

  get #mark(): LogMark | undefined {
    const [oldest] = this.#readers;
    return oldest?.mark;
  }

  get appendProblem(): TaskdError | undefined {
    return this.#clients.producer.problem(this.#topicId, this.#partition);
  }

  async append(
    records: readonly NewRecord[],
    batchClass: BatchClass,
    sources: readonly TaskLog[] = [this],
  ): Promise<readonly number[]> {
    try {
      const marks = sources.flatMap((log) => (#mark in log ? (log.#mark ?? []) : []));
      return await this.#clients.producer.sendAll(this.#topicId, this.#partition, records, batchClass, marks);
    } catch (error) {
      if (!isTaskdError(error, ErrorCode.NOT_FOUND, ErrorCode.DATA_REPLACED)) throw error;
      const message =
        'the broker does not know this log, perhaps because its data folder has changed: try again in a moment';
      throw new TaskdError(ErrorCode.DATA_REPLACED, message, { retry: Retry.AFTER, retryAfterMs: 200, cause: error });
    }
  }

  read(offset: number, reader: LogReader): LogSubscription {
    const position = { topicId: this.#topicId, partition: this.#partition, offset };
    const { callers, topics } = this.#clients;
    const logger = this.#runtime.logger;
    const events: FetchEvents = {
      batch: (header, bytes) => {
        const records = recordsOf(header, bytes).filter((record) => record.offset >= offset);
        if (records.length === 0) return;
        reader.batch({
          baseOffset: records[0]!.offset,
          appendTimestampMs: header.appendTimestamp,
          batchClass: batchClass(header),
          records,
        });
      },
      disk: (pressure) => {
        this.pressure = pressure;
      },
      caughtUp: (nextOffset, beganMs) => reader.caughtUp(nextOffset, beganMs),
      lost: (logStart, error) => {
        // Falling behind a trim is expected, and the reader's `lost` callback handles it. So log it at debug level.
        const isTrimmed = isTaskdError(error, ErrorCode.OFFSET_OUT_OF_RANGE) && offset < logStart;
        logger[isTrimmed ? 'debug' : 'error'](
          { ...position, logStart, reason: loggedText(error) },
          'a log cannot be read any further',
        );
        reader.lost(logStart, error);
      },
      trouble: (error) => {
        logger.debug({ ...position, reason: error.message }, 'a log cannot be read now: trying again');
        reader.trouble?.(error);
      },
    };
    const fetcher = new Fetcher(this.#runtime, callers, topics, position, events, {
      skipsGivenUp: true,
      firstBytes: reader.firstBytes,
    });
    this.#readers.add(fetcher);
    return {
      isRemote: true,
      poke: () => fetcher.poke(),
      hold: (isHeld) => (isHeld ? fetcher.hold() : fetcher.resume()),
      close: () => {
        fetcher.close();
        this.#readers.delete(fetcher);
      },
    };
  }

  async offsetAt(timeMs: number): Promise<number> {
    const spec = taskd.OffsetSpec.OFFSET_SPEC_TIME;
    const request = { topicId: this.#topicId, partition: this.#partition, spec, timeMs };
    const { callers } = this.#clients;
    return this.#ask(async (leader) => (await callers.to(leader).call(listOffsets, request)).message.offset);
  }

  async trimBefore(offset: number): Promise<void> {
    const mark = this.#mark;
    if (mark === undefined) throw new TaskdError(ErrorCode.INVALID, 'a log must be read before it is trimmed');
    await this.#ask((leader) => this.#clients.callers.to(leader).call(trimLog, { mark, offset }));
  }

  /** Sends `request` to the partition's leader. Retries after temporary errors for up to `answerMs`. */
  async #ask<T>(request: (leader: Address) => Promise<T>): Promise<T> {
    const { clock } = this.#runtime;
    const endMs = clock.monotonicMs() + answerMs;
    let problem = notReady(`partition ${this.#partition} has no leader now`, pauseMs);
    for (;;) {
      const leader = this.#clients.topics.leader(this.#topicId, this.#partition);
      if (leader !== undefined) {
        try {
          return await request(leader);
        } catch (error) {
          if (!mayRepeat(error)) throw error;
          problem = error;
          this.#clients.topics.stale(this.#topicId);
        }
      }
      if (clock.monotonicMs() + pauseMs > endMs) throw problem;
      await elapse(clock, pauseMs);
    }
  }
}

/**
 * Returns the records of a batch. Copies the batch, because the receive buffer is reused. Returns an empty array if any
 * record is malformed. That shouldn't happen, because brokers validate records.
 */
function recordsOf(header: BatchHeader, bytes: Uint8Array): StoredRecord[] {
  const body = new Uint8Array(bytes.subarray(headerBytes, header.length));
  const records: StoredRecord[] = [];
  try {
    readRecords(body, header.baseOffset, header.recordCount, (record) => records.push(record));
  } catch (error) {
    if (!(error instanceof RecordError)) throw error;
    return [];
  }
  return records;
}
