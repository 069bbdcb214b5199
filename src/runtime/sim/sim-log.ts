import type { Logger } from '../../base/logger.js';

/** Maximum number of log lines that are kept for the report of a failure. */
const linesMax = 5_000;

/** The latest log lines of all simulated processes, stamped with virtual time. */
export class SimLog {
  /** Gets the parts of each new line. */
  onMessage: ((message: string, from: string, fields: object) => void) | undefined;
  readonly #lines: string[] = [];
  readonly #nowMs: () => number;
  readonly #print: ((line: string) => void) | undefined;

  constructor(nowMs: () => number, print?: (line: string) => void) {
    this.#nowMs = nowMs;
    this.#print = print;
  }

  get lines(): readonly string[] {
    return this.#lines;
  }

  add(level: string, from: string, fields: object, message: string): void {
    const line = `${this.#nowMs().toFixed(3).padStart(12)} ${level} ${from}: ${message} ${JSON.stringify(fields)}`;
    this.#lines.push(line);
    if (this.#lines.length > linesMax) this.#lines.splice(0, linesMax / 2);
    this.#print?.(line);
    this.onMessage?.(message, from, fields);
  }

  logger(from: string, bindings: object = {}): Logger {
    const at =
      (level: string) =>
      (fields: object, message: string): void =>
        this.add(level, from, { ...bindings, ...fields }, message);
    return {
      debug: at('debug'),
      info: at('info '),
      warn: at('warn '),
      error: at('error'),
      child: (more) => this.logger(from, { ...bindings, ...more }),
    };
  }
}
