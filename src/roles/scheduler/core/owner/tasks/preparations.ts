/**
 * The owner's part in preparations. It finds the runs that lack fixed settings, asks workers for those that are functions,
 * and writes a RunPrepared for each. Delayed and paused runs are prepared too, so that a search finds them by their labels.
 *
 * Replay reports each new run that lacks settings. The others are found by a *scan* of the shard: after a takeover, after a
 * change of the declaration, and when a task has workers again. The runs of a task are taken in the order of their ids.
 *
 * A run of an ordered task may turn out to have any key. So while it is being prepared, the later ordered runs of its app
 * don't begin. If its task has no worker, unattended-runs.ts limits that wait.
 */

import { NumberList } from '../../../../../base/number-list.js';
import type { Sliced } from '../../../../../base/sliced.js';
import { Bit } from '../../../../../model/setting-origins.js';
import { MemoryLevel } from '../../../../../model/state-growth.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { computedBits, lackedBits, taskOf } from '../../derived/fixed-settings.js';
import { rivalryBits } from '../../derived/start-settings.js';
import type { RunWaiting } from '../../replay/waiting/run-waiting.js';
import { Flag, Place } from '../../tables/runs/run-table.js';
import type { ShardState } from '../../tables/shard-state.js';
import type { TaskEntry } from '../../tables/tasks/task-table.js';
import type { Shortage } from '../decisions/shortage.js';
import type { Session } from '../sessions/session.js';
import type { Owner, Unplaced } from '../shared/owner.js';
import { Inquiries, type Inquiry } from './inquiries.js';
import { type Absence, awaitsOrderedKey, UnattendedRuns, unattendedError } from './unattended-runs.js';

const { RunState } = taskd;
/** At most this many runs of a task are being prepared. */
const openMax = 1_024;
/** A round of decisions looks at about this many runs, and a scan takes this many of its steps. */
const visitsMax = 4_096;
const scanStepsMax = 128;
const reviewMs = 1_000;
/** With these settings, the outcome of a run depends on which runs were prepared before it. */
const inOrderBits = Bit.ordered | Bit.idempotencyKey | rivalryBits;

/** The runs of one task that lack settings. A run may be listed twice, or lack nothing any more. */
class Backlog {
  /** By the id of the run, in the order of the list. */
  readonly open = new Map<number, Inquiry>();
  isScanned = false;
  /** The runs with lower ids were waiting when the scan began. */
  scanEnd = 0;
  /** True if runs were left out because memory was full. */
  hasSkipped = false;
  /** Set if the task is ordered and has no worker. Only its unattended runs count then. */
  absence: Absence | undefined;
  #front: { readonly length: number; at(index: number): number | undefined } = [];
  #taken = 0;
  #back = new NumberList();

  get isEmpty(): boolean {
    return this.open.size + this.#back.length === 0 && this.#taken === this.#front.length;
  }

  /** The run that `take` would return. */
  get next(): number | undefined {
    return this.#taken < this.#front.length
      ? this.#front.at(this.#taken)
      : this.#back.length > 0
        ? this.#back.at(0)
        : undefined;
  }

  push(run: number): void {
    this.#back.push(run);
  }

  /** Puts the runs that a scan has found first. */
  found(runs: Float64Array): void {
    this.#front = runs;
    this.isScanned = true;
  }

  take(): number | undefined {
    if (this.#taken === this.#front.length) {
      if (this.#back.length === 0) return undefined;
      [this.#front, this.#taken, this.#back] = [this.#back, 0, new NumberList()];
    }
    return this.#front.at(this.#taken++);
  }
}

export class Preparations {
  readonly inquiries: Inquiries;
  readonly unattended: UnattendedRuns;
  /** By the id of the app, as of the last `decide`. */
  readonly unplaced: Map<number, Unplaced> = new Map<number, Unplaced>();
  readonly #state: ShardState;
  readonly #owner: Owner;
  readonly #waiting: RunWaiting;
  /** The task that was served longest ago comes first. */
  readonly #backlogs = new Map<TaskEntry, Backlog>();
  /** The tasks that need a scan. They have no backlog. */
  readonly #unscanned = new Set<TaskEntry>();
  /** The runs of ordered tasks whose RunPrepared is not read back yet. Their backlog may be gone by then. */
  #written: Unplaced[] = [];
  #scan: Sliced | undefined;
  #reviewAtMs = 0;
  #visits = 0;

  constructor(state: ShardState, owner: Owner, waiting: RunWaiting) {
    this.#state = state;
    this.#owner = owner;
    this.#waiting = waiting;
    this.inquiries = new Inquiries(state, owner);
    this.unattended = new UnattendedRuns(state, owner);
  }

  activate(): void {
    const { tasks } = this.#state;
    for (const appId of tasks.appIds()) for (const task of tasks.ofApp(appId).values()) this.declared(task);
  }

  /** Call this when the task's current declaration has changed. */
  declared(task: TaskEntry): void {
    this.#backlogs.delete(task);
    this.#unscanned.add(task);
    this.#reviewAtMs = 0;
  }

  /** The run lacks settings. */
  add(row: number): void {
    const task = taskOf(this.#state, row)!;
    if (this.#unscanned.has(task)) return;
    let backlog = this.#backlogs.get(task);
    if (backlog === undefined) {
      this.#backlogs.set(task, (backlog = new Backlog()));
      backlog.isScanned = true;
    }
    backlog.push(this.#state.runs.id.get(row));
  }

  /** Keeps a due run that lacks settings out of the way of others. Its RunPrepared or a scan brings it back. */
  hold(row: number): void {
    this.#waiting.holdInState(row);
    this.add(row);
    this.#reviewAtMs = 0;
    this.#owner.decisions.leaveWork();
  }

  /** Yields the row of the oldest run that is being prepared, for each task. */
  *oldest(): Generator<number> {
    for (const { open } of this.#backlogs.values()) yield this.#state.runs.find(open.keys().next().value ?? -1);
  }

  /**
   * True if a run of the task may yet get the key of one that is due at `dueMs`, and was submitted before a worker could take
   * that one. A task whose workers are away has no such run.
   */
  mayHaveRival(task: TaskEntry, dueMs: number): boolean {
    const { runs } = this.#state;
    const backlog = this.#backlogs.get(task);
    if (backlog === undefined && !this.#unscanned.has(task)) return false;
    if (!backlog?.isScanned) return this.#workersFor(task) !== undefined;
    const isOpen = (run: number): boolean => {
      const row = runs.find(run);
      return row !== 0 && (lackedBits(this.#state, row) & rivalryBits) !== 0;
    };
    const oldest = backlog.open.keys().find(isOpen) ?? backlog.next;
    if (oldest === undefined || (oldest >= backlog.scanEnd && runs.created.get(runs.find(oldest)) > dueMs))
      return false;
    return this.#workersFor(task) !== undefined;
  }

  /** Begins the scans that are waiting in the next round. */
  scanSoon(): void {
    if (this.#unscanned.size === 0 || this.#reviewAtMs === 0) return;
    this.#reviewAtMs = 0;
    this.#owner.decisions.leaveWork();
  }

  /** The tasks that may have runs which lack settings. */
  unfinished(): TaskEntry[] {
    return [...this.#backlogs.keys(), ...[...this.#unscanned].filter((task) => this.#hasRuns(task))];
  }

  decide(shortage: Shortage | undefined): void {
    this.#prepare(shortage);
    if (this.unplaced.size + this.#written.length + this.#backlogs.size + this.#unscanned.size > 0)
      this.#findUnplaced();
    this.unattended.review(this.#oldestUnattended);
  }

  readonly #oldestUnattended = (appId: number): number | undefined => {
    const oldest = this.unplaced.get(appId);
    return oldest?.isUnattended ? oldest.run : undefined;
  };

  #findUnplaced(): void {
    const { runs } = this.#state;
    const { decisions } = this.#owner;
    this.unplaced.clear();
    this.#written = this.#written.filter(({ run }) => runs.find(run) !== 0 && decisions.isPending(runs.find(run)));
    const note = (run: number, task: TaskEntry, isUnattended = false): void => {
      if (run < (this.unplaced.get(task.appId)?.run ?? Number.POSITIVE_INFINITY))
        this.unplaced.set(task.appId, { run, task, isUnattended });
    };
    const lacksPlace = (run: number): boolean => {
      const row = runs.find(run);
      return row !== 0 && (lackedBits(this.#state, row) & (Bit.key | Bit.ordered)) !== 0;
    };
    for (const { run, task, isUnattended } of this.#written) if (lacksPlace(run)) note(run, task, isUnattended);
    for (const [task, backlog] of this.#backlogs) {
      if ((task.bits & Bit.ordered) === 0) continue;
      const run = backlog.isScanned ? (backlog.open.keys().find(lacksPlace) ?? backlog.next) : -1;
      if (run !== undefined) note(run, task, backlog.isScanned && backlog.absence !== undefined);
    }
    for (const task of this.#unscanned) {
      if ((task.bits & Bit.ordered) === 0 || !this.#hasRuns(task)) continue;
      note(-1, task);
      this.#reviewAtMs = 0;
      decisions.leaveWork();
    }
  }

  #prepare(shortage: Shortage | undefined): void {
    if (this.#unscanned.size > 0 && this.#scan === undefined) this.#beginScan();
    for (let steps = 0; this.#scan !== undefined && steps < scanStepsMax; steps++)
      if (this.#scan.next().done) this.#scan = undefined;
    if (this.#scan !== undefined) this.#owner.decisions.leaveWork();
    if (this.#backlogs.size === 0) return;
    const isFull = shortage?.memory?.level === MemoryLevel.FULL || shortage?.isDiskLow === true;
    this.#visits = 0;
    for (const [task, backlog] of [...this.#backlogs]) {
      if (this.#visits >= visitsMax) {
        this.#owner.timers.lookAgainIn(1);
        return;
      }
      this.#backlogs.delete(task);
      const workers = this.#workersFor(task);
      if ((workers === undefined) !== (backlog.absence !== undefined) || (backlog.hasSkipped && !isFull)) {
        this.declared(task);
      } else if (workers === undefined) {
        if (backlog.isScanned) this.#endOverdue(task, backlog);
        // Its other runs need a scan when it has workers again.
        if (this.#hasRuns(task)) this.#backlogs.set(task, backlog);
      } else {
        if (backlog.isScanned) this.#advance(task, backlog, workers, isFull);
        if (!backlog.isEmpty || !backlog.isScanned || backlog.hasSkipped) this.#backlogs.set(task, backlog);
      }
    }
  }

  #hasRuns({ appId, name }: TaskEntry): boolean {
    const counts = this.#state.queues.tallies.of(appId).get(name)?.counts;
    return counts !== undefined && counts[RunState.READY]! + counts[RunState.SCHEDULED]! > 0;
  }

  /**
   * Undefined if the task has functions, and no worker with its current declaration is connected. Paused workers are asked
   * only if no other has that declaration. A trial on one of them could otherwise never start.
   */
  #workersFor(task: TaskEntry): readonly Session[] | undefined {
    if (computedBits(task.current) === 0) return [];
    const { queues } = this.#state;
    const isCurrent = ({ info }: Session): boolean => info.tasks?.get(task.name)?.hash === task.newest;
    const queue = queues.internName(task.appId, task.name);
    const workers = this.#owner.router.serving(queues.at(queue));
    if (!workers.some(isCurrent)) workers.push(...this.#owner.sessions.pausedFor(queues.at(queue)).filter(isCurrent));
    queues.release(queue);
    return workers.some(isCurrent) ? workers : undefined;
  }

  // Scans.

  #beginScan(): void {
    const { monoMs } = this.#owner;
    if (monoMs < this.#reviewAtMs) return;
    this.#reviewAtMs = monoMs + reviewMs;
    const backlogs = new Map<TaskEntry, Backlog>();
    for (const task of this.#unscanned) {
      const hasRuns = this.#hasRuns(task);
      const isAway = hasRuns && this.#workersFor(task) === undefined;
      if (isAway && (task.bits & Bit.ordered) === 0) continue;
      this.#unscanned.delete(task);
      if (hasRuns) backlogs.set(task, Object.assign(new Backlog(), { absence: isAway ? {} : undefined }));
    }
    for (const [task, backlog] of backlogs) this.#backlogs.set(task, backlog);
    if (backlogs.size > 0) this.#scan = this.#scanning(backlogs, this.#state.nextOffset);
  }

  /** Replay reports the runs from the id `end` on. */
  *#scanning(backlogs: ReadonlyMap<TaskEntry, Backlog>, end: number): Sliced {
    const { runs, queues, tasks } = this.#state;
    for (const backlog of backlogs.values()) backlog.scanEnd = end;
    const found = new Map(Array.from(backlogs.keys(), (task) => [task, new NumberList()]));
    yield* runs.eachRow((row) => {
      if (!runs.isWaiting(row) || runs.id.get(row) >= end) return;
      const { app, processor } = queues.of(row);
      const ids = found.get(tasks.find(app.id, processor)!);
      if (ids === undefined) return;
      if (lackedBits(this.#state, row) !== 0) ids.push(runs.id.get(row));
      else this.#release(row);
    });
    for (const [task, ids] of found) backlogs.get(task)!.found(yield* ids.takeSortedSet());
  }

  /** The opposite of `hold`, for a run that lacks nothing, because the declaration or its arguments have changed. */
  #release(row: number): void {
    const { runs, relations } = this.#state;
    if (!runs.hasPlace(row, Place.HELD)) return;
    if (runs.state.get(row) === RunState.READY) this.#waiting.reconsider(row);
    else if (relations.awaitsSplit(runs, row)) relations.undecided.add(row);
  }

  // Backlogs.

  #advance(task: TaskEntry, backlog: Backlog, workers: readonly Session[], isFull: boolean): void {
    const { runs, ownership } = this.#state;
    const { decisions } = this.#owner;
    const { open } = backlog;
    for (const run of open.keys()) if (this.#rowOf(run, task) === 0) open.delete(run);
    for (let run: number | undefined; open.size < openMax && (run = backlog.take()) !== undefined;) {
      const row = open.has(run) ? 0 : this.#rowOf(run, task);
      // Labels and keys take memory, so only the runs for which a worker has had room get them now.
      if (row !== 0 && isFull && !runs.hasPlace(row, Place.HELD)) backlog.hasSkipped = true;
      else if (row !== 0) open.set(run, this.inquiries.begin(row));
      if (++this.#visits < visitsMax) continue;
      decisions.leaveWork();
      break;
    }
    this.#visits += open.size + workers.length;
    const round = this.inquiries.round(task, workers);
    let isBehind = false;
    for (let [run, inquiry] of open) {
      const row = runs.find(run);
      if (inquiry.argumentsAt !== runs.argumentsAt(row)) open.set(run, (inquiry = this.inquiries.begin(row)));
      const isPending = decisions.isPending(row);
      if (isPending && inquiry.isWritten) continue;
      const result = round.resultFor(row, inquiry);
      // A deploy may mend the error before the run is due. `hold` then asks again.
      const isPostponed = Boolean(result?.error) && !runs.hasPlace(row, Place.HELD);
      // The order of these records decides the order of an ordered key, and which of two runs is the duplicate.
      if (result === undefined || isPending) isBehind ||= (task.bits & inOrderBits) !== 0;
      if (result === undefined || isPending || isBehind || decisions.room === 0) continue;
      const fields = isPostponed ? { isPostponed } : result;
      const message = { ...fields, epoch: ownership.epoch, run, hash: task.newest!, argumentsAt: inquiry.argumentsAt };
      decisions.addOnRun(row, taskd.RecordType.RUN_PREPARED, taskd.RunPrepared.encode(message).finish());
      inquiry.isWritten = true;
      if (task.bits & Bit.ordered) this.#written.push({ run, task, isUnattended: false });
      if (isPostponed) open.delete(run);
    }
  }

  /** Makes dead letters of the overdue runs, and goes on to the first other run that is unattended. */
  #endOverdue(task: TaskEntry, backlog: Backlog): void {
    const { runs, ownership } = this.#state;
    const { decisions } = this.#owner;
    for (let run = backlog.next; run !== undefined; backlog.take(), run = backlog.next) {
      if (++this.#visits >= visitsMax) {
        decisions.leaveWork();
        return;
      }
      const row = this.#rowOf(run, task);
      if (row === 0 || !awaitsOrderedKey(this.#state, row, task)) continue;
      if (!this.unattended.isOverdue(task, backlog.absence!, run) || decisions.isPending(row)) return;
      if (decisions.room === 0) return;
      const error = unattendedError(task);
      const message = { epoch: ownership.epoch, run, hash: task.newest!, argumentsAt: runs.argumentsAt(row), error };
      decisions.addOnRun(row, taskd.RecordType.RUN_PREPARED, taskd.RunPrepared.encode(message).finish());
      this.#written.push({ run, task, isUnattended: true });
    }
  }

  /** Returns 0 unless the run lacks settings of this task. Releases it if it lacks none. */
  #rowOf(run: number, task: TaskEntry): number {
    const { runs } = this.#state;
    const row = runs.find(run);
    if (row === 0 || runs.hasFlag(row, Flag.INVALID) || taskOf(this.#state, row) !== task) return 0;
    if (lackedBits(this.#state, row, task) !== 0) return row;
    this.#release(row);
    return 0;
  }
}
