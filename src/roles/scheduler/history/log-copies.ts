/**
 * Keeps a quiet app's log lines and output from being pushed out by a chatty one. Retention deletes the oldest records of a
 * partition, whichever app they belong to. So the last partition of taskd.run-logs holds only *copies*, and each app may add
 * only a few of them a day. A reader gets the copies in the place of the records that its own partition has deleted.
 *
 * A copy has the key and value of its original, so a wipe blanks both. A header has the original's offset, so cursors and
 * the offsets in the shard's state stay valid. Nothing waits for a copy: if it fails, only the original is stored.
 */
import { ErrorCode, type TaskdError } from '../../../base/errors.js';
import { dayMs } from '../../../base/typed-numbers.js';
import { logCopiedBytesMax } from '../../../model/run-log-limits.js';
import type { Clock } from '../../../runtime/clock.js';
import { BatchClass } from '../../../storage/batch/header.js';
import type { StoredRecord } from '../../../storage/batch/record.js';
import type { LogReader, LogSubscription, TaskLog } from '../../../storage/state-machine/task-log.js';
import { SharedRoom } from './shared-room.js';

const offsetHeader = 'taskd.offset';
/** About what a copy takes on disk besides its value, if it is alone in its batch. */
const overheadBytes = 128;

interface Original {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly offset: number;
}

export class LogCopier {
  readonly #clock: Clock;
  /** For the copies in flight. */
  readonly #room: SharedRoom;
  /** What each app has stored since `#dayBeganMs`. A new process begins a new day. */
  readonly #bytesByApp = new Map<number, number>();
  #dayBeganMs: number;

  constructor(clock: Clock, roomBytes: number) {
    this.#clock = clock;
    this.#room = new SharedRoom(roomBytes);
    this.#dayBeganMs = clock.monotonicMs();
  }

  /** Copies as many of an app's stored records as its allowance has left. */
  copy(copies: TaskLog, source: TaskLog, appId: number, originals: readonly Original[]): void {
    if (this.#clock.monotonicMs() - this.#dayBeganMs >= dayMs) {
      this.#dayBeganMs = this.#clock.monotonicMs();
      this.#bytesByApp.clear();
    }
    let dayBytes = this.#bytesByApp.get(appId) ?? 0;
    const records = originals
      .filter(({ value }) => (dayBytes += value.length + overheadBytes) <= logCopiedBytesMax)
      .map(({ key, value, offset }) => ({
        key,
        value,
        headers: [{ name: offsetHeader, value: Buffer.from(`${offset}`) }],
      }));
    this.#bytesByApp.set(appId, dayBytes);
    const bytes = records.reduce((sum, { value }) => sum + value.length, 0);
    if (records.length === 0 || !this.#room.admits(appId, bytes)) return;
    this.#room.during(appId, bytes, copies.append(records, BatchClass.OWNER, [source])).catch(() => {});
  }
}

/** What the readers of lines and output need of a run's partition. */
export interface RunRecords {
  read(offset: number, reader: LogReader): RunRead;
}

export type RunRead = Pick<LogSubscription, 'poke' | 'close'>;

export interface CopySearch {
  readonly key: Uint8Array;
  /** The run's copies were appended in this period. It has no end while the run can get more records. */
  readonly sinceMs: number;
  readonly endMs: number | undefined;
  /** True if the reader goes on behind deleted records that have no copy, and gets no `lost` for them. */
  readonly skipsLost: boolean;
}

/** Reads a run's partition, and fills in its deleted beginning from the run's copies. */
export class ReadWithCopies implements RunRead {
  readonly #log: TaskLog;
  readonly #copies: TaskLog;
  readonly #search: CopySearch;
  readonly #reader: LogReader;
  /** The reader has got the run's records below this offset. */
  #next: number;
  #subscription: LogSubscription | undefined;
  #isClosed = false;

  constructor(log: TaskLog, copies: TaskLog, search: CopySearch, offset: number, reader: LogReader) {
    this.#log = log;
    this.#copies = copies;
    this.#search = search;
    this.#reader = reader;
    this.#next = offset;
    this.#readOriginals();
  }

  poke(): void {
    this.#subscription?.poke();
  }

  close(): void {
    this.#isClosed = true;
    this.#endRead();
  }

  #endRead(): void {
    this.#subscription?.close();
    this.#subscription = undefined;
  }

  #readOriginals(): void {
    const reader = this.#reader;
    this.#subscription = this.#log.read(this.#next, {
      batch: (batch) => {
        this.#next = batch.baseOffset + batch.records.length;
        reader.batch(batch);
      },
      caughtUp: (nextOffset, beganMs) => reader.caughtUp(nextOffset, beganMs),
      lost: (logStart, error) => {
        if (error.code !== ErrorCode.OFFSET_OUT_OF_RANGE || logStart <= this.#next) return reader.lost(logStart, error);
        this.#endRead();
        this.#copies.offsetAt(this.#search.sinceMs).then(
          (from) => this.#isClosed || this.#readCopies(from, logStart, error),
          (failure: TaskdError) => this.#isClosed || reader.lost(logStart, failure),
        );
      },
    });
  }

  /** `from` is an offset among the copies. `logStart` and `loss` are what the run's own partition has answered. */
  #readCopies(from: number, logStart: number, loss: TaskdError): void {
    const { key, endMs, skipsLost } = this.#search;
    const before = this.#next;
    const end = (): void => {
      if (this.#isClosed) return;
      this.#endRead();
      const goesOn = skipsLost || this.#next > before;
      this.#next = logStart;
      if (goesOn) this.#readOriginals();
      else this.#reader.lost(logStart, loss);
    };
    this.#subscription = this.#copies.read(from, {
      batch: (batch) => {
        for (const record of batch.records) {
          const offset = originalOffset(record, key);
          if (this.#isClosed || offset < this.#next || offset >= logStart) continue;
          this.#next = offset + 1;
          this.#reader.batch({ ...batch, baseOffset: offset, records: [{ ...record, offset }] });
        }
        if (endMs !== undefined && batch.appendTimestampMs > endMs) end();
      },
      caughtUp: end,
      lost: (_, error) => (error.code === ErrorCode.OFFSET_OUT_OF_RANGE ? end() : this.#reader.lost(logStart, error)),
    });
  }
}

/** Returns -1 unless the record is a copy with this key. */
function originalOffset({ key: its, headers }: StoredRecord, key: Uint8Array): number {
  if (its === undefined || Buffer.compare(its, key) !== 0) return -1;
  const header = headers.find(({ name }) => name === offsetHeader);
  return header === undefined ? -1 : Number(Buffer.from(header.value).toString());
}
