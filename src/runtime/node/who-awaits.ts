/**
 * Guesses which handler awaits `drain()` or `close()`. A scope (scope.ts) only says who has made the call.
 *
 * If a handler awaits one of these, its promise must resolve before the handler ends, or neither would. In
 * `drain().then(() => process.exit())` it must not. JavaScript shows who awaits a promise only in async stack traces, and
 * not at all behind a callback or a promise with two listeners. Everything else in the library goes by the scope.
 */
import { sharedValue } from '../../base/package-copies.js';
import type { Runtime } from '../runtime.js';
import { wokenWithin } from '../waiting.js';
import { callingHandler } from './scope.js';

/** How to call a handler, and where its result goes. `H` stands for one call of user code, as an `Attempt` does. */
export interface HandlerKind<H extends object> {
  call(handler: H): unknown;
  returned(handler: H, value: unknown): void;
  threw(handler: H, error: unknown): void;
}

/** The wait for a handler's promise. These are reused, because a `WeakRef` for each run would be slow. */
interface Wait {
  handler: object | undefined;
  /** Follows the handler's promise. Undefined once `findWait` awaits it. */
  reported: Promise<void> | undefined;
}

/** The references are weak, so that a promise that never settles doesn't leak its handler. */
const waits = new Map<number, WeakRef<Wait>>();
const collected = new FinalizationRegistry<number>((number) => waits.delete(number));
const free: Wait[] = [];
let nextNumber = 0;
/** The handler whose synchronous part is running. */
let calling: object | undefined;

/** A handler may use a client of another copy of this library. */
const shared = sharedValue('handlerCalls', { call, findCaller });

/** Calls a handler so that `awaitingHandler` can find it. */
export const callHandler: <H extends object>(handler: H, kind: HandlerKind<H>) => void = shared.call;

/** The handler that can't go on before the current code has ended, as far as a stack trace shows. */
export const awaitingHandler: () => object | undefined = shared.findCaller;

/**
 * The handler that awaits the current code, or else the one that has called it. The scope alone isn't enough: a shared
 * queue may run a handler's function in another scope.
 */
export function responsibleHandler(): object | undefined {
  return awaitingHandler() ?? callingHandler();
}

function call<H extends object>(handler: H, kind: HandlerKind<H>): void {
  const before = calling;
  calling = handler;
  let result: unknown;
  let isPending: boolean;
  try {
    result = kind.call(handler);
    isPending = typeof result === 'object' && typeof (result as { then?: unknown } | null)?.then === 'function';
  } catch (error) {
    calling = before;
    kind.threw(handler, error);
    return;
  }
  calling = before;
  if (!isPending) {
    kind.returned(handler, result);
    return;
  }
  const wait = free.pop() ?? newWait();
  wait.handler = handler;
  wait.reported = Promise.resolve(result).then(
    (value) => kind.returned(endWait(wait) as H, value),
    (error) => kind.threw(endWait(wait) as H, error),
  );
}

function newWait(): Wait {
  const wait = { handler: undefined, reported: undefined };
  waits.set(nextNumber, new WeakRef(wait));
  collected.register(wait, nextNumber++);
  return wait;
}

function endWait(wait: Wait): object | undefined {
  const { handler } = wait;
  wait.handler = wait.reported = undefined;
  free.push(wait);
  return handler;
}

function findCaller(): object | undefined {
  return calling ?? findWait()?.handler;
}

/** Awaits each handler in a function with a number in its name, which no minifier changes, and looks for such a name. */
function findWait(): Wait | undefined {
  if (waits.size === free.length) return undefined;
  for (const [number, reference] of waits) {
    const wait = reference.deref();
    if (wait?.reported === undefined) continue;
    const name = `taskd handler ${number}`;
    void { [name]: async (reported: unknown) => void (await reported) }[name]!(wait.reported);
    wait.reported = undefined;
  }
  return waits.get(Number(/taskd handler (\d+)/.exec(stack())?.[1]))?.deref();
}

/** Ignores the program's settings. Unlike an assignment, `Reflect` doesn't throw with `node --frozen-intrinsics`. */
function stack(): string {
  const { stackTraceLimit } = Error;
  const prepare = Object.getOwnPropertyDescriptor(Error, 'prepareStackTrace');
  Reflect.set(Error, 'stackTraceLimit', 200);
  Reflect.deleteProperty(Error, 'prepareStackTrace');
  try {
    return String(new Error().stack);
  } finally {
    Reflect.set(Error, 'stackTraceLimit', stackTraceLimit);
    if (prepare !== undefined) Reflect.defineProperty(Error, 'prepareStackTrace', prepare);
  }
}

/** A drain or a close, which waits for the running handlers. */
export interface Shutdown {
  readonly ended: Promise<void>;
  readonly hasLimit: boolean;
  /** The monotonic time at which `handler` is aborted, by that limit or by its own timeout. May be Infinity. */
  abortMs(handler: object | undefined): number;
  /** False if the work of `handler` is lost for good when the process exits. It is then never released by the clock. */
  isRepeatable(handler: object | undefined): boolean;
  /** Resolves when only handlers that await the shutdown are left. Undefined if it doesn't wait for `handler`. */
  waitForOthers(handler: object | undefined): Promise<void> | undefined;
}

const lookMs = 250;
const assumedWarning =
  'the promise of drain() or close() resolves while a processor or handler still runs, because that may be waiting for it through a callback: give drain() the option waitForCaller; await close() directly, or call it outside the handler';

/** A handler that may be waiting through a callback is released this long before it would be aborted. */
const beforeAbortMs = 2_000;
/** If the shutdown has no limit, it is released after this long. By default, Kubernetes kills a pod after 30 s. */
const unlimitedMs = 25_000;
/** A handler seldom waits for a call by one of its timers or listeners, so a short limit doesn't release it. */
const indirectMsMin = 15_000;

/** Resolves when the shutdown has ended, or earlier for a handler that awaits it. Each `then` is judged separately. */
export class ShutdownPromise extends Promise<void> {
  readonly #runtime: Runtime;
  readonly #shutdown: Shutdown;
  readonly #beganMs: number;
  readonly #isDirect = awaitingHandler() !== undefined;

  static override get [Symbol.species](): PromiseConstructor {
    return Promise;
  }

  constructor(runtime: Runtime, shutdown: Shutdown) {
    super((resolve) => resolve(shutdown.ended));
    this.#runtime = runtime;
    this.#shutdown = shutdown;
    this.#beganMs = runtime.clock.monotonicMs();
  }

  // biome-ignore lint/suspicious/noThenProperty: this is a promise
  override then<A = void, B = never>(
    // biome-ignore lint/suspicious/noConfusingVoidType: as in `Promise<void>`
    fulfilled?: ((value: void) => A | PromiseLike<A>) | null,
    rejected?: ((error: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    return this.#wait(super.then()).then(fulfilled, rejected);
  }

  /** When a callback begins to count as a wait of the calling handler. That is late, because it may end the process. */
  #releaseMs(): number {
    if (!this.#shutdown.isRepeatable(callingHandler())) return Number.POSITIVE_INFINITY;
    const limitMs = this.#shutdown.abortMs(callingHandler()) - this.#beganMs;
    const waitMs = Math.max(limitMs - beforeAbortMs, this.#isDirect ? limitMs / 2 : indirectMsMin);
    return this.#beganMs + (this.#shutdown.hasLimit ? waitMs : Math.min(waitMs, unlimitedMs));
  }

  /** Looks again and again, because a handler may begin to await the result of `then` later. */
  async #wait(ended: Promise<void>): Promise<void> {
    const { clock, logger } = this.#runtime;
    let hasEnded = false;
    let wake = (): void => {};
    const end = (): void => {
      hasEnded = true;
      wake();
    };
    ended.then(end, end);
    for (let delayMs = 0; !hasEnded; delayMs = lookMs) {
      await wokenWithin(clock, delayMs, (woken) => void (wake = woken));
      if (hasEnded) break;
      const seen = this.#shutdown.waitForOthers(awaitingHandler());
      if (seen !== undefined) return Promise.race([ended, seen]);
      const assumed = clock.monotonicMs() >= this.#releaseMs() && this.#shutdown.waitForOthers(callingHandler());
      if (!assumed) continue;
      await Promise.race([ended, assumed]);
      if (!hasEnded && callingHandler() !== undefined) return logger.warn({}, assumedWarning);
    }
    return ended;
  }
}
