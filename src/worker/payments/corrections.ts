/** Performs the calls of `used` of one attempt. The attempt doesn't end before they are answered. */
import { ErrorCode, TaskdError } from '../../base/errors.js';
import { checkedUsed } from '../../model/budgets.js';
import type { PaymentLink, Refusal, Uses } from '../steps/journal-link.js';

/** What a try of a step or a call of a batch has paid. */
export interface PaidCall {
  readonly uses: Uses;
  correct(used: Uses): Promise<Refusal | undefined>;
}

export class Corrections {
  readonly #link: PaymentLink;
  readonly #warn: (text: string) => void;
  readonly #pending = new Set<Promise<void>>();

  constructor(link: PaymentLink, warn: (text: string) => void) {
    this.#link = link;
    this.#warn = warn;
  }

  /**
   * Corrects the payment of `call` for its budgets, and the run's own costs for the others. `call` throws if it is too
   * late for that. The code may not await the result, so a rejection is logged, and never counts as unhandled.
   */
  add(costs: unknown, call: () => PaidCall | undefined): Promise<void> {
    const stored = this.#correct(costs, call);
    const settled: Promise<void> = stored
      .catch((error: TaskdError) => {
        if (error.code !== ErrorCode.CONFLICT) this.#warn(`used has failed: ${error.message}`);
      })
      .then(() => void this.#pending.delete(settled));
    this.#pending.add(settled);
    return stored;
  }

  async settled(): Promise<void> {
    await Promise.all(this.#pending);
  }

  async #correct(costs: unknown, callOf: () => PaidCall | undefined): Promise<void> {
    const used = checkedUsed(costs);
    const call = callOf();
    const ofCall = used.filter(({ name }) => call?.uses.some((use) => use.name === name));
    const ofRun = used.filter((use) => !ofCall.includes(use));
    const answers = await Promise.all([
      ofCall.length > 0 ? call!.correct(ofCall) : undefined,
      ofRun.length > 0 ? this.#link.correct('', ofRun) : undefined,
    ]);
    const refusal = answers.find((each) => each !== undefined);
    if (refusal !== undefined) throw new TaskdError(refusal.code, refusal.message);
  }
}
