/**
 * The searchable text of a run, and the signatures that let a search skip many runs at once. Each group of `groupRuns`
 * runs has one signature. A signature is a Bloom filter: each trigram (three consecutive bytes) in the text of these
 * runs sets one bit. A search computes the bits of its search text in the same way. If a group's signature lacks any of
 * these bits, the search skips the group.
 *
 * Signatures start with 32,768 bits. To save space, a sparse signature is *folded*: its second half is ORed into the
 * first, and then dropped. A bit's index in a folded signature is its original index modulo the new length.
 */

import { historyPayloadBytesMax } from '../../../model/history-limits.js';
import { splitPayload } from '../../../model/values/trailer.js';
import type { Range } from '../../../net/wire/fields.js';
import type { Entry } from './entry.js';

/** Number of runs that share a signature. */
export const groupRuns = 64;
/** A signature covers this many bytes of each field, which is all that an entry keeps of a payload. */
export const signedBytesMax: number = historyPayloadBytesMax;
export const signatureBytesMax: number = 4_096;
const signatureBytesMin = 128;
/** Stop folding if another fold would leave more than this fraction of the bits set. */
const fillMax = 0.2;
/** Number of signature bits that each run sets for its id, in addition to its trigrams. Used for lookups by id. */
const idBits = 8;

const lineBreak = 0x0a;
const zero = 0x30;
const colon = 0x3a;
const scratch = Buffer.allocUnsafeSlow(6 * signedBytesMax);

/** Lookup table that converts ASCII letters to lower case. */
const small = Uint8Array.from({ length: 256 }, (_, byte) => (byte >= 0x41 && byte <= 0x5a ? byte + 32 : byte));

/**
 * Returns a run's searchable text in lower case: its id, job, processor, error, result and arguments, each up to
 * `signedBytesMax`. The returned buffer is only valid until the next call of `textOf` or `Signer.add`.
 */
export function textOf(entry: Entry): Buffer {
  const { value } = entry;
  let end = writeLine(writeId(entry), value, entry.job);
  end = writeLine(end, value, entry.processor);
  end = writeLine(end, value, entry.error);
  end = writeLine(end, value, bodyIn(value, entry.result));
  return scratch.subarray(0, writeLine(end, value, bodyIn(value, entry.arguments)));
}

function bodyIn(value: Uint8Array, { start, end }: Range): Range {
  return { start, end: start + splitPayload(value.subarray(start, end)).body.length };
}

/** Writes the first line of a run's text to `scratch`, and returns its length. */
function writeId({ shard, run }: Entry): number {
  const colonAt = writeDigits(0, shard);
  scratch[colonAt] = colon;
  const end = writeDigits(colonAt + 1, run);
  scratch[end] = lineBreak;
  return end + 1;
}

function writeDigits(at: number, number: number): number {
  let end = at + 1;
  for (let limit = 10; limit <= number; limit *= 10) end++;
  for (let i = end - 1; i >= at; i--) {
    const rest = Math.floor(number / 10);
    scratch[i] = zero + (number - 10 * rest);
    number = rest;
  }
  return end;
}

function writeLine(at: number, value: Uint8Array, { start, end }: Range): number {
  const length = Math.min(end - start, signedBytesMax);
  for (let i = 0; i < length; i++) scratch[at + i] = small[value[start + i]!]!;
  scratch[at + length] = lineBreak;
  return at + length + 1;
}

/** Converts ASCII letters to lower case, in place. */
export function foldCase(text: Buffer): Buffer {
  for (let i = 0; i < text.length; i++) text[i] = small[text[i]!]!;
  return text;
}

const multiplier = 0x9e37_79b1 | 0;
const bitOf = (bytes: number): number => Math.imul(bytes, multiplier) >>> 17;
/** The signature bit for the trigram that starts at `text[at]`. */
const bitAt = (text: Uint8Array, at: number): number => bitOf((text[at]! << 16) | (text[at + 1]! << 8) | text[at + 2]!);

/** Returns the signature bits for the trigrams of `text`. Empty if `text` is shorter than three bytes. */
export function textBits(text: Uint8Array): readonly number[] {
  const bits = new Set<number>();
  for (let i = 0; i + 2 < text.length; i++) bits.add(bitAt(text, i));
  return [...bits];
}

/** A signature must have all bits of one list from each of these choices. */
export type NeededBits = readonly (readonly (readonly number[])[])[];

/** Returns the bits that a run has if it has one spelling of each part. */
export function neededBits(parts: readonly (readonly string[])[]): NeededBits {
  const bitsOf = (text: string): readonly number[] => textBits(foldCase(Buffer.from(text)));
  return parts.map((spellings) => spellings.map(bitsOf)).filter((choices) => choices.every((bits) => bits.length > 0));
}

const bitsOfId = new Uint16Array(idBits);

/** Returns the signature bits for a run's full id. The result is only valid until the next call. */
export function runBits(shard: number, run: number): Uint16Array {
  let hash = Math.imul(shard + 1, 0x85eb_ca6b) ^ Math.imul(run, 0xc2b2_ae35) ^ Math.floor(run / 2 ** 32);
  for (let i = 0; i < idBits; i++) {
    hash = (Math.imul(hash ^ (hash >>> 15), 0x2c1b_3c6d) + 0x9e37_79b9) | 0;
    bitsOfId[i] = bitOf(hash ^ (hash >>> 13));
  }
  return bitsOfId;
}

/**
 * Computes the signature of one group of runs. Its bits are those of `textBits(textOf(entry))` and `runBits`, and
 * those of the payloads' trailers.
 *
 * This touches each byte of a run's text. So it reads four bytes at a time, straight from the entry,
 * and collects the bits in a table with one byte per bit, which it can write without reading.
 */
export class Signer {
  readonly #flags = new Uint8Array(8 * signatureBytesMax);
  readonly #flagWords = new DataView(this.#flags.buffer);

  /** `words` must hold `entry.value` at the position `at`. */
  add(entry: Entry, words: DataView, at: number): void {
    const flags = this.#flags;
    const idEnd = writeId(entry);
    let trigram = (scratch[0]! << 8) | scratch[1]!;
    for (let i = 2; i < idEnd; i++) trigram = flagTrigram(flags, trigram, scratch[i]!);
    trigram = flagLine(flags, trigram, words, at, entry.job);
    trigram = flagLine(flags, trigram, words, at, entry.processor);
    trigram = flagLine(flags, trigram, words, at, entry.error);
    trigram = flagLine(flags, trigram, words, at, entry.result);
    flagLine(flags, trigram, words, at, entry.arguments);
    const bits = runBits(entry.shard, entry.run);
    for (let i = 0; i < idBits; i++) flags[bits[i]!] = 1;
  }

  /** Writes the signature of the runs so far to `signatures[at]`. It is `signatureBytesMax` bytes long. */
  write(signatures: Uint8Array, at: number): void {
    const words = this.#flagWords;
    for (let i = 0; i < signatureBytesMax; i++) {
      // Each byte of `eight` has two flags, in its bits 0 and 4. The multiplication gathers all in the highest byte.
      const eight = words.getInt32(8 * i, true) | (words.getInt32(8 * i + 4, true) << 4);
      signatures[at + i] = Math.imul(eight, 0x0102_0408) >>> 24;
    }
  }

  /** Begins the next group. */
  clear(): void {
    this.#flags.fill(0);
  }
}

/** Marks the trigram that `byte` forms with the last two bytes of `previous`, and returns that trigram. */
function flagTrigram(flags: Uint8Array, previous: number, byte: number): number {
  const trigram = ((previous << 8) | byte) & 0xff_ffff;
  flags[bitOf(trigram)] = 1;
  return trigram;
}

/** Like `flagTrigram`, for each byte that `writeLine` would write. */
function flagLine(flags: Uint8Array, previous: number, words: DataView, at: number, { start, end }: Range): number {
  const stop = (at + Math.min(end, start + signedBytesMax)) | 0;
  let i = (at + start) | 0;
  for (; i + 4 <= stop; i += 4) {
    const given = words.getInt32(i);
    // The highest bit of a byte of `capitals` is set if that byte is at least "A", at most "Z", and ASCII.
    const low = given & 0x7f7f_7f7f;
    const capitals = (low + 0x3f3f_3f3f) & ~(low + 0x2525_2525) & ~given;
    const word = given | ((capitals >>> 2) & 0x2020_2020);
    flags[Math.imul(((previous & 0xffff) << 8) | (word >>> 24), multiplier) >>> 17] = 1;
    flags[Math.imul(((previous & 0xff) << 16) | (word >>> 16), multiplier) >>> 17] = 1;
    flags[Math.imul(word >>> 8, multiplier) >>> 17] = 1;
    previous = word & 0xff_ffff;
    flags[Math.imul(previous, multiplier) >>> 17] = 1;
  }
  for (; i < stop; i++) previous = flagTrigram(flags, previous, small[words.getUint8(i)]!);
  return flagTrigram(flags, previous, lineBreak);
}

/** True if all `bits` are set in the `size`-byte signature that starts at `signatures[at]`. */
export function hasBits(signatures: Uint8Array, at: number, size: number, bits: readonly number[]): boolean {
  for (const bit of bits) if ((signatures[at + ((bit >>> 3) & (size - 1))]! & (1 << (bit & 7))) === 0) return false;
  return true;
}

/**
 * Folds all signatures to the same size. The input has `groups` signatures of `signatureBytesMax` bytes each. In the
 * result, `bytes` holds the folded signatures, and `size` is the number of bytes in each.
 */
export function foldSignatures(signatures: Uint8Array, groups: number): { bytes: Uint8Array; size: number } {
  let size = signatureBytesMax;
  let words = new Int32Array(signatures.buffer, signatures.byteOffset, (groups * size) / 4);
  for (; size > signatureBytesMin; size >>= 1) {
    const halfWords = size >> 3;
    const folded = new Int32Array(groups * halfWords);
    let bitsSet = 0;
    for (let start = 0; start < folded.length; start += halfWords) {
      for (let i = 0; i < halfWords; i++) {
        const word = words[2 * start + i]! | words[2 * start + halfWords + i]!;
        folded[start + i] = word;
        bitsSet += countBits(word);
      }
    }
    if (bitsSet > fillMax * folded.length * 32) break;
    words = folded;
  }
  return { bytes: new Uint8Array(words.buffer, words.byteOffset, words.byteLength), size };
}

/** Counts the set bits in a 32-bit word (popcount). */
function countBits(word: number): number {
  const pairs = (word - ((word >>> 1) & 0x5555_5555)) | 0;
  const halves = (pairs & 0x3333_3333) + ((pairs >>> 2) & 0x3333_3333);
  return Math.imul((halves + (halves >>> 4)) & 0x0f0f_0f0f, 0x0101_0101) >>> 24;
}
