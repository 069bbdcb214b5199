/** Takes the scheduler's place for the output of a run in a unit test. Its rules are those of run-outputs.ts there. */
import { type OutputValue, outputBytes, outputRunBytesMax } from '../../model/run-output.js';
import type { OutputHost, OutputLink } from '../output/output-link.js';

/** @internal */
export class MemoryOutput implements OutputHost<unknown> {
  readonly isSupported = true;
  readonly #take: (value: OutputValue) => void;
  readonly #steps = new Set<string>();
  #roomBytes = outputRunBytesMax;
  /** The number of values from code outside steps, and how many of them the next execution repeats. */
  #outside = 0;
  #settled = 0;

  constructor(take: (value: OutputValue) => void) {
    this.#take = take;
  }

  linkOf(): OutputLink {
    const repeats = this.#settled;
    let outside = 0;
    const add = (value: OutputValue): void => {
      const { step, isFirst, isNew } = value;
      if (isNew) outside = Math.max(outside, repeats);
      if (!step && ++outside <= repeats) return;
      const isRestart = step ? isFirst === true && this.#steps.has(step) : outside === 1 && this.#outside > 0;
      if (step) this.#steps.add(step);
      else [this.#outside, this.#settled] = [outside, 0];
      this.#roomBytes -= outputBytes(value);
      this.#take({ ...value, isRestart });
    };
    return { add, flush: async () => ({ roomBytes: this.#roomBytes }) };
  }

  /** Call this when an execution was suspended. */
  suspended(): void {
    this.#settled = this.#outside;
  }
}
