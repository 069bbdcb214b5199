/**
 * A *fingerprint* has 32 bits of what a submit asks for: its arguments, and its delay or time. It tells a repeat from another
 * submit with the same idempotency key, also when the first run is forgotten. 0 stands for an unknown one.
 * Never change how it is computed: checkpoints have it.
 */
import { crc32, crc32Range } from '../../../../../base/crc32.js';
import { splitPayload } from '../../../../../model/values/trailer.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';
import type { SubmitFields } from '../../formats/hot-records.js';

const space = 0x20;
const scratch = Buffer.alloc(12);

export function fingerprintOf(value: Uint8Array, fields: SubmitFields): number {
  const { runAtMs, delayMs, waitedMs, argumentsChecksum } = fields;
  const checksum = argumentsChecksum < 0 ? checksumIn(value, fields) : argumentsChecksum >>> 0;
  const start = runAtMs >= 0 ? -1 - runAtMs : Math.max(0, delayMs) + waitedMs;
  if (start === 0) return checksum || 1;
  scratch.writeUInt32LE(checksum, 0);
  scratch.writeDoubleLE(start, 4);
  return crc32Range(scratch, 0, scratch.length) || 1;
}

/** `checksumIn` for a decoded submit. */
export function checksumOf({ arguments: payload, argumentsArtifact }: taskd.RunSubmit.$Properties): number {
  if (argumentsArtifact) return crc32(Buffer.from(argumentsArtifact));
  return payload?.length ? crc32(splitPayload(payload).body) : 0;
}

/** Leaves out the trailer, because each language has its own names for types. A trailer is white space. */
function checksumIn(value: Uint8Array, { arguments: { start, end }, artifact }: SubmitFields): number {
  if (artifact.end > artifact.start) return crc32Range(value, artifact.start, artifact.end);
  const mayHaveTrailer = end > start && value[end - 1]! <= space;
  return crc32Range(value, start, mayHaveTrailer ? start + splitPayload(value.subarray(start, end)).body.length : end);
}
