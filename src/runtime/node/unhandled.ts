import { sharedValue } from '../../base/package-copies.js';
import { isNodeJs } from './engine.js';

type Handler = (reason: unknown) => void;

/**
 * Passes all unhandled rejections of this process to `handler`. The existing listeners are suspended until the returned
 * function is called. The simulator uses this to fail a simulation on an unhandled rejection.
 */
export function captureUnhandled(handler: Handler): () => void {
  const before = process.listeners('unhandledRejection');
  process.removeAllListeners('unhandledRejection');
  process.on('unhandledRejection', handler);
  return () => {
    process.off('unhandledRejection', handler);
    for (const listener of before) process.on('unhandledRejection', listener);
  };
}

/** The errors given to `neverUnhandled`, and the promises that were rejected with them. */
const absorbed = sharedValue('absorbedErrors', new WeakSet<object>());
/** Those of these errors that have been an unhandled rejection. */
const escaped = sharedValue('escapedErrors', new WeakSet<object>());
const crashGuards = sharedValue('crashGuards', new WeakMap<object, () => void>());
let filter: unknown;

/** Bun and Deno end the process without calling `process.emit`, unless it has a listener. */
const listener = sharedValue('rejectionListener', (reason: unknown): void => {
  if (!isAbsorbed(['unhandledRejection', reason]) && process.listenerCount('unhandledRejection') === 1) throw reason;
});

/**
 * A promise that is rejected with `error` neither ends the process nor reaches its listeners. All other rejections are
 * treated as before. A listener could not do this: its mere presence changes how Node.js treats them, and the program's
 * own listener may end the process. So this filters `process.emit`.
 */
export function neverUnhandled<E extends Error>(error: E): E {
  absorbed.add(error);
  filterRejections();
  return error;
}

/** If a promise that is rejected with `error` would end the process, because it has no listener, calls `guard` instead. */
export function insteadOfCrash(error: Error, guard: () => void): void {
  crashGuards.set(error, guard);
  filterRejections();
}

function filterRejections(): void {
  if (!isNodeJs) process.off('unhandledRejection', listener).on('unhandledRejection', listener);
  // Other libraries replace `emit` too, and some put back the one that they found.
  if (process.emit === filter) return;
  const { emit } = process;
  filter = function (this: unknown, ...details: unknown[]): boolean {
    return isAbsorbed(details) || Reflect.apply(emit, this, details);
  };
  process.emit = filter as typeof emit;
}

/** True if this error, which was given to `neverUnhandled`, has rejected a promise that had no handler. */
export const wasUnhandled = (error: unknown): boolean => escaped.has(error as object);

function isAbsorbed([event, subject, detail]: readonly unknown[]): boolean {
  const has = (each: unknown): boolean => absorbed.has(each as object);
  if (event === 'rejectionHandled') return has(subject);
  // With --unhandled-rejections=strict, a rejection first becomes an uncaught exception, with this origin.
  if (event !== 'unhandledRejection' && detail !== 'unhandledRejection') return false;
  const guard = has(subject) ? undefined : crashGuards.get(subject as object);
  if (guard !== undefined && process.listeners('unhandledRejection').every((each) => each === listener)) {
    absorbed.add(subject as object);
    guard();
  }
  // `Promise.any` collects the errors of its members.
  const errors = subject instanceof AggregateError && subject.errors?.length > 0 ? subject.errors : [subject];
  if (!errors.every(has)) return false;
  for (const each of errors) escaped.add(each);
  if (typeof detail === 'object' && detail !== null) absorbed.add(detail);
  return true;
}
