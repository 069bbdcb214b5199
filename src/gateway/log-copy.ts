import { logLinesPerSecondMax, logTailBytes } from '../model/run-log-limits.js';
import { taskd } from '../net/wire/generated/messages.js';
import { eachLine, type LogLine, lineBytes } from '../worker/attempts/attempt-log.js';
import type { Answer } from './executor-client.js';
import { type LogPage, logPageIn, refusesLogId } from './wire.js';

const { LOG_SOURCE_LOG, LOG_SOURCE_CUT } = taskd.LogSource;

/** A Java executor reads the whole file for each call. So only one in `largePolls` polls reads a log above this size. */
const largeCharacters = 8 * 1024 * 1024;
const largePolls = 30;
/** Ends a poll of an executor that never stops sending full pages. */
const pagesMax = 1_000;

export interface LogEnds {
  read(fromLine: number): Promise<Answer>;
  /** Another gateway would go on after `lastLine`. */
  write(line: LogLine, lastLine: number): void;
  /** Called once if the rest of the log can't be read. */
  gaveUp(why: string): void;
}

/**
 * Copies the log of one attempt from its executor, each line once. A poll writes as many lines as a run's log takes in
 * a second. Of a larger *burst*, the last lines wait for the next poll, and those in between are dropped.
 */
export class LogCopy {
  readonly #ends: LogEnds;
  #readLines: number;
  #characters = 0;
  #polls = 0;
  #waiting: LogLine[] = [];
  /** The number of lines that were dropped before `#waiting`. */
  #dropped = 0;
  #isOver = false;
  #reading: Promise<void> = Promise.resolve();

  constructor(copiedLines: number, ends: LogEnds) {
    this.#ends = ends;
    this.#readLines = copiedLines;
  }

  get hasLines(): boolean {
    return this.#readLines > 0;
  }

  async poll(): Promise<void> {
    if (this.#characters <= largeCharacters || ++this.#polls % largePolls === 0) await this.copy();
    else this.#write(logLinesPerSecondMax);
  }

  /** Copies the new lines, after any read that is in progress. The next call repeats a read that has failed. */
  copy(): Promise<void> {
    this.#reading = this.#reading.then(() => this.#read());
    return this.#reading;
  }

  /** Writes all waiting lines, and reads no more. Give `why` if the executor may have more lines. */
  end(why?: string): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#write(Number.POSITIVE_INFINITY);
    if (why !== undefined) this.#ends.gaveUp(why);
  }

  async #read(): Promise<void> {
    let room = logLinesPerSecondMax;
    for (let pages = 0; pages < pagesMax && !this.#isOver; pages++) {
      const fromLine = this.#readLines + 1;
      const answer = await this.#ends.read(fromLine);
      if (this.#isOver) return;
      if (answer.kind === 'too-large') return this.end(answer.message);
      if (answer.kind === 'reply' && refusesLogId(answer)) return this.end('DotXxlJob finds only logs with 32-bit ids');
      const page = answer.kind === 'reply' ? logPageIn(answer, fromLine) : undefined;
      const unseen = page === undefined ? 0 : this.#take(page);
      room -= this.#write(room);
      this.#dropMiddle(unseen);
      if (!page?.isFull) return;
    }
  }

  /** Queues the lines of a page. Returns how many of them a shortened answer lacks. */
  #take({ text, lastLine }: LogPage): number {
    const [count, before] = [lastLine - this.#readLines, this.#waiting.length];
    eachLine({ source: LOG_SOURCE_LOG, text }, (line) => this.#waiting.push(line));
    this.#readLines = lastLine;
    this.#characters += Math.max(text.length, count);
    return Math.max(0, count - (this.#waiting.length - before));
  }

  /** Writes at most `room` waiting lines, and returns their number. */
  #write(room: number): number {
    const lines = this.#waiting.splice(0, room);
    const lastLine = Math.max(0, this.#readLines - this.#waiting.length);
    if (lines.length > 0 && this.#dropped > 0) {
      const text = `${this.#dropped} lines are missing here: an attempt may log at most ${logLinesPerSecondMax} lines per second`;
      this.#ends.write({ source: LOG_SOURCE_CUT, text, cut: this.#dropped }, lastLine);
      this.#dropped = 0;
    }
    for (const line of lines) this.#ends.write(line, lastLine);
    return lines.length;
  }

  #dropMiddle(unseen: number): void {
    let bytes = 0;
    const count = this.#waiting.findLastIndex((line) => (bytes += lineBytes(line)) > logTailBytes) + 1;
    if (count === 0) return;
    this.#dropped += count + unseen;
    this.#waiting = this.#waiting.slice(count);
  }
}
