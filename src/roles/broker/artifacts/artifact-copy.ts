/** Copies all artifacts from one store to another, with their leases and kinds. Neither store may serve clients. */
import { formatDigest } from '../../../base/digest.js';
import { ErrorCode, isTaskdError, TaskdError } from '../../../base/errors.js';
import { inParallel } from '../../../base/in-parallel.js';
import { transferBytesMax } from '../../../model/artifact-limits.js';
import { parallelMax } from './artifact-files.js';
import type { ArtifactStore } from './artifact-store.js';
import type { ArtifactFile } from './artifact-table.js';
import type { Part } from './uploads.js';

export interface CopiedArtifacts {
  count: number;
  bytes: number;
  /** The app and the digest of each artifact that is missing or damaged in the source. */
  readonly damaged: string[];
}

/** Reads each copy back. Skips what `to` has intact, so that a second call completes an interrupted one. */
export async function copyArtifacts(from: ArtifactStore, to: ArtifactStore): Promise<CopiedArtifacts> {
  const copied: CopiedArtifacts = { count: 0, bytes: 0, damaged: [] };
  for (const [app, source] of from.log.tables) {
    const oldestFirst = source.newest(Number.POSITIVE_INFINITY, source.count).reverse();
    await inParallel(oldestFirst, parallelMax, async (row) => {
      const file = source.file(row);
      const name = `${app} ${formatDigest(file.digest)}`;
      if (!(await hasIntact(to, app, file))) {
        if (!(await copyContent(from, to, app, file))) return void copied.damaged.push(name);
        if (!(await hasIntact(to, app, file))) {
          throw new TaskdError(ErrorCode.DATA_LOSS, `the copy of ${name} differs from the original: repeat the move`);
        }
      }
      const [table, copy] = to.need(app, file.digest);
      const kind = source.holders.get(row);
      if (kind !== undefined) table.holders.set(copy, kind);
      table.createdMs[copy] = source.createdMs[row]!;
      table.keepUntilMs[copy] = Math.max(table.keepUntilMs[copy]!, source.keepUntilMs[row]!);
      to.log.changed(table, [copy]);
      copied.count++;
      copied.bytes += file.size;
    });
  }
  await to.log.written();
  return copied;
}

/** Removes the store's artifact if it is damaged. */
async function hasIntact(store: ArtifactStore, app: string, { digest }: ArtifactFile): Promise<boolean> {
  const table = store.log.tables.get(app);
  const row = table?.find(digest) ?? 0;
  if (table === undefined || row === 0) return false;
  if (await store.contents.isIntact(table.file(row))) return true;
  await store.remove(table, [row]);
  return false;
}

/** Returns false if the original is missing or damaged. */
async function copyContent(from: ArtifactStore, to: ArtifactStore, app: string, file: ArtifactFile): Promise<boolean> {
  const { digest, size } = file;
  try {
    for (let offset: number | undefined = 0; offset !== undefined;) {
      const length = Math.min(transferBytesMax, size - offset);
      const bytes = length === 0 ? new Uint8Array(0) : await from.contents.readRange(file, offset, length);
      if (bytes === undefined) return false;
      const part: Part = { digest, size, offset, bytes };
      offset = await (length === size ? to.putWhole(app, [part], 0).then(() => undefined) : to.putPart(app, part, 0));
    }
    return true;
  } catch (error) {
    if (isTaskdError(error, ErrorCode.CONFLICT)) return false;
    throw error;
  }
}
