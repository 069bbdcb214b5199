import type { NumberList } from '../../../../../base/number-list.js';
import { eachOf, type Sliced } from '../../../../../base/sliced.js';
import { replayRulesShares } from '../../../../../model/replay-rules.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';
import type { ReadyQueues } from '../apps/ready-queue.js';
import type { RunTable } from '../runs/run-table.js';
import { AppShares } from './app-shares.js';

/** Maximum number of attempts that are kept for one run. */
const pastAttemptsMax = 10;
/**
 * Maximum number of runs whose attempts are kept. The run whose last failure is the oldest goes first: that of the app with
 * most such runs, or under earlier rules that of any app.
 */
const runsMax = 20_000;

/** An attempt that has failed or was lost. */
export interface FailedAttempt {
  readonly attempt: number;
  readonly startedMs: number;
  readonly endedMs: number;
  readonly isLost: boolean;
  /** Offset of the record that ended the attempt. It has the error. */
  readonly cause: number;
  /** When the next attempt was due, or 0 if there was none. */
  retryMs: number;
  /** See `PastAttempt.throttles`. */
  readonly throttles?: number;
}

/** What `PastAttempts` uses of `ShardState`. */
interface AttemptsState {
  readonly runs: RunTable;
  readonly queues: ReadyQueues;
  readonly rules: number;
}

/** The latest failed and lost attempts of runs, for their timelines. No decision depends on them. */
export class PastAttempts {
  readonly #state: AttemptsState;
  readonly #runs: RunTable;
  readonly #willLose: (row: number) => void;
  /** In the order of the runs' last failures. So are the rows in `#byApp`. */
  readonly #byRow = new Map<number, FailedAttempt[]>();
  readonly #byApp = new Map<number, Set<number>>();
  readonly #shares = new AppShares();

  /** `willLose` is called before an ended run loses its attempts to make room. */
  constructor(state: AttemptsState, willLose: (row: number) => void) {
    this.#state = state;
    this.#runs = state.runs;
    this.#willLose = willLose;
  }

  /** Oldest first. */
  of(row: number): readonly FailedAttempt[] {
    return this.#byRow.get(row) ?? [];
  }

  /** Call this before the attempt is counted in the run table. */
  add(row: number, isLost: boolean, cause: number, startedMs: number, endedMs: number): void {
    const added = { attempt: this.#runs.attempts.get(row) + 1, startedMs, endedMs, isLost, cause, retryMs: 0 };
    const all = this.of(row);
    this.#set(row, all.filter(({ throttles }, i) => throttles || i > all.length - pastAttemptsMax).concat(added));
  }

  /** All throttles of a run share one entry, so that they never push out its failures. */
  throttled(row: number, cause: number, endedMs: number): void {
    const all = this.of(row);
    const { startedMs = endedMs, throttles = 0 } = all.find((each) => each.throttles) ?? {};
    const attempt = this.#runs.attempts.get(row) + 1;
    const entry = { attempt, startedMs, endedMs, isLost: false, cause, retryMs: 0, throttles: throttles + 1 };
    this.#set(row, [entry, ...all.filter((each) => !each.throttles)]);
  }

  #set(row: number, attempts: FailedAttempt[]): void {
    this.evict(row);
    this.#append(row, attempts);
    if (this.#byRow.size <= runsMax) return;
    const rows = this.#state.rules >= replayRulesShares ? this.#byApp.get(this.#shares.largest)! : this.#byRow;
    const oldest = rows.keys().next().value!;
    if (!this.#runs.isLive(oldest)) this.#willLose(oldest);
    this.evict(oldest);
  }

  #append(row: number, attempts: FailedAttempt[]): void {
    const { id } = this.#state.queues.of(row).app;
    const rows = (this.#byApp.get(id) ?? new Set<number>()).add(row);
    this.#byRow.set(row, attempts);
    this.#byApp.set(id, rows);
    this.#shares.set(id, rows.size);
  }

  /** Notes when the attempt after the last added one is due. */
  retries(row: number, dueMs: number): void {
    const last = this.#byRow.get(row)?.at(-1);
    if (last !== undefined) last.retryMs = dueMs;
  }

  /** The run must still have its queue. */
  evict(row: number): void {
    if (this.#byRow.size === 0 || !this.#byRow.delete(row)) return;
    const { id } = this.#state.queues.of(row).app;
    const rows = this.#byApp.get(id)!;
    rows.delete(row);
    if (rows.size === 0) this.#byApp.delete(id);
    this.#shares.set(id, rows.size);
  }

  /** Adds the offsets of the records that have the errors of the attempts. */
  addNeeded(offsets: NumberList): Sliced {
    return eachOf(this.#byRow.values(), (attempts) => {
      for (const { cause } of attempts) offsets.push(cause);
    });
  }

  *saved(): Generator<taskd.SavedAttempts.$Properties> {
    for (const [row, attempts] of this.#byRow) yield { run: this.#runs.id.get(row), attempts };
  }

  restore(saved: taskd.SavedAttempts): void {
    const attempts = (saved.attempts as taskd.SavedAttempt[]).map(
      ({ attempt, startedMs, endedMs, isLost, cause, retryMs, throttles }) => ({
        attempt,
        startedMs,
        endedMs,
        isLost,
        cause,
        retryMs,
        ...(throttles > 0 && { throttles }),
      }),
    );
    this.#append(this.#runs.find(saved.run), attempts);
  }
}
