import { lastAtMost, NumberList } from '../../../../../base/number-list.js';
import { eachBelow, type Sliced } from '../../../../../base/sliced.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { chunkRows } from '../../containers/chunk-list.js';
import { ByteColumn, DoubleColumn, minusOnes, WordColumn } from '../../containers/columns.js';
import type { Freeze } from '../../containers/freeze.js';
import { OffsetIndex } from '../../containers/offset-index.js';
import { PolicyTable } from './policy-table.js';
import { RunZones } from './run-order.js';
import { RunTerms } from './run-terms.js';
import { RunWatches } from './run-watches.js';

const { RunState } = taskd;

/**
 * Properties of a run that replay computes from the log, so that they are the same in each process. Each bit of `Flag`,
 * `Trait` and `Place` has one meaning, and one file writes it: test/roles/scheduler/core/tables/runs/flags.test.ts names them.
 */
export const Flag = {
  /** The run is due, but is queued behind another run of the same job. See job-turns.ts. */
  PARKED: 1,
  /** The run is invalid, and the owner will refuse it. */
  INVALID: 2,
  /** The run is CANCELLING because its attempt timed out, not because a client cancelled it. */
  TIMED_OUT: 4,
  /** The run was a dead letter, and a RunReplay record has created a new run to try it again. */
  REPLAYED: 8,
  /** A RunReplay record created this run from a dead letter. */
  IS_REPLAY: 16,
  /** The run is no longer a dead letter: a client discarded it, or it was dropped to make room for newer ones. */
  DROPPED: 32,
  /** REPLAYED | DROPPED: the run is no longer in the list of dead letters. */
  UNLISTED: 40,
  /** The run is counted in `Job.occupancy`. */
  OCCUPIES: 64,
  /** The attempt can't have started, because it needs a LeaseBegun record and has none yet. See starts.ts. */
  UNBEGUN: 128,
} as const;

/** More properties that replay computes. Checkpoints have them in a column of their own. */
export const Trait = {
  /** The run is a part of another run. See part-group.ts. */
  PART: 1,
  /** The run is a parent whose parts have not all ended. */
  PARENT: 2,
  /** The run may execute at the same time as other runs of its job. */
  CONCURRENT: 4,
  /** The run is a backfill. */
  BACKFILL: 8,
  /** The run's lease belongs to no worker. See detached-leases.ts. */
  DETACHED: 16,
  /** A backfill or a replay has held up the run, so the next fire doesn't cancel it. See cancel-previous.ts. */
  DELAYED: 32,
  /** With FINAL_CANCEL, a part of the run's stop. See stored-stop.ts. */
  COMPENSATES: 64,
  FINAL_CANCEL: 128,
  /** A submission with `overlap` has cancelled the run. See rivals.ts. */
  OVERLAPPED: 256,
  /** The run's debounced successor has replaced it. See debounces.ts. */
  REPLACED: 512,
  /** See `RunSubmit.follows_task`. */
  FOLLOWS_TASK: 1_024,
  /** The run is cancelled if its lease comes back unstarted. See `RunCancel.only_unstarted`. */
  WITHDRAWN: 2_048,
  /** The run may still take its task's `delayMs` or `debounce`. See start-settings.ts. */
  TAKES_TIME: 4_096,
  /** The same for `overlap`. */
  TAKES_OVERLAP: 8_192,
} as const;

/** Where a run waits. This isn't recorded in the log, so it may differ between processes. */
export const Place = {
  /** The run is READY, but waits at its gate instead of in its ready queue. See gates.ts. */
  AT_GATE: 1,
  /** The run has a permit: its gate has let it pass. See gates.ts. */
  PERMIT: 2,
  /** The run is in a ready queue, behind other runs with its key. See `ReadyQueue`. */
  BEHIND_KEY: 4,
  /** The run is due, but other runs keep it SCHEDULED. See keepers.ts. A run that waits for its preparation may be READY. */
  HELD: 8,
  /** The run has kept its permit through a suspension, and has no lease. See gates.ts. */
  RESTING: 16,
  /** The run is in a ready queue, in `ValueLine.behind`. */
  BEHIND_VALUE: 32,
  /** The run is READY, but the owner has taken it out of its queue. See `ReadyQueue.take`. */
  TAKEN: 64,
  /** The run is in `ReadyQueue.aside`. */
  ASIDE: 128,
} as const;

type Column = DoubleColumn | WordColumn | ByteColumn;
type ColumnName = { [Name in keyof RunTable]: RunTable[Name] extends Column ? Name : never }[keyof RunTable];

/** The columns as they were at a freeze. Runs can't be found by their ids. */
export type FrozenRuns = { readonly [Name in ColumnName]: Pick<Column, 'get' | 'gather'> } & Pick<
  RunTable,
  'isLive' | 'isErased' | 'isDeadLetter' | 'argumentsAt' | 'hasFlag' | 'hasPlace' | 'eachRow' | 'sortedById'
>;

/** The runs, in typed columns. Each run has one reusable row of about 100 bytes. Row 0 means "no run". */
export class RunTable {
  readonly id: DoubleColumn = new DoubleColumn(minusOnes);
  /** Time at which the run may start, by the wall clock. */
  readonly due: DoubleColumn = new DoubleColumn();
  /** The append time at which the run's current submit delay or retry backoff began, or 0. */
  readonly waitsSince: DoubleColumn = new DoubleColumn();
  readonly created: DoubleColumn = new DoubleColumn();
  /**
   * The token of the run's last lease, or -1. The token is kept after the lease has ended, because a late report that
   * the attempt succeeded still counts.
   */
  readonly lease: DoubleColumn = new DoubleColumn(minusOnes);
  /** Append time of the last RunLeased. */
  readonly started: DoubleColumn = new DoubleColumn();
  /** Offset of the record that ended the run or its last attempt, or -1. */
  readonly cause: DoubleColumn = new DoubleColumn(minusOnes);
  /**
   * Where the run's arguments are stored:
   * - Positive: a position in the arguments cache.
   * - 0: the run has no arguments.
   * - Negative: in a log record. The column holds that record's offset, encoded as `-offset - 1`.
   */
  readonly arguments: DoubleColumn = new DoubleColumn();
  /** The append time of the record that has ended the run, or 0. */
  readonly endedMs: DoubleColumn = new DoubleColumn();
  /** The id of the run's failure group, or 0 until this process has read its latest error. See failure-groups.ts. */
  readonly failure: DoubleColumn = new DoubleColumn();
  /** A hash of the error's text. Valid while `failure` has a group's id. */
  readonly failureText: WordColumn = new WordColumn();
  /** Index of the run's ready queue in `ShardState.queues`. */
  readonly queue: WordColumn = new WordColumn();
  /** Index of the run's retry policy and timeout in `ShardState.specs`. */
  readonly spec: WordColumn = new WordColumn();
  /** Index of the run's policy in `policies`, or 0. Change it with `setPolicy`. The labels are in `terms` instead. */
  readonly policy: WordColumn = new WordColumn();
  /** Index of the run's job, or 0. */
  readonly job: WordColumn = new WordColumn();
  /** Index of the worker that got the last lease, or 0. */
  readonly worker: WordColumn = new WordColumn();
  /** The first link to the run's terms, or 0. Only `RunTerms` uses it. */
  readonly firstLink: WordColumn = new WordColumn();
  readonly next: WordColumn = new WordColumn();
  readonly previous: WordColumn = new WordColumn();
  readonly state: ByteColumn = new ByteColumn();
  readonly priority: ByteColumn = new ByteColumn();
  /** Number of attempts that succeeded or failed. Lost leases are counted in `lost`. */
  readonly attempts: ByteColumn = new ByteColumn();
  readonly lost: ByteColumn = new ByteColumn();
  /** Number of lost leases that their worker gave up with a report, instead of disappearing. */
  readonly abandoned: ByteColumn = new ByteColumn();
  /** Number of attempts that a stopping worker has handed back. They are not counted in `lost`. */
  readonly stops: ByteColumn = new ByteColumn();
  /** Number of failed attempts that set their own delay, and so used no level of the ladder. */
  readonly ownDelays: ByteColumn = new ByteColumn();
  /** 1 if the run is erased, otherwise 0. See eraser.ts. */
  readonly erased: ByteColumn = new ByteColumn();
  /** Bits of `Flag`. */
  readonly flags: ByteColumn = new ByteColumn();
  /** Bits of `Trait`. */
  readonly traits: WordColumn = new WordColumn();
  /** Bits of `Place`. */
  readonly places: ByteColumn = new ByteColumn();
  readonly policies: PolicyTable = new PolicyTable();
  readonly terms: RunTerms = new RunTerms(this);
  readonly zones: RunZones = new RunZones(this);
  readonly watches: RunWatches = new RunWatches(this.id);
  readonly #index: OffsetIndex = new OffsetIndex();
  #rows = 0;
  #used = 1;
  /** Free rows, linked by `next`. */
  #free = 0;
  /** The chunks whose free rows `shrink` has taken out of the free list. The last one is used first. */
  #unlisted: number[] = [];
  /** The number of rows in use, by chunk. Row 0 counts. */
  readonly #counts: number[] = [];

  /** Number of runs in the table, including ended ones. */
  get size(): number {
    return this.#index.size;
  }

  /** Returns the row of a run, or 0 if it is unknown. */
  find(id: number): number {
    return this.#index.find(id);
  }

  /** Returns a cleared row for a new run. Ids must be added in ascending order. */
  add(id: number): number {
    while (this.#free === 0 && this.#unlisted.length > 0) this.#listFree(this.#unlisted.pop()!);
    let row = this.#free;
    if (row !== 0) {
      this.#free = this.next.get(row);
      this.#clear(row);
    } else {
      row = this.#used++;
      if (row >= this.#rows) this.#grow();
    }
    this.#counts[(row / chunkRows) | 0]!++;
    this.id.set(row, id);
    this.#index.set(id, row);
    return row;
  }

  /** A row that was never used has these values already. */
  #clear(row: number): void {
    this.lease.set(row, -1);
    this.started.set(row, 0);
    this.cause.set(row, -1);
    this.arguments.set(row, 0);
    this.endedMs.set(row, 0);
    this.waitsSince.set(row, 0);
    this.job.set(row, 0);
    this.worker.set(row, 0);
    this.next.set(row, 0);
    this.previous.set(row, 0);
    this.attempts.set(row, 0);
    this.lost.set(row, 0);
    this.abandoned.set(row, 0);
    this.stops.set(row, 0);
    this.ownDelays.set(row, 0);
    this.erased.set(row, 0);
    this.flags.set(row, 0);
    this.policy.set(row, 0);
    this.traits.set(row, 0);
    this.places.set(row, 0);
  }

  remove(row: number): void {
    if (this.firstLink.get(row) !== 0) this.terms.remove(row);
    this.zones.remove(this.id.get(row));
    this.#index.delete(this.id.get(row));
    this.#counts[(row / chunkRows) | 0]!--;
    this.id.set(row, -1);
    this.state.set(row, 0);
    this.next.set(row, this.#free);
    this.#free = row;
  }

  /** True before the first attempt and between attempts. */
  isWaiting(row: number): boolean {
    const state = this.state.get(row);
    return state === RunState.READY || state === RunState.SCHEDULED || state === RunState.RETRY_WAIT;
  }

  isLeased(row: number): boolean {
    const state = this.state.get(row);
    return state === RunState.RUNNING || state === RunState.CANCELLING;
  }

  isLive(row: number): boolean {
    return this.isWaiting(row) || this.isLeased(row);
  }

  isErased(row: number): boolean {
    return this.erased.get(row) !== 0;
  }

  policyOf(row: number): taskd.RunPolicy | undefined {
    const index = this.policy.get(row);
    return index === 0 ? undefined : this.policies.at(index);
  }

  /** The caller retains the new policy, and releases the old one. */
  setPolicy(row: number, index: number): void {
    this.policy.set(row, index);
    this.terms.setKey(row, this.policyOf(row)?.key ?? '');
  }

  /** True if the run has failed permanently and is still a dead letter. Replayed or dropped runs don't count. */
  isDeadLetter(row: number): boolean {
    const state = this.state.get(row);
    return (state === RunState.DEAD || state === RunState.TIMED_OUT) && !this.hasFlag(row, Flag.UNLISTED);
  }

  /** True if the run is CANCELLING because a client cancelled it, not because its attempt timed out. */
  isCancelledByCaller(row: number): boolean {
    return this.state.get(row) === RunState.CANCELLING && !this.hasFlag(row, Flag.TIMED_OUT);
  }

  /** True if the run's attempt is being stopped by a cancel after which it may undo its steps. */
  isFirstCancel(row: number): boolean {
    return this.isCancelledByCaller(row) && !this.hasTrait(row, Trait.COMPENSATES | Trait.FINAL_CANCEL);
  }

  /** True if the run is executed again to undo its work, or was before it ended. See run-stop.ts. */
  compensates(row: number): boolean {
    return (this.traits.get(row) & Trait.COMPENSATES) !== 0;
  }

  /** True if an unfinished run was cancelled: its attempt is being stopped, or it compensates. */
  isCancelled(row: number): boolean {
    return this.isCancelledByCaller(row) || this.compensates(row);
  }

  /** Returns the offset of the log record that contains the run's arguments. */
  argumentsAt(row: number): number {
    const position = this.arguments.get(row);
    return position < 0 ? -position - 1 : this.id.get(row);
  }

  /** Makes the run's arguments those in the log record at `offset`. */
  setArgumentsAt(row: number, offset: number): void {
    this.arguments.set(row, -offset - 1);
  }

  hasFlag(row: number, flag: number): boolean {
    return (this.flags.get(row) & flag) !== 0;
  }

  setFlag(row: number, flag: number): void {
    this.flags.set(row, this.flags.get(row) | flag);
  }

  clearFlag(row: number, flag: number): void {
    this.flags.set(row, this.flags.get(row) & ~flag);
  }

  hasTrait(row: number, trait: number): boolean {
    return (this.traits.get(row) & trait) !== 0;
  }

  setTrait(row: number, trait: number, isSet = true): void {
    this.traits.set(row, isSet ? this.traits.get(row) | trait : this.traits.get(row) & ~trait);
  }

  clearTrait(row: number, trait: number): void {
    this.traits.set(row, this.traits.get(row) & ~trait);
  }

  hasPlace(row: number, place: number): boolean {
    return (this.places.get(row) & place) !== 0;
  }

  setPlace(row: number, place: number): void {
    this.places.set(row, this.places.get(row) | place);
  }

  clearPlace(row: number, place: number): void {
    this.places.set(row, this.places.get(row) & ~place);
  }

  /** Calls `visit` with each run, in no particular order. It may miss runs that are added meanwhile. */
  eachRow(visit: (row: number) => void): Sliced {
    return eachBelow(this.#used, (row) => {
      if (row > 0 && this.id.get(row) >= 0) visit(row);
    });
  }

  /** No run has this row or a higher one. */
  get rowsUsed(): number {
    return this.#used;
  }

  /** Visits the runs with `id < before`, highest id first, until the callback returns false. */
  walkDown(before: number, each: (row: number) => boolean): void {
    this.#index.walkDown(before, each);
  }

  /** Returns the rows of all runs, by ascending id. No run may be added or removed meanwhile. */
  *rowsById(): Sliced<Uint32Array> {
    const rows = new Uint32Array(this.size);
    for (let count = rows.length, before = Number.POSITIVE_INFINITY; count > 0; before = this.id.get(rows[count]!)) {
      this.walkDown(before, (row) => {
        rows[--count] = row;
        return count % chunkRows !== 0;
      });
      yield;
    }
    return rows;
  }

  /** Like `rowsById`, for the runs that `each` visits. It is called twice, and must visit each run once. */
  *sortedById(each: (visit: (row: number) => void) => Sliced): Sliced<Uint32Array> {
    const list = new NumberList();
    yield* each((row) => list.push(this.id.get(row)));
    const ids = yield* list.takeSortedSet();
    const rows = new Uint32Array(ids.length);
    let at = 0;
    yield* each((row) => {
      const id = this.id.get(row);
      if (ids[at] !== id) at = lastAtMost(ids, id);
      rows[at++] = row;
    });
    return rows;
  }

  frozen(freeze: Freeze): FrozenRuns {
    const frozen = new RunTable();
    const into = frozen.#columns();
    for (const [i, column] of this.#columns().entries()) column.frozen(freeze, into[i] as never);
    frozen.#used = this.#used;
    return frozen;
  }

  /** Frees the chunks that have no runs, and makes `add` use the lowest rows first. Returns how many free rows remain. */
  shrink(): number {
    this.#free = 0;
    const columns = this.#columns();
    const cleared: number[] = [];
    const partial: number[] = [];
    let freeRows = 0;
    for (let chunk = this.#rows / chunkRows - 1; chunk >= 0; chunk--) {
      const count = Math.min(this.#used - chunk * chunkRows, chunkRows) - this.#counts[chunk]!;
      if (count === chunkRows) {
        for (const column of columns) column.clear(chunk);
        cleared.push(chunk);
      } else if (count > 0) {
        partial.push(chunk);
        freeRows += count;
      }
    }
    this.#unlisted = [...cleared, ...partial];
    return freeRows;
  }

  #listFree(chunk: number): void {
    for (let row = Math.min(this.#used, (chunk + 1) * chunkRows) - 1; row >= chunk * chunkRows; row--) {
      if (this.id.get(row) >= 0) continue;
      this.next.set(row, this.#free);
      this.#free = row;
    }
  }

  #columns(): Column[] {
    return Object.values(this).filter(
      (field) => field instanceof DoubleColumn || field instanceof WordColumn || field instanceof ByteColumn,
    );
  }

  #grow(): void {
    for (const column of this.#columns()) column.grow();
    // Row 0 means "no run", so it is never free.
    this.id.set(0, 0);
    this.#counts.push(this.#rows === 0 ? 1 : 0);
    this.#rows += chunkRows;
  }
}
