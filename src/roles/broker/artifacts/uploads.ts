/**
 * Multipart uploads. Each upload has a file in `uploads/`, and resumes at the end of that file. Clients that upload the
 * same content to the same app share one upload, and its parts are handled one at a time.
 *
 * A part is acknowledged without waiting for a sync. A power loss may shorten or damage the file. The upload then
 * resumes at an earlier offset, or fails its digest check and starts over.
 */

import { formatDigest, type Hasher, hexOf, newHasher } from '../../../base/digest.js';
import { ErrorCode, Retry, TaskdError } from '../../../base/errors.js';
import { Mutex } from '../../../base/mutex.js';
import type { Runtime } from '../../../runtime/runtime.js';
import { hashFile, makeSubfolder } from '../../../runtime/whole-file.js';
import { isMissing } from './artifact-files.js';

/** An upload without a new part for this long is deleted. */
const abandonedMs = 24 * 3_600_000;
/** For this long after an upload's latest part, the artifact's full size is reserved in the quota. */
const activeMs = 60_000;
const appUploadsMax = 256;
/**
 * Sync the file each time it has grown by this much. One large sync at the end would keep the disk busy, and delay the
 * syncs of the partitions' logs.
 */
const syncStepBytes = 16 * 1024 * 1024;
const namePattern = /^([\w-]+)\.[0-9a-f]{64}\.(\d{1,11})$/;

export interface Part {
  readonly digest: Uint8Array;
  readonly size: number;
  readonly offset: number;
  readonly bytes: Uint8Array;
}

/** What an upload needs from the store. */
export interface UploadTarget {
  /** True if the artifact exists, so that nothing needs to be uploaded. */
  isStored(): boolean;
  /** Throws if the artifact is refused, for example by the quota. `stored` is how many of its bytes are on disk. */
  admit(stored: number): void;
  /** Takes over the complete, synced file at `path`. */
  adopt(path: string): Promise<void>;
}

interface Upload {
  readonly app: string;
  readonly path: string;
  readonly size: number;
  stored: number;
  syncedBytes: number;
  /** Running hash of the stored bytes. If undefined, it must be recomputed from the file. */
  hasher: Hasher | undefined;
  /** True if the latest call of `UploadTarget.admit` found room for the whole artifact. */
  isAdmitted: boolean;
  usedMs: number;
  /** Runs the steps one at a time. A *step* is one operation, such as storing a part. */
  readonly mutex: Mutex;
  /** Number of steps that are queued or running. */
  steps: number;
}

export function wrongDigest(digest: Uint8Array): TaskdError {
  const message = `the uploaded bytes don't have the digest ${formatDigest(digest)}: did the file change meanwhile?`;
  return new TaskdError(ErrorCode.CONFLICT, message, { hint: formatDigest(digest) });
}

export class Uploads {
  readonly #runtime: Runtime;
  readonly #folder: string;
  /** By app, then by path. */
  readonly #uploads = new Map<string, Map<string, Upload>>();

  constructor(runtime: Runtime, folder: string) {
    this.#runtime = runtime;
    this.#folder = `${folder}/uploads`;
  }

  async open(): Promise<void> {
    const { files } = this.#runtime;
    await makeSubfolder(files, this.#folder);
    for (const { name } of await files.list(this.#folder)) {
      const match = namePattern.exec(name);
      if (match === null) continue;
      const app = Buffer.from(match[1]!, 'base64url').toString();
      const upload = this.#add(app, `${this.#folder}/${name}`, Number(match[2]));
      const handle = await files.open(upload.path, 'read');
      upload.stored = await handle.size().finally(() => handle.close());
    }
  }

  /** Quota bytes used by an app's unfinished uploads. */
  usedBytes(app: string): number {
    let bytes = 0;
    for (const upload of this.#uploads.get(app)?.values() ?? []) {
      bytes += this.#isReserved(upload) ? upload.size : upload.stored;
    }
    return bytes;
  }

  /**
   * Adds a part to its upload. Returns the number of bytes uploaded so far, or undefined if the artifact is complete.
   */
  async put(app: string, part: Part, target: UploadTarget): Promise<number | undefined> {
    const path = `${this.#folder}/${Buffer.from(app).toString('base64url')}.${hexOf(part.digest)}.${part.size}`;
    let upload = this.#uploads.get(app)?.get(path);
    if (upload === undefined) {
      this.#makeRoom(app);
      upload = this.#add(app, path, part.size);
    }
    return this.#inTurn(upload, (own) => this.#put(own, part, target));
  }

  async removeAbandoned(): Promise<void> {
    const nowMs = this.#runtime.clock.monotonicMs();
    for (const upload of [...this.#uploads.values()].flatMap((each) => [...each.values()])) {
      if (nowMs - upload.usedMs >= abandonedMs) await this.#inTurn(upload, (own) => this.#discard(own));
    }
  }

  /** Deletes the app's uploads that are not in progress. Returns their size. */
  async removeInactive(app: string): Promise<number> {
    let bytes = 0;
    for (const upload of [...(this.#uploads.get(app)?.values() ?? [])]) {
      if (upload.steps > 0 || this.#runtime.clock.monotonicMs() - upload.usedMs < activeMs) continue;
      bytes += upload.stored;
      await this.#inTurn(upload, (own) => this.#discard(own));
    }
    return bytes;
  }

  #add(app: string, path: string, size: number): Upload {
    const upload: Upload = {
      ...{ app, path, size, stored: 0, syncedBytes: 0, hasher: undefined, isAdmitted: false },
      ...{ usedMs: this.#runtime.clock.monotonicMs(), mutex: new Mutex(), steps: 0 },
    };
    this.#uploads.set(app, (this.#uploads.get(app) ?? new Map<string, Upload>()).set(path, upload));
    return upload;
  }

  #isReserved({ isAdmitted, usedMs }: Upload): boolean {
    return isAdmitted && this.#runtime.clock.monotonicMs() - usedMs < activeMs;
  }

  /** If the app has reached `appUploadsMax`, deletes its longest-idle upload. Throws BUSY if all are active. */
  #makeRoom(app: string): void {
    const uploads = [...(this.#uploads.get(app)?.values() ?? [])];
    if (uploads.length < appUploadsMax) return;
    const idle = uploads.filter((upload) => upload.steps === 0 && !this.#isReserved(upload));
    const [oldest] = idle.sort((a, b) => a.usedMs - b.usedMs);
    if (oldest === undefined) {
      const message = `the app "${app}" already has ${appUploadsMax} uploads in progress: wait for them`;
      throw new TaskdError(ErrorCode.BUSY, message, { retry: Retry.AFTER, retryAfterMs: 1_000 });
    }
    this.#inTurn(oldest, (own) => this.#discard(own)).catch(() => {});
  }

  /**
   * Runs `step` after all earlier steps of the upload. Afterwards, removes the upload from `#uploads` if it has no more
   * steps, no stored bytes and no quota reservation.
   */
  #inTurn<T>(upload: Upload, step: (upload: Upload) => Promise<T>): Promise<T> {
    upload.steps++;
    return upload.mutex
      .run(() => step(upload))
      .finally(() => {
        if (--upload.steps > 0 || upload.stored > 0 || upload.isAdmitted) return;
        const uploads = this.#uploads.get(upload.app);
        if (uploads?.get(upload.path) === upload) uploads.delete(upload.path);
        if (uploads?.size === 0) this.#uploads.delete(upload.app);
      });
  }

  async #put(upload: Upload, part: Part, target: UploadTarget): Promise<number | undefined> {
    if (target.isStored()) {
      await this.#discard(upload);
      return undefined;
    }
    // Drop this upload's quota reservation first. `admit` checks whether the app's usage plus the bytes still to be
    // uploaded fit into the quota. With the reservation, the usage would already include those bytes, so they would be
    // counted twice.
    upload.isAdmitted = false;
    target.admit(upload.stored);
    upload.isAdmitted = true;
    upload.usedMs = this.#runtime.clock.monotonicMs();
    const isNext = part.offset === upload.stored && part.bytes.length > 0;
    if (!isNext && upload.stored < upload.size) return upload.stored;
    try {
      const hasher = await this.#append(upload, isNext ? part.bytes : new Uint8Array(0));
      if (upload.stored < upload.size) return upload.stored;
      if (upload.stored > upload.size || Buffer.compare(hasher.digest(), part.digest) !== 0) {
        throw wrongDigest(part.digest);
      }
      await target.adopt(upload.path);
    } catch (error) {
      // Discard the file, because its content is unknown after a failed write or sync.
      await this.#discard(upload).catch(() => {});
      throw error;
    }
    await this.#discard(upload);
    return undefined;
  }

  async #append(upload: Upload, bytes: Uint8Array): Promise<Hasher> {
    const { files } = this.#runtime;
    const handle = await files.open(upload.path, 'write').catch((error: unknown) => {
      if (!isMissing(error)) throw error;
      upload.hasher = undefined;
      return files.open(upload.path, 'create');
    });
    try {
      if (upload.hasher === undefined) {
        upload.hasher = newHasher();
        const expected = upload.stored;
        upload.stored = await hashFile(handle, upload.hasher);
        if (upload.stored !== expected) return upload.hasher;
      }
      await handle.write([bytes], upload.stored);
      upload.hasher.update(bytes);
      upload.stored += bytes.length;
      if (upload.stored >= upload.size || upload.stored - upload.syncedBytes >= syncStepBytes) {
        await handle.dataSync();
        upload.syncedBytes = upload.stored;
      }
      return upload.hasher;
    } finally {
      await handle.close();
    }
  }

  async #discard(upload: Upload): Promise<void> {
    Object.assign(upload, { stored: 0, syncedBytes: 0, hasher: undefined, isAdmitted: false });
    await this.#runtime.files.remove(upload.path).catch((error: unknown) => {
      if (!isMissing(error)) throw error;
    });
  }
}
