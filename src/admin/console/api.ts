import { jsonText, parseJson } from './json.js';
import { errorText, text } from './texts.js';

/** Timeout of every request, including long polls. Other requests are normally answered within seconds. */
const timeoutMs = 30_000;

/** Thrown when a request is refused or gets no answer. The message tells the user what to do. */
export class ApiError extends Error {
  /** The HTTP status; 0 if there was no answer. */
  readonly status: number;
  /** The code of taskd's error. Undefined if there was no answer, or one from a proxy. */
  readonly code: string | undefined;
  /** Further fields of taskd's error. */
  readonly details: object;

  constructor(status: number, message: string, code?: string, details: object = {}) {
    super(message);
    this.status = status;
    this.code = code;
    this.details = details;
  }

  get needsSignIn(): boolean {
    return this.code === 'UNAUTHENTICATED';
  }

  /** True if the change may have happened. */
  get isOutcomeUnknown(): boolean {
    return this.code === undefined ? this.status === 0 || this.status >= 500 : this.status === 504;
  }

  /** True if the same request would be refused again. */
  get isFinal(): boolean {
    return [400, 403, 404, 410].includes(this.status) && !this.needsSignIn;
  }
}

/** Called when a request is refused because it has no valid session. */
let onSignIn: () => void = () => {};

export function whenSignInNeeded(listener: () => void): void {
  onSignIn = listener;
}

/** A parameter with a list is repeated for each entry. */
export type Query = Readonly<Record<string, string | readonly string[] | undefined>>;

/** Builds a URL path and query. `['apps', 'a b']` becomes `/apps/a%20b`. Omits parameters whose value is empty. */
export function pathOf(parts: readonly string[], query: Query = {}): string {
  const defined = Object.entries(query).flatMap(([name, values]) =>
    [values].flat().flatMap((value) => (value ? [[name, value]] : [])),
  );
  const search = defined.length === 0 ? '' : `?${new URLSearchParams(defined)}`;
  return `/${parts.map(encodeURIComponent).join('/')}${search}`;
}

export type Method = 'GET' | 'POST' | 'PUT' | 'PATCH' | 'DELETE';

export function get<T>(path: string, signal?: AbortSignal): Promise<T> {
  return request('GET', path, { signal });
}

interface RequestOptions {
  readonly body?: unknown;
  readonly key?: string;
  /** Called unless the server repeats its earlier answer to `key`. */
  readonly onHandled?: () => void;
  readonly signal?: AbortSignal | undefined;
}

/** For the session, and for requests that change nothing. Changes use the `send` of their form. */
export async function request<T>(
  method: Method,
  path: string,
  { body, key, onHandled, signal }: RequestOptions = {},
): Promise<T> {
  const limit = AbortSignal.timeout(timeoutMs);
  const hasBody = method !== 'GET' && method !== 'DELETE';
  const unanswered = (error: unknown): never => {
    if (signal?.aborted) throw error;
    throw new ApiError(0, limit.aborted ? text('noAnswer', timeoutMs / 1_000) : text('unreachable'));
  };
  const response = await fetch(`api/v1${path}`, {
    method,
    headers: {
      prefer: 'return=representation',
      ...(hasBody && { 'content-type': 'application/json' }),
      ...(key !== undefined && { 'idempotency-key': key }),
    },
    ...(hasBody ? { body: jsonText(body) } : {}),
    signal: signal === undefined ? limit : AbortSignal.any([signal, limit]),
  }).catch(unanswered);
  const answer = await response.text().catch(unanswered);
  if (response.status < 500 && !response.headers.has('idempotent-replayed')) onHandled?.();
  if (response.ok) return (answer === '' ? undefined : parseJson(answer)) as T;
  const { code, message = `HTTP ${response.status}`, ...details } = problemIn(answer);
  const error = new ApiError(response.status, errorText(code, message), code, details);
  if (error.needsSignIn && path !== '/session') onSignIn();
  throw error;
}

/** Extracts `error` from a JSON response body. A proxy's own page has none. */
function problemIn(text: string): { code?: string; message?: string } {
  try {
    const { code, message, ...details } = (parseJson(text) as { error: { code: string; message: string } }).error;
    return { code, message, ...details };
  } catch {
    return text.trim() === '' || text.trimStart().startsWith('<') ? {} : { message: text.trim() };
  }
}
