import { once } from 'node:events';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { z } from 'zod';
import { hexOf, newHasher } from '../../base/digest.js';
import { ErrorCode, isTaskdError } from '../../base/errors.js';
import type { Logger } from '../../base/logger.js';
import { isTraceparent } from '../../base/traceparent.js';
import type { StoredPayload } from '../../client/artifacts/large-payloads.js';
import { errorEvent } from '../../client/events/server-sent-events.js';
import type { AccessControl, Principal } from '../../net/rpc/access.js';
import type { Clock } from '../../runtime/clock.js';
import type { SignIn } from '../sign-in/sign-in.js';
import { AnswerWriter } from './answer-writer.js';
import { type ApiClient, ApiClients } from './api-clients.js';
import { Departure } from './departure.js';
import { interrupt, shouldReconnect } from './event-source.js';
import { changes, EventStreams } from './event-stream.js';
import { checkSite, tokenAdvice, tokenIn } from './guard.js';
import { type CreateDriver, HttpWorkers } from './http-workers.js';
import { openApi } from './openapi.js';
import { checked, draining, HttpProblem, problemOf } from './problems.js';
import { RepeatedRequests, requestIdOf, takesKey } from './repeated-requests.js';
import { readBody } from './request-body.js';
import { type HttpPools, RequestMemory } from './request-memory.js';
import type { RequestSource } from './request-source.js';
import type { ApiCall, OpenCall } from './route.js';
import { RouteTable, routes, routesByTag } from './routes.js';
import type { SignInLimiter } from './sign-in-limiter.js';

const prefix = '/api/v1';
const noQuery: z.ZodType = z.strictObject({});
const streamCheckMs = 500;
/** Reserved for a page of a list, whose size is known only when it has been read. */
const pageBytes = 4 * 1024 * 1024;

interface Caller {
  readonly token: string;
  readonly principal: Principal;
}

export interface ApiOptions {
  /** Checks the tokens of requests. Undefined if the cluster has no tokens. */
  readonly access: AccessControl | undefined;
  /** Undefined if the cluster has no tokens. */
  readonly signIn: SignIn | undefined;
  /** Creates a client with the rights of the token. */
  connect(token: string | undefined): ApiClient;
  readonly createDriver: CreateDriver;
  readonly pools: HttpPools;
  /** An HTTP worker is considered lost after this long without a request. */
  readonly workerSilentMs?: number;
  readonly logger: Logger;
  readonly clock: Clock;
}

/**
 * The HTTP API. Validates each request, runs it against the cluster using the caller's token, and responds with JSON.
 * Error responses have the form `{ "error": { "code", "message" } }`.
 */
export class HttpApi {
  readonly #options: ApiOptions;
  readonly #clients: ApiClients;
  readonly #workers: HttpWorkers;
  readonly #repeats: RepeatedRequests;
  readonly #streams: EventStreams = new EventStreams(() => this.#isClosed);
  #isClosed = false;
  readonly #table: RouteTable = new RouteTable(routes);

  constructor(options: ApiOptions) {
    this.#options = options;
    const isRefused = async (token: string): Promise<boolean> =>
      isTaskdError(await options.access?.check(token).catch((error: unknown) => error), ErrorCode.UNAUTHENTICATED);
    this.#clients = new ApiClients((token) => options.connect(token), isRefused, options.clock);
    this.#repeats = new RepeatedRequests(options.clock);
    this.#workers = new HttpWorkers(options.createDriver, options.workerSilentMs, options.pools.server);
  }

  /** Handles one request. Never rejects: errors are sent as HTTP responses. */
  async serve(
    request: IncomingMessage,
    response: ServerResponse,
    source: RequestSource,
    signIns: SignInLimiter,
  ): Promise<void> {
    const gone = new Departure(response);
    const memory = new RequestMemory(this.#options.pools, this.#options.clock, gone);
    const writer = new AnswerWriter(response, memory);
    try {
      const { status, body } = await this.#answer(request, response, source, signIns, gone, memory, writer);
      await send(response, writer, status, body);
    } catch (error) {
      if (gone.signal.aborted) return;
      if (shouldReconnect(request, error)) return interrupt(response, error);
      const { status, code, message, headers, details } = problemOf(error);
      if (status === 500) this.#options.logger.error({ error, path: request.url }, 'an HTTP API request failed');
      if (!response.headersSent) for (const [name, value] of Object.entries(headers)) response.setHeader(name, value);
      if (status === 401 && !response.headersSent) response.setHeader('www-authenticate', 'Bearer');
      await send(response, writer, status === 401 && hasProxyPassword(request) ? 403 : status, {
        error: { code, message, ...details },
      });
    } finally {
      memory.release();
    }
  }

  /** Refuses further requests, then closes the HTTP workers and the clients of the cluster. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#workers.close();
    await this.#clients.close();
    this.#repeats.close();
    await this.#options.signIn?.close();
  }

  async #answer(
    request: IncomingMessage,
    response: ServerResponse,
    source: RequestSource,
    signIns: SignInLimiter,
    gone: Departure,
    memory: RequestMemory,
    writer: AnswerWriter,
  ): Promise<{ status: number; body: unknown }> {
    const { headers, url = '/' } = request;
    const { access } = this.#options;
    // Treat HEAD as GET; Node.js omits the response body.
    const method = request.method === 'HEAD' ? 'GET' : request.method!;
    // Don't use `URL` here: it would resolve the path segments "." and "..".
    const queryAt = url.indexOf('?');
    const path = queryAt === -1 ? url : url.slice(0, queryAt);
    checkSite(method, headers, source, access !== undefined);
    if (this.#isClosed) throw draining();
    if (path === `${prefix}/openapi.json` && method === 'GET') {
      if (!source.isLocal) await this.#caller(request, source, signIns);
      return { status: 200, body: openApi(routesByTag) };
    }
    const found = path.startsWith(`${prefix}/`) ? this.#table.find(method, path.slice(prefix.length)) : [];
    if (!('route' in found)) throw notFound(path, found);
    const { route, path: variables } = found;
    const caller = route.isOpen || access === undefined ? undefined : await this.#caller(request, source, signIns);
    const token = caller?.token;
    const principal = caller?.principal;
    const parameters = queryAt === -1 ? {} : queryOf(url.slice(queryAt), route.repeatable);
    const query =
      queryAt === -1 && route.query === undefined ? {} : checked(route.query ?? noQuery, parameters, 'the query');
    const { worker } = variables;
    // A worker that waits for memory, or receives a long answer, is not silent.
    const keepWorker = (): void => {
      if (worker === undefined || gone.signal.aborted) return;
      this.#workers.use(worker, token, () => once(gone.signal, 'abort')).catch(() => {});
    };
    memory.onWait = keepWorker;
    memory.isUrgent = worker !== undefined;
    if (method === 'GET' && 'limit' in (query as object)) await memory.reserve('pages', pageBytes);
    const key = headers['idempotency-key']?.toString();
    const keyed =
      key && takesKey(route) ? { id: requestIdOf(key, token, method, url), hasher: newHasher() } : undefined;
    const given = method === 'GET' ? undefined : await readBody(request, route.isOpen === true, memory, keyed?.hasher);
    if (route.body === undefined) checkNoBody(given, `${method} ${route.path}`);
    const body = route.body === undefined ? undefined : checked(route.body, given, 'the body');
    if (route.isOpen) {
      if (method === 'POST') checkSignInEncrypted(request, source);
      const limited: OpenCall['limited'] = (secret, check) => signIns.attempt(source.client, secret, check);
      const answer = await route.handle({ signIn: this.#options.signIn, response, body, limited });
      return { status: route.status, body: answer };
    }
    if (route.event !== undefined && principal !== undefined) this.#endWith(principal, response, writer, gone);
    const relay: ApiCall['relay'] = (open) => this.#streams.relay(response, gone.signal, open, writer);
    const { traceparent } = headers;
    const callWith = ({ client, names }: ApiClient): ApiCall => ({
      client,
      names,
      token,
      principal,
      workers: this.#workers,
      path: variables,
      query,
      body,
      traceparent: typeof traceparent === 'string' && isTraceparent(traceparent) ? traceparent : undefined,
      requestId: keyed?.id,
      userAgent: headers['user-agent'],
      holdsScarceMemory: memory.isScarce,
      follow: (name, read) => relay(() => changes(name, read, gone.signal)),
      relay,
      lastEventId: headers['last-event-id']?.toString() || undefined,
      get gone() {
        return gone.signal;
      },
    });
    writer.open = () => {
      keepWorker();
      return (payload) => this.#clients.use(token, (clients) => readPayload(clients, payload));
    };
    const answer = await this.#clients.use(token, (clients) =>
      keyed
        ? this.#repeats.handle(keyed.id, hexOf(keyed.hasher.digest()), route, callWith(clients), response)
        : route.handle(callWith(clients)),
    );
    if (route.status !== 204) return { status: route.status, body: answer };
    const hasBody = route.answer !== undefined && answer !== undefined && prefersBody(headers.prefer);
    return hasBody ? { status: 200, body: answer } : { status: 204, body: undefined };
  }

  /** Checks the request's token, or else its session. Resolves with undefined if the cluster has no tokens. */
  async #caller(request: IncomingMessage, source: RequestSource, signIns: SignInLimiter): Promise<Caller | undefined> {
    const { access, signIn } = this.#options;
    if (access === undefined) return undefined;
    const token = tokenIn(request.headers) ?? signIn?.tokenOf(request);
    if (token === undefined)
      throw new HttpProblem(401, 'UNAUTHENTICATED', tokenAdvice(request.headers, '--submit APP'));
    return { token, principal: await signIns.attempt(source.client, token, () => access.check(token)) };
  }

  /** Ends an event stream when its token or session ends. Its source could be idle, or keep trying to reconnect. */
  #endWith(principal: Principal, response: ServerResponse, writer: AnswerWriter, gone: Departure): void {
    const timer = setInterval(() => {
      const message = principal.endedBy(this.#options.clock.wallMs());
      if (message === undefined || !response.headersSent || response.writableEnded) return;
      if (writer.isWriting) response.destroy();
      else response.write(errorEvent('failed', { code: 'UNAUTHENTICATED', message }));
      gone.abort();
    }, streamCheckMs);
    if (gone.signal.aborted) clearInterval(timer);
    else gone.signal.addEventListener('abort', () => clearInterval(timer));
  }
}

/** True for a browser that has given a password to a proxy. After a status 401, it would ask for that again. */
function hasProxyPassword({ headers }: IncomingMessage): boolean {
  return headers['sec-fetch-site'] !== undefined && /^basic /i.test(headers.authorization ?? '');
}

/** Refuses to sign in over plain HTTP if the public address has HTTPS. The cookie would cross the network unencrypted. */
function checkSignInEncrypted({ headers }: IncomingMessage, { isEncrypted, publicUrl }: RequestSource): void {
  // A browser's `Origin` is right even if an inner proxy reports its own scheme.
  if (!publicUrl.startsWith('https:') || (headers.origin?.startsWith('https:') ?? isEncrypted)) return;
  const remedy = `open ${publicUrl}. If you did, let the proxy send "X-Forwarded-Proto: https"`;
  throw new HttpProblem(403, 'FORBIDDEN', `signing in needs HTTPS, but this request used plain HTTP: ${remedy}`);
}

function notFound(path: string, methods: readonly string[]): HttpProblem {
  if (methods.length === 0) return new HttpProblem(404, 'NOT_FOUND', `there is no ${path}: see ${prefix}/openapi.json`);
  const allow = methods.join(', ');
  return new HttpProblem(405, 'INVALID', `${path} supports only ${methods.join(' and ')}`, { allow });
}

/** Refuses a body that has content. If it were ignored, a request with a filter or `dryRun` would act on everything. */
function checkNoBody(body: unknown, request: string): void {
  const fields = typeof body === 'object' && body !== null ? Object.keys(body) : undefined;
  if (body === undefined || body === null || body === '' || fields?.length === 0) return;
  const what = fields === undefined || Array.isArray(body) ? 'a body' : `the field ${fields.slice(0, 5).join(' or ')}`;
  const remedy = `send no body or {}, or find a request with such options in ${prefix}/openapi.json`;
  throw new HttpProblem(400, 'INVALID', `${request} doesn't take ${what}, so nothing was done: ${remedy}`);
}

function queryOf(text: string, repeatable: readonly string[] = []): Record<string, string | string[]> {
  const query = new Map<string, string | string[]>();
  for (const [name, value] of new URLSearchParams(text)) {
    if (repeatable.includes(name)) query.set(name, [...(query.get(name) ?? []), value]);
    else if (query.has(name)) throw new HttpProblem(400, 'INVALID', `the query has ${name} twice: give it once`);
    else query.set(name, value);
  }
  return Object.fromEntries(query);
}

/** Unlike `artifacts.read`, this holds the payload only once. */
async function readPayload({ client }: ApiClient, { app, digest, size }: StoredPayload): Promise<Buffer> {
  const bytes = Buffer.allocUnsafeSlow(size);
  let length = 0;
  for await (const chunk of client.artifacts.stream(app, digest)) {
    bytes.set(chunk, length);
    length += chunk.length;
  }
  return bytes.subarray(0, length);
}

async function send(response: ServerResponse, writer: AnswerWriter, status: number, body: unknown): Promise<void> {
  if (response.headersSent) {
    // The response was an event stream, whose events were already sent. Just end it.
    response.end();
    return;
  }
  response.statusCode = status;
  response.setHeader('cache-control', 'no-store');
  response.setHeader('x-content-type-options', 'nosniff');
  if (status === 204) {
    response.end();
    return;
  }
  response.setHeader('content-type', 'application/json; charset=utf-8');
  await writer.end(body);
}

/** Reads the header `Prefer` of RFC 7240. */
function prefersBody(prefer: string | string[] = ''): boolean {
  return /(^|,)\s*return\s*=\s*"?representation"?\s*($|[,;])/i.test(String(prefer));
}
