import { flippedBit } from '../../base/bit-flip.js';
import { asBuffer, sameBytes } from '../../base/bytes.js';
import { type JournalRecord, journalAlignment, readJournalRecord, replicaRecordBytes } from './journal-record.js';
import type { ReplicaState } from './replica-state.js';

/**
 * The contents of one file of the state journal (see state-journal.ts). A *generation* begins with a snapshot of the
 * state of all replicas. Later changes follow in *flushes*: groups of records that are written and synced together. A
 * generation is *complete* once its whole snapshot is on disk.
 */
export interface JournalGeneration {
  readonly generation: number;
  readonly states: readonly ReplicaState[];
  /** The highest replica id that was ever used. */
  readonly lastReplicaId: number;
  /** Byte position in the generation's file after the last valid record. */
  readonly end: number;
}

/** The result of reading both journal files. */
export interface JournalReading {
  /** Index of the file that holds the newest complete generation. */
  readonly file: number;
  readonly newest: JournalGeneration;
  /** The highest generation number found in either file, even if that generation is incomplete. */
  readonly highest: number;
}

/**
 * Reads both files of a journal and returns the newest complete generation. Ignores a final flush that is *torn*: only
 * partly written, because of a crash. If a record that had been synced is unreadable, the journal can't be trusted. The
 * result is then a string that describes the damage.
 *
 * An unreadable record is either torn, or was damaged after it was synced. A flush is written only after the previous
 * flush is synced, so the two cases can be told apart:
 * - If a later flush exists, the record was synced and has been damaged since. The snapshot counts as the generation's
 *   first flush.
 * - If no later flush exists, the record is treated as torn.
 *
 * Damage in the older generation doesn't matter if the newer generation is complete, because each generation contains
 * the whole state. Such damage is normal: each new generation overwrites the older file, and a crash can interrupt that
 * write.
 */
export function readJournal(files: readonly Uint8Array[], diskId: Uint8Array): JournalReading | string {
  let best: JournalReading | undefined;
  let damage: DamagedGeneration | undefined;
  let highest = 0;
  for (const [file, bytes] of files.entries()) {
    eachRecord(bytes, 0, (record) => {
      highest = Math.max(highest, record.generation);
    });
    const newest = readGeneration(bytes, diskId);
    if (typeof newest === 'string') return `state.${file} ${newest}`;
    if (newest !== undefined && 'sentence' in newest) {
      const { generation, sentence } = newest;
      if (damage === undefined || generation > damage.generation) {
        damage = { generation, sentence: `state.${file} ${sentence}` };
      }
    } else if (newest !== undefined && (best === undefined || newest.generation > best.newest.generation)) {
      best = { file, newest, highest };
    }
  }
  if (damage !== undefined && damage.generation > (best?.newest.generation ?? -1)) return damage.sentence;
  if (best === undefined) return 'neither state.0 nor state.1 holds a complete generation';
  for (const [file, bytes] of files.entries()) {
    let lost = false;
    eachRecord(bytes, 0, (record) => {
      lost ||= record.generation > best.newest.generation && record.flushStart > 0;
    });
    if (lost) return `state.${file} has records of a generation whose beginning can't be read`;
  }
  return { ...best, highest };
}

interface DamagedGeneration {
  readonly generation: number;
  readonly sentence: string;
}

function readGeneration(
  bytes: Uint8Array,
  diskId: Uint8Array,
): JournalGeneration | DamagedGeneration | string | undefined {
  const start = readJournalRecord(bytes, 0);
  if (start?.kind !== 'start' || start.number !== 0) return undefined;
  if (!sameBytes(start.diskId, diskId)) return 'has a disk id that differs from the one in meta';
  const states = new Map<number, ReplicaState>();
  let at = start.length;
  let number = 1;
  let { lastReplicaId } = start;
  for (;;) {
    const record = readJournalRecord(bytes, at);
    if (record === undefined || record.kind === 'start') break;
    if (record.generation !== start.generation || record.number !== number) break;
    if (record.kind === 'removed') states.delete(record.replicaId);
    else states.set(record.state.replicaId, record.state);
    lastReplicaId = Math.max(lastReplicaId, record.kind === 'removed' ? record.replicaId : record.state.replicaId);
    at += record.length;
    number++;
  }
  let damaged = false;
  eachRecord(bytes, at, (record) => {
    damaged ||= record.generation === start.generation && record.flushStart > number;
  });
  if (damaged) {
    const sentence = `is damaged at byte ${at}: record ${number} of generation ${start.generation} is gone`;
    return { generation: start.generation, sentence };
  }
  if (number < start.snapshotRecords) return undefined;
  return { generation: start.generation, states: [...states.values()], lastReplicaId, end: at };
}

/**
 * Corrects, in `bytes`, each record in which a single bit has flipped. Without this, such a record in the last flush
 * would pass for torn, and its change would be undone.
 */
export function correctRecords(bytes: Uint8Array): void {
  const buffer = asBuffer(bytes);
  for (let at = 0; at + journalAlignment <= bytes.length;) {
    const isUnused = buffer.readUInt32BE(at + 4) === 0;
    at += (isUnused ? undefined : (readJournalRecord(bytes, at) ?? corrected(bytes, at))?.length) ?? journalAlignment;
  }
}

function corrected(bytes: Uint8Array, at: number): JournalRecord | undefined {
  const last = Math.min(at + replicaRecordBytes, bytes.length);
  for (let end = at + journalAlignment; end <= last; end += journalAlignment) {
    const bit = flippedBit(bytes, at, at + 4, end);
    if (bit === undefined) continue;
    bytes[bit.position]! ^= bit.mask;
    const record = readJournalRecord(bytes, at);
    if (record !== undefined) return record;
    bytes[bit.position]! ^= bit.mask;
  }
  return undefined;
}

/** Calls `visit` with each intact record from byte `from` on, of whatever generation. */
export function eachRecord(bytes: Uint8Array, from: number, visit: (record: JournalRecord) => void): void {
  for (let at = from; at < bytes.length; at += journalAlignment) {
    const record = readJournalRecord(bytes, at);
    if (record !== undefined) visit(record);
  }
}
