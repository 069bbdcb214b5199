/**
 * The promise of a step or a wait. It tells whether any code awaits it.
 *
 * `await` and the combinators, such as `Promise.race`, first read a promise's `constructor`. If that is `Promise`, `await`
 * does nothing else that can be seen, so each read counts as a subscription. A combinator then calls `then`, and passes
 * the same settling function to all its members. Once one member has called it, the others' subscriptions have ended.
 *
 * This is a guess, because nothing in JavaScript says who awaits a promise. Without it, the loser of a race would suspend
 * the work after the race. In doubt, a promise counts as awaited.
 */
import { isInPart } from '../../runtime/node/scope.js';

const ignore = (): void => {};
const settled = Promise.resolve();

/**
 * On a function that settles a promise: what ends the subscriptions that would call it. A `WeakMap` would keep each
 * execution alive until a full garbage collection.
 */
const rivals: unique symbol = Symbol('rivals');
type Settle = ((value: unknown) => unknown) & { [rivals]?: (() => void)[] };
/** True while `then` creates its result. */
let isDeriving = false;
/** The promise whose `constructor` was just read. A combinator's call of `then` belongs to that subscription. */
let justRead: object | undefined;

/** Learns what the code does with a promise. */
export interface PromiseOwner {
  /** It is also called for each subscription by a step. */
  awaitedChanged(isAwaited: boolean): void;
  cancel?(): Promise<unknown>;
}

/** Follows `StepPromise.wasRead`, without keeping the promise's value in memory. */
export interface Reading {
  wasRead: boolean;
}

const nobody: PromiseOwner = { awaitedChanged: ignore };
/** True while `finally` calls `then`. */
let isInFinally = false;

export class StepPromise extends Promise<unknown> {
  #subscriptions = 0;
  #owner = nobody;
  /** For a derived promise: the one that `create` has returned. */
  #origin: StepPromise | undefined;
  /** True once its outcome has reached a combinator that was not decided yet. */
  #hasWon = false;
  #reading: Reading | undefined;
  /** The remaining fields count for the promises that are derived from it too. The number of `await`s. */
  #awaits = 0;
  /** True once a function of the code's was given to `then`, `catch` or `finally`. */
  #hasHandler = false;
  /** True once such a function is for its rejection, or its outcome has reached a combinator that was not decided yet. */
  #isTaken = false;

  static {
    void Object.defineProperty(StepPromise.prototype, 'constructor', {
      get(this: object) {
        if (isDeriving || !(#subscriptions in this)) return StepPromise;
        this.#count(1);
        (this.#origin ?? this).#awaits++;
        if (justRead === undefined) void settled.then(() => (justRead = undefined));
        justRead = this;
        return Promise;
      },
    });
  }

  /** The promise's rejection never counts as unhandled. */
  static create(
    executor: (resolve: (value: unknown) => void, reject: (error: unknown) => void) => void,
    owner: PromiseOwner = nobody,
  ): StepPromise {
    let fulfil!: Settle;
    let reject!: Settle;
    const promise = new StepPromise((...both) => {
      [fulfil, reject] = both;
    });
    promise.#owner = owner;
    executor(fulfil, (error) => {
      // Not earlier: an async stack trace ends at a promise that has two handlers.
      void promise.#derive(undefined, ignore);
      reject(error);
    });
    return promise;
  }

  /** False for a settled promise that no code has awaited, or that has lost all its races. */
  static wasRead(promise: StepPromise): boolean {
    return promise.#wasRead;
  }

  get #wasRead(): boolean {
    return this.#subscriptions > 0 || this.#hasWon;
  }

  static readingOf(promise: StepPromise): Reading {
    return (promise.#reading ??= { wasRead: StepPromise.wasRead(promise) });
  }

  /** True if only combinators have subscribed to the promise. */
  static isOnlyRaced(promise: StepPromise): boolean {
    return promise.#awaits === 0 && !promise.#hasHandler;
  }

  /** True if the promise's rejection has reached code that can handle it. */
  static wasCaught(promise: StepPromise): boolean {
    return promise.#awaits > 0 || promise.#isTaken;
  }

  /** Like `then`, but doesn't count as a subscription. */
  static observe(promise: StepPromise, resolved: () => void, rejected: (error: unknown) => void): void {
    void promise.#derive(resolved, rejected);
  }

  /** See `Cancellable`. */
  cancel(): Promise<unknown> {
    return (this.#origin ?? this).#owner.cancel?.() ?? this.then(() => false);
  }

  override finally(fn?: (() => void) | null): Promise<unknown> {
    isInFinally = true;
    try {
      return super.finally(fn);
    } finally {
      isInFinally = false;
    }
  }

  /** The subscription also ends while the result was awaited and is not any more. */
  // biome-ignore lint/suspicious/noThenProperty: this class is a promise
  override then<A = unknown, B = never>(
    resolved?: ((value: unknown) => A | PromiseLike<A>) | null,
    rejected?: ((error: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    const settles = isBuiltIn(resolved) && isBuiltIn(rejected);
    const origin = this.#origin ?? this;
    const isCombined = settles && !isInFinally;
    origin.#hasHandler ||= !isCombined;
    origin.#isTaken ||= !settles && rejected != null;
    if (settles && justRead === this) {
      justRead = undefined;
      origin.#awaits--;
    } else this.#count(1);
    let isCounted = true;
    let isDecided = false;
    const update = (isAwaited: boolean): void => {
      if (isDecided || isAwaited === isCounted) return;
      isCounted = isAwaited;
      this.#count(isAwaited ? 1 : -1);
    };
    const end = (): void => {
      update(false);
      isDecided = true;
    };
    const arrives = (): void => {
      if (isDecided) return;
      origin.#hasWon = true;
      if (origin.#reading !== undefined) origin.#reading.wasRead = true;
      origin.#isTaken ||= isCombined;
    };
    const derived = settles
      ? this.#derive(deciding(resolved, arrives, end), deciding(rejected, arrives, end))
      : this.#derive(resolved, rejected);
    derived.#owner = { awaitedChanged: update };
    derived.#origin = origin;
    return derived as Promise<A | B>;
  }

  #derive(...handlers: Parameters<Promise<unknown>['then']>): StepPromise {
    isDeriving = true;
    try {
      return super.then(handlers[0], handlers[1]) as StepPromise;
    } finally {
      isDeriving = false;
    }
  }

  #count(change: 1 | -1): void {
    this.#subscriptions += change;
    if (this.#reading !== undefined) this.#reading.wasRead = this.#wasRead;
    if (this.#subscriptions === (change === 1 ? 1 : 0)) this.#owner.awaitedChanged(change === 1);
    if (change === 1 && isInPart()) (this.#origin ?? this).#owner.awaitedChanged(true);
  }
}

/** True for the functions that the engine passes to `then`. Unlike a user's function, they act only on their first call. */
function isBuiltIn(handler: unknown): handler is (value: unknown) => unknown {
  if (typeof handler !== 'function' || handler.name !== '') return false;
  return Function.prototype.toString.call(handler).endsWith('{ [native code] }');
}

/** Wraps `settle`, so that a call first calls `arrives`, and then ends all subscriptions that were made with it. */
function deciding(settle: Settle, arrives: () => void, end: () => void): (value: unknown) => unknown {
  const ends = (settle[rivals] ??= []);
  ends.push(end);
  return (value) => {
    arrives();
    for (const each of ends.splice(0)) each();
    return settle(value);
  };
}
