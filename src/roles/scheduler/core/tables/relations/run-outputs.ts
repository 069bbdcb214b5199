/**
 * What a shard knows of the output of its runs: how many values each has, which lease has added which, and where they
 * begin in taskd.run-logs. See proto/run-output.proto. These rules make the output the same for all watchers:
 *
 * - A value counts when a `RunOutput` of the run's current lease is replayed. So a stale lease adds nothing, and no value
 *   is added after the record that ends the run.
 * - Only the current owner's records count, and its first part begins a new `OutputLease`. So readers skip the parts that
 *   a former owner has left uncounted, which may give the same values another passage.
 * - A run lists a local child or a part when that first has a value or lists a child itself, so children without output
 *   cost nothing. It lists a remote child as soon as it knows its id, because it learns nothing about its output.
 *
 * model/output-ledger.ts has the rules of passages and repeats.
 */

import { ErrorCode } from '../../../../../base/errors.js';
import { type OutputLease, OutputLedger } from '../../../../../model/output-ledger.js';
import { childCount, type OutputChild, type OutputOutline } from '../../../../../model/output-outline.js';
import { replayRulesConversations, replayRulesTogether } from '../../../../../model/replay-rules.js';
import { outputRunBytesMax } from '../../../../../model/run-output.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { Freeze } from '../../containers/freeze.js';
import { PackedRows } from '../../containers/packed-rows.js';
import type { FrozenContent, RawEntry } from '../../formats/section.js';
import type { Journals } from '../journals/journals.js';
import type { Refusal } from '../journals/step-rules.js';
import type { Observer } from '../observer/observer.js';
import type { RunTable } from '../runs/run-table.js';
import type { Calls } from './calls.js';
import type { RunRelations } from './part-group.js';
import type { WindDowns } from './wind-downs.js';

/** What `RunOutputs` uses of `ShardState`. */
interface OutputState {
  readonly runs: RunTable;
  readonly calls: Calls;
  readonly journals: Journals;
  readonly relations: RunRelations;
  readonly windDowns: WindDowns;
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

type LedgerView = Readonly<Pick<OutputLedger, 'last' | 'leases' | 'outline' | 'takenOf' | 'plan'>>;

/** True if neither the run nor a descendant is known to have output. */
const isBlank = ({ last, outline }: LedgerView): boolean => last.count + childCount(outline) === 0;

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
    const entries = (): number => this.#of(row).leases.length + (this.outlineOf(row)?.children.length ?? 0);
    return this.#byRow.packedBytesOf(row) || 750 + 64 * entries();
  }

  packUnused(): void {
    this.#byRow.packUnused();
  }

  /** Oldest first. Undefined if the run has no output. */
  leasesOf(row: number): readonly OutputLease[] | undefined {
    const leases = this.#byRow.get(row)?.leases;
    return leases?.length ? leases : undefined;
  }

  outlineOf(row: number): OutputOutline | undefined {
    return this.#byRow.get(row)?.outline;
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
    const wasBlank = isBlank(ledger);
    if (!ledger.stored(record)) return false;
    this.#byRow.set(row, ledger);
    runs.watches.touch(row);
    if (wasBlank && !isBlank(ledger)) this.#listInParent(row);
    return true;
  }

  /** Call this before a CallAnswered is applied. */
  callAnswered({ call: id, child }: taskd.CallAnswered): void {
    const call = this.#state.calls.open.get(id);
    if (call === undefined || call.shard < 0 || call.child === child) return;
    this.#list(call.run, { shard: call.shard, run: child, call: id });
  }

  /** Call this when a replay has taken over the open calls of a dead letter. */
  tookOverCalls(row: number): void {
    const { calls, journals } = this.#state;
    for (const id of journals.of(row)?.waits?.keys() ?? []) {
      const call = calls.open.get(id);
      if (call === undefined || call.child < 0) continue;
      if (call.shard >= 0) this.#list(call.run, { shard: call.shard, run: call.child, call: id });
      else if (!isBlank(this.#of(this.#runs.find(call.child)))) this.#list(call.run, { run: call.child });
    }
  }

  #listInParent(row: number): void {
    const { calls, windDowns, relations } = this.#state;
    const run = this.#runs.id.get(row);
    // A local child has the id of its call.
    const parent =
      calls.open.get(run)?.run ?? windDowns.byId.get(run)?.waiter ?? relations.parts.get(row)?.group.parent;
    if (parent !== undefined) this.#list(parent, { run });
  }

  /** Schedulers differ in which ended runs they remember, so only an unfinished run lists a child. */
  #list(parent: number, child: Omit<OutputChild, 'index'>): void {
    const row = this.#runs.find(parent);
    if (this.#state.rules < replayRulesConversations || row === 0) return;
    if (!this.#runs.isLive(row) || this.#runs.isErased(row)) return;
    const ledger = this.#ensure(row);
    const wasBlank = isBlank(ledger);
    ledger.listChild(child);
    this.#runs.watches.touch(row);
    if (wasBlank) this.#listInParent(row);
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

  restarted(row: number, appendMs: number): void {
    this.#byRow.edit(row)?.restarted();
    if (this.#state.rules >= replayRulesConversations) this.#ensure(row).renewLimits(appendMs);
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

  #ensure(row: number): OutputLedger {
    let ledger = this.#byRow.edit(row);
    if (ledger !== undefined) return ledger;
    // A checkpoint finds the row by `last.run`.
    ledger = this.#newLedger(
      row,
      new taskd.SavedOutput({ last: new taskd.RunOutput({ run: this.#runs.id.get(row) }) }),
    );
    this.#byRow.set(row, ledger);
    return ledger;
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
