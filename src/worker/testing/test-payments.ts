/** Records what the steps, batches and runs of a unit test pay. */
import { usesIn } from '../../model/budgets.js';
import type { Costs } from '../../model/setting-catalogue.js';
import type { BatchPayment } from '../batch-queue.js';
import type { HeldLease } from '../lease-core.js';
import type { PayAnswer, PayingStep, PaymentLink, Refusal, Uses } from '../steps/journal-link.js';

/** What one try of a step or the call of a batch has paid, or what the run has passed to `used` for its own budgets. */
export interface TestPayment {
  /** Who has paid. */
  readonly by: 'step' | 'batch' | 'run';
  /** The name of the step. */
  readonly step?: string;
  /** The costs from `uses`, as `used` has corrected them. */
  readonly costs: Costs;
}

type Recorded = TestPayment & { costs: Costs };

/** The budgets of a test's app. @internal */
export interface TestBudgets {
  /** True if the test has named all budgets. */
  readonly areListed: boolean;
  /** Unless `areListed`, creates those of these budgets that don't exist yet, with the highest rate. */
  provide(uses: Uses): void;
}

/** The payments of one run, in the order in which the tries began. @internal */
export class PaymentRecord {
  readonly made: Recorded[] = [];
  /** The latest payment for each step, and with the name '', that of the run. */
  readonly #latest = new Map<string, Recorded>();

  /** Returns a link that passes each call on to `link`, and records it. */
  around(link: PaymentLink, budgets: TestBudgets): PaymentLink {
    return {
      pay: (step: PayingStep, enclosing): Promise<PayAnswer> => {
        budgets.provide(step.uses);
        this.#latest.set(step.name, { by: 'step', step: step.name, costs: usesIn(step.uses) });
        return link.pay(step, enclosing);
      },
      paid: (name) => link.paid(name),
      begin: (name) => {
        this.#begin(name);
        link.begin(name);
      },
      end: (name) => link.end(name),
      withdraw: (name) => link.withdraw(name),
      correct: async (name, used): Promise<Refusal | undefined> => {
        // A plain processor has no `uses`, so a test without budgets lets a run name any.
        const refusal = budgets.areListed ? await link.correct(name, used) : undefined;
        if (refusal === undefined) this.#correct(name, used);
        return refusal;
      },
    };
  }

  #begin(name: string): void {
    this.made.push(this.#latest.get(name)!);
  }

  #correct(name: string, used: Uses): void {
    if (!this.#latest.has(name)) {
      this.#latest.set(name, { by: 'run', costs: {} });
      this.#begin(name);
    }
    correct(this.#latest.get(name)!, used);
  }
}

/** Adds the call of a batch to the records of its runs. No budget is charged. @internal */
export function recordedBatchPayment(uses: Uses, runs: readonly PaymentRecord[]): BatchPayment<HeldLease> {
  let call: Recorded = { by: 'batch', costs: {} };
  return {
    uses,
    answeredMs: 0,
    left: () => {},
    passOn: () => {},
    begin: () => {
      call = { by: 'batch', costs: usesIn(uses) };
      for (const { made } of runs) made.push(call);
      return undefined;
    },
    lastToEnd: () => undefined,
    correct: async (used) => void correct(call, used),
  };
}

function correct(payment: Recorded, used: Uses): void {
  payment.costs = { ...payment.costs, ...usesIn(used) };
}
