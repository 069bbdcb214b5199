import { SetMap } from '../../../../base/set-map.js';
import type { taskd } from '../../../../net/wire/generated/messages.js';
import type { Session } from '../dispatch/session.js';
import type { BatchDecider } from '../jobs/batch-decider.js';
import type { Owner } from '../owner.js';
import type { ShardState } from '../shard-state.js';
import { Elections } from './elections.js';
import { SetOffice } from './set-office.js';
import { type HomeTasks, TaskCopies } from './task-copies.js';
import { TaskOffice } from './task-office.js';
import { WorkerSignals } from './worker-signals.js';

/** The owner's part in what workers declare. It passes each event to the elections, and to the copies of split apps. */
export class Declarations {
  readonly sets: SetOffice;
  readonly #state: ShardState;
  readonly #tasks: Elections<taskd.TaskDeclaration>;
  readonly #copies: TaskCopies;
  readonly #signals: WorkerSignals;

  constructor(state: ShardState, owner: Owner, homeTasks: HomeTasks, batches: BatchDecider) {
    this.#state = state;
    const office = new TaskOffice(state, owner, homeTasks);
    this.#tasks = new Elections(owner, office);
    this.sets = new SetOffice(state, owner, batches, (appId) => office.decidesFor(appId));
    this.#copies = new TaskCopies(state, owner, homeTasks);
    this.#signals = new WorkerSignals(state, owner, this.#tasks);
  }

  activate(): void {
    this.sets.activate();
    this.#signals.activate();
    for (const appId of this.#state.tasks.appIds()) this.#tasks.review(appId);
  }

  joined(session: Session): void {
    const { appId } = session.info;
    this.#tasks.joined(session);
    this.sets.joined(session);
    // It may have an ordinary processor in the place of a task.
    if (this.#state.tasks.ofApp(appId).size > 0) this.#tasks.review(appId);
    this.#copies.review(appId);
    this.#signals.review(appId);
  }

  /** Call this when a worker drains, and when its session ends. */
  left(session: Session): void {
    this.#tasks.left(session);
    this.sets.left(session);
    this.#signals.review(session.info.appId);
  }

  /** True if the session's claim must wait, because a declaration of its worker is about to become current. */
  isAwaitedBy(session: Session): boolean {
    return this.#tasks.isAwaitedBy(session) || this.sets.isAwaitedBy(session);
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
    this.#copies.decide();
  }

  /** Call this when a TaskDeclared of this epoch is read back. */
  settled(message: taskd.TaskDeclared): void {
    const { appId, name, copyOf, ofWorkers } = message;
    this.#signals.settled(message);
    if (ofWorkers != null) return;
    if (copyOf == null) this.#tasks.settled(appId, name);
    else this.#copies.settled(appId);
  }

  appDeleted(appId: number): void {
    this.#tasks.forgotten(appId);
    this.sets.appDeleted(appId);
    this.#copies.review(appId);
  }
}
