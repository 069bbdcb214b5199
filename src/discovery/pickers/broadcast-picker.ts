import { type Candidate, isEnabled, type Picker, usable } from '../picker.js';

/**
 * `broadcast`: `pickAll` returns all enabled candidates, even those suspected to be down. `pick` cycles through the
 * candidates that `usable()` returns, in list order, and ignores their weights. So each cycle picks every usable
 * candidate once.
 */
export class BroadcastPicker implements Picker {
  #lastList: readonly Candidate[] | undefined;
  #usable: readonly Candidate[] = [];
  #next = 0;

  pick<C extends Candidate>(_key: string | undefined, candidates: readonly C[]): C | undefined {
    if (candidates !== this.#lastList) {
      this.#lastList = candidates;
      this.#usable = usable(candidates);
    }
    if (this.#next >= this.#usable.length) this.#next = 0;
    return this.#usable[this.#next++] as C | undefined;
  }

  pickAll<C extends Candidate>(_key: string | undefined, candidates: readonly C[]): readonly C[] {
    return candidates.filter(isEnabled);
  }
}
