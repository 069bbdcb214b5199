/**
 * The rule for checked entries without `Step.is_required`. Code that begins something new may pass over those that were stored
 * before its latest outcome. Code that returns may pass over the later ones too, except true patches.
 *
 * Code that passes over a true patch must still ask for the first step or call after it. Otherwise it is older than the patch.
 */
import { patchPrefix } from './step-keys.js';

export class PassableEntries {
  /** By name: the index of the entry, and the true patches that directly precede it. */
  readonly #entries = new Map<string, { readonly index: number; readonly patches: readonly string[] }>();
  readonly #lastPatches: string[] = [];

  add(name: string, index: number): void {
    const isPatch = name.startsWith(patchPrefix);
    this.#entries.set(name, { index, patches: isPatch ? [] : this.#lastPatches.splice(0) });
    if (isPatch) this.#lastPatches.push(name);
  }

  /** Removes those from `unasked` that the code may pass over. `latest` is the place of its latest outcome. */
  passOver(unasked: Set<string>, latest: number, code: 'begins' | 'returns'): void {
    const passed = [...this.#entries].filter(([name, { index, patches }]) => {
      if (index > latest && (code === 'begins' || name.startsWith(patchPrefix))) return false;
      return !patches.some((patch) => unasked.has(patch));
    });
    for (const [name] of passed) unasked.delete(name);
  }
}
