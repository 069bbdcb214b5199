/**
 * The async context that says which code calls `emit`. It slows down all promises of the process, so it is off until the
 * process is known to emit.
 */
import { AsyncLocalStorage } from 'node:async_hooks';

let storage: AsyncLocalStorage<object> | undefined;

export function followEmittingCode(): void {
  storage ??= new AsyncLocalStorage();
}

export function isEmittingCodeFollowed(): boolean {
  return storage !== undefined;
}

/** In `call` and its timers and callbacks, `emittingCode` returns `code`. A socket may keep it, so it must be small. */
export function asEmittingCode<R>(code: object, call: () => R): R {
  return storage === undefined ? call() : storage.run(code, call);
}

/** Like `asEmittingCode`, for the rest of a call that has begun. */
export function becomeEmittingCode(code: object): void {
  storage?.enterWith(code);
}

export function emittingCode(): object | undefined {
  return storage?.getStore();
}
