import { BoundedMap } from '../base/bounded-map.js';
import { readU32, writeU32 } from '../base/bytes.js';
import { crc32 } from '../base/crc32.js';
import { invalid } from '../base/errors.js';
import { loggedText } from '../base/logged-error.js';
import { Mutex } from '../base/mutex.js';
import { taskd } from '../net/wire/generated/messages.js';
import type { Timer } from '../runtime/clock.js';
import type { Runtime } from '../runtime/runtime.js';
import { isFilePath, parentOf, readFile, replaceFile } from '../runtime/whole-file.js';
import { type Instance, instanceFrom, messageOf } from './instance.js';
import { targetKey, type WatchTarget } from './watch-target.js';

/** Minimum time between two writes. */
const writeMs = 5_000;
/** Maximum file size, enough for about 100,000 instances. If the lists exceed it, the write is skipped. */
const bytesMax = 64 * 1024 * 1024;
const magic = 0x544b_4431;
const headBytes = 8;
/** Maximum number of lists. Beyond this limit, the least recently updated list is evicted. */
export const cachedListsMax = 1_000;

/** Throws INVALID if `path` isn't the absolute path of a file. */
export function checkCachePath(path: string): void {
  if (typeof path === 'string' && isFilePath(path)) return;
  throw invalid(
    `the discovery cache is "${path}": give the absolute path of a file, such as /var/lib/shop/discovery-cache`,
  );
}

/**
 * Keeps the latest lists of instances in a file. A restarted process uses the lists from this file if no name server
 * answers. Each process needs its own file.
 *
 * Errors in reading or writing the file are logged, not thrown. A failed write is retried, unless the lists are too
 * large.
 */
export class CacheFile {
  /** Resolves when the file has been read, or when reading it has failed. */
  readonly loaded: Promise<void>;
  readonly #runtime: Runtime;
  readonly #path: string;
  readonly #lists = new CachedLists();
  #earlier: CachedLists | undefined;
  #isDirty = false;
  #hasFolder = false;
  #timer: Timer | undefined;
  #wroteMs = Number.NEGATIVE_INFINITY;
  readonly #writing = new Mutex();
  /** True if the last write failed. Further failures aren't logged until a write has succeeded. */
  #isFailing = false;
  #isClosed = false;

  constructor(runtime: Runtime, path: string) {
    this.#runtime = runtime;
    this.#path = path;
    this.loaded = this.#load();
  }

  find(target: WatchTarget): readonly Instance[] | undefined {
    return this.#lists.find(target);
  }

  /** The list that the previous process has left in the file, even if it has been replaced since. */
  async earlier(target: WatchTarget): Promise<readonly Instance[] | undefined> {
    await this.loaded;
    return this.#earlier?.find(target);
  }

  /** Stores a list that a name server has sent. The list is written to the file within about 5 s. */
  put(target: WatchTarget, instances: readonly Instance[]): void {
    this.#lists.put(target, instances);
    this.#scheduleWrite();
  }

  #scheduleWrite(): void {
    this.#isDirty = true;
    if (this.#timer !== undefined || this.#isClosed) return;
    const { clock } = this.#runtime;
    const waitMs = Math.max(0, this.#wroteMs + writeMs - clock.monotonicMs());
    this.#timer = clock.timer(waitMs, () => {
      this.#timer = undefined;
      this.#writeSoon();
    });
  }

  /** Resolves when all lists are on disk, or when writing them has failed. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#timer?.cancel();
    if (this.#isDirty) this.#writeSoon();
    await this.#writing.idle();
  }

  async #load(): Promise<void> {
    const { files, logger } = this.#runtime;
    const path = this.#path;
    try {
      const bytes = await readFile(files, path, bytesMax);
      if (bytes === undefined) return;
      const lists = CachedLists.decode(bytes);
      this.#earlier = lists;
      if (lists === undefined) logger.warn({ path }, 'the discovery cache is damaged: ignoring it');
      else this.#lists.addOlder(lists);
    } catch (error) {
      logger.warn({ path, reason: loggedText(error) }, 'the discovery cache cannot be read: ignoring it');
    }
  }

  #writeSoon(): void {
    void this.#writing.run(() => this.#write());
  }

  async #write(): Promise<void> {
    const { clock, files, logger } = this.#runtime;
    const path = this.#path;
    await this.loaded;
    this.#isDirty = false;
    this.#wroteMs = clock.monotonicMs();
    let isTooLarge = false;
    try {
      const bytes = this.#lists.encode();
      isTooLarge = bytes.length > bytesMax;
      if (isTooLarge) throw new Error(`it would have ${bytes.length} bytes, more than ${bytesMax}`);
      // Create the folder only once per process. The file might be in a server's data folder. If an operator moves that
      // folder away, a later write must not create it again.
      if (!this.#hasFolder) await files.makeFolder(parentOf(path));
      this.#hasFolder = true;
      await replaceFile(files, path, bytes);
      this.#isFailing = false;
    } catch (error) {
      if (!this.#isFailing)
        logger.warn({ path, reason: loggedText(error) }, 'the discovery cache could not be written');
      this.#isFailing = true;
      if (!isTooLarge) this.#scheduleWrite();
    }
  }
}

interface CachedList {
  readonly target: WatchTarget;
  readonly instances: readonly Instance[];
}

/**
 * Holds the instance lists of watched services and encodes them for the cache file. Does no I/O. The file layout is:
 * - u32: CRC-32 of all following bytes
 * - u32: the magic number "TKD1"
 * - one `CachedLists` protobuf message
 */
export class CachedLists {
  /** The lists, keyed by `targetKey`. They are ordered from the least to the most recently updated. */
  readonly #lists = new BoundedMap<string, CachedList>(cachedListsMax, 'drop oldest');

  find(target: WatchTarget): readonly Instance[] | undefined {
    return this.#lists.get(targetKey(target))?.instances;
  }

  put(target: WatchTarget, instances: readonly Instance[]): void {
    const key = targetKey(target);
    this.#lists.setNewest(key, { target, instances });
  }

  /**
   * Adds the lists that an earlier process has cached. If this object already has a list for the same target, it keeps
   * that list, which is newer.
   */
  addOlder(older: CachedLists): void {
    const newer = [...this.#lists.values()];
    this.#lists.clear();
    for (const { target, instances } of [...older.#lists.values(), ...newer]) this.put(target, instances);
  }

  encode(): Uint8Array {
    const lists = [...this.#lists.values()].map(({ target, instances }) => {
      return { ...target, instances: instances.map(messageOf) };
    });
    const message = taskd.CachedLists.encode({ lists }).finish();
    const bytes = new Uint8Array(headBytes + message.length);
    bytes.set(message, headBytes);
    writeU32(bytes, 4, magic);
    writeU32(bytes, 0, crc32(bytes.subarray(4)));
    return bytes;
  }

  /** Returns undefined if the bytes are damaged. Never throws. */
  static decode(bytes: Uint8Array): CachedLists | undefined {
    if (bytes.length < headBytes || readU32(bytes, 4) !== magic) return undefined;
    if (readU32(bytes, 0) !== crc32(bytes.subarray(4))) return undefined;
    try {
      const cached = new CachedLists();
      for (const { namespace, group, service, selector, instances } of taskd.CachedLists.decode(
        bytes.subarray(headBytes),
      ).lists) {
        const target = {
          namespace: namespace ?? '',
          group: group ?? '',
          service: service ?? '',
          selector: selector ?? '',
        };
        cached.put(target, (instances ?? []).map(instanceFrom));
      }
      return cached;
    } catch {
      return undefined;
    }
  }
}
