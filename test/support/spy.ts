import type { Test } from './tap.js';

type Method<T> = Extract<T, (...args: never[]) => unknown>;

/** Until the test ends, calls `see` before each call of a method. With a prototype as `owner`, it sees all instances. */
export function spy<T, K extends keyof T>(
  t: Test,
  owner: T,
  name: K,
  see: (self: T, ...args: Parameters<Method<T[K]>>) => unknown,
): void {
  const original = owner[name] as Method<T[K]>;
  owner[name] = function (this: T, ...args: Parameters<Method<T[K]>>) {
    see(this, ...args);
    return original.apply(this, args);
  } as T[K];
  t.teardown(() => void (owner[name] = original));
}
