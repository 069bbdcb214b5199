import type { Logger } from '../base/logger.js';
import type { Clock } from '../runtime/clock.js';

const periodMs = 10_000;
/** Of each message, at most this many sources are named in one period. */
const sourcesMax = 10;
const textMax = 300;

interface Period {
  readonly startMs: number;
  readonly sources: Set<string>;
  skipped: number;
}

/** Logs what executors do wrong. One of them can neither flood the log, nor hide the others, nor put the token there. */
export class Warnings {
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #token: string;
  readonly #periods = new Map<string, Period>();

  constructor(clock: Clock, logger: Logger, token: string) {
    this.#clock = clock;
    this.#logger = logger;
    this.#token = token;
  }

  /** `message` must be a constant. `from` is the executor or the peer's address. */
  warn(message: string, from: string, fields: Readonly<Record<string, string | number>> = {}): void {
    const nowMs = this.#clock.monotonicMs();
    let period = this.#periods.get(message);
    if (period === undefined || nowMs - period.startMs >= periodMs) {
      period = { startMs: nowMs, sources: new Set(), skipped: period?.skipped ?? 0 };
      this.#periods.set(message, period);
    }
    if (period.sources.has(from) || period.sources.size >= sourcesMax) {
      period.skipped++;
      return;
    }
    period.sources.add(from);
    const shown = Object.entries({ from, ...fields }).map(([name, value]) => [
      name,
      typeof value === 'string' ? this.#withoutToken(value).slice(0, textMax) : value,
    ]);
    this.#logger.warn({ ...Object.fromEntries(shown), skipped: period.skipped || undefined }, message);
    period.skipped = 0;
  }

  #withoutToken(text: string): string {
    return this.#token === '' ? text : text.replaceAll(this.#token, '…');
  }
}
