import { eachOf, type Sliced } from '../../../../../base/sliced.js';
import { replayRulesCancels } from '../../../../../model/replay-rules.js';
import { compensationMsMax } from '../../../../../model/steps.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { Tables } from '../../tables/shard-state.js';
import type { Decisions } from '../decisions/decisions.js';
import type { IndexedTimers } from '../timers/timer-sets.js';
import { Follows, type Timers } from '../timers/timers.js';

const { RecordType } = taskd;

type State = Tables<
  | 'runs'
  | 'queues'
  | 'journals'
  | 'compensations'
  | 'logClock'
  | 'windDowns'
  | 'relations'
  | 'ownership'
  | 'rules'
  | 'ageMs'
>;

/** The owner's timers of `compensationMsMax`: see compensations.ts and wind-downs.ts. A pause postpones them. */
export class UndoLimits {
  readonly #state: State;
  readonly #timers: Timers;
  readonly #decisions: Decisions;
  readonly #compensations: IndexedTimers;
  /** By the rows of the unfinished children. */
  readonly #windDowns: IndexedTimers;

  constructor(state: State, timers: Timers, decisions: Decisions) {
    this.#state = state;
    this.#timers = timers;
    this.#decisions = decisions;
    this.#compensations = timers.indexed(Follows.MONO);
    this.#windDowns = timers.indexed(Follows.MONO);
  }

  *activate(): Sliced {
    const { compensations, windDowns } = this.#state;
    yield* eachOf(compensations.rows(), (row) => this.compensates(row));
    yield* eachOf(windDowns.byId.values(), ({ id, appendMs }) => this.windsDown(id, appendMs));
  }

  compensates(row: number): void {
    const sinceMs = this.#state.journals.of(row)?.compensatesSinceMs ?? 0;
    if (sinceMs !== 0) this.#begin(this.#compensations, row, sinceMs);
  }

  windsDown(child: number, sinceMs: number): void {
    const { runs } = this.#state;
    const row = runs.find(child);
    if (row !== 0 && runs.isLive(row)) this.#begin(this.#windDowns, row, sinceMs);
  }

  woundDown(child: number): void {
    this.#windDowns.cancel(this.#state.runs.find(child));
  }

  ended(row: number): void {
    this.#compensations.cancel(row);
    this.#windDowns.cancel(row);
  }

  decide(): void {
    this.#compensations.fire(this.#expireCompensation, this.#decisions.room);
    this.#windDowns.fire(this.#expireWindDown, this.#decisions.room);
  }

  readonly #expireCompensation = (row: number): void => {
    const { runs, journals, ownership } = this.#state;
    // In both cases, the next lease sets the timer again.
    if (journals.of(row)?.isLimitStopped || (journals.hasMarks(row) && !runs.isLeased(row))) return;
    if (this.#postpone(this.#compensations, row)) return;
    const message = { epoch: ownership.epoch, run: runs.id.get(row) };
    this.#decisions.add(RecordType.COMPENSATION_EXPIRED, taskd.CompensationExpired.encode(message).finish());
  };

  readonly #expireWindDown = (row: number): void => {
    const { runs, journals, ownership, logClock } = this.#state;
    // A child that has begun to undo ends by its own limit.
    if (this.#postpone(this.#windDowns, row) || journals.of(row)?.compensatesSinceMs) return;
    const leftMs = this.#timeLeftToBegin(row);
    if (leftMs > 0) {
      this.#windDowns.set(row, logClock.monoMs + leftMs);
      return;
    }
    const message = { epoch: ownership.epoch, id: runs.id.get(row) };
    this.#decisions.add(RecordType.WIND_DOWN_CHANGED, taskd.WindDownChanged.encode(message).finish());
  };

  /**
   * A child can't begin to undo before its descendants have ended, and one of them may sleep for days. So its hour counts
   * from when it becomes due after that.
   */
  #timeLeftToBegin(row: number): number {
    const { runs, rules } = this.#state;
    if (rules < replayRulesCancels) return 0;
    if (this.#isUndoingAtOrBelow(runs.id.get(row))) return compensationMsMax;
    return runs.compensates(row) ? compensationMsMax - this.#state.ageMs(runs.due.get(row)) : 0;
  }

  /** True if the run, a part or a cancelled descendant has begun to undo. One in another shard has its own limit there. */
  #isUndoingAtOrBelow(run: number): boolean {
    const { runs, journals, windDowns, relations } = this.#state;
    const row = runs.find(run);
    if (row !== 0 && runs.isLive(row)) {
      if (journals.of(row)?.compensatesSinceMs) return true;
      const parts = relations.groups.get(row)?.parts ?? [];
      if (parts.some((part) => part?.state === 0 && part.run >= 0 && this.#isUndoingAtOrBelow(part.run))) return true;
    }
    return [...windDowns.byCaller.get(run)].some(({ id, shard }) => shard >= 0 || this.#isUndoingAtOrBelow(id));
  }

  #begin(timers: IndexedTimers, row: number, sinceMs: number): void {
    timers.set(row, this.#timers.endOf(Follows.MONO, sinceMs, sinceMs + compensationMsMax));
  }

  /** If the run was paused for any of its time, gives it the whole time again, and returns true. */
  #postpone(timers: IndexedTimers, row: number): boolean {
    const { queues, logClock } = this.#state;
    const { app, processor } = queues.of(row);
    const openSinceMs = app.pauses?.openSinceMs(processor) ?? 0;
    if (openSinceMs === 0 || logClock.nowMs - openSinceMs >= compensationMsMax) return false;
    timers.set(row, logClock.monoMs + compensationMsMax);
    return true;
  }
}
