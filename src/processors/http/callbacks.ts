/**
 * Receives callbacks: HTTP requests in which a service reports that long-running work has finished.
 *
 * A callback's URL contains the id of one attempt, and a signature: an HMAC-SHA-256 of that id and the app's name. The
 * worker needs only the signing key to verify a URL, and stores nothing else. It therefore accepts the same URLs after
 * a restart, and so does any other worker of the app with that key. Whether the attempt has already ended is recorded
 * in the shard's log, so the worker needn't remember that either.
 */
import { isUtf8 } from 'node:buffer';
import { createHmac, randomBytes, timingSafeEqual } from 'node:crypto';
import { closeSync, existsSync, fsyncSync, linkSync, openSync, rmSync, writeFileSync } from 'node:fs';
import type { IncomingMessage, Server, ServerResponse } from 'node:http';
import { dirname } from 'node:path';
import { z } from 'zod';
import { runArgumentsBytesMax } from '../../base/limits.js';
import type { Logger } from '../../base/logger.js';
import { retryDelayMsMax } from '../../model/job-definition.js';
import { formatRunId, parseRunId } from '../../model/run-id.js';
import { taskd } from '../../net/wire/generated/messages.js';
import type { Address } from '../../runtime/net.js';
import { admitBody, createHttpServer } from '../../runtime/node/http-server.js';
import { InputError } from '../../text/input-error.js';
import { jsonText, losslessValue } from '../../text/json.js';
import { payloadOfUntyped, tooManyDigits } from '../../text/long-integers.js';
import { readTextFile } from '../../text/text-file.js';
import type { Report } from '../../worker/attempts/report.js';
import { errorTextMax } from '../../worker/attempts/run-error.js';
import type { DetachedReports, LeaseId } from '../../worker/detached-reports.js';
import type { TaskContext } from '../../worker/processors/processor.js';
import { checkFields, must } from '../run-arguments.js';
import { charsetOf, decodeBody } from './charsets.js';

const keyLengthMin = 32;
const connectionsMax = 512;
/** How long a stopping worker waits for callbacks in progress. */
const closeMsMax = 5_000;
/** Matches the path of a callback URL. It is not anchored at the start, because a proxy might add a prefix. */
const callbackPath = /\/callback\/(\d{1,15}(?:\.\d{1,15}){4})\.([\w-]{43})$/;

const schema = z.strictObject({
  result: z.unknown().optional(),
  error: z.string(must('text')).nullish(),
  final: z.boolean(must('true or false')).default(false),
  retryAfterMs: z.int(must('a whole number')).min(0, must('0 or more')).optional(),
});

type Answer = readonly [status: number, message: string];

const unknownUrl: Answer = [
  404,
  'this URL is unknown: use the exact URL from the Taskd-Callback header. ' +
    'If you do, this worker needs the same --callback-key as the worker that made the call',
];
const tooLarge: Answer = [413, `the body has more than ${runArgumentsBytesMax} bytes: send a shorter result`];

/** Returns the key in the file. Creates the file, with a random key, if it doesn't exist. */
export function callbackKey(path: string): string {
  if (!existsSync(path)) createKey(path);
  const key = readTextFile(path, 1_024).trim();
  if (key.length >= keyLengthMin) return key;
  throw new InputError(
    `--callback-key: ${path} has fewer than ${keyLengthMin} characters: delete the file, so that the worker creates a new key`,
  );
}

/** Creates the key file atomically. If two workers do so at the same time, both use the key that was stored first. */
function createKey(path: string): void {
  const draft = `${path}.${randomBytes(6).toString('hex')}`;
  try {
    writeFileSync(draft, `${randomBytes(32).toString('base64url')}\n`, { mode: 0o600, flag: 'wx', flush: true });
    linkSync(draft, path);
    // Windows can't sync a folder: see `syncFolder`.
    if (process.platform === 'win32') return;
    const folder = openSync(dirname(path), 'r');
    fsyncSync(folder);
    closeSync(folder);
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'EEXIST') return;
    throw new InputError(`--callback-key: ${path} can't be created (${code}): choose a writable folder`);
  } finally {
    if (existsSync(draft)) rmSync(draft);
  }
}

export interface CallbackSettings {
  readonly app: string;
  readonly key: string;
  /** The URL at which services reach this worker, without a trailing slash. */
  readonly baseUrl: string;
}

export class Callbacks {
  readonly #settings: CallbackSettings;
  readonly #reports: DetachedReports;
  readonly #logger: Logger;
  readonly #server: Server;

  constructor(settings: CallbackSettings, reports: DetachedReports, logger: Logger) {
    this.#settings = settings;
    this.#reports = reports;
    this.#logger = logger;
    const limits = { headersTimeout: 5_000, requestTimeout: 10_000, connectionsCheckingInterval: 1_000 };
    this.#server = createHttpServer(limits, (request, response) => {
      this.#handle(request).then(
        (answer) => reply(response, answer),
        ({ message }: Error) => {
          this.#logger.warn({ error: message }, 'a callback could not be stored, so the service must repeat it');
          reply(response, [503, 'the report could not be stored: repeat the call']);
        },
      );
    });
    this.#server.maxConnections = connectionsMax;
  }

  /** Starts listening. On failure, rejects with the operating system's error. */
  listen({ host, port }: Address): Promise<void> {
    return new Promise((resolve, reject) => this.#server.on('error', reject).listen(port, host, resolve));
  }

  async close(): Promise<void> {
    const timer = setTimeout(() => this.#server.closeAllConnections(), closeMsMax);
    await new Promise((resolve) => this.#server.close(resolve));
    clearTimeout(timer);
  }

  /** Returns the URL to which the service posts its result. That request ends the attempt. */
  async urlFor({ runId, leaseToken }: Pick<TaskContext, 'runId' | 'leaseToken'>): Promise<string> {
    const { shard, run } = parseRunId(runId);
    const { jobsTopicId, createdMs } = await this.#reports.prepare(shard, run);
    const name = [jobsTopicId, createdMs, shard, run, leaseToken].join('.');
    return `${this.#settings.baseUrl}/callback/${name}.${this.#sign(name)}`;
  }

  #sign(name: string): string {
    const { key, app } = this.#settings;
    return createHmac('sha256', key).update(`${name} ${app}`).digest('base64url');
  }

  #leaseOf(url: string): LeaseId | undefined {
    const [, name, signature] = callbackPath.exec(url.split('?')[0]!) ?? [];
    if (name === undefined || !timingSafeEqual(Buffer.from(signature!), Buffer.from(this.#sign(name))))
      return undefined;
    const [jobsTopicId = 0, createdMs = 0, shard = 0, run = 0, token = 0] = name.split('.').map(Number);
    return { jobsTopicId, createdMs, shard, run, token };
  }

  async #handle(request: IncomingMessage): Promise<Answer> {
    const lease = this.#leaseOf(request.url ?? '');
    if (lease === undefined) return unknownUrl;
    if (request.method !== 'POST') return [405, 'use the method POST'];
    if (!admitBody(request, runArgumentsBytesMax)) return tooLarge;
    const chunks: Buffer[] = [];
    let bytes = 0;
    for await (const chunk of request.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>) {
      bytes += chunk.length;
      if (bytes > runArgumentsBytesMax) return tooLarge;
      chunks.push(chunk);
    }
    const text = bodyText(Buffer.concat(chunks), request);
    if (typeof text !== 'string') return text;
    const report = reportOf(text.trim() || '{}');
    if (typeof report === 'string') return [400, `the body is invalid (${report}): send {"result":…} or {"error":"…"}`];
    if ((report.result?.length ?? 0) > runArgumentsBytesMax) return tooLarge;
    const isAccepted = await this.#reports.report(lease, report);
    const fields = { run: formatRunId(lease.shard, lease.run), isSuccess: report.error === undefined };
    this.#logger.info(fields, isAccepted ? 'a callback has ended an attempt' : 'a callback came too late');
    return isAccepted ? [204, ''] : [409, 'the attempt has ended already: do not repeat the call'];
  }
}

/** Decodes a callback's body, or returns the answer that refuses it. */
function bodyText(body: Buffer, { headers }: IncomingMessage): string | Answer {
  if (body.length === 0) return '';
  const encoding = headers['content-encoding'] || 'identity';
  // Some clients put "UTF-8" into this header, and send a plain body.
  if (!/^(?:identity|utf-?8)$/i.test(encoding)) {
    return [415, `the Content-Encoding ${encoding} is not supported: send the body without it`];
  }
  const charset = charsetOf(headers['content-type']) ?? 'utf-8';
  try {
    return decodeBody(body, charset);
  } catch (error) {
    // As in a direct answer, UTF-8 is the fallback.
    if (isUtf8(body)) return body.toString();
    if (error instanceof RangeError) return [415, `the charset ${charset} is not supported: send UTF-8`];
    return [400, `the body is not valid ${charset}: send UTF-8, or name the body's charset in Content-Type`];
  }
}

/** Returns the report in a callback's body, or what is wrong with the body. */
function reportOf(json: string): Report | string {
  let fields: z.output<typeof schema> | string;
  let result: unknown;
  try {
    fields = checkFields(schema, JSON.parse(json));
    if (typeof fields === 'string') return fields;
    ({ result } = losslessValue(json) as { result?: unknown });
  } catch {
    return 'it is not JSON';
  }
  const { error, final, retryAfterMs } = fields;
  if (error == null ? final || retryAfterMs !== undefined : result != null) {
    return '"final" and "retryAfterMs" are allowed only with "error"; "result" is allowed only without "error"';
  }
  if (error == null) {
    const bytes = result === undefined ? null : payloadOfUntyped(Buffer.from(jsonText(result)));
    if (bytes === undefined) return `"result" ${tooManyDigits}`;
    return { outcome: taskd.Outcome.OUTCOME_SUCCEEDED, result: bytes };
  }
  return {
    outcome: taskd.Outcome.OUTCOME_FAILED,
    error: error.slice(0, errorTextMax) || 'failed without a message',
    nonRetryable: final,
    retryAfterMs: retryAfterMs === undefined ? null : Math.min(retryAfterMs, retryDelayMsMax),
  };
}

function reply(response: ServerResponse, [status, message]: Answer): void {
  response.writeHead(status, {
    connection: 'close',
    ...(message === '' ? {} : { 'content-type': 'application/json' }),
    ...(status === 503 ? { 'retry-after': '1' } : {}),
    ...(status === 405 ? { allow: 'POST' } : {}),
  });
  response.end(message === '' ? undefined : `${JSON.stringify({ error: { message } })}\n`);
}
