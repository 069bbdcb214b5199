/** Applies model/past-check.ts for an HTTP worker with "checksSteps". See worker-trail.ts for its trail. */
import type { JournalReader } from '../../model/journal/journal-reader.js';
import { PastCheck } from '../../model/past-check.js';
import { everything, type Removed } from '../../model/removed.js';
import { isCatchUp } from '../../model/step-kinds.js';
import type { JournalStart, Step } from '../../worker/steps/journal-link.js';
import { followed } from './worker-trail.js';

export interface CheckRequest {
  readonly trail: readonly string[];
  /** The names that will be stored with `Step.is_catch_up`. */
  readonly catchUp?: readonly string[] | null | undefined;
  readonly removed?: Removed | null | undefined;
}

export class HttpPast {
  readonly #start: JournalStart;
  readonly #journal: JournalReader;
  readonly #requires: boolean;
  /** The checked entries of earlier executions. */
  readonly #entries: Parameters<PastCheck['read']>[] = [];
  #lister: PastCheck | undefined;

  /** `requires`: the worker's entries get `Step.is_required`. */
  constructor(start: JournalStart, journal: JournalReader, requires: boolean) {
    this.#start = start;
    this.#journal = journal;
    this.#requires = requires;
  }

  /** Takes each entry, in order. */
  read(step: Step, id: number, index: number): void {
    const { kind, name, insteadOf, isChecked, isRequired, underWay, beginsList } = step;
    if (isChecked && index < this.#start.length)
      this.#entries.push([{ kind, name, insteadOf, isChecked, isRequired, underWay, beginsList } as Step, id, index]);
  }

  comparison({ trail, catchUp, removed }: CheckRequest): PastCheck['comparison'] {
    const check = this.#newCheck(removed ?? undefined);
    followed(this.#journal, this.#start, trail, { check, catchUp: new Set(catchUp) });
    return check.comparison;
  }

  /** The worker wants to begin this. It has held back what it must, so this only lists the name. */
  begins(name: string): void {
    this.#list.asked(name, !this.#journal.steps.has(name), Number.POSITIVE_INFINITY);
  }

  storing(step: Step, isRequired = true): void {
    if (!isCatchUp(step)) this.#list.storing(step, isRequired && this.#requires);
  }

  /** See `PastCheck.leftUnderWay`. */
  leftUnderWay(redone?: readonly string[]): number[] {
    return this.#list.leftUnderWay(redone);
  }

  get #list(): PastCheck {
    return (this.#lister ??= this.#newCheck(everything));
  }

  #newCheck(removed: Removed | undefined): PastCheck {
    const check = new PastCheck(this.#start, this.#journal);
    for (const entry of this.#entries) check.read(...entry);
    check.loaded(removed);
    return check;
  }
}
