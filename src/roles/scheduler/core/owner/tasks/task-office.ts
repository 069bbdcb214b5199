import { dayMs } from '../../../../../base/typed-numbers.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { Tables } from '../../tables/shard-state.js';
import type { Offered } from '../../tables/tasks/ranks.js';
import type { TaskEntry } from '../../tables/tasks/task-table.js';
import { appTasksMax, storedPart } from '../sessions/offered-tasks.js';
import type { Session } from '../sessions/session.js';
import type { Owner } from '../shared/owner.js';
import type { Office } from './elections.js';
import type { HomeTasks } from './task-copies.js';

const { RunState } = taskd;
/** Workers that start only for a nightly job keep their tasks. */
export const unusedMs: number = 2 * dayMs;
const needingStates = [
  RunState.SCHEDULED,
  RunState.READY,
  RunState.RUNNING,
  RunState.CANCELLING,
  RunState.RETRY_WAIT,
  RunState.DEAD,
  RunState.TIMED_OUT,
];

type State = Tables<'tasks' | 'queues' | 'jobs' | 'ownership'>;

/** The elections of tasks. */
export class TaskOffice implements Office<taskd.TaskDeclaration> {
  readonly #state: State;
  readonly #owner: Pick<Owner, 'decisions' | 'sessions'>;
  readonly #homeTasks: HomeTasks;

  constructor(state: State, owner: Pick<Owner, 'decisions' | 'sessions'>, homeTasks: HomeTasks) {
    this.#state = state;
    this.#owner = owner;
    this.#homeTasks = homeTasks;
  }

  decidesFor(appId: number): boolean | undefined {
    const home = this.#homeTasks(appId);
    return home === 'unknown' ? undefined : home === 'here';
  }

  offersOf({ info }: Session): ReadonlyMap<string, Offered<taskd.TaskDeclaration>> | undefined {
    return info.tasks;
  }

  ranksOf(appId: number): ReadonlyMap<string, TaskEntry> {
    return this.#state.tasks.ofApp(appId);
  }

  elect(appId: number, name: string, offered: Offered<taskd.TaskDeclaration> | undefined): boolean {
    const stored = offered && { hash: offered.hash, declaration: storedPart(offered.declaration) };
    const message = { epoch: this.#state.ownership.epoch, appId, name, ...stored };
    this.#owner.decisions.add(taskd.RecordType.TASK_DECLARED, taskd.TaskDeclared.encode(message).finish());
    return true;
  }

  /** A name that is now an ordinary processor is no task any more. Others stay for a while, and while a run or job needs them. */
  abandoned(appId: number, vacantMsByName: ReadonlyMap<string, number>): string[] {
    const { tasks, queues, jobs } = this.#state;
    const served = new Set<string>();
    for (const { info, isDraining } of this.#owner.sessions.attached())
      if (info.appId === appId && !isDraining) for (const name of info.processors) served.add(name);
    const isCrowded = tasks.declaredIn(appId).length > appTasksMax / 2;
    let ofJobs: Set<string | undefined> | undefined;
    const isUsed = (name: string): boolean =>
      needingStates.some((state) => queues.tallies.of(appId).get(name)?.counts[state]) ||
      (ofJobs ??= new Set(jobs.ofApp(appId).map((job) => (job.isInForce ? job.put!.processor : undefined)))).has(name);
    return [...vacantMsByName].flatMap(([name, vacantMs]) =>
      served.has(name) || ((isCrowded || vacantMs >= unusedMs) && !isUsed(name)) ? name : [],
    );
  }
}
