import { SetMap } from '../../../../../base/set-map.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { ShardState } from '../../tables/shard-state.js';
import type { Offered } from '../../tables/tasks/ranks.js';
import type { BatchDecider } from '../jobs/batch-decider.js';
import type { Session, SessionInfo } from '../sessions/session.js';
import type { Owner } from '../shared/owner.js';
import { Elections } from './elections.js';
import { Keepers } from './kept-schemas.js';
import { SetOffice } from './set-office.js';
import { type HomeTasks, TaskCopies } from './task-copies.js';
import { TaskOffice } from './task-office.js';
import { TaskSchedules } from './task-schedules.js';
import { WorkerSignals } from './worker-signals.js';

type Tasks = NonNullable<SessionInfo['tasks']>;

/** The owner's part in what workers declare. It passes each event to the elections, to the schedules, and to the copies of split apps. */
export class Declarations {
  readonly sets: SetOffice;
  readonly schedules: TaskSchedules;
  readonly keepers: Keepers;
  readonly #state: ShardState;
  readonly #tasks: Elections<taskd.TaskDeclaration>;
  readonly #copies: TaskCopies;
  readonly #signals: WorkerSignals;
  /** The latest worker's list of tasks that begins with this one. */
  readonly #lists = new WeakMap<Offered<taskd.TaskDeclaration>, Tasks>();

  constructor(state: ShardState, owner: Owner, homeTasks: HomeTasks, batches: BatchDecider) {
    this.#state = state;
    const office = new TaskOffice(state, owner, homeTasks);
    this.#tasks = new Elections(owner, office);
    this.sets = new SetOffice(state, owner, batches, (appId) => office.decidesFor(appId));
    this.schedules = new TaskSchedules(state, owner, batches, this.sets.decidesFor);
    this.#copies = new TaskCopies(state, owner, homeTasks);
    this.#signals = new WorkerSignals(state, owner, this.#tasks);
    this.keepers = new Keepers(state, owner, this.#tasks);
  }

  activate(): void {
    this.sets.activate();
    this.schedules.activate();
    this.#signals.activate();
    for (const appId of this.#state.tasks.appIds()) this.#tasks.review(appId);
  }

  /** Throws if the worker must not start with its schedules. */
  check(info: SessionInfo): void {
    if (info.jobSet === undefined) this.schedules.check(info);
    else this.sets.check(info.appId, info.jobSet);
  }

  /** Replaces what the worker declares by the equal objects of other workers, so that a fleet keeps them once. */
  shared(info: SessionInfo): SessionInfo {
    const { appId, tasks, jobSet } = info;
    if (tasks === undefined && jobSet === undefined) return info;
    return {
      ...info,
      tasks: tasks && this.#sharedTasks(appId, tasks),
      jobSet: jobSet && this.sets.shared(appId, jobSet),
    };
  }

  #sharedTasks(appId: number, tasks: Tasks): Tasks {
    const offers = Array.from(tasks, ([name, own]) => {
      const shared = this.#tasks.shared(appId, name, own);
      const { job, argumentsDigest } = own.declaration;
      if (argumentsDigest.length === 0) return shared;
      // The hash ignores encrypted arguments, but this worker's may have a newer key.
      return { ...shared, declaration: new taskd.TaskDeclaration({ ...shared.declaration, job: job ?? null }) };
    });
    const known = this.#lists.get(offers[0]!);
    if (known?.size === offers.length && offers.every((each) => known.get(each.declaration.name) === each))
      return known;
    const list = new Map(offers.map((each) => [each.declaration.name, each]));
    this.#lists.set(offers[0]!, list);
    return list;
  }

  joined(session: Session): void {
    const { appId, tasks } = session.info;
    this.#tasks.joined(session);
    this.sets.joined(session);
    this.schedules.review(appId, tasks?.keys() ?? []);
    // It may have an ordinary processor in the place of a task.
    if (this.#state.tasks.ofApp(appId).size > 0) this.#tasks.review(appId);
    this.#copies.review(appId);
    this.#signals.review(appId);
    this.keepers.joined(session);
  }

  /** Call this when a worker drains, and when its session ends. */
  left(session: Session): void {
    this.#tasks.left(session);
    this.sets.left(session);
    this.#signals.review(session.info.appId);
    this.keepers.review(session.info.appId);
  }

  /** True if the session's claim must wait, because a declaration of its worker is about to become current. */
  isAwaitedBy(session: Session): boolean {
    return this.#tasks.isAwaitedBy(session) || this.sets.isAwaitedBy(session) || this.schedules.isAwaitedBy(session);
  }

  /** The highest declaration of the task that a connected worker has, with the arguments of its job. */
  offered(appId: number, name: string): taskd.TaskDeclaration | undefined {
    return this.#tasks.connected(appId, name).at(-1)?.declaration;
  }

  /** `Elections.expectedBack` for a task. */
  expectedBack(appId: number, name: string): string[] {
    return this.#tasks.expectedBack(appId, name);
  }

  /** By app: the names of the job sets and tasks that are `Elections.mixed`. */
  mixed(): SetMap<number, string> {
    const names = new SetMap<number, string>();
    for (const [appId, name] of [...this.sets.mixed(), ...this.#tasks.mixed()]) names.add(appId, name);
    return names;
  }

  /** See `TaskCopies.isBehind`. */
  isBehind(appId: number): boolean {
    return this.#copies.isBehind(appId);
  }

  decide(): void {
    this.#signals.decide();
    this.#tasks.decide();
    this.sets.decide();
    this.schedules.decide();
    this.#copies.decide();
    this.keepers.decide();
  }

  /** Call this when a TaskDeclared of this epoch is read back. */
  settled(message: taskd.TaskDeclared): void {
    const { appId, name, copyOf, ofWorkers } = message;
    this.#signals.settled(message);
    if (ofWorkers != null) return;
    this.keepers.review(appId);
    if (copyOf == null) this.#tasks.settled(appId, name);
    else this.#copies.settled(appId);
  }

  /** Call this when a JobsChanged that answers no client has taken effect. */
  applied(message: taskd.JobsChanged): void {
    if (message.ofTasks) return;
    this.sets.applied(message);
    this.schedules.review(message.appId, message.removals);
  }

  appDeleted(appId: number): void {
    this.#tasks.forgotten(appId);
    this.sets.appDeleted(appId);
    this.schedules.appDeleted(appId);
    this.keepers.appDeleted(appId);
    this.#copies.review(appId);
  }
}
