import type { Verdict } from './snapshots.js';

const verdictsMax = 10_000;

/** Verdicts on the most recent job changes, keyed by the offset of each change. Clients wait for these verdicts. */
export class Verdicts {
  readonly #verdicts: Map<number, Verdict> = new Map<number, Verdict>();

  get(offset: number): Verdict | undefined {
    return this.#verdicts.get(offset);
  }

  set(offset: number, verdict: Verdict): void {
    this.#verdicts.set(offset, verdict);
    if (this.#verdicts.size > verdictsMax) this.#verdicts.delete(this.#verdicts.keys().next().value!);
  }
}
