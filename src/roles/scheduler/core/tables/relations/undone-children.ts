/**
 * Remembers the children that have undone their steps, once they are no dead letters any more. The replay of a caller
 * would otherwise create such a child anew, with the idempotency keys of its undone steps, and a service would take each
 * of those steps for a duplicate.
 */

import { replayRulesOutcomes } from '../../../../../model/replay-rules.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';
import { type RunTable, Trait } from '../runs/run-table.js';
import type { RunRelations } from './part-group.js';

/** What `UndoneChildren` uses of `ShardState`. */
interface State {
  readonly runs: RunTable;
  readonly relations: RunRelations;
  readonly rules: number;
}

type UndoneChild = Readonly<Pick<taskd.SavedUndoneChild, 'run' | 'originRun' | 'originMs'>>;

const childrenMax = 10_000;

export class UndoneChildren {
  readonly #state: State;
  /** By `originRun`, oldest first. */
  readonly #children = new Map<number, UndoneChild>();

  constructor(state: State) {
    this.#state = state;
  }

  /** Call this when a dead letter is replayed, dropped or erased. */
  note(dead: number): void {
    const { runs, relations, rules } = this.#state;
    if (!runs.compensates(dead) || runs.hasTrait(dead, Trait.PART) || rules < replayRulesOutcomes) return;
    const caller = relations.callers.get(dead);
    if (caller !== undefined)
      this.add({ run: runs.id.get(dead), originRun: caller.originRun, originMs: caller.originMs });
  }

  add({ run, originRun, originMs }: UndoneChild): void {
    this.#children.delete(originRun);
    this.#children.set(originRun, { run, originRun, originMs });
    if (this.#children.size > childrenMax) this.#children.delete(this.#children.keys().next().value!);
  }

  /** Returns the id of the undone child of the call with this origin, if there is one. */
  find({ originRun, originMs }: Omit<UndoneChild, 'run'>): number | undefined {
    const child = this.#children.get(originRun);
    return child?.originMs === originMs ? child.run : undefined;
  }

  values(): MapIterator<UndoneChild> {
    return this.#children.values();
  }
}
