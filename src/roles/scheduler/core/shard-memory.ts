import { replayRulesDefaults } from '../../../model/replay-rules.js';
import type { TypedRecord } from '../../../model/state-growth.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { addAppBytes, sample, type WeighedState } from './app-bytes.js';
import { noBytes, tryDecode } from './hot-records.js';
import type { Tables } from './shard-state.js';
import { awaitsSignal, keyHolder } from './steps/signals.js';

const { RecordType, RunState } = taskd;
const liveStates = [RunState.SCHEDULED, RunState.READY, RunState.RETRY_WAIT, RunState.RUNNING, RunState.CANCELLING];

/** About the size of a row of the run table whose run has ended. */
const rowBytes = 100;
/** Fewer ended runs are not worth forgetting. Each KiB of a journal counts as one more. */
const endedRunsMin = 256;
/** An operator can always pause this many processors of an app, and as many workers. */
const fewPauses = 8;

/**
 * A smaller backlog is not what fills the memory. Refusing runs would free nothing, and so would never end. When the
 * memory is full, they are refused whatever the cause.
 */
export const backlogMin = 1_000;
/** How many idempotency keys `tidy` checks. The error of its estimate is below 1 % of all keys. */
const sampledKeysMax = 32_768;
/** More than the ended runs that a shard keeps, without bursts. */
const weighedRunsMax = 250_000;

type State = WeighedState & Tables<'ended' | 'relations' | 'rules'>;

/** What a shard keeps in memory, and what it can give up. */
export class ShardMemory {
  readonly #state: State;

  constructor(state: State) {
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

  /** The app of the run that a RunReplay or a RunSignal names, if the shard has that run. */
  appOfRunIn({ type, value = noBytes }: TypedRecord): number | undefined {
    const { queues, journals } = this.#state;
    if (type !== RecordType.RUN_REPLAY && type !== RecordType.RUN_SIGNAL) return undefined;
    const named =
      type === RecordType.RUN_REPLAY ? tryDecode(taskd.RunReplay, value) : tryDecode(taskd.RunSignal, value);
    const row = named === undefined ? 0 : journals.rowFor(named.run);
    return row === 0 ? undefined : queues.of(row).app.id;
  }

  /** True if a client's addition removes something, or takes the place of something that is as large. */
  hasPlaceFor({ type, value = noBytes }: TypedRecord): boolean {
    const { queues, jobs, journals } = this.#state;
    const replacesAsMuch = (appId: number, put: taskd.JobPut): boolean =>
      put.arguments.length <= (jobs.find(appId, put.name)?.argumentsBytes ?? -1);
    switch (type) {
      case RecordType.RUN_SIGNAL: {
        const signal = tryDecode(taskd.RunSignal, value);
        if (!signal) return true;
        const run = signal.appId == null ? signal.run : keyHolder(this.#state, signal, Number.POSITIVE_INFINITY);
        return run !== undefined && awaitsSignal(journals.of(journals.rowFor(run)), signal);
      }
      case RecordType.JOB_PUT: {
        const put = tryDecode(taskd.JobPut, value);
        return !put || replacesAsMuch(put.appId, put);
      }
      case RecordType.JOBS_PROPOSED: {
        const batch = tryDecode(taskd.JobsProposed, value);
        return !batch || batch.puts.every((put) => replacesAsMuch(batch.appId, put as taskd.JobPut));
      }
      case RecordType.CALENDAR_PUT: {
        const put = tryDecode(taskd.CalendarPut, value);
        if (!put?.calendar || put.remove) return true;
        const { name, days, workdays } = put.calendar as taskd.Calendar;
        return days.length + workdays.length <= (queues.apps.get(put.appId)?.calendars.get(name)?.size ?? -1);
      }
      case RecordType.BUDGET_PUT: {
        const put = tryDecode(taskd.BudgetPut, value);
        if (!put || put.remove) return true;
        const budget = queues.apps.get(put.appId)?.budgets.get(put.name);
        return (
          budget !== undefined && (put.value === '' || this.#state.accounts.ownLimits(budget, put.value) !== undefined)
        );
      }
      case RecordType.APP_PAUSE: {
        const put = tryDecode(taskd.AppPause, value);
        const app = put && queues.apps.get(put.appId);
        return (
          !put?.pause || (app !== undefined && (put.processor === '' || (app.pauses?.names.size ?? 0) < fewPauses))
        );
      }
      case RecordType.WORKER_PAUSE: {
        const put = tryDecode(taskd.WorkerPause, value);
        const app = put && queues.apps.get(put.appId);
        return !put?.pause || (app !== undefined && (app.pauses?.workers.size ?? 0) < fewPauses);
      }
      case RecordType.APP_LIMITS:
        return queues.apps.has(tryDecode(taskd.AppLimits, value)?.appId ?? -1);
      case RecordType.APP_RETENTION:
        return queues.apps.has(tryDecode(taskd.AppRetention, value)?.appId ?? -1);
      default:
        return false;
    }
  }

  /** True if a RunsForgotten would drop the receipts of signals. Time alone drops none. */
  hasExpiredReceipts(wallMs: number): boolean {
    return this.#state.rules >= replayRulesDefaults && this.#state.receipts.hasDue(wallMs);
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
