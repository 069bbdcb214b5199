/**
 * The subfolder `security` of the data folder. It holds the certificates and keys that a server needs to accept
 * connections from other hosts. Only the user who runs taskd can read the folder.
 *
 * The first server creates the cluster and its certificate authority. All other servers *join* that cluster. A *keeper*
 * is a server with the cluster's private keys: the first server, or a replicated broker. Other servers are *members*.
 *
 * | file            | content                                                                                   |
 * | --------------- | ----------------------------------------------------------------------------------------- |
 * | `server.pem`    | this server's certificate, the authority's certificate, the server's private key          |
 * | `token-key.pem` | the key that signs tokens; at a member, the public key that checks them                   |
 * | `authority.pem` | certificate and private key of the authority; only at a keeper                            |
 * | `tokens.json`   | the issued tokens without their secrets; only at a keeper                                 |
 * | `revoked`       | ids of revoked tokens; only at a member                                                   |
 * | `admin`         | connection string for administrators on this machine, read by `taskctl`                   |
 * | `join`          | connection string for the other replicated brokers; only if no tokens are printed         |
 * | `other-brokers` | the other addresses in `--brokers`, for stray-broker.ts                                   |
 *
 * Beside each file that taskd has written, `NAME.crc` has its CRC-32. It only serves to correct a single flipped bit. A
 * checksum that doesn't fit in another way is ignored, so a file can be replaced or removed by hand.
 */

import { chmod, mkdir, open, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { type Bit, flippedBit } from '../../base/bit-flip.js';
import { crc32 } from '../../base/crc32.js';
import { ErrorCode, isTaskdError, TaskdError } from '../../base/errors.js';
import { loggedText } from '../../base/logged-error.js';
import type { Logger } from '../../base/logger.js';
import type { TlsIdentity } from '../../runtime/net.js';
import { retryWhileBusy } from '../../runtime/node/busy-files.js';
import { syncFolder } from '../../runtime/node/shared-folders.js';

export type SecretName =
  'server.pem' | 'token-key.pem' | 'authority.pem' | 'tokens.json' | 'admin' | 'join' | 'revoked' | 'other-brokers';

const checksumSuffix = '.crc';

/** Returns the flipped bit of a file, if it differs in only one from the content for which `checksum` was written. */
function flipInSecret(bytes: Uint8Array, checksum: Uint8Array | undefined): Bit | undefined {
  if (checksum?.length !== 4) return undefined;
  const bit = flippedBit(Buffer.concat([bytes, checksum]), bytes.length, 0, bytes.length);
  return bit !== undefined && bit.position < bytes.length ? bit : undefined;
}

export class SecurityFolder {
  readonly dataFolder: string;
  readonly #path: string;

  /**
   * `name` is the subfolder's name. The folder given by `--keys` can be anywhere: for `--keys /a/b`, pass `/a` as
   * `dataFolder` and `b` as `name`.
   */
  constructor(dataFolder: string, name = 'security') {
    this.dataFolder = dataFolder;
    this.#path = join(dataFolder, name);
  }

  /** Undefined if there is no such file. */
  async read(name: SecretName): Promise<string | undefined> {
    try {
      const bytes = await readFile(join(this.#path, name));
      const checksum = await readFile(join(this.#path, name + checksumSuffix)).catch(() => undefined);
      const bit = flipInSecret(bytes, checksum);
      if (bit !== undefined) bytes[bit.position]! ^= bit.mask;
      return bytes.toString();
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
      throw error;
    }
  }

  /**
   * Creates the folder with these files. It is built under a temporary name and then renamed, so that after a crash it
   * is complete or missing.
   */
  async create(files: Readonly<Partial<Record<SecretName, string>>>): Promise<void> {
    const fresh = `${this.#path}.new`;
    await mkdir(this.dataFolder, { recursive: true, mode: 0o700 });
    await rm(fresh, { recursive: true, force: true });
    await writing(this.#path, async () => {
      await mkdir(fresh, { mode: 0o700 });
      for (const [name, text] of Object.entries(files)) await replace(fresh, name, text);
      await retryWhileBusy(() => rename(fresh, this.#path));
      await syncFolder(this.dataFolder);
    });
  }

  /** Creates the folder, empty, unless it exists. */
  async ensure(): Promise<void> {
    await mkdir(this.dataFolder, { recursive: true, mode: 0o700 });
    await mkdir(this.#path, { recursive: true, mode: 0o700 });
  }

  /**
   * Replaces one file atomically: after a crash, the file has either the old or the new content. Skips the write if the
   * content is unchanged. Rejects with STORAGE_FULL or STORAGE_FAILED.
   */
  write(name: SecretName, text: string): Promise<void> {
    return writing(join(this.#path, name), async () => {
      // Sync even if the content is unchanged: an earlier write may have failed between its rename and its sync.
      if (text === (await this.read(name).catch(() => undefined))) await syncFolder(this.#path);
      else await replace(this.#path, name, text);
    });
  }

  /**
   * Removes the file if it exists. Ignores the error ENOTDIR, which means that the data folder's path is invalid. A
   * later startup step reports that problem.
   */
  async remove(name: SecretName): Promise<void> {
    try {
      await rm(join(this.#path, name), { force: true });
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOTDIR') throw error;
    }
  }
}

/**
 * Joins a certificate and its key into one PEM file, so that they are always replaced together. The file needn't be
 * split again: a certificate parser skips the key, and a key parser skips the certificate.
 */
export function textOfIdentity({ certificate, key }: TlsIdentity): string {
  return `${certificate.trimEnd()}\n${key}`;
}

export function identityIn(text: string): TlsIdentity {
  return { certificate: text, key: text };
}

/** Awaits a write whose failure is not fatal. If the write fails, logs a warning that names the file. */
export async function optionalWrite(logger: Logger, write: Promise<void>): Promise<void> {
  try {
    await write;
  } catch (error) {
    if (!isTaskdError(error, ErrorCode.STORAGE_FULL, ErrorCode.STORAGE_FAILED)) throw error;
    logger.warn(
      { reason: loggedText(error) },
      'a file in the "security" folder is not up to date: the server continues',
    );
  }
}

/** Runs `work`, which builds `path` under the name `path.new`. If it fails, removes `path.new`. */
async function writing(path: string, work: () => Promise<void>): Promise<void> {
  try {
    await work();
  } catch (cause) {
    await rm(`${path}.new`, { recursive: true, force: true }).catch(() => {});
    const { code = String(cause) } = cause as NodeJS.ErrnoException;
    const isFull = code === 'ENOSPC' || code === 'EDQUOT';
    const remedy = isFull ? 'the disk is full, so free some space' : 'check the disk and the permissions';
    const text = `${path} cannot be written (${code}): ${remedy}`;
    throw new TaskdError(isFull ? ErrorCode.STORAGE_FULL : ErrorCode.STORAGE_FAILED, text, { cause });
  }
}

async function replace(folder: string, name: string, text: string): Promise<void> {
  const path = join(folder, name);
  const file = await open(`${path}.new`, 'w', 0o600);
  try {
    await file.writeFile(text);
    await file.sync();
  } finally {
    await file.close();
  }
  // Reset the mode, because a temporary file left by a crash may have different permissions.
  await chmod(`${path}.new`, 0o600);
  // The old checksum must not undo a change of one bit.
  await rm(path + checksumSuffix, { force: true });
  await retryWhileBusy(() => rename(`${path}.new`, path));
  const checksum = Buffer.alloc(4);
  checksum.writeUInt32BE(crc32(Buffer.from(text)));
  // The file is usable without it.
  await writeFile(path + checksumSuffix, checksum, { mode: 0o600 }).catch(() => {});
  await syncFolder(folder);
}
