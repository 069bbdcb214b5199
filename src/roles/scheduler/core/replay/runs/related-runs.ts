import { replayRulesStopping } from '../../../../../model/replay-rules.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { successOf } from '../../derived/successes.js';
import { allowsFailures } from '../../derived/summaries.js';
import type { Part, PartGroup } from '../../tables/relations/part-group.js';
import { Trait } from '../../tables/runs/run-table.js';
import type { ShardState } from '../../tables/shard-state.js';
import type { Children } from '../steps/children.js';
import { notePartEnd } from './left-work.js';

const { RunState } = taskd;

/** Passes a run's end on to its parent and its job. */
export class RelatedRuns {
  readonly #state: ShardState;
  readonly #children: Children;

  constructor(state: ShardState, children: Children) {
    this.#state = state;
    this.#children = children;
  }

  /** Updates an ended run's parent and job. */
  tell(row: number, state: taskd.RunState, cause: number, appendMs: number): void {
    const { runs, jobs, relations } = this.#state;
    relations.stopAwaitingParts(runs, row);
    this.#state.deadlines.remove(row);
    this.#state.finishDeadlines.remove(row);
    relations.pinned.delete(row);
    if (relations.formerParts.size > 0) this.#dropFormerParts(row, cause, appendMs);
    if (relations.groups.size > 0 && relations.awaitsReplay(runs, row)) relations.undecided.add(row);
    const part = relations.parts.get(row);
    if (part !== undefined) this.#partEnded(part, row, cause);
    else if (runs.job.get(row) !== 0) {
      const job = jobs.at(runs.job.get(row));
      if (!runs.hasTrait(row, Trait.PART)) job.ended(runs.id.get(row), state, appendMs);
      if (state !== RunState.SUCCEEDED) return;
      job.success = successOf(this.#state, row);
      job.preempted = 0;
      job.replacedFailures = undefined;
      if (job.isInForce) jobs.succeeded.add(job);
    }
  }

  /** A replayed parent has ended before it could create its failed parts again, so no run will take their journals. */
  #dropFormerParts(parent: number, cause: number, appendMs: number): void {
    const { journals, relations } = this.#state;
    for (const part of relations.groups.get(parent)?.unborn ?? []) {
      const former = relations.takeFormer(part);
      if (former === 0) continue;
      const journal = journals.of(former);
      journals.remove(former);
      this.#children.cancelOpen(journal, cause, appendMs);
    }
  }

  /** Records the outcome of a part, and wakes its parent if that must be joined or replayed. */
  #partEnded(part: Part, row: number, cause: number): void {
    const { runs, relations, keepsDecisions } = this.#state;
    const { group } = part;
    // A part that was erased while it ran ends with a report, which may have its result.
    group.ended(part, runs.state.get(row), runs.isErased(row) ? -1 : cause);
    if (runs.isDeadLetter(row)) group.deadLetters++;
    const parent = runs.find(group.parent);
    runs.watches.touch(parent);
    notePartEnd(this.#state, row, parent);
    const isJoined = parent === 0 || !runs.hasTrait(parent, Trait.PARENT);
    if (!isJoined && group.awaitsOnlyItems) relations.undecided.add(parent);
    if (!group.isComplete) return;
    // A parent that needs a cancelled or purged part would only die again.
    const canSucceed =
      group.failed === 0 || (runs.policyOf(row)!.summary !== '' && this.#mayDoWithoutParts(group, parent));
    if (keepsDecisions && isJoined && part.state === RunState.SUCCEEDED && group.isSettled && canSucceed) {
      group.repairedAt = cause;
    }
    if (!isJoined || relations.awaitsReplay(runs, parent)) relations.undecided.add(parent);
  }

  /** Reads the parent only if it can still run, because schedulers differ in which ended parents they remember. */
  #mayDoWithoutParts({ isProvisional }: PartGroup, parent: number): boolean {
    const state = this.#state;
    if (isProvisional || state.rules < replayRulesStopping) return true;
    return state.mayRun(parent) && allowsFailures(state, parent);
  }
}
