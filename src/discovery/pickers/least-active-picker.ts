import type { Candidate } from '../picker.js';
import { LeastDispatchedPicker } from './least-dispatched-picker.js';

/**
 * `least-active`: picks the candidate with the fewest calls in flight relative to its weight. Ties are common under
 * light load. Tied candidates take turns in proportion to their weights, as with `least-dispatched`.
 */
export class LeastActivePicker extends LeastDispatchedPicker {
  override pick<C extends Candidate>(key: string | undefined, candidates: readonly C[]): C | undefined {
    const candidate = super.pick(key, candidates);
    if (candidate !== undefined) this.addActive(candidate.id, 1);
    return candidate;
  }

  done(id: string): void {
    this.addActive(id, -1);
  }
}
