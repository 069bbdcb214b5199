import { BoundedMap } from '../../base/bounded-map.js';
import { loggedText } from '../../base/logged-error.js';
import type { Logger } from '../../base/logger.js';
import { performanceNow } from './real-timers.js';

/** Minimum interval between identical lines. */
const repeatMs = 10_000;
/** Maximum number of lines that are remembered to detect repeats. */
const rememberedMax = 1_000;
const lineLengthMax = 2_000;
/** Maximum number of bytes buffered while standard error isn't being read. Further lines are dropped. */
const waitingBytesMax = 1024 * 1024;

/** What a line was made from. */
export interface LogEntry {
  readonly level: 'warning' | 'error';
  readonly fields: object;
  /** The message with its fields. */
  readonly text: string;
}

interface Told {
  atMs: number;
  /** Number of repeats suppressed since `atMs`. */
  more: number;
}

/**
 * The default logger of clients and workers. Writes warnings and errors to standard error, one line each. If the same
 * line is logged again and again, for example about an unreachable server, it is written once every ten seconds, with
 * the number of repeats.
 */
export class StderrLogger implements Logger {
  readonly #write: (line: string, entry: LogEntry) => void;
  readonly #nowMs: () => number;
  readonly #bindings: object;
  readonly #told: Map<string, Told>;

  constructor(
    write: (line: string, entry: LogEntry) => void = toStandardError,
    nowMs: () => number = performanceNow,
    bindings: object = {},
    told: Map<string, Told> = new BoundedMap(rememberedMax, 'clear'),
  ) {
    this.#write = write;
    this.#nowMs = nowMs;
    this.#bindings = bindings;
    this.#told = told;
  }

  debug(): void {}

  info(): void {}

  warn(fields: object, message: string): void {
    this.#tell('warning', fields, message);
  }

  error(fields: object, message: string): void {
    this.#tell('error', fields, message);
  }

  child(bindings: object): Logger {
    return new StderrLogger(this.#write, this.#nowMs, { ...this.#bindings, ...bindings }, this.#told);
  }

  #tell(level: LogEntry['level'], fields: object, message: string): void {
    const text = message + textOf({ ...this.#bindings, ...fields });
    const line = `taskd ${level}: ${text}`.slice(0, lineLengthMax);
    const nowMs = this.#nowMs();
    const before = this.#told.get(line);
    if (before !== undefined && nowMs - before.atMs < repeatMs) {
      before.more++;
      return;
    }
    this.#told.set(line, { atMs: nowMs, more: 0 });
    this.#write(
      `${line}${before === undefined || before.more === 0 ? '' : ` (repeated ${before.more} times since it was last shown)`}\n`,
      { level, fields, text },
    );
  }
}

/** Drops the line if standard error is full or broken, for example because its reader has gone. */
export function toStandardError(line: string): void {
  if (process.stderr.writableLength < waitingBytesMax) process.stderr.write(line, afterWrite);
}

/** The stream emits 'error' after this callback. Without a listener, that would end the application. */
function afterWrite(error: Error | null | undefined): void {
  if (error) process.stderr.off('error', ignore).once('error', ignore);
}

function ignore(): void {}

/** Formats fields as JSON. Replaces each error with its message and causes, which `JSON.stringify` would omit. */
function textOf(fields: object): string {
  const text = JSON.stringify(fields, (_name, value: unknown) => (value instanceof Error ? loggedText(value) : value));
  return text === '{}' ? '' : ` ${text}`;
}
