import { logAttemptBytesMax, logLineBytesMax, logLinesPerSecondMax, logTailBytes } from '../../model/run-log-limits.js';
import { taskd } from '../../net/wire/generated/messages.js';

export type LogLine = taskd.RunLogLine.$Properties;

/** Bytes added to the size of each line, so that empty lines count toward the limits too. */
const lineOverhead = 16;
/** Maximum size of the text of a progress line that is sent beyond the limits. */
const heldTextBytesMax = 256;
const tooManyBytes = `an attempt may log at most ${logAttemptBytesMax} bytes`;
const tooManyLines = `an attempt may log at most ${logLinesPerSecondMax} lines per second`;

export const lineBytes = (line: LogLine): number => Buffer.byteLength(line.text ?? '') + lineOverhead;

/**
 * Buffers an attempt's log lines until they are sent, and enforces the per-attempt limits.
 *
 * ```
 *   OPEN ── a limit is reached ──► CUTTING ── a line is accepted again ──► OPEN, with a note of what is missing
 *                                     └────── the attempt ends ──► the note, then the last lines
 * ```
 *
 * Lines that exceed a limit are *cut*: they are not queued for sending. A *note* is queued in their place. It is a log
 * line that says how many lines are missing, and why.
 *
 * The most recently cut lines are kept as the *tail*, and older ones are dropped. If the attempt ends in the CUTTING
 * state, the tail is sent despite the limits, because the end of a log usually explains a failure.
 *
 * A progress line that exceeds a limit is not cut, but *held*. The next progress line replaces it. Otherwise it is sent
 * once no other line waits, so each send exceeds the limits by at most one short line.
 */
export class AttemptLog {
  readonly run: number;
  readonly attempt: number;
  /**
   * Identifies the data folder that the broker used when the run was leased. It is needed because runs in different
   * data folders can have the same id.
   */
  readonly folder: object | undefined;
  /** Size of the lines that wait to be sent. */
  waitingBytes = 0;
  /** True if the last send told the scheduler that more lines will follow. */
  isAnnounced = false;
  /** True from the first cut line until the attempt ends. Meanwhile, `RunLogs` limits how much of this log it sends. */
  isFlooding = false;
  /** Set this after writing lines that were copied from another log. See `AdoptedLease.log_position`. */
  position: number | undefined;
  /** True from a progress line until `takeProgress`. */
  hasNewProgress = false;
  #lines: LogLine[] = [];
  /** The latest progress line. */
  #progress: LogLine | undefined;
  #held: LogLine | undefined;
  #bytesLeft = logAttemptBytesMax;
  #second = 0;
  #linesInSecond = 0;
  #cutCount = 0;
  #cutReason = '';
  /** The older half of the tail. `#tail` is the newer half. Each holds up to half of `logTailBytes`. */
  #olderTail: LogLine[] = [];
  #tail: LogLine[] = [];
  #tailBytes = 0;

  constructor(run: number, attempt: number, folder?: object) {
    this.run = run;
    this.attempt = attempt;
    this.folder = folder;
  }

  get isEmpty(): boolean {
    return this.#lines.length === 0 && this.#held === undefined;
  }

  /** The value of the latest progress line. */
  get progress(): number | undefined {
    return this.#progress?.progress ?? undefined;
  }

  /** Adds a line. `hasRoom` is false if the worker has no memory for the line, which is then cut. */
  add(line: LogLine, hasRoom = true): void {
    const bytes = lineBytes(line);
    const reason = this.#refusal(line, bytes, hasRoom);
    if (line.progress != null) this.#noteProgress(line, reason !== undefined);
    if (reason !== undefined) {
      if (line.progress == null) this.#cut(line, bytes, reason);
      return;
    }
    if (this.#cutCount > 0) this.#noteCut(this.#cutCount, line.timeMs ?? 0);
    this.#bytesLeft -= bytes;
    this.#push(line);
  }

  /** Call this when the attempt ends. Queues the saved tail of the cut lines. */
  end(): void {
    this.isFlooding = false;
    const kept = [...this.#olderTail, ...this.#tail];
    if (this.#cutCount > kept.length) this.#noteCut(this.#cutCount - kept.length, kept[0]?.timeMs ?? 0);
    this.#forgetCut();
    for (const line of kept) this.#push(line);
  }

  /** Removes and returns the next lines, up to `bytesMax` bytes in total. */
  take(bytesMax: number, withHeld = true): LogLine[] {
    let bytes = 0;
    let count = 0;
    for (const line of this.#lines) {
      const more = lineBytes(line);
      if (bytes + more > bytesMax) break;
      bytes += more;
      count++;
    }
    this.waitingBytes -= bytes;
    const taken = this.#lines.splice(0, count);
    const held = withHeld && this.#lines.length === 0 ? this.#held : undefined;
    if (held === undefined || bytes + lineBytes(held) > bytesMax) return taken;
    this.#hold(undefined);
    return [...taken, held];
  }

  /** Returns the `RunLogPart.progress` of a part with these lines. It overtakes the lines that still wait. */
  takeProgress(lines: readonly LogLine[]): number | undefined {
    const isNeeded =
      this.hasNewProgress || (this.#progress !== undefined && lines.some(({ progress }) => progress != null));
    this.hasNewProgress = false;
    return isNeeded ? this.#progress!.progress! : undefined;
  }

  /**
   * Call this if the request that stores lines from `take()` has failed. The server may have stored some or all of them
   * anyway. So the note that is queued in their place says that they "may be missing".
   */
  lost(lines: readonly LogLine[], reason: string): void {
    const count = lines.reduce((sum, { cut }) => sum + (cut || 1), 0);
    const note = cutLine(count, lines.at(-1)?.timeMs ?? 0, reason, 'may be');
    this.#lines.unshift(note);
    this.waitingBytes += lineBytes(note);
    if (this.#progress !== undefined && lines.includes(this.#progress)) this.#noteProgress(this.#progress, true);
  }

  #noteProgress(line: LogLine, isHeld: boolean): void {
    this.#progress = isHeld ? { ...line, text: shortened(line.text ?? '', heldTextBytesMax) } : line;
    this.hasNewProgress = true;
    this.#hold(isHeld ? this.#progress : undefined);
  }

  #hold(line: LogLine | undefined): void {
    this.waitingBytes += (line ? lineBytes(line) : 0) - (this.#held ? lineBytes(this.#held) : 0);
    this.#held = line;
  }

  #refusal({ cut, timeMs = 0 }: LogLine, bytes: number, hasRoom: boolean): string | undefined {
    // A line with `cut` set is a "lines are missing" note, which must never be cut itself. For example, a processor
    // that runs in its own thread or process sends such a note if lines were already cut there.
    if (cut) return undefined;
    if (!hasRoom) return 'the server did not accept them fast enough';
    if (bytes > this.#bytesLeft) {
      this.#bytesLeft = 0;
      return tooManyBytes;
    }
    const second = Math.floor((timeMs ?? 0) / 1_000);
    if (second !== this.#second) {
      this.#second = second;
      this.#linesInSecond = 0;
    }
    return this.#linesInSecond++ < logLinesPerSecondMax ? undefined : tooManyLines;
  }

  #cut(line: LogLine, bytes: number, reason: string): void {
    this.isFlooding = true;
    this.#cutCount++;
    this.#cutReason = reason;
    if (this.#tailBytes + bytes > logTailBytes / 2) {
      this.#olderTail = this.#tail;
      this.#tail = [];
      this.#tailBytes = 0;
    }
    this.#tail.push(line);
    this.#tailBytes += bytes;
  }

  #noteCut(count: number, timeMs: number): void {
    this.#push(cutLine(count, timeMs, this.#cutReason));
    this.#forgetCut();
  }

  #forgetCut(): void {
    this.#cutCount = 0;
    this.#olderTail = [];
    this.#tail = [];
    this.#tailBytes = 0;
  }

  #push(line: LogLine): void {
    this.#lines.push(line);
    this.waitingBytes += lineBytes(line);
  }
}

function cutLine(count: number, timeMs: number, reason: string, verb = count === 1 ? 'is' : 'are'): LogLine {
  const text = `${count} ${count === 1 ? 'line' : 'lines'} ${verb} missing here: ${reason}`;
  return { timeMs, source: taskd.LogSource.LOG_SOURCE_CUT, text, cut: count };
}

/**
 * Splits the text of `message` into lines, and passes each line to the `take` callback. Lines that are too long are
 * shortened. A line break at the end is ignored. A short, single-line `message` is passed on without copying.
 */
export function eachLine(message: LogLine, take: (line: LogLine) => void): void {
  const text = message.text ?? '';
  if (text.length * 3 <= logLineBytesMax && !text.includes('\n')) {
    take(message);
    return;
  }
  for (let at = 0; at < text.length || at === 0;) {
    const found = text.indexOf('\n', at);
    const end = found < 0 ? text.length : found;
    const line = text.slice(at, end > at && text[end - 1] === '\r' ? end - 1 : end);
    take({ ...message, text: shortened(line, logLineBytesMax) });
    at = end + 1;
  }
}

function shortened(line: string, bytesMax: number): string {
  if (line.length * 3 <= bytesMax || Buffer.byteLength(line) <= bytesMax) return line;
  const note = `… (the line has ${line.length} characters)`;
  const start = Buffer.from(line.slice(0, bytesMax)).subarray(0, bytesMax - Buffer.byteLength(note));
  // Drop the last character if truncation split it.
  return start.toString().replace(/\ufffd+$/, '') + note;
}
