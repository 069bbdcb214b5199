import { replayRulesResumptions } from '../../../../../model/replay-rules.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { Trait } from '../../tables/runs/run-table.js';
import type { Tables } from '../../tables/shard-state.js';
import type { Children } from '../steps/children.js';
import type { RunWaiting } from '../waiting/run-waiting.js';

const { RunState } = taskd;

type Cancel = (run: number, offset: number, appendMs: number) => void;

type State = Tables<'runs' | 'queues' | 'arguments' | 'debounces' | 'gates' | 'finishDeadlines' | 'rules' | 'observer'>;

/** A submission that replaces the arguments of an open run. */
interface Update {
  readonly argumentsAt: number;
  readonly isArtifact: boolean;
  /** The append time of the submission. */
  readonly submitMs: number;
  readonly delayMs: number;
}

/** Sets the waits of debounced runs, and applies their updates. See debounces.ts. */
export class Debouncer {
  readonly #state: State;
  readonly #waiting: RunWaiting;
  readonly #children: Children;
  readonly #cancel: Cancel;

  constructor(state: State, waiting: RunWaiting, children: Children, cancel: Cancel) {
    this.#state = state;
    this.#waiting = waiting;
    this.#children = children;
    this.#cancel = cancel;
  }

  /** Gives a run its key by the record at `offset`, and begins its wait. That counts from `submitMs`. */
  begin(
    row: number,
    scope: string,
    debounce: taskd.Debounce,
    submitMs: number,
    offset: number,
    appendMs: number,
  ): void {
    const { delayMs, maxDelayMs } = debounce;
    this.#state.debounces.add(row, { scope, sinceMs: submitMs, leftMs: maxDelayMs ?? Number.POSITIVE_INFINITY });
    if (this.#state.debounces.predecessor(row) === 0) this.#children.cancelStrays(row, appendMs);
    this.#waiting.waitSince(row, submitMs, delayMs, appendMs);
    this.replaceOutdated(row, offset, appendMs);
  }

  /** Gives an open run the arguments of an update by the record at `offset`, and begins its wait again. */
  update(row: number, { argumentsAt, isArtifact, submitMs, delayMs }: Update, offset: number, appendMs: number): void {
    const { runs, queues, gates, debounces, arguments: cache } = this.#state;
    // The cache can hold only the arguments of the record that created a run: see `RunTable.argumentsAt`.
    if (runs.arguments.get(row) > 0) cache.release(runs.arguments.get(row));
    runs.setArgumentsAt(row, argumentsAt);
    debounces.updates.add(offset, runs.id.get(row));
    const debounced = debounces.of(row)!;
    // The time between the submissions is added up, so that a clock that is set back doesn't prolong the maximum.
    debounced.leftMs = Math.max(0, debounced.leftMs - Math.max(0, submitMs - debounced.sinceMs));
    debounced.sinceMs = submitMs;
    const waitMs = Math.max(0, Math.min(delayMs, debounced.leftMs) - Math.max(0, appendMs - submitMs));
    this.#state.finishDeadlines.begin(row, appendMs + waitMs, 'log');
    const queue = queues.of(row);
    const changesQueue = isArtifact && !queue.needsArtifacts;
    if (waitMs === 0) runs.due.set(row, Math.min(runs.due.get(row), appendMs));
    // A run that is due keeps its place. Otherwise a busy key would never get through a backlog.
    if (waitMs === 0 && !changesQueue && runs.state.get(row) === RunState.READY) return;
    this.#waiting.stopWaiting(row);
    // A lease that is on its way to the log will take effect, so it needs the permit.
    if (!this.#state.observer?.decisions.isPending(row)) gates.release(row);
    if (changesQueue) {
      runs.queue.set(row, queues.internName(queue.app.id, queue.processor, isArtifact, queue.route));
      queues.release(queue.index);
    }
    this.#wait(row, waitMs, appendMs);
    this.replaceOutdated(row, offset, appendMs);
  }

  /** Makes an open run due by `untilMs`, the limit of a submission that came before the run's last one. */
  limit(row: number, untilMs: number, appendMs: number): void {
    const { runs, debounces, finishDeadlines } = this.#state;
    const debounced = debounces.of(row)!;
    debounced.leftMs = Math.min(debounced.leftMs, Math.max(0, untilMs - debounced.sinceMs));
    const dueMs = Math.max(untilMs, appendMs);
    if (dueMs >= runs.due.get(row)) return;
    finishDeadlines.begin(row, dueMs, 'log');
    if (runs.state.get(row) === RunState.READY) runs.due.set(row, dueMs);
    else {
      this.#waiting.stopWaiting(row);
      this.#waiting.waitFor(row, RunState.SCHEDULED, dueMs - appendMs, appendMs);
    }
  }

  /** Call this when the record at `offset` has submitted or updated the run, or has made it wait for a retry. */
  replaceOutdated(row: number, offset: number, appendMs: number): void {
    const { runs, debounces, rules } = this.#state;
    const outdated = rules >= replayRulesResumptions ? debounces.outdated(row) : 0;
    if (outdated === 0) return;
    runs.setTrait(outdated, Trait.REPLACED);
    this.#cancel(runs.id.get(outdated), offset, appendMs);
  }

  /** Call this when a run has ended. Its successor then waits only for the rest of its own delay. */
  ended(row: number, appendMs: number): void {
    const { runs, debounces } = this.#state;
    const next = debounces.ended(row);
    if (next === 0) return;
    this.#waiting.stopWaiting(next);
    this.#children.cancelStrays(next, appendMs);
    this.#wait(next, runs.due.get(next) - Math.max(appendMs, debounces.of(next)!.sinceMs), appendMs);
  }

  #wait(row: number, waitMs: number, appendMs: number): void {
    if (waitMs > 0) this.#waiting.waitFor(row, RunState.SCHEDULED, waitMs, appendMs);
    else this.#waiting.startSoon(row, this.#state.runs.due.get(row));
  }
}
