import { taskd } from '../../../src/net/wire/generated/messages.js';
import type { DispatchEffect } from '../../../src/roles/scheduler/core/owner/decisions/effects.js';
import { SimFailure } from '../../roles/scheduler/core/simulated-scheduler.js';
import type { Checker, Entry, Ledger, LedgerRun } from './ledger.js';

const { RecordType, RunState } = taskd;

/** A parent, its replays, and their parts. */
interface Family {
  readonly total: number;
  /** For a broadcast, the worker of each part. */
  readonly workers: string[];
  /** The latest run of each part. */
  readonly parts: Map<number, LedgerRun>;
}

/** True if no later run may repeat this part. */
const isFinal = ({ state, isPurged }: LedgerRun): boolean =>
  isPurged || state === RunState.SUCCEEDED || state === RunState.CANCELLED;

const succeededOf = ({ parts }: Family): number =>
  [...parts.values()].filter(({ state }) => state === RunState.SUCCEEDED).length;

/**
 * Each part has one run at a time, and none after its success. A parent is joined once, when all parts have ended. Only
 * then does its summary run, and without `allowFailures` only if all have succeeded.
 * A replayed parent runs its failed parts again, except cancelled and purged ones. A
 * cancelled parent starts nothing more. The part of a broadcast stays with its worker until a record moves it, and only
 * a replay moves to a worker that has another part.
 */
export class PartsOnce implements Checker {
  readonly #ledger: Ledger;
  readonly #families: Map<LedgerRun, Family> = new Map();
  readonly #cancelled: Set<LedgerRun> = new Set();
  /** For each joined parent, the number of parts that had succeeded by then. */
  readonly joined: Map<LedgerRun, number> = new Map();

  constructor(ledger: Ledger) {
    this.#ledger = ledger;
  }

  record({ type, value, tookEffect }: Entry): void {
    const { runs } = this.#ledger;
    if (!tookEffect) return;
    if (type === RecordType.RUN_CANCEL) this.#cancelled.add(runs.get(taskd.RunCancel.decode(value).run)!);
    if (type === RecordType.RUN_JOINED) this.#join(runs.get(taskd.RunJoined.decode(value).run)!);
    if (type === RecordType.PART_ORPHANED) this.#move(taskd.PartOrphaned.decode(value));
    if (type !== RecordType.RUN_SPLIT) return;
    const { run, workers } = taskd.RunSplit.decode(value);
    const parent = runs.get(run)!;
    if (this.#families.has(parent)) throw new SimFailure(`run ${run} is split twice`);
    this.#families.set(parent, { total: parent.policy.parts || workers.length, workers, parts: new Map() });
  }

  ended(run: LedgerRun): void {
    const family = this.#families.get(run);
    if (run.index >= 0 && run.state === RunState.REFUSED) throw new SimFailure(`part ${run.id} can't be replayed`);
    if (family === undefined || run.index >= 0) return;
    if (!this.joined.has(run)) throw new SimFailure(`run ${run.id} ends before its parts`);
    if (run.state === RunState.CANCELLED) return;
    const isSuccess = run.state === RunState.SUCCEEDED;
    if (this.#hasSummary(run) ? run.leases === 0 : isSuccess !== (this.joined.get(run) === family.total)) {
      throw new SimFailure(`run ${run.id} ends as ${RunState[run.state]}, against its parts or without its summary`);
    }
  }

  created(run: LedgerRun): void {
    const { from, index, policy } = run;
    if (run.origin === 'submit' && policy.map) {
      this.#families.set(run, { total: policy.parts, workers: [], parts: new Map() });
    }
    const family = from && this.#families.get(from);
    if (family === undefined) return;
    this.#families.set(run, family);
    if (index < 0) return;
    const earlier = family.parts.get(index);
    const isRepeat = earlier !== undefined && run.origin === 'part' && earlier.from === from;
    if (isRepeat || earlier?.state === 0 || (earlier && isFinal(earlier)) || index >= family.total) {
      throw new SimFailure(`run ${run.id} repeats part ${index} of run ${from!.id}`);
    }
    family.parts.set(index, run);
  }

  leased(run: LedgerRun, workerId: string): void {
    const { id, index, policy } = run;
    if (index < 0 && (policy.parts > 0 || policy.broadcast || policy.map) && !this.joined.has(run)) {
      throw new SimFailure(`the summary of run ${id} is leased before its parts have ended`);
    }
    if (this.joined.has(run) && !this.#hasSummary(run)) throw new SimFailure(`run ${id} has a summary without a part`);
    if (run.origin === 'part' && this.#cancelled.has(run.from!)) {
      throw new SimFailure(`run ${id} starts although its parent was cancelled`);
    }
    const wanted = this.#families.get(run)?.workers[index] ?? workerId;
    if (wanted !== workerId) throw new SimFailure(`run ${id} of a broadcast goes to ${workerId}, not to ${wanted}`);
  }

  started(run: LedgerRun, { processor, links }: DispatchEffect): void {
    const family = this.#families.get(run);
    if (family === undefined) return;
    const isRight =
      run.index < 0
        ? processor === run.policy.summary && links!.parts!.succeeded! >= this.joined.get(run)!
        : processor !== run.policy.summary && links!.part === run.index;
    if (isRight && links!.parts!.total === family.total) return;
    throw new SimFailure(`run ${run.id} starts ${processor} with ${JSON.stringify(links)}`);
  }

  /** `parent` must be joined. */
  #hasSummary(parent: LedgerRun): boolean {
    const { summary, allowFailures } = parent.policy;
    return summary !== '' && (allowFailures || this.joined.get(parent) === this.#families.get(parent)!.total);
  }

  #move({ run: id, replacement }: taskd.PartOrphaned): void {
    const run = this.#ledger.runs.get(id)!;
    const { workers } = this.#families.get(run)!;
    if (run.token >= 0) throw new SimFailure(`run ${id} is taken from a worker that has its lease`);
    if (workers.includes(replacement) && run.origin !== 'replay' && run.from!.origin !== 'replay') {
      throw new SimFailure(`run ${id} goes to ${replacement}, which has another part of the broadcast`);
    }
    if (replacement !== '') workers[run.index] = replacement;
  }

  #join(parent: LedgerRun): void {
    const family = this.#families.get(parent)!;
    const parts = [...family.parts.values()];
    if (this.joined.has(parent)) throw new SimFailure(`run ${parent.id} is joined twice`);
    this.joined.set(parent, succeededOf(family));
    // A part that failed before the parent's replay needs a new run.
    const done = parts.filter((part) => isFinal(part) || part.cause > parent.id).length;
    const isCancelled = this.#ledger.reference.views.stateOf(parent.id) === RunState.CANCELLED;
    if (parts.some(({ state }) => state === 0) || (!isCancelled && done < family.total)) {
      throw new SimFailure(`run ${parent.id} is joined when ${done} of its ${family.total} parts have ended`);
    }
  }
}
