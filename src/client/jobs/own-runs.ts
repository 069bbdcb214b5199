import type { App, Stored } from '../../link/schedulers.js';
import type { taskd } from '../../net/wire/generated/messages.js';

export const keptRunsMax = 4_096;
export const keptBytesMax: number = 8 * 1024 * 1024;

export interface OwnRun {
  readonly jobsTopicId: number;
  readonly createdMs: number;
  readonly arguments: Uint8Array;
  readonly argumentsArtifact: string;
}

const noBytes = new Uint8Array(0);

/** Keeps the arguments of the runs that this client has submitted, so that the scheduler need not return them with a result. */
export class OwnRuns {
  /** The runs that were submitted and not yet awaited, by id. */
  readonly #kept = new Map<string, OwnRun>();
  #keptBytes = 0;
  /** False from when a limit is reached until the next `take`, so that a client that only submits keeps nothing. */
  #isKeeping = true;

  /** Call this when `record`, as it was written, has created the run `id`. The record's arguments must not change afterwards. */
  keep(id: string, { jobsTopicId }: App, stored: Stored, record: taskd.RunSubmit.$Properties): void {
    // A later submission can replace the arguments of a debounced run.
    if (!this.#isKeeping || record.debounce != null) return;
    const given = record.arguments ?? noBytes;
    this.#keptBytes += given.length;
    if (this.#kept.size < keptRunsMax && this.#keptBytes <= keptBytesMax) {
      const argumentsArtifact = record.argumentsArtifact ?? '';
      this.#kept.set(id, { jobsTopicId, createdMs: stored.appendTimestampMs, arguments: given, argumentsArtifact });
      return;
    }
    this.clear();
    this.#isKeeping = false;
  }

  /** Forgets all kept arguments. */
  clear(): void {
    this.#kept.clear();
    this.#keptBytes = 0;
  }

  /** Returns what is kept of the run, and forgets it. */
  take(id: string): OwnRun | undefined {
    this.#isKeeping = true;
    const own = this.#kept.get(id);
    if (own === undefined) return undefined;
    this.#kept.delete(id);
    this.#keptBytes -= own.arguments.length;
    return own;
  }
}
