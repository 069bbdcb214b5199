/** Spells bytes in the four characters that JSON ignores. Each character is a digit of two bits, the highest first. */

const digits = Buffer.from(' \t\n\r');
const digitsOf = (byte: number): number[] => [6, 4, 2, 0].map((shift) => digits[(byte >> shift) & 3]!);
/** The four characters for each byte, as one little-endian number. */
const spellings = Int32Array.from({ length: 256 }, (_, byte) => Buffer.from(digitsOf(byte)).readInt32LE());
/** The digit of each character. Any other character makes its byte negative. */
const digitValues = Int32Array.from({ length: 256 }, (_, code) => digits.indexOf(code));

/** Writes four characters for each byte into `target`, from `start` on. Returns `target`. */
export function spelled(bytes: Uint8Array, target: Buffer = Buffer.alloc(4 * bytes.length), start = 0): Buffer {
  const view = new DataView(target.buffer, target.byteOffset + start);
  for (let i = 0; i < bytes.length; i++) view.setInt32(4 * i, spellings[bytes[i]!]!, true);
  return target;
}

/** Reads `size` bytes from `start` on. Returns undefined if the text there is too short, or has other characters. */
export function unspelled(text: Uint8Array, start: number, size: number): Buffer | undefined {
  if (start + 4 * size > text.length) return undefined;
  const bytes = Buffer.allocUnsafe(size);
  for (let i = 0, at = start; i < size; i++, at += 4) {
    const high = (digitValues[text[at]!]! << 6) | (digitValues[text[at + 1]!]! << 4);
    const byte = high | (digitValues[text[at + 2]!]! << 2) | digitValues[text[at + 3]!]!;
    if (byte < 0) return undefined;
    bytes[i] = byte;
  }
  return bytes;
}
