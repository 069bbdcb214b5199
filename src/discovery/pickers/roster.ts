import type { Candidate } from '../picker.js';

/** Callbacks through which `Roster.update` reports assigned and freed rows, so that a picker can update its arrays. */
export interface RosterListener {
  /** The row now belongs to this candidate. It may have belonged to another candidate before. */
  joined(row: number, candidate: Candidate): void;
  left?(row: number): void;
}

/**
 * Assigns a small number, the *row*, to each candidate while it is listed, so that pickers can keep per-candidate data
 * in arrays. A row is reused after its candidate leaves, so the number of rows never exceeds the length of the longest
 * list. `update` takes O(n) time.
 */
export class Roster {
  readonly #rows = new Map<string, number>();
  readonly #free: number[] = [];
  /** For each row, the value of `#listNumber` when its candidate was last seen. */
  readonly #seen: number[] = [];
  #listNumber = 0;

  get size(): number {
    return this.#rows.size;
  }

  /** The row of a listed candidate. */
  rowOf(id: string): number | undefined {
    return this.#rows.get(id);
  }

  /**
   * Replaces the list. Calls `left` for all candidates that are no longer listed, then `joined` for the new ones, in
   * the order of the list.
   */
  update(candidates: readonly Candidate[], listener: RosterListener): void {
    const listNumber = ++this.#listNumber;
    let stayed = 0;
    for (const { id } of candidates) {
      const row = this.#rows.get(id);
      if (row === undefined || this.#seen[row] === listNumber) continue;
      this.#seen[row] = listNumber;
      stayed++;
    }
    if (stayed < this.#rows.size) {
      for (const [id, row] of this.#rows) {
        if (this.#seen[row] === listNumber) continue;
        this.#rows.delete(id);
        this.#free.push(row);
        listener.left?.(row);
      }
    }
    if (stayed === candidates.length) return;
    for (const candidate of candidates) {
      if (this.#rows.has(candidate.id)) continue;
      const row = this.#free.pop() ?? this.#seen.length;
      this.#seen[row] = listNumber;
      this.#rows.set(candidate.id, row);
      listener.joined(row, candidate);
    }
  }
}
