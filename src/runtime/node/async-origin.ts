import { AsyncLocalStorage, AsyncResource } from 'node:async_hooks';

const origins = new AsyncLocalStorage<object | undefined>();
let count = 0;

/** In `call` and its timers and callbacks, `asyncOrigin` returns `origin`. All promises are slower until it has ended. */
export async function withOrigin(origin: object | undefined, call: () => unknown): Promise<unknown> {
  count++;
  try {
    return await origins.run(origin, call);
  } finally {
    if (--count === 0) origins.disable();
  }
}

/** Returns `fn` such that it sees the present values of each `AsyncLocalStorage`, and not those of its caller. */
export function inPresentContext<A extends unknown[], R>(fn: (...args: A) => R): (...args: A) => R {
  return AsyncResource.bind(fn);
}

export function asyncOrigin(): object | undefined {
  return origins.getStore();
}
