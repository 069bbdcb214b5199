import { type AbortOptions, abortable, abortableIterator } from '../../base/abortable.js';
import { digestAt, digestBytes, digestOf, formatDigest, parseDigest, parseDigests } from '../../base/digest.js';
import { ErrorCode, invalid, isTaskdError, TaskdError } from '../../base/errors.js';
import { inParallel } from '../../base/in-parallel.js';
import { checkInteger, countLimit } from '../../base/option-values.js';
import { checkOptions, isBytes, type OptionNames, shown } from '../../base/options.js';
import { type Duration, inMs } from '../../base/time-options.js';
import { artifactBytesMax, artifactPageMax, folderListBytesMax, keepMsMax } from '../../model/artifact-limits.js';
import { checkName } from '../../model/job-definition.js';
import { newNameProblem } from '../../model/name-rules.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { addArtifactFolder, collectArtifacts, listArtifacts, verifyArtifacts } from '../../net/wire/methods.js';
import { absolutePath, hasExecutableBits, pathExists, readRange, Staged } from '../../runtime/node/local-files.js';
import { realPath } from '../../runtime/node/log-files.js';
import { withSlashes } from '../../runtime/node/slashes.js';
import { decodeFolder, encodeFolder, type FolderEntry, firstDifference, hasContent } from './folder-list.js';
import { LocalTrees } from './local-trees.js';
import {
  bytesSource,
  groupsOf,
  inFlightMax,
  type Sized,
  type Source,
  type Transfers,
  usualKeepMs,
} from './transfers.js';

/** A file or folder that the broker stores. Times are in milliseconds since 1970. */
export interface Artifact {
  /** `sha256:` followed by the content's SHA-256 in hex. For a folder, the content is the list of its entries. */
  readonly digest: string;
  /** Whether the artifact is a single file, or a folder with files and other folders. */
  readonly kind: 'file' | 'folder';
  /** Size of the content, in bytes. For a folder, this is the size of the list, not of the files. */
  readonly size: number;
  /** When the broker stored the artifact. */
  readonly createdMs: number;
  /**
   * End of the artifact's *lease*: it is kept at least until this time. Using the artifact renews the lease. An
   * artifact is also kept while something references it.
   */
  readonly keepUntilMs: number;
}

/** What `artifacts.put` or `artifacts.putBytes` has stored. */
export interface StoredArtifact {
  /** `sha256:` and the content's SHA-256 in hex. Use it to fetch the artifact, or to pass it to a run. */
  readonly digest: string;
  /** Whether a single file or a whole folder was stored. */
  readonly kind: 'file' | 'folder';
  /** Number of files. */
  readonly files: number;
  /** Total size of the files, in bytes. */
  readonly size: number;
  /** Number of bytes that had to be uploaded. */
  readonly sentBytes: number;
}

/** Says how long the broker keeps an artifact that nothing refers to. */
export interface KeepOptions {
  /** Keep the artifact at least this long, even if it isn't used. Default: the broker's `--artifact-time`, 48 hours. */
  readonly keepMs?: Duration;
}

/** The option of `artifacts.put` and `artifacts.get` that avoids reading unchanged local files again. */
export interface CacheOptions {
  /**
   * A folder for caching the digests of local files, so that later processes don't reread files whose size, times and
   * inode are unchanged. `taskctl` uses `~/.cache/taskd/digests`.
   */
  readonly digestCache?: string;
}

/** Selects the bytes that `artifacts.read` and `artifacts.stream` return. */
export interface RangeOptions extends AbortOptions {
  /** Position of the first byte to read. Default: 0. */
  readonly offset?: number;
  /** Number of bytes to read. Default: up to the end. */
  readonly length?: number;
}

/** What `artifacts.list` returns: an app's newest artifacts, and how much of its quota it uses. */
export interface ArtifactList {
  /** The listed artifacts, newest first. */
  readonly artifacts: readonly Artifact[];
  /** Number of artifacts in the whole app, including those that are not in `artifacts`. */
  readonly count: number;
  /** Bytes that count against the app's quota. */
  readonly usedBytes: number;
  /** The app's quota. Undefined if there is no limit. */
  readonly quotaBytes: number | undefined;
}

/** What `artifacts.collect` or `artifacts.remove` has deleted, and what it had to keep. */
export interface RemovedArtifacts {
  /** Number of artifacts that were deleted. */
  readonly removed: number;
  /** Total size of the deleted artifacts. */
  readonly removedBytes: number;
  /** Number of artifacts that were kept because a job, a run, the history or a folder references them. */
  readonly inUse: number;
  /** The size of the unfinished uploads that `collect` has deleted. */
  readonly unfinishedBytes: number;
}

/** The result of `artifacts.verify`, which compares stored content with its digest. */
export interface VerifiedArtifacts {
  /** Number of artifacts that the broker has checked. */
  readonly checked: number;
  /** Total size of the checked artifacts. */
  readonly checkedBytes: number;
  /** Digests of the damaged artifacts. They were deleted, so that the next upload replaces them. */
  readonly damaged: readonly string[];
}

const keepNames: OptionNames<KeepOptions> = { keepMs: true };
const cacheNames: OptionNames<CacheOptions> = { digestCache: true };
const rangeNames: OptionNames<RangeOptions> = { offset: true, length: true, signal: true };
/** Larger artifacts must be read with `stream` or `get`. */
const readBytesMax = 1024 * 1024 * 1024;

/**
 * Stores files and folders under the SHA-256 of their content. Only content that the app doesn't have yet is sent. An
 * interrupted upload resumes where it stopped, even from another process.
 */
export class Artifacts {
  readonly #transfers: Transfers;
  readonly #trees = new LocalTrees();

  /** @internal */
  constructor(transfers: Transfers) {
    this.#transfers = transfers;
  }

  /** Stores the file or folder at `path`. Resolves once all of it is on the broker's disk. */
  async put(app: string, path: string, options: KeepOptions & CacheOptions = {}): Promise<StoredArtifact> {
    checkNewApp(app);
    checkOptions(options, 'artifacts.put', { ...keepNames, ...cacheNames });
    const keepMs = keepOf(options);
    const root = checkedPath(path, 'for bytes, use artifacts.putBytes');
    const [own, ...entries] = await this.#trees.entries(root, options.digestCache);
    if (own!.kind !== 'folder') return this.#putOne(app, fileSource(root, own!), keepMs);
    const files = entries.filter(hasContent).map((entry) => fileSource(`${root}/${entry.path}`, entry));
    const list = bytesSource(encodeFolder(entries));
    const { digest } = list;
    let sentBytes = 0;
    for (let tries = 1; ; tries++) {
      sentBytes += await this.#transfers.upload(app, [...files, list], usualKeepMs);
      try {
        await this.#transfers.ask(addArtifactFolder, { app, digest, keepMs });
        break;
      } catch (error) {
        // Retry on NOT_FOUND: the broker deleted one of the files during the upload, or found it damaged.
        if (!isTaskdError(error, ErrorCode.NOT_FOUND) || tries === 3) throw error;
      }
    }
    const size = files.reduce((sum, file) => sum + file.size, 0);
    return { digest: formatDigest(digest), kind: 'folder', files: files.length, size, sentBytes };
  }

  /** Stores `bytes` as a file artifact. Don't modify `bytes` until the returned promise has settled. */
  async putBytes(app: string, bytes: Uint8Array, options: KeepOptions = {}): Promise<StoredArtifact> {
    checkNewApp(app);
    checkOptions(options, 'artifacts.putBytes', keepNames);
    if (!isBytes(bytes)) throw invalid(`the content is ${shown(bytes)}: give a Buffer or Uint8Array`);
    return this.#putOne(app, bytesSource(bytes), keepOf(options));
  }

  /** Returns the digests for which the app has no artifact. Renews the leases of the artifacts that exist. */
  async findMissing(app: string, digests: readonly string[], options: KeepOptions = {}): Promise<string[]> {
    checkName(app, 'the app');
    checkOptions(options, 'artifacts.findMissing', keepNames);
    if (!Array.isArray(digests)) throw invalid(`digests is ${shown(digests)}: give an array`);
    const asked = [...digests];
    return (await this.#transfers.findMissing(app, parseDigests(asked), keepOf(options))).map((index) => asked[index]!);
  }

  /**
   * Downloads an artifact to `path`, and checks its digest. `path` appears only once the download is complete. If
   * `path` already has this content, nothing is fetched. An existing file with different content is replaced. Rejects
   * with ALREADY_EXISTS if `path` is a non-empty folder with different content, or if `path` is a file and the artifact
   * is a folder, or vice versa.
   *
   * A killed process can leave a hidden `.NAME.….part`, which you may delete. It is inside `path` if that is a mount
   * point or the working directory; `get` and `put` then ignore it.
   */
  async get(app: string, digest: string, path: string, options: CacheOptions = {}): Promise<Artifact> {
    checkOptions(options, 'artifacts.get', cacheNames);
    const root = realPath(checkedPath(path, 'for bytes, use artifacts.read'));
    const info = await this.#stat(app, digest, { renews: true });
    if (!info.isFolder && /\/\.?$/.test(withSlashes(path))) {
      throw invalid(`${path} names a folder, but the artifact is a file without a name: add a file name to the path`);
    }
    if (await this.#isThere(app, root, info, options)) return artifactOf(info);
    const staged = new Staged(root);
    try {
      if (info.isFolder) await this.#getFolder(app, digest, staged);
      else await this.#getFile(app, { ...info, path: '', kind: 'file' }, staged);
      // Another process may have fetched the same artifact meanwhile. Windows can't replace it while it is in use.
      const isPublished = await staged.publish().catch(async (error: unknown) => {
        if (await this.#isThere(app, root, info, options).catch(() => false)) return true;
        throw error;
      });
      if (!isPublished && !(await this.#isThere(app, root, info, options))) throw occupied(root, 'another folder');
    } finally {
      await staged.discard();
    }
    return artifactOf(info);
  }

  /** Returns the content of an artifact, or a range of it. At most 1 GiB. */
  async read(app: string, digest: string, options: RangeOptions = {}): Promise<Uint8Array> {
    const [info, from, to] = await abortable(options?.signal, () => this.#range(app, digest, options));
    if (to - from > readBytesMax) {
      const remedy = 'use artifacts.stream or artifacts.get';
      throw new TaskdError(
        ErrorCode.TOO_LARGE,
        `read returns at most ${readBytesMax} bytes, not ${to - from}: ${remedy}`,
      );
    }
    const chunks: Uint8Array[] = [];
    const reading = abortableIterator(options, () => this.#transfers.read(app, info, from, to));
    for await (const chunk of reading) chunks.push(chunk);
    return Buffer.concat(chunks);
  }

  /**
   * Yields the content of an artifact, or a range of it. If the whole artifact is read, checks the digest at the end,
   * and throws DATA_LOSS if it doesn't match.
   */
  stream(app: string, digest: string, options: RangeOptions = {}): AsyncIterable<Uint8Array> {
    return abortableIterator(options, (stop) => this.#stream(app, digest, options, stop));
  }

  async *#stream(app: string, digest: string, options: RangeOptions, stop: AbortSignal): AsyncGenerator<Uint8Array> {
    const range = await this.#range(app, digest, options);
    if (!stop.aborted) yield* this.#transfers.read(app, ...range);
  }

  /** Rejects with NOT_FOUND if the app has no such artifact. Doesn't renew the lease. */
  async stat(app: string, digest: string): Promise<Artifact> {
    return artifactOf(await this.#stat(app, digest));
  }

  /** Lists the newest artifacts of an app, 1,000 by default. Each file of a folder is an artifact too. */
  async list(app: string, options: { readonly limit?: number } & AbortOptions = {}): Promise<ArtifactList> {
    checkName(app, 'the app');
    checkOptions(options, 'artifacts.list', { limit: true, signal: true });
    const { signal } = options;
    const limit = countLimit(options.limit ?? artifactPageMax, 'limit');
    const artifacts: Artifact[] = [];
    for (let before: number | null = null; ;) {
      const countMax = Math.max(1, Math.min(artifactPageMax, limit - artifacts.length));
      const page: taskd.ListArtifactsResponse = await abortable(signal, () =>
        this.#transfers.ask(listArtifacts, { app, countMax, before }),
      );
      for (const info of page.artifacts) artifacts.push(artifactOf(info as taskd.ArtifactInfo));
      before = page.next ?? null;
      if (before !== null && artifacts.length < limit) continue;
      const { count, usedBytes, quotaBytes } = page;
      return { artifacts: artifacts.slice(0, limit), count, usedBytes, quotaBytes: quotaBytes || undefined };
    }
  }

  /** Deletes the app's unused artifacts now. The broker also does this periodically. */
  collect(app: string): Promise<RemovedArtifacts> {
    return this.#collect(app, new Uint8Array(0));
  }

  /**
   * Deletes an artifact before its lease ends. For a folder, also deletes the files that nothing else needs. Rejects
   * with CONFLICT if a job, a run, the history or a folder references the artifact.
   */
  async remove(app: string, digest: string): Promise<RemovedArtifacts> {
    const result = await this.#collect(app, parseDigest(digest));
    if (result.removed > 0) return result;
    const message = `${digest} is in use: a job, a run, the history or a folder references it, or a client has just requested it`;
    throw new TaskdError(ErrorCode.CONFLICT, message);
  }

  /** Asks the broker to check stored content against its digest. Without `digest`, checks all artifacts of the app. */
  async verify(app: string, digest?: string): Promise<VerifiedArtifacts> {
    checkName(app, 'the app');
    const only = digest === undefined ? new Uint8Array(0) : parseDigest(digest);
    const total = { checked: 0, checkedBytes: 0, damaged: [] as string[] };
    let before: number | null = null;
    do {
      const request = { app, digest: only, before };
      const page: taskd.VerifyArtifactsResponse = await this.#transfers.ask(verifyArtifacts, request);
      total.checked += page.checked;
      total.checkedBytes += page.checkedBytes;
      for (let i = 0; i * digestBytes < page.damaged.length; i++) {
        total.damaged.push(formatDigest(digestAt(page.damaged, i)));
      }
      before = page.next ?? null;
    } while (before !== null);
    return total;
  }

  async #collect(app: string, digest: Uint8Array): Promise<RemovedArtifacts> {
    checkName(app, 'the app');
    const answer = await this.#transfers.ask(collectArtifacts, { app, digest });
    const { removed, removedBytes, inUse, unfinishedBytes } = answer;
    return { removed, removedBytes, inUse, unfinishedBytes };
  }

  #stat(app: string, digest: string, options?: { renews: boolean }): Promise<taskd.ArtifactInfo> {
    checkName(app, 'the app');
    return this.#transfers.stat(app, parseDigest(digest), options);
  }

  async #range(app: string, digest: string, options: RangeOptions): Promise<[Sized, from: number, to: number]> {
    checkOptions(options, 'the range', rangeNames);
    const { offset = 0, length = artifactBytesMax } = options;
    checkInteger(offset, 'offset', 0, Number.MAX_SAFE_INTEGER);
    checkInteger(length, 'length', 0, Number.MAX_SAFE_INTEGER);
    const info = await this.#stat(app, digest);
    return [info, Math.min(offset, info.size), Math.min(offset + length, info.size)];
  }

  async #putOne(app: string, source: Source, keepMs: number): Promise<StoredArtifact> {
    const sentBytes = await this.#transfers.upload(app, [source], keepMs);
    return { digest: formatDigest(source.digest), kind: 'file', files: 1, size: source.size, sentBytes };
  }

  /** True if `root` already has the artifact's content. Throws ALREADY_EXISTS if `root` must not be overwritten. */
  async #isThere(app: string, root: string, info: taskd.ArtifactInfo, { digestCache }: CacheOptions): Promise<boolean> {
    if (!pathExists(root)) return false;
    const [own, ...entries] = await this.#trees.entries(root, digestCache);
    const isFolder = own!.kind === 'folder';
    if (isFolder !== info.isFolder) throw occupied(root, isFolder ? 'a folder, but the artifact is a file' : 'a file');
    const isSame = Buffer.compare(isFolder ? digestOf(encodeFolder(entries)) : own!.digest, info.digest) === 0;
    if (isSame || entries.length === 0) return isSame;
    const stored = decodeFolder(await this.#transfers.load(app, formatDigest(info.digest), folderListBytesMax));
    const [found, wanted] = [entries.map(comparable), stored.map(comparable)];
    if (Buffer.compare(encodeFolder(found), encodeFolder(wanted)) === 0) return true;
    throw occupied(root, `a folder with other content (${firstDifference(found, wanted)})`);
  }

  async #getFolder(app: string, digest: string, staged: Staged): Promise<void> {
    const entries = decodeFolder(await this.#transfers.load(app, digest, folderListBytesMax));
    staged.makeFolder('');
    for (const { path, kind } of entries) if (kind === 'folder') staged.makeFolder(path);
    await inParallel(groupsOf(entries.filter(hasContent)), inFlightMax, async (group) => {
      const contents = await this.#transfers.readGroup(app, group);
      if (contents === undefined) await this.#getFile(app, group[0]!, staged);
      else for (const [i, { path, kind }] of group.entries()) staged.create(path, contents[i]!, kind === 'executable');
    });
    // Create symbolic links last, so that no file is written through a link. Otherwise, on a case-insensitive file
    // system, the file `a/x` could be written through a link named `A`.
    for (const { path, kind, target } of entries) if (kind === 'link') staged.link(path, target);
  }

  async #getFile(app: string, file: Sized & Pick<FolderEntry, 'path' | 'kind'>, staged: Staged): Promise<void> {
    staged.create(file.path, new Uint8Array(0), file.kind === 'executable');
    for await (const chunk of this.#transfers.read(app, file)) await staged.append(file.path, chunk);
  }
}

/** Drops the executable bit if this system doesn't keep it. */
function comparable(entry: FolderEntry): FolderEntry {
  return entry.kind === 'executable' && !hasExecutableBits ? { ...entry, kind: 'file' } : entry;
}

function fileSource(path: string, { digest, size }: Sized): Source {
  return { digest, size, name: path, read: (offset, length) => readRange(path, offset, length) };
}

function artifactOf({ digest, isFolder, size, createdMs, keepUntilMs }: taskd.ArtifactInfo): Artifact {
  return { digest: formatDigest(digest), kind: isFolder ? 'folder' : 'file', size, createdMs, keepUntilMs };
}

function keepOf(options: KeepOptions): number {
  const { keepMs = 0 } = inMs(options);
  if (keepMs === Number.POSITIVE_INFINITY) return keepMsMax;
  checkInteger(keepMs, 'keepMs', 0, keepMsMax);
  return keepMs;
}

function checkNewApp(app: string): void {
  checkName(app, 'the app');
  const problem = newNameProblem(app);
  if (problem !== '') throw invalid(`the app ${problem}`);
}

function checkedPath(path: unknown, otherwise: string): string {
  if (typeof path === 'string' && path !== '') return absolutePath(path);
  throw invalid(`the path is ${shown(path)}: give the path of a file or folder as a string; ${otherwise}`);
}

function occupied(path: string, what: string): TaskdError {
  return new TaskdError(ErrorCode.ALREADY_EXISTS, `${path} is ${what}: remove it, or give another path`);
}
