/**
 * What a shard knows of the output of its runs: how many values each has, which lease has added which, and where they
 * begin in taskd.run-logs. See proto/run-output.proto. These rules make the output the same for all watchers:
 *
 * - A value counts when a `RunOutput` of the run's current lease is replayed. So a stale lease adds nothing, and no value
 *   is added after the record that ends the run.
 * - Only the current owner's records count, and its first part begins a new `OutputLease`. So readers skip the parts that
 *   a former owner has left uncounted, which may give the same values another passage.
 *
 * model/output-ledger.ts has the rules of passages and repeats.
 */

import { ErrorCode } from '../../../../base/errors.js';
import { type OutputLease, OutputLedger } from '../../../../model/output-ledger.js';
import { replayRulesTogether } from '../../../../model/replay-rules.js';
import { outputRunBytesMax } from '../../../../model/run-output.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import type { Freeze } from '../checkpoints/freeze.js';
import type { FrozenContent, RawEntry } from '../checkpoints/section.js';
import type { Observer } from '../observer.js';
import type { Refusal } from '../steps/step-rules.js';
import { PackedRows } from './packed-rows.js';
import type { RunTable } from './run-table.js';

/** What `RunOutputs` uses of `ShardState`. */
interface OutputState {
  readonly runs: RunTable;
  readonly rules: number;
  readonly ownership: { readonly epoch: number };
  readonly observer: Pick<Observer, 'warned'> | undefined;
}

/** What the owner writes for a worker's values. */
export interface OutputPlan {
  /** Absent if no value is new. Append it first, and set its offset in `record`. */
  readonly part?: taskd.RunLogPart.$Properties;
  /** Absent if no value is taken. */
  readonly record?: taskd.RunOutput;
  /** Why the value after those was refused. */
  readonly refusal?: Refusal | undefined;
}

/** The number of a run's values and discards. */
export function outputCount(leases: readonly OutputLease[] | undefined): number {
  return leases?.at(-1)?.end ?? 0;
}

type LedgerView = Readonly<Pick<OutputLedger, 'last' | 'leases' | 'takenOf' | 'plan'>>;

export class RunOutputs {
  readonly #state: OutputState;
  readonly #runs: RunTable;
  readonly #byRow = new PackedRows<OutputLedger, LedgerView>({
    encode: (ledger, writer) => taskd.SavedOutput.encode(ledger.saved(), writer),
    decode: (bytes, row) => this.#newLedger(row, taskd.SavedOutput.decode(bytes)),
    isInUse: (_, row) => this.#runs.isLeased(row),
  });

  constructor(state: OutputState) {
    this.#state = state;
    this.#runs = state.runs;
  }

  /** About how much memory the run's output takes now. 0 if it has none. */
  memoryBytesOf(row: number): number {
    if (!this.#byRow.has(row)) return 0;
    return this.#byRow.packedBytesOf(row) || 750 + 64 * this.leasesOf(row)!.length;
  }

  packUnused(): void {
    this.#byRow.packUnused();
  }

  /** Oldest first. Undefined if the run has no output. */
  leasesOf(row: number): readonly OutputLease[] | undefined {
    return this.#byRow.get(row)?.leases;
  }

  /** Decides which of a worker's values are stored, and as what. Changes nothing. */
  plan(lease: taskd.LeaseOutput): OutputPlan {
    const { run, token, from, values } = lease;
    const row = this.#runs.find(run);
    const ledger = this.#of(row);
    const taken = ledger.takenOf(token);
    if (from + values.length <= taken) return {};
    if (!this.#holds(row, token) || this.#runs.isErased(row)) {
      return { refusal: { code: ErrorCode.CONFLICT, message: "the output can't be stored: the lease has ended" } };
    }
    if (from > taken) {
      const message = `the output begins with the lease's value ${from}, but only ${taken} are stored: send the others first`;
      return { refusal: { code: ErrorCode.INVALID, message } };
    }
    const attempt = this.#runs.attempts.get(row) + 1;
    const { record, added, refusal } = ledger.plan(lease);
    record.epoch = this.#state.ownership.epoch;
    if (record.taken === taken) return { refusal };
    if (added.length === 0) return { record, refusal };
    return { part: { run, attempt, output: { token, index: record.index, values: added } }, record, refusal };
  }

  /** The answer to a worker, once the record of its plan was replayed. */
  answer({ run, token }: taskd.LeaseOutput, { record, refusal }: OutputPlan): taskd.StoredOutput.$Properties {
    const ledger = this.#of(this.#runs.find(run));
    const taken = ledger.takenOf(token);
    const isVoid = record !== undefined && record.taken !== taken;
    return { taken, roomBytes: outputRunBytesMax - ledger.last.bytes, ...(isVoid ? undefined : refusal) };
  }

  /** The offset in taskd.run-logs of the run's last part that counts. Undefined if it has none. */
  lastPartAt(run: number): number | undefined {
    const { last } = this.#of(this.#runs.find(run));
    return last.count === 0 ? undefined : last.offset;
  }

  /** Replays a RunOutput. */
  stored(record: taskd.RunOutput): boolean {
    const runs = this.#runs;
    const { run, token, epoch } = record;
    if (this.#state.rules >= replayRulesTogether && epoch !== this.#state.ownership.epoch) return false;
    const row = runs.find(run);
    if (!this.#holds(row, token) || runs.isErased(row)) return false;
    const ledger = this.#byRow.edit(row) ?? this.#newLedger(row);
    if (!ledger.stored(record)) return false;
    this.#byRow.set(row, ledger);
    runs.watches.touch(row);
    return true;
  }

  leased(row: number): void {
    this.#byRow.edit(row)?.leased();
  }

  stepStored(row: number, step: taskd.Step): void {
    this.#byRow.edit(row)?.stepStored(step);
  }

  /** Lets the run's ledger be packed. */
  leaseEnded(row: number): void {
    this.#byRow.edit(row);
  }

  suspended(row: number): void {
    this.#byRow.edit(row)?.suspended();
  }

  woken(row: number): void {
    this.#byRow.edit(row)?.woken();
  }

  restarted(row: number): void {
    this.#byRow.edit(row)?.restarted();
  }

  succeeded(row: number): void {
    this.#byRow.edit(row)?.succeeded(this.#runs.lease.get(row));
  }

  evict(row: number): void {
    this.#byRow.delete(row);
  }

  frozen(freeze: Freeze): FrozenContent<Uint8Array> {
    return this.#byRow.frozen(freeze);
  }

  sizeOf({ length }: Uint8Array): number {
    return 1 + (length >> 8);
  }

  restore({ bytes }: RawEntry): void {
    this.#byRow.addPacked(this.#runs.find(taskd.SavedOutput.decode(bytes).last!.run!), bytes);
  }

  #of(row: number): LedgerView {
    return this.#byRow.get(row) ?? this.#newLedger(row);
  }

  #newLedger(row: number, saved?: taskd.SavedOutput): OutputLedger {
    return new OutputLedger(
      { discarded: () => this.#runs.watches.touch(row), warn: (text) => this.#state.observer?.warned(row, text) },
      saved,
    );
  }

  #holds(row: number, token: number): boolean {
    return row !== 0 && this.#runs.isLeased(row) && this.#runs.lease.get(row) === token;
  }
}
