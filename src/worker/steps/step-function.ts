/**
 * Guesses from V8's async stack trace whether the function of a step awaits some code. A scope can't say that, and released
 * programs need it: a step may await a call that the processor has begun, and a queue that a step shares with the processor
 * runs the processor's code in the step's scope. A chain of promises that leads through a callback is not found.
 */

/** Minifiers leave a name in a string alone. */
const name = 'taskd step function';

export const callStepFunction: (call: () => unknown) => Promise<unknown> = {
  [name]: async (call: () => unknown) => await call(),
}[name];

export function isAwaitedByStep(): boolean {
  const { stackTraceLimit, prepareStackTrace } = Error;
  try {
    Object.assign(Error, { stackTraceLimit: 200, prepareStackTrace: undefined });
    return String(new Error('where').stack).includes(name);
  } finally {
    Object.assign(Error, { stackTraceLimit, prepareStackTrace });
  }
}

/**
 * Finds out whether a step's function awaits the promise that `settle` would settle, also through other promises. V8
 * follows the engine's settling functions when it makes an async stack trace. `settle` is never called.
 */
export function leadsToStepFunction(settle: (value: unknown) => unknown): Promise<boolean> {
  return new Promise((answer) => {
    const probe = async (): Promise<void> => {
      await undefined;
      answer(isAwaitedByStep());
      await new Promise(() => {});
    };
    void probe().then(settle);
  });
}
