/** Takes the scheduler's place for the output of a run in a unit test. */
import { OutputLedger } from '../../model/output-ledger.js';
import { isJson, type PayloadCodec } from '../../model/payload.js';
import { type OutputValue, outputRunBytesMax } from '../../model/run-output.js';
import { taskd } from '../../net/wire/generated/messages.js';
import type { OutputHost, OutputLink } from '../output/output-link.js';
import type { Refusal } from '../steps/journal-link.js';

interface MemoryOutputOptions {
  readonly codec?: PayloadCodec | undefined;
  readonly onLog?: ((text: string) => void) | undefined;
}

/** @internal */
export class MemoryOutput extends OutputLedger implements OutputHost<{ readonly token: number }> {
  readonly #take: (value: OutputValue) => void;
  readonly #hasCodec: boolean;

  /** `take` also gets the discards. */
  constructor({ codec, onLog }: MemoryOutputOptions, take: (value: OutputValue) => void) {
    super({ discarded: (passage) => take({ isDiscard: true, passage }), warn: (text) => onLog?.(text) });
    this.#take = take;
    this.#hasCodec = !isJson(codec);
  }

  linkOf({ token }: { readonly token: number }): OutputLink {
    let refusal: Refusal | undefined;
    const add = (value: OutputValue): void => {
      if (refusal !== undefined) return;
      const lease = { token, from: this.takenOf(token), values: [value], hasCodec: this.#hasCodec };
      const plan = this.plan(new taskd.LeaseOutput(lease), { mayCheck: true });
      refusal = plan.refusal;
      this.stored(plan.record);
      for (const added of plan.added) this.#take(added);
    };
    return {
      add,
      flush: async () => ({ roomBytes: outputRunBytesMax - this.last.bytes, ...(refusal && { refusal }) }),
    };
  }
}
