/**
 * The *journal* of a run lists its stored steps in the order of the log. It holds only offsets: names and values are read
 * from the log when someone asks for them. An entry may *open* a wait, which a later entry *closes*. See steps.proto.
 */
import { formerRunsMax } from '../../../../model/steps.js';
import type { taskd } from '../../../../net/wire/generated/messages.js';
import { Flag, type RunTable } from '../runs/run-table.js';
import type { SmallMap } from './small-map.js';

export interface Entry {
  /** Offset of the record with the entry's content: a RunStep, StepDue or RunSignal, or the record that ended a child. */
  readonly at: number;
  /** The `id` of the wait that this entry closes, or -1. */
  readonly closes: number;
  readonly appendMs: number;
  /** Only in a view: the entry's value in `Journal.places`. */
  readonly place?: number;
}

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
  /** The handle of its timer in `WaitTimers`, or 0. Only the owner has timers. */
  timer: number;
  /** See `Step.is_spared`. */
  isSpared?: true;
}

/** A signal that no wait has taken. */
export interface Signal {
  /** Offset of its RunSignal. */
  readonly at: number;
  readonly name: string;
  readonly appendMs: number;
}

/** How many entries and signals a shard keeps of runs that have ended for good. Each journal, and each KiB of values, counts as one more. */
export const retiredSizeMax = 200_000;
const entryNumbers = 3;
/** Below this many numbers, an array's spare room would be a large part of a waiting run's memory. */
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
  /** True if a RunWoken came during the current lease. */
  isWoken = false;
  /** True if a failure has woken the run since the last entry. */
  hasFailedLate = false;
  /** For a cancelled run: how many of its children are still at work. See children.ts. */
  stoppingChildren = 0;
  /** For such a child: the id of its caller. */
  heldCaller: number | null = null;
  /** Number of suspensions since the last entry after which the run was ready at once. */
  idleSuspensions = 0;
  /** Number of entries that workers have stored. See `stepsMax`. */
  steps = 0;
  /** Size of the values of steps and signals. See `stepBytesMax`. */
  bytes = 0;
  /** The indexes of the entries that the current lease has stored, by `RunStep.sequence` - 1. Undefined if there are none. */
  stored: number[] | undefined;
  /** Append time of the run's first lease for compensating, or 0. */
  compensatesSinceMs = 0;
  /** For a dead letter: these two lists of its last report. Undefined if they are empty. */
  redoSteps: number[] | undefined;
  redoIfFailed: number[] | undefined;
  /** The ids of this run's calls whose child has failed, other than by a cancel. */
  failedCalls: number[] | undefined;
  /** The ids of the dead letters that have had this journal, oldest first. At most `formerRunsMax`. */
  formerRuns: number[] | undefined;
  /** The signals that waits have taken. rewind.ts needs their names. */
  taken: Signal[] | undefined;
  /** For each step that has had a RETRY: the ids of its entries, by its name. Also for rewind.ts. */
  tries: Map<string, number[]> | undefined;
  /** For each entry with `Step.after_entries`, by its id: how many of those entries are left. */
  places: Map<number, number> | undefined;
  /** The fields of all entries, one entry after the other. */
  #numbers: number[] = [];

  constructor(run: number, createdMs: number) {
    this.run = this.originRun = run;
    this.originMs = createdMs;
  }

  get length(): number {
    return this.#numbers.length / entryNumbers;
  }

  /** About how much memory the journal takes. */
  get memoryBytes(): number {
    const named = (this.waits?.size ?? 0) + (this.inbox?.length ?? 0) + (this.taken?.length ?? 0);
    return 600 + 32 * this.length + 256 * named;
  }

  head(isCancelled: boolean): taskd.JournalHead.$Properties {
    const { length, originRun, originMs, seenEntries, answeredEntries, busyMs } = this;
    const head: taskd.JournalHead.$Properties = { length, originRun, originMs, isCancelled };
    if (seenEntries !== null) head.seenEntries = seenEntries;
    if (answeredEntries > (seenEntries ?? 0)) head.answeredEntries = answeredEntries;
    if (busyMs > 0) head.busyMs = busyMs;
    if (length > 0 && !this.isResumed && this.began === undefined) head.isNewAttempt = true;
    return head;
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
    const keptBefore: number[] = [];
    for (const entry of entries) {
      keptBefore.push(this.length);
      if (isRemoved(entry)) {
        this.waits?.delete(entry.at);
        this.places?.delete(entry.at);
      } else this.#numbers.push(entry.at, entry.closes, entry.appendMs);
    }
    for (const [id, place] of this.places ?? []) this.places!.set(id, keptBefore[place] ?? this.length);
    if (this.seenEntries !== null) this.seenEntries = keptBefore[this.seenEntries] ?? this.length;
    this.answeredEntries = keptBefore[this.answeredEntries] ?? this.length;
    if (this.waits?.size === 0) this.waits = undefined;
  }

  /** Adds the offsets of the records that the entries and the inbox refer to. */
  addRecords(offsets: { push(offset: number): void }): void {
    for (let i = 0; i < this.#numbers.length; i += entryNumbers) offsets.push(this.#numbers[i]!);
    if (this.inbox !== undefined) for (const { at } of this.inbox) offsets.push(at);
  }

  /** Removes the oldest signal with this name from the inbox, and returns it. */
  takeSignal(name: string): Signal | undefined {
    const index = this.inbox?.findIndex((signal) => signal.name === name) ?? -1;
    if (index < 0) return undefined;
    const [signal] = this.inbox!.splice(index, 1);
    if (this.inbox!.length === 0) this.inbox = undefined;
    return signal;
  }

  /** Call this when a signal closes a wait. */
  took(signal: Signal): void {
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

/** The journals of a shard's runs. A run has one only if it has stored a step, has got a signal, or is a replay or a child. */
export class Journals {
  /** By the run's row. */
  readonly byRow: Map<number, Journal> = new Map<number, Journal>();
  /** By each of `Journal.formerRuns`. */
  readonly byFormerRun: Map<number, Journal> = new Map<number, Journal>();
  readonly #runs: RunTable;
  readonly #willLose: (row: number) => void;
  /** The size of each retired journal by its row, oldest first. */
  readonly #retired = new Map<number, number>();
  #retiredSize = 0;
  /** The rows of the ended runs whose journals were removed to make room. */
  readonly forgotten: Set<number> = new Set<number>();

  /** `willLose` is called before an ended run loses its journal to its replay, or to make room. */
  constructor(runs: RunTable, willLose: (row: number) => void) {
    this.#runs = runs;
    this.#willLose = willLose;
  }

  get size(): number {
    return this.byRow.size;
  }

  memoryBytesOf(row: number): number {
    return this.of(row)?.memoryBytes ?? 0;
  }

  of(row: number): Journal | undefined {
    return this.byRow.size === 0 ? undefined : this.byRow.get(row);
  }

  /** Returns the run's journal. Creates it if there is none. */
  ensure(row: number): Journal {
    let journal = this.byRow.get(row);
    if (journal === undefined) {
      journal = new Journal(this.#runs.id.get(row), this.#runs.created.get(row));
      this.byRow.set(row, journal);
    }
    return journal;
  }

  /** Moves the journal of a dead letter to its replay. Creates it if there is none. */
  move(dead: number, row: number): Journal {
    if (this.byRow.has(dead)) this.#willLose(dead);
    const journal = this.ensure(dead);
    const former = (journal.formerRuns ??= []);
    this.byFormerRun.set(journal.run, journal);
    if (former.push(journal.run) > formerRunsMax) this.byFormerRun.delete(former.splice(1, 1)[0]!);
    journal.run = this.#runs.id.get(row);
    this.byRow.delete(dead);
    this.byRow.set(row, journal);
    return journal;
  }

  /** Returns the row of the run with this id or, if that was replayed, of its latest replay. 0 if it is unknown. */
  rowFor(id: number): number {
    return this.#runs.find(this.byFormerRun.get(id)?.run ?? id);
  }

  /** Makes the ids of the chosen dead letters stop leading to their replays. `isChosen` also gets the row of the replay. */
  dropFormerRuns(isChosen: (run: number, row: number) => boolean): void {
    for (const [id, journal] of this.byFormerRun) {
      if (!isChosen(id, this.#runs.find(journal.run))) continue;
      this.byFormerRun.delete(id);
      journal.formerRuns = journal.formerRuns!.filter((each) => each !== id);
    }
  }

  /** True for a dead part whose parent was replayed, until the part's new run takes its journal. */
  awaitsReplay(row: number): boolean {
    return this.#runs.hasFlag(row, Flag.REPLAYED) && this.byRow.has(row);
  }

  /**
   * Call this when a run has ended and is no dead letter. Its journal then only serves queries, and goes when the
   * journals of later runs need the room.
   */
  retire(row: number): void {
    const journal = this.of(row);
    if (journal === undefined || this.awaitsReplay(row)) return;
    const size = 1 + journal.length + (journal.inbox?.length ?? 0) + Math.floor(journal.bytes / 1_024);
    this.#retired.set(row, size);
    this.#retiredSize += size;
    if (this.#retiredSize <= retiredSizeMax) return;
    // Make room for many, because a new iterator must skip what was deleted at the front of the map.
    for (const oldest of this.#retired.keys()) {
      if (this.#retiredSize <= 0.9 * retiredSizeMax) break;
      this.#willLose(oldest);
      this.remove(oldest);
      this.forgotten.add(oldest);
    }
  }

  remove(row: number): void {
    if (this.forgotten.size > 0) this.forgotten.delete(row);
    if (this.#retired.size > 0) {
      this.#retiredSize -= this.#retired.get(row) ?? 0;
      this.#retired.delete(row);
    }
    const journal = this.of(row);
    if (journal === undefined) return;
    for (const id of journal.formerRuns ?? []) this.byFormerRun.delete(id);
    this.byRow.delete(row);
  }

  /** When the run's latest attempt was due. The run table has the time of its latest resumption. */
  dueMs(row: number): number {
    return this.of(row)?.began?.dueMs ?? this.#runs.due.get(row);
  }

  /** When the run's latest attempt began. The run table has the time of its latest lease. */
  startedMs(row: number): number {
    return this.of(row)?.began?.startedMs ?? this.#runs.started.get(row);
  }

  /** True if a cancelled run is suspended until its children have stopped. */
  awaitsChildren(row: number): boolean {
    return this.isSuspended(row) && this.of(row)!.stoppingChildren > 0;
  }

  hasEntries(row: number): boolean {
    return (this.of(row)?.length ?? 0) > 0;
  }

  isSuspended(row: number): boolean {
    return this.of(row)?.isSuspended === true;
  }

  isResumed(row: number): boolean {
    return this.of(row)?.isResumed === true;
  }

  /** True if an attempt of the run has begun and not ended: the run is leased, or is between two leases of that attempt. */
  isUnderway(row: number): boolean {
    return this.#runs.isLeased(row) || this.isResumed(row);
  }
}
