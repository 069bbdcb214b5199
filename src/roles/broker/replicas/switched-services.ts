import { ErrorCode, isTaskdError } from '../../../base/errors.js';
import type { Peer, ServerCall, ServerStream, ServiceRegistry } from '../../../net/rpc/service.js';
import { describeTopics, type Method } from '../../../net/wire/methods.js';

type Handler = (request: never, other: never, payload: Uint8Array) => void;

/**
 * A `ServiceRegistry` whose handlers can be replaced: each request goes to the latest handler for its method. A broker
 * needs this because it registers new handlers each time it becomes the leader, while the RPC server allows each method
 * to be registered only once.
 */
export class SwitchedServices implements ServiceRegistry {
  readonly #server: ServiceRegistry;
  readonly #refusal: (peer: Peer) => Error | undefined;
  readonly #hold: (answer: () => void, peer: Peer) => void;
  readonly #handlers = new Map<number, Handler>();

  /**
   * `refusal` is called for each request. It returns an error to refuse a call or stream, or undefined to serve it.
   * `hold` gets each `describeTopics`, with which clients search for the leader. It must call `answer`, now or soon.
   */
  constructor(
    server: ServiceRegistry,
    refusal: (peer: Peer) => Error | undefined,
    hold: (answer: () => void, peer: Peer) => void = (answer) => answer(),
  ) {
    this.#hold = hold;
    this.#server = server;
    this.#refusal = refusal;
  }

  onCall<Q, A, QIn, AIn>(method: Method<Q, A, QIn, AIn>, handler: (request: Q, call: ServerCall<AIn>) => void): void {
    if (!this.#replace(method.id, handler)) return;
    const answer: typeof handler = (request, call) => {
      const refusal = this.#refusal(call.peer);
      if (refusal === undefined) (this.#handlers.get(method.id) as typeof handler)(request, call);
      else call.fail(refusal);
    };
    const hold: typeof handler = (request, call) =>
      this.#hold(() => {
        try {
          answer(request, call);
        } catch (error) {
          call.fail(error);
        }
      }, call.peer);
    this.#server.onCall(method, method.id === describeTopics.id ? hold : answer);
  }

  onStream<Q, A, QIn, AIn>(
    method: Method<Q, A, QIn, AIn>,
    handler: (request: Q, stream: ServerStream<AIn>) => void,
  ): void {
    if (!this.#replace(method.id, handler)) return;
    this.#server.onStream(method, (request, stream) => {
      const refusal = this.#refusal(stream.peer);
      if (refusal === undefined) (this.#handlers.get(method.id) as typeof handler)(request, stream);
      else stream.end(refusal);
    });
  }

  onSend<Q, A, QIn, AIn>(
    method: Method<Q, A, QIn, AIn>,
    handler: (request: Q, peer: Peer, payload: Uint8Array) => void,
  ): void {
    if (!this.#replace(method.id, handler)) return;
    this.#server.onSend(method, (request, peer, payload) => {
      // A peer that is refused permanently must not stay in its group, and keep its shards, by sending heartbeats.
      if (isTaskdError(this.#refusal(peer), ErrorCode.INVALID)) return;
      (this.#handlers.get(method.id) as typeof handler)(request, peer, payload);
    });
  }

  /** Sets the handler of a method. Returns true if the method had no handler before. */
  #replace(id: number, handler: Handler): boolean {
    const isNew = !this.#handlers.has(id);
    this.#handlers.set(id, handler);
    return isNew;
  }
}
