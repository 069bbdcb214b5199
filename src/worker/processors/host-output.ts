/**
 * Connects `emit` in a processor's thread or process to the worker. Each value is sent at once, because a processor that
 * computes may never yield to its event loop.
 */
import type { OutputValue } from '../../model/run-output.js';
import type { OutputAnswer, OutputLink } from '../output/output-link.js';

/** A value, or without one a call of `flush`. */
export interface OutputCall {
  readonly kind: 'taskd output';
  readonly leaseToken: number;
  readonly value?: OutputValue;
}

export interface OutputFlushed {
  readonly kind: 'flushed';
  readonly leaseToken: number;
  readonly answer: OutputAnswer;
}

/** The host's end. */
export class RemoteOutput implements OutputLink {
  readonly #leaseToken: number;
  readonly #send: (call: OutputCall) => void;
  /** The calls of `flush`, which are answered in order. */
  readonly #flushes: ((answer: OutputAnswer) => void)[] = [];

  constructor(leaseToken: number, send: (call: OutputCall) => void) {
    this.#leaseToken = leaseToken;
    this.#send = send;
  }

  add(given: OutputValue): void {
    // A thread would copy the whole pool of which a small Buffer is a view.
    const value = { ...given, value: new Uint8Array(given.value!) };
    this.#send({ kind: 'taskd output', leaseToken: this.#leaseToken, value });
  }

  flush(): Promise<OutputAnswer> {
    return new Promise((resolve) => {
      this.#flushes.push(resolve);
      this.#send({ kind: 'taskd output', leaseToken: this.#leaseToken });
    });
  }

  flushed({ leaseToken, answer }: OutputFlushed): void {
    if (leaseToken === this.#leaseToken) this.#flushes.shift()?.(answer);
  }
}

/** The worker's end. */
export function performOutput(
  link: OutputLink,
  { leaseToken, value }: OutputCall,
  post: (message: OutputFlushed) => void,
): void {
  if (value !== undefined) link.add(value);
  else void link.flush().then((answer) => post({ kind: 'flushed', leaseToken, answer }));
}
