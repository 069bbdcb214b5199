/**
 * Encodes and decodes `ArtifactFolder`, the list of a folder's entries. The artifact of a folder is this list, which
 * refers to the contents of the files by their digests.
 */
import { digestAt, digestBytes } from '../../base/digest.js';
import { ErrorCode, TaskdError } from '../../base/errors.js';
import { shown } from '../../base/options.js';
import { taskd } from '../../net/wire/generated/messages.js';

/** In the order of `FolderEntryKind`. */
const kinds = ['file', 'executable', 'folder', 'link'] as const;

export interface FolderEntry {
  readonly path: string;
  readonly kind: (typeof kinds)[number];
  /** For files and executables. */
  readonly digest: Uint8Array;
  readonly size: number;
  /** For links. */
  readonly target: string;
}

export const hasContent = ({ kind }: Pick<FolderEntry, 'kind'>): boolean => kind === 'file' || kind === 'executable';

export function encodeFolder(entries: readonly FolderEntry[]): Uint8Array {
  const files = entries.filter(hasContent);
  return taskd.ArtifactFolder.encode({
    format: 1,
    paths: entries.map(({ path }) => path),
    kinds: entries.map(({ kind }) => kinds.indexOf(kind)),
    digests: Buffer.concat(files.map(({ digest }) => digest)),
    sizes: files.map(({ size }) => size),
    targets: entries.filter(({ kind }) => kind === 'link').map(({ target }) => target),
  }).finish();
}

/** Says how a folder on disk differs from a stored one, by naming one entry. */
export function firstDifference(onDisk: readonly FolderEntry[], stored: readonly FolderEntry[]): string {
  const unseen = new Map(stored.map((entry) => [entry.path, entry]));
  for (const entry of onDisk) {
    const original = unseen.get(entry.path);
    if (original === undefined) return `${JSON.stringify(entry.path)} was added`;
    if (Buffer.compare(encodeFolder([entry]), encodeFolder([original])) !== 0)
      return `${JSON.stringify(entry.path)} differs`;
    unseen.delete(entry.path);
  }
  const [missing] = unseen.keys();
  return missing === undefined ? 'its entries are in another order' : `${JSON.stringify(missing)} is missing`;
}

/**
 * Decodes and checks a folder's list. Throws MALFORMED if the list is damaged or an entry lies outside the folder. An
 * entry's parent must come earlier in the list, and must have the kind `folder`. A parent therefore can't be a symbolic
 * link, and unpacking never writes through one.
 */
export function decodeFolder(bytes: Uint8Array): FolderEntry[] {
  let list: taskd.ArtifactFolder;
  try {
    list = taskd.ArtifactFolder.decode(bytes);
  } catch {
    throw malformed("it can't be decoded");
  }
  const folders = new Set(['']);
  const seen = new Set<string>();
  let files = 0;
  let links = 0;
  const entries = list.paths.map((path, i) => {
    const kind = kinds[list.kinds[i] ?? Number.NaN] as FolderEntry['kind'] | undefined;
    const cut = path.lastIndexOf('/');
    const isName = !/^\.{0,2}$|\0/.test(path.slice(cut + 1));
    if (kind === undefined || !isName || cut === 0 || !folders.has(path.slice(0, Math.max(0, cut))) || seen.has(path)) {
      throw malformed(`the entry ${shown(path)} is not allowed`);
    }
    seen.add(path);
    if (kind === 'folder') folders.add(path);
    const file = hasContent({ kind }) ? files++ : list.sizes.length;
    const target = kind === 'link' ? (list.targets[links++] ?? '') : '';
    return { path, kind, digest: digestAt(list.digests, file), size: list.sizes[file] ?? 0, target };
  });
  if (
    list.kinds.length !== entries.length ||
    files !== list.sizes.length ||
    files * digestBytes !== list.digests.length ||
    links !== list.targets.length
  ) {
    throw malformed('its fields have different lengths');
  }
  return entries;
}

function malformed(why: string): TaskdError {
  return new TaskdError(ErrorCode.MALFORMED, `this folder's list of entries is invalid: ${why}`);
}
