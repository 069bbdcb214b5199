import type { Clock, Timer } from '../../runtime/clock.js';
import { wokenWithin } from '../../runtime/waiting.js';
import type { PayingStep, PaymentLink, Refusal } from '../../worker/steps/journal-link.js';
import { refused } from './http-journal.js';

/** Maximum time for which a request waits for its payment. */
const heldMsMax = 5_000;
/**
 * How long a request waits while no step executes, before its worker may suspend the run. This counts for each step that
 * has not begun, because the next execution must ask for all of them again.
 */
const stayMs = 100;
const stayMsMax = 1_000;
/** A payment that has not begun is withdrawn after this long without a request, so that it holds no concurrency. */
const unaskedMsMax = 2_000;

interface Payment {
  readonly step: PayingStep;
  /** 'sent': the scheduler has not answered yet. 'withdrawn': nothing is paid, but the step may still need it. */
  state: 'sent' | 'waiting' | 'paid' | 'begun' | 'withdrawn';
  refusal?: Refusal | undefined;
  /** Wakes the requests that wait for it. */
  readonly requests: Set<() => void>;
  timer?: Timer;
}

/**
 * The payments for the steps of one execution by an HTTP worker. A payment outlasts the request that has asked for it, so
 * a repeated request pays nothing more, and keeps its place in the line.
 */
export class StepPayments {
  /** True if the execution began at another server. Its steps may have paid there. */
  isInherited = false;
  readonly #clock: Clock;
  readonly #link: () => PaymentLink;
  readonly #isExecuting: () => boolean;
  /** By the names of their steps, until the worker ends them. */
  readonly #payments = new Map<string, Payment>();
  #unbegun = 0;
  #stepEndedMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock, link: () => PaymentLink, isExecuting: () => boolean) {
    this.#clock = clock;
    this.#link = link;
    this.#isExecuting = isExecuting;
  }

  /** Resolves with true if the try is paid, or with false if it still waits. Rejects if the payment is refused. */
  async pay(step: PayingStep, enclosing: readonly string[], gone: AbortSignal): Promise<boolean> {
    const earlier = this.#payments.get(step.name);
    const payment = earlier === undefined || earlier.state === 'withdrawn' ? this.#send(step, enclosing) : earlier;
    payment.timer?.cancel();
    await this.#hold(payment, gone);
    if (payment.refusal !== undefined) throw refused(payment.refusal);
    if (!gone.aborted && (payment.state === 'paid' || payment.state === 'begun')) return true;
    if (isUnbegun(payment) && payment.requests.size === 0) {
      payment.timer?.cancel();
      payment.timer = this.#clock.timer(unaskedMsMax, () => this.#withdraw(payment));
    }
    return false;
  }

  /** Call this just before answering that the step may begin. Returns false if its payment has been withdrawn. */
  begin(name: string): boolean {
    const payment = this.#payments.get(name);
    if (payment?.state === 'paid') {
      this.#change(payment, 'begun');
      this.#link().begin(name);
    }
    return payment?.state === 'begun';
  }

  /** False if the step has certainly no try that has begun with a payment, and has not ended. */
  mayHaveBegun(name: string): boolean {
    return this.isInherited || this.#payments.get(name)?.state === 'begun';
  }

  /** Call this when a try has ended or will not begin, whether or not it has a payment. */
  end(name: string): void {
    this.#stepEndedMs = this.#clock.monotonicMs();
    const payment = this.#payments.get(name);
    if (payment !== undefined && isUnbegun(payment)) this.#withdraw(payment);
    else if (this.mayHaveBegun(name)) this.#link().end(name);
    this.#payments.delete(name);
  }

  /** The step that a suspension awaits. One that counts as begun may not have got its answer in time. */
  get awaited(): PayingStep | undefined {
    return this.#payments.values().next().value?.step;
  }

  /** Withdraws the payments that have not begun. The others last as long as the lease, also at another server. */
  close(): void {
    for (const payment of this.#payments.values()) this.#withdraw(payment);
  }

  #send(step: PayingStep, enclosing: readonly string[]): Payment {
    const payment: Payment = { step, state: 'sent', requests: new Set() };
    this.#payments.set(step.name, payment);
    this.#unbegun++;
    const answered = (refusal: Refusal | undefined): void => {
      if (!isUnbegun(payment)) return;
      payment.refusal = refusal;
      if (refusal !== undefined) this.#payments.delete(step.name);
      this.#change(payment, refusal === undefined ? 'paid' : 'withdrawn');
    };
    const link = this.#link();
    void link.pay(step, enclosing).then(({ isWaiting, refusal }) => {
      if (!isWaiting) answered(refusal);
      else if (payment.state === 'sent') {
        payment.state = 'waiting';
        void link.paid(step.name).then(answered);
      }
    });
    return payment;
  }

  async #hold(payment: Payment, gone: AbortSignal): Promise<void> {
    const askedMs = this.#clock.monotonicMs();
    while ((payment.state === 'sent' || payment.state === 'waiting') && !gone.aborted) {
      const nowMs = this.#clock.monotonicMs();
      const limitMs = Math.min(stayMs * this.#unbegun, stayMsMax);
      const mayLeave = payment.state === 'waiting' && !this.#isExecuting();
      const idleMs = mayLeave ? nowMs - Math.max(askedMs, this.#stepEndedMs) : 0;
      const leftMs = Math.min(limitMs - idleMs, askedMs + heldMsMax - nowMs);
      if (leftMs <= 0) return;
      await wokenWithin(this.#clock, Math.ceil(leftMs), (wake) => {
        payment.requests.add(wake);
        return () => payment.requests.delete(wake);
      });
    }
  }

  #withdraw(payment: Payment): void {
    if (!isUnbegun(payment)) return;
    this.#change(payment, 'withdrawn');
    this.#link().withdraw(payment.step.name);
  }

  /** The payment must not have begun. */
  #change(payment: Payment, state: 'paid' | 'begun' | 'withdrawn'): void {
    payment.state = state;
    if (state !== 'paid') {
      this.#unbegun--;
      payment.timer?.cancel();
    }
    for (const wake of payment.requests) wake();
  }
}

function isUnbegun({ state }: Payment): boolean {
  return state !== 'begun' && state !== 'withdrawn';
}
