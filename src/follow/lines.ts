/** Splits the bytes of a log file into records. Pure. */

/**
 * Maximum size of a record. A longer line is split into several records. If adding a line would make a multi-line
 * record too long, that line begins a new record.
 */
export const lineBytesMax: number = 1024 * 1024;
/** Given at least this many bytes, `splitLines` always emits a record. */
export const splitBytes: number = lineBytesMax + 2;
/** Maximum number of records emitted per call. */
const recordsMax = 10_000;
/** `recordStart` is tested against at most this many bytes of each line. */
const testedBytes = 1_024;
const LF = 10;
const CR = 13;

/**
 * What `splitLines` does at the end of its input:
 * - `wait`: don't emit a record that later input could extend. A last line without a line break is held back. If
 *   `recordStart` is given, the last record is held back too, because more of its lines could follow.
 * - `lines`: emit all complete lines.
 * - `all`: also emit a last line that has no line break.
 */
export type Flush = 'wait' | 'lines' | 'all';

/**
 * Receives one record. `value` is a view into the input, not a copy. `isPartial` means that the record doesn't end at a
 * line break: it is a piece of an overlong line, or an unfinished last line.
 */
export type Emit = (value: Uint8Array, isPartial: boolean) => void;

/**
 * Emits the records in `bytes`, without their trailing LF or CRLF. Returns the number of bytes consumed. By default,
 * each line is a record. If `recordStart` is given, a line that doesn't match it continues the previous record.
 */
export function splitLines(bytes: Buffer, recordStart: RegExp | undefined, flush: Flush, emit: Emit): number {
  /** The bytes from `used` to `line` are the complete lines of the current record, which hasn't been emitted yet. */
  let used = 0;
  let line = 0;
  let count = 0;
  const emitLines = (): void => {
    emit(bytes.subarray(used, line - 2 >= used && bytes[line - 2] === CR ? line - 2 : line - 1), false);
    used = line;
    count++;
  };
  while (count < recordsMax) {
    const found = bytes.indexOf(LF, line);
    const end = found < 0 ? bytes.length : found;
    const isLong = end - used > lineBytesMax + (bytes[end - 1] === CR ? 1 : 0);
    if (line > used) {
      const text = (): string => bytes.toString('utf8', line, Math.min(end, line + testedBytes)).replace(/\r$/, '');
      if (isLong || (found < 0 ? flush !== 'wait' : recordStart!.test(text()))) {
        emitLines();
        continue;
      }
    }
    if (isLong || (found < 0 && flush === 'all' && end > used)) {
      line = isLong ? characterStart(bytes, used + lineBytesMax) : end;
      emit(bytes.subarray(used, line), true);
      used = line;
      count++;
    } else if (found < 0) break;
    else {
      line = found + 1;
      if (recordStart === undefined) emitLines();
    }
  }
  return used;
}

/** Moves `at` back to the first byte of its UTF-8 character. */
function characterStart(bytes: Buffer, at: number): number {
  for (let back = 0; back < 4; back++) if ((bytes[at - back]! & 0xc0) !== 0x80) return at - back;
  return at;
}
