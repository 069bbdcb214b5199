import { jsonText, parseJson } from './json.js';
import { errorText, text } from './texts.js';

/** Timeout of every request, including long polls. Other requests are normally answered within seconds. */
const timeoutMs = 30_000;

/** Thrown when a request is refused or gets no answer. The message tells the user what to do. */
export class ApiError extends Error {
  /** The HTTP status; 0 if there was no answer. */
  readonly status: number;
  readonly needsSignIn: boolean;

  constructor(status: number, message: string, needsSignIn = false) {
    super(message);
    this.status = status;
    this.needsSignIn = needsSignIn;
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

export function get<T>(path: string, signal?: AbortSignal): Promise<T> {
  return request('GET', path, undefined, signal);
}

/** Sends a write request. `body` defaults to an empty object. A DELETE request has no body. */
export function send<T>(method: 'POST' | 'PUT' | 'PATCH' | 'DELETE', path: string, body?: unknown): Promise<T> {
  return request(method, path, body ?? {});
}

async function request<T>(method: string, path: string, body?: unknown, signal?: AbortSignal): Promise<T> {
  const limit = AbortSignal.timeout(timeoutMs);
  const hasBody = method !== 'GET' && method !== 'DELETE';
  const response = await fetch(`api/v1${path}`, {
    method,
    headers: { prefer: 'return=representation', ...(hasBody && { 'content-type': 'application/json' }) },
    ...(hasBody ? { body: jsonText(body) } : {}),
    signal: signal === undefined ? limit : AbortSignal.any([signal, limit]),
  }).catch((error: unknown) => {
    if (signal?.aborted) throw error;
    throw new ApiError(0, limit.aborted ? text('noAnswer', timeoutMs / 1_000) : text('unreachable'));
  });
  const answer = await response.text();
  if (response.ok) return (answer === '' ? undefined : parseJson(answer)) as T;
  const { code, message = `HTTP ${response.status}` } = problemIn(answer);
  const error = new ApiError(response.status, errorText(code, message), code === 'UNAUTHENTICATED');
  if (error.needsSignIn && path !== '/session') onSignIn();
  throw error;
}

/** Extracts `error` from a JSON response body, falling back to the raw text. */
function problemIn(text: string): { code?: string; message?: string | undefined } {
  try {
    const { code, message } = (parseJson(text) as { error: { code: string; message: string } }).error;
    return { code, message };
  } catch {
    return { message: text.trim() || undefined };
  }
}
