import { withoutStack } from '../../base/error-text.js';
import {
  logFloodSendBytes,
  logPartBytesMax,
  logSendBytesMax,
  logSendMs,
  logUnconfirmedBytesMax,
  logWaitingBytesMax,
} from '../../model/run-log-limits.js';
import { taskd } from '../../net/wire/generated/messages.js';
import type { Clock, Timer } from '../../runtime/clock.js';
import type { Attempt, LoggedAttempt, LogSink } from './attempt.js';
import { AttemptLog, eachLine, type LogLine, lineBytes } from './attempt-log.js';
import { throttleOf } from './report.js';

/** Where to send log lines. */
export interface LogTarget {
  readonly shard: number;
  /**
   * Identifies the broker's current data folder. Run ids are valid only within one folder. The lines of a run that was
   * leased under a different folder are therefore not sent to this target. They stay queued.
   */
  readonly folder?: object;
  /** Stores the lines. Rejects if the write failed or its outcome is unknown. */
  readonly store: (request: taskd.StoreRunLogsRequest.$Properties) => Promise<unknown>;
}

interface Sent {
  readonly log: AttemptLog;
  readonly lines: LogLine[];
  /** True if `log` has more lines waiting to be sent. */
  readonly more: boolean;
}

/**
 * Sends the log lines of a worker's runs to the scheduler every `logSendMs`. Also sends them just before an attempt's
 * report. This keeps a run's log in order: the report can start the next attempt, whose lines might come from a
 * different worker.
 */
export class RunLogs implements LogSink {
  readonly #clock: Clock;
  readonly #target: () => LogTarget | undefined;
  readonly #emptied: () => void;
  /** Logs with unsent lines, longest-waiting first. */
  readonly #waiting = new Set<AttemptLog>();
  #waitingBytes = 0;
  #unconfirmedBytes = 0;
  #periodStartMs: number = Number.NEGATIVE_INFINITY;
  #periodBytes = 0;
  #timer: Timer | undefined;
  #hasEnded = false;
  #isClosed = false;

  /** `target` returns undefined while there is no session. `emptied` is called after each flush that leaves no lines waiting. */
  constructor(clock: Clock, target: () => LogTarget | undefined, emptied: () => void) {
    this.#clock = clock;
    this.#target = target;
    this.#emptied = emptied;
  }

  /** True if no lines are waiting to be sent. */
  get isEmpty(): boolean {
    return this.#waiting.size === 0;
  }

  /** Queues one or more lines of text. `line.timeMs` defaults to the current time. */
  write(attempt: LoggedAttempt, line: LogLine, isLate = false): void {
    if (attempt.report === undefined || isLate) this.#add(attempt, line);
  }

  /**
   * Adds a failed attempt's error to its log lines. Otherwise a retry would lose the error, because a run keeps only
   * the error of its last attempt. Call this before `ended`.
   */
  noteFailure(attempt: Attempt, workerId: string): void {
    const { outcome, error, droppedField } = attempt.report!;
    if (outcome !== taskd.Outcome.OUTCOME_FAILED && outcome !== taskd.Outcome.OUTCOME_TIMED_OUT) return;
    const what = droppedField ? 'was passed on' : throttleOf(attempt.report!) ? 'was throttled' : 'failed';
    const text = `attempt ${attempt.attempt} ${what} on ${workerId}: ${withoutStack(error ?? '')}`;
    this.#add(attempt, { source: taskd.LogSource.LOG_SOURCE_STDERR, text });
  }

  #add(attempt: LoggedAttempt, line: LogLine): void {
    if (this.#isClosed || attempt.folder?.isReplaced) return;
    attempt.lines ??= new AttemptLog(attempt.run, attempt.attempt, attempt.folder);
    const log = attempt.lines;
    line.timeMs ||= this.#clock.wallMs();
    const before = log.waitingBytes;
    eachLine(line, (each) => log.add(each, this.#waitingBytes < logWaitingBytesMax));
    this.#changed(log, before);
  }

  /** Call this when an attempt has ended, before its report is sent. */
  ended({ lines: log, folder, report }: Attempt): void {
    if (log === undefined || folder?.isReplaced) return;
    if (report !== undefined && log.progress !== undefined) report.progress = { done: log.progress };
    const before = log.waitingBytes;
    log.end();
    this.#changed(log, before);
    this.#hasEnded = true;
  }

  /** Flushes all logs if an attempt has ended since the last flush. Call this before sending reports. */
  flushEnded(): void {
    if (this.#hasEnded) this.#flush();
  }

  /** Drops all unsent lines. */
  discard(): void {
    for (const log of this.#waiting) log.take(Number.POSITIVE_INFINITY);
    this.#waiting.clear();
    this.#waitingBytes = 0;
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  /**
   * Updates the byte count and schedules a flush after `log` has changed. The parameter `before` is the previous value
   * of `log.waitingBytes`.
   */
  #changed(log: AttemptLog, before: number): void {
    if (log.waitingBytes === before) return;
    this.#waitingBytes += log.waitingBytes - before;
    this.#waiting.add(log);
    this.#plan();
  }

  #plan(): void {
    if (this.#waiting.size === 0 || this.#isClosed) return;
    this.#timer ??= this.#clock.timer(logSendMs, () => {
      this.#timer = undefined;
      this.#flush();
    });
  }

  #flush(): void {
    this.#hasEnded = false;
    const target = this.#target();
    if (target !== undefined) this.#send(target);
    if (this.isEmpty) this.#emptied();
    else this.#plan();
  }

  #send({ shard, folder, store }: LogTarget): void {
    const now = this.#clock.monotonicMs();
    if (now - this.#periodStartMs >= logSendMs) {
      this.#periodStartMs = now;
      this.#periodBytes = 0;
    }
    let room = Math.min(logSendBytesMax - this.#periodBytes, logUnconfirmedBytesMax - this.#unconfirmedBytes);
    const sent: Sent[] = [];
    let bytes = 0;
    for (const log of this.#waiting) {
      if (log.folder !== folder) continue;
      while (!log.isEmpty) {
        const lines = log.take(Math.min(room, log.isFlooding ? logFloodSendBytes : logPartBytesMax));
        if (lines.length === 0) break;
        const size = lines.reduce((sum, line) => sum + lineBytes(line), 0);
        room -= size;
        bytes += size;
        sent.push({ log, lines, more: !log.isEmpty });
        if (log.isFlooding) break;
      }
      if (log.isEmpty) this.#waiting.delete(log);
      else if (!log.isAnnounced || (log.hasNewProgress && sent.at(-1)?.log !== log))
        sent.push({ log, lines: [], more: true });
      log.isAnnounced = !log.isEmpty;
    }
    if (sent.length === 0) return;
    this.#waitingBytes -= bytes;
    this.#periodBytes += bytes;
    this.#unconfirmedBytes += bytes;
    const parts = sent.map(({ log, lines, more }) => {
      const part: taskd.RunLogPart.$Properties = { run: log.run, attempt: log.attempt, lines, more };
      const progress = log.takeProgress(lines);
      if (progress !== undefined) part.progress = progress;
      if (!more && log.position !== undefined) part.position = log.position;
      return part;
    });
    store({ shard, parts })
      .catch(() => this.#lost(sent))
      .finally(() => {
        this.#unconfirmedBytes -= bytes;
      });
  }

  #lost(sent: readonly Sent[]): void {
    for (const { log, lines } of sent) {
      if (lines.length === 0) continue;
      if (this.#isClosed || this.#waitingBytes >= logWaitingBytesMax) return;
      const before = log.waitingBytes;
      log.lost(lines, 'the server did not confirm the write');
      this.#changed(log, before);
    }
  }
}
