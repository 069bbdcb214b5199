/** The `PaymentLink` of an attempt in a worker. */
import { ErrorCode } from '../../base/errors.js';
import type { Attempt } from '../attempts/attempt.js';
import { isRunning } from '../lease-core.js';
import type { PayAnswer, PayingStep, PaymentLink, Refusal, Uses } from '../steps/journal-link.js';
import type { PaymentChannel } from './payment-channel.js';

export interface PaymentEvents {
  /** The owner has said that a step must wait. */
  waits(): void;
  begins(): void;
  leaseLost(): void;
  /** The worker drains, and has given up waiting for an owner. */
  stalled(): void;
}

/** A try that has not ended. */
interface Try {
  latest: PayAnswer | undefined;
  hasBegun: boolean;
  /** Called at the next answer. */
  readonly listeners: (() => void)[];
}

export class AttemptPayments implements PaymentLink {
  readonly #attempt: Attempt;
  readonly #channel: PaymentChannel;
  readonly #events: PaymentEvents;
  /** By the name of the step. */
  readonly #tries = new Map<string, Try>();

  constructor(attempt: Attempt, channel: PaymentChannel, events: PaymentEvents) {
    this.#attempt = attempt;
    this.#channel = channel;
    this.#events = events;
  }

  /** True if one of the steps waits for room in its budgets. */
  get isWaiting(): boolean {
    return [...this.#tries.values()].some(({ latest }) => latest?.isWaiting);
  }

  async pay(step: PayingStep, enclosing: readonly string[] = []): Promise<PayAnswer> {
    const earlier = this.#tries.get(step.name);
    const asked = earlier === undefined || earlier.latest?.refusal ? this.#ask(step, enclosing) : earlier;
    if (asked.latest === undefined) await nextAnswer(asked);
    return asked.latest!;
  }

  async paid(name: string): Promise<Refusal | undefined> {
    const asked = this.#tries.get(name) ?? newTry();
    while (asked.latest === undefined || asked.latest.isWaiting) await nextAnswer(asked);
    return asked.latest.refusal;
  }

  begin(name: string): void {
    const asked = this.#tries.get(name);
    if (asked !== undefined) asked.hasBegun = true;
    this.#channel.begin(this.#attempt, name);
    this.#events.begins();
  }

  end(name: string): void {
    this.#tries.delete(name);
    this.#channel.end(this.#attempt, name, true);
  }

  withdraw(name: string): void {
    this.#tries.delete(name);
    this.#channel.end(this.#attempt, name, false);
  }

  correct(name: string, used: Uses): Promise<Refusal | undefined> {
    return this.#channel.correct(this.#attempt, name, used);
  }

  /** Call this when the attempt has ended. Withdraws the tries that have not begun. The others end with the lease. */
  close(): void {
    for (const [name, { hasBegun, latest }] of this.#tries) if (!hasBegun && !latest?.refusal) this.withdraw(name);
  }

  #ask({ name, uses }: PayingStep, enclosing: readonly string[]): Try {
    const asked = newTry();
    if (!isRunning(this.#attempt)) return asked;
    this.#tries.set(name, asked);
    this.#channel.pay([this.#attempt], { name, uses: [...uses], enclosing: [...enclosing] }, (answer) => {
      if (answer.refusal?.code === ErrorCode.DRAINING) {
        this.#events.stalled();
        return;
      }
      asked.latest = answer;
      if (answer.isWaiting) this.#events.waits();
      else if (answer.refusal?.code === ErrorCode.CONFLICT) this.#events.leaseLost();
      for (const listener of asked.listeners.splice(0)) listener();
    });
    return asked;
  }
}

function newTry(): Try {
  return { latest: undefined, hasBegun: false, listeners: [] };
}

function nextAnswer({ listeners }: Try): Promise<void> {
  return new Promise((resolve) => listeners.push(resolve));
}
