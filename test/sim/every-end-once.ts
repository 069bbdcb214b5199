/**
 * Checker: *a reader of events gets each ended run exactly once*, with its outcome. The reader stores its cursor together
 * with each event, and continues from it when it is restarted.
 */
import { ErrorCode, isTaskdError } from '../../src/base/errors.js';
import type { TaskdClient } from '../../src/client/client.js';
import type { Run } from '../../src/model/run.js';
import type { Runtime } from '../../src/runtime/runtime.js';
import { elapse } from '../../src/runtime/waiting.js';

export class EveryEndOnce {
  readonly runs: Map<string, Run> = new Map<string, Run>();
  #cursor: string | undefined;

  get hasBegun(): boolean {
    return this.#cursor !== undefined;
  }

  /** Reads for ever, sometimes slowly. Rejects if a run is repeated, or if the cursor is refused. */
  async read(client: TaskdClient, app: string, { clock, random }: Runtime, isMine: () => boolean): Promise<void> {
    for (; ; await elapse(clock, random.below(3_000))) {
      const events = client.apps.events(app, { after: this.#cursor });
      const first = await events.cursor().catch((error: unknown) => {
        const { OFFSET_OUT_OF_RANGE, DATA_REPLACED, INVALID } = ErrorCode;
        if (!isTaskdError(error) || isTaskdError(error, OFFSET_OUT_OF_RANGE, DATA_REPLACED, INVALID)) throw error;
      });
      if (first === undefined) continue;
      if (isMine()) this.#cursor = first;
      for await (const { cursor, run } of events) {
        if (!isMine()) return;
        if (this.runs.has(run.id)) throw new Error(`the end of run ${run.id} was yielded twice`);
        this.runs.set(run.id, run);
        this.#cursor = cursor;
        if (random.below(20) === 0) await elapse(clock, random.below(1_000));
        if (random.below(20) === 0) break;
      }
    }
  }
}
