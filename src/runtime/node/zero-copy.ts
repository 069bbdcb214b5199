import { randomBytes } from 'node:crypto';
import { constants, type FileHandle, open } from 'node:fs/promises';
import { dirname } from 'node:path';
import type { Logger } from '../../base/logger.js';
import { FileRegion } from '../file-region.js';
import type { Connection } from '../net.js';
import { KernelCalls } from './kernel-calls.js';
import { NodeFileHandle } from './node-files.js';
import { NodeNet } from './node-net.js';

const testedFrom = 4_099;
const testedBytesMax = 512 * 1024 + 7;
const testMsMax = 2_000;
/** Linux creates a file without a name. So a crash leaves nothing behind. */
const O_TMPFILE = 0o20_000_000 | constants.O_DIRECTORY;

/**
 * Loads the native bindings for `sendfile`, and tests them by sending a part of a file over a loopback connection.
 * Rejects with the reason if `sendfile` doesn't work on the file system of `folder`, which need not exist yet.
 */
export async function tryZeroCopy(logger: Logger, folder: string): Promise<KernelCalls> {
  const kernel = await KernelCalls.load();
  const net = new NodeNet(logger);
  net.useKernel(kernel);
  const unnamed = await unnamedFile(folder).catch(() => undefined);
  // Some file systems have no unnamed files. The Node.js executable always exists, but has only a few pages if Node.js
  // is built as a shared library, as in Debian and conda.
  const file = unnamed ?? (await open(process.execPath, 'r'));
  try {
    const { buffer, bytesRead: testedBytes } = await file.read(Buffer.alloc(testedBytesMax), { position: testedFrom });
    const part = buffer.subarray(0, testedBytes);
    if (kernel.residentBytes(file.fd, testedFrom, testedBytes) !== testedBytes) {
      throw new Error(
        `the file system of ${unnamed ? folder : process.execPath} cannot tell which parts of a file are in memory`,
      );
    }
    const before = Buffer.from('before');
    const after = Buffer.from('after');
    const region = new FileRegion(new NodeFileHandle(folder, file.fd), testedFrom, testedBytes, () => {});
    const received = await throughLoopback(net, (connection) => connection.write([before, region, after]));
    if (!received.equals(Buffer.concat([before, part, after]))) throw new Error('a file did not arrive unchanged');
    if (net.regions.zeroCopyBytes === 0) throw new Error('the file was sent without sendfile');
    return kernel;
  } finally {
    await file.close();
  }
}

/** Creates the test's file in `folder`, or in its nearest parent that exists. */
async function unnamedFile(folder: string): Promise<FileHandle> {
  let file: FileHandle;
  try {
    file = await open(folder, O_TMPFILE | constants.O_RDWR, 0o600);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT' || folder === dirname(folder)) throw error;
    return unnamedFile(dirname(folder));
  }
  const size = testedFrom + testedBytesMax;
  try {
    // A full disk still has room for a sparse file.
    await file.writeFile(randomBytes(size)).catch(() => file.truncate(size));
    return file;
  } catch (error) {
    await file.close();
    throw error;
  }
}

/** Opens a loopback connection, lets `write` send on one end, and returns all bytes that arrive at the other end. */
async function throughLoopback(net: NodeNet, write: (connection: Connection) => void): Promise<Buffer> {
  const listener = await net.listen({ host: '127.0.0.1', port: 0 }, (accepted) => {
    accepted.start({ data() {}, end() {}, drained() {}, closed() {} });
    write(accepted);
    accepted.end();
  });
  try {
    const connection = await net.dial(listener.address, testMsMax);
    return await new Promise((resolve, reject) => {
      const chunks: Uint8Array[] = [];
      const timeout = setTimeout(() => {
        connection.reset();
        reject(new Error(`a file did not arrive within ${testMsMax} ms`));
      }, testMsMax);
      connection.start({
        data: (chunk) => void chunks.push(chunk.slice()),
        end: () => connection.end(),
        drained() {},
        closed(error) {
          clearTimeout(timeout);
          if (error === undefined) resolve(Buffer.concat(chunks));
          else reject(error);
        },
      });
    });
  } finally {
    await listener.close();
  }
}
