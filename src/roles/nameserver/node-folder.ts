/**
 * The data folder of a name server. It contains only the server's incarnation (see `incarnation-file.ts`) and the
 * overrides that operators have set. After a restart, the name server gets everything else from clients and from other
 * name servers.
 *
 * Format of the file `overrides`: the CRC-32 of all following bytes (u32), the magic number "TKO1" (u32), and the
 * protobuf message `Overrides`. Each change replaces the whole file.
 *
 * If either file is damaged, it is renamed to `NAME.damaged`, and the name server starts without it. This is safe
 * because the other name servers have the overrides too. They also report this server's previous incarnation, so that
 * this server can choose a higher one.
 *
 * If the folder exists, a name server starts even on a full disk.
 */
import { readU32, writeU32 } from '../../base/bytes.js';
import { crc32 } from '../../base/crc32.js';
import { ErrorCode, isTaskdError, Retry, TaskdError } from '../../base/errors.js';
import type { Logger } from '../../base/logger.js';
import { settingName } from '../../base/setting-names.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { FileError, type Files, type FolderLock } from '../../runtime/files.js';
import type { Runtime } from '../../runtime/runtime.js';
import { readFile, replaceFile, syncParents } from '../../runtime/whole-file.js';
import { IncarnationFile } from './incarnation-file.js';
import { overrideFrom, overrideMessage } from './override-message.js';
import type { Override } from './overrides.js';

/** Size limit of the `overrides` file: twice the largest possible set of overrides. */
const overridesBytesMax = 32 * 1024 * 1024;
const overridesMagic = 0x544b_4f31;
const overridesHeadBytes = 8;
const fullRetryMs = 5_000;

export class NodeFolder {
  /** The overrides that were in the file when the folder was opened. Empty if the file was damaged. */
  readonly overrides: readonly Override[];
  readonly #files: Files;
  readonly #path: string;
  readonly #lock: FolderLock;
  readonly #incarnation: IncarnationFile;
  #written: Promise<void> = Promise.resolve();

  private constructor(
    files: Files,
    path: string,
    lock: FolderLock,
    incarnation: IncarnationFile,
    overrides: readonly Override[],
  ) {
    this.#files = files;
    this.#path = path;
    this.#lock = lock;
    this.#incarnation = incarnation;
    this.overrides = overrides;
  }

  /**
   * Creates the folder if it doesn't exist, locks it and reads it. Rejects with:
   * - CONFLICT if another name server uses the folder
   * - STORAGE_FULL if the disk is too full to create the folder
   * - STORAGE_FAILED if the folder can't be read or written
   */
  static async open({ files, logger }: Runtime, path: string): Promise<NodeFolder> {
    let lock: FolderLock | undefined;
    try {
      await files.makeFolder(path);
      lock = await files.lock(path);
      await syncParents(files, path);
      const incarnation = await openIncarnation(files, logger, path);
      const folder = new NodeFolder(files, path, lock, incarnation, await readOverrides(files, logger, path));
      // Write the stored incarnation again, to test that the folder is writable. If it isn't, startup fails. The
      // exception is a full disk, which is ignored here.
      await folder.storeIncarnation(incarnation.newest).catch((error: unknown) => {
        if (!isTaskdError(error, ErrorCode.STORAGE_FULL)) throw error;
      });
      return folder;
    } catch (error) {
      await lock?.release();
      throw explain(error, path);
    }
  }

  /** The last stored incarnation, or 0. */
  get incarnation(): number {
    return this.#incarnation.newest;
  }

  /** Resolves when the incarnation is durable. Rejects with STORAGE_FULL or STORAGE_FAILED. */
  storeIncarnation(incarnation: number): Promise<void> {
    return this.#incarnation.store(incarnation).catch((error) => {
      throw explain(error, this.#path);
    });
  }

  /**
   * Replaces the stored overrides. Resolves when the new overrides are durable. Rejects with STORAGE_FULL or
   * STORAGE_FAILED. After a rejection, the file contains either the old overrides or the new ones. Wait for each call
   * to settle before the next one.
   */
  storeOverrides(overrides: readonly Override[]): Promise<void> {
    const written = replaceFile(this.#files, `${this.#path}/overrides`, encodeOverrides(overrides)).catch((error) => {
      throw explain(error, this.#path);
    });
    this.#written = written.catch(() => {});
    return written;
  }

  /** Waits for writes in progress, and then unlocks the folder. */
  async release(): Promise<void> {
    await Promise.all([this.#incarnation.settled(), this.#written]);
    await this.#lock.release();
  }
}

async function openIncarnation(files: Files, logger: Logger, folder: string): Promise<IncarnationFile> {
  const found = await IncarnationFile.open(files, folder);
  if (found !== undefined) return found;
  await setAside(files, logger, `${folder}/incarnation`);
  return (await IncarnationFile.open(files, folder))!;
}

async function readOverrides(files: Files, logger: Logger, folder: string): Promise<Override[]> {
  const path = `${folder}/overrides`;
  const bytes = await readFile(files, path, overridesBytesMax);
  const overrides = bytes === undefined ? [] : decodeOverrides(bytes);
  if (overrides === undefined) await setAside(files, logger, path);
  return overrides ?? [];
}

async function setAside(files: Files, logger: Logger, path: string): Promise<void> {
  await files.rename(path, `${path}.damaged`);
  logger.error({ path: `${path}.damaged` }, 'a damaged file was renamed: the other name servers have its content');
}

export function encodeOverrides(overrides: readonly Override[]): Uint8Array {
  const message = taskd.Overrides.encode({ overrides: overrides.map(overrideMessage) }).finish();
  const bytes = new Uint8Array(overridesHeadBytes + message.length);
  bytes.set(message, overridesHeadBytes);
  writeU32(bytes, 4, overridesMagic);
  writeU32(bytes, 0, crc32(bytes.subarray(4)));
  return bytes;
}

/** Returns the overrides in the file, or undefined if the file is damaged. Never throws. */
export function decodeOverrides(bytes: Uint8Array): Override[] | undefined {
  if (bytes.length < overridesHeadBytes || readU32(bytes, 4) !== overridesMagic) return undefined;
  if (readU32(bytes, 0) !== crc32(bytes.subarray(4))) return undefined;
  try {
    const { overrides } = taskd.Overrides.decode(bytes.subarray(overridesHeadBytes));
    return overrides.map(overrideFrom).filter((each) => each !== undefined);
  } catch {
    return undefined;
  }
}

/** Converts a `FileError` into a `TaskdError` that tells the operator what to do. Returns other errors unchanged. */
function explain(error: unknown, path: string): unknown {
  if (!(error instanceof FileError)) return error;
  if (error.code === 'LOCKED') {
    const what = `${path} is in use by another name server`;
    return new TaskdError(
      ErrorCode.CONFLICT,
      `${what}; give each one a folder of its own with ${settingName('--data')}`,
      {
        cause: error,
      },
    );
  }
  if (error.code === 'ENOSPC') {
    const what = `the disk is full, and a name server can't write in ${path}`;
    return new TaskdError(
      ErrorCode.STORAGE_FULL,
      `${what}; free some space, or choose another folder with ${settingName('--data')}`,
      {
        retry: Retry.AFTER,
        retryAfterMs: fullRetryMs,
        cause: error,
      },
    );
  }
  if (error.code === 'NO_LOCKS') {
    const text = `${path} can't be locked; choose a folder on a local disk with ${settingName('--data')}`;
    return new TaskdError(ErrorCode.STORAGE_FAILED, text, { cause: error });
  }
  const isForbidden = error.code === 'EACCES' || error.code === 'EROFS';
  return new TaskdError(
    ErrorCode.STORAGE_FAILED,
    `a name server keeps its state in ${path}, which can't be used (${error.code}): ` +
      `${isForbidden ? 'give this user write permission' : 'repair it'}, or choose another folder with ${settingName('--data')}`,
    { cause: error },
  );
}
