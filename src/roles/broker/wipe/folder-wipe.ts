/** The part of a wipe that each broker performs on its own data folder, when the leader asks for it. */
import { busy, ErrorCode, isTaskdError } from '../../../base/errors.js';
import { alarmsTopicName } from '../../../model/system-topics.js';
import type { taskd } from '../../../net/wire/generated/messages.js';
import type { Runtime } from '../../../runtime/runtime.js';
import { elapse } from '../../../runtime/waiting.js';
import { type FieldPath, recordContent } from '../../../storage/batch/blank.js';
import type { LogStore } from '../../../storage/log/log-store.js';
import { OffsetSet } from '../../../storage/log/offset-set.js';
import { replicaFolder } from '../../../storage/log/replica-state.js';
import { isMissing } from '../artifacts/artifact-files.js';
import { backupIsRunning, heldName } from '../backup/held-files.js';

/** A wipe reads at most 64 MiB per second. */
const bytesPerMs = (64 * 1024 * 1024) / 1_000;
/** How long to wait for an obstacle that passes by itself, such as a reader of an old segment. */
const patienceMs = 60_000;

/** `Record.value`, in it `AlarmRecord.began` or `kept`, and in that `Alarm.error`. */
const alarmErrors: readonly FieldPath[] = [
  [2, 1, 10],
  [2, 6, 10],
];

/** A `BlankLogRequest` with its payload. */
export type LogOrder = Pick<taskd.BlankLogRequest, 'topic' | 'topicId' | 'partition' | 'logStart' | 'end'> & {
  readonly bits: Uint8Array;
};

/** Waits as long as reading `bytes` may take. */
export const paceWipe = ({ clock }: Runtime, bytes: number, stopping?: AbortSignal): Promise<void> =>
  elapse(clock, bytes / bytesPerMs, stopping);

/** Both methods resolve with sentences about what they leave. */
export class FolderWipe {
  readonly #runtime: Runtime;
  readonly #store: LogStore;
  readonly #folder: string;

  constructor(runtime: Runtime, store: LogStore, dataFolder: string) {
    this.#runtime = runtime;
    this.#store = store;
    this.#folder = dataFolder;
  }

  /** Blanks a log, once this broker's copy has caught up with the order. Deletes the copies that it has replaced. */
  blankLog({ topic, topicId, partition, logStart, end, bits }: LogOrder, stopping: AbortSignal): Promise<string[]> {
    return this.#patiently(stopping, async () => {
      const name = `partition ${partition} of ${topic}`;
      const log = await this.#store.open(topicId, partition).catch((error: unknown) => {
        if (!isTaskdError(error, ErrorCode.NOT_FOUND)) throw error;
      });
      if (log === undefined || log.logStart < logStart || Math.min(log.committedEnd, log.syncedEnd) < end) {
        throw busy(`its copy of ${name} is still catching up`, 100);
      }
      await log.blank({
        offsets: new OffsetSet(logStart, bits),
        fields: topic === alarmsTopicName ? alarmErrors : recordContent,
        pace: (bytes) => paceWipe(this.#runtime, bytes, stopping),
      });
      await this.#store.removeReplaced(log);
      const folder = `${this.#folder}/${replicaFolder(log)}`;
      const cut = (await this.#runtime.files.list(folder)).filter((file) => file.name.endsWith('.cut'));
      const left = cut.map((file) => `A repair has left ${folder}/${file.name}: delete it.`);
      if (log.gaps.length > 0) left.push(`The damaged records of ${name} stay until their segment is deleted.`);
      return left;
    });
  }

  /** Call this last. Waits until no backup keeps deleted files, and makes the deletions durable. */
  finish(stopping: AbortSignal): Promise<string[]> {
    return this.#patiently(stopping, async () => {
      const names = (await this.#runtime.files.list(this.#folder)).map(({ name }) => name);
      if (names.includes(heldName)) throw backupIsRunning();
      for (const name of ['artifacts', 'history']) await this.#syncFolders(`${this.#folder}/${name}`);
      const replaced = names.filter((name) => name.startsWith('before-restore-'));
      return replaced.map((name) => `${this.#folder}/${name} has the data from before a restore: delete it.`);
    });
  }

  /** Otherwise a loss of power could bring back files that were deleted below `folder`. */
  async #syncFolders(folder: string): Promise<void> {
    const { files } = this.#runtime;
    try {
      for (const { name, isFolder } of await files.list(folder))
        if (isFolder) await this.#syncFolders(`${folder}/${name}`);
      await files.syncFolder(folder);
    } catch (error) {
      if (!isMissing(error)) throw error;
    }
  }

  async #patiently<T>(stopping: AbortSignal, work: () => Promise<T>): Promise<T> {
    const { clock } = this.#runtime;
    for (let waitedMs = 0; ;) {
      try {
        return await work();
      } catch (error) {
        if (!isTaskdError(error, ErrorCode.BUSY) || waitedMs >= patienceMs) throw error;
        const pauseMs = Math.max(error.retryAfterMs ?? 0, waitedMs / 2, 10);
        waitedMs += pauseMs;
        await elapse(clock, pauseMs, stopping);
      }
    }
  }
}
