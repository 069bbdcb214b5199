import { eachOf, type Sliced } from '../../../../../base/sliced.js';
import { formerRunsMax } from '../../../../../model/steps.js';
import { range } from '../../../../../net/wire/fields.js';
import { OptionalColumn } from '../../containers/columns.js';
import type { Freeze } from '../../containers/freeze.js';
import { type FrozenRows, PackedRows } from '../../containers/packed-rows.js';
import type { Mismatch } from '../../formats/mismatch.js';
import { Flag, type RunTable } from '../runs/run-table.js';
import { FlowFacts } from './flow-facts.js';
import { Journal, type ReadonlyJournal, type WaitTimes } from './journal.js';
import {
  addRecordsOf,
  decodeJournal,
  eachWaitIn,
  encodeJournal,
  hasInboxIn,
  isAwaitedInPacked,
  outlineOf,
  Summary,
  summaryOf,
} from './packed-journal.js';
import type { WantedSignal } from './wanted-signal.js';

/** How many entries and signals a shard keeps of runs that have ended for good. Each journal, and each KiB of values, counts as one more. */
export const retiredSizeMax = 200_000;
/** A journal with fewer bytes in a checkpoint is loaded without decoding it. */
const smallBytesMax = 4_096;

const place = range();

/** An entry whose value is an artifact of another app. That app must keep the artifact. */
export interface Loan {
  readonly appId: number;
  readonly at: number;
}

/**
 * The journals of a shard's runs. A run has one only if it has stored a step, has got a signal, keeps defaults, or is a
 * replay or a child. Those of waiting runs and dead letters are packed: see packed-rows.ts, also for the rules of changing one.
 */
export class Journals {
  readonly #byRow = new PackedRows<Journal, ReadonlyJournal>({
    encode: encodeJournal,
    decode: decodeJournal,
    isInUse: (journal, row) => this.#runs.isLeased(row) || this.#retired.has(row) || journal.isLarge,
    summary: summaryOf,
  });
  /** The journal's row, by each of `Journal.formerRuns`. */
  readonly #byFormerRun = new Map<number, number>();
  /** By the journal's row. Some may be about entries that a replay has dropped. */
  readonly loans: Map<number, Loan[]> = new Map<number, Loan[]>();
  readonly #runs: RunTable;
  readonly #willLose: (row: number) => void;
  /** The size of each retired journal by its row, oldest first. */
  readonly #retired = new Map<number, number>();
  #retiredSize = 0;
  /** 1 for the ended runs whose journals were removed to make room. */
  readonly forgotten: OptionalColumn = new OptionalColumn();
  readonly facts: FlowFacts;

  /** `willLose` is called before an ended run loses its journal to its replay, or to make room. */
  constructor(runs: RunTable, willLose: (row: number) => void) {
    this.#runs = runs;
    this.#willLose = willLose;
    this.facts = new FlowFacts(runs);
  }

  get size(): number {
    return this.#byRow.size;
  }

  has(row: number): boolean {
    return this.#byRow.has(row);
  }

  /** May decode the journal, so prefer the other methods in a loop over all runs. */
  of(row: number): ReadonlyJournal | undefined {
    return this.#byRow.get(row);
  }

  edit(row: number): Journal | undefined {
    return this.#byRow.edit(row);
  }

  /** Like `edit`. Creates the journal if there is none. */
  ensure(row: number): Journal {
    let journal = this.edit(row);
    if (journal === undefined) {
      journal = new Journal(this.#runs.id.get(row), this.#runs.created.get(row));
      this.#byRow.set(row, journal);
    }
    return journal;
  }

  packUnused(): void {
    this.#byRow.packUnused();
  }

  /** About how much memory the run's journal takes now. 0 if it has none. */
  memoryBytesOf(row: number): number {
    return this.#byRow.packedBytesOf(row) || (this.of(row)?.memoryBytes ?? 0);
  }

  /** The journals on the heap, by row. All large ones are among them. */
  get unpacked(): ReadonlyMap<number, ReadonlyJournal> {
    return this.#byRow.unpacked;
  }

  /** See `Journal.addRecords`. */
  addRecords(row: number, offsets: { push(offset: number): void }): void {
    addRecordsOf(this.#byRow.packedOf(row) ?? this.of(row), offsets);
  }

  /** Visits the run's open waits, oldest first, and then the delay of a late failure. `visit` must neither use journals nor keep its argument. */
  eachWait(row: number, visit: (wait: WaitTimes) => void): void {
    const bytes = this.#byRow.locatePacked(row, place);
    if (bytes !== undefined) {
      eachWaitIn(bytes, place, this.#byRow.summaryOf(row), visit);
      return;
    }
    const journal = this.of(row);
    for (const wait of journal?.waits?.values() ?? []) visit(wait);
    if (journal?.late?.delay !== undefined) visit(journal.late.delay);
  }

  /** True if the run has such an open wait. Decodes no journal. */
  awaits(row: number, wanted: WantedSignal): boolean {
    const bytes = this.#byRow.locatePacked(row, place);
    return bytes === undefined ? wanted.isAwaitedIn(this.of(row)) : isAwaitedInPacked(bytes, place, wanted);
  }

  /** Decodes no journal. */
  hasInbox(row: number): boolean {
    const bytes = this.#byRow.locatePacked(row, place);
    return bytes === undefined ? this.of(row)?.inbox !== undefined : hasInboxIn(bytes, place);
  }

  frozen(freeze: Freeze): FrozenRows<ReadonlyJournal> {
    return this.#byRow.frozen(freeze);
  }

  /** Takes a journal's message, and returns its row. */
  restore(bytes: Uint8Array): number {
    const { run, summary, hasFormerRuns } = outlineOf(bytes);
    const row = this.#runs.find(run);
    const journal = hasFormerRuns || bytes.length > smallBytesMax ? decodeJournal(bytes) : undefined;
    if (journal?.isLarge) this.#byRow.set(row, journal);
    else this.#byRow.addPacked(row, bytes, summary);
    if (hasFormerRuns) for (const id of journal!.formerRuns ?? []) this.#byFormerRun.set(id, row);
    return row;
  }

  addLoan(row: number, loan: Loan): void {
    if (this.loans.get(row)?.push(loan) === undefined) this.loans.set(row, [loan]);
  }

  /** Moves the journal of a dead letter to its replay. Creates it if there is none. */
  move(dead: number, row: number): Journal {
    if (this.has(dead)) this.#willLose(dead);
    const journal = this.ensure(dead);
    const former = (journal.formerRuns ??= []);
    if (former.push(journal.run) > formerRunsMax) this.#byFormerRun.delete(former.splice(1, 1)[0]!);
    for (const id of former) this.#byFormerRun.set(id, row);
    journal.run = this.#runs.id.get(row);
    this.#byRow.delete(dead);
    this.#byRow.set(row, journal);
    this.facts.inherit(row, dead);
    const loans = this.loans.get(dead);
    if (this.loans.delete(dead)) this.loans.set(row, loans!);
    return journal;
  }

  /** Gives the run an empty journal, whose steps get their keys from `originRun`. The ids of its dead letters still lead to it. */
  empty(row: number, originRun: number, originMs: number): Journal {
    const { run, formerRuns, beganWithSignal } = this.ensure(row);
    const journal = Object.assign(new Journal(run, originMs), { originRun, formerRuns, beganWithSignal });
    this.#byRow.delete(row);
    this.#byRow.set(row, journal);
    this.loans.delete(row);
    return journal;
  }

  /** The id under which the run began, before any replay. */
  firstId(row: number): number {
    return this.of(row)?.formerRuns?.[0] ?? this.#runs.id.get(row);
  }

  /** Returns the row of the run with this id or, if that was replayed, of its latest replay. 0 if it is unknown. */
  rowFor(id: number): number {
    return this.#byFormerRun.get(id) ?? this.#runs.find(id);
  }

  /** The id of the run that has taken the journal from the dead letter `id`, as long as that journal is kept. */
  replayOf(id: number): number | undefined {
    const row = this.#byFormerRun.get(id);
    if (row === undefined) return undefined;
    const { formerRuns, run } = this.of(row)!;
    return formerRuns![formerRuns!.indexOf(id) + 1] ?? run;
  }

  /** Makes the ids of the chosen dead letters stop leading to their replays. `isChosen` also gets the row of the replay. */
  dropFormerRuns(isChosen: (run: number, row: number) => boolean): Sliced {
    return eachOf(this.#byFormerRun, ([id, row]) => {
      if (!isChosen(id, row)) return;
      this.#byFormerRun.delete(id);
      const journal = this.ensure(row);
      journal.formerRuns = journal.formerRuns!.filter((each) => each !== id);
    });
  }

  /** True for a dead part whose parent was replayed, until the part's new run takes its journal. */
  awaitsReplay(row: number): boolean {
    return this.#runs.hasFlag(row, Flag.REPLAYED) && this.has(row);
  }

  /**
   * Call this when a run has ended and is no dead letter. Its journal then only serves queries, and goes when the
   * journals of later runs need the room.
   */
  retire(row: number): void {
    const journal = this.of(row);
    if (journal === undefined || this.awaitsReplay(row)) return;
    const bytes = journal.bytes + (journal.defaults?.bytes.length ?? 0);
    const size = 1 + journal.length + (journal.inbox?.length ?? 0) + Math.floor(bytes / 1_024);
    this.#retired.set(row, size);
    this.#retiredSize += size;
    if (this.#retiredSize <= retiredSizeMax) return;
    // Make room for many, because a new iterator must skip what was deleted at the front of the map.
    for (const oldest of this.#retired.keys()) {
      if (this.#retiredSize <= 0.9 * retiredSizeMax) break;
      this.#willLose(oldest);
      this.remove(oldest);
      this.forgotten.set(oldest, 1);
    }
  }

  remove(row: number): void {
    this.forgotten.delete(row);
    if (this.#retired.size > 0) {
      this.#retiredSize -= this.#retired.get(row) ?? 0;
      this.#retired.delete(row);
    }
    if (this.#byFormerRun.size > 0) for (const id of this.of(row)?.formerRuns ?? []) this.#byFormerRun.delete(id);
    if (this.loans.size > 0) this.loans.delete(row);
    this.#byRow.delete(row);
  }

  /** When the run's latest attempt was due. The run table has the time of its latest resumption. */
  dueMs(row: number): number {
    return this.#began(row)?.dueMs ?? this.#runs.due.get(row);
  }

  /** When the run's latest attempt began. The run table has the time of its latest lease. */
  startedMs(row: number): number {
    return this.#began(row)?.startedMs ?? this.#runs.started.get(row);
  }

  #began(row: number): Journal['began'] {
    const bytes = this.#byRow.packedOf(row);
    if (bytes === undefined) return this.of(row)?.began;
    const outline = outlineOf(bytes);
    return outline.startedMs === 0 ? undefined : outline;
  }

  /** True if a cancelled run is suspended until its children have stopped. */
  awaitsChildren(row: number): boolean {
    return this.isSuspended(row) && this.hasStoppingChildren(row);
  }

  hasStoppingChildren(row: number): boolean {
    return (this.#byRow.summaryOf(row) & Summary.CHILDREN_STOP) !== 0;
  }

  hasMarks(row: number): boolean {
    return (this.#byRow.summaryOf(row) & Summary.MARKS) !== 0;
  }

  /** `Journal.libraryRules`, or undefined if any library will do. */
  libraryRulesOf(row: number): number | undefined {
    return (this.#byRow.summaryOf(row) & Summary.LIBRARY) === 0 ? undefined : this.of(row)!.libraryRules;
  }

  mismatchOf(row: number): Mismatch | undefined {
    return (this.#byRow.summaryOf(row) & Summary.SET_BACK) === 0 ? undefined : this.of(row)!.mismatch;
  }

  hasEntries(row: number): boolean {
    return (this.#byRow.summaryOf(row) & Summary.ENTRIES) !== 0;
  }

  isSuspended(row: number): boolean {
    return (this.#byRow.summaryOf(row) & Summary.SUSPENDED) !== 0;
  }

  isResumed(row: number): boolean {
    return (this.#byRow.summaryOf(row) & Summary.RESUMED) !== 0;
  }

  /** True if an attempt of the run has begun and not ended: the run is leased, or is between two leases of that attempt. */
  isUnderway(row: number): boolean {
    return this.#runs.isLeased(row) || this.isResumed(row);
  }
}
