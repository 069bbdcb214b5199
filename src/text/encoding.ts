/** Decodes a file by its byte-order mark. A file without one is UTF-8: a guess could garble the text. */
import { getBOMEncoding, TextDecoder } from '@exodus/bytes/encoding-lite.js';

export function encodingOf(bytes: Uint8Array): 'utf-8' | 'utf-16le' | 'utf-16be' {
  return getBOMEncoding(bytes) ?? 'utf-8';
}

/** Returns the text without its mark, or undefined if the bytes are invalid or the text contains NUL. */
export function decodedText(bytes: Uint8Array): string | undefined {
  try {
    const text = new TextDecoder(encodingOf(bytes), { fatal: true }).decode(bytes);
    return text.includes('\0') ? undefined : text;
  } catch {
    return undefined;
  }
}
