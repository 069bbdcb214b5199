/**
 * Locks a folder with two listening Unix sockets. When the process dies, its sockets stop answering, so the lock ends.
 * At most one stale file is left behind.
 *
 * The first socket has a name in Linux's abstract namespace, made from the folder's device and inode. Only one process
 * can listen on this name, and no file is needed. But the name is visible only within one network namespace. So two
 * containers that share a volume don't see each other's socket.
 *
 * The second socket is therefore a file in the folder, `lock.<random>`. Every process on this machine that sees the
 * folder can connect to this file. If nothing listens on the file, its creator is dead, and the next process that locks
 * the folder removes the file. Removing it is safe because names are never reused: no live process can have created a
 * new lock file with the same name in the meantime.
 *
 * A new socket file looks stale until its creator starts listening, so another process could remove it. The creator
 * must notice that, or it would hold a lock that no other process can see. So it creates the file as
 * `lock.<random>.new`, starts listening, and then renames the file. If the file was removed, the rename fails, and so
 * does locking.
 *
 * A process checks for other lock files only after its own rename. So if two processes start at the same time, at least
 * one sees the other's file. It is possible that both fail, but not that both succeed.
 *
 * If the file system is read-only or doesn't support sockets, only the first socket is used. The lock doesn't exclude
 * other machines that share a network file system.
 */
import { randomBytes } from 'node:crypto';
import * as fs from 'node:fs';
import { createConnection, createServer, type Server } from 'node:net';
import { dirname } from 'node:path';
import { FileError, type FolderLock } from '../files.js';
import { unsupported } from './shared-folders.js';

const fileName = /^lock\.[0-9a-f]{16}(\.new)?$/;

/** True for the name of a lock file, even if its process is dead. */
export const isLockFile = (name: string): boolean => fileName.test(name);

/** Errors of `bind` and `rename` in a folder that can't hold a socket. */
const noSocketHere: ReadonlySet<string> = new Set(['EROFS', 'EACCES', 'EPERM', ...unsupported]);
/** Errors of `connect` when no process listens on the socket, or the folder can't hold a socket. */
const noListenerCodes: ReadonlySet<string> = new Set(['ECONNREFUSED', 'ENOENT', ...unsupported]);
/** Errors of `connect` when a process listens, but its backlog is full or it is closing the socket. */
const liveListenerCodes: ReadonlySet<string> = new Set(['EAGAIN', 'ECONNRESET']);

/**
 * Locks `folder`. Rejects with a `FileError` LOCKED if another process has locked it, or with an error of `node:fs`.
 */
export async function lockFolder(folder: string): Promise<FolderLock> {
  const opened = await fs.promises.open(folder, fs.constants.O_RDONLY | fs.constants.O_DIRECTORY);
  try {
    const { dev, ino } = await opened.stat({ bigint: true });
    const abstract = await listen(`\0taskd-${dev}-${ino}`).catch((error: NodeJS.ErrnoException) => {
      throw error.code === 'EADDRINUSE' ? new FileError('LOCKED', folder, error) : error;
    });
    try {
      const file = await LockFile.take(folder, `/proc/self/fd/${opened.fd}`);
      return {
        release: async () => {
          await file?.release();
          await close(abstract);
        },
      };
    } catch (error) {
      await close(abstract);
      throw error;
    }
  } finally {
    await opened.close();
  }
}

/**
 * The second socket, which is a file. Exported so that tests can make two locks compete for the file. With `lockFolder`
 * they can't, because the second call would already fail on the abstract socket.
 */
export class LockFile {
  readonly #path: string;
  readonly #server: Server;

  private constructor(path: string, server: Server) {
    this.#path = path;
    this.#server = server;
  }

  /**
   * Creates this process's lock file in `folder`. Resolves with undefined if the folder can't hold a socket. Rejects
   * with LOCKED if the socket of another process answers. `short` is a second, short path to the same folder. It is
   * needed because the path of a socket can't have more than 107 bytes.
   */
  static async take(folder: string, short: string): Promise<LockFile | undefined> {
    const name = `lock.${randomBytes(8).toString('hex')}`;
    const path = `${folder}/${name}`;
    const server = await listenAs(path, short, name).catch((error: NodeJS.ErrnoException) => {
      if (noSocketHere.has(error.code ?? '')) return undefined;
      throw error;
    });
    try {
      await expectNobody(folder, short, name);
    } catch (error) {
      if (server !== undefined) await close(server);
      await removeFile(path);
      throw error;
    }
    return server && new LockFile(path, server);
  }

  async release(): Promise<void> {
    await removeFile(this.#path);
    await close(this.#server);
  }
}

/** Listens under a temporary name, then renames the socket to `path`. */
async function listenAs(path: string, short: string, name: string): Promise<Server> {
  const server = await listen(`${short}/${name}.new`);
  try {
    await fs.promises.rename(`${path}.new`, path);
    return server;
  } catch (error) {
    await close(server);
    await removeFile(`${path}.new`);
    const isTaken = (error as NodeJS.ErrnoException).code === 'ENOENT';
    throw isTaken ? new FileError('LOCKED', dirname(path), error) : error;
  }
}

/** Rejects with LOCKED if another process's socket answers. Removes the files of sockets that don't answer. */
async function expectNobody(folder: string, short: string, own: string): Promise<void> {
  for (const name of await fs.promises.readdir(folder)) {
    if (!isLockFile(name) || name === own) continue;
    if (await isAnswered(`${short}/${name}`)) throw new FileError('LOCKED', folder);
    await removeFile(`${folder}/${name}`);
  }
}

/**
 * Returns true if a process listens on the socket. This works even if that process is paused by SIGSTOP, because the
 * kernel accepts the connection.
 */
function isAnswered(path: string): Promise<boolean> {
  return new Promise((resolve, reject) => {
    const socket = createConnection(path, () => {
      socket.destroy();
      resolve(true);
    });
    socket.once('error', (error: NodeJS.ErrnoException) => {
      const code = error.code ?? '';
      if (noListenerCodes.has(code)) resolve(false);
      else if (liveListenerCodes.has(code)) resolve(true);
      else reject(error);
    });
  });
}

async function removeFile(path: string): Promise<void> {
  // Ignore errors, because the next process that locks the folder removes leftover files.
  await fs.promises.unlink(path).catch(() => {});
}

function listen(path: string): Promise<Server> {
  const server = createServer((socket) => socket.destroy());
  return new Promise((resolve, reject) => {
    server.once('error', reject);
    server.listen(path, () => {
      server.unref();
      resolve(server);
    });
  });
}

function close(server: Server): Promise<void> {
  return new Promise((resolve) => {
    server.close(() => resolve());
  });
}
