/**
 * What a shard knows of the output of its runs: how many values each has, which lease has added which, and where they
 * begin in taskd.run-logs. See proto/run-output.proto. These rules make the output the same for all watchers:
 *
 * - A value counts when a `RunOutput` of the run's current lease is replayed. So a stale lease adds nothing, and no value
 *   is added after the record that ends the run.
 * - A lease numbers its values, and each number is taken once.
 * - A resumed run executes its code outside steps again. It skips as many values from there as it has, if these are
 *   *settled*: the last lease that added one was suspended, in this attempt. Otherwise that code restarts.
 * - A step restarts with the first value of a try, if an earlier try has emitted.
 */
import { crc32 } from '../../../../base/crc32.js';
import { ErrorCode } from '../../../../base/errors.js';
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
}

interface Output {
  last: taskd.RunOutput;
  /** An entry is replaced, never changed. */
  readonly leases: OutputLease[];
  /** Hashes of the names of the steps that have emitted. A collision only marks a restart that drops nothing. */
  readonly steps: Set<number>;
  /** The attempt in which the values from outside steps are settled, or 0. */
  settledAttempt: number;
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

const none: Readonly<Output> = { last: new taskd.RunOutput(), leases: [], steps: new Set(), settledAttempt: 0 };

const tooManyLeases: Refusal = {
  code: ErrorCode.QUOTA,
  message: `this run has emitted in ${outputLeasesMax} attempts and resumptions, which is the limit: go on in a new run`,
};

/** The number of a run's values. */
export function outputCount(leases: readonly OutputLease[] | undefined): number {
  return leases?.at(-1)?.end ?? 0;
}

export class RunOutputs {
  readonly partEntriesMax = 16;
  readonly #runs: RunTable;
  readonly #byRow = new Map<number, Output>();

  constructor(runs: RunTable) {
    this.#runs = runs;
  }

  /** Oldest first. Undefined if the run has no output. */
  leasesOf(row: number): readonly OutputLease[] | undefined {
    return this.#byRow.size === 0 ? undefined : this.#byRow.get(row)?.leases;
  }

  /** Decides which of a worker's values are stored, and as what. Changes nothing. */
  plan({ run, token, from, values }: taskd.LeaseOutput): OutputPlan {
    const row = this.#runs.find(run);
    const { last, leases, steps, settledAttempt } = this.#of(row);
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
    const record = new taskd.RunOutput({ ...last, run, token, from: taken, taken, steps: [] });
    if (last.token !== token) {
      record.leaseOutside = 0;
      record.leaseRepeats = settledAttempt === attempt ? last.outside : 0;
    }
    const isFull = leases.length >= outputLeasesMax && leases.at(-1)!.token !== token;
    const added: OutputValue[] = [];
    let refusal: Refusal | undefined;
    for (const value of values.slice(taken - from)) {
      // The earlier executions have emitted more, for example from a timer.
      if (value.isNew) record.leaseOutside = Math.max(record.leaseOutside, record.leaseRepeats);
      if (!value.step && record.leaseOutside < record.leaseRepeats) record.leaseOutside++;
      else {
        refusal = isFull ? tooManyLeases : outputRefusal(value, outputRunBytesMax - record.bytes);
        if (refusal !== undefined) break;
        added.push(counted(value, record, steps));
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

  /** Replays a RunOutput. */
  stored(record: taskd.RunOutput): boolean {
    const runs = this.#runs;
    const { run, token, count } = record;
    const row = runs.find(run);
    if (!this.#holds(row, token) || runs.isErased(row)) return false;
    const output = this.#byRow.get(row) ?? { ...none, leases: [], steps: new Set() };
    const { last, leases, steps } = output;
    // After a repair, `from` may be higher. The counts still hold, because they are totals.
    if (last.token === token && record.from < last.taken) return false;
    if (count > last.count) {
      const { offset } = leases.at(-1)?.token === token ? leases.pop()! : record;
      leases.push({ token, end: count, offset });
    }
    for (const step of record.steps) steps.add(step);
    if (record.leaseOutside > record.leaseRepeats) output.settledAttempt = 0;
    output.last = record;
    this.#byRow.set(row, output);
    runs.touch(row);
    return true;
  }

  /** Call this when the run is suspended, before its lease ends. */
  suspended(row: number): void {
    const output = this.#byRow.get(row);
    if (output?.last.token !== this.#runs.lease.get(row)) return;
    if (output.last.leaseOutside > output.last.leaseRepeats) output.settledAttempt = this.#runs.attempts.get(row) + 1;
  }

  /** The run was suspended in the middle of work outside steps. That work may emit other values when it is repeated. */
  woken(row: number): void {
    const output = this.#byRow.get(row);
    if (output !== undefined) output.settledAttempt = 0;
  }

  evict(row: number): void {
    if (this.#byRow.size > 0) this.#byRow.delete(row);
  }

  *saved(): Generator<taskd.SavedOutput.$Properties> {
    for (const { last, leases, steps, settledAttempt } of this.#byRow.values()) {
      yield { last: { ...last, steps: [...steps] }, leases: [...leases], settledAttempt };
    }
  }

  restore({ last: saved, leases, settledAttempt }: taskd.SavedOutput): void {
    const last = saved as taskd.RunOutput;
    const copies = (leases as taskd.OutputLease[]).map(({ token, end, offset }) => ({ token, end, offset }));
    this.#byRow.set(this.#runs.find(last.run), { last, leases: copies, steps: new Set(last.steps), settledAttempt });
  }

  #of(row: number): Readonly<Output> {
    return this.#byRow.get(row) ?? none;
  }

  #holds(row: number, token: number): boolean {
    return row !== 0 && this.#runs.isLeased(row) && this.#runs.lease.get(row) === token;
  }
}

/** Adds a new value to the counts of `record`, and returns it as it is stored. `steps` have emitted before. */
function counted(given: OutputValue, record: taskd.RunOutput, steps: ReadonlySet<number>): OutputValue {
  const { value = null, step, isFirst } = given;
  let isRestart = false;
  if (!step) {
    isRestart = record.leaseOutside === 0 && record.outside > 0;
    record.outside = ++record.leaseOutside;
  } else if (isFirst) {
    const hash = crc32(Buffer.from(step));
    isRestart = steps.has(hash) || record.steps.includes(hash);
    if (!isRestart) record.steps.push(hash);
  }
  record.count++;
  record.bytes += outputBytes(given);
  return { value, step: step || null, isRestart: isRestart || null };
}
