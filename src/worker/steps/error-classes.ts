/**
 * Gives the failures of an execution's steps their classes. A class that isn't listed is known only to a worker in which a
 * step has thrown it. Elsewhere the code may take another branch, so this notes which class it has lacked.
 */
import { ThrownClasses } from '../../model/thrown-classes.js';
import { type Classes, noClasses } from '../../model/values/classes.js';
import type { ExecutionCore } from './core/execution-core.js';
import type { Manner, Slot } from './core/slot.js';
import { partsOf } from './error-classifier.js';
import type { Step } from './journal-link.js';
import { errorOfOutcome, failureStep } from './step-errors.js';

interface Attempt {
  readonly classes: Classes;
  readonly stepHost: { readonly thrownClasses?: ThrownClasses | undefined } | undefined;
}

export class ErrorClasses<A extends Manner & { readonly classes?: Classes | undefined }> {
  readonly #attempt: Attempt;
  readonly #core: ExecutionCore<A>;
  readonly #known: ThrownClasses;
  /** The errors that lack a class. */
  #lacking: Set<unknown> | undefined;
  /** `Trail.latest` when the code got the last of them. */
  #latest = -1;

  constructor(attempt: Attempt, core: ExecutionCore<A>) {
    this.#attempt = attempt;
    this.#core = core;
    this.#known = new ThrownClasses(attempt.stepHost!.thrownClasses);
  }

  failureOf({ name }: Slot<A>, thrown: unknown): Step {
    return failureStep(name, thrown, this.#attempt.classes, this.#known);
  }

  /** Returns what the request in `slot` rejects with. */
  errorOf(slot: Slot<A>, failure: Step): Error {
    const classes = noClasses.with(slot.ask!.classes).with(this.#attempt.classes);
    // A child may have executed anywhere. Its error must be the same on all workers, or no list could make them agree.
    if (slot.kind !== 'step') return errorOfOutcome(slot, failure, classes);
    let lacked: string | undefined;
    const error = errorOfOutcome(slot, failure, classes, (names) => {
      const prototype = this.#known.prototypeOf(names);
      if (prototype === undefined) lacked ??= names[0];
      return prototype;
    });
    if (lacked === undefined) return error;
    (this.#lacking ??= new Set()).add(error);
    this.#latest = this.#core.trail.latest;
    this.#core.lackedClass = lacked;
    return error;
  }

  /** True if the code passes on an error that lacks a class, or throws directly after one. */
  mayExplain(thrown: unknown): boolean {
    const lacking = this.#lacking;
    if (lacking === undefined) return false;
    return this.#latest === this.#core.trail.latest || partsOf(thrown).some((each) => lacking.has(each));
  }
}
