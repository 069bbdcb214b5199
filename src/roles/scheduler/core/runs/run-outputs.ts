/**
 * What a shard knows of the output of its runs: how many values each has, which lease has added which, and where they
 * begin in taskd.run-logs. See proto/run-output.proto. These rules make the output the same for all watchers:
 *
 * - A value counts when a `RunOutput` of the run's current lease is replayed. So a stale lease adds nothing, and no value
 *   is added after the record that ends the run.
 * - Only the current owner's records count, and its first part begins a new `OutputLease`. So readers skip the parts that
 *   a former owner has left uncounted, which may give the same values another passage.
 * - A lease numbers its values, and each number is taken once.
 * - Each value belongs to a *passage*, which is open until it is kept or discarded. A discard takes an index, like a value.
 * - The passage of a step's try is kept when the step's result is stored, and discarded when its failure is.
 * - The passage of code outside steps is kept when the run stores a step, or is suspended, or succeeds. Each lease runs
 *   that code again, and skips as many values from there as were kept.
 * - A new lease discards all open passages, and a success discards those of steps.
 */
import { crc32 } from '../../../../base/crc32.js';
import { ErrorCode } from '../../../../base/errors.js';
import { replayRulesTogether } from '../../../../model/replay-rules.js';
import {
  type OutputValue,
  outputBytes,
  outputLeasesMax,
  outputPartBytes,
  outputRefusal,
  outputRunBytesMax,
} from '../../../../model/run-output.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import type { Refusal } from '../steps/step-rules.js';
import type { RunTable } from './run-table.js';

export interface OutputLease {
  readonly token: number;
  readonly end: number;
  readonly offset: number;
  /** The passage that this entry discards, or 0 if it has values. */
  readonly discards: number;
}

interface Output {
  /** Its `count` includes later discards. Its `outside` and `steps` are the open passages. It is never changed. */
  last: taskd.RunOutput;
  /** An entry is replaced, never changed. */
  readonly leases: OutputLease[];
  /** The number of values from outside steps that are not discarded, now and at the last suspension. */
  outside: number;
  outsideAtSuspension: number;
  /** The passage that the suspension has kept, until the next lease. */
  resting: OutsidePassage | undefined;
}

/** What `RunOutputs` uses of `ShardState`. */
interface OutputState {
  readonly runs: RunTable;
  readonly rules: number;
  readonly ownership: { readonly epoch: number };
}

type OutsidePassage = taskd.OutsidePassage;

/** What the owner writes for a worker's values. */
export interface OutputPlan {
  /** Absent if no value is new. Append it first, and set its offset in `record`. */
  readonly part?: taskd.RunLogPart.$Properties;
  /** Absent if no value is taken. */
  readonly record?: taskd.RunOutput;
  /** Why the value after those was refused. */
  readonly refusal?: Refusal | undefined;
}

const none: Readonly<Output> = {
  last: new taskd.RunOutput(),
  leases: [],
  outside: 0,
  outsideAtSuspension: 0,
  resting: undefined,
};

const tooManyLeases: Refusal = {
  code: ErrorCode.QUOTA,
  message: `the output of this run has ${outputLeasesMax} attempts, resumptions and discards, which is the limit: go on in a new run`,
};

/** The number of a run's values and discards. */
export function outputCount(leases: readonly OutputLease[] | undefined): number {
  return leases?.at(-1)?.end ?? 0;
}

export class RunOutputs {
  readonly partEntriesMax = 16;
  readonly #state: OutputState;
  readonly #runs: RunTable;
  readonly #byRow = new Map<number, Output>();

  constructor(state: OutputState) {
    this.#state = state;
    this.#runs = state.runs;
  }

  /** Calls `visit` for each run with output, with about the memory that this takes. */
  eachSize(visit: (row: number, bytes: number) => void): void {
    for (const [row, { leases }] of this.#byRow) visit(row, 500 + 64 * leases.length);
  }

  /** Oldest first. Undefined if the run has no output. */
  leasesOf(row: number): readonly OutputLease[] | undefined {
    return this.#find(row)?.leases;
  }

  /** Decides which of a worker's values are stored, and as what. Changes nothing. */
  plan({ run, token, from, values }: taskd.LeaseOutput): OutputPlan {
    const row = this.#runs.find(run);
    const { last, leases, outside, outsideAtSuspension } = this.#of(row);
    const taken = last.token === token ? last.taken : 0;
    if (from + values.length <= taken) return {};
    if (!this.#holds(row, token) || this.#runs.isErased(row)) {
      return { refusal: { code: ErrorCode.CONFLICT, message: "the output can't be stored: the lease has ended" } };
    }
    if (from > taken) {
      const message = `the output begins with the lease's value ${from}, but only ${taken} are stored: send the others first`;
      return { refusal: { code: ErrorCode.INVALID, message } };
    }
    const attempt = this.#runs.attempts.get(row) + 1;
    const record = new taskd.RunOutput({
      ...last,
      run,
      token,
      from: taken,
      taken,
      index: last.count,
      outside: null,
      steps: [],
    });
    if (this.#state.rules >= replayRulesTogether) record.epoch = this.#state.ownership.epoch;
    if (last.token !== token) record.leaseOutside = 0;
    const open = new Map((last.steps as taskd.StepPassage[]).map(({ step, passage }) => [step, passage]));
    const added: OutputValue[] = [];
    let refusal: Refusal | undefined;
    for (const value of values.slice(taken - from)) {
      // The earlier executions have emitted more, for example from a timer.
      if (value.isNew) record.leaseOutside = Math.max(record.leaseOutside, outsideAtSuspension);
      if (!value.step && record.leaseOutside < outside) record.leaseOutside++;
      else {
        // Each open passage may need an entry for its discard.
        const isFull = leases.length + open.size >= outputLeasesMax;
        refusal = isFull ? tooManyLeases : outputRefusal(value, outputRunBytesMax - record.bytes);
        if (refusal !== undefined) break;
        record.count++;
        record.bytes += outputBytes(value);
        const passage = value.step ? addOfStep(value.step, record, open) : addOutside(value, record, last);
        added.push({ value: value.value ?? null, step: value.step || null, passage });
      }
      record.taken++;
      if (record.bytes - last.bytes >= outputPartBytes) break;
    }
    if (record.taken === taken) return { refusal };
    if (added.length === 0) return { record, refusal };
    return { part: { run, attempt, output: { token, index: last.count, values: added } }, record, refusal };
  }

  /** The answer to a worker, once the record of its plan was replayed. */
  answer({ run, token }: taskd.LeaseOutput, { record, refusal }: OutputPlan): taskd.StoredOutput.$Properties {
    const { last } = this.#of(this.#runs.find(run));
    const taken = last.token === token ? last.taken : 0;
    const isVoid = record !== undefined && record.taken !== taken;
    return { taken, roomBytes: outputRunBytesMax - last.bytes, ...(isVoid ? undefined : refusal) };
  }

  /** The offset in taskd.run-logs of the run's last part that counts. Undefined if it has none. */
  lastPartAt(run: number): number | undefined {
    const { last } = this.#of(this.#runs.find(run));
    return last.count === 0 ? undefined : last.offset;
  }

  /** Replays a RunOutput. */
  stored(record: taskd.RunOutput): boolean {
    const runs = this.#runs;
    const { run, token, count, epoch } = record;
    if (this.#state.rules >= replayRulesTogether && epoch !== this.#state.ownership.epoch) return false;
    const row = runs.find(run);
    if (!this.#holds(row, token) || runs.isErased(row)) return false;
    const output = this.#byRow.get(row) ?? { ...none, leases: [] };
    const { last, leases } = output;
    // After a repair, `from` and `index` may be higher. The counts still hold, because they are totals.
    if ((last.token === token && record.from < last.taken) || record.index < last.count) return false;
    if (count > last.count) {
      const { offset } = leases.at(-1)?.token === token && last.epoch === epoch ? leases.pop()! : record;
      leases.push({ token, end: count, offset, discards: 0 });
    }
    // If a step was stored since the plan, this opens the passage again that the step has kept.
    const outside = record.outside ?? last.outside ?? null;
    output.outside = record.outside?.end ?? output.outside;
    output.last = new taskd.RunOutput({ ...record, outside, steps: [...last.steps, ...record.steps] });
    this.#byRow.set(row, output);
    runs.touch(row);
    return true;
  }

  /** The run has got a new lease. */
  leased(row: number): void {
    const output = this.#find(row);
    if (output === undefined) return;
    output.resting = undefined;
    this.#discardOutside(row, output, takeOutside(output));
    this.#discardSteps(row, output);
  }

  /** The run's worker has stored an entry of its journal. */
  stepStored(row: number, { kind, name }: taskd.Step): void {
    const output = this.#find(row);
    if (output === undefined) return;
    if (!output.last.outside?.isBesideStep) takeOutside(output);
    const hash = hashOf(name);
    const ended = (output.last.steps as taskd.StepPassage[]).find(({ step }) => step === hash);
    if (ended === undefined) return;
    output.last = new taskd.RunOutput({ ...output.last, steps: output.last.steps.filter((each) => each !== ended) });
    if (kind !== taskd.StepKind.STEP_KIND_RESULT) this.#discard(row, output, ended.passage);
  }

  suspended(row: number): void {
    const output = this.#find(row);
    if (output === undefined) return;
    output.resting = takeOutside(output);
    output.outsideAtSuspension = output.outside;
  }

  /** The run was suspended in the middle of work outside steps. That work may emit other values when it is repeated. */
  woken(row: number): void {
    const output = this.#find(row);
    if (output?.resting === undefined) return;
    this.#discardOutside(row, output, output.resting);
    output.resting = undefined;
  }

  /** Call this before the run ends. */
  succeeded(row: number): void {
    const output = this.#find(row);
    if (output !== undefined) this.#discardSteps(row, output);
  }

  #discardOutside(row: number, output: Output, outside: OutsidePassage | undefined): void {
    if (outside === undefined) return;
    output.outside = outside.from;
    output.outsideAtSuspension = Math.min(output.outsideAtSuspension, outside.from);
    this.#discard(row, output, outside.passage);
  }

  #discardSteps(row: number, output: Output): void {
    const steps = output.last.steps as taskd.StepPassage[];
    output.last = new taskd.RunOutput({ ...output.last, steps: [] });
    for (const { passage } of steps) this.#discard(row, output, passage);
  }

  #discard(row: number, output: Output, passage: number): void {
    output.last = new taskd.RunOutput({ ...output.last, count: output.last.count + 1 });
    output.leases.push({ token: 0, end: output.last.count, offset: 0, discards: passage });
    this.#runs.touch(row);
  }

  evict(row: number): void {
    if (this.#byRow.size > 0) this.#byRow.delete(row);
  }

  *saved(): Generator<taskd.SavedOutput.$Properties> {
    for (const output of this.#byRow.values()) {
      yield { ...output, leases: [...output.leases], resting: output.resting ?? null };
    }
  }

  restore(saved: taskd.SavedOutput): void {
    const { outside, outsideAtSuspension } = saved;
    const last = saved.last as taskd.RunOutput;
    const leases = (saved.leases as taskd.OutputLease[]).map(({ token, end, offset, discards }) => ({
      token,
      end,
      offset,
      discards,
    }));
    const resting = (saved.resting as OutsidePassage | null) ?? undefined;
    this.#byRow.set(this.#runs.find(last.run), { last, leases, outside, outsideAtSuspension, resting });
  }

  #find(row: number): Output | undefined {
    return this.#byRow.size === 0 ? undefined : this.#byRow.get(row);
  }

  #of(row: number): Readonly<Output> {
    return this.#byRow.get(row) ?? none;
  }

  #holds(row: number, token: number): boolean {
    return row !== 0 && this.#runs.isLeased(row) && this.#runs.lease.get(row) === token;
  }
}

const hashOf = (step: string): number => crc32(Buffer.from(step));

/** Closes the passage of code outside steps, and returns it. */
function takeOutside(output: Output): OutsidePassage | undefined {
  const outside = output.last.outside as OutsidePassage | null;
  if (outside == null) return undefined;
  output.last = new taskd.RunOutput({ ...output.last, outside: null });
  return outside;
}

/** Returns the passage of the value that `record` has just counted. `open` has the passages by the hashes of steps. */
function addOfStep(name: string, record: taskd.RunOutput, open: Map<number, number>): number {
  const step = hashOf(name);
  if (!open.has(step)) {
    open.set(step, record.count);
    record.steps.push(new taskd.StepPassage({ step, passage: record.count }));
  }
  return open.get(step)!;
}

/** Like `addOfStep`, for a value from outside steps. */
function addOutside({ isBesideStep }: OutputValue, record: taskd.RunOutput, last: taskd.RunOutput): number {
  record.outside ??= new taskd.OutsidePassage(last.outside ?? { passage: record.count, from: record.leaseOutside });
  const outside = record.outside as OutsidePassage;
  outside.end = ++record.leaseOutside;
  if (isBesideStep) outside.isBesideStep = true;
  return outside.passage;
}
