/**
 * What a partition's next consumer must know about retries in place. It is stored with the committed offset, which can't
 * pass a failed record. Pure.
 *
 * The text is gzipped JSON in Base64. Offsets and times are differences from their predecessors, so that they compress
 * well. What doesn't fit is left out: first the later done records, which are then delivered again, and then the later
 * failures, whose attempts are then counted from 1.
 */
import { gunzip, gzip } from '../../base/gzip.js';
import { offsetMetadataBytesMax } from '../../base/limits.js';
import type { Failure } from '../../link/dead-records/failure.js';

export type SavedFailure = Pick<
  Failure,
  'offset' | 'attempts' | 'firstError' | 'lastError' | 'firstFailedAtMs' | 'lastFailedAtMs'
>;

export interface SavedRetries {
  /**
   * The append time of the newest record that this is about. If a log is restored from an older copy, newer records get
   * the same offsets.
   */
  readonly newestMs: number;
  /** In the order of their offsets. */
  readonly failures: readonly SavedFailure[];
  /** Ascending pairs of offsets: the first record of a range that is done, and the offset after that range. */
  readonly done: readonly number[];
}

/** Leaves room for the other parts of an `OffsetNote`. */
const lengthMax = offsetMetadataBytesMax - 32;
const entriesMax = 4_096;
const errorsMax = 4;
const errorLengthMax = 120;
const unknownError = 'an earlier consumer made this attempt, and its error was not kept';
/** Times are rounded up to this. */
const tickMs = 100;
const jsonBytesMax = 1024 * 1024;

export function writeSavedRetries({ newestMs, failures, done }: SavedRetries): string {
  let failureCount = Math.min(failures.length, entriesMax);
  let rangeCount = Math.min(done.length / 2, entriesMax);
  for (let errorCount = errorsMax; ;) {
    const text = encode(
      { newestMs, failures: failures.slice(0, failureCount), done: done.slice(0, 2 * rangeCount) },
      errorCount,
    );
    if (text.length <= lengthMax) return text;
    if (rangeCount > 0) rangeCount >>= 1;
    else if (errorCount > 0) errorCount >>= 1;
    else failureCount >>= 1;
  }
}

/** Undefined for a text that `writeSavedRetries` didn't write: any program can store a note with an offset. */
export function readSavedRetries(text: string): SavedRetries | undefined {
  const bytes = text === '' ? 'damaged' : gunzip(Buffer.from(text, 'base64'), jsonBytesMax);
  if (typeof bytes === 'string') return undefined;
  try {
    const [newestMs, errors, ...lists] = JSON.parse(Buffer.from(bytes).toString()) as [number, string[], ...number[][]];
    if (![newestMs, ...lists.flat()].every(Number.isSafeInteger)) return undefined;
    const [done, offsets, attempts, firstTicks, lastTicks, firstErrors, lastErrors] = lists.map(sums);
    const failures = offsets!.map((offset, i) => ({
      offset,
      attempts: attempts![i] ?? 0,
      firstError: String(errors[firstErrors![i]!] ?? unknownError),
      lastError: String(errors[lastErrors![i]!] ?? unknownError),
      firstFailedAtMs: (firstTicks![i] ?? 0) * tickMs,
      lastFailedAtMs: (lastTicks![i] ?? 0) * tickMs,
    }));
    return { newestMs, failures, done: done! };
  } catch {
    return undefined;
  }
}

function encode({ newestMs, failures, done }: SavedRetries, errorCount: number): string {
  const errors: string[] = [];
  const indexOf = (error: string): number => {
    const text = error.slice(0, errorLengthMax);
    if (errors.length < errorCount && !errors.includes(text)) errors.push(text);
    return errors.indexOf(text);
  };
  const rows = failures.map((each) => [
    each.offset,
    each.attempts,
    Math.ceil(each.firstFailedAtMs / tickMs),
    Math.ceil(each.lastFailedAtMs / tickMs),
    indexOf(each.firstError),
    indexOf(each.lastError),
  ]);
  const columns = Array.from({ length: 6 }, (_, i) => rows.map((row) => row[i]!));
  const json = JSON.stringify([newestMs, errors, ...[done, ...columns].map(differences)]);
  return Buffer.from(gzip(Buffer.from(json))).toString('base64');
}

function differences(values: readonly number[]): number[] {
  return values.map((value, i) => value - (values[i - 1] ?? 0));
}

function sums(steps: readonly number[]): number[] {
  let sum = 0;
  return steps.map((step) => (sum += step));
}
