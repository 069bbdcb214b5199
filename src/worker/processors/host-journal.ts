/**
 * Connects an execution in a processor's thread or process to its run's journal. The execution lives in the host, and
 * only the calls of its `JournalLink` go to the worker.
 */
import type { Attempt } from '../attempts/attempt.js';
import type {
  JournalLink,
  JournalPage,
  LoadedValue,
  PaymentLink,
  Refusal,
  RemoteSteps,
  Step,
  StoreAnswer,
  ValuePlace,
} from '../steps/journal-link.js';
import { type PaymentRequest, performPayment, remotePayments } from './host-payments.js';

type Request =
  | PaymentRequest
  | { readonly method: 'permit' }
  | { readonly method: 'isHeld' }
  | { readonly method: 'held' }
  | { readonly method: 'executes'; readonly isExecuting: boolean }
  | { readonly method: 'awaitsInStep'; readonly callIds: readonly number[] }
  | { readonly method: 'throttle'; readonly budget: string; readonly delayMs: number }
  | { readonly method: 'store'; readonly steps: readonly Step[] }
  | { readonly method: 'storeDefaults'; readonly defaults: Uint8Array }
  | { readonly method: 'read'; readonly from: number }
  | { readonly method: 'load'; readonly place: ValuePlace }
  | { readonly method: 'linger'; readonly limitMs: number; readonly mayBeAtWork: boolean };

export interface JournalCall {
  readonly kind: 'taskd journal';
  readonly leaseToken: number;
  /** Unique in the host, so that an answer for an earlier run matches no call. */
  readonly number: number;
  readonly request: Request;
}

export interface JournalAnswer {
  readonly kind: 'journal';
  readonly number: number;
  readonly value: unknown;
}

/** What the worker sends about the steps of the host's current run. */
export type StepsMessage = JournalAnswer | { readonly kind: 'hold' } | { readonly kind: 'final cancel' };

let callsTotal = 0;

/** The host's end. */
export class RemoteJournal implements JournalLink {
  readonly suspend: JournalLink['suspend'];
  #isExecuting = false;
  readonly #leaseToken: number;
  readonly #send: (call: JournalCall) => void;
  /** The latest call of each method. Earlier ones need no answer. */
  readonly #calls = new Map<Request['method'], { readonly number: number; resolve(value: unknown): void }>();
  /** By number. Each of these needs its answer. */
  readonly #paymentCalls = new Map<number, (value: never) => void>();
  #payments: PaymentLink | undefined;

  constructor(leaseToken: number, send: (call: JournalCall) => void, suspend: JournalLink['suspend']) {
    this.#leaseToken = leaseToken;
    this.#send = send;
    this.suspend = suspend;
  }

  permit(): Promise<void> {
    return this.#call({ method: 'permit' });
  }

  isHeld(): Promise<boolean> {
    return this.#call({ method: 'isHeld' });
  }

  store(steps: readonly Step[]): Promise<StoreAnswer> {
    return this.#call({ method: 'store', steps });
  }

  storeDefaults(defaults: Uint8Array): Promise<Refusal | undefined> {
    return this.#call({ method: 'storeDefaults', defaults });
  }

  read(from: number): Promise<JournalPage> {
    return this.#call({ method: 'read', from });
  }

  load(place: ValuePlace): Promise<LoadedValue> {
    return this.#call({ method: 'load', place });
  }

  linger(limitMs: number, mayBeAtWork: boolean): Promise<void> {
    return this.#call({ method: 'linger', limitMs, mayBeAtWork });
  }

  awaitsInStep(callIds: readonly number[]): Promise<void> {
    return this.#call({ method: 'awaitsInStep', callIds });
  }

  throttle(budget: string, delayMs: number): Promise<Refusal | undefined> {
    return this.#call({ method: 'throttle', budget, delayMs });
  }

  payments(): PaymentLink {
    return (this.#payments ??= remotePayments(
      (request) => new Promise((resolve) => this.#paymentCalls.set(this.#post(request), resolve)),
      (request) => this.#post(request),
    ));
  }

  executes(isExecuting: boolean): void {
    if (isExecuting !== this.#isExecuting) void this.#call({ method: 'executes', isExecuting });
    this.#isExecuting = isExecuting;
  }

  /** Confirms the message `hold`. */
  held(): void {
    void this.#call({ method: 'held' });
  }

  answered({ number, value }: JournalAnswer): void {
    for (const call of this.#calls.values()) if (call.number === number) call.resolve(value);
    this.#paymentCalls.get(number)?.(value as never);
    this.#paymentCalls.delete(number);
  }

  #call<T>(request: Request): Promise<T> {
    return new Promise((resolve) => this.#calls.set(request.method, { number: this.#post(request), resolve }));
  }

  /** Returns the number of the call. */
  #post(request: Request): number {
    const number = ++callsTotal;
    this.#send({ kind: 'taskd journal', leaseToken: this.#leaseToken, number, request });
    return number;
  }
}

/** The worker's end, for one attempt. */
export class HostSteps implements RemoteSteps {
  isExecuting = false;
  readonly #attempt: Attempt;
  readonly #post: (message: StepsMessage) => void;
  /** True from the processor's first step to its end. Other processors may be too busy to confirm a hold. */
  #isOpen = false;
  readonly #onHeld: (() => void)[] = [];

  constructor(attempt: Attempt, post: (message: StepsMessage) => void) {
    this.#attempt = attempt;
    this.#post = post;
  }

  async hold(): Promise<void> {
    if (!this.#isOpen) return;
    this.#post({ kind: 'hold' });
    await new Promise<void>((resolve) => this.#onHeld.push(resolve));
  }

  cancelFinally(): void {
    if (this.#isOpen) this.#post({ kind: 'final cancel' });
  }

  /** The host has reported the run, or has ended. */
  close(): void {
    this.#isOpen = this.isExecuting = false;
    this.#held();
  }

  called({ number, request }: JournalCall): void {
    void this.#perform(request)?.then((value) => this.#post({ kind: 'journal', number, value }));
  }

  #held(): void {
    for (const resolve of this.#onHeld.splice(0)) resolve();
  }

  /** Returns undefined if the request gets no answer. */
  #perform(request: Request): Promise<unknown> | undefined {
    const link = this.#attempt.flow.link;
    switch (request.method) {
      case 'permit':
        this.#isOpen = true;
        return this.#attempt.isHeld ? this.hold() : Promise.resolve(link.permit?.());
      case 'isHeld':
        return Promise.resolve(link.isHeld?.());
      case 'held':
        this.#held();
        return undefined;
      case 'executes':
        this.isExecuting = request.isExecuting;
        return undefined;
      case 'awaitsInStep':
        return link.awaitsInStep?.(request.callIds);
      case 'throttle':
        return link.throttle?.(request.budget, request.delayMs);
      case 'payment':
        return performPayment(link.payments(), request);
      case 'store':
        return link.store(request.steps);
      case 'storeDefaults':
        return link.storeDefaults(request.defaults);
      case 'read':
        return link.read(request.from);
      case 'load':
        return link.load!(request.place);
      case 'linger':
        return link.linger(request.limitMs, request.mayBeAtWork);
    }
  }
}
