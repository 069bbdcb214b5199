/**
 * The 88-byte header of a batch, the unit that is written, sent and checksummed. All integers big-endian.
 *
 * ```
 *  0 u32 headerCrc        CRC-32 of bytes 12..87
 *  4 u32 groupStart       set by the replica: distance back to the first byte of the write group
 *  8 u32 localCheck       set by the replica: CRC-32 of salt, segment base, position, groupStart and headerCrc
 * 12 u32 magic            "TKB1"
 * 16 u32 length           of the whole batch
 * 20 u32 bodyCrc          set by the producer, and again by `blankBatch`: CRC-32 of bytes 88..length
 * 24 u64 baseOffset       set by the leader
 * 32 u64 appendTimestamp  set by the leader, ms, never decreases within a segment
 * 40 u64 baseTimestamp    set by the producer, ms
 * 48 u64 producerId       0: none
 * 56 u64 baseSequence
 * 64 u64 lastSequence     baseSequence + recordCount - 1; can be higher if a mover wrote the batch; see also `startOf`
 * 72 u32 recordCount      the records have consecutive offsets
 * 76 u32 term             set by the leader
 * 80 u16 producerEpoch
 * 82 u16 attributes       bits 0-2 codec, 3 control, 4 delayed, 5 mover, 6 skip, 8-9 class
 * 84 u16 format           1
 * 86 u16                  0
 * ```
 *
 * A *replica* is one broker's copy of a partition. Its `salt` is a random number (see `BatchLocation`).
 *
 * Offsets, sequences, timestamps and ids are safe integers; a field at or above 2^53 makes the header malformed.
 */
import { prefixWithCrc } from '../../base/bit-flip.js';
import { readU16, readU32, readU64, writeU16, writeU32, writeU64 } from '../../base/bytes.js';
import { crc32, crc32Range } from '../../base/crc32.js';
import { batchRecordsMax, recordBatchBytesMax } from '../../base/limits.js';

export const headerBytes = 88;
export const batchMagic = 0x544b_4231;
const batchFormat = 1;
/** The first byte that headerCrc covers. */
const crcFrom = 12;

export const Attribute = {
  COMPRESSION_MASK: 0x7,
  CONTROL: 0x08,
  DELAYED: 0x10,
  MOVER: 0x20,
  SKIP: 0x40,
  CLASS_SHIFT: 8,
  CLASS_MASK: 0x3,
} as const;

/**
 * Says who has written a batch: a client, a worker or a shard's owner. Each is allowed to write only certain record
 * types. Replay ignores a record whose type is not allowed for the class of its batch.
 */
export const BatchClass = { CLIENT: 0, WORKER: 1, OWNER: 2 } as const;
export type BatchClass = (typeof BatchClass)[keyof typeof BatchClass];

/** The header of one batch, decoded. */
export interface BatchHeader {
  readonly length: number;
  readonly bodyCrc: number;
  readonly baseOffset: number;
  readonly appendTimestamp: number;
  readonly baseTimestamp: number;
  readonly producerId: number;
  readonly producerEpoch: number;
  readonly baseSequence: number;
  readonly lastSequence: number;
  readonly recordCount: number;
  readonly term: number;
  readonly attributes: number;
  readonly groupStart: number;
  readonly localCheck: number;
  readonly headerCrc: number;
}

export const batchClass = (header: BatchHeader): BatchClass =>
  ((header.attributes >> Attribute.CLASS_SHIFT) & Attribute.CLASS_MASK) as BatchClass;
export const isControl = (header: BatchHeader): boolean => (header.attributes & Attribute.CONTROL) !== 0;

/**
 * The offset at which the previous batch ends. That is `baseOffset`, except in a *skip*: a control batch that leaves
 * `lastSequence` offsets before its record unused. A read at an unused offset begins with the skip.
 */
export const startOf = (header: BatchHeader): number =>
  header.attributes & Attribute.SKIP ? header.baseOffset - header.lastSequence : header.baseOffset;

/** The base offset that `batch` gets in a log that ends at `logEnd`. See `startOf`. */
export const baseOffsetAfter = (logEnd: number, batch: Uint8Array): number =>
  readU16(batch, 82) & Attribute.SKIP ? logEnd + readU64(batch, 64)! : logEnd;

/** Why the bytes at a position are not a valid batch. `short`: the batch may be valid, but more bytes are needed. */
export type BatchProblem = 'short' | 'magic' | 'length' | 'headerCrc' | 'field' | 'bodyCrc';

/**
 * Decodes the header at `at` and checks its magic, length, CRC and fields, but not the body. Returns the name of the
 * problem if there is one. Never throws.
 */
export function readHeader(bytes: Uint8Array, at: number): BatchHeader | BatchProblem {
  if (at + headerBytes > bytes.length) return 'short';
  if (readU32(bytes, at + 12) !== batchMagic) return 'magic';
  const length = readU32(bytes, at + 16);
  if (length < headerBytes || length > recordBatchBytesMax) return 'length';
  const headerCrc = readU32(bytes, at);
  if (crc32Range(bytes, at + crcFrom, at + headerBytes) !== headerCrc) return 'headerCrc';
  const baseOffset = readU64(bytes, at + 24);
  const appendTimestamp = readU64(bytes, at + 32);
  const baseTimestamp = readU64(bytes, at + 40);
  const producerId = readU64(bytes, at + 48);
  const baseSequence = readU64(bytes, at + 56);
  const lastSequence = readU64(bytes, at + 64);
  const recordCount = readU32(bytes, at + 72);
  if (
    baseOffset === undefined ||
    appendTimestamp === undefined ||
    baseTimestamp === undefined ||
    producerId === undefined ||
    baseSequence === undefined ||
    lastSequence === undefined ||
    lastSequence < baseSequence ||
    recordCount < 1 ||
    recordCount > batchRecordsMax ||
    !Number.isSafeInteger(baseOffset + recordCount) ||
    readU16(bytes, at + 84) !== batchFormat
  ) {
    return 'field';
  }
  return {
    length,
    bodyCrc: readU32(bytes, at + 20),
    baseOffset,
    appendTimestamp,
    baseTimestamp,
    producerId,
    producerEpoch: readU16(bytes, at + 80),
    baseSequence,
    lastSequence,
    recordCount,
    term: readU32(bytes, at + 76),
    attributes: readU16(bytes, at + 82),
    groupStart: readU32(bytes, at + 4),
    localCheck: readU32(bytes, at + 8),
    headerCrc,
  };
}

/** Decodes the header at `at` and checks the whole batch, body CRC included. */
export function readBatch(bytes: Uint8Array, at: number): BatchHeader | BatchProblem {
  const header = readHeader(bytes, at);
  if (typeof header === 'string') return header;
  if (at + header.length > bytes.length) return 'short';
  return bodyIsIntact(bytes, at, header) ? header : 'bodyCrc';
}

/** True when the body of the batch at `at` matches the CRC in its header. `bytes` must contain the whole batch. */
export function bodyIsIntact(bytes: Uint8Array, at: number, header: BatchHeader): boolean {
  return crc32(bytes.subarray(at + headerBytes, at + header.length)) === header.bodyCrc;
}

/** The header fields that the producer sets. `stampBatch` later adds the fields that the leader sets. */
export interface ProducerFields {
  readonly baseTimestamp: number;
  readonly recordCount: number;
  readonly batchClass: BatchClass;
  readonly producerId?: number;
  readonly producerEpoch?: number;
  readonly baseSequence?: number;
  readonly lastSequence?: number;
  /** Bits of `Attribute` except the class. */
  readonly attributes?: number;
}

/**
 * Writes the header of a new batch into its first 88 bytes, with its length, body CRC and header CRC. `batch` is the
 * whole batch, with its body in place.
 */
export function writeHeader(batch: Uint8Array, fields: ProducerFields): void {
  const baseSequence = fields.baseSequence ?? 0;
  batch.fill(0, 0, headerBytes);
  writeU32(batch, 12, batchMagic);
  writeU32(batch, 16, batch.length);
  writeU32(batch, 20, crc32(batch.subarray(headerBytes)));
  writeU64(batch, 40, fields.baseTimestamp);
  writeU64(batch, 48, fields.producerId ?? 0);
  writeU64(batch, 56, baseSequence);
  writeU64(batch, 64, fields.lastSequence ?? baseSequence + fields.recordCount - 1);
  writeU32(batch, 72, fields.recordCount);
  writeU16(batch, 80, fields.producerEpoch ?? 0);
  writeU16(batch, 82, (fields.attributes ?? 0) | (fields.batchClass << Attribute.CLASS_SHIFT));
  writeU16(batch, 84, batchFormat);
  sealHeader(batch, 0);
}

/** The header fields that the leader sets at append. */
export interface LeaderFields {
  readonly baseOffset: number;
  readonly appendTimestamp: number;
  readonly term: number;
}

/** Writes the leader's fields into the batch at `at` and recomputes the header CRC. The body is not touched. */
export function stampBatch(bytes: Uint8Array, at: number, fields: LeaderFields): void {
  writeU64(bytes, at + 24, fields.baseOffset);
  writeU64(bytes, at + 32, fields.appendTimestamp);
  writeU32(bytes, at + 76, fields.term);
  sealHeader(bytes, at);
}

/** Writes the producer's id, epoch and sequences into a finished batch at `at`. */
export function sequenceBatch(
  bytes: Uint8Array,
  at: number,
  producerId: number,
  epoch: number,
  baseSequence: number,
): void {
  writeU64(bytes, at + 48, producerId);
  writeU64(bytes, at + 56, baseSequence);
  writeU64(bytes, at + 64, baseSequence + readU32(bytes, at + 72) - 1);
  writeU16(bytes, at + 80, epoch);
  sealHeader(bytes, at);
}

function sealHeader(bytes: Uint8Array, at: number): void {
  writeU32(bytes, at, crc32Range(bytes, at + crcFrom, at + headerBytes));
}

/** Where a batch is stored in a replica (one broker's copy of a partition). `localCheck` covers these fields. */
export interface BatchLocation {
  /** A random number that is chosen once for each replica. */
  readonly salt: number;
  /** The base offset in the segment file's name. */
  readonly segmentBase: number;
  /** Byte position within the segment. */
  readonly position: number;
  /** Distance from `position` back to the first byte of the write group. */
  readonly groupStart: number;
}

const scratch = new Uint8Array(24);

function localCheckOf(location: BatchLocation, headerCrc: number): number {
  writeU32(scratch, 0, location.salt);
  writeU64(scratch, 4, location.segmentBase);
  writeU32(scratch, 12, location.position);
  writeU32(scratch, 16, location.groupStart);
  writeU32(scratch, 20, headerCrc);
  return crc32Range(scratch, 0, scratch.length);
}

/**
 * Writes `groupStart` and `localCheck` into the batch at `at`. The header CRC doesn't cover these two fields. Call
 * `stampBatch` first, because it changes the header CRC, from which `localCheck` is computed.
 */
export function writeLocalCheck(bytes: Uint8Array, at: number, location: BatchLocation): void {
  writeU32(bytes, at + 4, location.groupStart);
  writeU32(bytes, at + 8, localCheckOf(location, readU32(bytes, at)));
}

/** Computes the salt of the replica that wrote this header at this position of this segment. */
export function saltOf(header: BatchHeader, segmentBase: number, position: number): number {
  localCheckOf({ salt: 0, segmentBase, position, groupStart: header.groupStart }, header.headerCrc);
  return prefixWithCrc(scratch, header.localCheck);
}

/** True if the header was written by the replica with this `salt`, at exactly this position of this segment. */
export function matchesLocalCheck(header: BatchHeader, salt: number, segmentBase: number, position: number): boolean {
  const location = { salt, segmentBase, position, groupStart: header.groupStart };
  return header.localCheck === localCheckOf(location, header.headerCrc);
}
