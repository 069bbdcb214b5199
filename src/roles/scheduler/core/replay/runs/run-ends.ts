import type { ChildEnd } from '../../../../../model/marks.js';
import { replayRulesTasks, replayRulesTiming, replayRulesTogether } from '../../../../../model/replay-rules.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { noBytes } from '../../formats/hot-records.js';
import { Flag } from '../../tables/runs/run-table.js';
import type { ShardState } from '../../tables/shard-state.js';
import type { Children } from '../steps/children.js';
import type { StepMachine } from '../steps/step-machine.js';
import type { UnreadSignals } from '../steps/unread-signals.js';
import type { WindDownMachine } from '../steps/wind-down-machine.js';
import type { RunWaiting } from '../waiting/run-waiting.js';
import type { Debouncer } from './debouncer.js';
import { labelUnprepared } from './lack-labelling.js';
import { answersForParts, type Ending, settleWork } from './left-work.js';
import { RelatedRuns } from './related-runs.js';
import type { RunEviction } from './run-eviction.js';
import type { RunLeases } from './run-leases.js';

const { RunState } = taskd;

const succeeded: ChildEnd = { outcome: 'succeeded' };
const failed: ChildEnd = { outcome: 'failed' };

interface Parts {
  readonly waiting: RunWaiting;
  readonly steps: StepMachine;
  readonly children: Children;
  readonly windDowns: WindDownMachine;
  readonly debouncer: Debouncer;
  readonly unread: UnreadSignals;
  readonly leases: RunLeases;
  readonly memory: RunEviction;
}

/** Moves runs to their final states, and takes them off the list of dead letters. */
export class RunEnds {
  readonly #state: ShardState;
  readonly #waiting: RunWaiting;
  readonly #steps: StepMachine;
  readonly #children: Children;
  readonly #windDowns: WindDownMachine;
  readonly #debouncer: Debouncer;
  readonly #unread: UnreadSignals;
  readonly #leases: RunLeases;
  readonly #memory: RunEviction;
  readonly #relations: RelatedRuns;

  constructor(state: ShardState, parts: Parts) {
    this.#state = state;
    this.#waiting = parts.waiting;
    this.#steps = parts.steps;
    this.#children = parts.children;
    this.#windDowns = parts.windDowns;
    this.#debouncer = parts.debouncer;
    this.#unread = parts.unread;
    this.#leases = parts.leases;
    this.#memory = parts.memory;
    this.#relations = new RelatedRuns(state, parts.children);
  }

  /**
   * Moves a run to a final state. `cause` is the offset of the record that ends the run. The caller must first end the
   * run's wait or lease.
   */
  end(row: number, state: taskd.RunState, cause: number, appendMs: number, how?: Ending): void {
    const { runs, queues, deadLetters, observer } = this.#state;
    if (state !== RunState.SUCCEEDED) labelUnprepared(this.#state, row);
    this.#waiting.setState(row, state);
    runs.cause.set(row, cause);
    runs.endedMs.set(row, appendMs);
    this.#leases.forgetTimeout(row);
    this.#memory.freeArguments(row);
    this.#state.relations.keys.ended(row, runs.id.get(row), this.#state.rules >= replayRulesTogether ? state : 0);
    this.#steps.runEnded(row);
    if (answersForParts(this.#state, row)) this.#state.journals.ensure(row);
    const journal = this.#state.journals.edit(row);
    if (journal !== undefined && !runs.isDeadLetter(row)) this.#windDowns.beginOpen(journal);
    const plainEnd = state === RunState.SUCCEEDED ? succeeded : failed;
    const end = journal === undefined ? plainEnd : settleWork(this.#state, row, journal, cause, how);
    if (runs.compensates(row)) this.#state.compensations.ended(row);
    const { app } = queues.of(row);
    this.#state.stats.ended(row, how?.isExpired ?? false);
    if (this.#state.rules >= replayRulesTiming) app.endedTotal++;
    this.#state.gates.release(row);
    if (runs.policy.get(row) !== 0 || runs.job.get(row) !== 0) this.#relations.tell(row, state, cause, appendMs);
    this.#waiting.scheduleNext(this.#waiting.turns.leave(row));
    if (runs.policy.get(row) !== 0 || runs.job.get(row) !== 0) this.#waiting.leaveLines(row);
    this.#state.recencies.ended(row);
    this.#debouncer.ended(row, appendMs);
    observer?.ended(row);
    runs.watches.ended(row);
    this.#children.runEnded(row, cause, appendMs, end);
    if (journal !== undefined)
      this.#unread.runEnded(row, appendMs, how?.success ? { offset: cause, read: how.success.signalsRead } : undefined);
    if (runs.isErased(row)) this.strip(row, cause, appendMs);
    if (state !== RunState.DEAD && state !== RunState.TIMED_OUT) {
      this.#memory.rememberEnded(row);
      return;
    }
    const excess = deadLetters.add(row);
    if (excess !== 0) this.#drop(excess, cause, appendMs);
  }

  /**
   * Ends a run that has not begun, because the run `first` has its idempotency key. That one gets its signals. It keeps no
   * arguments, so an erasure of `first` leaves no copy.
   */
  endAsDuplicate(row: number, first: number, cause: number, appendMs: number): void {
    const { runs, journals } = this.#state;
    const heir = runs.find(first);
    if (journals.of(row)?.inbox !== undefined && heir !== 0 && runs.isLive(heir) && !runs.isErased(heir)) {
      this.#unread.handOver(row, heir);
      this.#steps.deliver(heir, appendMs);
    }
    this.#memory.freeArguments(row);
    // That record has no arguments.
    runs.setArgumentsAt(row, cause);
    this.end(row, RunState.CANCELLED, cause, appendMs);
  }

  /** Drops the values in the row of an erased run that has ended. `offset` is the record that is being replayed. */
  strip(row: number, offset: number, appendMs: number): void {
    const { runs, queues, journals, pastAttempts, relations, erasures } = this.#state;
    const { records } = erasures.entry(queues.of(row).app.id, offset, appendMs);
    const journal = journals.edit(row);
    if (runs.arguments.get(row) !== 0) records.push(runs.argumentsAt(row));
    // A debounced submission may have replaced the arguments that a replay was given.
    if (this.#state.rules >= replayRulesTasks && relations.mayHaveOwnValues(runs, row)) records.push(runs.id.get(row));
    if (runs.cause.get(row) >= 0) records.push(runs.cause.get(row));
    journal?.addRecords(records);
    const statusAt = journals.facts.statusAt(row);
    if (statusAt !== undefined) records.push(statusAt);
    journals.facts.evict(row);
    this.#state.stopFacts.erase(row);
    this.#state.keptFingerprints.evict(row);
    this.#windDowns.beginOpen(journal);
    erasures.unfinished.delete(runs.id.get(row));
    runs.arguments.set(row, 0);
    journals.remove(row);
    this.#state.outputs.evict(row);
    this.#state.progress.evict(row);
    pastAttempts.evict(row);
    relations.erase(row);
    if (runs.isDeadLetter(row)) {
      this.#state.recencies.keepForCaller(row);
      this.#state.calls.undone.note(row);
    }
    this.#state.recencies.release(row);
    if (this.#state.rules >= replayRulesTogether) queues.dropRoute(row);
    runs.terms.setLabels(row, []);
    const policy = runs.policy.get(row);
    if (policy !== 0) {
      // An empty policy, because a run without one has no links to its parent or its parts.
      runs.setPolicy(row, runs.policies.intern(noBytes, 0, 0, 0));
      runs.policies.release(policy);
    }
    // Last, because the end of a child can evict this run.
    this.#children.cancelOpen(journal, offset, appendMs);
  }

  /** RunDiscard: removes a run from the dead letters. */
  discarded(run: number, offset: number, appendMs: number): boolean {
    const row = this.#state.runs.find(run);
    if (row === 0 || !this.#state.runs.isDeadLetter(row)) return false;
    const part = this.#state.relations.parts.get(row);
    if (part !== undefined && this.#state.keepsDecisions) part.isPurged = true;
    this.#drop(row, offset, appendMs);
    this.#state.deadLetters.removed();
    return true;
  }

  /** Call this for a dead letter that will never be replayed. Cancels its children, whose results are no longer needed. */
  #drop(dead: number, offset: number, appendMs: number): void {
    this.#state.deadLetters.unlink(dead);
    this.#children.cancelOpen(this.#state.journals.of(dead), offset, appendMs);
    this.unlist(dead, 'dropped');
  }

  /** Makes a dead letter an ordinary ended run. Call `DeadLetters.unlink` first. */
  unlist(dead: number, why: 'replayed' | 'dropped'): void {
    const { runs, queues, relations } = this.#state;
    const { app } = queues.of(dead);
    const part = relations.parts.get(dead);
    if (part !== undefined) part.group.deadLetters--;
    relations.undecided.delete(dead);
    queues.of(dead).count(runs.state.get(dead), -1);
    runs.setFlag(dead, why === 'replayed' ? Flag.REPLAYED : Flag.DROPPED);
    app.incompleteUndos?.remove(runs.id.get(dead));
    this.#state.debounces.forget(dead);
    this.#state.recencies.unlisted(dead);
    this.#state.calls.undone.note(dead);
    this.#memory.rememberEnded(dead);
  }
}
