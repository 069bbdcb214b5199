/** Takes the scheduler's place for the output of a run in a unit test. Its rules are those of run-outputs.ts there. */
import { type OutputValue, outputBytes, outputRunBytesMax } from '../../model/run-output.js';
import { taskd } from '../../net/wire/generated/messages.js';
import type { OutputHost, OutputLink } from '../output/output-link.js';
import type { Step } from '../steps/journal-link.js';

/** @internal */
export class MemoryOutput implements OutputHost<unknown> {
  readonly isSupported = true;
  readonly #take: (value: OutputValue) => void;
  /** The open passages, by their steps. That of code outside steps has the empty name. */
  readonly #open = new Map<string, number>();
  #count = 0;
  #roomBytes = outputRunBytesMax;
  /** The number of values from code outside steps: all, the kept ones, and those at the last suspension. */
  #outside = 0;
  #kept = 0;
  #atSuspension = 0;

  /** `take` also gets the discards. */
  constructor(take: (value: OutputValue) => void) {
    this.#take = take;
  }

  linkOf(): OutputLink {
    let outside = 0;
    const add = (value: OutputValue): void => {
      const step = value.step ?? '';
      if (value.isNew) outside = Math.max(outside, this.#atSuspension);
      if (step === '' && ++outside <= this.#outside) return;
      if (step === '') this.#outside = outside;
      this.#count++;
      const passage = this.#open.get(step) ?? this.#count;
      this.#open.set(step, passage);
      this.#roomBytes -= outputBytes(value);
      this.#take({ ...value, passage });
    };
    return { add, flush: async () => ({ roomBytes: this.#roomBytes }) };
  }

  /** Call this before each execution. */
  leased(): void {
    this.#outside = this.#kept;
    for (const step of this.#open.keys()) this.#discard(step);
  }

  stepStored({ kind, name }: Step): void {
    this.#keepOutside();
    if (kind === taskd.StepKind.STEP_KIND_RESULT) this.#open.delete(name!);
    else this.#discard(name!);
  }

  suspended(): void {
    this.#keepOutside();
    this.#atSuspension = this.#outside;
  }

  succeeded(): void {
    this.#keepOutside();
    for (const step of this.#open.keys()) this.#discard(step);
  }

  #keepOutside(): void {
    this.#kept = this.#outside;
    this.#open.delete('');
  }

  #discard(step: string): void {
    const passage = this.#open.get(step);
    if (passage === undefined) return;
    this.#open.delete(step);
    this.#count++;
    this.#take({ isDiscard: true, passage });
  }
}
