/**
 * The children of a dead letter go on. If it was ordered, the next run of its key waits while any of its descendants is
 * *busy*: it executes, is queued or awaits a retry. A wind-down stands for that wait. The descendants may be in any
 * shard, so the owner looks at them from time to time, and ends the wind-down when none is busy, or after an hour.
 */
import { eachOf, type Sliced } from '../../../../../base/sliced.js';
import { compensationMsMax } from '../../../../../model/steps.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { childrenOf, type RunAddress } from '../../derived/run-address.js';
import type { WindDown } from '../../tables/relations/wind-downs.js';
import type { Tables } from '../../tables/shard-state.js';
import type { Decisions } from '../decisions/decisions.js';
import type { NamedTimers } from '../timers/timer-sets.js';
import type { Timers } from '../timers/timers.js';

const lookAgainMsMin = 20;
const lookAgainMsMax = 500;

/** 'busy', or the children that the run waits for. The shard -1 is the run's own. */
export type Work = 'busy' | readonly RunAddress[];
/** Asks `workOf` in another shard. */
export type ForeignWork = (shard: number, run: number) => Work;

type Facts = Tables<'runs' | 'journals' | 'calls' | 'logClock'>;

/** Call this for the child of an open call. If it doesn't exist yet or has ended, its caller is about to learn of that. */
export function workOf(state: Facts, run: number): Work {
  const { runs, journals, logClock } = state;
  const row = run < 0 ? 0 : runs.find(run);
  if (row === 0 || !runs.isWaiting(row)) return 'busy';
  if (!journals.isSuspended(row))
    return runs.started.get(row) === 0 && runs.due.get(row) > logClock.nowMs ? [] : 'busy';
  const waits = [...(journals.of(row)!.waits?.values() ?? [])];
  const isBusy = journals.awaitsChildren(row) || waits.some(({ kind }) => kind === taskd.StepKind.STEP_KIND_RETRY);
  return isBusy ? 'busy' : childrenOf(state, row);
}

type State = Facts & Tables<'windDowns' | 'ownership' | 'ageMs' | 'skipsTime'>;

export class DeadLetterWaits {
  readonly #state: State;
  readonly #decisions: Decisions;
  readonly #foreign: ForeignWork;
  /** By the id of the wind-down. */
  readonly #timers: NamedTimers<number, WindDown>;

  constructor(state: State, timers: Timers, decisions: Decisions, foreign: ForeignWork) {
    this.#state = state;
    this.#decisions = decisions;
    this.#foreign = foreign;
    this.#timers = timers.named();
  }

  activate(): Sliced {
    return eachOf(this.#state.windDowns.byId.values(), (each) => each.isOfDeadLetter && this.began(each.id));
  }

  began(id: number): void {
    this.#timers.set(id, this.#state.windDowns.byId.get(id)!, this.#state.logClock.elapsedMs);
  }

  decide(): void {
    const { journals, logClock, ownership, skipsTime } = this.#state;
    for (let windDown: WindDown | undefined; this.#decisions.room > 0 && (windDown = this.#timers.takeDue());) {
      const leftMs = compensationMsMax - this.#state.ageMs(windDown.appendMs);
      if (leftMs > 0 && this.#isAnyBusy(-1, childrenOf(this.#state, journals.rowFor(windDown.caller)))) {
        // A test server stops at each timer when it skips time.
        const delayMs = Math.min(Math.ceil((compensationMsMax - leftMs) / 10), skipsTime ? leftMs : lookAgainMsMax);
        this.#timers.set(windDown.id, windDown, logClock.elapsedMs + Math.max(lookAgainMsMin, delayMs));
      } else {
        const message = { epoch: ownership.epoch, id: windDown.id };
        this.#decisions.add(taskd.RecordType.WIND_DOWN_CHANGED, taskd.WindDownChanged.encode(message).finish());
      }
    }
  }

  /** `children` are those of a run in `callerShard`. */
  #isAnyBusy(callerShard: number, children: readonly RunAddress[]): boolean {
    return children.some((child) => {
      const shard = child.shard < 0 ? callerShard : child.shard;
      const work = shard < 0 ? workOf(this.#state, child.run) : this.#foreign(shard, child.run);
      return work === 'busy' || this.#isAnyBusy(shard, work);
    });
  }
}
