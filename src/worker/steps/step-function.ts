/** Calls the function of a step, so that code can find out that it runs in one. */
import { callHandler } from '../../base/handler-calls.js';
import type { StepInfo } from './step-context.js';

/**
 * Makes the key and the signal when they are read. They are own properties, so that a spread copies them. All objects
 * share the two getters: new getters would be allocated in the old generation, and keep each execution alive there.
 */
export class LazyStepInfo implements StepInfo {
  declare readonly idempotencyKey: string;
  declare readonly signal: AbortSignal;
  readonly emit: StepInfo['emit'];
  readonly #key: () => string;
  readonly #signal: () => AbortSignal;

  static readonly #keyProperty: PropertyDescriptor = {
    enumerable: true,
    get(this: LazyStepInfo) {
      return this.#key();
    },
  };

  static readonly #signalProperty: PropertyDescriptor = {
    enumerable: true,
    get(this: LazyStepInfo) {
      return this.#signal();
    },
  };

  constructor(key: () => string, signal: () => AbortSignal, emit: StepInfo['emit']) {
    this.emit = emit;
    this.#key = key;
    this.#signal = signal;
    Object.defineProperty(this, 'idempotencyKey', LazyStepInfo.#keyProperty);
    Object.defineProperty(this, 'signal', LazyStepInfo.#signalProperty);
  }
}

/**
 * In `fn`, `callingHandler` returns `attempt`, `isInStepFunction` returns true, and `laneOfStepFunction` returns `lane`,
 * which tells apart the steps of an attempt that execute at the same time.
 */
export function callStepFunction(
  attempt: object,
  fn: (info: StepInfo) => unknown,
  info: StepInfo,
  lane: number,
): Promise<unknown> {
  const caller = lane === 0 ? taskdStepFunction : numberedStepFunction(lane);
  return new Promise((resolve, reject) => {
    callHandler(attempt, {
      call: () => caller(fn, info),
      returned: (_, value) => resolve(value),
      threw: (_, error) => reject(error),
    });
  });
}

async function taskdStepFunction(fn: (info: StepInfo) => unknown, info: StepInfo): Promise<unknown> {
  return await fn(info);
}

/** Like `taskdStepFunction`, with the lane in the name that a stack trace shows. */
function numberedStepFunction(lane: number): typeof taskdStepFunction {
  const name = `${lane}:${taskdStepFunction.name}`;
  return { [name]: async (fn: (info: StepInfo) => unknown, info: StepInfo) => await fn(info) }[name]!;
}

const laneInStack = new RegExp(`(?:(\\d+):)?${taskdStepFunction.name.replaceAll('$', '\\$')} \\(`);

/** Undefined unless the function of a step has called or awaits the current code. */
export function laneOfStepFunction(): number | undefined {
  const found = laneInStack.exec(asyncStack());
  return found === null ? undefined : Number(found[1] ?? 0);
}

export function isInStepFunction(): boolean {
  return isAwaitedBy(taskdStepFunction);
}

/**
 * Finds out whether a step's function awaits the promise that `settle` would settle, also through other promises. V8
 * follows the engine's settling functions when it makes an async stack trace. `settle` is never called.
 */
export function leadsToStepFunction(settle: (value: unknown) => unknown): Promise<boolean> {
  return new Promise((answer) => {
    const probe = async (): Promise<void> => {
      await undefined;
      answer(isInStepFunction());
      await new Promise(() => {});
    };
    void probe().then(settle);
  });
}

/**
 * True if `caller` has called or awaits the current code. Uses the async stack trace, because `AsyncLocalStorage` would
 * slow down all promises of the process. A call from a timer or a listener is not found.
 */
export function isAwaitedBy(caller: { readonly name: string }): boolean {
  return asyncStack().includes(`${caller.name} (`);
}

function asyncStack(): string {
  const { stackTraceLimit } = Error;
  try {
    Error.stackTraceLimit = 50;
    return String(new Error('where').stack);
  } finally {
    Error.stackTraceLimit = stackTraceLimit;
  }
}
