/** Reads text files, accepting the encodings and line endings of common editors. */
import { isUtf8 } from 'node:buffer';
import { closeSync, fstatSync, openSync, readSync } from 'node:fs';
import { decodedText, encodingOf } from './encoding.js';
import { InputError } from './input-error.js';

const utf8Mark = Buffer.from('\ufeff');

/** Returns the text of a file, or of standard input if `path` is `-`. */
export function readTextFile(path: string, bytesMax: number): string {
  return decodeText(readFileBytes(path, bytesMax), inputName(path));
}

/** Like `readTextFile`, without decoding. */
export function readFileBytes(path: string, bytesMax: number): Buffer {
  const bytes = readUnlessLarger(path, bytesMax);
  if (bytes === undefined) throw new InputError(`${inputName(path)} is too large: the limit is ${bytesMax} bytes`);
  return bytes;
}

/** Like `readFileBytes`, but returns undefined if the file is too large. */
export function readUnlessLarger(path: string, bytesMax: number): Buffer | undefined {
  let descriptor = 0;
  try {
    if (path !== '-') descriptor = openSync(path, 'r');
    return readUpTo(descriptor, bytesMax);
  } catch (error) {
    const { code } = error as { code?: string };
    if (code === 'EISDIR') throw new InputError(`${inputName(path)} is a folder: give the path of a file`);
    throw new InputError(`${inputName(path)} cannot be read (${code}): check that it exists and is readable`);
  } finally {
    if (descriptor !== 0) closeSync(descriptor);
  }
}

/** What messages call the file at `path`. */
export function inputName(path: string): string {
  return path === '-' ? 'standard input' : path;
}

/** Returns undefined as soon as there are more than `bytesMax` bytes. A pipe has no size, and may never end. */
function readUpTo(descriptor: number, bytesMax: number): Buffer | undefined {
  const stats = fstatSync(descriptor);
  if (stats.isFile() && stats.size > bytesMax) return undefined;
  let bytes = Buffer.allocUnsafe(stats.size + 4_096);
  for (let length = 0; length <= bytesMax;) {
    if (length === bytes.length) bytes = Buffer.concat([bytes], Math.min(2 * length, bytesMax + 1));
    const count = readSync(descriptor, bytes, length, bytes.length - length, null);
    if (count === 0) return bytes.subarray(0, length);
    length += count;
  }
  return undefined;
}

/** Decodes UTF-8, or UTF-16 with a byte-order mark, as PowerShell writes it. All line breaks become `\n`. */
export function decodeText(bytes: Uint8Array, name: string): string {
  const text = decodedText(bytes);
  if (text !== undefined) return text.replace(/\r\n?/g, '\n');
  if (encodingOf(bytes) !== 'utf-8' || bytes.includes(0)) throw notText(name);
  throw new InputError(`${name}, line ${firstInvalidLine(bytes)} is not UTF-8: save the file as UTF-8`);
}

export function notText(name: string): InputError {
  return new InputError(
    `${name} is not text in UTF-8, or in UTF-16 with a byte-order mark: unpack it, or save it as UTF-8 text`,
  );
}

function firstInvalidLine(bytes: Uint8Array): number {
  for (let line = 1, from = 0; ; line++) {
    const to = bytes.indexOf(0x0a, from);
    if (to === -1 || !isUtf8(bytes.subarray(from, to))) return line;
    from = to + 1;
  }
}

/** Removes a stream's byte-order mark. If the mark says UTF-16, converts the stream to UTF-8. Other bytes are kept. */
export async function* withoutByteOrderMark(
  chunks: AsyncIterable<Uint8Array>,
  name: string,
): AsyncGenerator<Uint8Array> {
  /** The first bytes, until there are enough for a mark, or a whole line. */
  let head: Buffer | undefined = Buffer.alloc(0);
  let decode: ReturnType<typeof streamDecoder> | undefined;
  for await (let chunk of chunks) {
    if (head !== undefined) {
      head = Buffer.concat([head, chunk]);
      const encoding = encodingOf(head);
      if (encoding !== 'utf-8') decode = streamDecoder(encoding, name);
      else if (head.length < utf8Mark.length && !head.includes(0x0a)) continue;
      chunk = utf8Mark.equals(head.subarray(0, utf8Mark.length)) ? head.subarray(utf8Mark.length) : head;
      head = undefined;
    }
    yield decode === undefined ? chunk : Buffer.from(decode(chunk, true));
  }
  if (head !== undefined) yield head;
  // Throws if the stream ends inside a character.
  decode?.(new Uint8Array(0), false);
}

/** Returns a function that decodes the next piece of a text. It removes the byte-order mark. */
function streamDecoder(encoding: string, name: string): (bytes: Uint8Array, hasMore: boolean) => string {
  const decoder = new TextDecoder(encoding, { fatal: true });
  return (bytes, stream) => {
    try {
      return decoder.decode(bytes, { stream });
    } catch {
      throw notText(name);
    }
  };
}
