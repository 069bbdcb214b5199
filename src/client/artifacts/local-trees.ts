/**
 * Computes the digests of local files and folders, and caches them so that an unchanged file is not read again. As in
 * git, a file counts as unchanged if its size, timestamps and inode are the same.
 */

import { BoundedMap } from '../../base/bounded-map.js';
import { digestAt, digestBytes, digestOf, hexOf } from '../../base/digest.js';
import { ErrorCode, TaskdError } from '../../base/errors.js';
import { artifactBytesMax, folderEntriesMax } from '../../model/artifact-limits.js';
import { digestOfFile, pacer, readTextIfAny, Staged, scan } from '../../runtime/node/local-files.js';
import { type FolderEntry, hasContent } from './folder-list.js';

/** Maximum number of roots whose digests are cached in memory. A *root* is a path passed to `entries`. */
const rootsMax = 16;
const noDigest = new Uint8Array(0);

/** Maps a file's *stamp* (size, timestamps and inode) to its digest. The inode makes the stamp unique to the file. */
type Known = ReadonlyMap<string, Uint8Array>;

export class LocalTrees {
  readonly #byRoot = new BoundedMap<string, Known>(rootsMax, 'drop oldest');

  /**
   * Returns the entry for `root`, a file or folder, followed by the entries inside it. Also caches the digests in
   * `cacheFolder`, so that other processes can reuse them. If that cache can't be read, the digests are computed from
   * the files. A failure to write it is ignored.
   */
  async entries(root: string, cacheFolder: string | undefined): Promise<FolderEntry[]> {
    const cacheFile = cacheFolder && `${cacheFolder}/${hexOf(digestOf(Buffer.from(root))).slice(0, 32)}.json`;
    const found = await scan(root, folderEntriesMax);
    const before = this.#byRoot.get(root) ?? (cacheFile ? await readCache(cacheFile) : new Map());
    const known = new Map<string, Uint8Array>();
    const pause = pacer();
    const entries: FolderEntry[] = [];
    let hasNew = false;
    for (const { path, kind, size, stamp, target } of found) {
      let digest: Uint8Array | undefined = hasContent({ kind }) ? before.get(stamp) : noDigest;
      if (digest === undefined) {
        const full = path === '' ? root : `${root}/${path}`;
        if (size > artifactBytesMax) {
          throw new TaskdError(
            ErrorCode.TOO_LARGE,
            `${full} has ${size} bytes; at most ${artifactBytesMax} are allowed: split the file`,
          );
        }
        digest = await digestOfFile(full, size);
        hasNew ||= stamp !== '';
        await pause();
      }
      if (stamp !== '') known.set(stamp, digest);
      entries.push({ path, kind, digest, size, target });
    }
    this.#byRoot.setNewest(root, known);
    if (cacheFile && hasNew) await writeCache(cacheFile, known).catch(() => {});
    return entries;
  }
}

async function readCache(path: string): Promise<Known> {
  try {
    const { stamps, digests, check } = JSON.parse((await readTextIfAny(path)) ?? '') as Record<string, string>;
    const bytes = Buffer.from(digests!, 'base64');
    const list = stamps!.split(',');
    if (check !== checkOf(stamps!, bytes) || bytes.length !== list.length * digestBytes) return new Map();
    return new Map(list.map((stamp, i) => [stamp, digestAt(bytes, i)]));
  } catch {
    return new Map();
  }
}

async function writeCache(path: string, known: Known): Promise<void> {
  const stamps = [...known.keys()].join(',');
  const bytes = Buffer.concat([...known.values()]);
  const staged = new Staged(path);
  try {
    const content = { stamps, digests: bytes.toString('base64'), check: checkOf(stamps, bytes) };
    staged.create('', Buffer.from(JSON.stringify(content)));
    await staged.publish();
  } finally {
    await staged.discard();
  }
}

const checkOf = (stamps: string, digests: Uint8Array): string =>
  hexOf(digestOf(Buffer.concat([Buffer.from(stamps), digests])));
