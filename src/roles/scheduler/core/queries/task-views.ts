/** The current declarations of an app, and the workers that have them. */
import type { Sliced } from '../../../../base/sliced.js';
import type { taskd } from '../../../../net/wire/generated/messages.js';
import type { Session } from '../owner/sessions/session.js';
import type { TaskTable } from '../tables/tasks/task-table.js';

export interface TaskSnapshot {
  readonly declaration: taskd.TaskDeclaration;
  readonly hash: string;
  readonly sinceMs: number;
}

export interface TaskQuery {
  readonly appId: number;
  /** Empty: all tasks whose names sort after `after`. */
  readonly name: string;
  readonly after: string;
}

/** See `TaskView`. */
export interface TaskWorkers {
  workerCount: number;
  outdatedCount: number;
  readonly workers: { readonly workerId: string; readonly hash: string }[];
}

/** Sorted by name. The limit on an app's tasks bounds the cost. */
export function taskSnapshots(table: TaskTable, { appId, name, after }: TaskQuery): TaskSnapshot[] {
  const all = table.ofApp(appId);
  const names = name === '' ? [...all.keys()].filter((each) => each > after).sort() : [name];
  return names.flatMap((each) => {
    const task = all.get(each);
    return task?.current ? { declaration: task.current, hash: task.newest!, sinceMs: task.changedMs } : [];
  });
}

/** Counts the workers of each task, and lists up to `listedMax` of them. `sessions` must not change at a break. */
export function* workersOfTasks(
  sessions: readonly Session[],
  tasks: readonly TaskSnapshot[],
  listedMax: number,
): Sliced<TaskWorkers[]> {
  const found = tasks.map(({ declaration: { name }, hash }) => ({
    ...{ name, hash, workerCount: 0, outdatedCount: 0, lastSession: -1 },
    outdated: [] as TaskWorkers['workers'],
    current: [] as TaskWorkers['workers'],
  }));
  const byName = new Map(found.map((task) => [task.name, task]));
  for (const { info } of sessions) {
    for (const name of info.processors) {
      const task = byName.get(name);
      // A worker may list a processor twice.
      if (task === undefined || task.lastSession === info.sessionId) continue;
      task.lastSession = info.sessionId;
      const hash = info.tasks?.get(name)?.hash ?? '';
      task.workerCount++;
      if (hash !== task.hash) task.outdatedCount++;
      const list = hash === task.hash ? task.current : task.outdated;
      if (list.length < listedMax) list.push({ workerId: info.workerId, hash });
    }
    yield;
  }
  return found.map(({ workerCount, outdatedCount, outdated, current }) => {
    const workers = [...outdated.sort(byId), ...current.sort(byId)].slice(0, listedMax);
    return { workerCount, outdatedCount, workers };
  });
}

const byId = (a: { workerId: string }, b: { workerId: string }): number => (a.workerId < b.workerId ? -1 : 1);
