/** Reads certificates and keys from PEM files. */
import { X509Certificate } from 'node:crypto';
import { open } from 'node:fs/promises';

/** Maximum file size. For comparison, a system's entire CA bundle is about 250 kB. */
const bytesMax = 4 * 1024 * 1024;

export interface PemFile {
  /** In file order. */
  readonly certificates: readonly X509Certificate[];
  /** The first private key, in PEM. It may be encrypted. */
  readonly key: string | undefined;
}

/** Reads a PEM file. Errors give the path, the cause and a remedy, but never any of the file's content. */
export async function readPem(path: string): Promise<PemFile> {
  const blocks = pemBlocks(await read(path));
  if (blocks.length === 0) {
    throw new Error(`${path} has no line with "-----BEGIN": give a file in PEM format, or convert it with openssl`);
  }
  return {
    certificates: blocks
      .filter((block) => /^-----BEGIN [\w ]*CERTIFICATE-/.test(block))
      .map((block, index) => certificate(block, index, path)),
    key: blocks.find((block) => /^-----BEGIN [\w ]*PRIVATE KEY-/.test(block)),
  };
}

/**
 * Splits a file before each `-----BEGIN`, without indents and comments. PEM is ASCII, so dropping all other bytes reads UTF-8
 * and UTF-16 alike. The client library uses this, and may not import the package behind `text/encoding.ts`.
 */
export function pemBlocks(bytes: Buffer): string[] {
  const text = bytes
    .toString('latin1')
    .replace(/[^\t-~]/g, '')
    .replace(/\r\n?/g, '\n')
    .replace(/^[ \t]*(#.*\n?)?/gm, '');
  return text.split(/(?=-----BEGIN )/).filter((part) => part.startsWith('-----BEGIN '));
}

async function read(path: string): Promise<Buffer> {
  try {
    const file = await open(path, 'r');
    try {
      if ((await file.stat()).size <= bytesMax) return await file.readFile();
    } finally {
      await file.close();
    }
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'ENOENT') throw new Error(`there is no file ${path}: give the full path`);
    if (code === 'EISDIR') throw new Error(`${path} is a folder: give the path of a file`);
    if (code !== 'EACCES' && code !== 'EPERM') throw new Error(`${path} can't be read (${code}): check the disk`);
    throw new Error(`the current user may not read ${path}: check the file and folder permissions`);
  }
  throw new Error(`${path} has over ${bytesMax} bytes, too large for a certificate or key: check the path`);
}

function certificate(text: string, index: number, path: string): X509Certificate {
  try {
    return new X509Certificate(text);
  } catch (error) {
    const { message } = error as Error;
    throw new Error(`certificate ${index + 1} in ${path} is damaged (${message}): copy the whole file again`);
  }
}
