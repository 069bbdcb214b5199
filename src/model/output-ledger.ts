/**
 * The rules of one run's output. It counts values, and holds none.
 *
 * - A lease numbers its values, and each number is taken once.
 * - Each value belongs to a *passage*, which is open until it is kept or discarded. A discard takes an index, like a value.
 * - The passage of a step's try is kept when the step's result or its own cancel is stored, and discarded when its failure is.
 * - The passage of code outside steps is kept when the run stores a step, or is suspended, or succeeds. Each lease runs
 *   that code again, and skips as many values from there as were kept.
 * - A new lease discards all open passages, and a success discards those of steps.
 * - The skipped values are compared with the kept ones. The first difference causes a warning. It can't cause a discard:
 *   the skipped values are gone by then, and their replacements would come behind the values of later steps.
 * - The limits count from the last restart. That keeps only the latest entries of `leases`, and the values before them expire.
 */
import { crc32 } from '../base/crc32.js';
import { ErrorCode } from '../base/errors.js';
import { taskd } from '../net/wire/generated/messages.js';
import { digestsDiffer, digestWith } from './output-digest.js';
import {
  copyOutline,
  emptyOutline,
  listChild,
  noteRestart,
  type OutputChild,
  type OutputOutline,
} from './output-outline.js';
import {
  type OutputValue,
  outputBytes,
  outputCountMax,
  outputKeptMax,
  outputLeasesMax,
  outputPartBytes,
  outputRefusal,
  outputRunBytesMax,
} from './run-output.js';

const { OUTPUT_CHECK_ALL, OUTPUT_CHECK_VALUES, OUTPUT_CHECK_FAILED } = taskd.OutputCheck;

export interface OutputLease {
  readonly token: number;
  readonly end: number;
  readonly offset: number;
  /** The passage that this entry discards, or 0 if it has values. */
  readonly discards: number;
}

/** True for the entry that stands for those which a restart has dropped. */
export const isDropped = ({ token, discards }: OutputLease): boolean => token === 0 && discards === 0;

/** The place in `leases` of the entry with the value at `index`. It searches from the end, where most readers are. */
export const leaseAt = (leases: readonly OutputLease[], index: number): number =>
  leases.findLastIndex(({ end }) => end <= index) + 1;

export interface LedgerEvents {
  discarded(passage: number): void;
  /** A line for the run's log. */
  warn(text: string): void;
}

type OutsidePassage = taskd.OutsidePassage;
type Refusal = NonNullable<ReturnType<typeof outputRefusal>>;

export interface LedgerPlan {
  readonly record: taskd.RunOutput;
  /** The values that are no repeats, with their passages. */
  readonly added: OutputValue[];
  /** Why the value after those was refused. */
  readonly refusal: Refusal | undefined;
}

const tooManyLeases: Refusal = {
  code: ErrorCode.QUOTA,
  message: `the output of this run has ${outputLeasesMax} attempts, resumptions and discards, which is the limit: go on with restart`,
};

const tooManyValues: Refusal = {
  code: ErrorCode.QUOTA,
  message: `the output of this run has ${outputCountMax} values, which is the limit for all restarts together: go on in a new run`,
};

const differenceWarning =
  'code outside steps has not repeated the values that it emitted before. Watchers keep the earlier ones, so the output ' +
  'may be outdated, or mix two answers: move the code that makes and emits these values into a step';

export class OutputLedger {
  /** Its `count` includes later discards. Its `outside` and `steps` are the open passages. It is replaced, never changed. */
  last: taskd.RunOutput;
  /** An entry is replaced, never changed. It keeps its place, because a restart makes a new list. */
  leases: OutputLease[];
  /** Undefined until the run restarts or lists a child. */
  outline: OutputOutline | undefined;
  /** The number and the digest of the values from outside steps that are not discarded, now and at the last suspension. */
  #outside: number;
  #digest: number;
  #outsideAtSuspension: number;
  #digestAtSuspension: number;
  /** The passage that the suspension has kept, until the next lease. */
  #resting: OutsidePassage | undefined;
  readonly #events: LedgerEvents;

  constructor(events: LedgerEvents, saved: taskd.SavedOutput = new taskd.SavedOutput()) {
    this.#events = events;
    this.last = (saved.last as taskd.RunOutput | null) ?? new taskd.RunOutput();
    this.leases = (saved.leases as taskd.OutputLease[]).map(({ token, end, offset, discards }) => ({
      token,
      end,
      offset,
      discards,
    }));
    this.outline = saved.outline == null ? undefined : copyOutline(saved.outline);
    this.#outside = saved.outside;
    this.#digest = saved.digest;
    this.#outsideAtSuspension = saved.outsideAtSuspension;
    this.#digestAtSuspension = saved.digestAtSuspension;
    this.#resting = (saved.resting as OutsidePassage | null) ?? undefined;
  }

  saved(): taskd.SavedOutput.$Properties {
    return {
      last: this.last,
      leases: [...this.leases],
      outline: this.outline === undefined ? null : copyOutline(this.outline),
      outside: this.#outside,
      digest: this.#digest || null,
      outsideAtSuspension: this.#outsideAtSuspension,
      digestAtSuspension: this.#digestAtSuspension || null,
      resting: this.#resting ?? null,
    };
  }

  /** How many values of this lease are stored or skipped. */
  takenOf(token: number): number {
    return this.last.token === token ? this.last.taken : 0;
  }

  /** Decides which values are stored, and as what. Changes nothing. `from` must not be above `takenOf(token)`. */
  plan({ run, token, from, values, hasCodec }: taskd.LeaseOutput): LedgerPlan {
    const { last, leases } = this;
    const taken = this.takenOf(token);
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
    // Values from before the check began would have no digest.
    if (last.count === 0) record.check = OUTPUT_CHECK_ALL;
    if (last.token !== token) {
      record.leaseOutside = 0;
      record.leaseDigest &&= 0;
    }
    const open = new Map((last.steps as taskd.StepPassage[]).map(({ step, passage }) => [step, passage]));
    const added: OutputValue[] = [];
    const entries = leases.length - this.#entriesBeforeRestart();
    let refusal: Refusal | undefined;
    for (const value of values.slice(taken - from)) {
      if (value.isNew) this.#passSuspension(record);
      if (!value.step && record.leaseOutside < this.#outside) this.#skip(value, record, hasCodec === true);
      else {
        // Each open passage may need an entry for its discard.
        const isFull = entries + open.size >= outputLeasesMax;
        refusal = isFull ? tooManyLeases : outputRefusal(value, outputRunBytesMax - record.bytes);
        if (record.count >= outputCountMax) refusal = tooManyValues;
        if (refusal !== undefined) break;
        record.count++;
        record.bytes += outputBytes(value);
        const passage = value.step ? addOfStep(value.step, record, open) : addOutside(value, record, last);
        added.push({ value: value.value ?? null, step: value.step || null, passage });
      }
      record.taken++;
      if (record.bytes - last.bytes >= outputPartBytes) break;
    }
    return { record, added, refusal };
  }

  #entriesBeforeRestart(): number {
    return this.outline === undefined ? 0 : leaseAt(this.leases, this.outline.restartIndex);
  }

  /** The lease is beyond the place of the last suspension, so it repeats no more of the values from before that. */
  #passSuspension(record: taskd.RunOutput): void {
    if (record.leaseOutside >= this.#outsideAtSuspension) return;
    record.leaseOutside = this.#outsideAtSuspension;
    if (record.check === OUTPUT_CHECK_ALL) record.check = OUTPUT_CHECK_FAILED;
    if (isChecked(record)) record.leaseDigest = this.#digestAtSuspension;
  }

  #skip({ value }: OutputValue, record: taskd.RunOutput, hasCodec: boolean): void {
    record.leaseOutside++;
    if (!isChecked(record)) return;
    record.leaseDigest = digestWith(record.leaseDigest, value!);
    if (record.leaseOutside === this.#outside && digestsDiffer(record.leaseDigest, this.#digest, hasCodec))
      record.check = OUTPUT_CHECK_FAILED;
  }

  /** Applies the record of a plan. Returns false if that is outdated. */
  stored(record: taskd.RunOutput): boolean {
    const { token, count, epoch } = record;
    const { last, leases } = this;
    // After a repair, `from` and `index` may be higher. The counts still hold, because they are totals.
    if ((last.token === token && record.from < last.taken) || record.index < last.count) return false;
    if (count > last.count) {
      const { offset } = leases.at(-1)?.token === token && last.epoch === epoch ? leases.pop()! : record;
      leases.push({ token, end: count, offset, discards: 0 });
    }
    // If a step was stored since the plan, this opens the passage again that the step has kept.
    const outside = record.outside ?? last.outside ?? null;
    this.#outside = record.outside?.end ?? this.#outside;
    if (record.outside) this.#digest = record.leaseDigest;
    this.last = new taskd.RunOutput({ ...record, outside, steps: [...last.steps, ...record.steps] });
    if (isChecked(last) && record.check === OUTPUT_CHECK_FAILED) this.#events.warn(differenceWarning);
    return true;
  }

  /** The run has got a new lease. */
  leased(): void {
    this.#resting = undefined;
    this.#discardOutside(this.#takeOutside());
    this.#discardSteps();
  }

  /** The run's worker has stored an entry of its journal. */
  stepStored({ kind, name, isOwnCancel }: taskd.Step.$Properties): void {
    if (kind === taskd.StepKind.STEP_KIND_CANCEL) return;
    if (kind === taskd.StepKind.STEP_KIND_MARK || kind === taskd.StepKind.STEP_KIND_UNMARK) return;
    if (!this.last.outside?.isBesideStep) this.#takeOutside();
    const hash = hashOf(name ?? '');
    const ended = (this.last.steps as taskd.StepPassage[]).find(({ step }) => step === hash);
    if (ended === undefined) return;
    this.last = new taskd.RunOutput({ ...this.last, steps: this.last.steps.filter((each) => each !== ended) });
    if (kind !== taskd.StepKind.STEP_KIND_RESULT && !isOwnCancel) this.#discard(ended.passage);
  }

  suspended(): void {
    this.#resting = this.#takeOutside();
    this.#outsideAtSuspension = this.#outside;
    this.#digestAtSuspension = this.#digest;
  }

  /** The run was suspended in the middle of work outside steps. That work may emit other values when it is repeated. */
  woken(): void {
    this.#discardOutside(this.#resting);
    this.#resting = undefined;
  }

  /** The run's code begins again with other arguments, so it repeats none of its values. They stay. */
  restarted(): void {
    this.#discardSteps();
    this.#takeOutside();
    this.#resting = undefined;
    this.#outside = this.#digest = this.#outsideAtSuspension = this.#digestAtSuspension = 0;
  }

  /** Call this after `restarted`, under replay rules 34 or later. */
  renewLimits(timeMs: number): void {
    const { last, leases } = this;
    this.last = new taskd.RunOutput({ ...last, bytes: 0 });
    noteRestart((this.outline ??= emptyOutline()), last.count, timeMs);
    if (leases.length <= outputKeptMax) return;
    this.leases = leases.slice(-outputKeptMax - 1);
    this.leases[0] = { token: 0, end: this.leases[0]!.end, offset: 0, discards: 0 };
  }

  listChild(child: Omit<OutputChild, 'index'>): void {
    listChild((this.outline ??= emptyOutline()), { ...child, index: this.last.count });
  }

  /** Call this before the run ends, with the token of its last lease. */
  succeeded(token: number): void {
    this.#discardSteps();
    const emitted = this.last.token === token ? this.last.leaseOutside : 0;
    if (this.last.check === OUTPUT_CHECK_ALL && emitted < this.#outside) this.#events.warn(differenceWarning);
  }

  /** Closes the passage of code outside steps, and returns it. */
  #takeOutside(): OutsidePassage | undefined {
    const outside = this.last.outside as OutsidePassage | null;
    if (outside == null) return undefined;
    this.last = new taskd.RunOutput({ ...this.last, outside: null });
    return outside;
  }

  #discardOutside(outside: OutsidePassage | undefined): void {
    if (outside === undefined) return;
    this.#outside = outside.from;
    this.#digest = outside.fromDigest;
    if (outside.from < this.#outsideAtSuspension) {
      this.#outsideAtSuspension = outside.from;
      this.#digestAtSuspension = outside.fromDigest;
    }
    this.#discard(outside.passage);
  }

  #discardSteps(): void {
    const steps = this.last.steps as taskd.StepPassage[];
    this.last = new taskd.RunOutput({ ...this.last, steps: [] });
    for (const { passage } of steps) this.#discard(passage);
  }

  #discard(passage: number): void {
    this.last = new taskd.RunOutput({ ...this.last, count: this.last.count + 1 });
    this.leases.push({ token: 0, end: this.last.count, offset: 0, discards: passage });
    this.#events.discarded(passage);
  }
}

const isChecked = ({ check }: taskd.RunOutput): boolean => check === OUTPUT_CHECK_ALL || check === OUTPUT_CHECK_VALUES;

const hashOf = (step: string): number => crc32(Buffer.from(step));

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
function addOutside({ value, isBesideStep }: OutputValue, record: taskd.RunOutput, last: taskd.RunOutput): number {
  record.outside ??= new taskd.OutsidePassage(
    last.outside ?? { passage: record.count, from: record.leaseOutside, fromDigest: record.leaseDigest || null },
  );
  const outside = record.outside as OutsidePassage;
  outside.end = ++record.leaseOutside;
  if (isBesideStep) outside.isBesideStep = true;
  if (isChecked(record)) {
    record.leaseDigest = digestWith(record.leaseDigest, value!);
    if (isBesideStep) record.check = OUTPUT_CHECK_VALUES;
  }
  return outside.passage;
}
