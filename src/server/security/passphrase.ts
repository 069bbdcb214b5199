/** Reads the passphrase that protects the keys in a backup. taskctl and the server take it from the same places. */

import { createReadStream } from 'node:fs';
import { buffer } from 'node:stream/consumers';
import { invalid } from '../../base/errors.js';
import type { Environment } from '../../runtime/process.js';
import { decodedText } from '../../text/encoding.js';

export const passphraseVariable = 'TASKD_BACKUP_PASSPHRASE';
export const passphraseFileVariable = 'TASKD_BACKUP_PASSPHRASE_FILE';

const fileBytesMax = 4_096;

/**
 * Returns the passphrase from the first of these that is set: `file`, the file variable, the variable. Rejects with
 * INVALID if that source is empty or unreadable.
 */
export async function givenPassphrase(environment: Environment, file?: string): Promise<string | undefined> {
  const path = file ?? environment[passphraseFileVariable];
  const source = file === undefined ? `the file of ${passphraseFileVariable}` : 'the file of --passphrase-file';
  if (path !== undefined) return canonicalPassphrase(await readText(path, source), source);
  const text = environment[passphraseVariable];
  return text === undefined ? undefined : canonicalPassphrase(text, passphraseVariable);
}

/** Removes what differs between editors and keyboards, so that a passphrase from a file can be typed elsewhere. */
export function canonicalPassphrase(text: string, source: string): string {
  const passphrase = text.replaceAll(/\r\n?/g, '\n').trim().normalize('NFKC');
  if (passphrase === '') throw invalid(`${source} is empty: it must have the passphrase`);
  if (passphrase.includes('\ufffd')) throw invalid(`${source} has bytes that are not UTF-8: convert it to UTF-8`);
  return passphrase;
}

/** The messages leave out the path, because it may be the passphrase itself, given by mistake. */
async function readText(path: string, source: string): Promise<string> {
  // A stream also reads pipes, such as /dev/stdin and the shell's <(command).
  const bytes = await buffer(createReadStream(path, { end: fileBytesMax })).catch(({ code }: NodeJS.ErrnoException) => {
    throw invalid(`${source} can't be read (${code}): give the path of a file that has the passphrase`);
  });
  if (bytes.length > fileBytesMax) throw invalid(`${source} has over ${fileBytesMax} bytes: is it the right file?`);
  const text = decodedText(bytes);
  if (text !== undefined) return text;
  throw invalid(`${source} is not text: save it as UTF-8, or create one with "openssl rand -base64 24"`);
}
