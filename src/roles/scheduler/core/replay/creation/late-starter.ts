import type { LabelList } from '../../../../../model/labels.js';
import { Bit } from '../../../../../model/setting-origins.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { debounceScope, hasNewerArguments, type Keys } from '../../derived/heirs.js';
import { startBits } from '../../derived/start-settings.js';
import { beginDeadlines } from '../../tables/deadlines/finish-deadlines.js';
import { Flag, Trait } from '../../tables/runs/run-table.js';
import type { ShardState } from '../../tables/shard-state.js';
import type { TaskEntry } from '../../tables/tasks/task-table.js';
import { relabel } from '../runs/relabel.js';
import type { RunMachine } from '../runs/run-machine.js';
import { cancelRivalsLate } from './cancel-rivals.js';

/** Applies the start settings that a run takes from its task. See start-settings.ts. */
export class LateStarter {
  readonly #state: ShardState;
  readonly #machine: RunMachine;

  constructor(state: ShardState, machine: RunMachine) {
    this.#state = state;
    this.#machine = machine;
  }

  /**
   * Notes which start settings a new run takes later. `hasTime`: its caller has said when it starts. Returns the delay that
   * it takes now.
   */
  submitted(row: number, task: TaskEntry | undefined, hasTime: boolean): number {
    const { runs, specs } = this.#state;
    const { inherited, explicit } = specs.at(runs.spec.get(row));
    const bits = (task?.bits ?? startBits) & ~(inherited | explicit) & (hasTime ? Bit.overlap : startBits);
    if (bits === 0 || runs.policyOf(row)?.map) return 0;
    if (bits & Bit.overlap) runs.setTrait(row, Trait.TAKES_OVERLAP);
    if (task !== undefined && bits & Bit.delayMs) return task.current!.delayMs;
    if (bits & ~Bit.overlap) runs.setTrait(row, Trait.TAKES_TIME);
    return 0;
  }

  /** A replay has waited for its time already. If it has died without its key, it must still wait for its rivals. */
  replayed(row: number, dead: number): void {
    const { runs } = this.#state;
    runs.setTrait(row, Trait.TAKES_OVERLAP, runs.hasTrait(dead, Trait.TAKES_OVERLAP) && runs.lease.get(dead) < 0);
  }

  /** Makes the run an update of the debounced run `heir`. Returns false if that has newer arguments. */
  update(heir: number, row: number, { current }: TaskEntry, offset: number, appendMs: number): boolean {
    const { runs, queues, traces, debounces } = this.#state;
    const { debouncer } = this.#machine;
    const { delayMs, maxDelayMs } = current!.debounce as taskd.Debounce;
    const submitMs = runs.created.get(row);
    if (hasNewerArguments(this.#state, heir, row)) {
      if (maxDelayMs != null && debounces.isOpen(heir)) debouncer.limit(heir, submitMs + maxDelayMs, appendMs);
      return false;
    }
    const id = runs.id.get(heir);
    traces.ended(id);
    this.#state.continueTrace(id, traces.of(runs.id.get(row)));
    const update = { argumentsAt: runs.argumentsAt(row), isArtifact: queues.of(row).needsArtifacts, submitMs, delayMs };
    debouncer.update(heir, update, offset, appendMs);
    return true;
  }

  /** Gives `heir` the labels of its update in `row`, which goes back to the labels `own`. Returns false if it has none. */
  moveLabels(heir: number, row: number, own: LabelList): boolean {
    const { terms } = this.#state.runs;
    const labels = terms.labelsOf(row);
    if (labels.length > 0) relabel(this.#state, heir, labels);
    terms.setLabels(row, own);
    return labels.length > 0;
  }

  /** Ends the run as a duplicate of `heir`, which gets its idempotency key. */
  endFor(heir: number, row: number, offset: number, appendMs: number): void {
    const { runs, queues, relations } = this.#state;
    const { app, processor } = queues.of(row);
    const key = relations.keys.get(row);
    const id = runs.id.get(heir);
    if (key !== undefined) app.idempotencyKeys!.handOver(key, id, appendMs, undefined, processor);
    this.#machine.waiting.stopWaiting(row);
    this.#machine.ends.endAsDuplicate(row, id, offset, appendMs);
  }

  /**
   * Call this when a run without an heir has got the settings in `bits`, and has joined its lines. A run that takes a
   * delay or a debounce was due, and must be out of its queue. Returns true if the run has begun another wait.
   */
  begin(row: number, task: TaskEntry, bits: number, keys: Keys, offset: number, appendMs: number): boolean {
    const { runs, debounces } = this.#state;
    const { waiting, debouncer, children } = this.#machine;
    runs.setTrait(row, Trait.TAKES_TIME | Trait.TAKES_OVERLAP, false);
    if (bits & Bit.overlap && !runs.hasFlag(row, Flag.IS_REPLAY)) children.cancelStrays(row, appendMs);
    const scope = bits & Bit.debounce ? debounceScope(task, keys) : undefined;
    // A key's runs are in the order of their ids, so the run can't follow a replay that has begun meanwhile.
    const newest = scope === undefined ? 0 : debounces.newest(scope);
    const isDebounced = scope !== undefined && (newest === 0 || runs.id.get(newest) < runs.id.get(row));
    if (!isDebounced && (bits & Bit.delayMs) === 0) return false;
    const submitMs = runs.created.get(row);
    if (isDebounced) debouncer.begin(row, scope, task.current!.debounce as taskd.Debounce, submitMs, offset, appendMs);
    else waiting.waitSince(row, submitMs, task.current!.delayMs, appendMs);
    beginDeadlines(this.#state, row, runs.due.get(row), 'log');
    return true;
  }

  /** Call this last, because it can end the run itself. */
  replaceEarlier(row: number, bits: number, offset: number, appendMs: number): void {
    const { runs, recencies, debounces } = this.#state;
    if (runs.hasFlag(row, Flag.IS_REPLAY)) return;
    const cancels = bits & Bit.overlap && runs.policyOf(row)!.overlap === taskd.Overlap.OVERLAP_CANCEL_PREVIOUS;
    if (!cancels && debounces.of(row) === undefined) return;
    // The record has this run's values, and becomes the cause of the runs that it cancels.
    debounces.updates.add(offset, runs.id.get(row));
    if (!cancels || cancelRivalsLate(this.#state, this.#machine, row, offset, appendMs)) recencies.submitted(row);
  }
}
