import { type Candidate, isEnabled, type Picker } from '../picker.js';

/**
 * `specified`: picks the candidate whose id equals `key`, even if that candidate is suspect (possibly down). Returns
 * undefined if no enabled candidate has that id. O(1) for a pick, O(n) for a new list.
 */
export class SpecifiedPicker implements Picker {
  readonly #byId = new Map<string, Candidate>();
  #lastList: readonly Candidate[] | undefined;

  pick<C extends Candidate>(key: string | undefined, candidates: readonly C[]): C | undefined {
    if (candidates !== this.#lastList) this.#useList(candidates);
    return key === undefined ? undefined : (this.#byId.get(key) as C | undefined);
  }

  #useList(candidates: readonly Candidate[]): void {
    this.#lastList = candidates;
    this.#byId.clear();
    for (const candidate of candidates) if (isEnabled(candidate)) this.#byId.set(candidate.id, candidate);
  }
}
