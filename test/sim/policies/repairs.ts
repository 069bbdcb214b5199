import { taskd } from '../../../src/net/wire/generated/messages.js';
import { SimFailure } from '../../roles/scheduler/core/simulated-scheduler.js';
import { type Checker, type Entry, firstOf, type Ledger, type LedgerRun } from './ledger.js';
import type { UniqueKeys } from './unique-keys.js';

const { RecordType, RunState } = taskd;

/**
 * When the replay of a parent's last dead part succeeds, the owner replays the parent, and at no other time. It leaves a
 * parent alone that a client has cancelled, purged or replayed, or whose summary has yet to start.
 */
export class Repairs implements Checker {
  readonly #ledger: Ledger;
  readonly #keys: UniqueKeys;
  /** The parents that have been joined, and not replayed since. */
  readonly #joined: Set<LedgerRun> = new Set();
  /** Those of them whose last dead part has succeeded since their last lease. */
  readonly #repaired: Set<LedgerRun> = new Set();

  constructor(ledger: Ledger, keys: UniqueKeys) {
    this.#ledger = ledger;
    this.#keys = keys;
  }

  record({ type, value, tookEffect }: Entry): void {
    const { runs, reference } = this.#ledger;
    if (type === RecordType.RUN_JOINED && tookEffect) this.#joined.add(runs.get(taskd.RunJoined.decode(value).run)!);
    if (type !== RecordType.PARENT_REPLAY) return;
    const { run, epoch } = taskd.ParentReplay.decode(value);
    const parent = runs.get(run)!;
    if (tookEffect && !this.#isDue(parent)) throw new SimFailure(`run ${run} is replayed without a reason`);
    const rival = this.#keys.rivalOf(parent) ?? this.#ledger.rivalForFire(parent);
    if (epoch === reference.epoch && rival !== undefined) this.#repaired.delete(parent);
  }

  ended(run: LedgerRun): void {
    if (run.index < 0 || run.state !== RunState.SUCCEEDED) return;
    const first = firstOf(run);
    const parent = [...this.#joined].find((each) => firstOf(each) === first);
    if (parent === undefined) return;
    const latest = new Map<number, LedgerRun>();
    for (const each of this.#ledger.runs.values()) {
      if (each.index >= 0 && firstOf(each) === first) latest.set(each.index, each);
    }
    const isDone = ({ state, isPurged }: LedgerRun): boolean =>
      state === RunState.SUCCEEDED || (run.policy.allowFailures && (isPurged || state === RunState.CANCELLED));
    if ([...latest.values()].every(isDone)) this.#repaired.add(parent);
  }

  created({ origin, from }: LedgerRun): void {
    if (origin !== 'replay') return;
    this.#joined.delete(from!);
    this.#repaired.delete(from!);
  }

  leased(run: LedgerRun): void {
    this.#repaired.delete(run);
  }

  awaits(): string | undefined {
    const parent = [...this.#repaired].find((each) => this.#isDue(each));
    return parent && `the replay of run ${parent.id}, whose last dead part has succeeded`;
  }

  #isDue(parent: LedgerRun): boolean {
    const { state, isPurged } = parent;
    return this.#repaired.has(parent) && (state === RunState.SUCCEEDED || (state === RunState.DEAD && !isPurged));
  }
}
