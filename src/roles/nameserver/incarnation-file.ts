/**
 * The file that contains a name server's incarnation, a number that increases with each start. The file consists of two
 * slots of 4,096 bytes. Each slot contains readable text, followed by zeros.
 *
 *     taskd name server
 *     incarnation 1764136000123
 *     check 89abcdef             CRC-32 of the two lines above
 *
 * A new incarnation overwrites the slot with the older number. If that write is interrupted, the other slot is intact.
 * Overwriting works even if the disk is full, because the file doesn't grow.
 */

import { crc32Hex } from '../../base/crc32.js';
import { Mutex } from '../../base/mutex.js';
import type { FileHandle, Files } from '../../runtime/files.js';
import { readFile } from '../../runtime/whole-file.js';

const slotBytes = 4_096;
const slots = 2;
const pattern = /^(taskd name server\nincarnation (\d{1,16})\n)check ([0-9a-f]{8})\n$/;

export class IncarnationFile {
  readonly #files: Files;
  readonly #folder: string;
  #newest: number;
  #slot: number;
  #isThere: boolean;
  readonly #storing = new Mutex();

  private constructor(files: Files, folder: string, slot: number, newest: number, isThere: boolean) {
    this.#files = files;
    this.#folder = folder;
    this.#slot = slot;
    this.#newest = newest;
    this.#isThere = isThere;
  }

  /**
   * Reads the file `incarnation` in `folder`. If the file is missing, `newest` is 0. Resolves with undefined if the
   * file is damaged. Rejects with a `FileError` if reading fails.
   */
  static async open(files: Files, folder: string): Promise<IncarnationFile | undefined> {
    const bytes = await readFile(files, `${folder}/incarnation`, slots * slotBytes);
    if (bytes === undefined) return new IncarnationFile(files, folder, 1, 0, false);
    const found = Array.from({ length: slots }, (_, i) =>
      decodeSlot(bytes.subarray(i * slotBytes, (i + 1) * slotBytes)),
    );
    const newest = Math.max(...found.map((each) => each ?? -1));
    // An empty file, or one with only zeros, means that the first write was interrupted. So no incarnation was ever
    // used.
    if (newest < 0)
      return bytes.some((byte) => byte !== 0) ? undefined : new IncarnationFile(files, folder, 1, 0, true);
    return new IncarnationFile(files, folder, found.indexOf(newest), newest, true);
  }

  /** The last stored incarnation, or 0. */
  get newest(): number {
    return this.#newest;
  }

  /**
   * Writes the incarnation, and resolves when it is durable. After a rejection, the file might contain either this
   * incarnation or the previous one.
   */
  store(incarnation: number): Promise<void> {
    return this.#storing.run(() => this.#write(incarnation));
  }

  /** Resolves when no write is in progress. */
  settled(): Promise<void> {
    return this.#storing.idle();
  }

  async #write(incarnation: number): Promise<void> {
    const path = `${this.#folder}/incarnation`;
    const slot = 1 - this.#slot;
    const isNew = !this.#isThere;
    const handle = await this.#files.open(path, isNew ? 'create' : 'write');
    this.#isThere = true;
    try {
      await this.#fill(handle);
      await handle.write([encodeSlot(incarnation)], slot * slotBytes);
      await handle.dataSync();
    } finally {
      await handle.close();
    }
    // When storing the first incarnation, sync the folder too, even if the file already existed. An earlier, failed
    // write might have created the file without syncing its directory entry.
    if (this.#newest === 0) await this.#files.syncFolder(this.#folder);
    this.#slot = slot;
    this.#newest = incarnation;
  }

  /** Extends a new or unfinished file to its fixed size. */
  async #fill(handle: FileHandle): Promise<void> {
    const size = await handle.size();
    if (size < slots * slotBytes) await handle.write([new Uint8Array(slots * slotBytes - size)], size);
  }
}

export function encodeSlot(incarnation: number): Uint8Array {
  const text = `taskd name server\nincarnation ${incarnation}\n`;
  const bytes = new Uint8Array(slotBytes);
  bytes.set(Buffer.from(`${text}check ${crc32Hex(text)}\n`));
  return bytes;
}

/** Returns the incarnation, or undefined if the slot is damaged. Never throws. */
export function decodeSlot(bytes: Uint8Array): number | undefined {
  const end = bytes.indexOf(0);
  const match = pattern.exec(Buffer.from(end < 0 ? bytes : bytes.subarray(0, end)).toString('latin1'));
  if (match === null || crc32Hex(match[1]!) !== match[3]) return undefined;
  const incarnation = Number(match[2]);
  return Number.isSafeInteger(incarnation) ? incarnation : undefined;
}
