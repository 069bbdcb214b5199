import type { ServerResponse } from 'node:http';
import type { z } from 'zod';
import type { Principal } from '../../net/rpc/access.js';
import type { ControlClient } from '../operations/control-client.js';
import type { NameServers } from '../operations/name-servers.js';
import type { SignIn } from '../sign-in/sign-in.js';
import type { ServerEvent } from './event-stream.js';
import type { HttpWorkers } from './http-workers.js';

export type HttpMethod = 'GET' | 'POST' | 'PUT' | 'PATCH' | 'DELETE';

/** What a route's handler receives: the request, with its query and body validated, and clients to serve it with. */
export interface ApiCall<Q = unknown, B = unknown> {
  /** Cluster client, authenticated with the request's token. */
  readonly client: ControlClient;
  /** Name server client, authenticated with the same token. */
  readonly names: NameServers;
  /** The request's access token. Undefined if the cluster doesn't use tokens. */
  readonly token: string | undefined;
  /** The holder of `token`. */
  readonly principal: Principal | undefined;
  readonly workers: HttpWorkers;
  /** The request's `traceparent` header, or undefined if it is missing or malformed. */
  readonly traceparent: string | undefined;
  /** Set for a request with an `Idempotency-Key`, and the same for its repetitions: see repeated-requests.ts. */
  readonly requestId: string | undefined;
  /** Only in a test kit: the time on the test's clock. */
  readonly virtualMs?: number;
  readonly userAgent: string | undefined;
  /** Aborted when the caller no longer waits for the answer. */
  readonly gone: AbortSignal;
  /** True if other requests may wait for the memory of this one. */
  readonly holdsScarceMemory: boolean;
  /**
   * Polls `read` and streams its results as server-sent events named `name`: the first result, then each changed
   * result. Only for routes that set `Route.event`.
   */
  follow(name: string, read: () => Promise<unknown>): Promise<void>;
  /** Like `follow`, but sends each event that `open` yields. */
  relay(open: () => AsyncIterable<ServerEvent>): Promise<void>;
  /** The request's `Last-Event-ID` header. */
  readonly lastEventId: string | undefined;
  /** The variable parts of the path: `{app}` is `path.app`. */
  readonly path: Readonly<Record<string, string>>;
  readonly query: Q;
  readonly body: B;
}

/** What the handler of a route that needs no token receives. */
export interface OpenCall<B = unknown> {
  /** Undefined if the cluster doesn't use tokens. */
  readonly signIn: SignIn | undefined;
  readonly response: ServerResponse;
  readonly body: B;
  /** Runs `check`, which verifies `secret`, under the limit on failed sign-ins. */
  limited<T>(secret: string, check: () => Promise<T>): Promise<T>;
}

/**
 * An operation of the HTTP API. The server, the OpenAPI description and the tests use the same table of routes, so they
 * can't disagree.
 */
export interface Route {
  readonly method: HttpMethod;
  /** The path after `/api/v1`, such as `/runs/{id}`. */
  readonly path: string;
  /** Unique name of the operation. */
  readonly id: string;
  readonly summary: string;
  readonly query?: z.ZodType;
  /** The query parameters that may be given several times. `query` gets each of them as a list. */
  readonly repeatable?: readonly string[];
  readonly body?: z.ZodType;
  /** Replaces `body` in the OpenAPI description, if `handle` checks parts of the body itself. */
  readonly describedBody?: z.ZodType;
  /** Status of a successful answer. */
  readonly status: 200 | 201 | 204;
  /**
   * Schema of the answer's body. Undefined if the answer has no body. A route with the status 204 sends its body, as a 200,
   * only to a request with `Prefer: return=representation`.
   */
  readonly answer?: z.ZodType;
  /** If set, the response is a stream of server-sent events whose data matches this schema. */
  readonly event?: z.ZodType;
  /** True if the route needs no token. `handle` then gets an `OpenCall`. */
  readonly isOpen?: true;
  handle(call: ApiCall | OpenCall): Promise<unknown>;
}

/** Defines a route. Returns `definition` unchanged; it only infers the types of the query and the body for `handle`. */
export function route<Q, B>(
  definition: Omit<Route, 'handle' | 'query' | 'body'> & {
    readonly query?: z.ZodType<Q>;
    readonly body?: z.ZodType<B>;
    handle(call: ApiCall<Q, B>): Promise<unknown>;
  },
): Route {
  return definition as Route;
}

/** Like `route`, for the routes that the sign-in page calls without a token. */
export function openRoute<B>(
  definition: Omit<Route, 'handle' | 'query' | 'body'> & {
    readonly body?: z.ZodType<B>;
    handle(call: OpenCall<B>): Promise<unknown>;
  },
): Route {
  return { ...definition, isOpen: true } as Route;
}

/** The client with which a route starts runs, so that a repeated request starts none. */
export const starterOf = ({ client, requestId }: ApiCall): Pick<ControlClient, 'jobs' | 'runs' | 'dead'> =>
  requestId === undefined ? client : client.forRequest(requestId);
