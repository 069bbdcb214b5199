/**
 * A compact format for lists in which each number is close to the previous one, such as offsets and times.
 *
 * The list begins with its length. Tokens follow, each encoding the difference from the previous number. The first
 * difference is relative to 0. Lengths, tokens and counts are Protobuf varints.
 *
 * | token                      | meaning                                                    |
 * | -------------------------- | ---------------------------------------------------------- |
 * | 4 × zigzag(difference)     | one number: the previous number plus the difference        |
 * | 4 × zigzag(difference) + 2 | a count follows: that many numbers have this difference    |
 * | 1                          | the number itself follows, as a little-endian double       |
 */

/** A number that differs by this much or more is stored as a double, which keeps each token within 31 bits. */
const differenceMax = 2 ** 27;
const numberBytesMax = 9;

let scratch = new Uint8Array(0);
let view = new DataView(scratch.buffer);

export function packNumbers(numbers: Float64Array | readonly number[]): Uint8Array {
  const values = numbers instanceof Float64Array ? numbers : new Float64Array(numbers);
  const { length } = values;
  const bytesMax = numberBytesMax * (length + 1);
  if (scratch.length < bytesMax) view = new DataView((scratch = new Uint8Array(bytesMax)).buffer);
  let at = writeVarint(0, length);
  let last = 0;
  for (let i = 0; i < length;) {
    const value = values[i++]!;
    const difference = (value - last) | 0;
    if (last + difference !== value || Math.abs(difference) >= differenceMax) {
      scratch[at] = 1;
      view.setFloat64(at + 1, value, true);
      at += numberBytesMax;
      last = value;
      continue;
    }
    let count = 1;
    for (last = value; i < length && values[i] === last + difference; i++, count++) last += difference;
    const token = ((difference << 1) ^ (difference >> 31)) << 2;
    at = count === 1 ? writeVarint(at, token) : writeVarint(writeVarint(at, token | 2), count);
  }
  return scratch.slice(0, at);
}

function writeVarint(at: number, value: number): number {
  for (; value >= 128; value >>>= 7) scratch[at++] = value | 0x80;
  scratch[at] = value;
  return at + 1;
}

/** Sanity limit. A shard never has a longer list. */
const lengthMax = 2 ** 27;
const double = new DataView(new ArrayBuffer(8));

/** Throws a RangeError if the bytes are malformed. Empty input decodes to an empty list. */
export function unpackNumbers(bytes: Uint8Array): Float64Array {
  return unpackNumbersInto(bytes, (length) => new Float64Array(length));
}

/** Like `unpackNumbers`. Fills and returns the result of `arrayOf`. */
export function unpackNumbersInto(bytes: Uint8Array, arrayOf: (length: number) => Float64Array): Float64Array {
  let at = 0;
  const varint = (): number => {
    let value = 0;
    for (let shift = 0; shift < 35 && at < bytes.length; shift += 7) {
      const byte = bytes[at++]!;
      value |= (byte & 0x7f) << shift;
      if (byte < 128) return value >>> 0;
    }
    throw new RangeError('a list of numbers is cut off');
  };
  const length = bytes.length === 0 ? 0 : varint();
  if (length > lengthMax) throw new RangeError('a list of numbers is too long');
  const values = arrayOf(length);
  let last = 0;
  for (let i = 0; i < length;) {
    const token = varint();
    if (token === 1) {
      if (at + 8 > bytes.length) throw new RangeError('a list of numbers is cut off');
      for (let byte = 0; byte < 8; byte++) double.setUint8(byte, bytes[at++]!);
      values[i++] = last = double.getFloat64(0, true);
      continue;
    }
    const difference = (token >>> 3) ^ -((token >>> 2) & 1);
    const end = i + ((token & 2) === 0 ? 1 : varint());
    if (end > length) throw new RangeError('a list of numbers is longer than it says');
    for (; i < end; i++) values[i] = last += difference;
  }
  return values;
}
