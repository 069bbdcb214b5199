/** Says when a candidate whose calls fail is taken out of load balancing, and for how long. */
export interface OutlierOptions<D = number> {
  /**
   * A candidate is ejected (taken out of load balancing) after this many failed calls in a row. 0 turns ejection off.
   * Default 5.
   */
  readonly errorsInRow: number;
  /** Length of the first ejection in milliseconds. The n-th ejection is n times as long. Default 30,000. */
  readonly ejectionMs: D;
  /** Maximum length of an ejection in milliseconds. Default 300,000. */
  readonly ejectionMsMax: D;
  /**
   * Soft limit on the fraction of candidates ejected at once. The limit is never less than one candidate. Once the
   * limit is reached, another candidate is ejected only after 4 × `errorsInRow` consecutive failures. Default 0.1.
   */
  readonly shareMax: number;
}

/**
 * Once `shareMax` is reached, an ejection requires `patience` × `errorsInRow` consecutive failures. A dead candidate
 * still reaches that number. An overloaded candidate is unlikely to, because each successful call resets its count.
 */
const patience = 4;

export const outlierDefaults: OutlierOptions = {
  errorsInRow: 5,
  ejectionMs: 30_000,
  ejectionMsMax: 300_000,
  shareMax: 0.1,
};

interface History {
  errorsInRow: number;
  /**
   * Number of ejections so far. It decreases by one for each `ejectionMs` that passes after `untilMs`. The decrease is
   * applied only at the next ejection.
   */
  ejections: number;
  /** When the current ejection will end, or when the last one ended. */
  untilMs: number;
  isEjected: boolean;
}

/**
 * Ejects candidates that keep failing, as Envoy's outlier detection does after consecutive errors. Pure. A candidate is
 * either IN (takes part in load balancing) or OUT (ejected). With the default options:
 *
 *   IN ──5 errors in a row──▶ OUT ──30 s × number of ejections, at most 300 s──▶ IN, error count reset to 0
 *
 * Once a tenth of the candidates (at least one) are OUT, ejecting another takes 20 errors in a row. Results that arrive
 * while a candidate is OUT are ignored. For every 30 s that a candidate is IN, its number of ejections decreases by
 * one. (Envoy decreases the number every 10 s.)
 */
export class Outliers {
  readonly #options: OutlierOptions;
  readonly #histories = new Map<string, History>();
  readonly #ejected = new Set<string>();

  constructor(options: OutlierOptions) {
    this.#options = options;
  }

  get ejectedCount(): number {
    return this.#ejected.size;
  }

  /** Adds a new or restarted candidate, with its counts of errors and ejections at zero. */
  add(id: string): void {
    this.#ejected.delete(id);
    this.#histories.set(id, { errorsInRow: 0, ejections: 0, untilMs: Number.NEGATIVE_INFINITY, isEjected: false });
  }

  remove(id: string): void {
    this.#ejected.delete(id);
    this.#histories.delete(id);
  }

  isEjected(id: string): boolean {
    return this.#ejected.has(id);
  }

  /** When the next ejection ends, or infinity if no candidate is ejected. */
  get nextReturnMs(): number {
    let nextMs = Number.POSITIVE_INFINITY;
    for (const id of this.#ejected) nextMs = Math.min(nextMs, this.#histories.get(id)!.untilMs);
    return nextMs;
  }

  /** Readmits candidates whose ejection has expired. */
  advance(nowMs: number): void {
    for (const id of this.#ejected) if (this.#histories.get(id)!.untilMs <= nowMs) this.readmit(id, nowMs);
  }

  /** Readmits a candidate, even if its ejection has not expired yet. */
  readmit(id: string, nowMs: number): void {
    const history = this.#histories.get(id);
    if (history?.isEjected !== true) return;
    history.isEjected = false;
    history.untilMs = Math.min(history.untilMs, nowMs);
    history.errorsInRow = 0;
    this.#ejected.delete(id);
  }

  /**
   * Notes the result of a call. `count` is the total number of candidates. Returns true if this result ejects the
   * candidate.
   */
  record(id: string, isOk: boolean, nowMs: number, count: number): boolean {
    const history = this.#histories.get(id);
    if (history === undefined || history.isEjected) return false;
    if (isOk) {
      history.errorsInRow = 0;
      return false;
    }
    const { errorsInRow, ejectionMs, ejectionMsMax, shareMax } = this.#options;
    history.errorsInRow++;
    if (errorsInRow === 0 || history.errorsInRow < errorsInRow) return false;
    const isBeyondShare = this.#ejected.size >= Math.max(1, Math.floor(count * shareMax));
    if (isBeyondShare && history.errorsInRow < patience * errorsInRow) return false;
    if (history.ejections > 0) {
      const forgotten = Math.floor((nowMs - history.untilMs) / ejectionMs);
      history.ejections = Math.max(0, history.ejections - forgotten);
    }
    history.ejections++;
    history.untilMs = nowMs + Math.min(ejectionMs * history.ejections, Math.max(ejectionMs, ejectionMsMax));
    history.isEjected = true;
    this.#ejected.add(id);
    return true;
  }
}
