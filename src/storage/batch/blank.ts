/**
 * *Blanks* fields of stored records: overwrites each with an unknown field of the same size that holds only zeros. Readers
 * of all releases skip unknown fields. Every record keeps its offset, and every batch its size.
 */
import { writeU32 } from '../../base/bytes.js';
import { crc32 } from '../../base/crc32.js';
import { type BatchHeader, headerBytes, stampBatch } from './header.js';

/** Leads to a field of wire type 2: the Protobuf field numbers, from the message `Record` inwards. */
export type FieldPath = readonly number[];

/** The key, the value and the headers of a record. */
export const recordContent: readonly FieldPath[] = [[1], [2], [3]];

/** The tag of field 2047, which no message may use. */
const blankTag = [0xfa, 0x7f];

/**
 * Blanks the fields that `fieldsAt` returns for each record's offset. If that changes the batch, renews both CRCs and
 * returns true. The batch must be intact and not compressed.
 */
export function blankBatch(
  batch: Uint8Array,
  header: BatchHeader,
  fieldsAt: (offset: number) => readonly FieldPath[],
): boolean {
  let isChanged = false;
  for (let offset = header.baseOffset, at = headerBytes; at < batch.length; offset++) {
    const [length, start] = varintAt(batch, at);
    at = start + length;
    for (const path of fieldsAt(offset)) isChanged = blankPath(batch.subarray(start, at), path) || isChanged;
  }
  if (!isChanged) return false;
  writeU32(batch, 20, crc32(batch.subarray(headerBytes)));
  stampBatch(batch, 0, header);
  return true;
}

/** Stops at the first malformed field. */
function blankPath(message: Uint8Array, path: FieldPath): boolean {
  let isChanged = false;
  for (let at = 0; at < message.length;) {
    const [tag, afterTag] = varintAt(message, at);
    const wire = tag % 8;
    const [length, start] = varintAt(message, afterTag);
    const end = [start, afterTag + 8, start + length, undefined, undefined, afterTag + 4][wire];
    if (end === undefined || end > message.length) break;
    if (tag === path[0]! * 8 + 2 && length > 0) {
      if (path.length > 1) isChanged = blankPath(message.subarray(start, end), path.slice(1)) || isChanged;
      else {
        overwrite(message.subarray(at, end), start - at - 1);
        isChanged = true;
      }
    }
    at = end;
  }
  return isChanged;
}

/** The new length takes exactly `lengthBytes`: a varint may have more bytes than its value needs. */
function overwrite(field: Uint8Array, lengthBytes: number): void {
  field.fill(0).set(blankTag);
  let length = field.length - blankTag.length - lengthBytes;
  for (let i = 0; i < lengthBytes; i++, length >>>= 7) {
    field[blankTag.length + i] = (length & 0x7f) | (i < lengthBytes - 1 ? 0x80 : 0);
  }
}

function varintAt(bytes: Uint8Array, at: number): [value: number, end: number] {
  for (let value = 0, scale = 1; ; scale *= 128) {
    const byte = bytes[at++] ?? 0;
    value += (byte & 0x7f) * scale;
    if (byte < 128) return [value, at];
  }
}
