import type { ServerCall } from '../../../net/rpc/service.js';

/** A call that the scheduler makes while it handles a client's call. The answer goes to `reply`. */
export class InnerCall<A> implements ServerCall<A> {
  readonly peer: ServerCall<A>['peer'];
  readonly payload: Uint8Array;
  readonly reply: (message: A) => void;
  fail: (error: unknown) => void;
  readonly #outer: Omit<ServerCall<A>, 'reply'>;

  constructor(
    outer: Omit<ServerCall<A>, 'reply'>,
    reply: (message: A) => void,
    payload: Uint8Array = new Uint8Array(0),
  ) {
    this.payload = payload;
    this.peer = outer.peer;
    this.reply = reply;
    this.fail = (error) => outer.fail(error);
    this.#outer = outer;
  }

  get isCancelled(): boolean {
    return this.#outer.isCancelled;
  }

  remainingMs(): number {
    return this.#outer.remainingMs();
  }

  onCancel(callback: () => void): void {
    this.#outer.onCancel(callback);
  }
}
