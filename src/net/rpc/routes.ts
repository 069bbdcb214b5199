import { assert } from '../../base/errors.js';
import type { Method, MethodShape } from '../wire/methods.js';
import type { Peer, ServerCall, ServerStream, ServiceRegistry } from './service.js';

export type CallHandler = (request: unknown, call: ServerCall<unknown>) => void;
export type StreamHandler = (request: unknown, stream: ServerStream<unknown>) => void;
export type SendHandler = (request: unknown, peer: Peer, payload: Uint8Array) => void;

type CallWrapper<Q, A> = (request: Q, call: ServerCall<A>) => ServerCall<A>;

export interface Route {
  readonly method: Method;
  readonly onCall?: CallHandler;
  readonly onStream?: StreamHandler;
  readonly onSend?: SendHandler;
}

/** The handlers of a server, by method. */
export class Routes implements ServiceRegistry {
  readonly #routes = new Map<number, Route>();
  readonly #wrappers = new Map<number, CallWrapper<unknown, unknown>>();

  onCall<Q, A, QIn, AIn>(method: Method<Q, A, QIn, AIn>, handler: (request: Q, call: ServerCall<AIn>) => void): void {
    const onCall: CallHandler = (request, call) =>
      (handler as unknown as CallHandler)(request, this.#wrappers.get(method.id)?.(request, call) ?? call);
    this.#add(method as unknown as Method, 'call', { onCall });
  }

  /** Lets one role add to the answers of another: the method's handler gets the call that `wrapper` returns. */
  wrapCalls<Q, A, QIn, AIn>(method: Method<Q, A, QIn, AIn>, wrapper: CallWrapper<Q, AIn>): void {
    assert(!this.#wrappers.has(method.id), `${method.name} has two wrappers`);
    this.#wrappers.set(method.id, wrapper as CallWrapper<unknown, unknown>);
  }

  onStream<Q, A, QIn, AIn>(
    method: Method<Q, A, QIn, AIn>,
    handler: (request: Q, stream: ServerStream<AIn>) => void,
  ): void {
    this.#add(method as unknown as Method, 'stream', { onStream: handler as unknown as StreamHandler });
  }

  onSend<Q, A, QIn, AIn>(
    method: Method<Q, A, QIn, AIn>,
    handler: (request: Q, peer: Peer, payload: Uint8Array) => void,
  ): void {
    this.#add(method as unknown as Method, 'oneway', { onSend: handler as unknown as SendHandler });
  }

  find(method: number): Route | undefined {
    return this.#routes.get(method);
  }

  #add(method: Method, shape: MethodShape, handler: Omit<Route, 'method'>): void {
    assert(method.shape === shape, `${method.name} is a ${method.shape}, not a ${shape}`);
    assert(!this.#routes.has(method.id), `${method.name} has two handlers`);
    this.#routes.set(method.id, { method, ...handler });
  }
}
