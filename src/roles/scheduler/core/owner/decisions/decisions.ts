import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { NewRecord } from '../../../../../storage/batch/record.js';
import { RowSet } from '../../containers/columns.js';
import type { ReadyQueue } from '../../tables/apps/ready-queue.js';
import type { Job } from '../../tables/jobs/job-table.js';
import { Place } from '../../tables/runs/run-table.js';
import type { Tables } from '../../tables/shard-state.js';
import type { Session } from '../sessions/session.js';

/** Maximum number of records per call of `Ownership.decide`. The next call returns the rest. */
const decisionsMax = 4_096;
/**
 * The limit that applies instead of `decisionsMax` when jobs fire. Many jobs can be due at once. The higher limit gets
 * their records to disk before the process becomes busy with the runs of other shards.
 */
const firesMax = 4 * decisionsMax;

type State = Tables<'runs' | 'queues' | 'ownership'>;

/**
 * Collects the owner's decisions into a batch of records, and tracks those about runs until they are read back from the
 * log. Until then the run is marked as pending, so that nothing is decided twice.
 *
 * The pending decisions form a FIFO queue. Their records are read back in that order: this owner appends them in that
 * order, and no other process writes records with this owner's epoch.
 */
export class Decisions {
  readonly #state: State;
  readonly #pending = new RowSet();
  readonly #ending = new RowSet();
  readonly #pendingJobs = new WeakSet<Job>();
  readonly #postponedJobs = new Set<Job>();
  #records: NewRecord[] = [];
  #hasMore = false;
  #skips = 0;
  #runs: number[] = [];
  #sessions: (Session | undefined)[] = [];
  #queues: (ReadyQueue | undefined)[] = [];
  #first = 0;

  constructor(state: State) {
    this.#state = state;
  }

  /** Starts a new batch. Returns the array that receives its records. */
  begin(): NewRecord[] {
    this.#hasMore = false;
    this.#skips = 0;
    if (this.#postponedJobs.size > 0) this.#postponedJobs.clear();
    this.#records = [];
    return this.#records;
  }

  /** True if work was left for the next batch. Finding the batch full counts as leaving work. */
  get hasMore(): boolean {
    return this.#hasMore;
  }

  leaveWork(): void {
    this.#hasMore = true;
  }

  /** Counts a run that has left its queue without a lease. Returns false if further ones must wait for the next batch. */
  countSkip(): boolean {
    if (++this.#skips < decisionsMax) return true;
    this.#hasMore = true;
    return false;
  }

  /** Number of records that the batch can still take. */
  get room(): number {
    return this.#roomBelow(decisionsMax);
  }

  /** Like `room`, for the records that are written when jobs fire. */
  get fireRoom(): number {
    return this.#roomBelow(firesMax);
  }

  #roomBelow(max: number): number {
    if (this.#records.length < max) return max - this.#records.length;
    this.#hasMore = true;
    return 0;
  }

  add(type: number, value: Uint8Array): void {
    this.#records.push({ type, value });
  }

  /** Adds a decision about a run. For a RunLeased, also pass the session that gets the lease and the run's queue. */
  addOnRun(row: number, type: number, value: Uint8Array, session?: Session, queue?: ReadyQueue): void {
    const { runs } = this.#state;
    this.#pending.add(row);
    this.#runs.push(runs.id.get(row));
    this.#sessions.push(session);
    this.#queues.push(queue);
    this.add(type, value);
  }

  /** Adds a LeaseBegun, AttemptTimedOut, LeaseReturned or LeaseLost. They have the same fields, except for `libraryRules`. */
  addOnLease(row: number, type: number, libraryRules: number | null = null): void {
    const { runs, ownership } = this.#state;
    const message = { epoch: ownership.epoch, run: runs.id.get(row), token: runs.lease.get(row), libraryRules };
    this.addOnRun(row, type, taskd.LeaseReturned.encode(message).finish());
    if (type === taskd.RecordType.LEASE_LOST || type === taskd.RecordType.LEASE_RETURNED) this.#ending.add(row);
  }

  addOnJob(job: Job, type: number, value: Uint8Array): void {
    this.#pendingJobs.add(job);
    this.add(type, value);
  }

  /** True if a decision on the run has not been read back yet. */
  isPending(row: number): boolean {
    return this.#pending.has(row);
  }

  /** True if that decision will end the run's lease. */
  isEnding(row: number): boolean {
    return this.#ending.has(row);
  }

  isJobPending(job: Job): boolean {
    return this.#pendingJobs.has(job);
  }

  /** True if a decision or a proposal may be about to change the job. */
  isUnsettled(job: Job): boolean {
    if (job.proposals.length > 0 || this.isJobPending(job)) return true;
    return this.#postponedJobs.size > 0 && this.#postponedJobs.has(job);
  }

  /** The job counts as unsettled for the rest of this round, so it doesn't fire. */
  postpone(job: Job): void {
    this.#postponedJobs.add(job);
  }

  jobSettled(job: Job): void {
    this.#pendingJobs.delete(job);
  }

  /** The run's decision is no longer pending. If that has left it outside its ready queue, it returns there. */
  settled(run: number): void {
    const { runs, queues } = this.#state;
    const row = runs.find(run);
    if (row === 0) return;
    this.evicted(row);
    if (runs.hasPlace(row, Place.TAKEN)) queues.of(row).putBack(runs, row);
  }

  /** The next run in this row must not seem pending. */
  evicted(row: number): void {
    if (this.#pending.delete(row)) this.#ending.delete(row);
  }

  /** True if the oldest pending decision is about `run`. */
  isNext(run: number): boolean {
    return this.#first < this.#runs.length && this.#runs[this.#first] === run;
  }

  /**
   * The ready queue of the oldest pending decision's run. It is stored here because the run may be cancelled and
   * evicted before the decision is read back.
   */
  get nextQueue(): ReadyQueue | undefined {
    return this.#queues[this.#first];
  }

  /** Removes the oldest pending decision and returns its session. */
  take(): Session | undefined {
    const session = this.#sessions[this.#first];
    this.#sessions[this.#first] = this.#queues[this.#first] = undefined;
    this.#first++;
    if (this.#first === this.#runs.length) {
      this.#runs.length = this.#sessions.length = this.#queues.length = this.#first = 0;
    } else if (this.#first > 65_536 && this.#first * 2 > this.#runs.length) {
      this.#runs = this.#runs.slice(this.#first);
      this.#sessions = this.#sessions.slice(this.#first);
      this.#queues = this.#queues.slice(this.#first);
      this.#first = 0;
    }
    return session;
  }

  each(visit: (run: number) => void): void {
    for (let i = this.#first; i < this.#runs.length; i++) visit(this.#runs[i]!);
  }
}
