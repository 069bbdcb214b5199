/** The processor `http`: builds a call from a run's arguments, and turns the answer into a report. */

import { STATUS_CODES } from 'node:http';
import { StringDecoder } from 'node:string_decoder';
import { z } from 'zod';
import { runArgumentsBytesMax } from '../../base/limits.js';
import { peekReason } from '../../base/noticed-signal.js';
import { version } from '../../base/version.js';
import { retryDelayMsMax } from '../../model/job-definition.js';
import { payloadText } from '../../model/payload.js';
import { httpDateMs, retryAfterMs } from '../../runtime/node/retry-after.js';
import { jsonText } from '../../text/json.js';
import { fieldText } from '../../text/json-numbers.js';
import { AttemptContext } from '../../worker/attempts/attempt.js';
import { detached, ReportedFailure, throttleReport } from '../../worker/attempts/report.js';
import type { AttemptStopped } from '../../worker/attempts/run-error.js';
import type { BytesProcessor, TaskContext } from '../../worker/processors/processor.js';
import {
  checkArguments,
  checkFields,
  failure,
  finalFailure,
  fitted,
  must,
  parseRunArguments,
  unfitWorker,
} from '../run-arguments.js';
import { upstreamFires } from '../upstream-fires.js';
import { type AllowedHosts, type Headers, headerProblem, lowerCased } from './allowed-hosts.js';
import type { Callbacks } from './callbacks.js';
import { type AnswerText, decodeAnswer } from './charsets.js';
import { encodeBody } from './http-body.js';
import { call, type HttpAnswer, type HttpCall, isAccepted, type Reach, shownUrl } from './http-call.js';

/** The time limit of a call whose run has no timeout. */
const callMsDefault = 300_000;
/** The time limit for fetching the result of a request that was accepted with 303. */
const resultMsMax = 30_000;
/** Minimum length of a secret that is redacted. A shorter secret would also match ordinary text in answers. */
const secretLengthMin = 8;
const keptBytes = 32 * 1024;
const errorBodyLengthMax = 1_000;

const statusRule = must('a status code such as 404, or a class such as "5xx"');
const statuses = z.array(
  z.union([z.int().transform(String), z.string()], statusRule).pipe(z.string().regex(/^[2-5](?:\d\d|xx)$/, statusRule)),
  must('a list of status codes'),
);
const throttleRule = must('true, false, or the name of a budget');
const schema = z.strictObject({
  url: z
    .string(must('text'))
    .refine((url) => !/^\s/.test(url), { error: 'begins with whitespace: remove it', abort: true })
    .refine(
      (url) => /^https?:\/\//i.test(url) && URL.canParse(url),
      'must be a URL that begins with https:// or http://',
    )
    .refine(hasValidLogin, 'has a user name or password that is not percent-encoded UTF-8: write % as %25'),
  method: z
    .string(must('text'))
    .toUpperCase()
    .pipe(
      z.enum(
        ['GET', 'HEAD', 'POST', 'PUT', 'PATCH', 'DELETE', 'OPTIONS'],
        must('GET, HEAD, POST, PUT, PATCH, DELETE or OPTIONS'),
      ),
    )
    .optional(),
  headers: z
    .record(z.string(), z.union([z.string(), z.int().transform(String)], must('text')), must('an object of headers'))
    .superRefine((headers, context) => {
      for (const [name, value] of Object.entries(headers)) {
        const message = headerProblem(name, value);
        if (message !== undefined) context.addIssue({ code: 'custom', path: [name], message });
      }
    })
    .default({}),
  body: z.unknown().optional(),
  success: statuses.default(['2xx']),
  retry: statuses.default(['408', '425', '429', '5xx']),
  callback: z.boolean(must('true or false')).default(false),
  throttle: z.union([z.boolean(), z.string().min(1, throttleRule)], throttleRule).default(false),
});
type Arguments = z.output<typeof schema>;

const isIn = (list: readonly string[], status: number): boolean =>
  list.includes(String(status)) || list.includes(`${Math.floor(status / 100)}xx`);

/**
 * Creates the processor. It receives a run's arguments as unparsed bytes, because `JSON.parse` would round long numbers
 * in the request body.
 */
export function httpProcessor(reach: Reach, callbacks: Callbacks | undefined): BytesProcessor {
  const { hosts, proxies } = reach;
  const userAgent = `taskd/${version}`;
  const run = async (bytes: Uint8Array, context: TaskContext): Promise<unknown> => {
    const json = payloadText(bytes);
    const example = '{"url":"https://shop.example.com/health"}';
    const args = checkArguments(schema, parseRunArguments(json, ['headers']), example);
    const callback = args.callback ? await callbackUrl(callbacks, context) : undefined;
    const request = requestOf(args, json, hosts, { 'user-agent': userAgent, ...runHeaders(context, callback) });
    const secrets = [...(callback?.split('.').slice(-1) ?? []), ...hosts.secrets, ...proxies.secrets];
    const ask = (what: HttpCall, limitMs: number | undefined): Promise<HttpAnswer> =>
      callInTime(what, reach, args, context.signal, limitMs).catch(({ report }: ReportedFailure) => {
        throw new ReportedFailure({ ...report, error: hidden(report.error!, secrets) });
      });
    const answer = await ask(request, context.deadline === undefined ? callMsDefault : undefined);
    if (!isAccepted(answer) || isIn(args.success, answer.status)) return judged(answer, args, secrets, context);
    // The service has the request. Whatever becomes of the result, the attempt must neither fail nor time out, because
    // a retry would send the request again.
    context.log(summaryOf(answer, secrets));
    const { status, redirect } = answer;
    if (redirect === undefined) return { status, body: '' };
    const stopped = 'the request was accepted, but the worker stopped before it had the result';
    AttemptContext.attemptOf(context).resultIfStopped = { status, body: '', notes: [stopped] };
    const leftMs = (context.deadline ?? Number.POSITIVE_INFINITY) - Date.now();
    try {
      return judged(await ask(redirect, Math.max(0, Math.min(resultMsMax, leftMs / 2))), args, secrets, context);
    } catch (error) {
      const [reason] = (error as ReportedFailure).report.error!.split('\n', 1);
      const note = `the request was accepted, but its result could not be fetched: ${reason}`;
      context.log(note);
      return { status, body: '', notes: [note] };
    }
  };
  return { bytes: true, run };
}

/** Returns the run's result, or throws the `ReportedFailure` that the answer means. */
function judged(answer: HttpAnswer, args: Arguments, secrets: readonly string[], context: TaskContext): unknown {
  const { status, redirect } = answer;
  const decoded = bodyText(answer);
  const whole = hidden(decoded.text, secrets);
  const kept = new StringDecoder().write(Buffer.from(whole).subarray(0, keptBytes));
  const body = fitted(kept, runArgumentsBytesMax - 1_024, 'start');
  const summary = summaryOf(answer, secrets);
  if (args.callback && status === 202) {
    context.log(`${summary}; waiting for the callback`);
    return detached;
  }
  if (isIn(args.success, status)) {
    context.log(summary);
    const notes = decoded.note === undefined ? [] : [hidden(decoded.note, secrets)];
    if (answer.isCut) notes.push('the request was accepted, but the body of the answer could not be read');
    if (answer.bytes > keptBytes || body !== whole) {
      notes.push(`the answer had ${answer.bytes} bytes, of which only the start is kept`);
    }
    return { status, body, ...(notes.length > 0 ? { notes } : {}) };
  }
  const { 'retry-after': header, date } = answer.headers;
  // A date in `Retry-After` is by the service's clock, which may differ from this host's.
  const delayMs = retryAfterMs(header, retryDelayMsMax, httpDateMs(date ?? '') || Date.now());
  const asked = delayMs === undefined ? '' : ` (Retry-After: ${Math.ceil(delayMs / 1_000)} s)`;
  const details =
    redirect === undefined ? body.slice(0, errorBodyLengthMax) : hidden(notFollowed(status, redirect), secrets);
  const text = `${summary}${asked}\n${details}`.trim();
  if (args.throttle !== false && status === 429) {
    throw new ReportedFailure(throttleReport(text, delayMs ?? 0, args.throttle === true ? '' : args.throttle));
  }
  throw isIn(args.retry, status) ? failure(text, delayMs) : finalFailure(text);
}

function summaryOf({ method, url, status }: HttpAnswer, secrets: readonly string[]): string {
  return hidden(`${method} ${shownUrl(url)} answered ${status} ${STATUS_CODES[status] ?? ''}`.trim(), secrets);
}

function notFollowed(status: number, { url }: HttpCall): string {
  const cause = `The redirect to ${shownUrl(url)} was not followed, because it would turn the POST into a GET.`;
  return `${cause} If the service has moved, correct the URL. If it answers so after doing the work, set "success":["2xx",${status}].`;
}

async function callbackUrl(callbacks: Callbacks | undefined, context: TaskContext): Promise<string> {
  if (callbacks === undefined) {
    throw unfitWorker('this worker takes no callbacks: start it with --callback-listen and --callback-key');
  }
  if (context.deadline === undefined) {
    throw finalFailure('a run with a callback needs a timeout, or it could wait forever: set one with --timeout');
  }
  return callbacks.urlFor(context).catch((error: Error) => Promise.reject(failure(error.message)));
}

/** Many servers refuse a request whose headers exceed 8 KiB, so a longer `Taskd-After` is left out. */
const afterLengthMax = 4_096;

function runHeaders(context: TaskContext, callback: string | undefined): Headers {
  const { runId, attempt, fireMs, traceparent } = context;
  const after = upstreamFires(context);
  return {
    'taskd-run': runId,
    'taskd-attempt': String(attempt),
    ...(fireMs === undefined ? {} : { 'taskd-fire-time': new Date(fireMs).toISOString() }),
    ...(after === undefined || after.byJob.length > afterLengthMax ? {} : { 'taskd-after': after.byJob }),
    ...(after?.newest === undefined ? {} : { 'taskd-after-fire-time': after.newest }),
    ...(callback === undefined ? {} : { 'taskd-callback': callback }),
    ...(traceparent ? { traceparent } : {}),
  };
}

function hasValidLogin(url: string): boolean {
  try {
    const { username, password } = new URL(url);
    decodeURIComponent(`${username}:${password}`);
    return true;
  } catch (error) {
    // An invalid URL has its own message.
    return !(error instanceof URIError);
  }
}

function requestOf(args: Arguments, json: string, hosts: AllowedHosts, ownHeaders: Headers): HttpCall {
  const url = new URL(args.url);
  const headers = lowerCased(args.headers);
  const type = { ...headers, ...hosts.headersFor(url) }['content-type'];
  const body = args.body == null ? undefined : encodeBody(fieldText(json, 'body')!, type);
  if (typeof body === 'string') throw finalFailure(`the arguments are invalid (${body})`);
  return {
    url,
    method: args.method ?? (body === undefined ? 'GET' : 'POST'),
    headers,
    hasCallback: args.callback,
    ownHeaders: body === undefined ? ownHeaders : { ...ownHeaders, 'content-type': body.type },
    body: body && Buffer.from(body.text),
  };
}

/**
 * Makes the HTTP call. Aborts it when the attempt is stopped, or after `limitMs` if that is given.
 * Rejects only with a `ReportedFailure`.
 */
async function callInTime(
  request: HttpCall,
  reach: Reach,
  { success }: Arguments,
  signal: AbortSignal,
  limitMs: number | undefined,
): Promise<HttpAnswer> {
  const stop = new AbortController();
  signal.addEventListener('abort', () => stop.abort());
  const timer = limitMs === undefined ? undefined : setTimeout(() => stop.abort(), limitMs);
  try {
    // An accepted request succeeds even after an abort, so these reads must not count as an early return.
    if (peekReason(signal) !== undefined) throw peekReason(signal);
    return await call(request, reach, (status) => isIn(success, status), stop.signal);
  } catch (error) {
    if (error instanceof ReportedFailure) throw error;
    const what = `${request.method} ${shownUrl(request.url)}`;
    const stopped = peekReason(signal) as AttemptStopped | undefined;
    if (stopped !== undefined) throw failure(`${what} was aborted before the answer was complete: ${stopped.message}`);
    if (stop.signal.aborted) {
      const remedy = `${callMsDefault / 60_000} minutes: to wait longer, give the run a timeout`;
      throw failure(
        `${what} did not answer within ${limitMs === callMsDefault ? remedy : `${Math.ceil(limitMs! / 1_000)} s`}`,
      );
    }
    const { code = '', message } = error as NodeJS.ErrnoException;
    // The service has probably done the work, and would answer a retry in the same way.
    if (code.startsWith('HPE_') && code !== 'HPE_INVALID_EOF_STATE')
      throw finalFailure(
        `${what} was answered, but not in valid HTTP (${message}): correct the service, or put a proxy before it`,
      );
    throw failure(`${what} failed: ${networkProblem(error as NodeJS.ErrnoException)}`);
  } finally {
    clearTimeout(timer);
  }
}

function networkProblem(error: NodeJS.ErrnoException): string {
  // If all addresses of a host fail, Node.js throws an AggregateError with an empty message.
  if (error instanceof AggregateError) return error.errors.map(networkProblem).join('; ');
  const { code, message } = error;
  if (message === 'aborted') return 'the connection was closed in the middle of the answer';
  if (code === 'EPROTO' && message.includes('wrong version'))
    return 'the service does not speak TLS at this port: use http://';
  if (/SELF_SIGNED|UNABLE_TO_(?:GET_ISSUER|VERIFY)/.test(code ?? '')) {
    return `${message}. If the service uses a private CA, set NODE_EXTRA_CA_CERTS on the worker to the CA's certificate file`;
  }
  return message || String(code);
}

function bodyText({ headers, start, bytes }: HttpAnswer): AnswerText {
  const encoding = headers['content-encoding'] ?? 'identity';
  if (bytes > 0 && /gzip|br|deflate|zstd/i.test(encoding)) {
    return { text: `(${bytes} bytes with Content-Encoding ${encoding})` };
  }
  const decoded = decodeAnswer(start, headers['content-type'], start.length < bytes);
  return decoded.text.includes('\0') ? { text: `(${bytes} bytes of binary data)` } : decoded;
}

/** Redacts the secrets that a service has echoed, whether verbatim, JSON-escaped or URL-encoded. */
function hidden(text: string, secrets: readonly string[]): string {
  return secrets
    .filter((secret) => secret.length >= secretLengthMin)
    .flatMap((secret) => {
      const inJson = JSON.stringify(secret).slice(1, -1);
      return [secret, inJson, inJson.replaceAll('/', '\\/'), encodeURIComponent(secret)];
    })
    .reduce((rest, form) => rest.replaceAll(form, '[secret]'), text);
}

/** Returns what is wrong with these arguments of a run, or undefined. */
export function argumentsProblem(given: unknown): string | undefined {
  const checked = checkFields(schema, given);
  if (typeof checked === 'string') return checked;
  const body = encodeBody(jsonText(checked.body ?? ''), lowerCased(checked.headers)['content-type']);
  return typeof body === 'string' ? body : undefined;
}
