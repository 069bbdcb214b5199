/** Reads certificates and keys from PEM files, tolerating the encodings and line endings of different editors. */
import { X509Certificate } from 'node:crypto';
import { open } from 'node:fs/promises';

/** Maximum file size. For comparison, a system's entire CA bundle is about 250 kB. */
const bytesMax = 4 * 1024 * 1024;
const block = /-----BEGIN ([A-Z0-9 ]+)-----([\s\S]*?)-----END \1-----/g;

export interface PemFile {
  /** In file order. */
  readonly certificates: readonly X509Certificate[];
  /** The first private key, in PEM. It may be encrypted. */
  readonly key: string | undefined;
}

/** Reads a PEM file. Errors give the path, the cause and a remedy, but never any of the file's content. */
export async function readPem(path: string): Promise<PemFile> {
  const text = decode(await read(path), path);
  const certificates: X509Certificate[] = [];
  let key: string | undefined;
  let blocks = 0;
  for (const [, label = '', body = ''] of text.matchAll(block)) {
    blocks++;
    if (label.endsWith('PRIVATE KEY')) key ??= pem(label, body);
    else if (label.endsWith('CERTIFICATE')) certificates.push(certificate(pem(label, body), certificates.length, path));
  }
  if ((text.match(/-----BEGIN /g) ?? []).length > blocks) {
    throw new Error(`${path} is incomplete: a block has no "-----END" line; copy the whole file again`);
  }
  return { certificates, key };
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

function decode(bytes: Buffer, path: string): string {
  if (bytes.length === 0) throw new Error(`${path} is empty: copy the file again`);
  const [first, second] = bytes;
  // Detect UTF-16, which PowerShell writes. Look for a byte-order mark, or for the zero byte of an ASCII character.
  if (first === 0xff || second === 0) return new TextDecoder('utf-16le').decode(bytes);
  if (first === 0xfe || first === 0) return new TextDecoder('utf-16be').decode(bytes);
  const text = bytes.toString('utf8');
  if (text.includes('-----BEGIN ')) return text;
  if (first !== 0x30) {
    throw new Error(`${path} has no line with "-----BEGIN": it must be a certificate or key in PEM format`);
  }
  const openssl = (command: string): string => `"openssl ${command} -in ${path} -out NEW.pem"`;
  const how = isCertificate(bytes)
    ? openssl('x509 -inform der')
    : `${openssl('pkcs12 -nodes')} for .p12 and .pfx, or ${openssl('pkey -inform der')} for a key`;
  throw new Error(`${path} has a binary format (DER), not PEM: convert it with ${how}`);
}

function isCertificate(bytes: Buffer): boolean {
  try {
    return new X509Certificate(bytes).raw.length > 0;
  } catch {
    return false;
  }
}

/**
 * Rebuilds a PEM block with the 64-character lines that OpenSSL expects. `body` may be one long line, or contain
 * literal `\n` escapes from an environment variable.
 */
function pem(label: string, body: string): string {
  // An encrypted key in the legacy format has header lines, which the code below would garble. Callers reject encrypted
  // keys, so they don't need the content. Return an empty block whose label says that the key is encrypted.
  if (body.includes('ENCRYPTED')) return `-----BEGIN ENCRYPTED PRIVATE KEY-----\n-----END ENCRYPTED PRIVATE KEY-----\n`;
  const lines = body
    .replace(/\\[rn]/g, '')
    .replace(/[^A-Za-z0-9+/=]/g, '')
    .match(/.{1,64}/g);
  return [`-----BEGIN ${label}-----`, ...(lines ?? []), `-----END ${label}-----`, ''].join('\n');
}

function certificate(text: string, index: number, path: string): X509Certificate {
  try {
    return new X509Certificate(text);
  } catch {
    throw new Error(`certificate ${index + 1} in ${path} is damaged: copy the whole file again`);
  }
}
