import { logLineBytesMax } from '../base/run-log-limits.js';
import type { Clock } from '../runtime/clock.js';
import { taskd } from '../wire/generated/messages.js';
import type { Attempt } from './attempt.js';
import { AttemptLog, eachLine, type LogLine } from './attempt-log.js';
import type { LogSink } from './run-logs.js';

const sources = { stdout: taskd.LogSource.LOG_SOURCE_STDOUT, stderr: taskd.LogSource.LOG_SOURCE_STDERR };

/**
 * The log of the current attempt in a processor's own thread or process. Enforces the limits before sending, so that a
 * flood of lines doesn't reach the worker. Sends each line immediately, because a CPU-bound processor may never yield
 * to the event loop.
 */
export class HostLog implements LogSink {
  readonly #clock: Clock;
  readonly #send: (leaseToken: number, lines: readonly LogLine[]) => void;
  #attempt: Attempt | undefined;
  /** Output that doesn't end with a line break yet. */
  readonly #partial = { stdout: '', stderr: '' };

  constructor(clock: Clock, send: (leaseToken: number, lines: readonly LogLine[]) => void) {
    this.#clock = clock;
    this.#send = send;
  }

  begin(attempt: Attempt): void {
    this.#attempt = attempt;
    attempt.lines = new AttemptLog(attempt.run, attempt.attempt);
    this.#partial.stdout = '';
    this.#partial.stderr = '';
  }

  /** Call this before the attempt's report is sent. */
  end(): void {
    if (this.#attempt === undefined) return;
    for (const name of ['stdout', 'stderr'] as const) if (this.#partial[name] !== '') this.output(name, '\n');
    this.#attempt.lines!.end();
    this.#flush(this.#attempt);
    this.#attempt = undefined;
  }

  write(attempt: Attempt, line: LogLine): void {
    if (attempt !== this.#attempt) return;
    line.timeMs = this.#clock.wallMs();
    eachLine(line, (each) => attempt.lines!.add(each));
    this.#flush(attempt);
  }

  output(name: 'stdout' | 'stderr', text: string): void {
    if (this.#attempt === undefined) return;
    const end = text.lastIndexOf('\n');
    const whole = end < 0 ? '' : this.#partial[name] + text.slice(0, end + 1);
    this.#partial[name] = end < 0 ? this.#partial[name] + text : text.slice(end + 1);
    if (whole !== '') this.write(this.#attempt, { source: sources[name], text: whole });
    if (this.#partial[name].length > logLineBytesMax) this.output(name, '\n');
  }

  #flush({ lines, token }: Attempt): void {
    const taken = lines!.take(Number.POSITIVE_INFINITY);
    if (taken.length > 0) this.#send(token, taken);
  }
}
