/**
 * Moves the bytes of artifacts between a client and the broker. Every request is safe to repeat, so a lost connection
 * or a restart of the broker only delays a transfer.
 *
 * The payloads that are stored or loaded in one turn share requests. The broker then syncs its folder, asks its replicas
 * and writes its log once for all of them, and their runs stay together in the batches that follow.
 */

import { BoundedMap } from '../../base/bounded-map.js';
import { digestBytes, digestOf, digestsIn, formatDigest, hexOf, newHasher, parseDigest } from '../../base/digest.js';
import { ErrorCode, isTaskdError, Retry, TaskdError } from '../../base/errors.js';
import { inParallel } from '../../base/in-parallel.js';
import { deliveryTimeoutMs } from '../../base/limits.js';
import { MemoryPool, type Reservation } from '../../base/memory-pool.js';
import { Deadline, type Limit } from '../../link/deadline.js';
import type { TopicDirectory } from '../../link/topic-directory.js';
import { findMissingMax, peerTransfersMax, transferBytesMax, transferRangesMax } from '../../model/artifact-limits.js';
import type { Caller } from '../../net/rpc/caller.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import {
  addArtifactFolder,
  findMissingArtifacts,
  getArtifacts,
  type Method,
  putArtifacts,
  verifyArtifacts,
} from '../../net/wire/methods.js';
import { type Paging, pageSize } from '../../runtime/paging.js';
import { orAfter } from '../../runtime/waiting.js';
import { SharedRequests } from './shared-requests.js';
import { UploadProgress } from './upload-progress.js';

/** As `keepMs`: the broker's usual lease is enough. */
export const usualKeepMs = 0;
/** Large artifacts are transferred in parts of this size. After a lost connection, only parts in flight are resent. */
const partBytes = 1024 * 1024;
/** Maximum number of concurrent requests per transfer. */
export const inFlightMax = 4;
/** The first request of a load reads at least this much, and learns the size. */
const firstBytesMin = 256 * 1024;
/** How many of its latest payloads a client remembers, so that it doesn't send the same content again. */
const rememberedMax = 1_024;

/** The requests on each connection. A broker refuses those beyond `peerTransfersMax`, and their bytes would be sent twice. */
const turns = new WeakMap<Caller, MemoryPool>();

export type ArtifactBrokers = Pick<TopicDirectory, 'anyBroker' | 'localClock'> & Paging;

export interface Sized {
  readonly digest: Uint8Array;
  readonly size: number;
}

/** Content to upload. */
export interface Source extends Sized {
  /** For error messages. */
  readonly name: string;
  read(offset: number, length: number): Promise<Uint8Array>;
}

export function bytesSource(bytes: Uint8Array): Source {
  const read = async (offset: number, length: number) => bytes.subarray(offset, offset + length);
  return { digest: digestOf(bytes), size: bytes.length, name: 'the data', read };
}

/** Splits items into groups that fit into one request. An item above `partBytes` gets a group of its own. */
export function groupsOf<T extends Sized>(items: readonly T[]): T[][] {
  const groups: T[][] = [];
  let open: T[] = [];
  let bytes = 0;
  for (const item of items) {
    if (item.size > partBytes) {
      groups.push([item]);
      continue;
    }
    if (open.length === transferRangesMax || bytes + item.size > partBytes) [open, bytes] = [[], 0];
    if (open.push(item) === 1) groups.push(open);
    bytes += item.size;
  }
  return groups;
}

interface Content {
  readonly digest: Uint8Array;
  readonly bytes: Uint8Array;
}

/** An artifact's size, and its first bytes. */
interface Beginning {
  readonly size: number;
  readonly bytes: Uint8Array;
}

/** What `Transfers` has in common with the results of its `within`. */
interface Shared {
  readonly puts: SharedRequests<Content, undefined>;
  readonly gets: SharedRequests<Uint8Array, Beginning>;
  /** The end of the first upload of each recent payload, by app and digest. */
  readonly stored: BoundedMap<string, Promise<void>>;
}

export class Transfers {
  readonly #brokers: ArtifactBrokers;
  readonly #withinMs: number;
  readonly #shared: Shared;

  /** A transfer fails after `withinMs` without progress, unless its caller passes a deadline. */
  constructor(brokers: ArtifactBrokers, withinMs: number = deliveryTimeoutMs, shared?: Shared) {
    this.#withinMs = withinMs;
    this.#brokers = brokers;
    this.#shared = shared ?? {
      puts: new SharedRequests(brokers.localClock, partBytes, (...request) => this.#putPayloads(...request)),
      gets: new SharedRequests(brokers.localClock, transferBytesMax, (...request) => this.#getBeginnings(...request)),
      stored: new BoundedMap(rememberedMax, 'drop oldest'),
    };
  }

  /** Returns transfers whose limit is at most `limitMs`. */
  within(limitMs: number): Transfers {
    return new Transfers(this.#brokers, Math.min(limitMs, this.#withinMs), this.#shared);
  }

  #deadline(): Deadline {
    return new Deadline(this.#brokers.localClock, this.#withinMs);
  }

  /** Calls a broker method whose answer has no artifact bytes. By default, retries until the method's own deadline. */
  ask<Q, A, QIn, AIn>(method: Method<Q, A, QIn, AIn>, request: QIn, limit: Limit = method.deadlineMs): Promise<A> {
    return this.#call(method, request, (message) => message, limit);
  }

  /**
   * Returns the indexes of the digests for which the app has no artifact. `digests` holds the digests, concatenated.
   * For the artifacts that exist, renews their leases for at least `keepMs`. An artifact's *lease* is the time during
   * which the broker won't delete it.
   */
  async findMissing(app: string, digests: Uint8Array, keepMs: number, deadline?: Deadline): Promise<number[]> {
    const missing: number[] = [];
    const size = pageSize(this.#brokers, findMissingMax);
    for (let first = 0; first * digestBytes < digests.length; first += size) {
      if (first > 0) deadline?.renew();
      const part = digests.subarray(first * digestBytes, (first + size) * digestBytes);
      const request = { app, digests: part, keepMs };
      const answer = await this.ask(findMissingArtifacts, request, deadline ?? this.#withinMs);
      for (const index of answer.missing) missing.push(first + index);
    }
    return missing;
  }

  /** Uploads each source for which the app has no artifact yet. Returns the number of bytes that the broker lacked. */
  async upload(
    app: string,
    sources: readonly Source[],
    keepMs: number,
    deadline: Deadline = this.#deadline(),
  ): Promise<number> {
    const missing = await this.findMissing(app, Buffer.concat(sources.map(({ digest }) => digest)), keepMs, deadline);
    const distinct = new Map(missing.map((index) => [hexOf(sources[index]!.digest), sources[index]!]));
    let sentBytes = 0;
    await inParallel(groupsOf([...distinct.values()]), inFlightMax, async (group) => {
      try {
        const isLarge = group[0]!.size > partBytes;
        const bytes = await (isLarge
          ? this.#putParts(app, group[0]!, keepMs, deadline)
          : this.#putWhole(app, group, keepMs, deadline));
        sentBytes += bytes;
        deadline.renew();
      } catch (error) {
        const hint = isTaskdError(error, ErrorCode.CONFLICT) ? error.hint : '';
        const source = group.find(({ digest }) => formatDigest(digest) === hint);
        throw source === undefined ? error : changed(source);
      }
    });
    return sentBytes;
  }

  /**
   * Uploads a run's large arguments or large result as an artifact, and returns the artifact's digest as text. Most
   * payloads are new, so one that fits into a request is sent without asking, unless this client has stored it lately.
   */
  async store(app: string, bytes: Uint8Array, deadline: Deadline = this.#deadline()): Promise<string> {
    const source = bytesSource(bytes);
    const { digest, size } = source;
    const text = formatDigest(digest);
    const key = `${app} ${text}`;
    const { puts, stored } = this.#shared;
    const earlier = stored.get(key);
    // That upload may be in progress. If it is stuck, this one needs time to find out why.
    if (earlier !== undefined) await orAfter(this.#brokers.localClock, deadline.leftMs / 2, earlier, ignore);
    const storing =
      earlier === undefined && size <= partBytes
        ? puts.add(app, { digest, bytes }, size, deadline).then(() => deadline.renew())
        : this.upload(app, [source], usualKeepMs, deadline);
    stored.setNewest(key, earlier ?? storing.then(ignore, ignore));
    await storing;
    if (!digestsIn(bytes).next().done) await this.markText(app, digest, deadline);
    return text;
  }

  /**
   * Tells the broker to scan this artifact's text for the digests of other artifacts. The broker won't delete the
   * referenced artifacts while the scanned artifact exists.
   */
  async markText(app: string, digest: Uint8Array, limit: Limit = this.#withinMs): Promise<void> {
    await this.ask(addArtifactFolder, { app, digest, isText: true }, limit);
  }

  /** Returns the content of the artifact whose digest is `text`. Rejects with TOO_LARGE if it exceeds `bytesMax`. */
  load(app: string, text: string, bytesMax: number): Promise<Uint8Array> {
    // If the content doesn't match the digest but the broker's copy is now intact, download it once more. The broker
    // may have repaired its copy from another broker (see `#check`).
    return this.#loadOnce(app, text, bytesMax).catch((error: unknown) => {
      if (!isTaskdError(error, ErrorCode.DATA_LOSS) || error.retry !== Retry.SAME) throw error;
      return this.#loadOnce(app, text, bytesMax);
    });
  }

  async #loadOnce(app: string, text: string, bytesMax: number): Promise<Uint8Array> {
    const digest = parseDigest(text);
    const { size, bytes: first } = await this.#shared.gets.add(app, digest, firstBytesMin, this.#deadline());
    if (size > bytesMax) {
      throw new TaskdError(
        ErrorCode.TOO_LARGE,
        `${text} has ${size} bytes; at most ${bytesMax} can be read here: pass its digest in the arguments, and fetch it with artifacts.get`,
      );
    }
    const bytes = size === first.length ? first : await this.#withRest(app, { digest, size }, first);
    await this.#check(app, digest, digestOf(bytes));
    return bytes;
  }

  async #withRest(app: string, artifact: Sized, first: Uint8Array): Promise<Uint8Array> {
    const bytes = new Uint8Array(Buffer.allocUnsafeSlow(artifact.size).buffer);
    bytes.set(first);
    const count = Math.ceil((bytes.length - first.length) / partBytes);
    const offsets = Array.from({ length: count }, (_, i) => first.length + i * partBytes);
    await inParallel(offsets, inFlightMax, (offset) => {
      const ranges = [{ digest: artifact.digest, offset, length: partBytes }];
      return this.#call(getArtifacts, { app, ranges }, (_, part) => bytes.set(part, offset));
    });
    return bytes;
  }

  #getBeginnings(app: string, digests: readonly Uint8Array[], deadline: Deadline): Promise<Beginning[]> {
    const length = Math.min(partBytes, Math.floor(transferBytesMax / digests.length));
    const ranges = digests.map((digest) => ({ digest, length }));
    const split = ({ artifacts }: taskd.GetArtifactsResponse, payload: Uint8Array): Beginning[] => {
      let at = 0;
      return artifacts.map(({ size }) => ({
        size: size!,
        bytes: new Uint8Array(payload.subarray(at, (at += Math.min(size!, length)))),
      }));
    };
    return this.#call(getArtifacts, { app, ranges }, split, deadline);
  }

  #putPayloads(app: string, payloads: readonly Content[], deadline: Deadline): Promise<never[]> {
    const ranges = payloads.map(({ digest, bytes }) => ({ digest, size: bytes.length, length: bytes.length }));
    const contents = payloads.map(({ bytes }) => bytes);
    return this.#call(putArtifacts, { app, ranges, arePayloads: true }, () => [], deadline, contents);
  }

  /** Returns the artifact's metadata. If `renews` is true, also renews its lease by reading one byte. */
  async stat(
    app: string,
    digest: Uint8Array,
    { renews, deadline }: { renews?: boolean; deadline?: Deadline | undefined } = {},
  ): Promise<taskd.ArtifactInfo> {
    const ranges = [{ digest, length: renews ? 1 : 0 }];
    const { artifacts } = await this.ask(getArtifacts, { app, ranges }, deadline ?? this.#withinMs);
    return Object.assign(artifacts[0] as taskd.ArtifactInfo, { digest });
  }

  /**
   * Yields the bytes from offset `from` up to but not including `to`. If that range is the whole artifact, checks the
   * digest after yielding the last chunk, and throws DATA_LOSS on a mismatch.
   */
  async *read(app: string, artifact: Sized, from = 0, to: number = artifact.size): AsyncGenerator<Uint8Array> {
    const { digest, size } = artifact;
    const hasher = from === 0 && to === size ? newHasher() : undefined;
    const ahead: Promise<Uint8Array>[] = [];
    for (let offset = from; offset < to || ahead.length > 0;) {
      for (; offset < to && ahead.length < inFlightMax; offset += partBytes) {
        const reading = this.#get(app, [{ digest, offset, length: Math.min(partBytes, to - offset) }]);
        // Avoid an unhandled rejection: the caller may stop iterating before this part is awaited.
        reading.catch(() => {});
        ahead.push(reading);
      }
      const chunk = await ahead.shift()!;
      hasher?.update(chunk);
      yield chunk;
    }
    if (hasher !== undefined) await this.#check(app, digest, hasher.digest());
  }

  /** Downloads a group from `groupsOf` in one request. Returns undefined for a large item: use `read` for that. */
  async readGroup(app: string, group: readonly Sized[]): Promise<Uint8Array[] | undefined> {
    if (group[0]!.size > partBytes) return undefined;
    const ranges = group.map(({ digest, size }) => ({ digest, length: size }));
    const payload = await this.#get(app, ranges);
    const contents: Uint8Array[] = [];
    let at = 0;
    for (const { digest, size } of group) {
      contents.push(payload.subarray(at, at + size));
      at += size;
      await this.#check(app, digest, digestOf(contents.at(-1)!));
    }
    return contents;
  }

  #get(app: string, ranges: taskd.ArtifactRange.$Properties[]): Promise<Uint8Array> {
    return this.#call(getArtifacts, { app, ranges }, (_, payload) => Buffer.from(payload));
  }

  /**
   * Rejects with DATA_LOSS if `found`, the digest of the downloaded bytes, differs from `wanted`. Before rejecting,
   * asks the broker to verify its copy of the artifact. The broker repairs a damaged copy if it can. Otherwise it lets
   * the next upload replace the copy. The error has `Retry.SAME` if the copy is now intact.
   */
  async #check(app: string, wanted: Uint8Array, found: Uint8Array): Promise<void> {
    if (Buffer.compare(wanted, found) === 0) return;
    const answer = await this.ask(verifyArtifacts, { app, digest: wanted }).catch(() => undefined);
    const isRepaired = answer?.checked === 1 && answer.damaged.length === 0;
    const remedy = isRepaired ? 'the server now has an intact copy, so read it again' : 'upload it again';
    throw new TaskdError(
      ErrorCode.DATA_LOSS,
      `the downloaded content does not match ${formatDigest(wanted)}: ${remedy}`,
      {
        retry: isRepaired ? Retry.SAME : Retry.NEVER,
      },
    );
  }

  async #putWhole(app: string, group: readonly Source[], keepMs: number, deadline: Deadline): Promise<number> {
    const payload: Uint8Array[] = [];
    for (const source of group) payload.push(await readExactly(source, 0, source.size));
    const ranges = group.map(({ digest, size }) => ({ digest, size, length: size }));
    await this.#call(putArtifacts, { app, ranges, keepMs }, () => {}, deadline, payload);
    return group.reduce((sum, { size }) => sum + size, 0);
  }

  /**
   * Uploads a large artifact in parts, and skips the parts that the broker already has. The broker answers CONFLICT if
   * the assembled parts don't match the digest. The cause may be wrong parts that an earlier upload left behind, so the
   * upload is retried once.
   */
  #putParts(app: string, source: Source, keepMs: number, deadline: Deadline): Promise<number> {
    return this.#resume(app, source, keepMs, deadline).catch((error: unknown) => {
      if (!isTaskdError(error, ErrorCode.CONFLICT)) throw error;
      return this.#resume(app, source, keepMs, deadline);
    });
  }

  async #resume(app: string, source: Source, keepMs: number, deadline: Deadline): Promise<number> {
    const { digest, size } = source;
    /** Sends one part. Resolves with the number of bytes stored so far, or Infinity if the artifact is complete. */
    const put = (offset: number, bytes: Uint8Array): Promise<number> => {
      const request = { app, keepMs, ranges: [{ digest, size, offset, length: bytes.length }] };
      return this.#call(putArtifacts, request, ({ stored }) => stored ?? Number.POSITIVE_INFINITY, deadline, [bytes]);
    };
    // Send an empty part to learn how many bytes the broker already has.
    let stored = await put(0, new Uint8Array(0));
    const missingBytes = Math.max(0, size - stored);
    const progress = new UploadProgress(this.#brokers.localClock, deadline, stored, size);
    const noted = (bytes: number): number => {
      progress.stored(bytes);
      return bytes;
    };
    while (stored !== Number.POSITIVE_INFINITY) {
      const from = stored;
      const bytes = await readExactly(source, from, Math.min(transferBytesMax, size - from));
      const parts: Promise<number>[] = [];
      for (let at = 0; at === 0 || at < bytes.length; at += partBytes) {
        parts.push(put(from + at, bytes.subarray(at, at + partBytes)).then(noted));
      }
      stored = Math.max(...(await Promise.all(parts)));
      if (stored <= from && stored < size) await progress.restartAt(stored);
    }
    return missingBytes;
  }

  /**
   * Calls `method` on a broker, with retries. Passes the answer to `use`, and resolves with what `use` returns. The
   * answer's payload is valid only until `use` returns.
   */
  async #call<Q, A, QIn, AIn, T>(
    method: Method<Q, A, QIn, AIn>,
    request: QIn,
    use: (message: A, payload: Uint8Array) => T,
    limit: Limit = this.#withinMs,
    payload?: readonly Uint8Array[],
  ): Promise<T> {
    const kind = method.size === 'data' ? 'bulk' : 'calls';
    return await this.#brokers.anyBroker(kind, limit, (caller, leftMs) =>
      this.#inTurn(caller, leftMs, (deadlineMs) =>
        caller
          .call(method, request, payload === undefined ? { deadlineMs } : { deadlineMs, payload })
          .then((answer) => use(answer.message, answer.payload)),
      ),
    );
  }

  /** Calls `send` once the connection has room for another request. It gets what is left of `limitMs`. */
  async #inTurn<T>(caller: Caller, limitMs: number, send: (leftMs: number) => Promise<T>): Promise<T> {
    const pool = turns.get(caller) ?? new MemoryPool(peerTransfersMax);
    turns.set(caller, pool);
    const deadline = new Deadline(this.#brokers.localClock, limitMs);
    let turn!: Reservation;
    const granted = new Promise<void>((grant) => (turn = pool.reserve(1, grant)));
    try {
      if (!turn.isGranted) await deadline.join(granted, noTurn);
      return await send(Math.max(1, deadline.leftMs));
    } finally {
      turn.release();
    }
  }
}

function ignore(): void {}

function noTurn(): TaskdError {
  const message = 'earlier transfers of artifacts have not ended in time: check the broker and the network';
  return new TaskdError(ErrorCode.DEADLINE, message, { retry: Retry.SAME });
}

async function readExactly(source: Source, offset: number, length: number): Promise<Uint8Array> {
  const bytes = await source.read(offset, length);
  if (bytes.length < length) throw changed(source);
  return bytes;
}

function changed({ name }: Source): TaskdError {
  return new TaskdError(
    ErrorCode.CONFLICT,
    `${name} changed during the upload: try again once it has stopped changing`,
  );
}
