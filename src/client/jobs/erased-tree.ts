/** The runs of one erasure, as a client has last seen them. */
import { finalStates, type Run, type RunState } from '../../model/run.js';

/** What an erasure needs to know of a run. It may hold a million of these. @internal */
export interface Target {
  readonly id: string;
  readonly app: string;
  readonly state: RunState;
  readonly parent: string | undefined;
  readonly replayOf: string | undefined;
  readonly duplicateOf?: string | undefined;
  readonly originals?: readonly string[] | undefined;
  /** The run may have done something that it would undo if it were cancelled. */
  readonly hasBegun: boolean;
  readonly isErased: boolean;
  readonly mayUndo?: true;
  readonly servesUndoing?: true;
  readonly isUndoIncomplete?: true;
}

/** @internal */
export function targetOf({
  id,
  app,
  state,
  part,
  parts,
  caller,
  replayOf,
  duplicateOf,
  originals,
  startedMs,
  isErased,
  mayUndo,
  servesUndoing,
  isUndoIncomplete,
}: Run): Target {
  const isWaiting = state === 'SCHEDULED' || state === 'READY';
  const hasBegun = !isWaiting || startedMs > 0 || parts !== undefined || replayOf !== undefined;
  const parent = part?.parent ?? caller;
  const target = {
    id,
    app,
    state,
    parent,
    replayOf,
    duplicateOf,
    originals,
    hasBegun,
    isErased: isErased === true,
    ...(servesUndoing && { servesUndoing }),
  };
  if (mayUndo) return { ...target, hasBegun: true, mayUndo };
  return isUndoIncomplete ? { ...target, isUndoIncomplete } : target;
}

/** @internal */
export const isUnfinished = ({ state }: Pick<Run, 'state'>): boolean => !finalStates.has(state);

/** The selected `runs` with their `descendants`. @internal */
export class ErasedTree {
  readonly runs: readonly Target[];
  readonly descendants: readonly Target[];
  readonly unfinished: readonly Target[];
  readonly #selected: ReadonlySet<string>;
  /** The children of a dead letter belong to its unfinished replay, so that one is also found under the dead letter's id. */
  readonly #byId = new Map<string, Target>();

  constructor(runs: readonly Target[], descendants: readonly Target[]) {
    this.runs = runs;
    this.descendants = descendants;
    this.unfinished = runs.concat(descendants).filter(isUnfinished);
    this.#selected = new Set(runs.map(({ id }) => id));
    for (const run of runs.concat(descendants)) this.#byId.set(run.id, run);
    for (const run of this.unfinished) for (const id of formerIds(run)) this.#byId.set(id, run);
  }

  /** The unfinished runs that no unfinished run of the tree stops. */
  get roots(): Target[] {
    return this.unfinished.filter((run) => {
      const parent = this.#parentOf(run);
      return parent === undefined || !isUnfinished(parent);
    });
  }

  isSelected({ id }: Target): boolean {
    return this.#selected.has(id);
  }

  /**
   * The topmost selected runs above these, and the selected runs of their chains of replays. If an expired run hides the
   * way up, that may be any of them.
   */
  topsOf(runs: readonly Target[]): readonly Target[] {
    const tops = new Set<Target>();
    for (let run of runs) {
      for (let above = this.#parentOf(run); above !== undefined; above = this.#parentOf(run)) run = above;
      if (!this.isSelected(run)) return this.runs;
      tops.add(run);
    }
    return tops.size === 0 ? [] : this.#withChains(tops);
  }

  #withChains(runs: Iterable<Target>): Target[] {
    const chainIds = (run: Target): string[] => [run.id, ...earlierIds(run)];
    const linked = Map.groupBy(
      this.runs.flatMap((run) => chainIds(run).map((id) => ({ id, run }))),
      ({ id }) => id,
    );
    const found = new Set(runs);
    for (const id of found.values().flatMap(chainIds)) {
      for (const { run } of linked.get(id) ?? []) found.add(run);
      linked.delete(id);
    }
    return [...found];
  }

  #parentOf({ parent }: Target): Target | undefined {
    return parent === undefined ? undefined : this.#byId.get(parent);
  }
}

/** The dead letters that the run replays. @internal */
export const formerIds = ({ originals, replayOf }: Target): readonly string[] =>
  originals ?? (replayOf === undefined ? [] : [replayOf]);

/** Like `formerIds`, but always has the latest one, which `originals` lacks in a very long chain. @internal */
export const earlierIds = ({ originals = [], replayOf }: Target): readonly string[] =>
  replayOf === undefined ? originals : [replayOf, ...originals];
