/**
 * Finds out whether the current code was called by a user's handler, and by which one. `close()` and `drain()` need
 * this, because they wait for all running handlers. If a handler awaited `close()`, and `close()` waited for that
 * handler, they would deadlock. So `close()` must know which handler has called it.
 *
 * `callingHandler` relies on async stack traces, which list the functions that await the current one. For each running
 * handler, `callingHandler` starts an async function that awaits the handler's result. The function's name contains a
 * number, as in "taskd handler 3". Then `callingHandler` takes a stack trace. If the trace contains such a name, the
 * number identifies the calling handler.
 *
 * `AsyncLocalStorage` would be simpler, but would more than double a worker's overhead per run.
 */
import { sharedValue } from './package-copies.js';

/**
 * How to call one kind of handler, and how to report its result. A *handler* here is the object that represents one
 * call of user code, for example a worker's `Attempt`. All handlers of one kind share a `HandlerKind`, so a call needs
 * no closures of its own.
 */
export interface HandlerKind<H extends object> {
  call(handler: H): unknown;
  returned(handler: H, value: unknown): void;
  threw(handler: H, error: unknown): void;
}

const noHandler = {};
const noKind: HandlerKind<object> = { call: () => {}, returned: () => {}, threw: () => {} };

/**
 * Waits for a handler that has returned a promise. Instances are reused, because creating closures for each run takes
 * time.
 */
class Wait {
  readonly number: number;
  handler = noHandler;
  #kind = noKind;
  /**
   * Resolves after the handler's result was passed to its `HandlerKind`. Undefined while this `Wait` is unused.
   * `awaitByName` also clears this field when it starts to await the promise.
   */
  reported: Promise<void> | undefined;

  constructor(number: number) {
    this.number = number;
  }

  begin(result: PromiseLike<unknown>, handler: object, kind: HandlerKind<object>): void {
    this.handler = handler;
    this.#kind = kind;
    this.reported = Promise.resolve(result).then(this.#returned, this.#threw);
  }

  readonly #returned = (value: unknown): void => {
    const { handler } = this;
    this.#end().returned(handler, value);
  };

  readonly #threw = (error: unknown): void => {
    const { handler } = this;
    this.#end().threw(handler, error);
  };

  #end(): HandlerKind<object> {
    const kind = this.#kind;
    this.handler = noHandler;
    this.#kind = noKind;
    this.reported = undefined;
    free.push(this);
    return kind;
  }
}

/** All waits, by number. The references are weak, so that a promise that never settles doesn't leak its handler. */
const waits = new Map<number, WeakRef<Wait>>();
const collected = new FinalizationRegistry<number>((number) => waits.delete(number));
let nextNumber = 0;
const free: Wait[] = [];
/** The handler whose synchronous part is running. */
let calling: object | undefined;

const functionName = 'taskd handler';
const numberInStack: RegExp = new RegExp(`${functionName} (\\d+)`);

/** A handler may use a client of another copy of this library, so all copies use the functions of the first. */
const shared = sharedValue('handlerCalls', { call, findCaller });

/**
 * Calls a handler and reports its result to `kind`. In code that the handler calls, `callingHandler` returns `handler`.
 */
export const callHandler: <H extends object>(handler: H, kind: HandlerKind<H>) => void = shared.call;

/**
 * Returns the handler that called the current code, directly or indirectly. Returns undefined if the code was not
 * called from a handler.
 */
export const callingHandler: () => object | undefined = shared.findCaller;

function call<H extends object>(handler: H, kind: HandlerKind<H>): void {
  const before = calling;
  calling = handler;
  let result: unknown;
  let isWaitedFor: boolean;
  try {
    result = kind.call(handler);
    isWaitedFor = isThenable(result);
  } catch (error) {
    calling = before;
    kind.threw(handler, error);
    return;
  }
  calling = before;
  if (!isWaitedFor) {
    kind.returned(handler, result);
    return;
  }
  let wait = free.pop();
  if (wait === undefined) {
    wait = new Wait(nextNumber++);
    waits.set(wait.number, new WeakRef(wait));
    collected.register(wait, wait.number);
  }
  wait.begin(result as PromiseLike<unknown>, handler, kind as HandlerKind<object>);
}

function findCaller(): object | undefined {
  if (calling !== undefined || waits.size === free.length) return calling;
  for (const reference of waits.values()) {
    const wait = reference.deref();
    if (wait !== undefined) awaitByName(wait);
  }
  const { stackTraceLimit, prepareStackTrace } = Error;
  let stack: unknown;
  try {
    Error.stackTraceLimit = 200;
    Reflect.deleteProperty(Error, 'prepareStackTrace');
    stack = new Error('where').stack;
  } finally {
    Error.stackTraceLimit = stackTraceLimit;
    if (prepareStackTrace !== undefined) Error.prepareStackTrace = prepareStackTrace;
  }
  const number = numberInStack.exec(String(stack))?.[1];
  const handler = waits.get(Number(number))?.deref()?.handler;
  return handler === noHandler ? undefined : handler;
}

function awaitByName(wait: Wait): void {
  const { reported, number } = wait;
  if (reported === undefined) return;
  // Await each promise only once. If two functions await the same promise, the stack lists neither of them.
  wait.reported = undefined;
  const name = `${functionName} ${number}`;
  const named = {
    async [name](): Promise<void> {
      await reported;
    },
  };
  void named[name]!();
}

function isThenable(value: unknown): value is PromiseLike<unknown> {
  return typeof value === 'object' && value !== null && typeof (value as { then?: unknown }).then === 'function';
}
