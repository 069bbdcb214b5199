/** A `Bucket` in S3 or a compatible store. Only open-bucket.ts imports this file, because the library is optional. */

import { randomInt } from 'node:crypto';
import { Readable } from 'node:stream';
import {
  DeleteObjectCommand,
  GetObjectCommand,
  ListObjectsV2Command,
  PutObjectCommand,
  S3Client,
  type S3ClientConfig,
} from '@aws-sdk/client-s3';
import { onAbort } from '../../base/abortable.js';
import { doubledMs } from '../../base/doubling.js';
import { secretVariable } from '../../base/secrets.js';
import { type Bucket, type ByteRange, bucketProblem, type Streamed } from '../../roles/broker/bucket/bucket.js';
import { labelKey } from '../../roles/broker/bucket/bucket-label.js';
import type { Clock } from '../../runtime/clock.js';
import { ProxyError } from '../../runtime/node/http-request.js';
import { Proxies } from '../../runtime/node/proxies.js';
import type { Environment } from '../../runtime/process.js';
import { elapse } from '../../runtime/waiting.js';
import { type BucketUrl, bucketName } from './bucket-url.js';
import { withProxies } from './s3-proxy.js';

/** A request fails after this long without progress. */
const stallMs = 15_000;
/** A store may need this long for each byte of an upload, after it has got the last one. */
const commitMsPerByte = 1 / 20_000;
/** A write is not repeated after this many tries, including those that the library makes itself. */
const triesMax = 6;
/** The longest pause after the first try. It doubles with each try. */
const firstPauseMs = 200;
const pauseMsMax = 3_200;

interface Progress {
  readonly options: { readonly abortSignal: AbortSignal };
  /** Restarts the time limit. */
  made(extraMs?: number): void;
  /** Makes the request fail with an error that is not the bucket's. */
  fail(error: unknown): void;
}

interface LibraryError extends Error {
  readonly code?: string;
  readonly $metadata?: { readonly httpStatusCode?: number; readonly attempts?: number };
}

export class S3Bucket implements Bucket {
  readonly name: string;
  readonly #clock: Clock;
  readonly #url: BucketUrl;
  readonly #endpoint: string | undefined;
  readonly #prefix: string;
  readonly #client: S3Client;
  /** Has its own sockets. If the label's check had to wait behind transfers, load would look like an outage. */
  readonly #labelClient: S3Client;
  readonly #closed = new AbortController();

  /** If `environment` has no keys, the library searches for credentials: in profiles, and in the roles of the host. */
  constructor(clock: Clock, url: BucketUrl, environment: Environment) {
    const variable = (name: string): string | undefined => secretVariable(environment, `AWS_${name}`);
    const [accessKeyId, secretAccessKey] = [variable('ACCESS_KEY_ID'), variable('SECRET_ACCESS_KEY')];
    const sessionToken = variable('SESSION_TOKEN');
    const endpoint = url.endpoint ?? variable('ENDPOINT_URL_S3') ?? variable('ENDPOINT_URL');
    this.name = bucketName(url);
    this.#clock = clock;
    this.#url = url;
    this.#endpoint = endpoint;
    this.#prefix = url.prefix === '' ? '' : `${url.prefix}/`;
    const silent = (): void => {};
    const config: S3ClientConfig = {
      region: url.region ?? variable('REGION') ?? variable('DEFAULT_REGION') ?? 'us-east-1',
      ...(endpoint && { endpoint }),
      forcePathStyle: url.hasPathStyle ?? endpoint !== undefined,
      ...(accessKeyId &&
        secretAccessKey && { credentials: { accessKeyId, secretAccessKey, ...(sessionToken && { sessionToken }) } }),
      // Many compatible stores lack the newer checksums, and taskd checks digests itself.
      requestChecksumCalculation: 'WHEN_REQUIRED',
      responseChecksumValidation: 'WHEN_REQUIRED',
      logger: { debug: silent, info: silent, warn: silent, error: silent },
    };
    const proxies = new Proxies(environment);
    this.#client = withProxies(new S3Client(config), proxies);
    this.#labelClient = withProxies(new S3Client(config), proxies);
  }

  /** The library repeats other requests, but never one with a stream. */
  async put(key: string, content: Uint8Array | Streamed): Promise<void> {
    for (let tries = 0; ;) {
      let failure = undefined as LibraryError | undefined;
      try {
        return await this.#request('write to', (progress) =>
          this.#putOnce(key, content, progress).catch((error: LibraryError) => {
            if (!progress.options.abortSignal.aborted) failure = error;
            throw error;
          }),
        );
      } catch (problem) {
        tries += failure?.$metadata?.attempts ?? 1;
        if (failure === undefined || !isTemporary(failure) || tries >= triesMax) throw problem;
      }
      const pauseMs = doubledMs(firstPauseMs, pauseMsMax, tries - 1);
      await elapse(this.#clock, randomInt(pauseMs / 2, pauseMs), this.#closed.signal);
    }
  }

  async #putOnce(key: string, content: Uint8Array | Streamed, progress: Progress): Promise<void> {
    const isWhole = content instanceof Uint8Array;
    const Body = isWhole ? content : Readable.from(paced(content, progress), { objectMode: false });
    const ContentLength = isWhole ? content.length : content.size;
    await this.#client.send(new PutObjectCommand({ ...this.#place(key), Body, ContentLength }), progress.options);
  }

  get(key: string, take: (chunk: Uint8Array) => void, range?: ByteRange): Promise<boolean> {
    return this.#request('read from', async ({ options, made }) => {
      const Range = range && `bytes=${range.offset}-${range.offset + range.length - 1}`;
      try {
        const client = key === labelKey ? this.#labelClient : this.#client;
        const { Body } = await client.send(new GetObjectCommand({ ...this.#place(key), Range }), options);
        for await (const chunk of Body as Readable) {
          made();
          take(chunk);
        }
        return true;
      } catch (error) {
        const { name } = error as LibraryError;
        // An object that ends before the range has no bytes in it.
        if (name === 'NoSuchKey' || name === 'InvalidRange') return name === 'InvalidRange';
        throw error;
      }
    });
  }

  remove(key: string): Promise<void> {
    return this.#request('delete from', async ({ options }) => {
      await this.#client.send(new DeleteObjectCommand(this.#place(key)), options).catch((error: LibraryError) => {
        if (error.name !== 'NoSuchKey') throw error;
      });
    });
  }

  async *list(prefix: string): AsyncIterable<readonly string[]> {
    let ContinuationToken: string | undefined;
    do {
      const command = new ListObjectsV2Command({
        ...{ Bucket: this.#url.bucket, Prefix: this.#prefix + prefix, ContinuationToken },
      });
      const page = await this.#request('list', ({ options }) => this.#client.send(command, options));
      yield (page.Contents ?? []).map(({ Key = '' }) => Key.slice(this.#prefix.length));
      ContinuationToken = page.IsTruncated ? page.NextContinuationToken : undefined;
    } while (ContinuationToken !== undefined);
  }

  close(): void {
    this.#closed.abort(bucketProblem(`the connection to ${this.name} was closed, because the server stops`));
    this.#client.destroy();
    this.#labelClient.destroy();
  }

  #place(key: string): { Bucket: string; Key: string } {
    return { Bucket: this.#url.bucket, Key: this.#prefix + key };
  }

  #request<T>(verb: string, send: (progress: Progress) => Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const closed = this.#closed.signal;
      closed.throwIfAborted();
      const forget = onAbort(closed, () => fail(closed.reason));
      const abort = new AbortController();
      const fail = (error: unknown): void => {
        timer.cancel();
        forget();
        reject(error);
        abort.abort();
      };
      const stalled = (): void => fail(bucketProblem(this.#unreachable(`no answer within ${stallMs / 1_000} s`)));
      let timer = this.#clock.timer(stallMs, stalled);
      const made = (extraMs = 0): void => {
        timer.cancel();
        if (!abort.signal.aborted) timer = this.#clock.timer(stallMs + extraMs, stalled);
      };
      send({ options: { abortSignal: abort.signal }, made, fail }).then(
        (result) => {
          timer.cancel();
          forget();
          resolve(result);
        },
        (error: LibraryError) => fail(bucketProblem(this.#explain(verb, error))),
      );
    });
  }

  /** Uses only the error's name, because some stores repeat the access key in their messages. */
  #explain(verb: string, error: LibraryError): string {
    const { name, code, $metadata } = error;
    if (error instanceof ProxyError) return `taskd can't ${verb} ${this.name}${this.#at}, because ${error.message}`;
    const status = $metadata?.httpStatusCode;
    const keys = 'AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY';
    if (name === 'CredentialsProviderError') return `there are no credentials for ${this.name}: set ${keys}`;
    if (name === 'NoSuchBucket') {
      return `the bucket "${this.#url.bucket}" does not exist${this.#at}: create it, or correct --artifact-bucket`;
    }
    if (status === 301 || /^(?:AuthorizationHeaderMalformed|IllegalLocationConstraint)/.test(name)) {
      return `${this.name} is in another region (${name}): correct region= in --artifact-bucket`;
    }
    if (name === 'RequestTimeTooSkewed') return `${this.name} refuses this machine's time: correct its clock`;
    if (/^(?:InvalidAccessKeyId|SignatureDoesNotMatch|ExpiredToken|InvalidToken)$/.test(name)) {
      return `${this.name} refuses the credentials (${name}): correct ${keys}`;
    }
    if (status === 401 || status === 403) {
      const rights = 's3:GetObject, s3:PutObject, s3:DeleteObject and s3:ListBucket';
      return `these credentials may not ${verb} ${this.name} (${name}): allow them ${rights}`;
    }
    if (name === 'SlowDown' || status === 429) {
      return `taskd can't ${verb} ${this.name}${this.#at} (HTTP ${status}, ${name}): raise the store's limit on the request rate, or lower its load`;
    }
    if (status !== undefined && status >= 300) {
      return `taskd can't ${verb} ${this.name}${this.#at} (HTTP ${status}, ${name}): check the store and its free space`;
    }
    if (/CERT|SELF_SIGNED|LEAF_SIGNATURE/.test(code ?? '')) {
      return `the certificate of ${this.name}${this.#at} is not trusted (${code}): name its authority in NODE_EXTRA_CA_CERTS`;
    }
    return this.#unreachable(code ?? name);
  }

  #unreachable(why: string): string {
    return `${this.name} can't be reached${this.#at} (${why}): check that the store runs, and endpoint= in --artifact-bucket`;
  }

  get #at(): string {
    const host = this.#endpoint && URL.canParse(this.#endpoint) && new URL(this.#endpoint).origin;
    return host ? ` at ${host}` : '';
  }
}

/** True if the store is overloaded, has had an internal error, or has dropped the connection. */
function isTemporary({ name, code = '', $metadata }: LibraryError): boolean {
  return (
    [408, 429, 500, 502, 503, 504].includes($metadata?.httpStatusCode ?? 0) ||
    ['SlowDown', 'RequestTimeout', 'OperationAborted', 'ConditionalRequestConflict'].includes(name) ||
    ['ECONNRESET', 'EPIPE', 'ETIMEDOUT', 'EAI_AGAIN'].includes(code)
  );
}

async function* paced({ size, chunks }: Streamed, { made, fail }: Progress): AsyncGenerator<Uint8Array> {
  try {
    let sent = 0;
    for await (const chunk of chunks) {
      sent += chunk.length;
      made(sent < size ? 0 : Math.ceil(size * commitMsPerByte));
      yield chunk;
    }
  } catch (error) {
    fail(error);
  }
}
