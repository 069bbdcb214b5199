import { ErrorCode, Retry, TaskdError } from '../../base/errors.js';
import type { FileHandle, Files } from '../../runtime/files.js';
import type { Segment } from './segment.js';

interface Opening {
  readonly opening: Promise<FileHandle>;
  /** Set once the file is open. */
  handle: FileHandle | undefined;
}

/**
 * Segment files that are open for reading, shared by all logs of a store. They stay open to save a thread-pool round
 * trip on each read. If more than `handlesMax` are open, the least recently used files are closed.
 *
 * Callers must hold a reference to the segment (`Segment.acquire`) while they use its handle. The file of a referenced
 * segment is not closed to make room, so the number of open files can exceed `handlesMax`.
 */
export class ReadHandles {
  readonly #files: Files;
  readonly #handlesMax: number;
  /** Least recently used first. */
  readonly #handles = new Map<Segment, Opening>();

  constructor(files: Files, handlesMax: number) {
    this.#files = files;
    this.#handlesMax = handlesMax;
  }

  get size(): number {
    return this.#handles.size;
  }

  /**
   * Opens the segment's file for reading. The handle is valid until the caller releases its reference to the segment.
   * Rejects like `Files.open`, and with BUSY if the hard limit of 8 × `handlesMax` open files is reached.
   */
  open(segment: Segment): Promise<FileHandle> {
    const known = this.#use(segment);
    if (known !== undefined) return known.opening;
    this.#closeOldest();
    if (this.#handles.size >= this.#handlesMax * 8) return Promise.reject(tooManyOpen(this.#handles.size));
    const opening = this.#files.open(segment.path, 'background');
    const entry: Opening = { opening, handle: undefined };
    this.#handles.set(segment, entry);
    opening.then(
      (handle) => {
        entry.handle = handle;
      },
      () => {
        // The entry may have been dropped meanwhile, and the file opened again.
        if (this.#handles.get(segment) === entry) this.#handles.delete(segment);
      },
    );
    this.#closeOldest();
    return opening;
  }

  /** Returns the segment's handle if its file is already open, otherwise undefined. Never opens the file. */
  openNow(segment: Segment): FileHandle | undefined {
    return this.#use(segment)?.handle;
  }

  #use(segment: Segment): Opening | undefined {
    const entry = this.#handles.get(segment);
    if (entry === undefined) return undefined;
    this.#handles.delete(segment);
    this.#handles.set(segment, entry);
    return entry;
  }

  /**
   * Closes the segment's file, and frees the segment's in-memory index if that index is also on disk. Does nothing if
   * the file isn't open. Call this only for a segment that has no references.
   */
  drop(segment: Segment): void {
    const entry = this.#handles.get(segment);
    if (entry === undefined) return;
    this.#handles.delete(segment);
    segment.forgetIndex();
    // Ignore errors, because closing a file that was only read can't lose data.
    entry.opening.then((handle) => handle.close()).catch(() => {});
  }

  /** Makes the next reader open the segment's file again. The old handle is closed once it is no longer in use. */
  forget(segment: Segment): void {
    const entry = this.#handles.get(segment);
    this.#handles.delete(segment);
    segment.whenUnused(() => void entry?.opening.then((handle) => handle.close()).catch(() => {}));
  }

  #closeOldest(): void {
    if (this.#handles.size <= this.#handlesMax) return;
    for (const segment of this.#handles.keys()) {
      if (segment.isReferenced) continue;
      this.drop(segment);
      if (this.#handles.size <= this.#handlesMax) return;
    }
  }
}

function tooManyOpen(count: number): TaskdError {
  const message = `${count} segment files are being read or sent at the same time; no more are opened until some of them are done`;
  return new TaskdError(ErrorCode.BUSY, message, { retry: Retry.AFTER, retryAfterMs: 100 });
}
