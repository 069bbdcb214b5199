import type { IncomingMessage, ServerResponse } from 'node:http';
import { z } from 'zod';
import { ErrorCode, isTaskdError } from '../../base/errors.js';
import type { Logger } from '../../base/logger.js';
import { isTraceparent } from '../../base/traceparent.js';
import type { AccessControl } from '../../net/rpc/access.js';
import type { Clock } from '../../runtime/clock.js';
import { jsonText, utf8Text } from '../../text/json.js';
import { type ApiClient, ApiClients } from './api-clients.js';
import { EventStreams } from './event-stream.js';
import { checkSite, tokenAdvice, tokenIn } from './guard.js';
import { type CreateDriver, HttpWorkers } from './http-workers.js';
import { parseJsonBody } from './json-body.js';
import { openApi } from './openapi.js';
import { checked, draining, HttpProblem, problemOf } from './problems.js';
import type { RequestSource } from './request-source.js';
import type { ApiCall } from './route.js';
import { RouteTable, routes } from './routes.js';
import type { SignInLimiter } from './sign-in-limiter.js';

const prefix = '/api/v1';
export const bodyBytesMax: number = 1024 * 1024;
const noQuery: z.ZodType = z.strictObject({});
const challenge = { 'www-authenticate': 'Bearer' };

export interface ApiOptions {
  /** Checks the tokens of requests. Undefined if the cluster has no tokens. */
  readonly access: AccessControl | undefined;
  /** Creates a client with the rights of the token. */
  connect(token: string | undefined): ApiClient;
  readonly createDriver: CreateDriver;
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
  readonly #streams: EventStreams = new EventStreams(() => this.#isClosed);
  #isClosed = false;
  readonly #table: RouteTable = new RouteTable(routes);

  constructor(options: ApiOptions) {
    this.#options = options;
    const isRefused = async (token: string): Promise<boolean> =>
      isTaskdError(await options.access?.check(token).catch((error: unknown) => error), ErrorCode.UNAUTHENTICATED);
    this.#clients = new ApiClients((token) => options.connect(token), isRefused, options.clock);
    this.#workers = new HttpWorkers(options.createDriver, options.workerSilentMs);
  }

  /** Handles one request. Never rejects: errors are sent as HTTP responses. */
  async serve(
    request: IncomingMessage,
    response: ServerResponse,
    source: RequestSource,
    signIns: SignInLimiter,
  ): Promise<void> {
    const gone = new AbortController();
    response.once('close', () => gone.abort());
    try {
      const { status, body } = await this.#answer(request, response, source, signIns, gone.signal);
      send(response, status, body);
    } catch (error) {
      if (gone.signal.aborted) return;
      const { status, code, message, headers } = problemOf(error);
      if (status === 500) this.#options.logger.error({ error, path: request.url }, 'an HTTP API request failed');
      if (!response.headersSent) for (const [name, value] of Object.entries(headers)) response.setHeader(name, value);
      send(response, status, { error: { code, message } });
    }
  }

  /** Refuses further requests, then closes the HTTP workers and the clients of the cluster. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#workers.close();
    await this.#clients.close();
  }

  async #answer(
    request: IncomingMessage,
    response: ServerResponse,
    source: RequestSource,
    signIns: SignInLimiter,
    gone: AbortSignal,
  ): Promise<{ status: number; body: unknown }> {
    const { headers, url = '/' } = request;
    const { access } = this.#options;
    // Treat HEAD as GET; Node.js omits the response body.
    const method = request.method === 'HEAD' ? 'GET' : request.method!;
    // Don't use `URL` here: it would resolve the path segments "." and "..".
    const [path] = url.split('?', 1) as [string];
    checkSite(method, headers, source, access !== undefined);
    if (this.#isClosed) throw draining();
    if (path === `${prefix}/openapi.json` && method === 'GET') {
      if (!source.isLocal) await this.#token(request, source, signIns);
      return { status: 200, body: openApi(routes) };
    }
    const found = path.startsWith(`${prefix}/`) ? this.#table.find(method, path.slice(prefix.length)) : [];
    if (!('route' in found)) throw notFound(path, found);
    const token = await this.#token(request, source, signIns);
    const { route, path: variables } = found;
    const query = checked(route.query ?? noQuery, queryOf(url.slice(path.length)), 'the query');
    const given = method === 'GET' ? undefined : await readBody(request);
    if (route.body === undefined) checkNoBody(given, `${method} ${route.path}`);
    const body = route.body === undefined ? undefined : checked(route.body, given, 'the body');
    const follow: ApiCall['follow'] = (name, read) => this.#streams.follow(response, gone, name, read);
    const relay: ApiCall['relay'] = (open) => this.#streams.relay(response, gone, open);
    const streams = { follow, relay, lastEventId: headers['last-event-id']?.toString() || undefined };
    const { traceparent: trace = '' } = headers;
    const traceparent = typeof trace === 'string' && isTraceparent(trace) ? trace : undefined;
    const call = { token, workers: this.#workers, path: variables, query, body, traceparent, gone, ...streams };
    const answer = await this.#clients.use(token, (clients) => route.handle({ ...clients, ...call }));
    return { status: route.status, body: answer };
  }

  /** Resolves with the request's token, or with undefined if the cluster has no tokens. */
  async #token(
    { headers }: IncomingMessage,
    source: RequestSource,
    signIns: SignInLimiter,
  ): Promise<string | undefined> {
    const { access } = this.#options;
    if (access === undefined) return undefined;
    const token = tokenIn(headers);
    if (token === undefined)
      throw new HttpProblem(401, 'UNAUTHENTICATED', tokenAdvice(headers, '--submit APP'), challenge);
    await signIns
      .attempt(source.client, token, () => access.check(token))
      .catch((error: unknown) => {
        const { status, code, message } = problemOf(error);
        throw status === 401 ? new HttpProblem(status, code, message, challenge) : error;
      });
    return token;
  }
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

function queryOf(text: string): Record<string, string> {
  const query = new Map<string, string>();
  for (const [name, value] of new URLSearchParams(text)) {
    if (query.has(name)) throw new HttpProblem(400, 'INVALID', `the query has ${name} twice: give it once`);
    query.set(name, value);
  }
  return Object.fromEntries(query);
}

/**
 * If a body exceeds `bodyBytesMax`, the server still reads and discards it, up to this size, before it responds with an
 * error. Some HTTP clients, such as Java's, don't read the response until they have sent the whole body. They would
 * miss the error if the server stopped reading earlier.
 */
const discardedBytesMax = 64 * 1024 * 1024;

async function readBody(request: IncomingMessage): Promise<unknown> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  // Don't destroy the request when the loop exits early, or the client would never get the error response.
  for await (const chunk of request.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>) {
    bytes += chunk.length;
    if (bytes <= bodyBytesMax) chunks.push(chunk);
    else if (bytes > discardedBytesMax) break;
  }
  if (bytes > bodyBytesMax)
    throw new HttpProblem(
      413,
      'TOO_LARGE',
      `the body is larger than ${bodyBytesMax} bytes: store the data elsewhere, such as in an artifact`,
    );
  const text = utf8Text(Buffer.concat(chunks))?.replace(/^\ufeff/, '');
  if (text === undefined) throw new HttpProblem(400, 'INVALID', 'the body is not UTF-8: encode it as UTF-8');
  if (text.trim() === '') return undefined;
  return parseJsonBody(text, 'the body');
}

function send(response: ServerResponse, status: number, body: unknown): void {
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
  response.end(`${jsonText(body)}\n`);
}
