/**
 * Keeps credentials out of the errors and log lines that taskd stores. The errors of HTTP and database clients often contain the whole
 * request, or the settings of their connection.
 */
import { isPlain } from './objects.js';

const secretEnd =
  '(?:authorization|cookies?|password|passwd|passphrase|secret|credentials?|(?:api|access|private|secret)[-_]?key|(?:access|api|auth|bearer|id|refresh|security|session)[-_]?token)';
const secretName = new RegExp(`(?:${secretEnd}|^auth|^_header)$`, 'i');
/** A field with such a name and a quoted value, as in JSON or in what Node.js and Python print. */
const secretField = new RegExp(`(${secretEnd}["']? ?[:=] ?b?(["']))(?:\\\\.|(?!\\2)[^\\\\\\n]){1,10000}(?=\\2)`, 'gi');
/** As a shell prints it with `set -x`. */
const secretVariable =
  /(\b[A-Z_]{0,40}(?:PASSWORD|PASSWD|SECRET|(?<!RUN_LEASE_)TOKEN|(?:API|ACCESS|PRIVATE|SECRET)_?KEY)=)[^\s"'&]+/g;
const secretHeader = /(authorization: ?(?:basic|bearer|token) |-api-key: ?)[\w.~+/=-]+/gi;
const headersName = /headers$/i;
/** The headers by which code decides on a retry, or finds a request in another system's log. */
const usefulHeader = /^(retry-after|content-type$|location$|(x-)?rate-?limit)|request-?id$/i;
const urlUser = /(?<=:\/\/)[^\s/:]*:[^\s/]*@/g;
/** The value of a secret parameter, without the punctuation of a sentence that ends there. Some errors have only a URL's path. */
const urlSecret =
  /([?&;](?:[\w.-]{0,40}(?:password|passwd|secret|credential|signature|token|(?:api|access|app|account|auth|license|private|secret|subscription)[-_]?key)|key|sig|auth|jwt|pwd|pass|appid)=)[^\s&#"'<>\\]*[^\s&#"'<>\\.,:;)]/gi;
const summaryKeys = ['code', 'status', 'statusCode', 'statusText', 'method', 'url'];

/** Also true for errors from another realm, for which `instanceof Error` is false. */
export function isError(value: unknown): value is Error {
  return value instanceof Error || Object.prototype.toString.call(value) === '[object Error]';
}

/**
 * Returns what may be stored of the field `key`: usually `value` itself. The caller must do the same for the fields of
 * the result. Throws if a getter does.
 */
export function withoutCredentials(key: string, value: unknown): unknown {
  const isObject = typeof value === 'object' && value !== null;
  if (!isObject && typeof value !== 'string') return value;
  if (isError(value)) return value;
  if (secretName.test(key)) return '[redacted]';
  if (headersName.test(key)) return isObject ? usefulHeaders(value) : '[redacted]';
  if (!isObject) return withoutUrlSecrets(value as string);
  return isTransport(value) ? summaryOf(value) : value;
}

/** Removes `user:password@` from the URLs in a text, and the values of parameters such as `api_key`. */
export function withoutUrlSecrets(text: string): string {
  return text.replace(urlUser, '').replace(urlSecret, '$1[redacted]');
}

/**
 * The redaction of a run's error text and of its log lines. It also finds secrets in fields and headers that were printed. The
 * fields of an error's copy get only `withoutUrlSecrets`, because code decides by them.
 */
export function withoutPrintedSecrets(text: string): string {
  return [secretField, secretVariable, secretHeader].reduce(
    (rest, secret) => rest.replace(secret, '$1[redacted]'),
    withoutUrlSecrets(text),
  );
}

function usefulHeaders(headers: object): object {
  const { entries } = headers as Partial<Map<unknown, unknown>>;
  const all = typeof entries === 'function' ? [...entries.call(headers)] : Object.entries(headers);
  return Object.fromEntries(all.filter(([name]) => usefulHeader.test(String(name)))) as object;
}

/**
 * If the field `key` of an error's copy has headers, gives them the `get` and `has` of `Headers`. These call `fail` for a name
 * that is never stored.
 */
export function addHeaderMethods(key: string, headers: object, fail: (name: string) => never): void {
  if (!headersName.test(key) || !isPlain(headers)) return;
  const get = (name: string): unknown => {
    if (!usefulHeader.test(name)) fail(name);
    return Object.entries(headers).find(([each]) => each.toLowerCase() === name.toLowerCase())?.[1] ?? null;
  };
  for (const [name, value] of Object.entries({ get, has: (name: string) => get(name) !== null }))
    Object.defineProperty(headers, name, { value, writable: true, configurable: true });
}

/** True for a request or its settings, a connection, and a response that isn't plain data. */
function isTransport(value: object): boolean {
  if (!isPlain(value)) return 'headers' in value || 'emit' in value;
  return 'headers' in value && ('method' in value || 'url' in value) && !('status' in value || 'statusCode' in value);
}

function summaryOf(transport: object): object {
  const summary: Record<string, unknown> = {};
  for (const key of summaryKeys) {
    const value: unknown = Reflect.get(transport, key);
    if (typeof value === 'number') summary[key] = value;
    else if (typeof value === 'string' && value !== '') summary[key] = key === 'url' ? value.split('?', 1)[0] : value;
  }
  const { ok, headers } = transport as Partial<Response>;
  return typeof ok === 'boolean' ? { ...summary, ok, headers: usefulHeaders(Object(headers)) } : summary;
}
