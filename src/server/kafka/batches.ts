/**
 * Stores taskd's batches in Kafka's record batches (format 2). Pure.
 *
 * Each taskd record is the value of one Kafka record, so offsets match one to one. A Kafka batch can hold several taskd
 * batches. Only the first record of each taskd batch has a Kafka key, with this layout:
 *
 * ```
 * u8  "T"
 * u8  format: 2. Format 1 has the same layout.
 * u8  class of the batch; 255 for a batch of fillers
 * u64 append time, only in batches that were copied from another log
 * ```
 *
 * A *filler* is an empty record that only uses up an offset. When a log with gaps is copied to Kafka, fillers take the
 * place of the missing records, so that later records keep their offsets. Readers skip fillers. They also skip any
 * Kafka batch that taskd didn't write.
 */
import { gzipSync } from 'node:zlib';
import { compressionsAlgorithmsByBitmask, crc32c, Reader } from '@platformatic/kafka';
import { readU16, readU32, readU64, writeU16, writeU32, writeU64 } from '../../base/bytes.js';
import { ErrorCode, TaskdError } from '../../base/errors.js';
import type { BatchClass } from '../../storage/batch/header.js';
import {
  type NewRecord,
  readRecords,
  recordLength,
  type StoredRecord,
  writeRecord,
} from '../../storage/batch/record.js';
import type { CommittedBatch } from '../../storage/state-machine/task-log.js';
import { batchFramingBytes, kafkaHeaderBytes, recordFramingBytes } from './message-limit.js';
import { fromKafka, type OffsetMap } from './offset-map.js';

const magic = 0x54;
const formatNewest = 2;
export const fillerClass = 255;
export const epochMax = 0x7fff;

/** Positions in the header of a Kafka batch. */
const At = {
  LENGTH: 8,
  LEADER_EPOCH: 12,
  MAGIC: 16,
  CRC: 17,
  ATTRIBUTES: 21,
  LAST_OFFSET_DELTA: 23,
  BASE_TIMESTAMP: 27,
  MAX_TIMESTAMP: 35,
  PRODUCER_ID: 43,
  PRODUCER_EPOCH: 51,
  BASE_SEQUENCE: 53,
  COUNT: 57,
  RECORDS: kafkaHeaderBytes,
} as const;
/** The attribute bits for transactional and control batches. taskd never sets them. */
const foreignAttributes = 0x30;
const compressionMask = 0x7;
const gzipCodec = 1;
const sequenceModulus = 2 ** 31;

export interface NewBatch {
  readonly batchClass: BatchClass | typeof fillerClass;
  readonly records: readonly NewRecord[];
  /** Default: the time at which Kafka appends the batch. */
  readonly appendTimestampMs?: number;
}

/** The numbers by which Kafka detects a duplicate batch. */
export interface Sequence {
  readonly producerId: number;
  readonly epoch: number;
  readonly first: number;
}

/**
 * Encodes `batches` as one Kafka batch. None of them may be empty. Compresses the records if the result would exceed
 * `bytesWanted`. It may still be larger.
 */
export function encodeBatches(
  batches: readonly NewBatch[],
  sequence: Sequence | undefined,
  wallMs: number,
  bytesWanted: number = Number.POSITIVE_INFINITY,
): Buffer {
  let size = At.RECORDS + batchFramingBytes * batches.length;
  for (const { records } of batches) for (const record of records) size += recordFramingBytes + recordLength(record);
  const bytes = Buffer.allocUnsafe(size);
  let at: number = At.RECORDS;
  let count = 0;
  for (const batch of batches) {
    let key: Uint8Array | undefined = keyOf(batch);
    for (const record of batch.records) {
      const length = recordLength(record);
      at = writeVarint(bytes, at, 4 + varintBytes(count) + (key?.length ?? 0) + varintBytes(length) + length);
      bytes[at++] = 0; // attributes
      bytes[at++] = 0; // timestamp delta
      at = writeVarint(bytes, at, count++);
      if (key === undefined) bytes[at++] = 1;
      else {
        at = writeVarint(bytes, at, key.length);
        bytes.set(key, at);
        at += key.length;
        key = undefined;
      }
      at = writeRecord(bytes, writeVarint(bytes, at, length), record);
      bytes[at++] = 0; // headers
    }
  }
  bytes.fill(0, 0, At.RECORDS);
  const compressed = at > bytesWanted ? gzipSync(bytes.subarray(At.RECORDS, at), { level: 1 }) : undefined;
  if (compressed !== undefined && At.RECORDS + compressed.length < at) {
    at = At.RECORDS + compressed.copy(bytes, At.RECORDS);
    writeU16(bytes, At.ATTRIBUTES, gzipCodec);
  }
  writeU32(bytes, At.LENGTH, at - At.LEADER_EPOCH);
  bytes[At.MAGIC] = 2;
  writeU32(bytes, At.LAST_OFFSET_DELTA, count - 1);
  writeU64(bytes, At.BASE_TIMESTAMP, wallMs);
  writeU64(bytes, At.MAX_TIMESTAMP, wallMs);
  if (sequence === undefined) bytes.fill(0xff, At.PRODUCER_ID, At.COUNT);
  else {
    writeU64(bytes, At.PRODUCER_ID, sequence.producerId);
    writeU16(bytes, At.PRODUCER_EPOCH, sequence.epoch);
    writeU32(bytes, At.BASE_SEQUENCE, sequence.first % sequenceModulus);
  }
  writeU32(bytes, At.COUNT, count);
  writeU32(bytes, At.CRC, crcOf(bytes.subarray(At.ATTRIBUTES, at)));
  return bytes.subarray(0, at);
}

/** The library copies the bytes unless they are in its own kind of buffer. That copy takes longer than the checksum. */
function crcOf({ buffer, byteOffset, length }: Uint8Array): number {
  return crc32c(Reader.from(Buffer.from(buffer, byteOffset, length)).buffer);
}

function keyOf({ batchClass, appendTimestampMs }: NewBatch): Uint8Array {
  const key = new Uint8Array(appendTimestampMs === undefined ? 3 : 11);
  key.set([magic, formatNewest, batchClass]);
  if (appendTimestampMs !== undefined) writeU64(key, 3, appendTimestampMs);
  return key;
}

export interface Decoded {
  readonly batches: readonly CommittedBatch[];
  /** The offset after the last whole Kafka batch. 0 if there is none. */
  readonly end: number;
}

/**
 * Decodes the records of a fetch. `map` converts Kafka's offsets to taskd's.
 * Ignores an incomplete batch at the end. The result shares no memory with `bytes`. Throws DATA_LOSS for a damaged
 * batch, and UNSUPPORTED_VERSION if a newer taskd wrote the batch in a format that this version can't read.
 */
export function decodeBatches(bytes: Uint8Array, map: OffsetMap): Decoded {
  const batches: CommittedBatch[] = [];
  let end = 0;
  for (let at = 0; at + At.RECORDS <= bytes.length;) {
    const length = At.LEADER_EPOCH + readU32(bytes, at + At.LENGTH);
    if (at + length > bytes.length) break;
    const batch = new Uint8Array(bytes.subarray(at, at + length));
    const offset = length < At.RECORDS ? undefined : readU64(batch, 0);
    if (
      offset === undefined ||
      batch[At.MAGIC] !== 2 ||
      crcOf(batch.subarray(At.ATTRIBUTES)) !== readU32(batch, At.CRC)
    ) {
      throw damaged();
    }
    if ((readU16(batch, At.ATTRIBUTES) & foreignAttributes) === 0)
      decodeRecords(expanded(batch), fromKafka(map, offset), batches);
    end = fromKafka(map, offset + readU32(batch, At.LAST_OFFSET_DELTA) + 1);
    at += length;
  }
  return { batches, end };
}

/**
 * Decompresses a batch if necessary. taskd uses only gzip, but Kafka may use other codecs if the topic's
 * `compression.type` is misconfigured.
 */
function expanded(batch: Uint8Array): Uint8Array {
  const codec = (readU16(batch, At.ATTRIBUTES) & compressionMask) as keyof typeof compressionsAlgorithmsByBitmask;
  if (codec === 0) return batch;
  try {
    const records = compressionsAlgorithmsByBitmask[codec]!.decompressSync(Buffer.from(batch.subarray(At.RECORDS)));
    return new Uint8Array(Buffer.concat([batch.subarray(0, At.RECORDS), records]));
  } catch (cause) {
    const message = `Kafka has compressed a batch with codec ${codec}, which can't be read: set the topic's compression.type to producer`;
    throw new TaskdError(ErrorCode.DATA_LOSS, message, { cause });
  }
}

function decodeRecords(bytes: Uint8Array, baseOffset: number, into: CommittedBatch[]): void {
  let at: number = At.RECORDS;
  const varint = (): number => {
    let value = 0;
    for (let scale = 1; at < bytes.length; scale *= 128) {
      const byte = bytes[at++]!;
      value += (byte & 0x7f) * scale;
      if (byte < 128) return value % 2 === 0 ? value / 2 : -(value + 1) / 2;
    }
    throw damaged();
  };
  /** The records of the current taskd batch. Undefined in a batch of fillers, which are skipped. */
  let records: StoredRecord[] | undefined;
  const add = (record: StoredRecord): void => void records?.push(record);
  for (let i = 0, count = readU32(bytes, At.COUNT); i < count; i++) {
    const end = varint() + at;
    at++;
    varint();
    const isInOrder = varint() === i;
    const keyBytes = varint();
    const isFirst = (keyBytes === 3 || keyBytes === 11) && bytes[at] === magic;
    if (i === 0 && !isFirst) return;
    if (!isInOrder || end <= at || end > bytes.length || (!isFirst && keyBytes !== -1)) throw damaged();
    if (isFirst) {
      if (bytes[at + 1] === 0 || bytes[at + 1]! > formatNewest) throw newerFormat(bytes[at + 1]!);
      const batchClass = bytes[at + 2] as BatchClass | typeof fillerClass;
      // An 11-byte key contains the append time. With a 3-byte key, use the Kafka batch's maximum timestamp. taskd's
      // topics have the setting LogAppendTime, so Kafka overwrites that header field with the append time. The
      // timestamps of the individual records can't be used, because Kafka leaves them unchanged.
      const appendTimestampMs = readU64(bytes, keyBytes === 3 ? At.MAX_TIMESTAMP : at + 3) ?? 0;
      if (batchClass === fillerClass) records = undefined;
      else into.push({ baseOffset: baseOffset + i, appendTimestampMs, batchClass, records: (records = []) });
      at += keyBytes;
    }
    const valueEnd = varint() + at;
    try {
      readRecords(bytes.subarray(at, Math.min(valueEnd, end)), baseOffset + i, 1, add);
    } catch {
      throw damaged();
    }
    at = end;
  }
}

function damaged(): TaskdError {
  const message =
    "Kafka has sent a damaged batch: check the disk of the partition's leader, and make another broker the leader";
  return new TaskdError(ErrorCode.DATA_LOSS, message);
}

function newerFormat(found: number): TaskdError {
  const message = `a record in Kafka has format ${found}, and this taskd reads formats up to ${formatNewest}: update taskd`;
  return new TaskdError(ErrorCode.UNSUPPORTED_VERSION, message);
}

/** Writes a varint in Kafka's zigzag encoding, and returns the position after it. `value` must be from 0 to 2^30. */
function writeVarint(into: Uint8Array, at: number, value: number): number {
  let rest = value * 2;
  for (; rest >= 128; rest >>>= 7) into[at++] = (rest & 0x7f) | 0x80;
  into[at++] = rest;
  return at;
}

/** The number of bytes that `writeVarint` writes for `value`, which must be from 0 to 2^30. */
function varintBytes(value: number): number {
  let bytes = 1;
  for (let rest = value * 2; rest >= 128; rest >>>= 7) bytes++;
  return bytes;
}
