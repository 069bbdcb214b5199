/** Passes the calls of a `PaymentLink` from a processor's thread or process to the worker. See host-journal.ts. */
import type { PaymentLink } from '../steps/journal-link.js';

export interface PaymentRequest {
  readonly method: 'payment';
  readonly action: keyof PaymentLink;
  readonly args: readonly unknown[];
}

/** The host's end. `call` resolves with the answer. `tell` is for requests that get none. */
export function remotePayments(
  call: <T>(request: PaymentRequest) => Promise<T>,
  tell: (request: PaymentRequest) => void,
): PaymentLink {
  const method = 'payment';
  return {
    pay: (...args) => call({ method, action: 'pay', args }),
    paid: (...args) => call({ method, action: 'paid', args }),
    correct: (...args) => call({ method, action: 'correct', args }),
    begin: (...args) => tell({ method, action: 'begin', args }),
    end: (...args) => tell({ method, action: 'end', args }),
    withdraw: (...args) => tell({ method, action: 'withdraw', args }),
  };
}

/** The worker's end. Returns undefined if the request gets no answer. */
export function performPayment(link: PaymentLink, { action, args }: PaymentRequest): Promise<unknown> | undefined {
  return Reflect.apply(link[action], link, args);
}
