/** Converts between Raft's entries and the batches of a log. */
import { readU16, readU32, writeU16, writeU32 } from '../../../base/bytes.js';
import { BatchBuilder } from '../../../storage/batch/builder.js';
import {
  Attribute,
  BatchClass,
  type BatchHeader,
  headerBytes,
  isControl,
  readBatch,
  readHeader,
  stampBatch,
  startOf,
} from '../../../storage/batch/header.js';
import { readRecords } from '../../../storage/batch/record.js';
import type { Entry, Membership } from '../../../storage/raft/messages.js';
import { ControlRecord } from '../partitions/partition-state.js';

export type BatchEntry = Entry<Uint8Array>;

/** The brokers of a cluster. Each broker has a replica of every partition. A replica's Raft id is its broker's id. */
export interface Members {
  readonly self: number;
  /** The ids of all brokers in `--brokers`, including `self`. They start at 1. */
  readonly ids: readonly number[];
  /** Bit mask of the brokers with which the cluster was founded. */
  readonly founders: number;
  /** See `BrokersFile.founding`. */
  readonly founding: number;
}

/** Packs broker ids into a bit mask, in which broker `id` is the bit `1 << id`. */
export const maskOf = (ids: readonly number[]): number => ids.reduce((mask, id) => mask | (1 << id), 0);

export const hasBit = (mask: number, id: number): boolean => (mask & (1 << id)) !== 0;

const possibleIds = [1, 2, 3, 4, 5];

/** A voter counts even if this broker's list doesn't name it. The other brokers in the list are learners. */
export function membershipOf({ ids }: Members, voters: number): Membership {
  return { voters: possibleIds.filter((id) => hasBit(voters, id)), learners: ids.filter((id) => !hasBit(voters, id)) };
}

/**
 * Builds the batch for an entry that Raft itself has appended: a NO_OP or a VOTERS record. The value of a VOTERS record
 * is `founding` as u32, then the bit mask of the voters as u16.
 */
export function controlBatch(members: Members, entry: BatchEntry, appendTimestamp: number): Uint8Array {
  const builder = new BatchBuilder();
  if (entry.membership === undefined) builder.append({ type: ControlRecord.NO_OP });
  else {
    const value = new Uint8Array(6);
    writeU32(value, 0, members.founding);
    writeU16(value, 4, maskOf(entry.membership.voters));
    builder.append({ type: ControlRecord.VOTERS, value });
  }
  const batch = builder.finish({ baseTimestamp: 0, batchClass: BatchClass.OWNER, attributes: Attribute.CONTROL });
  stampBatch(batch, 0, { baseOffset: entry.offset, appendTimestamp, term: entry.term });
  return batch;
}

/**
 * Converts a batch to a Raft entry. Without `batch`, the entry has only offsets and a term. Always pass `batch` for a
 * control batch, because it can contain a change of the voters.
 */
export function entryOf(members: Members, header: BatchHeader, batch: Uint8Array | undefined): BatchEntry {
  const { baseOffset, recordCount, term } = header;
  const offset = startOf(header);
  const end = baseOffset + recordCount;
  if (batch === undefined) return { offset, end, term };
  let membership: Membership | undefined;
  if (isControl(header)) {
    readRecords(batch.subarray(headerBytes), offset, recordCount, ({ type, value }) => {
      // `founding` changes when the cluster is restored from a backup. Ignore a VOTERS record with a different
      // `founding`, because it describes the cluster before the restore.
      if (type === ControlRecord.VOTERS && value?.length === 6 && readU32(value, 0) === members.founding) {
        membership = membershipOf(members, readU16(value, 4));
      }
    });
  }
  return membership === undefined ? { offset, end, term, data: batch } : { offset, end, term, data: batch, membership };
}

/** Returns one entry for each batch in `chunks`, which were read from the local log. The bytes are not copied. */
export function entriesIn(members: Members, chunks: readonly Uint8Array[]): BatchEntry[] {
  return chunks.flatMap((chunk) => split(members, chunk, readHeader) ?? []);
}

/** Like `entriesIn`, for bytes from another broker. Returns undefined if a batch is damaged. */
export function checkedEntries(members: Members, bytes: Uint8Array): BatchEntry[] | undefined {
  return split(members, bytes, readBatch);
}

function split(members: Members, bytes: Uint8Array, read: typeof readHeader): BatchEntry[] | undefined {
  const entries: BatchEntry[] = [];
  for (let at = 0; at < bytes.length;) {
    const header = read(bytes, at);
    if (typeof header === 'string') return undefined;
    entries.push(entryOf(members, header, bytes.subarray(at, at + header.length)));
    at += header.length;
  }
  return entries;
}
