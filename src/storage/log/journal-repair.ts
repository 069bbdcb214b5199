/** Reads what is left of a data folder's `meta` and state journal, and writes them again, for a repair. */

import { type Bit, onlyValidFlip } from '../../base/bit-flip.js';
import { sameBytes } from '../../base/bytes.js';
import { hexOf } from '../../base/digest.js';
import { ErrorCode, TaskdError } from '../../base/errors.js';
import { newerData, ownRelease } from '../../model/releases.js';
import type { Files } from '../../runtime/files.js';
import { readFile, replaceFile } from '../../runtime/whole-file.js';
import { readHeader, saltOf } from '../batch/header.js';
import { readMeta } from './data-folder.js';
import { diskIdBytes, type JournalRecord } from './journal-record.js';
import { correctRecords, eachRecord, readJournal } from './journal-scan.js';
import { decodeMeta, type Meta, metaFileBytesMax } from './meta-file.js';
import { type ReplicaState, replicaFolder } from './replica-state.js';
import { segmentBase, segmentName } from './segment.js';
import { isSnapshotName } from './snapshot-file.js';
import { encodeGeneration, generationBytesMin, journalFileBytesMax, journalNames } from './state-journal.js';

/** How much of a segment is searched for a header, from which the salt follows. */
const searchedBytes = 16 * 1024 * 1024;

export interface FoundJournal {
  /** Undefined if the journal is damaged. */
  readonly states: readonly ReplicaState[] | undefined;
  /** The intact records of both files, oldest first. */
  readonly records: readonly JournalRecord[];
  readonly diskId: Uint8Array;
}

export interface FoundMeta {
  /** Undefined if `meta` is missing, or more than one bit of it is damaged. */
  readonly meta: Meta | undefined;
  readonly flip?: Bit;
}

/** Rejects like `readDataFolder` if this isn't a data folder, or needs a newer release. */
export async function findMeta(files: Files, folder: string): Promise<FoundMeta> {
  const bytes = await readFile(files, `${folder}/meta`, metaFileBytesMax);
  if (bytes === undefined) {
    if (await files.exists(`${folder}/data/0`)) return { meta: undefined };
    const what = `${folder} is not a taskd data folder: there is no file "meta" in it`;
    throw new TaskdError(ErrorCode.INVALID, `${what}; pass the folder that taskd uses as --data`);
  }
  const meta = decodeMeta(bytes);
  const flip =
    typeof meta === 'object' ? undefined : onlyValidFlip(bytes, (each) => typeof decodeMeta(each) === 'object');
  if (flip === undefined) return { meta: meta === undefined ? meta : await readMeta(files, folder, undefined) };
  bytes[flip.position]! ^= flip.mask;
  const corrected = decodeMeta(bytes) as Meta;
  if (corrected.needs.rules > ownRelease.rules) throw newerData(folder, corrected.needs);
  return { meta: corrected, flip };
}

/** Rejects with INVALID if the journal is that of another folder. */
export async function findJournal(files: Files, folder: string, meta: Meta | undefined): Promise<FoundJournal> {
  const contents: Uint8Array[] = [];
  const records: JournalRecord[] = [];
  for (const name of journalNames) {
    const bytes = (await readFile(files, `${folder}/${name}`, journalFileBytesMax)) ?? new Uint8Array(0);
    correctRecords(bytes);
    eachRecord(bytes, 0, (record) => records.push(record));
    contents.push(bytes);
  }
  records.sort((a, b) => a.generation - b.generation || a.number - b.number);
  const own = records.findLast((record) => record.kind === 'start')?.diskId;
  const diskId = meta === undefined ? (own ?? new Uint8Array(diskIdBytes)) : Buffer.from(meta.diskId, 'hex');
  if (own !== undefined && !sameBytes(own, diskId)) {
    const what = `the state journal in ${folder} belongs to the disk ${hexOf(own)}, but "meta" to ${hexOf(diskId)}`;
    throw new TaskdError(ErrorCode.INVALID, `${what}; put back the files of one folder only`);
  }
  const reading = contents.some(({ length }) => length === 0) ? 'a file is lost' : readJournal(contents, diskId);
  return { states: typeof reading === 'string' ? undefined : reading.newest.states, records, diskId };
}

/**
 * Derives the state of each log from its folder and its latest readable journal record. Terms and recovery points may be
 * too low: the caller must raise them to those of the logs' batches.
 */
export async function deriveStates(files: Files, folder: string, { records }: FoundJournal): Promise<ReplicaState[]> {
  const known = new Map(
    records.flatMap((each) => (each.kind === 'replica' ? [[each.state.replicaId, each.state]] : [])),
  );
  const states = new Map<string, ReplicaState>();
  for (const topic of await files.list(`${folder}/data`)) {
    if (!topic.isFolder || !/^\d{1,10}$/.test(topic.name)) continue;
    for (const { name } of await files.list(`${folder}/data/${topic.name}`)) {
      const match = /^(\d{1,5})-(\d{1,15})$/.exec(name);
      if (match === null) continue;
      const place = { topicId: Number(topic.name), partition: Number(match[1]), replicaId: Number(match[2]) };
      const key = `${place.topicId}/${place.partition}`;
      if (place.replicaId < (states.get(key)?.replicaId ?? 0)) continue;
      states.set(key, await deriveState(files, folder, place, known.get(place.replicaId)));
    }
  }
  return [...states.values()];
}

async function deriveState(
  files: Files,
  folder: string,
  place: Pick<ReplicaState, 'topicId' | 'partition' | 'replicaId'>,
  known: ReplicaState | undefined,
): Promise<ReplicaState> {
  const path = `${folder}/${replicaFolder(place)}`;
  const names = (await files.list(path)).map(({ name }) => name);
  const bases = names.flatMap((name) => segmentBase(name) ?? []);
  const snapshot = names.findLast(isSnapshotName);
  const logStart = Math.max(known?.logStart ?? 0, bases[0] ?? 0);
  return {
    ...place,
    salt: known?.salt ?? (await saltIn(files, path, bases)),
    term: known?.term ?? 0,
    logStart,
    recoveryPoint: Math.max(logStart, known?.recoveryPoint ?? 0),
    snapshotEnd: snapshot === undefined ? undefined : Number.parseInt(snapshot, 10),
    clean: undefined,
    point: undefined,
    truncationEnd: undefined,
  };
}

/** A log without a readable batch can have any salt. */
async function saltIn(files: Files, folder: string, bases: readonly number[]): Promise<number> {
  for (const base of bases) {
    const bytes = (await readFile(files, `${folder}/${segmentName(base)}`, searchedBytes))!;
    for (let position = 0; position < bytes.length; position++) {
      const header = readHeader(bytes, position);
      if (typeof header !== 'string' && header.baseOffset >= base) return saltOf(header, base, position);
    }
  }
  return 1;
}

/** The highest replica id that the journal or these states have used. */
export function lastReplicaId({ records }: FoundJournal, states: readonly ReplicaState[]): number {
  let last = states.reduce((most, { replicaId }) => Math.max(most, replicaId), 0);
  for (const record of records) {
    if (record.kind === 'start') last = Math.max(last, record.lastReplicaId);
    else last = Math.max(last, record.kind === 'removed' ? record.replicaId : record.state.replicaId);
  }
  return last;
}

/** Replaces the journal by one with these states. The first rename decides: its generation is above all others. */
export async function replaceJournal(
  files: Files,
  folder: string,
  found: FoundJournal,
  states: readonly ReplicaState[],
): Promise<void> {
  const generation = (found.records.at(-1)?.generation ?? 0) + 1;
  const bytes = encodeGeneration(generation, found.diskId, lastReplicaId(found, states), states);
  const zeros = new Uint8Array(generationBytesMin);
  await replaceFile(files, `${folder}/${journalNames[0]}`, bytes, zeros.subarray(bytes.length));
  await replaceFile(files, `${folder}/${journalNames[1]}`, zeros);
}
