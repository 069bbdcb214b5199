/**
 * Stores and loads arguments and results above 64 KiB. Such a payload is stored as an artifact, and the record in the
 * shard's log contains only the artifact's digest.
 */

import { parseDigest } from '../../base/digest.js';
import { ErrorCode, invalid, isTaskdError, TaskdError } from '../../base/errors.js';
import { runArgumentsBytesMax } from '../../base/limits.js';
import type { Deadline } from '../../link/deadline.js';
import type { App } from '../../link/schedulers.js';
import { payloadBytesMax } from '../../model/artifact-limits.js';
import { historyPayloadBytesMax } from '../../model/history-limits.js';
import type { Job } from '../../model/job.js';
import type { Run } from '../../model/run.js';
import { attached, trailerOf } from '../../model/values/detached.js';
import { asShown } from '../../model/values/encoded.js';
import { splitPayload } from '../../model/values/trailer.js';
import { storePayload } from './payload-artifacts.js';
import type { Transfers } from './transfers.js';

/** The fields that RunSubmit, JobPut and JobRun share. */
interface WithArguments {
  arguments?: Uint8Array | null;
  argumentsArtifact?: string | null;
}

export function needsArtifact({ arguments: bytes, argumentsArtifact }: WithArguments): boolean {
  return (bytes?.length ?? 0) > runArgumentsBytesMax || Boolean(argumentsArtifact);
}

/**
 * Returns a list with one warning, for a payload whose artifact could not be loaded. Returns [] if `digest` is
 * undefined, which means that the payload is not an artifact.
 */
function notStored(what: string, digest: string | undefined): string[] {
  return digest === undefined ? [] : [`${what} no longer stored: the artifact ${digest} has expired or is damaged`];
}

/** Joins an artifact's bytes with the trailer that stands in their place, and shows them as users see a payload. */
function wholePayload(bytes: Uint8Array, inline: Uint8Array | undefined): Uint8Array {
  const payload = attached(bytes, inline && trailerOf(inline));
  // `shownPayload` would copy up to 64 MiB.
  return asShown(payload.subarray(0, splitPayload(payload).body.length), payload);
}

function unlessTooLarge(error: unknown): undefined {
  if (!isTaskdError(error, ErrorCode.TOO_LARGE)) throw error;
}

export interface StoredPayload {
  readonly app: string;
  readonly digest: string;
  readonly size: number;
}

/** Decides when a payload is loaded, and what is kept of it. */
export type LoadThrough = (payload: StoredPayload, load: () => Promise<Uint8Array>) => Promise<Uint8Array>;

export class LargePayloads {
  /** Applies to the payloads that the method `run` loads in full. */
  runsThrough: { readonly arguments?: LoadThrough; readonly result?: LoadThrough } = {};
  /** A page of a search ends once its values have this size. */
  pageBytesMax: number = 32 * 1024 * 1024;
  /**
   * Size of the largest payload that is loaded in full. If a payload is larger, the methods `run` and `result` return
   * only its first bytes, and the method `job` doesn't add the arguments to the job.
   */
  loadedBytesMax: number = payloadBytesMax;
  readonly #transfers: Transfers;

  constructor(transfers: Transfers) {
    this.#transfers = transfers;
  }

  /**
   * Uploads the record's arguments as an artifact, and returns a copy of the record that references the artifact. Call
   * this only if `needsArtifact` is true.
   *
   * If the record already references an artifact, uploads nothing and returns the record itself. In that case, renews
   * the artifact's lease, which postpones its expiry. Rejects with INVALID if the artifact is a folder or too large.
   */
  async stored<R extends WithArguments>(app: App, record: R, deadline?: Deadline): Promise<R> {
    const given = record.argumentsArtifact;
    if (!given) {
      const store = (bytes: Uint8Array): Promise<string> => this.#transfers.store(app.name, bytes, deadline);
      const { digest, trailer } = await storePayload(record.arguments!, store);
      return { ...record, arguments: trailer ?? new Uint8Array(0), argumentsArtifact: digest };
    }
    const digest = parseDigest(given);
    const { size, isFolder } = await this.#transfers.stat(app.name, digest, { renews: true, deadline });
    if (!isFolder && size <= payloadBytesMax)
      return this.#transfers.markText(app.name, digest, deadline).then(() => record);
    const what = isFolder ? 'is a folder' : `has ${size} bytes, but arguments are limited to ${payloadBytesMax}`;
    throw invalid(`argumentsArtifact ${what}: put its digest into the arguments instead`);
  }

  /**
   * Returns a copy of `run` with its result loaded from the result's artifact. If `withArguments` is true, loads the
   * arguments too. If an artifact has expired or is damaged, the copy has a `warning`.
   */
  async run(run: Run, { withArguments, limitMs }: { withArguments?: boolean; limitMs?: number } = {}): Promise<Run> {
    const [given, result] = await Promise.all([
      withArguments ? this.load(run.app, run.argumentsArtifact, limitMs, this.runsThrough.arguments) : undefined,
      this.load(run.app, run.resultArtifact, limitMs, this.runsThrough.result),
    ]);
    const warning = [
      withArguments && given === undefined ? notStored('the arguments are', run.argumentsArtifact) : [],
      result === undefined ? notStored('the result is', run.resultArtifact) : [],
    ]
      .flat()
      .join('; ');
    return {
      ...run,
      ...(warning === '' ? {} : { warning }),
      ...(given === undefined ? {} : { arguments: wholePayload(given.bytes, run.arguments) }),
      ...(given?.fullBytes === undefined ? {} : { argumentsBytes: given.fullBytes }),
      ...(result === undefined ? {} : { result: wholePayload(result.bytes, run.result) }),
      ...(result?.fullBytes === undefined ? {} : { resultBytes: result.fullBytes }),
    };
  }

  /** Loads a result. Rejects with NOT_FOUND if it is no longer stored. */
  async result(app: string, digest: string): Promise<Uint8Array> {
    const loaded = await this.load(app, digest);
    if (loaded === undefined) throw new TaskdError(ErrorCode.NOT_FOUND, `the result ${digest} is no longer stored`);
    return loaded.bytes;
  }

  /** Yields an artifact in parts. Yields nothing if it is no longer stored. */
  async *parts(app: string, digest: string, limitMs: number): AsyncGenerator<Uint8Array> {
    try {
      const transfers = this.#transfers.within(limitMs);
      const info = await transfers.stat(app, parseDigest(digest));
      yield* transfers.read(app, info, 0, info.size);
    } catch (error) {
      if (!isTaskdError(error, ErrorCode.NOT_FOUND, ErrorCode.INVALID)) throw error;
    }
  }

  async job(job: Job): Promise<Job> {
    const given = await this.load(job.app, job.argumentsArtifact);
    if (given !== undefined)
      return given.fullBytes === undefined ? { ...job, arguments: wholePayload(given.bytes, job.arguments) } : job;
    const warnings = [job.warning || [], notStored('the arguments are', job.argumentsArtifact)];
    return { ...job, warning: warnings.flat().join('; ') };
  }

  /**
   * Loads the artifact whose digest is `text`. Returns undefined if `text` is undefined or invalid, or if the artifact
   * is missing or damaged. If the artifact exceeds `loadedBytesMax`, `bytes` is only its beginning and `fullBytes` is
   * its size.
   */
  async load(
    app: string,
    text: string | undefined,
    limitMs: number = Number.POSITIVE_INFINITY,
    through?: LoadThrough,
  ): Promise<{ bytes: Uint8Array; fullBytes?: number } | undefined> {
    if (text === undefined) return undefined;
    try {
      const transfers = this.#transfers.within(limitMs);
      const load = (): Promise<Uint8Array> => transfers.load(app, text, this.loadedBytesMax);
      // Only `through` needs the size beforehand.
      const bytes = through === undefined ? await load().catch(unlessTooLarge) : undefined;
      if (bytes !== undefined) return { bytes };
      const info = await transfers.stat(app, parseDigest(text));
      if (through !== undefined && info.size <= this.loadedBytesMax)
        return { bytes: await through({ app, digest: text, size: info.size }, load) };
      const first = await transfers.read(app, info, 0, historyPayloadBytesMax).next();
      return { bytes: first.value as Uint8Array, fullBytes: info.size };
    } catch (error) {
      if (isTaskdError(error, ErrorCode.NOT_FOUND, ErrorCode.DATA_LOSS, ErrorCode.INVALID)) return undefined;
      throw error;
    }
  }
}
