/** Examines the files of a data folder that are not logs: snapshots, the history's blocks, and artifacts. */
import { type Bit, flippedBit } from '../../base/bit-flip.js';
import { readU32, writeU32 } from '../../base/bytes.js';
import { hexOf, newHasher } from '../../base/digest.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { numberInName } from '../../roles/broker/artifacts/artifact-files.js';
import { BlockFile, type BlockHead } from '../../roles/broker/history/block-file.js';
import { parseBlockName } from '../../roles/broker/history/block-ranges.js';
import type { Files } from '../../runtime/files.js';
import { hashFile, readFile } from '../../runtime/whole-file.js';
import { artifactsRoot } from '../../storage/log/data-folder.js';
import type { Flip } from '../../storage/log/flipped-bits.js';
import { type ReplicaState, replicaFolder } from '../../storage/log/replica-state.js';
import { decodeSnapshot, readSnapshot, snapshotName } from '../../storage/log/snapshot-file.js';
import type { DamagedLog, Loss } from '../../storage/state-machine/damaged-log.js';

/** A snapshot that stays damaged costs no record: taskd reads the log instead. */
export async function flipsInSnapshot(files: Files, dataFolder: string, state: ReplicaState): Promise<Flip[]> {
  const { snapshotEnd: end, salt } = state;
  const folder = `${dataFolder}/${replicaFolder(state)}`;
  const bytes = end === undefined ? undefined : await readSnapshot(files, folder, end);
  const bit = bytes === undefined || bytes.length < 4 ? undefined : flippedBit(bytes, 0, 4, bytes.length);
  if (bit === undefined) return [];
  bytes![bit.position]! ^= bit.mask;
  return decodeSnapshot(bytes!, salt, end!) === undefined ? [] : [{ path: `${folder}/${snapshotName(end!)}`, ...bit }];
}

export async function examineHistory(files: Files, dataFolder: string): Promise<{ flips: Flip[]; losses: Loss[] }> {
  const flips: Flip[] = [];
  const losses: Loss[] = [];
  for (const { name } of await listIfThere(files, `${dataFolder}/history`)) {
    if (parseBlockName(name) === undefined) continue;
    const path = `${dataFolder}/history/${name}`;
    const block = await BlockFile.open(files, path).catch(() => undefined);
    if ((await block?.readIndex().catch(() => undefined)) !== undefined) continue;
    const bit = flipInBlock((await readFile(files, path, Number.POSITIVE_INFINITY))!, block?.head);
    if (bit !== undefined) flips.push({ path, ...bit });
    else
      losses.push({
        kind: 'file',
        name: `history/${name}`,
        effect: 'is damaged, and searches miss its runs: remove it',
      });
  }
  return { flips, losses };
}

/** If `head` could be read, the damage is in the index. See block-file.ts for the layout. */
function flipInBlock(bytes: Uint8Array, head: BlockHead | undefined): Bit | undefined {
  const tailAt = bytes.length - 12;
  if (head === undefined) {
    const headAt = tailAt < 0 ? -1 : tailAt - readU32(bytes, tailAt);
    return headAt < 0 ? undefined : flippedBit(bytes, tailAt + 4, headAt, tailAt);
  }
  writeU32(bytes, tailAt, head.indexCrc);
  const bit = flippedBit(bytes, tailAt, head.entryBytes, head.entryBytes + head.indexBytes);
  return bit !== undefined && bit.position < tailAt ? bit : undefined;
}

/** Lists the artifacts whose files are damaged, and those that `log`, the log of `__artifacts`, has forgotten. */
export async function lostArtifacts(files: Files, dataFolder: string, log: DamagedLog): Promise<Loss[]> {
  const named = new Set<number>();
  for await (const { records } of log.batches()) {
    for (const { value } of records)
      for (const number of taskd.ArtifactChange.decode(value!).numbers) named.add(number);
  }
  const losses: Loss[] = [];
  const root = `${dataFolder}/${artifactsRoot}`;
  for (const folder of await listIfThere(files, root)) {
    for (const { name } of folder.isFolder ? await files.list(`${root}/${folder.name}`) : []) {
      const number = numberInName(name);
      if (number === undefined) continue;
      const hasher = newHasher();
      const handle = await files.open(`${root}/${folder.name}/${name}`, 'read');
      await hashFile(handle, hasher).finally(() => handle.close());
      const lose = (effect: string): number =>
        losses.push({ kind: 'artifact', name: `sha256:${name.slice(0, 64)}`, effect });
      if (!name.startsWith(hexOf(hasher.digest())))
        lose('is damaged: run "taskctl artifacts verify", then upload it again');
      else if (log.gaps.length > 0 && !named.has(number)) {
        lose(
          `has lost its entry, so the next start deletes its file in ${artifactsRoot}: save that file, and upload it again`,
        );
      }
    }
  }
  return losses;
}

export async function listIfThere(files: Files, folder: string): ReturnType<Files['list']> {
  return (await files.exists(folder)) ? files.list(folder) : [];
}
