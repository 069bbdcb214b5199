/**
 * The one async context of the library. It says which of the user's functions is executing: a processor, a consumer's
 * handler, or a part of one, such as a step. Promises, timers and callbacks keep the scope in which they were made.
 *
 * A scope says who calls, not who awaits. A connection or a queue that several handlers share may call back in the scope
 * of the one that has opened it.
 */
import { AsyncLocalStorage, AsyncResource } from 'node:async_hooks';
import { sharedValue } from '../../base/package-copies.js';

/** One call of a processor or handler. A socket may keep its scope for long, so clear `handler` when the call has ended. */
export interface HandlerScope {
  handler: object | undefined;
}

export interface PartScope {
  readonly outer: HandlerScope;
}

export type Scope = HandlerScope | PartScope;

/** A handler may use a client of another copy of this library. */
const scopes = sharedValue('scopes', new AsyncLocalStorage<Scope | undefined>());

export function inScope<R>(scope: Scope, call: () => R): R {
  return scopes.run(scope, call);
}

/** For the library's own sockets, timers and listeners, which don't belong to the handler that happens to start them. */
export function outsideScope<R>(call: () => R): R {
  return scopes.getStore() === undefined ? call() : scopes.run(undefined, call);
}

/** The present values of each `AsyncLocalStorage`. */
export class PresentContext extends AsyncResource {
  constructor() {
    super('TaskdContext');
  }

  /** Jest and Vitest report each async resource as an open handle, unless this says that it holds nothing open. */
  hasRef(): boolean {
    return false;
  }
}

/** Returns `fn` such that it sees the present values of each `AsyncLocalStorage`, and not those of its caller. */
export function inPresentContext<A extends unknown[], R>(fn: (...args: A) => R): (...args: A) => R {
  return new PresentContext().bind(fn);
}

export function currentScope(): Scope | undefined {
  return scopes.getStore();
}

/** True in the scope of a part of a handler, which may have ended. */
export function isInPart(): boolean {
  const scope = scopes.getStore();
  return scope !== undefined && 'outer' in scope;
}

/** The object that stands for the running processor or handler whose code this is, such as an `Attempt`. */
export function callingHandler(): object | undefined {
  const scope = scopes.getStore();
  return scope !== undefined && 'outer' in scope ? scope.outer.handler : scope?.handler;
}
