/**
 * Moves the runs of a task to their places after a declaration has changed its limits. Until then, the task is *outdated* at
 * the gates, and gets no permits and no leases.
 *
 * Places are not in the log. So this needs no standstill: each round of decisions and each replayed batch does one slice, and
 * the shard's other tasks go on. The same walk finds the runs that may use the place of a processor that awaits them.
 */

import { NumberList } from '../../../../../base/number-list.js';
import type { Sliced } from '../../../../../base/sliced.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { isStricter } from '../apps/control.js';
import type { Tally } from '../apps/processor-tallies.js';
import type { Observer } from '../observer/observer.js';
import { declaredPolicy, isLimiting, type LimitState } from '../tasks/applied-limits.js';
import type { TaskEntry } from '../tasks/task-table.js';
import { haveSameLimits } from './gate.js';
import type { Gates } from './gates.js';

const { RunState } = taskd;
const liveStates = [RunState.SCHEDULED, RunState.READY, RunState.RUNNING, RunState.CANCELLING, RunState.RETRY_WAIT];
/** A slice visits at most this many runs. */
export const sliceRunsMax = 1_024;

interface State extends LimitState {
  readonly gates: Gates;
  readonly observer: Pick<Observer, 'recalls'> | undefined;
}

export const hasLiveRuns = (tally: Tally | undefined): tally is Tally =>
  liveStates.some((state) => tally?.counts[state]);

const hasKeyFunction = (task: TaskEntry | undefined): boolean => task?.current?.computed.includes('key') === true;

export class LimitChanges {
  readonly #state: State;
  /** The tasks that have changed since `#work` began. */
  readonly #changed = new Set<Tally>();
  /** Runs with this id or a higher one may have got a lender since then. */
  #reviewedFrom = Number.POSITIVE_INFINITY;
  #work: Sliced | undefined;

  constructor(state: State) {
    this.#state = state;
  }

  /** Applies a TaskDeclared. Returns false if it is void. */
  declared(message: taskd.TaskDeclared, offset: number, appendMs: number): boolean {
    const { tasks, queues, gates, observer } = this.#state;
    const { appId, name } = message;
    const [before, hadFunction] = [declaredPolicy(tasks.find(appId, name)), hasKeyFunction(tasks.find(appId, name))];
    const task = tasks.declared(message, offset, appendMs);
    if (task === undefined) return false;
    const after = declaredPolicy(task);
    const isSameKey = after.key === before.key && hasKeyFunction(task) === hadFunction;
    const tally = queues.tallies.of(appId).get(name);
    if ((haveSameLimits(before, after) && (isSameKey || !isLimiting(after))) || !hasLiveRuns(tally)) return true;
    gates.outdated.add(tally);
    this.#changed.add(tally);
    if (isStricter(after, isSameKey ? before : undefined))
      observer?.recalls.recall({ appId, limits: true, task: name });
    return true;
  }

  /** The processor of this lease awaits these runs of the shard. See lenders.ts. */
  awaited(lease: { run: number; token: number }, runs: readonly number[]): void {
    for (const run of runs) if (this.#state.gates.lenders.awaited(run, lease)) this.reviewLenders(run);
  }

  /** The run with this id, its parts and its descendants may have got a lender. */
  reviewLenders(run: number): void {
    this.#reviewedFrom = Math.min(this.#reviewedFrom, run);
  }

  get hasWork(): boolean {
    return this.#work !== undefined || this.#changed.size > 0 || this.#reviewedFrom < Number.POSITIVE_INFINITY;
  }

  /** Does one slice of the work. Returns true if more is left. */
  advance(): boolean {
    if (!this.hasWork) return false;
    this.#work ??= this.#follow();
    if (this.#work.next().done) this.#work = undefined;
    return this.hasWork;
  }

  /** Runs come and go at the breaks, so this remembers ids, not rows. */
  *#follow(): Sliced {
    const { runs, queues, gates } = this.#state;
    const changed = new Set(this.#changed);
    // The parts and the descendants of a run are younger than it.
    const oldest = changed.size > 0 ? 0 : this.#reviewedFrom;
    this.#changed.clear();
    this.#reviewedFrom = Number.POSITIVE_INFINITY;
    // Newest first, because each run that loses its permit goes to the front of its gate's line.
    const waiting = new NumberList();
    for (let before = Number.POSITIVE_INFINITY, count = sliceRunsMax; count === sliceRunsMax;) {
      if (before !== Number.POSITIVE_INFINITY) yield;
      count = 0;
      runs.walkDown(before, (row) => {
        before = runs.id.get(row);
        if (before < oldest) return false;
        if (!runs.isLive(row)) return ++count < sliceRunsMax;
        if (changed.has(queues.of(row).tally) && gates.follow(row)) waiting.push(before);
        gates.reviewLender(row);
        return ++count < sliceRunsMax;
      });
    }
    for (const tally of changed) if (!this.#changed.has(tally)) gates.outdated.delete(tally);
    // Oldest first, so that the keys keep their order in the ready queues.
    for (let i = waiting.length - 1, count = 0; i >= 0; i--) {
      count += 1 + gates.resume(runs.find(waiting.at(i)));
      if (count < sliceRunsMax) continue;
      count = 0;
      yield;
    }
  }
}
