/**
 * Downloads files from other brokers. A download writes a temporary file, checks it, syncs it and then renames it. So a
 * crash never leaves a partial copy under the final name.
 */
import { crc32 } from '../../../base/crc32.js';
import { type Hasher, hexOf, newHasher } from '../../../base/digest.js';
import { ErrorCode, Retry, TaskdError } from '../../../base/errors.js';
import { inParallel } from '../../../base/in-parallel.js';
import type { Caller } from '../../../net/rpc/caller.js';
import { readMirrorFile } from '../../../net/wire/methods.js';
import { FileError, type FileHandle } from '../../../runtime/files.js';
import type { Runtime } from '../../../runtime/runtime.js';
import { parentOf } from '../../../runtime/whole-file.js';
import { BlockFile } from '../history/block-file.js';
import { parseBlockName } from '../history/block-ranges.js';
import type { Lifetime } from './lifetime.js';
import type { FilePart, MirrorFolder } from './mirror-folder.js';

const partBytes = 1024 * 1024;
/** Sync after this many bytes. One large sync at the end would delay the syncs of the logs. */
const syncStepBytes = 16 * 1024 * 1024;
/** Maximum concurrent downloads in one call of `copy`. Each download holds up to `partBytes` of its file in memory. */
const parallelMax = 4;
/** Rate limit for all background downloads of a broker together: 64 MiB per second. */
const backgroundBytesPerMs = (64 * 1024 * 1024) / 1_000;

/** Another broker of the cluster. */
export interface MirrorPeer {
  readonly id: number;
  readonly caller: Caller;
  isUp(): boolean;
  /** False for a broker that was added to the cluster, until it votes. Only called on the leader. */
  isVoter(): boolean;
}

/**
 * Why a file could not be read from other brokers:
 * - `lost`: all of them have answered, and none has an intact copy
 * - `unreachable`: a broker that might have a copy didn't answer, or the transfer failed
 */
export type Failure = 'lost' | 'unreachable';

export interface DownloadOptions {
  /** The brokers to read from. Default: all other brokers. */
  readonly sources?: readonly MirrorPeer[];
  readonly isBackground: boolean;
}

/** The error for a client that needs a file whose copies are `unreachable`. */
export function unreachableCopy(): TaskdError {
  const message = 'this broker has no copy of the artifact yet, and the brokers that have one do not answer: try again';
  return new TaskdError(ErrorCode.NOT_READY, message, { retry: Retry.AFTER, retryAfterMs: 500 });
}

export class Downloads {
  readonly #runtime: Runtime;
  readonly #folder: MirrorFolder;
  readonly #peers: readonly MirrorPeer[];
  readonly #minFreeBytes: () => number;
  /** The downloads in progress, by name. */
  readonly #running = new Map<string, Promise<Failure | undefined>>();
  /** Monotonic time at which the rate limit allows the next background read. */
  #nextReadMs = 0;

  /** For `minFreeBytes`, see `DiskSpace`. */
  constructor(runtime: Runtime, folder: MirrorFolder, peers: readonly MirrorPeer[], minFreeBytes: () => number) {
    this.#minFreeBytes = minFreeBytes;
    this.#runtime = runtime;
    this.#folder = folder;
    this.#peers = peers;
  }

  /**
   * Downloads each file in `names` that this broker lacks. Then syncs the folders that contain the files, so that every
   * local copy is durable. This includes files that this broker already had. Returns one entry for each failed
   * download. Rejects if this broker's disk fails or is full.
   */
  async copy(lifetime: Lifetime, names: readonly string[], options: DownloadOptions): Promise<Failure[]> {
    const failures: Failure[] = [];
    const present: string[] = [];
    await inParallel(names, parallelMax, async (name) => {
      const exists = await this.#runtime.files.exists(this.#folder.pathOf(name));
      const failure = exists ? undefined : await this.download(lifetime, name, options);
      if (failure === undefined) present.push(name);
      else failures.push(failure);
    });
    await lifetime.run(() => this.#folder.syncNames(present));
    return failures;
  }

  /** Downloads one file, and replaces this broker's copy if there is one. Doesn't sync the file's folder. */
  download(lifetime: Lifetime, name: string, options: DownloadOptions): Promise<Failure | undefined> {
    let running = this.#running.get(name);
    if (running === undefined) {
      const { sources = this.#peers, isBackground } = options;
      running = lifetime
        .run(() => this.#trySources(lifetime, name, sources, (peer) => this.#from(lifetime, peer, name, isBackground)))
        .then((result) => (result === true ? undefined : result))
        .finally(() => this.#running.delete(name));
      this.#running.set(name, running);
    }
    return lifetime.wait(running);
  }

  /** Reads a range of a file from any other broker, without storing it. */
  readRange(lifetime: Lifetime, name: string, offset: number, length: number): Promise<Uint8Array | Failure> {
    return this.#trySources<Uint8Array>(lifetime, name, this.#peers, async (peer) => {
      const part = await this.#read(lifetime, peer, name, offset, length, false);
      if (typeof part === 'string') return part;
      return part.bytes.length === length ? part.bytes : 'lost';
    });
  }

  /** Calls `use` for one source after another, until a call succeeds. */
  async #trySources<T extends true | Uint8Array>(
    lifetime: Lifetime,
    name: string,
    sources: readonly MirrorPeer[],
    use: (peer: MirrorPeer) => Promise<T | Failure>,
  ): Promise<T | Failure> {
    if (sources.length === 1) return use(sources[0]!);
    // Ask all sources in parallel whether they have the file, by reading 0 bytes of it. Try them in the order in which
    // they answer, so that a paused broker causes no delay.
    const up = sources.filter((peer) => peer.isUp());
    const asked = new Map(
      up.map((peer) => [peer, this.#read(lifetime, peer, name, 0, 0, false).then((part) => ({ peer, part }))]),
    );
    let failure: Failure = up.length < sources.length ? 'unreachable' : 'lost';
    while (asked.size > 0) {
      const { peer, part } = await Promise.race(asked.values());
      asked.delete(peer);
      const result = typeof part === 'string' ? part : await use(peer);
      if (typeof result !== 'string') return result;
      if (result === 'unreachable') failure = result;
    }
    return failure;
  }

  async #from(lifetime: Lifetime, peer: MirrorPeer, name: string, isBackground: boolean): Promise<true | Failure> {
    const { files, logger } = this.#runtime;
    const first = await this.#read(lifetime, peer, name, 0, partBytes, isBackground);
    if (typeof first === 'string') return first;
    const path = await this.#folder.temporaryPath(name);
    // An empty history block lets this broker delete the blocks that it covers, so a low disk needs it most.
    if (parseBlockName(name)?.count !== 0) await this.#needRoom(parentOf(path), first.size);
    try {
      const handle = await files.open(path, 'create');
      const next = (offset: number): Promise<FilePart | Failure> =>
        this.#read(lifetime, peer, name, offset, partBytes, isBackground);
      // An artifact's name begins with its digest. A history block has its own checksums.
      const hasher = parseBlockName(name) === undefined ? newHasher() : undefined;
      const written = await writeParts(handle, first, next, hasher).finally(() => handle.close());
      if (written !== true) return written;
      const isIntact = hasher === undefined ? await this.#isIntactBlock(path) : name.startsWith(hexOf(hasher.digest()));
      if (!isIntact) {
        logger.warn({ broker: peer.id, name }, "another broker's copy of a file is damaged");
        return 'lost';
      }
      await this.#folder.adopt(path, name);
      return true;
    } finally {
      await files.remove(path).catch(() => {});
    }
  }

  /** Throws ENOSPC if storing `bytes` more would leave too little disk space for the logs. */
  async #needRoom(folder: string, bytes: number): Promise<void> {
    const { freeBytes } = await this.#runtime.files.space(folder);
    if (freeBytes - bytes < this.#minFreeBytes()) throw new FileError('ENOSPC', folder);
  }

  async #isIntactBlock(path: string): Promise<boolean> {
    try {
      await (await BlockFile.open(this.#runtime.files, path)).readIndex();
      return true;
    } catch (error) {
      if (error instanceof FileError) throw error;
      return false;
    }
  }

  /** Reads part of a file from a peer. Never rejects. Returns `unreachable` once `lifetime` has ended. */
  async #read(
    lifetime: Lifetime,
    { caller }: MirrorPeer,
    name: string,
    offset: number,
    length: number,
    isBackground: boolean,
  ): Promise<FilePart | Failure> {
    try {
      const call = caller.call(readMirrorFile, { name, offset, length, isBackground });
      const { size, crc, bytes } = await lifetime.wait(
        call.then(({ message: { size, crc }, payload }) => ({ size, crc, bytes: Buffer.from(payload) })),
      );
      if (typeof size !== 'number') return 'lost';
      if (crc32(bytes) !== crc) return 'unreachable';
      if (isBackground) {
        const nowMs = this.#runtime.clock.monotonicMs();
        this.#nextReadMs = Math.max(this.#nextReadMs, nowMs) + bytes.length / backgroundBytesPerMs;
        if (this.#nextReadMs - nowMs >= 1) await lifetime.pause(this.#nextReadMs - nowMs);
      }
      return { size, bytes };
    } catch {
      return 'unreachable';
    }
  }
}

/** Writes and syncs all parts of a file. Returns true, or the reason why a part is missing. */
async function writeParts(
  handle: FileHandle,
  first: FilePart,
  next: (offset: number) => Promise<FilePart | Failure>,
  hasher: Hasher | undefined,
): Promise<true | Failure> {
  for (let { bytes } = first, offset = 0; ;) {
    await handle.write([bytes], offset);
    hasher?.update(bytes);
    offset += bytes.length;
    if (offset >= first.size) break;
    if (offset % syncStepBytes === 0) await handle.dataSync();
    const part = await next(offset);
    if (typeof part === 'string') return part;
    // If the file has changed on the other broker, give up. A later download reads it from the start.
    if (part.size !== first.size || part.bytes.length === 0) return 'unreachable';
    bytes = part.bytes;
  }
  await handle.dataSync();
  return true;
}
