/**
 * Connects an execution in a processor's thread or process to its run's journal. The execution lives in the host, and
 * only the calls of its `JournalLink` go to the worker.
 */
import type { JournalLink, JournalPage, Step, StoreAnswer } from '../steps/journal-link.js';

type Request =
  | { readonly method: 'store'; readonly steps: readonly Step[] }
  | { readonly method: 'read'; readonly from: number }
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

let callsTotal = 0;

/** The host's end. */
export class RemoteJournal implements JournalLink {
  readonly suspend: (known: number) => void;
  readonly #leaseToken: number;
  readonly #send: (call: JournalCall) => void;
  /** The latest call of each method. Earlier ones need no answer. */
  readonly #calls = new Map<Request['method'], { readonly number: number; resolve(value: unknown): void }>();

  constructor(leaseToken: number, send: (call: JournalCall) => void, suspend: (known: number) => void) {
    this.#leaseToken = leaseToken;
    this.#send = send;
    this.suspend = suspend;
  }

  store(steps: readonly Step[]): Promise<StoreAnswer> {
    return this.#call({ method: 'store', steps });
  }

  read(from: number): Promise<JournalPage> {
    return this.#call({ method: 'read', from });
  }

  linger(limitMs: number, mayBeAtWork: boolean): Promise<void> {
    return this.#call({ method: 'linger', limitMs, mayBeAtWork });
  }

  answered({ number, value }: JournalAnswer): void {
    for (const call of this.#calls.values()) if (call.number === number) call.resolve(value);
  }

  #call<T>(request: Request): Promise<T> {
    return new Promise((resolve) => {
      const number = ++callsTotal;
      this.#calls.set(request.method, { number, resolve });
      this.#send({ kind: 'taskd journal', leaseToken: this.#leaseToken, number, request });
    });
  }
}

/** The worker's end: makes a host's call on the attempt's real link. */
export async function answerCall(link: JournalLink, { number, request }: JournalCall): Promise<JournalAnswer> {
  return { kind: 'journal', number, value: await perform(link, request) };
}

function perform(link: JournalLink, request: Request): Promise<unknown> {
  if (request.method === 'store') return link.store(request.steps);
  return request.method === 'read' ? link.read(request.from) : link.linger(request.limitMs, request.mayBeAtWork);
}
