/**
 * A worker's attach has a *declaration* for each of its tasks (proto/tasks.proto). offered-tasks.ts checks it, and
 * elections.ts chooses the *current* one. The owner stores that choice as a TaskDeclared, and replay keeps it here,
 * with the *ranks* of earlier hashes. A worker's claim is answered only when its new declarations are read back.
 *
 * A run gets the declared settings in three ways: for each attempt (attempt-settings.ts), once (fixed-settings.ts), or,
 * for limits, by looking them up (applied-limits.ts).
 */
import { declaredBits, inheritable } from '../../../../../model/setting-origins.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';
import type { Section } from '../../formats/section.js';
import { dropOldRanks, Ranks } from './ranks.js';

const none: ReadonlyMap<string, TaskEntry> = new Map();

export class TaskEntry extends Ranks<taskd.TaskDeclaration> {
  /** `declaredBits` of `current`, or 0. */
  bits = 0;
  /**
   * For each of `inheritable`: the offset, in this shard, at which a declaration without the setting has last replaced one
   * with it. Otherwise 0, or no entry.
   */
  removedAt: readonly number[] = [];
  /** True if `current` has returned, as in a rollback. No checkpoint has this, so replay must not read it. */
  wasCurrentBefore = false;
  /** See worker-signals.ts. */
  workerSignals: taskd.SignalNames.$Properties | undefined;

  /**
   * For a setting that `current` lacks: true if the run must drop the value that it has inherited. A client may be newer
   * than the workers, so its value holds unless a deploy has removed the setting since the run was created.
   */
  hasRemoved(bit: number, run: number): boolean {
    return run < (this.removedAt[31 - Math.clz32(bit)] ?? 0);
  }
}

/** The tasks that workers have declared. */
export class TaskTable implements Section<taskd.SavedTask.$Properties> {
  readonly partEntriesMax = 16;
  readonly #byApp = new Map<number, Map<string, TaskEntry>>();

  /** Grows with each change. Replay must not read it. */
  changes = 0;

  get isEmpty(): boolean {
    return this.#byApp.size === 0;
  }

  /** The entry may have no current declaration. */
  find(appId: number, name: string): TaskEntry | undefined {
    return this.#byApp.get(appId)?.get(name);
  }

  ofApp(appId: number): ReadonlyMap<string, TaskEntry> {
    return this.#byApp.get(appId) ?? none;
  }

  /** The app's current declarations. */
  declaredIn(appId: number): taskd.TaskDeclaration[] {
    return [...this.ofApp(appId).values()].flatMap(({ current }) => current ?? []);
  }

  appIds(): Iterable<number> {
    return this.#byApp.keys();
  }

  /** Applies a TaskDeclared. Returns undefined if it is void. */
  declared(message: taskd.TaskDeclared, offset: number, appendMs: number): TaskEntry | undefined {
    const { appId, name, hash, copyOf } = message;
    const declaration = (message.declaration ?? undefined) as taskd.TaskDeclaration | undefined;
    const task = this.#ensure(appId, name);
    if (copyOf != null && copyOf <= task.changedAt) return undefined;
    const bits = declaration === undefined ? 0 : declaredBits(declaration);
    const removed = declaration === undefined ? 0 : task.bits & ~bits;
    if (removed !== 0)
      task.removedAt = inheritable.map((_, i) => (removed & (1 << i) ? offset : (task.removedAt[i] ?? 0)));
    task.bits = bits;
    task.wasCurrentBefore = task.rankOf(hash) >= 0;
    task.change(declaration, hash, copyOf ?? offset, appendMs);
    if (declaration === undefined) dropOldRanks(this.#byApp.get(appId)!);
    this.changes++;
    return task;
  }

  /** Applies a TaskDeclared with `ofWorkers`. Returns false if it is void. */
  regrouped({ appId, name, ofWorkers }: taskd.TaskDeclared): boolean {
    const task = this.find(appId, name);
    if (task !== undefined) task.workerSignals = ofWorkers!.signals ?? undefined;
    return task !== undefined;
  }

  appDeleted(appId: number): void {
    if (this.#byApp.delete(appId)) this.changes++;
  }

  *saved(): Generator<taskd.SavedTask.$Properties> {
    for (const tasks of this.#byApp.values())
      for (const task of tasks.values())
        yield {
          ranks: task.saved(),
          current: task.current ?? null,
          removedAt: [...task.removedAt],
          workerSignals: task.workerSignals ?? null,
        };
  }

  restore({ ranks, current, removedAt, workerSignals }: taskd.SavedTask): void {
    const task = this.#ensure(ranks!.appId!, ranks!.name!);
    task.restore(ranks as taskd.SavedRanks, (current ?? undefined) as taskd.TaskDeclaration | undefined);
    task.bits = current == null ? 0 : declaredBits(current);
    task.removedAt = removedAt;
    task.workerSignals = workerSignals ?? undefined;
  }

  #ensure(appId: number, name: string): TaskEntry {
    let tasks = this.#byApp.get(appId);
    if (tasks === undefined) this.#byApp.set(appId, (tasks = new Map()));
    let task = tasks.get(name);
    if (task === undefined) tasks.set(name, (task = new TaskEntry(appId, name)));
    return task;
  }
}
