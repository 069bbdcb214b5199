/**
 * Stores each artifact in the object `files/<hex digest>.<number>` of a bucket. As in artifact-files.ts, an object is
 * durable before the artifact log refers to it, and is deleted only after the log has recorded its removal.
 *
 * Each term (see artifact-terms.ts) has its own range of numbers, so no key gets a second artifact. A request that an
 * earlier term's server sends late can therefore neither change nor delete an object that is in use.
 *
 * An upload repairs a lost object (see lost-objects.ts) under its old key. A new key would make an orphan of a copy that
 * is intact elsewhere.
 */
import { newHasher } from '../../../base/digest.js';
import { inParallel } from '../../../base/in-parallel.js';
import { FileError, type FileHandle } from '../../../runtime/files.js';
import type { Runtime } from '../../../runtime/runtime.js';
import { within } from '../../../runtime/waiting.js';
import {
  type ArtifactContents,
  artifactName,
  numberInName,
  parallelMax,
  termNumbers,
} from '../artifacts/artifact-files.js';
import type { ArtifactFile } from '../artifacts/artifact-table.js';
import type { Bucket, ByteRange } from './bucket.js';
import { readLabel } from './bucket-label.js';
import { LostObjects } from './lost-objects.js';

export const filesPrefix = 'files/';
const chunkBytes = 1024 * 1024;
/** Maximum number of large files that are sent at the same time. Each occupies a connection for minutes. */
const sendingMax = 8;
/** How long the request with a file's last part waits for the bucket. After that, the client polls. */
const answerMs = 10_000;
/** One call of `recheck` ends after this many objects that are still lost. */
const recheckFailuresMax = 4;

const keyOf = (file: ArtifactFile): string => filesPrefix + artifactName(file);

export class BucketFiles implements ArtifactContents {
  readonly lost: LostObjects = new LostObjects();
  readonly #runtime: Runtime;
  readonly #bucket: Bucket;
  readonly #firstNumber: number;
  #nextNumber: number;
  /** The local files that `adopt` has opened and `spread` has yet to send, by number. */
  readonly #adopted = new Map<number, FileHandle>();
  #sending = 0;
  #isInTable: (file: ArtifactFile) => boolean = () => false;
  #isRechecking = false;
  readonly #waiting: (() => void)[] = [];

  constructor(runtime: Runtime, bucket: Bucket, term: number) {
    this.#runtime = runtime;
    this.#bucket = bucket;
    this.#firstNumber = this.#nextNumber = term * termNumbers;
  }

  /** `numberMax` is the highest number in the log. It is in this term's range if a very long term has used up its own. */
  open(numberMax: number, isInTable: (file: ArtifactFile) => boolean): void {
    this.#isInTable = isInTable;
    this.#nextNumber = Math.max(this.#nextNumber, numberMax + 1);
  }

  pathOf(file: ArtifactFile): string {
    return `${this.#bucket.name}/${keyOf(file)}`;
  }

  async write(contents: readonly { digest: Uint8Array; bytes: Uint8Array }[]): Promise<ArtifactFile[]> {
    const files = contents.map(({ digest, bytes }) => ({ digest, number: this.#nextNumber++, size: bytes.length }));
    try {
      await inParallel(files, parallelMax, (file, i) => this.#bucket.put(keyOf(file), contents[i]!.bytes));
      return files;
    } catch (error) {
      this.remove(files).catch(() => {});
      throw error;
    }
  }

  /** Replaces a lost object. */
  async repair(file: ArtifactFile, bytes: Uint8Array): Promise<void> {
    await this.#bucket.put(keyOf(file), bytes);
    this.lost.clear(file);
  }

  /** Only opens the file, so that the caller may delete it. Call `spread` next. Pass `number` to replace a lost object. */
  async adopt(
    path: string,
    digest: Uint8Array,
    size: number,
    number: number = this.#nextNumber++,
  ): Promise<ArtifactFile> {
    this.#adopted.set(number, await this.#runtime.files.open(path, 'read'));
    return { digest, number, size };
  }

  /** Sends those of the files to the bucket that came from `adopt`. */
  async spread(files: readonly ArtifactFile[]): Promise<void> {
    for (const file of files) {
      const handle = this.#adopted.get(file.number);
      if (handle === undefined) continue;
      this.#adopted.delete(file.number);
      if (this.#sending++ >= sendingMax) await new Promise<void>((resolve) => this.#waiting.push(resolve));
      try {
        const chunks = { [Symbol.asyncIterator]: () => chunksOf(handle, file) };
        await this.#bucket.put(keyOf(file), { size: file.size, chunks });
        this.lost.clear(file);
      } finally {
        this.#sending--;
        this.#waiting.shift()?.();
        await handle.close();
      }
    }
  }

  /** Waits at most `answerMs` for `spreading`. Resolves with false on timeout. */
  async awaitBriefly(spreading: Promise<void>): Promise<boolean> {
    const { clock } = this.#runtime;
    let isDone = false;
    const done = spreading.then(() => (isDone = true));
    await within(clock, clock.monotonicMs() + answerMs, done);
    return isDone;
  }

  async readRange(file: ArtifactFile, offset: number, length: number): Promise<Uint8Array | undefined> {
    const bytes = Buffer.allocUnsafeSlow(length);
    let count = 0;
    const take = (chunk: Uint8Array): void => {
      if (count + chunk.length <= length) bytes.set(chunk, count);
      count += chunk.length;
    };
    const range = length === 0 ? undefined : { offset, length };
    return (await this.#read(file, take, () => count === length, range)) ? bytes : undefined;
  }

  async readChecked(file: ArtifactFile): Promise<Uint8Array | undefined> {
    const chunks: Uint8Array[] = [];
    return (await this.#readWhole(file, (chunk) => chunks.push(chunk))) ? Buffer.concat(chunks) : undefined;
  }

  isIntact(file: ArtifactFile): Promise<boolean> {
    return this.#readWhole(file).catch((error: unknown) =>
      this.lost.has(file.number) ? false : Promise.reject(error),
    );
  }

  /** Reads objects again whose reads have failed. Finds those that are back, and those that stay unreadable. */
  async recheck(): Promise<void> {
    if (this.#isRechecking) return;
    this.#isRechecking = true;
    let failures = 0;
    for (const file of this.lost.due(this.#runtime.clock.monotonicMs())) {
      const isIntact = await this.#readWhole(file).catch(async ({ message }: Error) => {
        // If the label is unreadable too, the fault is not this object's.
        if (await readLabel(this.#bucket).catch(() => undefined)) this.#confirmLost(file, message);
        return false;
      });
      if (!isIntact && ++failures === recheckFailuresMax) break;
    }
    this.#isRechecking = false;
  }

  remove(files: readonly ArtifactFile[]): Promise<void> {
    for (const file of files) this.lost.clear(file);
    return inParallel(files, parallelMax, (file) => this.#bucket.remove(keyOf(file)));
  }

  /** Only objects of earlier terms can be orphans: this term and later ones may be about to record theirs. */
  async removeOrphans(isNamed: (number: number) => boolean, isStopped: () => boolean): Promise<number> {
    let count = 0;
    for await (const keys of this.#bucket.list(filesPrefix)) {
      if (isStopped()) break;
      const orphans = keys.filter((key) => {
        const number = numberInName(key.slice(filesPrefix.length));
        return number !== undefined && number < this.#firstNumber && !isNamed(number);
      });
      await inParallel(orphans, parallelMax, (key) => this.#bucket.remove(key));
      count += orphans.length;
    }
    return count;
  }

  /** Returns false unless the object has the file's digest. Passes at most the file's size to `take`. */
  async #readWhole(file: ArtifactFile, take?: (chunk: Uint8Array) => void): Promise<boolean> {
    const hasher = newHasher();
    let count = 0;
    const hash = (chunk: Uint8Array): void => {
      hasher.update(chunk);
      count += chunk.length;
      if (count <= file.size) take?.(chunk);
    };
    const isIntact = await this.#read(file, hash, () => Buffer.compare(hasher.digest(), file.digest) === 0);
    if (isIntact) this.lost.clear(file);
    return isIntact;
  }

  /** Every read passes here, so that `lost` learns of every failure. `isRight` judges the bytes that `take` got. */
  async #read(
    file: ArtifactFile,
    take: (chunk: Uint8Array) => void,
    isRight: () => boolean,
    range?: ByteRange,
  ): Promise<boolean> {
    let bytes = 0;
    const count = (chunk: Uint8Array): void => {
      bytes += chunk.length;
      take(chunk);
    };
    const suspect = (): void => {
      if (this.#isInTable(file)) this.lost.suspect(file, this.#runtime.clock.monotonicMs(), bytes);
      else this.lost.clear(file);
    };
    const exists = await this.#bucket.get(keyOf(file), count, range).catch((error: unknown) => {
      suspect();
      throw error;
    });
    if (exists && isRight()) return true;
    suspect();
    this.#confirmLost(file, exists ? 'an object is damaged' : 'an object is missing');
    return false;
  }

  #confirmLost(file: ArtifactFile, reason: string): void {
    if (!this.lost.confirm(file, reason)) return;
    const message = "the object of an artifact can't be read: put it back, or upload the artifact again";
    this.#runtime.logger.error({ file: this.pathOf(file), reason }, message);
  }
}

/** Throws instead of yielding the last chunk if the local disk has changed the file. */
async function* chunksOf(handle: FileHandle, file: ArtifactFile): AsyncGenerator<Uint8Array> {
  const hasher = newHasher();
  for (let at = 0; at < file.size;) {
    const chunk = Buffer.allocUnsafeSlow(Math.min(chunkBytes, file.size - at));
    const count = await handle.read(chunk, at);
    hasher.update(chunk);
    at += chunk.length;
    if (count < chunk.length || (at === file.size && Buffer.compare(hasher.digest(), file.digest) !== 0)) {
      throw new FileError('EIO', `the upload of ${artifactName(file)}`);
    }
    yield chunk;
  }
}
