import { type ChildEnd, childEndOf } from '../../../../../model/marks.js';
import { replayRulesTogether } from '../../../../../model/replay-rules.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { ReadonlyJournal } from '../../tables/journals/journal.js';
import type { Call } from '../../tables/relations/calls.js';
import { descendantOf, type Holder, type WindDown } from '../../tables/relations/wind-downs.js';
import { Place } from '../../tables/runs/run-table.js';
import type { Tables } from '../../tables/shard-state.js';
import type { RunWaiting } from '../waiting/run-waiting.js';

type State = Tables<'runs' | 'calls' | 'windDowns' | 'gates' | 'rules'>;

/** Tells the wind-down's waiter that it need not wait for it any longer. `end` is known only for a remote child. */
type Release = (windDown: WindDown, end?: ChildEnd) => void;

/** Begins and ends wind-downs, and moves the runs that wait for them. See wind-downs.ts. */
export class WindDownMachine {
  readonly #state: State;
  readonly #waiting: RunWaiting;
  readonly #release: Release;

  constructor(state: State, waiting: RunWaiting, release: Release) {
    this.#release = release;
    this.#state = state;
    this.#waiting = waiting;
  }

  /**
   * Call this before the journal's open calls are cancelled, while its run still has its keys. Returns these calls. Until
   * the run has ended, its calls that are not cancellable are not among them.
   */
  beginOpen(journal: ReadonlyJournal | undefined): Call[] {
    if (journal?.waits === undefined) return [];
    const { runs, calls } = this.#state;
    const waits = [...journal.waits.values()].filter(
      ({ isUncancellable }) => !isUncancellable || !runs.isLive(runs.find(journal.run)),
    );
    const open = waits.flatMap(({ id }) => calls.open.get(id) ?? []);
    this.begin(open);
    return open;
  }

  /** Begins the wind-downs that these calls of one run lack. They also keep the places of an `earlier` run. */
  begin(calls: readonly Call[], earlier?: Holder): void {
    const { runs, windDowns, rules } = this.#state;
    const added = calls.filter(({ id }) => !windDowns.byId.has(id));
    if (rules < replayRulesTogether || added.length === 0) return;
    const row = runs.find(added[0]!.run);
    let holder = windDowns.holderOf(row);
    if (earlier !== undefined) {
      const places = [...new Set([...holder.places, ...earlier.places])];
      holder = { ...holder, caller: Math.min(holder.caller, earlier.caller), places };
    }
    for (const call of added) {
      if (call.shard < 0) windDowns.beginLocal(call.child, holder);
      else windDowns.beginRemote(call, call.child, holder);
    }
    // A dead letter has freed its places, and takes them again when it is purged.
    for (const next of windDowns.nextAfter(row)) {
      const isQueued = next !== 0 && runs.state.get(next) === taskd.RunState.READY && !runs.hasPlace(next, Place.TAKEN);
      if (isQueued && !windDowns.ahead(next).next().done) this.#waiting.reconsider(next);
    }
  }

  /** Call this when a call's child has ended, and has left cancelled descendants. A dead letter keeps no place for them. */
  leftBehind(call: Call): void {
    const { runs } = this.#state;
    if (runs.isLive(runs.find(call.run))) this.begin([call]);
  }

  /** Call this when any run has ended, after `beginOpen`. */
  runEnded(row: number): void {
    const { runs, windDowns } = this.#state;
    if (windDowns.byId.size === 0) return;
    this.#passUp(runs.id.get(row));
  }

  /** WindDownChanged. */
  changed(message: taskd.WindDownChanged): boolean {
    const { id, awaited, hasStopped } = message;
    const windDown = this.#state.windDowns.byId.get(id);
    if (windDown === undefined) return false;
    if (awaited == null) {
      if (windDown.shard >= 0) this.#release(windDown, childEndOf(message));
      this.#end(windDown);
    } else {
      if (hasStopped && this.#state.windDowns.awaitsOnlyStop(windDown)) this.#release(windDown);
      windDown.remote = descendantOf(awaited);
      this.#passUp(windDown.caller);
    }
    return true;
  }

  /** Ends the wind-downs of a run's calls. Its descendants go on undoing. */
  giveUp(caller: number): void {
    for (const windDown of this.#state.windDowns.byCaller.get(caller)) this.#end(windDown);
  }

  /** Call this when the run with this id has ended, or a wind-down of one of its calls has changed. */
  #passUp(run: number): void {
    const { calls, windDowns } = this.#state;
    const windDown = windDowns.byId.get(run);
    if (windDown === undefined) return;
    if (windDowns.isOver(run)) this.#end(windDown);
    else {
      calls.windDownChanged(windDown);
      this.#passUp(windDown.caller);
    }
  }

  #end(windDown: WindDown): void {
    const { calls, windDowns, gates } = this.#state;
    for (const row of windDowns.remove(windDown)) this.#waiting.reconsider(row);
    if (windDown.gate !== undefined) gates.placeFreed(windDown.gate);
    this.#release(windDown);
    calls.windDownChanged(windDown);
    this.#passUp(windDown.caller);
  }
}
