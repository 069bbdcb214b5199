/** Finds a run's output in its partition of taskd.run-logs. */
import { ErrorCode, TaskdError } from '../../../base/errors.js';
import { isDropped, leaseAt, type OutputLease } from '../../../model/output-ledger.js';
import { logSearchBytesMax } from '../../../model/run-log-limits.js';
import { type OutputValue, outputBytes, outputPageBytes } from '../../../model/run-output.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { type Paging, pageSize } from '../../../runtime/paging.js';
import type { RunRecords } from '../history/log-copies.js';

/** Collects successive values from parts. Leaves out those that it has, and those that the shard has not counted. */
export class OutputPage {
  readonly values: OutputValue[] = [];
  /** No part with the next value is below this offset. */
  offset: number;
  /** The index of the next value. */
  index: number;
  readonly #leases: readonly OutputLease[];
  readonly #skipsExpired: boolean;
  /** The lease of the next value. A page has values of one lease, because the next lease may begin much later. */
  readonly #lease: OutputLease;
  /** The index of the first value of `#lease`. */
  readonly #leaseIndex: number;
  readonly #beginsLease: boolean;
  readonly #bytesMax: number;
  #bytes = 0;

  /** `leases` must have the value at `index`. If the page `skipsExpired`, it may begin at a later one. */
  constructor(
    leases: readonly OutputLease[],
    index: number,
    offset: number,
    paging: Paging = {},
    skipsExpired = false,
  ) {
    this.#leases = leases;
    this.#skipsExpired = skipsExpired;
    this.#bytesMax = pageSize(paging, outputPageBytes);
    const at = leaseAt(leases, index);
    this.#lease = leases[at]!;
    this.#leaseIndex = leases[at - 1]?.end ?? 0;
    this.#beginsLease = index === this.#leaseIndex;
    this.index = index;
    this.offset = this.#beginsLease && !skipsExpired ? this.#lease.offset : Math.max(offset, this.#lease.offset);
    if (this.#lease.discards === 0) return;
    this.values.push({ isDiscard: true, passage: this.#lease.discards });
    this.index++;
  }

  get #maySkip(): boolean {
    return this.#skipsExpired && this.values.length === 0;
  }

  get isFull(): boolean {
    return this.index === this.#lease.end || this.#bytes >= this.#bytesMax;
  }

  /** `bytes` is a record of the run. Returns false if it shows that the next value is missing. */
  add(bytes: Uint8Array, offset: number): boolean {
    const { attempt, output } = taskd.RunLogPart.decode(bytes);
    if (output?.token !== this.#lease.token) return true;
    const { index, values } = output as taskd.OutputPart;
    // A discard or another part has taken the index of this part, so its values were stored again.
    if (index < this.#leaseIndex || (index === this.#leaseIndex && offset > this.#lease.offset)) return true;
    if (index > this.index) {
      if (!this.#maySkip || index >= this.#lease.end) return false;
      this.index = index;
    }
    for (const { value = null, step, passage = null } of values.slice(this.index - index, this.#lease.end - index)) {
      const found = { value, step: step || null, passage, attempt, offset };
      this.values.push(found);
      this.#bytes += outputBytes(found);
      this.index++;
      this.offset = offset;
    }
    return true;
  }

  /**
   * Reads the log until the page is full, or `logSearchBytesMax` were searched. Rejects with OFFSET_OUT_OF_RANGE if the
   * page's first value is missing, unless it skips that.
   */
  search(log: RunRecords, key: Uint8Array, onCancel: (callback: () => void) => void): Promise<void> {
    return new Promise((resolve, reject) => {
      let searchedBytes = 0;
      let isOver = false;
      const end = (error?: TaskdError): void => {
        isOver = true;
        subscription.close();
        if (error === undefined || this.values.length > 0) resolve();
        else reject(error);
      };
      const miss = (): void => {
        if (this.#maySkip) {
          this.index = this.#lease.end;
          this.offset = 0;
          end();
        } else end(expired(key));
      };
      // All counted parts of a lease are before the first part of the next one.
      const next = this.#maySkip
        ? this.#leases.find(({ token, end }) => token !== 0 && end > this.#lease.end)
        : undefined;
      const subscription = log.read(this.offset, {
        batch: ({ records }) => {
          for (const { key: its, value, offset } of records) {
            if (isOver) return;
            searchedBytes += value?.length ?? 0;
            const isOfRun = value !== undefined && its !== undefined && Buffer.compare(its, key) === 0;
            if (isOfRun && !this.add(value, offset)) miss();
            else if (this.#maySkip && next !== undefined && offset >= next.offset) miss();
            else if (this.isFull) end();
            else {
              this.offset = offset + 1;
              if (searchedBytes >= logSearchBytesMax) end();
            }
          }
        },
        caughtUp: miss,
        lost: (logStart, error) => {
          if (error.code !== ErrorCode.OFFSET_OUT_OF_RANGE) end(error);
          else if (logStart <= this.offset) miss();
          else if (this.#maySkip) {
            this.#skipTo(logStart);
            end();
          } else if (this.#beginsLease) miss();
          else {
            // Retention has deleted the previous value, but perhaps not this one.
            this.offset = logStart;
            end();
          }
        },
      });
      onCancel(() => end());
    });
  }

  /** Moves to the first lease that may have a part from `logStart` on. */
  #skipTo(logStart: number): void {
    const at = this.#leases.findLastIndex(({ token, offset }) => token !== 0 && offset <= logStart);
    this.index = Math.max(this.index, this.#leases[at - 1]?.end ?? 0);
    this.offset = logStart;
  }
}

/** The index of the first value that no restart has dropped. */
export function firstIndexOf([first]: readonly OutputLease[]): number {
  return first !== undefined && isDropped(first) ? first.end : 0;
}

function expired(key: Uint8Array): TaskdError {
  const problem = `output of run ${Buffer.from(key).toString()} is no longer stored`;
  const cause = 'it expires with the logs of runs, and earlier if the disk is nearly full';
  return new TaskdError(
    ErrorCode.OFFSET_OUT_OF_RANGE,
    `${problem}, because ${cause}: watch without a cursor, or get the run's result`,
  );
}
