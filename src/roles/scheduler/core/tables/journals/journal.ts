/**
 * The *journal* of a run lists its stored steps in the order of the log. It holds only offsets: names and values are read
 * from the log when someone asks for them. An entry may *open* a wait, which a later entry *closes*. See steps.proto.
 *
 * The journal of a waiting run is packed, and so are the run's output ledger and its caller. `journals.of` only reads,
 * and what `journals.edit` returns is valid for one record: see packed-rows.ts.
 *
 * A dead letter keeps its journal, and its replay takes it over (handover.ts). Other ended runs keep theirs up to
 * `retiredSizeMax`. If a journal goes before the history has it, ended-runs.ts keeps a copy, and no checkpoint is
 * taken until that is written.
 */
import type { Marks } from '../../../../../model/marks.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';
import type { SmallMap } from '../../containers/small-map.js';
import type { Mismatch } from '../../formats/mismatch.js';

/** See `RunStep.defaults`. They hold while the run's `argumentsMark` is `mark`. */
export interface StoredDefaults {
  readonly bytes: Uint8Array;
  /** Instead of `bytes`. The record at the offset `at` keeps the artifact. */
  readonly artifact?: { readonly digest: string; readonly at: number } | undefined;
  readonly mark: number;
}

export interface Entry {
  /**
   * Offset of the record with the entry's content: a RunStep, StepDue or RunSignal, or the record that ended a child. It
   * equals `closes` for a child that was cancelled, and for a timer that a later signal has found due.
   */
  readonly at: number;
  /** The `id` of the wait that this entry closes, or -1. */
  readonly closes: number;
  readonly appendMs: number;
  /** Only in a view: the entry's value in `Journal.places`. */
  readonly place?: number;
  /** Only in a view: when the entry's signal arrived. */
  readonly sentMs?: number;
  /** Only in a view: the entry closes one of `Journal.acceptedWaits`. */
  readonly isAccepted?: true;
  /** Only in a view: the entry's value in `Journal.widenings`. */
  readonly widening?: Widening;
}

/** What newer code has added to a wait for signals. */
export interface Widening {
  readonly names: readonly string[];
  readonly untilMs: number | undefined;
}

export type UntypedInput = 'all' | 'results of jobs' | undefined;

/** A wait that is open. */
export interface Wait {
  /** Offset of the RunStep that opened it. */
  readonly id: number;
  readonly kind: taskd.StepKind;
  /** For a WAIT: the name of the signal. Otherwise the name of the step. */
  readonly name: string;
  /** When the wait is due, by the wall clock. -1: never. A RunHurry can bring it forward. */
  dueMs: number;
  /** For a wait with a delay: the append time at which it began. 0 for a wait until a time. */
  readonly sinceMs: number;
  /** See `Step.is_uncancellable`. */
  isUncancellable?: true;
  /** See `Step.keeps_work`. */
  keepsWork?: true;
  /** See `Step.signal_names`. `name` then only describes them. */
  names?: readonly string[];
  about?: string;
}

export type WaitTimes = Readonly<Pick<Wait, 'id' | 'dueMs' | 'sinceMs'>>;

/** A signal that a run has accepted. */
export interface Signal {
  /** Offset of its RunSignal. */
  readonly at: number;
  readonly name: string;
  readonly about?: string | undefined;
  readonly appendMs: number;
  /** The size of its value. Absent before `replayRulesMailbox`. */
  readonly bytes?: number;
  /** Its `RunSignal.start` without arguments, encoded. Signals with the same settings share the array. */
  readonly start?: Uint8Array | undefined;
}

/** The late failures of an attempt since the last entry of its journal. See late-failures.ts. */
export interface LateFailures {
  readonly count: number;
  /** The lease of the execution that has failed last. */
  readonly token: number;
  /** Offset of the RunWoken whose error the run shows. */
  readonly errorAt: number | undefined;
  /** The delay before the next execution, while it lasts. It has a timer like a wait, and its id is that of its RunWoken. */
  readonly delay: WaitTimes | undefined;
}

/** What a run with marks, or one that is overdue, keeps while it compensates. Its replay needs that too. See undoing.ts. */
export interface Undoing {
  /** The run ends in this state and with this error, unless the undoing fails. */
  readonly state: taskd.RunState;
  readonly error: string;
  readonly errorCopy: string;
  /** The offset of the record that began it. */
  readonly since: number;
  /** The names of the calls whose children were cancelled then. */
  readonly calls: readonly string[];
  /** It is the rest of a failed attempt, which counts when the run ends. */
  readonly endsAttempt: boolean;
  /** For each step and wait that has got the cancel: the id of one of its entries. */
  readonly cancelled: number[];
  /** The code has stored steps meanwhile that are no undos. */
  hasWorked: boolean;
  /** The error of the last undo that has failed for good. */
  undoError: string;
  /** Number of executions that have failed since the last entry. */
  failures: number;
}

/** A call without a mark whose child has left work behind. */
export interface LeftCall {
  readonly id: number;
  readonly name: string;
  /** The child should have undone that work itself. Otherwise it is the work of steps that have an undo. */
  readonly isIncomplete: boolean;
}

const entryNumbers = 3;
/** Below this many numbers, an array's spare room would be a large part of a journal's memory. */
const exactNumbersMax = 96;

export class Journal {
  /** The id of the run that has the journal. A replay takes it over. */
  run: number;
  /** As in `JournalHead`. */
  originRun: number;
  originMs: number;
  seenEntries: number | null = null;
  answeredEntries = 0;
  busyMs = 0;
  /** The oldest library that can read all entries, or 0 for any. See requirements.ts. */
  libraryRules = 0;
  /** Libraries with types have stored all steps from this index on. Null unless one has stored the latest. */
  typedFrom: number | null = null;
  /** The open waits by their id, oldest first. Undefined if there are none. */
  waits: SmallMap<Wait> | undefined;
  /** Oldest first. Undefined if it is empty. */
  inbox: Signal[] | undefined;
  /** The idempotency keys of the signals in the inbox and the entries. Undefined if there are none. */
  signalKeys: Set<string> | undefined;
  /** True from a report of OUTCOME_SUSPENDED until the run is ready again. */
  isSuspended = false;
  /** True from that report until the attempt fails or is lost. The run's leases then go on with an attempt that has begun. */
  isResumed = false;
  /** The times of the attempt's first lease, once that has ended and the attempt goes on. */
  began: { readonly dueMs: number; readonly startedMs: number } | undefined;
  /** See `RunReport.awaited_step`. It counts only while the run's route has `stepBudgets`. */
  awaitedStep: taskd.AwaitedStep.$Properties | undefined;
  /** True if a RunWoken came during the current lease. */
  isWoken = false;
  /** True if a failure has woken the run since the last entry. From `replayRulesUndo` on, `late` replaces it. */
  hasFailedLate = false;
  late: LateFailures | undefined;
  /** For a cancelled run: how many of its children are still at work. See children.ts. */
  stoppingChildren = 0;
  /** For a cancelled child that is still at work: the id of the caller that waits for it. */
  heldCaller: number | null = null;
  /** Number of suspensions since the last entry after which the run was ready at once. */
  idleSuspensions = 0;
  /** Number of entries that workers have stored. See `stepsMax`. */
  steps = 0;
  /** Size of the values of steps and signals. See `stepBytesMax`. */
  bytes = 0;
  /** The indexes of the entries that the current lease has stored, by `RunStep.sequence` - 1. Undefined if there are none. */
  stored: number[] | undefined;
  /** Append time of the lease that has started the time limit for compensating, or 0. See compensations.ts. */
  compensatesSinceMs = 0;
  /** True from a suspension that stops that limit until the next lease. */
  isLimitStopped = false;
  /** For a dead letter: these two lists of its last report. Undefined if they are empty. */
  redoSteps: number[] | undefined;
  redoIfFailed: number[] | undefined;
  /** The ids of this run's calls whose child has failed, other than by a cancel. */
  failedCalls: number[] | undefined;
  /** The ids of the dead letters that have had this journal, oldest first. At most `formerRunsMax`. */
  formerRuns: number[] | undefined;
  /** The signals that waits have taken. rewind.ts needs their names. */
  taken: Signal[] | undefined;
  /** For each step that has had a RETRY or a MARK: the ids of its entries, by its name. Also for rewind.ts. */
  tries: Map<string, number[]> | undefined;
  /** How many tries of steps have failed in a row, and the id of the last. Only findings read this: old checkpoints lack it. */
  failedTries: { readonly count: number; readonly at: number } | undefined;
  /** For each entry with `Step.after_entries`, by its `at`: how many of those entries are left. */
  places: Map<number, number> | undefined;
  /** True between the records of waits that began together. See `RunStep.more`. */
  isGathering = false;
  /** While `isGathering`: the highest `Step.before_entry` of these waits. */
  beforeEntry: number | null = null;
  /** By the id of a timer that closed while the inbox had an earlier signal: signals from this time on come after the timer. */
  lateFrom: Map<number, number> | undefined;
  /** By the id of the wait, also after it has closed. Undefined if there are none. */
  widenings: Map<number, Widening> | undefined;
  /** True if a signal has created the run. */
  beganWithSignal = false;
  /** True if the run has read a signal before its last restart. */
  hasReadSignal = false;
  /** The number of entries when the last lease ended. No code has seen later ones. Null before `replayRulesMailbox`. */
  leasedEntries: number | null = null;
  /** Undefined if no step or call declares an undo. */
  marks: Marks | undefined;
  undoing: Undoing | undefined;
  /** See child-work.ts. Undefined if there are none. */
  leftCalls: LeftCall[] | undefined;
  /** The ids of the calls with `Step.keeps_work` that have succeeded. Undefined if there are none. */
  keptCalls: number[] | undefined;
  /** As in `JournalHead`. Undefined if the list is empty. */
  checkedFrom = 0;
  underWay: number[] | undefined;
  /** Set while the run is suspended because its worker's code did not fit it. See mismatches.ts. */
  mismatch: Mismatch | undefined;
  /** The calls that must not adopt their cancelled children, by name. Each has the id of the replay that is its origin. */
  renewedCalls: Map<string, number> | undefined;
  /** See `JournalHead.stable_run`. */
  stable: { readonly run: number; readonly ms: number } | undefined;
  /** The offset of the arguments that were `Accepted`. A replay or a change of the job may give the run others. */
  acceptedAt: number | null = null;
  defaults: StoredDefaults | undefined;
  /** See `Accepted.waits`. Undefined if there are none. */
  acceptedWaits: Set<number> | undefined;
  /** The fields of all entries, one entry after the other. */
  #numbers: number[];

  constructor(run: number, createdMs: number, numbers: number[] = []) {
    this.#numbers = numbers;
    this.run = this.originRun = run;
    this.originMs = createdMs;
  }

  get length(): number {
    return this.#numbers.length / entryNumbers;
  }

  /** Keeps the run's later leases from workers whose library doesn't know these replay rules. */
  requireLibrary(rules: number): void {
    this.libraryRules = Math.max(this.libraryRules, rules);
  }

  /**
   * The number of entries up to the last step that a library without types has stored. That library may have given their
   * values and the run's input to the code as plain JSON. So every later execution must get them as plain JSON too.
   */
  get untypedEntries(): number {
    return this.typedFrom ?? this.storedEntries;
  }

  /** The number of entries up to the last one that a worker has stored, and that closes no wait. */
  get storedEntries(): number {
    let count = this.length;
    while (count > 0 && this.at(count - 1).closes >= 0) count--;
    return count;
  }

  /** Which of the run's inputs must stay plain JSON: see `untypedEntries`. A replay or a change of the job may have given the run newer arguments. */
  untypedInput(argumentsAt: number): UntypedInput {
    const count = this.untypedEntries;
    return count === 0 ? undefined : argumentsAt < this.at(count - 1).at ? 'all' : 'results of jobs';
  }

  /** About how much memory this object takes. */
  get memoryBytes(): number {
    const named = (this.waits?.size ?? 0) + (this.inbox?.length ?? 0) + (this.taken?.length ?? 0);
    return (
      600 +
      32 * this.length +
      256 * (named + (this.marks?.size ?? 0) + (this.leftCalls?.length ?? 0) + (this.widenings?.size ?? 0)) +
      32 * ((this.acceptedWaits?.size ?? 0) + (this.lateFrom?.size ?? 0)) +
      8 * (this.underWay?.length ?? 0) +
      (this.defaults?.bytes.length ?? 0)
    );
  }

  /** True if it would take too long to unpack the journal for each of its signals and children. */
  get isLarge(): boolean {
    return this.memoryBytes > 64 * 1_024;
  }

  head(isCancelled: boolean, argumentsAt: number, keepsEarlierRules: boolean): taskd.JournalHead.$Properties {
    const { length, originRun, originMs, seenEntries, answeredEntries, busyMs } = this;
    const head: taskd.JournalHead.$Properties = { length, originRun, originMs, isCancelled };
    if (seenEntries !== null) head.seenEntries = seenEntries;
    if (answeredEntries > (seenEntries ?? 0)) head.answeredEntries = answeredEntries;
    if (this.acceptedAt === argumentsAt) head.hasAcceptedArguments = true;
    if (busyMs > 0) head.busyMs = busyMs;
    // Other arguments may lead the same code to other steps.
    const checkedFrom = Math.max(this.checkedFrom, argumentsAt);
    if (length > 0 && checkedFrom > this.at(0).at) head.checkedFrom = checkedFrom;
    if (this.underWay !== undefined) head.underWay = this.underWay;
    if (this.late !== undefined) head.lateFailures = this.late.count;
    if ((length > 0 || seenEntries !== null) && !this.isResumed && this.began === undefined) head.isNewAttempt = true;
    if (this.stable !== undefined) Object.assign(head, { stableRun: this.stable.run, stableMs: this.stable.ms });
    if (isCancelled && keepsEarlierRules) head.beginsStepsAfterCancel = true;
    if (isCancelled && this.marks !== undefined) {
      const { error, errorCopy } = this.undoing!;
      Object.assign(head, { isUndoing: true, error, errorCopy });
    }
    return head;
  }

  /** True if the step, which has just stored an entry, has had a try before. */
  wasRetried(name: string): boolean {
    return (this.tries?.get(name)?.length ?? 0) > (this.marks?.has(name) ? 2 : 0);
  }

  /** True if nothing is stored but failed tries of steps, which all wait for their next try. */
  get hasOnlyFailedTries(): boolean {
    let count = 0;
    for (const ids of this.tries?.values() ?? []) {
      if (this.waits?.get(ids.at(-1)!) === undefined) return false;
      count += ids.length;
    }
    return count > 0 && count === this.steps;
  }

  /** Call this when an execution suspends. One that was cut short may know fewer entries than an earlier one. */
  saw(knownEntries: number): void {
    this.seenEntries = Math.max(this.seenEntries ?? 0, Math.min(knownEntries, this.length));
    if (knownEntries > 0 && knownEntries < this.length) this.answeredEntries = this.length;
  }

  at(index: number): Entry {
    const from = index * entryNumbers;
    return { at: this.#numbers[from]!, closes: this.#numbers[from + 1]!, appendMs: this.#numbers[from + 2]! };
  }

  /** Removes entries, and the waits that they have opened. The run must have no lease, and its waits no timers. */
  removeEntries(isRemoved: (entry: Entry) => boolean): void {
    const entries = Array.from({ length: this.length }, (_, index) => this.at(index));
    this.#numbers = [];
    this.failedTries = undefined;
    const keptBefore: number[] = [];
    for (const entry of entries) {
      keptBefore.push(this.length);
      if (isRemoved(entry)) {
        this.waits?.delete(entry.at);
        this.places?.delete(entry.at);
        this.acceptedWaits?.delete(entry.at);
        if (entry.closes < 0 && this.widenings?.delete(entry.at) && this.widenings.size === 0)
          this.widenings = undefined;
      } else this.#numbers.push(entry.at, entry.closes, entry.appendMs);
    }
    for (const [id, place] of this.places ?? []) this.places!.set(id, keptBefore[place] ?? this.length);
    if (this.seenEntries !== null) this.seenEntries = keptBefore[this.seenEntries] ?? this.length;
    this.answeredEntries = keptBefore[this.answeredEntries] ?? this.length;
    if (this.typedFrom !== null) this.typedFrom = keptBefore[this.typedFrom] ?? this.length;
    if (this.leasedEntries !== null) this.leasedEntries = keptBefore[this.leasedEntries] ?? this.length;
    if (this.waits?.size === 0) this.waits = undefined;
  }

  /** Adds the offsets of the records that the entries, the inbox and a late failure refer to. */
  addRecords(offsets: { push(offset: number): void }): void {
    for (let i = 0; i < this.#numbers.length; i += entryNumbers) offsets.push(this.#numbers[i]!);
    if (this.inbox !== undefined) for (const { at } of this.inbox) offsets.push(at);
    if (this.late?.errorAt !== undefined) offsets.push(this.late.errorAt);
    if (this.defaults?.artifact !== undefined) offsets.push(this.defaults.artifact.at);
  }

  /** Returns the entry that has closed the wait with this id. */
  closerOf(wait: number): Entry | undefined {
    for (let index = this.length - 1; index >= 0; index--) if (this.at(index).closes === wait) return this.at(index);
    return undefined;
  }

  /** The place of the first timer or signal from the index `from` on that came after this signal of the inbox. */
  overtaken(from: number, signal: Signal): number | undefined {
    const later = new Set(
      (from < this.length ? this.taken : undefined)
        ?.slice(from - this.length)
        .flatMap(({ at }) => (at > signal.at ? at : [])),
    );
    for (let index = from; index < this.length && (this.lateFrom !== undefined || later.size > 0); index++) {
      const { at, closes } = this.at(index);
      if (signal.appendMs < (this.lateFrom?.get(closes) ?? 0)) return index;
      if (closes >= 0 && later.has(at)) return Math.max(from, this.places?.get(at) ?? index);
    }
    return undefined;
  }

  /** Adds signals that are newer than those in the inbox. */
  receive(signals: readonly Signal[]): void {
    for (const signal of signals) (this.inbox ??= []).push(signal);
  }

  /** Keeps the signals of the inbox that `isKept` accepts. */
  filterInbox(isKept: (signal: Signal) => boolean): void {
    const kept = this.inbox?.filter(isKept);
    this.inbox = kept?.length ? kept : undefined;
  }

  /** Call this when a signal of the inbox closes a wait. */
  take(signal: Signal): void {
    const inbox = this.inbox!;
    if (inbox.at(-1) === signal) inbox.pop();
    else inbox.splice(inbox.indexOf(signal), 1);
    if (inbox.length === 0) this.inbox = this.lateFrom = undefined;
    if (this.taken === undefined) this.taken = [signal];
    else this.taken.push(signal);
  }

  /** Adds an entry, and removes the wait that it closes. Replay calls `StepMachine.add` instead. */
  add({ at, closes, appendMs }: Entry): void {
    if (this.#numbers.length < exactNumbersMax) this.#numbers = this.#numbers.concat(at, closes, appendMs);
    else this.#numbers.push(at, closes, appendMs);
    this.idleSuspensions = 0;
    this.hasFailedLate = false;
    if (this.waits?.delete(closes) && this.waits.size === 0) this.waits = undefined;
  }
}

type Changing = 'saw' | 'removeEntries' | 'receive' | 'filterInbox' | 'take' | 'add';

type ReadonlyField<T> =
  T extends SmallMap<infer V>
    ? Omit<SmallMap<Readonly<V>>, 'set' | 'delete'>
    : T extends Map<infer K, infer V>
      ? ReadonlyMap<K, Readonly<V>>
      : T extends Set<infer V>
        ? ReadonlySet<V>
        : T extends (infer V)[]
          ? readonly V[]
          : T;

/** A journal through which nothing can be changed. */
export type ReadonlyJournal = { readonly [Name in Exclude<keyof Journal, Changing>]: ReadonlyField<Journal[Name]> };
