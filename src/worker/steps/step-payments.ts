/** Pays for the tries of an execution's steps. `ExecutionCore` decides when, and which payments must be withdrawn. */
import { ErrorCode, TaskdError } from '../../base/errors.js';
import type { Ask, Shared } from './ask.js';
import type { Slot } from './core/slot.js';
import type { PayingStep, Refusal } from './journal-link.js';
import type { StepTries } from './step-tries.js';

export class StepPayments {
  readonly #shared: Shared;
  readonly #tries: StepTries;
  readonly #giveUp: (error: Error) => void;
  /** Identifies the latest request of each slot, until its final answer. */
  readonly #requests = new Map<Slot<Ask>, PayingStep>();

  constructor(shared: Shared, tries: StepTries, giveUp: (error: Error) => void) {
    this.#shared = shared;
    this.#tries = tries;
    this.#giveUp = giveUp;
  }

  /** The step for which the run is suspended. */
  get awaited(): PayingStep | undefined {
    const slot = this.#shared.core.beginnings.firstUnpaid;
    return slot && { name: slot.name, uses: slot.ask!.uses! };
  }

  async pay(slot: Slot<Ask>): Promise<void> {
    const { core, link, plan } = this.#shared;
    const { name, uses } = slot.ask!;
    const step = { name, uses: uses! };
    const isLatest = (): boolean => this.#requests.get(slot) === step;
    this.#requests.set(slot, step);
    let { isWaiting, refusal } = await link.payments().pay(step);
    if (isWaiting && isLatest()) {
      core.beginnings.waitsToPay(slot);
      plan();
      refusal = await link.payments().paid(name);
    }
    if (!isLatest()) return;
    this.#requests.delete(slot);
    if (refusal === undefined) core.beginnings.paid(slot);
    else this.#refused(slot, refusal);
    plan();
  }

  /** Withdraws the payments of the steps that may not begin. `isOver`: none will. */
  review(isOver: boolean): void {
    const { core } = this.#shared;
    for (const slot of core.beginnings.takeUnwantedPayments((each) => !isOver && core.isWanted(each))) {
      this.#requests.delete(slot);
      this.#shared.link.payments().withdraw(slot.name);
    }
  }

  /** The failure is not stored, and uses none of the step's tries. So a replay asks again. */
  #refused(slot: Slot<Ask>, { code, message }: Refusal): void {
    const error = new TaskdError(code, `step "${slot.name}" can't pay: ${message}`);
    if (code === ErrorCode.INVALID) this.#tries.failUnstored(slot, error);
    // The other refusals are not about this step, so the processor must not handle them.
    else this.#giveUp(error);
  }
}
