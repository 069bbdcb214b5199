import type { TypedRecord } from '../../../model/state-growth.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { noBytes, tryDecode } from './hot-records.js';
import type { ShardState } from './shard-state.js';
import { oldestWaitFor } from './steps/signals.js';

const { RecordType, RunState } = taskd;

/** About the size of a row of the run table whose run has ended. */
const rowBytes = 100;
/** Fewer ended runs are not worth forgetting. Each KiB of a journal counts as one more. */
const endedRunsMin = 256;
/** An operator can always pause this many processors of an app. */
const fewPauses = 8;

/**
 * Calls `visit` with the memory that unfinished runs and dead letters have taken by being executed, perhaps twice for
 * one run. It leaves out the runs that are ready for a new start, because holding starts back would hold them too.
 */
export function eachStartedRun(state: ShardState, visit: (row: number, bytes: number) => void): void {
  const { runs, journals, outputs } = state;
  const add = (row: number, bytes: number): void => {
    if (runs.state.get(row) === RunState.READY && !journals.hasEntries(row)) return;
    if (runs.isLive(row) || runs.isDeadLetter(row)) visit(row, bytes);
  };
  for (const [row, journal] of journals.byRow) if (journal.length > 0) add(row, journal.memoryBytes);
  outputs.eachSize(add);
}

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
   * other state are as large in a checkpoint as in memory. This visits each run, key and job.
   */
  tidy(wallMs: number): { backlog: number; unfinished: number; spareBytes: number; copiedBytes: number } {
    const { runs, queues, relations, jobs, journals } = this.#state;
    const { slots, bytes } = relations.keys.table;
    let keys = 0;
    for (const app of queues.apps.values()) keys += app.idempotencyKeys?.heldCount(wallMs) ?? 0;
    // Only new keys remove expired ones, so these count as spare room.
    const spareKeyBytes = slots === 0 ? 0 : bytes * (1 - keys / slots);
    let [unfinished, dead] = [0, 0];
    runs.each((row) => {
      if (runs.isLive(row)) unfinished++;
      else if (runs.isDeadLetter(row)) dead++;
    });
    let copiedBytes = 0;
    for (const job of jobs.all()) copiedBytes += job.argumentsBytes;
    // What is large counts once more for each KiB.
    let units = jobs.size + Math.floor(copiedBytes / 1_024);
    for (const [row, { memoryBytes }] of journals.byRow) {
      if (runs.isLive(row) || runs.isDeadLetter(row)) units += memoryBytes >> 10;
    }
    for (const { budgets, calendars, pauses } of queues.apps.values()) {
      units += budgets.size + (pauses?.names.size ?? 0);
      for (const days of calendars.values()) units += 1 + (days.size >> 5);
    }
    return {
      backlog: unfinished + dead + keys + units,
      unfinished,
      copiedBytes,
      spareBytes: runs.shrink() * rowBytes + spareKeyBytes + runs.terms.spareBytes,
    };
  }

  /** True if a client's addition removes something, or takes the place of something that is as large. */
  hasPlaceFor({ type, value = noBytes }: TypedRecord): boolean {
    const { queues, jobs, journals } = this.#state;
    switch (type) {
      case RecordType.RUN_SIGNAL: {
        const signal = tryDecode(taskd.RunSignal, value);
        return !signal || oldestWaitFor(journals.of(journals.rowFor(signal.run)), signal.name) !== undefined;
      }
      case RecordType.JOB_PUT: {
        const put = tryDecode(taskd.JobPut, value);
        return !put || put.arguments.length <= (jobs.find(put.appId, put.name)?.argumentsBytes ?? -1);
      }
      case RecordType.CALENDAR_PUT: {
        const put = tryDecode(taskd.CalendarPut, value);
        if (!put?.calendar || put.remove) return true;
        return put.calendar.days!.length <= (queues.apps.get(put.appId)?.calendars.get(put.calendar.name!)?.size ?? -1);
      }
      case RecordType.BUDGET_PUT: {
        const put = tryDecode(taskd.BudgetPut, value);
        return !put || put.remove || queues.apps.get(put.appId)?.budgets.has(put.name) === true;
      }
      case RecordType.APP_PAUSE: {
        const put = tryDecode(taskd.AppPause, value);
        const app = put && queues.apps.get(put.appId);
        return (
          !put?.pause || (app !== undefined && (put.processor === '' || (app.pauses?.names.size ?? 0) < fewPauses))
        );
      }
      case RecordType.APP_LIMITS:
        return queues.apps.has(tryDecode(taskd.AppLimits, value)?.appId ?? -1);
      case RecordType.APP_RETENTION:
        return queues.apps.has(tryDecode(taskd.AppRetention, value)?.appId ?? -1);
      default:
        return false;
    }
  }

  /** Of the runs that ended before the offset `endedBefore`, half ended before the result. 0 if they are few. */
  olderHalf(endedBefore: number): number {
    const { runs, ended, relations, journals } = this.#state;
    const causes: number[] = [];
    let weight = 0;
    ended.walkBack((row) => {
      if (runs.cause.get(row) >= endedBefore || relations.mayRepeat(runs, row)) return true;
      causes.push(runs.cause.get(row));
      weight += 1 + ((journals.of(row)?.memoryBytes ?? 0) >> 10);
      return true;
    });
    return weight < endedRunsMin ? 0 : Float64Array.from(causes).sort()[causes.length >> 1]! + 1;
  }
}
