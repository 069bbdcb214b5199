/**
 * The state journal stores the state of all replicas in a data folder, such as their terms and recovery points. A
 * *replica* is this broker's copy of a partition. The journal has two append-only files, `state.0` and `state.1`. Each
 * file holds one *generation* of the state. A new generation always overwrites the older of the two.
 *
 * ```
 * opening ── rewrite the newest generation, write a new one, sync each ──► open
 * open ──┬─ records of a flush written and synced ──► open
 *        ├─ file full: new generation in the other file ──► open
 *        ├─ disk full: retry the write when there is space ──► open
 *        └─ any other write error ──► failed (final)
 * ```
 *
 * A generation begins with a snapshot of every replica's state, and later changes follow. The generation is valid as
 * soon as its snapshot is completely on disk. Until then, the other file holds the newest valid generation and is not
 * changed.
 *
 * At each start, taskd writes a new generation over the older file. But the previous process might have died before it
 * synced the newest generation. That generation is then only in the page cache, and the older file holds the only
 * generation that is really on disk. So taskd first writes the newest generation again to the same place, and syncs it.
 * Only then does it overwrite the older file.
 */

import { ErrorCode, TaskdError } from '../../base/errors.js';
import type { Clock } from '../../runtime/clock.js';
import type { FileHandle, Files } from '../../runtime/files.js';
import { elapse } from '../../runtime/waiting.js';
import {
  replicaRecordBytes,
  startRecordBytes,
  writeRemovedRecord,
  writeReplicaRecord,
  writeStartRecord,
} from './journal-record.js';
import { correctRecords, readJournal } from './journal-scan.js';
import type { ReplicaState } from './replica-state.js';
import { readRange } from './segment-scan.js';
import { fullRetryMs, shortageOf, storageFailed } from './storage-error.js';

export const journalNames: readonly string[] = ['state.0', 'state.1'];

/**
 * Minimum space for a generation. This space is filled with zeros in advance, so that later writes need no new disk
 * blocks. That doesn't help on btrfs and ZFS, which need new blocks for every write.
 */
export const generationBytesMin: number = 256 * 1024;
/** Maximum size of a journal file. A larger file can't be a real journal, and is rejected. */
export const journalFileBytesMax: number = 256 * 1024 * 1024;

const remedy =
  'run "taskctl log repair DATA_FOLDER --keep", or restore the whole data folder from a copy made while taskd was stopped';

/**
 * Reads both files of a journal, and corrects single flipped bits in memory. Adds their handles to `handles`, which the caller must close even after an error.
 * Rejects with STORAGE_FAILED if a file is missing or empty.
 */
export async function readJournalFiles(
  files: Files,
  folder: string,
  mode: 'read' | 'write',
  handles: FileHandle[],
): Promise<Uint8Array[]> {
  const contents: Uint8Array[] = [];
  for (const [file, name] of journalNames.entries()) {
    if (!(await files.exists(`${folder}/${name}`))) throw journalFileLost(folder, file, 'missing');
    const handle = await files.open(`${folder}/${name}`, mode);
    handles.push(handle);
    const size = await handle.size();
    if (size === 0) throw journalFileLost(folder, file, 'empty');
    if (size > journalFileBytesMax)
      throw storageFailed(`${folder}/${name} has ${size} bytes, too many for a journal`, remedy);
    contents.push(await readRange(handle, 0, size));
    correctRecords(contents.at(-1)!);
  }
  return contents;
}

/**
 * Returns the error for a missing or empty journal file. A crash can't leave a file missing or empty, because both
 * files are synced before the folder is first used. Continuing with the remaining file is unsafe, because it may hold
 * the older generation. Using that generation would roll back leader terms and lose recently created replicas.
 */
function journalFileLost(folder: string, file: number, how: 'missing' | 'empty'): TaskdError {
  const other = journalNames[1 - file]!;
  const what = `${folder}/${journalNames[file]!} is ${how}; it is one of two files of the state journal, and ${other} may be the older one, so it can't be used alone`;
  return storageFailed(what, `put the same file back if it was moved (not an older copy of it), or ${remedy}`);
}

/** Returns the names and contents of the files of a new journal that holds `states`. */
export function newJournalFiles(diskId: Uint8Array, states: readonly ReplicaState[]): [string, Uint8Array][] {
  const lastReplicaId = states.reduce((most, { replicaId }) => Math.max(most, replicaId), 0);
  const contents = [encodeGeneration(1, diskId, lastReplicaId, states), new Uint8Array(generationBytesMin)];
  return journalNames.map((name, file) => [name, contents[file]!]);
}

export function encodeGeneration(
  generation: number,
  diskId: Uint8Array,
  lastReplicaId: number,
  states: readonly ReplicaState[],
): Uint8Array {
  const bytes = new Uint8Array(startRecordBytes + states.length * replicaRecordBytes);
  writeStartRecord(bytes, 0, generation, states.length + 1, diskId, lastReplicaId);
  for (const [i, state] of states.entries()) {
    const header = { generation, number: i + 1, flushStart: 0 };
    writeReplicaRecord(bytes, startRecordBytes + i * replicaRecordBytes, header, state);
  }
  return bytes;
}

export class StateJournal {
  /** Called on a full disk. Resolves with true if it freed some space. The write is then tried again immediately. */
  makeRoom: () => Promise<boolean> = () => Promise.resolve(false);
  /** Called after a write that failed on a full disk has been retried and synced. */
  onRoomUsed: () => void = () => {};
  /** If true, a write on a full disk waits for space instead of failing. */
  waitsForSpace = false;
  /** Called once at the first write error. */
  onFailed: (error: TaskdError) => void = () => {};
  readonly #clock: Clock;
  readonly #diskId: Uint8Array;
  readonly #handles: readonly FileHandle[];
  readonly #sizes: number[];
  readonly #states: Map<number, ReplicaState>;
  readonly #changed = new Set<ReplicaState>();
  /** Ids of replicas removed since the last flush. */
  readonly #removed = new Set<number>();
  #lastReplicaId: number;
  #file = 0;
  #generation: number;
  #end = 0;
  #number = 0;
  #writing: Promise<void> = Promise.resolve();
  #next: Promise<void> | undefined;
  #failed: TaskdError | undefined;
  #isClosed = false;

  private constructor(
    clock: Clock,
    diskId: Uint8Array,
    handles: readonly FileHandle[],
    sizes: number[],
    states: readonly ReplicaState[],
    lastReplicaId: number,
    generation: number,
  ) {
    this.#clock = clock;
    this.#diskId = diskId;
    this.#handles = handles;
    this.#sizes = sizes;
    this.#states = new Map(states.map((state) => [state.replicaId, state]));
    this.#lastReplicaId = lastReplicaId;
    this.#generation = generation;
  }

  /**
   * Creates the journal of a new data folder. The content of the files is durable when it resolves. The caller must
   * sync the folder.
   */
  static async create(clock: Clock, files: Files, folder: string, diskId: Uint8Array): Promise<StateJournal> {
    const handles: FileHandle[] = [];
    for (const name of journalNames) {
      if (await files.exists(`${folder}/${name}`)) await files.remove(`${folder}/${name}`);
      handles.push(await files.open(`${folder}/${name}`, 'create'));
    }
    const journal = new StateJournal(clock, diskId, handles, [0, 0], [], 0, 0);
    // The first generation goes to `state.0`. Allocate `state.1` now too, because the next start writes to it, and the
    // disk may be full by then.
    await handles[1]!.write([new Uint8Array(generationBytesMin)], 0);
    await handles[1]!.dataSync();
    journal.#sizes[1] = generationBytesMin;
    journal.#file = 1;
    await journal.#writeGeneration();
    return journal;
  }

  /**
   * Reads the journal and begins a new generation. Resolves when the new generation is durable. If the journal is
   * damaged, rejects with STORAGE_FAILED and changes nothing.
   */
  static async open(clock: Clock, files: Files, folder: string, diskId: Uint8Array): Promise<StateJournal> {
    const handles: FileHandle[] = [];
    try {
      const contents = await readJournalFiles(files, folder, 'write', handles);
      const reading = readJournal(contents, diskId);
      if (typeof reading === 'string')
        throw storageFailed(`the state journal in ${folder} is damaged: ${reading}`, remedy);
      const sizes = contents.map((bytes) => bytes.length);
      const { states, lastReplicaId } = reading.newest;
      const journal = new StateJournal(clock, diskId, handles, sizes, states, lastReplicaId, reading.highest);
      journal.#file = reading.file;
      await handles[reading.file]!.write([contents[reading.file]!.subarray(0, reading.newest.end)], 0);
      await handles[reading.file]!.dataSync();
      await journal.#writeGeneration();
      return journal;
    } catch (error) {
      for (const handle of handles) await handle.close();
      throw error;
    }
  }

  states(): IterableIterator<ReplicaState> {
    return this.#states.values();
  }

  /** A replica id that was never used in this data folder. */
  newReplicaId(): number {
    return ++this.#lastReplicaId;
  }

  /** Marks `state` as new or changed. The next flush writes the values that `state` has at that time. */
  put(state: ReplicaState): void {
    this.#states.set(state.replicaId, state);
    this.#changed.add(state);
  }

  /** Marks a replica as removed. This is durable after the next flush. The replica's id is never used again. */
  remove(state: ReplicaState): void {
    if (!this.#states.delete(state.replicaId)) return;
    this.#changed.delete(state);
    this.#removed.add(state.replicaId);
  }

  /**
   * Makes every `put` and `remove` so far durable. Flushes requested in the same event-loop turn, or while an earlier
   * flush runs, share one write and one fdatasync. Rejects with DRAINING after `close`.
   */
  flush(): Promise<void> {
    if (this.#isClosed) return Promise.reject(new TaskdError(ErrorCode.DRAINING, 'the state journal is closed'));
    this.#next ??= this.#flushNext();
    return this.#next;
  }

  /** Finishes the requested flushes, then closes the files. */
  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    await (this.#next ?? this.#writing).catch(() => {});
    for (const handle of this.#handles) await handle.close();
  }

  async #flushNext(): Promise<void> {
    const before = this.#writing;
    await new Promise<void>((resolve) => this.#clock.defer(resolve));
    await before.catch(() => {});
    this.#writing = this.#next ?? this.#writing;
    this.#next = undefined;
    if (this.#failed !== undefined) throw this.#failed;
    try {
      await this.#writeChanges();
    } catch (error) {
      this.#failed = storageFailed(
        'the state journal could not be written',
        'taskd is shutting down; repair the disk, then restart taskd',
        error,
      );
      // During shutdown, `waitsForSpace` is false, so a full disk makes the write fail. Don't pass that to `onFailed`:
      // the next start simply recovers as it would from a crash.
      if (this.waitsForSpace || shortageOf(error) === undefined) this.onFailed(this.#failed);
      throw this.#failed;
    }
  }

  async #writeChanges(): Promise<void> {
    const length = (this.#changed.size + this.#removed.size) * replicaRecordBytes;
    if (length === 0) return;
    if (this.#end + length > this.#capacity()) return this.#writeGeneration();
    const bytes = new Uint8Array(length);
    const flushStart = this.#number;
    let at = 0;
    const generation = this.#generation;
    for (const state of this.#changed) {
      writeReplicaRecord(bytes, at, { generation, number: this.#number++, flushStart }, state);
      at += replicaRecordBytes;
    }
    for (const replicaId of this.#removed) {
      writeRemovedRecord(bytes, at, { generation, number: this.#number++, flushStart }, replicaId);
      at += replicaRecordBytes;
    }
    this.#changed.clear();
    this.#removed.clear();
    const position = this.#end;
    this.#end += length;
    await this.#write(bytes, position);
  }

  /** Writes all states as a new generation into the other file. */
  async #writeGeneration(): Promise<void> {
    this.#file = 1 - this.#file;
    this.#generation++;
    const bytes = encodeGeneration(this.#generation, this.#diskId, this.#lastReplicaId, [...this.#states.values()]);
    this.#number = this.#states.size + 1;
    this.#changed.clear();
    this.#removed.clear();
    this.#end = bytes.length;
    await this.#write(bytes, 0);
  }

  /** Maximum size of the current generation. Beyond it, a new generation begins in the other file. */
  #capacity(): number {
    return Math.max(generationBytesMin, 4 * (startRecordBytes + this.#states.size * replicaRecordBytes));
  }

  async #write(bytes: Uint8Array, position: number): Promise<void> {
    const handle = this.#handles[this.#file]!;
    const end = position + bytes.length;
    const ahead = Math.max(0, this.#capacity() - Math.max(end, this.#sizes[this.#file]!));
    const hasAhead = end > this.#sizes[this.#file]! && ahead > 0;
    const wasFull = await this.#writeWhenRoom(handle, hasAhead ? [bytes, new Uint8Array(ahead)] : [bytes], position);
    this.#sizes[this.#file] = Math.max(this.#sizes[this.#file]!, end + (hasAhead && !wasFull ? ahead : 0));
    await handle.dataSync();
    if (wasFull) this.onRoomUsed();
  }

  /**
   * Writes `chunks`. The first chunk is the data. An optional second chunk holds zeros that preallocate space. If the
   * disk is full, retries without the zeros. Returns true if it had to retry. Unlike a failed sync, a failed write is
   * safe to repeat.
   */
  async #writeWhenRoom(handle: FileHandle, chunks: readonly Uint8Array[], position: number): Promise<boolean> {
    for (let isFull = false; ; isFull = true) {
      try {
        await handle.write(isFull ? chunks.slice(0, 1) : chunks, position);
        return isFull;
      } catch (error) {
        if (shortageOf(error) !== 'the disk is full') throw error;
        if (await this.makeRoom()) continue;
        if (!this.waitsForSpace) throw error;
        await elapse(this.#clock, fullRetryMs);
      }
    }
  }
}
