/** Applies model/past-check.ts for an HTTP worker with "checksSteps". See worker-trail.ts for its trail. */
import type { JournalReader } from '../../model/journal/journal-reader.js';
import { PastCheck } from '../../model/past-check.js';
import { isCatchUp } from '../../model/step-kinds.js';
import type { JournalStart, Step } from '../../worker/steps/journal-link.js';
import { followed } from './worker-trail.js';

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

  /** `catchUp` has the names that will be stored with `Step.is_catch_up`. */
  comparison(journal: JournalReader, trail: readonly string[], catchUp: readonly string[]): PastCheck['comparison'] {
    const check = this.#newCheck();
    followed(journal, this.#start, trail, { check, catchUp: new Set(catchUp) });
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
