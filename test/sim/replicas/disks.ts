/** Reads and changes the files of simulated brokers from outside. */

import type { Random } from '../../../src/runtime/random.js';
import type { SimDisk } from '../../../src/runtime/sim/sim-disk.js';
import { type BatchHeader, readBatch } from '../../../src/storage/batch/header.js';
import type { ReplicaState } from '../../../src/storage/log/replica-state.js';
import { snapshotName } from '../../../src/storage/log/snapshot-file.js';

/** The content of each file, by its path. A folder has no content, and comes before its files. */
export type FolderCopy = ReadonlyMap<string, Uint8Array | undefined>;

export interface StoredBatch {
  readonly path: string;
  readonly position: number;
  readonly header: BatchHeader;
}

export function contentOf(disk: SimDisk, path: string): Buffer {
  const file = disk.file(path);
  const bytes = Buffer.alloc(file.size);
  file.read(bytes, 0);
  return bytes;
}

export function copyFolder(disk: SimDisk, folder: string): FolderCopy {
  const copy = new Map<string, Uint8Array | undefined>();
  const visit = (path: string): void => {
    copy.set(path, undefined);
    for (const { name, isFolder } of disk.list(path)) {
      if (isFolder) visit(`${path}/${name}`);
      else copy.set(`${path}/${name}`, contentOf(disk, `${path}/${name}`));
    }
  };
  visit(folder);
  return copy;
}

/** Replaces a folder durably. */
export function putFolder(disk: SimDisk, folder: string, copy: FolderCopy = new Map()): void {
  disk.limitBytes = Number.POSITIVE_INFINITY;
  if (disk.exists(folder)) disk.removeFolder(folder);
  disk.makeFolder(folder);
  for (const [path, bytes] of copy) {
    if (bytes === undefined) disk.makeFolder(path);
    else {
      const file = disk.createFile(path);
      file.write(bytes, 0);
      file.sync(file.writes);
    }
  }
  for (const [path, bytes] of copy) if (bytes === undefined) disk.syncFolder(path);
  for (let path = folder; path !== ''; path = path.slice(0, path.lastIndexOf('/'))) disk.syncFolder(path);
}

/** The batches in the folder of a log. A segment is read up to its first damaged batch. */
export function batchesIn(disk: SimDisk, folder: string): StoredBatch[] {
  const batches: StoredBatch[] = [];
  for (const { name } of disk.exists(folder) ? disk.list(folder) : []) {
    if (!name.endsWith('.log')) continue;
    const path = `${folder}/${name}`;
    const bytes = contentOf(disk, path);
    for (let position = 0; ;) {
      const header = readBatch(bytes, position);
      if (typeof header === 'string') break;
      batches.push({ path, position, header });
      position += header.length;
    }
  }
  return batches;
}

/**
 * Flips a bit in a log's snapshot, or in a batch below its recovery point. Returns false if there is none. Above that
 * point, bit rot may look like a torn write.
 */
export function flipBit(disk: SimDisk, folder: string, state: ReplicaState, random: Random): boolean {
  const { recoveryPoint, snapshotEnd } = state;
  const snapshot = `${folder}/${snapshotName(snapshotEnd ?? 0)}`;
  if (random.below(3) === 0 && disk.exists(snapshot) && disk.file(snapshot).size > 0) {
    disk.file(snapshot).flipBit(random.below(disk.file(snapshot).size), random.below(8));
    return true;
  }
  const batches = batchesIn(disk, folder).filter(({ header }) => header.baseOffset < recoveryPoint);
  const victim = batches[batches.length - 1 - Math.floor(random.unit() ** 2 * batches.length)];
  if (victim === undefined) return false;
  disk.file(victim.path).flipBit(victim.position + random.below(victim.header.length), random.below(8));
  return true;
}
