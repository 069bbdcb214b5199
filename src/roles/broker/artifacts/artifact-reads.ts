/** Reads byte ranges of artifacts for clients. Also reads whole files to verify their digests. */

import { formatDigest } from '../../../base/digest.js';
import { ErrorCode, TaskdError } from '../../../base/errors.js';
import { inParallel } from '../../../base/in-parallel.js';
import { artifactPageMax } from '../../../model/artifact-limits.js';
import type { taskd } from '../../../net/wire/generated/messages.js';
import { FileRegion, type Piece, releasePieces } from '../../../runtime/file-region.js';
import type { Files } from '../../../runtime/files.js';
import { type Paging, pageSize } from '../../../runtime/paging.js';
import { isMissing, parallelMax } from './artifact-files.js';
import { type ArtifactStore, noSuchArtifact } from './artifact-store.js';
import { type ArtifactFile, type ArtifactTable, releasedMs } from './artifact-table.js';

/** Shorter ranges are read into memory. Longer ones are sent from the file, with `sendfile` where that works. */
const regionBytesMin = 64 * 1024;
/** Maximum number of unsent `FileRegion`s, each of which keeps a file open. Further ranges are read into memory. */
const regionsMax = 512;
/** One call of `verify` stops once it has checked this many bytes. */
const verifyBytes = 256 * 1024 * 1024;

export interface ReadRange {
  readonly digest: Uint8Array;
  readonly offset: number;
  readonly length: number;
}

export class ArtifactReads {
  readonly #files: Files;
  readonly #store: ArtifactStore;
  readonly #pageMax: number;
  #regions = 0;

  constructor(files: Files, store: ArtifactStore, paging: Paging) {
    this.#files = files;
    this.#store = store;
    this.#pageMax = pageSize(paging, artifactPageMax);
  }

  /**
   * Reads the ranges. Returns one `ArtifactInfo` per range, and the data as one piece per non-empty range. The caller
   * must send or release the pieces, because a piece can keep a file open.
   */
  async get(
    app: string,
    ranges: readonly ReadRange[],
  ): Promise<{ artifacts: taskd.ArtifactInfo.$Properties[]; pieces: Piece[] }> {
    const table = this.#store.log.tables.get(app);
    const rows = ranges.map(({ digest }) => this.#store.need(app, digest)[1]);
    if (table === undefined) return { artifacts: [], pieces: [] };
    const used = rows.filter((row, i) => ranges[i]!.length > 0 && table.keepUntilMs[row] !== releasedMs);
    this.#store.renew(table, used);
    const artifacts = rows.map((row) => table.info(row));
    const files = rows.map((row) => table.file(row));
    const pieces: Piece[] = files.map(() => new Uint8Array(0));
    try {
      await inParallel(files, parallelMax, async (file, i) => {
        const { offset } = ranges[i]!;
        const length = Math.min(ranges[i]!.length, file.size - offset);
        if (length <= 0) return;
        pieces[i] =
          this.#store.freshPayloads.read(file, offset, length) ??
          (await (this.#store.bucketFiles?.readRange(file, offset, length) ?? this.#piece(file, offset, length))) ??
          (await this.#store.mirror?.readRange(file, offset, length)) ??
          (await this.#lost(table, file));
      });
    } catch (error) {
      releasePieces(pieces);
      throw error;
    }
    return { artifacts, pieces: pieces.filter(({ length }) => length > 0) };
  }

  /**
   * Checks that stored files still match their digests. If a digest is passed as `only`, checks just that artifact.
   * Otherwise checks one page of artifacts, newest first; `before` is the file number that the previous page returned
   * as `next`. A damaged artifact is restored from another broker if possible, and otherwise left for the next upload to replace.
   */
  async verify(app: string, only: Uint8Array | undefined, before: number): Promise<taskd.IVerifyArtifactsResponse> {
    const one = only === undefined ? undefined : this.#store.need(app, only)[1];
    const table = this.#store.log.tables.get(app);
    if (table === undefined) return {};
    const files = (one === undefined ? table.newest(before, this.#pageMax) : [one]).map((row) => table.file(row));
    const damaged: Uint8Array[] = [];
    let checked = 0;
    let checkedBytes = 0;
    for (const file of files) {
      if (checkedBytes >= verifyBytes) break;
      const isIntact = (await this.#store.contents.isIntact(file)) || (await this.#store.mirror?.restore(file));
      if (!isIntact && (await this.#store.removeDamaged(table, file))) damaged.push(file.digest);
      checked++;
      checkedBytes += file.size;
    }
    const hasMore = checked < files.length || checked === this.#pageMax;
    return {
      checked,
      checkedBytes,
      damaged: Buffer.concat(damaged),
      next: hasMore ? files[checked - 1]!.number : null,
    };
  }

  /**
   * Returns a range of a local file, as bytes or as a `FileRegion`. Returns undefined if the file is missing or is
   * found to have the wrong size.
   */
  async #piece(file: ArtifactFile, offset: number, length: number): Promise<Piece | undefined> {
    const handle = await this.#files.open(this.#store.files.pathOf(file), 'read').catch((error: unknown) => {
      if (isMissing(error)) return undefined;
      throw error;
    });
    if (handle === undefined) return undefined;
    let region: FileRegion | undefined;
    try {
      if (length < regionBytesMin || this.#regions >= regionsMax) {
        const bytes = Buffer.allocUnsafe(length);
        return (await handle.read(bytes, offset)) === length ? bytes : undefined;
      }
      if ((await handle.size()) !== file.size) return undefined;
      this.#regions++;
      region = new FileRegion(handle, offset, length, () => {
        this.#regions--;
        handle.close().catch(() => {});
      });
      return region;
    } finally {
      if (region === undefined) await handle.close();
    }
  }

  async #lost(table: ArtifactTable, file: ArtifactFile): Promise<never> {
    if (!(await this.#store.removeDamaged(table, file))) throw noSuchArtifact(table.app, file.digest);
    const message = `the broker's copy of ${formatDigest(file.digest)} is missing or damaged: upload it again`;
    throw new TaskdError(ErrorCode.DATA_LOSS, message);
  }
}
