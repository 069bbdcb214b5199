import { ErrorCode, type TaskdError } from '../../../base/errors.js';
import { logPageBytes, logPastEndBytes, logSearchBytesMax } from '../../../model/run-log-limits.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import type { Clock, Timer } from '../../../runtime/clock.js';
import { type Paging, pageSize } from '../../../runtime/paging.js';
import type { CommittedBatch } from '../../../storage/state-machine/task-log.js';
import type { RunRead, RunRecords } from './log-copies.js';

type Page = taskd.ReadRunLogsResponse.$Properties;

export interface PageRequest extends Paging {
  /** The record key under which the run's log lines are stored. */
  readonly key: Uint8Array;
  readonly offset: number;
  /** Latest possible append time of the run's lines, or undefined if the run can still get more lines. */
  readonly endMs: number | undefined;
  /** How long to wait for lines if there are none yet. The wait stops early if the run ends. */
  readonly waitMs: number;
  readonly hasEnded: () => boolean;
  readonly onCancel: (callback: () => void) => void;
}

/**
 * Reads one page of a run's log lines from a partition of the run logs, starting at `request.offset`. The page ends at
 * the first of these points:
 * - It contains `logPageBytes` bytes.
 * - The search has scanned `logSearchBytesMax` bytes.
 * - The search has scanned more than `logPastEndBytes` bytes that were appended after `request.endMs`.
 * - The search has reached the end of the log, and has no reason to wait (see `request.waitMs`).
 */
export function readPage(log: RunRecords, clock: Clock, request: PageRequest): Promise<Page> {
  return new Promise((resolve, reject) => {
    new PageReader(log, clock, request, resolve, reject);
  });
}

class PageReader {
  readonly #clock: Clock;
  readonly #request: PageRequest;
  readonly #resolve: (page: Page) => void;
  readonly #parts: taskd.RunLogPart[] = [];
  readonly #subscription: RunRead;
  readonly #timer: Timer;
  #next: number;
  #bytes = 0;
  #searchedBytes = 0;
  /** Total size of the scanned records that were appended after `request.endMs`. */
  #pastBytes = 0;
  #hasWaited = false;
  #isOver = false;

  constructor(
    log: RunRecords,
    clock: Clock,
    request: PageRequest,
    resolve: (page: Page) => void,
    reject: (error: TaskdError) => void,
  ) {
    this.#clock = clock;
    this.#request = request;
    this.#resolve = resolve;
    this.#next = request.offset;
    this.#subscription = log.read(request.offset, {
      batch: (batch) => this.#batch(batch),
      caughtUp: () => this.#caughtUp(),
      // OFFSET_OUT_OF_RANGE means that retention has deleted the next records. The next page begins after them.
      lost: (logStart, error) => {
        if (error.code === ErrorCode.OFFSET_OUT_OF_RANGE) {
          this.#next = Math.max(this.#next, logStart);
          this.#end({});
        } else {
          this.#close();
          reject(error);
        }
      },
    });
    this.#timer = clock.timer(Math.max(0, request.waitMs), () => {
      this.#hasWaited = true;
      this.#subscription.poke();
    });
    request.onCancel(() => this.#end({}));
  }

  #batch({ appendTimestampMs, records }: CommittedBatch): void {
    if (this.#isOver) return;
    const { key, endMs } = this.#request;
    const bytesMax = pageSize(this.#request, logPageBytes);
    const isPast = endMs !== undefined && appendTimestampMs > endMs && appendTimestampMs <= this.#clock.wallMs();
    if (isPast && this.#pastBytes > logPastEndBytes) {
      this.#end({ complete: true });
      return;
    }
    for (const record of records) {
      const size = record.value?.length ?? 0;
      this.#searchedBytes += size;
      if (isPast) this.#pastBytes += size;
      if (record.key !== undefined && Buffer.compare(record.key, key) === 0) {
        const part = taskd.RunLogPart.decode(record.value ?? new Uint8Array(0));
        if (part.output == null) {
          this.#parts.push(part);
          this.#bytes += size;
        }
      }
      this.#next = record.offset + 1;
      if (this.#bytes >= bytesMax) break;
    }
    if (this.#bytes >= bytesMax || this.#searchedBytes >= logSearchBytesMax) this.#end({});
  }

  #caughtUp(): void {
    const { endMs, hasEnded } = this.#request;
    if (endMs !== undefined) this.#end({ complete: true });
    // `atEnd` tells the caller that there are no more lines for now. Don't set it if the run ended during this read,
    // because the caller must then ask again to get the final lines.
    else if (this.#parts.length > 0 || this.#hasWaited || hasEnded()) this.#end({ atEnd: !hasEnded() });
  }

  #end(how: Pick<Page, 'complete' | 'atEnd'>): void {
    if (this.#isOver) return;
    this.#close();
    this.#resolve({ parts: this.#parts, next: this.#next, ...how });
  }

  #close(): void {
    this.#isOver = true;
    this.#subscription.close();
    this.#timer.cancel();
  }
}
