import { logLineBytesMax, logSendMs } from '../../model/run-log-limits.js';
import { taskd } from '../../net/wire/generated/messages.js';
import type { Clock, Timer } from '../../runtime/clock.js';
import type { Attempt, LogSink } from '../attempts/attempt.js';
import { AttemptLog, eachLine, type LogLine } from '../attempts/attempt-log.js';

const sources = { stdout: taskd.LogSource.LOG_SOURCE_STDOUT, stderr: taskd.LogSource.LOG_SOURCE_STDERR };

/** Collects pieces of stdout and stderr, and passes them on as whole lines. */
export class OutputLines {
  readonly #take: (line: LogLine) => void;
  /** Output that doesn't end with a line break yet. */
  readonly #partial = { stdout: '', stderr: '' };

  constructor(take: (line: LogLine) => void) {
    this.#take = take;
  }

  add(name: 'stdout' | 'stderr', text: string): void {
    const end = text.lastIndexOf('\n');
    const whole = end < 0 ? '' : this.#partial[name] + text.slice(0, end + 1);
    this.#partial[name] = end < 0 ? this.#partial[name] + text : text.slice(end + 1);
    if (whole !== '') this.#take({ source: sources[name], text: whole });
    if (this.#partial[name].length > logLineBytesMax) this.add(name, '\n');
  }

  /** Passes on any remaining output that lacks a final line break. */
  end(): void {
    for (const name of ['stdout', 'stderr'] as const) if (this.#partial[name] !== '') this.add(name, '\n');
  }
}

/**
 * The log of the current attempt in a processor's own thread or process. Sends the lines to the worker's main thread.
 * Applies the size and rate limits first (see `AttemptLog`), so that a flood of lines doesn't reach that thread. Sends
 * each line immediately, because a CPU-bound processor may never yield to the event loop. Of the progress beyond the
 * limits, it sends one line per millisecond at once, and the last one by a timer.
 */
export class HostLog implements LogSink {
  readonly #clock: Clock;
  readonly #send: (leaseToken: number, lines: readonly LogLine[]) => void;
  #attempt: Attempt | undefined;
  /** The millisecond of the latest progress line. */
  #progressMs = 0;
  #timer: Timer | undefined;
  readonly output: OutputLines = new OutputLines((line) => this.#attempt?.log(line));

  constructor(clock: Clock, send: (leaseToken: number, lines: readonly LogLine[]) => void) {
    this.#clock = clock;
    this.#send = send;
  }

  begin(attempt: Attempt): void {
    this.output.end();
    this.#attempt = attempt;
    attempt.lines = new AttemptLog(attempt.run, attempt.attempt);
  }

  /** Sends the current attempt's remaining lines, and ends its log. Call this before the attempt's report is sent. */
  end(): void {
    if (this.#attempt === undefined) return;
    this.output.end();
    this.#attempt.lines!.end();
    this.#flush(this.#attempt);
    this.#attempt = undefined;
  }

  write(attempt: Attempt, line: LogLine): void {
    if (attempt !== this.#attempt) return;
    line.timeMs = this.#clock.wallMs();
    eachLine(line, (each) => attempt.lines!.add(each));
    const progressMs = line.progress == null ? this.#progressMs : Math.floor(line.timeMs);
    this.#flush(attempt, progressMs !== this.#progressMs);
    this.#progressMs = progressMs;
  }

  #flush(attempt: Attempt, withHeld = true): void {
    const taken = attempt.lines!.take(Number.POSITIVE_INFINITY, withHeld);
    if (taken.length > 0) this.#send(attempt.token, taken);
    if (attempt.lines!.isEmpty) {
      this.#timer?.cancel();
      this.#timer = undefined;
    } else this.#timer ??= this.#clock.timer(logSendMs, () => this.#flush(attempt));
  }
}
