import type { TypedRecord } from '../../../model/state-growth.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { noBytes, tryDecode } from './formats/hot-records.js';
import { addAppBytes, sample } from './queries/app-bytes.js';
import { recordRowOf } from './replay/records/record-types.js';
import type { ShardState } from './tables/shard-state.js';

const { RunState } = taskd;
const liveStates = [RunState.SCHEDULED, RunState.READY, RunState.RETRY_WAIT, RunState.RUNNING, RunState.CANCELLING];

/** About the size of a row of the run table whose run has ended. */
const rowBytes = 100;
/** Fewer ended runs are not worth forgetting. Each KiB of a journal counts as one more. */
const endedRunsMin = 256;

/**
 * A smaller backlog is not what fills the memory. Refusing runs would free nothing, and so would never end. When the
 * memory is full, they are refused whatever the cause.
 */
export const backlogMin = 1_000;
/** How many idempotency keys `tidy` checks. The error of its estimate is below 1 % of all keys. */
const sampledKeysMax = 32_768;
/** More than the ended runs that a shard keeps, without bursts. */
const weighedRunsMax = 250_000;

/** What a shard keeps in memory, and what it can give up. */
export class ShardMemory {
  readonly #state: ShardState;

  constructor(state: ShardState) {
    this.#state = state;
  }

  /** The number of runs in memory, including ended ones. */
  get runs(): number {
    return this.#state.runs.size;
  }

  /**
   * Frees unused parts of the run table. `backlog` counts unfinished runs, dead letters, held keys, jobs and settings.
   * `spareBytes` is the room that new ones can use again. `copiedBytes` is the size of the jobs' arguments, which unlike
   * other state are as large in a checkpoint as in memory. `backlog` is exact only below `backlogMin`.
   */
  tidy(wallMs: number): { backlog: number; unfinished: number; spareBytes: number; copiedBytes: number } {
    const { runs, queues, relations, jobs, journals } = this.#state;
    const { slots, bytes } = relations.keys.table;
    const keys = this.#heldKeys(wallMs);
    // Only new keys remove expired ones, so these count as spare room.
    const spareKeyBytes = slots === 0 ? 0 : bytes * (1 - keys / slots);
    let [unfinished, dead] = [0, 0];
    for (const app of queues.apps.values()) {
      for (const state of liveStates) unfinished += app.counts[state]!;
      dead += app.counts[RunState.DEAD]! + app.counts[RunState.TIMED_OUT]!;
    }
    let copiedBytes = 0;
    for (const job of jobs.all()) copiedBytes += job.argumentsBytes;
    // What is large counts once more for each KiB.
    let units = jobs.size + this.#state.accounts.size + this.#state.receipts.size + Math.floor(copiedBytes / 1_024);
    if (runs.size > weighedRunsMax) units += backlogMin;
    else if (unfinished + dead < backlogMin && journals.size > 0) {
      runs.walkDown(Number.POSITIVE_INFINITY, (row) => {
        if (runs.isLive(row) || runs.isDeadLetter(row)) units += journals.memoryBytesOf(row) >> 10;
        return true;
      });
    }
    for (const { budgets, calendars, pauses } of queues.apps.values()) {
      units += pauses?.names.size ?? 0;
      for (const budget of budgets.values()) units += 1 + this.#state.accounts.ownCount(budget);
      for (const { size } of calendars.values()) units += 1 + (size >> 5);
    }
    return {
      backlog: unfinished + dead + keys + units,
      unfinished,
      copiedBytes,
      spareBytes: runs.shrink() * rowBytes + spareKeyBytes + runs.terms.spareBytes,
    };
  }

  /** The number of idempotency keys that runs hold. Time alone frees a key, so replay can't count them. */
  #heldKeys(wallMs: number): number {
    const { runs, relations } = this.#state;
    const { table, run, untilMs } = relations.keys;
    let held = 0;
    sample(table.slots, sampledKeysMax, (slot, weight) => {
      const id = run.get(slot);
      if (id >= 0 && (wallMs < untilMs.get(slot) || (runs.find(id) !== 0 && runs.isLive(runs.find(id)))))
        held += weight;
    });
    return Math.round(held);
  }

  /** Adds each app's estimated bytes in this shard. */
  addAppBytes(bytesByApp: Map<number, number>, wallMs: number): void {
    const { size } = this.#state.relations.keys.table;
    addAppBytes(this.#state, size && Math.min(1, this.#heldKeys(wallMs) / size), bytesByApp);
  }

  /** The app of the run that a client's record names, if it names one that the shard has. */
  appOfRunIn({ type, value = noBytes }: TypedRecord): number | undefined {
    const { queues, journals } = this.#state;
    const run = tryDecode(recordRowOf(type)!.codec, value)?.run;
    const row = run === undefined ? 0 : journals.rowFor(run);
    return row === 0 ? undefined : queues.of(row).app.id;
  }

  /** Asks the row of a client's addition. A malformed one takes no place, because replay refuses it. */
  hasPlaceFor({ type, value = noBytes }: TypedRecord): boolean {
    const { codec, addsNothing } = recordRowOf(type)!;
    const message = tryDecode(codec, value);
    return message === undefined || addsNothing!(this.#state, message);
  }

  /** True if a RunsForgotten would drop the receipts of signals. Time alone drops none. */
  hasExpiredReceipts(wallMs: number): boolean {
    return this.#state.receipts.hasDue(wallMs);
  }

  /** Of the runs that ended before the offset `endedBefore`, half ended before the result. 0 if they are few. */
  olderHalf(endedBefore: number): number {
    const { runs, ended, relations, journals } = this.#state;
    const causes: number[] = [];
    let weight = 0;
    ended.walkBack((row) => {
      if (runs.cause.get(row) >= endedBefore || relations.mayRepeat(runs, row)) return true;
      causes.push(runs.cause.get(row));
      weight += 1 + (journals.memoryBytesOf(row) >> 10);
      return true;
    });
    return weight < endedRunsMin ? 0 : Float64Array.from(causes).sort()[causes.length >> 1]! + 1;
  }
}
