/** Copies the current declarations of a split app from its home shard to this one, before this one leases its runs. */

import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { Tables } from '../../tables/shard-state.js';
import type { TaskTable } from '../../tables/tasks/task-table.js';
import type { Owner } from '../shared/owner.js';

/**
 * The tasks of an app's home shard, as far as this process has read its log. 'here' if that is the shard that asks.
 * 'unknown' while this process doesn't know the app, or loads that shard.
 */
export type HomeTasks = (appId: number) => Pick<TaskTable, 'ofApp' | 'changes'> | 'here' | 'unknown';

interface Copy {
  /** The home shard's table and its `changes` at the last comparison. */
  compared: readonly [home: object, changes: number] | undefined;
  /** The number of records that are not read back. */
  pending: number;
}

type State = Tables<'tasks' | 'ownership'>;

export class TaskCopies {
  readonly #state: State;
  readonly #owner: Pick<Owner, 'decisions'>;
  readonly #homeTasks: HomeTasks;
  /** The apps that have had a session, and may be at home in another shard. */
  readonly #byApp = new Map<number, Copy>();

  constructor(state: State, owner: Pick<Owner, 'decisions'>, homeTasks: HomeTasks) {
    this.#state = state;
    this.#owner = owner;
    this.#homeTasks = homeTasks;
  }

  /** Call this when a worker of the app attaches, and when replay has dropped the app's tasks. */
  review(appId: number): void {
    this.#byApp.set(appId, { compared: undefined, pending: this.#byApp.get(appId)?.pending ?? 0 });
  }

  /** Call this when a copy was read back. */
  settled(appId: number): void {
    const copy = this.#byApp.get(appId);
    if (copy?.pending) copy.pending--;
  }

  /** True if the app's runs must wait for copies. */
  isBehind(appId: number): boolean {
    return this.#byApp.size > 0 && (this.#byApp.get(appId)?.pending ?? 0) > 0;
  }

  decide(): void {
    for (const [appId, copy] of this.#byApp) {
      const home = this.#homeTasks(appId);
      if (home === 'here') this.#byApp.delete(appId);
      if (typeof home === 'string' || copy.pending > 0) continue;
      if (copy.compared?.[0] === home && copy.compared[1] === home.changes) continue;
      copy.compared = [home, home.changes];
      const [originals, copies] = [home.ofApp(appId), this.#state.tasks.ofApp(appId)];
      for (const [name, { current, newest, changedAt }] of originals) {
        if (changedAt <= (copies.get(name)?.changedAt ?? -1)) continue;
        this.#write(copy, { appId, name, declaration: current ?? null, hash: newest ?? '', copyOf: changedAt });
      }
    }
  }

  #write(copy: Copy, message: taskd.TaskDeclared.$Properties): void {
    copy.pending++;
    const value = taskd.TaskDeclared.encode({ ...message, epoch: this.#state.ownership.epoch }).finish();
    this.#owner.decisions.add(taskd.RecordType.TASK_DECLARED, value);
  }
}
