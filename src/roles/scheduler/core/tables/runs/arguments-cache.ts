/**
 * Caches the arguments of runs that haven't ended. The arguments are copied one after another into chunks of 256 KiB. A
 * chunk is freed when all runs with arguments in it have ended. If the cache exceeds its maximum size, the oldest chunk
 * is dropped, and that chunk's arguments must be read from the log.
 *
 * The run table stores the position of each run's arguments, so the cache needs no object per run. A position is
 * `chunk number * chunkBytes + offset within the chunk`.
 */

import { digestTextLength } from '../../../../../base/digest.js';
import type { Range } from '../../../../../net/wire/fields.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { StoredRecord } from '../../../../../storage/batch/record.js';
import { newSubmitFields, noBytes, readSubmit, tryDecode } from '../../formats/hot-records.js';

const chunkBytes = 256 * 1024;

interface Chunk {
  readonly bytes: Uint8Array;
  /** The same as `bytes.buffer`. `get` creates its views from this, which is faster than `bytes.subarray(…)`. */
  readonly memory: ArrayBuffer;
  /** Number of entries that have not been released. */
  live: number;
}

export class ArgumentsCache {
  readonly #chunksMax: number;
  readonly #chunks: Map<number, Chunk> = new Map<number, Chunk>();
  /** Position of the next entry. Starts above 0, because 0 means "not in the cache". */
  #end = 4;

  constructor(bytesMax: number) {
    this.#chunksMax = Math.max(1, Math.floor(bytesMax / chunkBytes));
  }

  /** Copies the bytes and returns their position, or 0 if they don't fit into a chunk. */
  add(source: Uint8Array, start: number, end: number): number {
    const length = end - start;
    if (length + 4 > chunkBytes) return 0;
    let within = this.#end % chunkBytes;
    if (within + 4 + length > chunkBytes) {
      this.#end += chunkBytes - within;
      within = 0;
    }
    const number = Math.floor(this.#end / chunkBytes);
    const chunk = this.#chunks.get(number) ?? this.#addChunk(number);
    chunk.live++;
    const { bytes } = chunk;
    bytes[within] = length;
    bytes[within + 1] = length >>> 8;
    bytes[within + 2] = length >>> 16;
    if (length > 64) bytes.set(source.subarray(start, end), within + 4);
    else for (let i = 0; i < length; i++) bytes[within + 4 + i] = source[start + i]!;
    const position = this.#end;
    this.#end += 4 + length;
    return position;
  }

  /**
   * Returns the entry at `position`, or undefined if its chunk was dropped. The result is a view of the chunk's memory.
   * It stays valid even if the chunk is dropped later.
   */
  get(position: number): Uint8Array | undefined {
    const number = Math.floor(position / chunkBytes);
    const chunk = this.#chunks.get(number);
    if (chunk === undefined || position === 0) return undefined;
    const { bytes, memory } = chunk;
    const within = (position - number * chunkBytes) | 0;
    const length = bytes[within]! | (bytes[within + 1]! << 8) | (bytes[within + 2]! << 16);
    return new Uint8Array(memory, within + 4, length);
  }

  /** Releases the entry at `position`. Call it once per entry. */
  release(position: number): void {
    const number = Math.floor(position / chunkBytes);
    const chunk = this.#chunks.get(number);
    if (chunk === undefined) return;
    chunk.live--;
    // The newest chunk must stay, because it is still being filled.
    if (chunk.live === 0 && number < Math.floor(this.#end / chunkBytes)) this.#chunks.delete(number);
  }

  /** Memory in use, in bytes. */
  get bytes(): number {
    return this.#chunks.size * chunkBytes;
  }

  #addChunk(number: number): Chunk {
    // If the previous chunk became empty while it was still being filled, `release` had to keep it. Delete it now.
    if (this.#chunks.get(number - 1)?.live === 0) this.#chunks.delete(number - 1);
    const memory = Buffer.allocUnsafeSlow(chunkBytes).buffer;
    const chunk = { bytes: new Uint8Array(memory), memory, live: 0 };
    this.#chunks.set(number, chunk);
    if (this.#chunks.size > this.#chunksMax) {
      const oldest = this.#chunks.keys().next().value!;
      this.#chunks.delete(oldest);
    }
    return chunk;
  }
}

const submit = newSubmitFields();

const fromUtf8 = new TextDecoder();

/** A run's arguments: either inline bytes, or the digest of the artifact that contains them. */
export interface RunArguments {
  readonly arguments: Uint8Array;
  readonly argumentsArtifact: string;
}

const noArguments: RunArguments = { arguments: noBytes, argumentsArtifact: '' };

/**
 * Decodes a digest field. Truncates a value that is longer than a valid digest. Otherwise a message that includes the
 * value could exceed the frame size limit.
 */
export function digestIn(value: Uint8Array, { start, end }: Range): string {
  return start === end ? '' : fromUtf8.decode(value.subarray(start, Math.min(end, start + digestTextLength)));
}

/** Returns the child that a RunStep or a CallTaken describes, if any. */
export function childIn({ type, value = noBytes }: StoredRecord): taskd.RunSubmit | undefined {
  const holder =
    type === taskd.RecordType.RUN_STEP
      ? tryDecode(taskd.RunStep, value)?.step
      : type === taskd.RecordType.CALL_TAKEN
        ? tryDecode(taskd.CallTaken, value)
        : undefined;
  return (holder?.child as taskd.RunSubmit | null | undefined) ?? undefined;
}

function startIn({
  type,
  value = noBytes,
}: StoredRecord): Pick<taskd.RunSubmit, 'arguments' | 'argumentsArtifact'> | undefined {
  if (type === taskd.RecordType.RUN_SIGNAL)
    return (tryDecode(taskd.RunSignal, value)?.start as taskd.RunSubmit | null) ?? undefined;
  const report = type === taskd.RecordType.RUN_REPORT ? tryDecode(taskd.RunReport, value) : undefined;
  return report && { arguments: report.result, argumentsArtifact: report.resultArtifact };
}

/** Returns the version of a job that a JobPut or a JobStaged has. */
export function putIn({ type, value = noBytes }: StoredRecord): taskd.JobPut | undefined {
  if (type === taskd.RecordType.JOB_PUT) return tryDecode(taskd.JobPut, value);
  const staged = type === taskd.RecordType.JOB_STAGED ? tryDecode(taskd.JobStaged, value) : undefined;
  return (staged?.put as taskd.JobPut | null | undefined) ?? undefined;
}

const codecsWithArguments = new Map<number, { decode(value: Uint8Array): taskd.JobRun | taskd.RunReplay }>([
  [taskd.RecordType.JOB_RUN, taskd.JobRun],
  [taskd.RecordType.RUN_REPLAY, taskd.RunReplay],
]);

/** Returns the arguments in a RunSubmit, JobPut, JobStaged, JobRun, RunReplay or RunSignal, in a restart, or in a record that created a child. */
export function argumentsOf(record: StoredRecord): RunArguments {
  const { type, value = noBytes } = record;
  if (type === taskd.RecordType.RUN_SUBMIT) {
    if (!readSubmit(value, submit)) return noArguments;
    const { start, end } = submit.arguments;
    return { arguments: value.subarray(start, end), argumentsArtifact: digestIn(value, submit.artifact) };
  }
  const codec = codecsWithArguments.get(type);
  const message = codec === undefined ? (putIn(record) ?? startIn(record) ?? childIn(record)) : tryDecode(codec, value);
  // A run that was created by a malformed record never starts, so its arguments aren't needed.
  if (message === undefined) return noArguments;
  const argumentsArtifact = message.argumentsArtifact.slice(0, digestTextLength);
  return { arguments: message.arguments ?? noBytes, argumentsArtifact };
}
