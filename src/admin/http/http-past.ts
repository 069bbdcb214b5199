/** Applies model/past-check.ts for an HTTP worker with "checksSteps". See worker-trail.ts for its trail. */
import { isCatchUp, PastCheck } from '../../model/past-check.js';
import type { JournalStart, Step } from '../../worker/steps/journal-link.js';

/** What the journal has for a name. `place` is absent while it has no outcome. */
export type StoredName = { readonly isCatchUp: boolean; readonly place: number | undefined } | undefined;

export class HttpPast {
  readonly #start: JournalStart;
  /** The checked entries of earlier executions. */
  readonly #entries: Parameters<PastCheck['read']>[] = [];
  #lister: PastCheck | undefined;

  constructor(start: JournalStart) {
    this.#start = start;
  }

  /** Takes each entry, in order. */
  read(step: Step, id: number, index: number): void {
    const { kind, name, insteadOf, isOwnCancel, isChecked, underWay, beginsList } = step;
    if (isChecked && index < this.#start.length)
      this.#entries.push([{ kind, name, insteadOf, isOwnCancel, isChecked, underWay, beginsList } as Step, id, index]);
  }

  /** `aside` has the names that are aside if they have no entry. */
  comparison(
    trail: readonly string[],
    aside: ReadonlySet<string>,
    stored: (name: string) => StoredName,
  ): PastCheck['comparison'] {
    const check = this.#newCheck();
    const asked = new Set<string>();
    let latest = -1;
    for (const name of trail) {
      const entry = stored(name);
      const counts = !(entry?.isCatchUp ?? aside.has(name));
      if (!asked.has(name)) check.asked(name, counts && entry === undefined, latest);
      else if (counts) latest = Math.max(latest, entry?.place ?? Number.POSITIVE_INFINITY);
      asked.add(name);
    }
    return check.comparison;
  }

  /** The worker wants to begin something that has no entry. It has held back what it must, so this only lists the name. */
  begins(name: string): void {
    this.#list.asked(name, true, Number.POSITIVE_INFINITY);
  }

  storing(step: Step): void {
    if (!isCatchUp(step)) this.#list.storing(step);
  }

  /** See `PastCheck.leftUnderWay`. */
  leftUnderWay(redone?: readonly string[]): number[] {
    return this.#list.leftUnderWay(redone);
  }

  get #list(): PastCheck {
    return (this.#lister ??= this.#newCheck());
  }

  #newCheck(): PastCheck {
    const check = new PastCheck(this.#start);
    for (const entry of this.#entries) check.read(...entry);
    check.loaded();
    return check;
  }
}
