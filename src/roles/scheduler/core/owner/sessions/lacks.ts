import { doubledMs } from '../../../../../base/doubling.js';
import { errorLine } from '../../../../../base/error-text.js';

/** The pause before a worker is asked again for a processor. It doubles with each probe that fails. */
const pauseMsMin = 1_000;
export const pauseMsMax = 30_000;
/** A worker that has kept a probe for this long has the processor. Its report could take hours. */
const acceptedMs = 10_000;
const lacksMax = 1_000;
const errorLengthMax = 200;

interface Lack {
  readonly error: string;
  readonly failedProbes: number;
  /** When the worker may get a probe. Monotonic clock. */
  readonly dueMs: number;
  /** When it got that probe. */
  probedMs: number | undefined;
}

/**
 * The processors that a worker which takes any processor has turned out to lack. Its program can be replaced without a
 * new session, so after a pause it gets a *probe*: a single run of that processor. A probe that fails uses no attempt.
 *
 * Only the owner has this state, and a new session begins without it.
 */
export class Lacks {
  readonly #byName = new Map<string, Lack>();

  /** Notes a report with `unfit`. Returns false if there is no room for it. */
  note(processor: string, error: string, monoMs: number): boolean {
    const known = this.#byName.get(processor);
    // The runs that the worker got before its first report don't prolong the pause.
    if (known !== undefined && known.probedMs === undefined) return true;
    if (known === undefined && !this.#makeRoom(monoMs)) return false;
    const failedProbes = known === undefined ? 0 : known.failedProbes + 1;
    const dueMs = monoMs + doubledMs(pauseMsMin, pauseMsMax, failedProbes);
    const line = errorLine(error).slice(0, errorLengthMax);
    this.#byName.set(processor, { error: line, failedProbes, dueMs, probedMs: undefined });
    return true;
  }

  #makeRoom(monoMs: number): boolean {
    if (this.#byName.size < lacksMax) return true;
    for (const name of this.#byName.keys()) if (this.mayGet(name, monoMs)) return this.#byName.delete(name);
    return false;
  }

  /** Call this when the worker has executed a run of the processor. */
  found(processor: string): void {
    this.#byName.delete(processor);
  }

  /** Call this when the worker gets a run of the processor. */
  leased(processor: string, monoMs: number): void {
    const lack = this.#byName.get(processor);
    if (lack !== undefined) lack.probedMs ??= monoMs;
  }

  has(processor: string): boolean {
    return this.#byName.has(processor);
  }

  mayGet(processor: string, monoMs: number): boolean {
    const lack = this.#byName.get(processor);
    return lack === undefined || (lack.probedMs === undefined ? monoMs >= lack.dueMs : isAccepted(lack, monoMs));
  }

  /** The first line of the worker's last error for a processor that it lacks. */
  errorOf(processor: string): string {
    return this.#byName.get(processor)?.error ?? '';
  }

  names(monoMs: number): string[] {
    return [...this.#byName].flatMap(([name, lack]) => (isAccepted(lack, monoMs) ? [] : name)).sort();
  }
}

function isAccepted({ probedMs }: Lack, monoMs: number): boolean {
  return probedMs !== undefined && monoMs - probedMs >= acceptedMs;
}
