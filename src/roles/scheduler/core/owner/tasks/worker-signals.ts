import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { Tables } from '../../tables/shard-state.js';
import { absenceMs } from '../../tables/tasks/ranks.js';
import type { TaskEntry } from '../../tables/tasks/task-table.js';
import type { Owner } from '../shared/owner.js';
import type { NamedTimers } from '../timers/timer-sets.js';
import { Follows } from '../timers/timers.js';
import type { Elections } from './elections.js';

type Names = taskd.SignalNames.$Properties;
type State = Tables<'tasks' | 'ownership' | 'rules'>;
type OwnerParts = Pick<Owner, 'timers' | 'decisions' | 'monoMs' | 'activeSinceMs'>;

export class WorkerSignals {
  readonly #state: State;
  readonly #owner: OwnerParts;
  readonly #elections: Elections<taskd.TaskDeclaration>;
  readonly #timers: NamedTimers<number, number>;
  /** The apps to look at in the next round. */
  readonly #changed = new Set<number>();
  /** The tasks whose record is not read back. */
  readonly #pending = new WeakSet<TaskEntry>();
  /** What an earlier owner has stored. It counts for `absenceMs`, in which its workers may connect again. */
  readonly #inherited = new WeakMap<TaskEntry, Names>();

  constructor(state: State, owner: OwnerParts, elections: Elections<taskd.TaskDeclaration>) {
    this.#state = state;
    this.#owner = owner;
    this.#elections = elections;
    this.#timers = owner.timers.named();
  }

  activate(): void {
    const { tasks } = this.#state;
    for (const appId of tasks.appIds()) {
      for (const task of tasks.ofApp(appId).values()) {
        if (task.workerSignals === undefined) continue;
        this.#inherited.set(task, task.workerSignals);
        this.review(appId);
      }
    }
  }

  /** Call this when the app's workers have changed. */
  review(appId: number): void {
    if (this.#state.tasks.ofApp(appId).size > 0) this.#changed.add(appId);
  }

  /** Call this when any TaskDeclared of this epoch is read back. */
  settled({ appId, name, ofWorkers }: taskd.TaskDeclared): void {
    const task = this.#state.tasks.find(appId, name);
    if (ofWorkers != null && task !== undefined) this.#pending.delete(task);
    this.#changed.add(appId);
  }

  /** Call this before the elections, so that the names of the former declaration are never refused in between. */
  decide(): void {
    for (let appId: number | undefined; (appId = this.#timers.takeDue()) !== undefined;) this.review(appId);
    for (const appId of this.#changed) {
      for (const task of this.#state.tasks.ofApp(appId).values()) {
        if (this.#owner.decisions.room === 0) return;
        if (!this.#pending.has(task)) this.#store(task, together(this.#listsOf(task)));
      }
      this.#changed.delete(appId);
    }
  }

  #listsOf(task: TaskEntry): (Names | null | undefined)[] {
    const { appId, name, current } = task;
    if (current === undefined) return [];
    const lists = [current, ...this.#elections.connected(appId, name).map(({ declaration }) => declaration)].map(
      ({ signals }) => signals,
    );
    const { timers, monoMs, activeSinceMs } = this.#owner;
    const leftMs = activeSinceMs + absenceMs - monoMs;
    if (leftMs <= 0 || !this.#inherited.has(task)) return lists;
    this.#timers.bringForward(appId, appId, timers.now(Follows.ELAPSED) + leftMs);
    return [...lists, this.#inherited.get(task)];
  }

  #store(task: TaskEntry, signals: Names | undefined): void {
    if (isSame(signals, task.workerSignals)) return;
    this.#pending.add(task);
    const { appId, name } = task;
    const message = { epoch: this.#state.ownership.epoch, appId, name, ofWorkers: { signals: signals ?? null } };
    this.#owner.decisions.add(taskd.RecordType.TASK_DECLARED, taskd.TaskDeclared.encode(message).finish());
  }
}

/** Undefined if the lists don't differ. */
function together(lists: readonly (Names | null | undefined)[]): Names | undefined {
  if (lists.every((list) => isSame(list, lists[0]))) return undefined;
  if (lists.some((list) => list == null || list.isAny)) return { names: [], isAny: true };
  return { names: [...new Set(lists.flatMap((list) => list!.names!))].sort(), isAny: false };
}

function isSame(a: Names | null | undefined, b: Names | null | undefined): boolean {
  if (a == null || b == null) return a == null && b == null;
  return (
    a.isAny === b.isAny && a.names!.length === b.names!.length && a.names!.every((name, i) => name === b.names![i])
  );
}
