/**
 * The *keeper* of a task is the declaration whose fields no worker may drop. Each worker whose schemas differ from the
 * keeper's is sent these, and checks the values of its runs: see `KeptSchemas` in tasks.proto.
 *
 * The keeper is the current declaration. But an older declaration also becomes current while the only newer worker restarts.
 * So the newer one stays the keeper until no worker has had it for `absenceMs`, or a new declaration comes.
 */

import type { taskd } from '../../../../../net/wire/generated/messages.js';
import type { Tables } from '../../tables/shard-state.js';
import type { Offered } from '../../tables/tasks/ranks.js';
import type { TaskEntry } from '../../tables/tasks/task-table.js';
import type { Session } from '../sessions/session.js';
import type { Owner } from '../shared/owner.js';
import type { NamedTimers } from '../timers/timer-sets.js';
import { Follows } from '../timers/timers.js';
import type { Elections } from './elections.js';

type Keeper = Offered<taskd.TaskDeclaration>;
type OwnerParts = Pick<Owner, 'timers' | 'effects' | 'sessions' | 'monoMs'>;

export class Keepers {
  readonly #state: Tables<'tasks'>;
  readonly #owner: OwnerParts;
  readonly #elections: Elections<taskd.TaskDeclaration>;
  readonly #timers: NamedTimers<number, number>;
  readonly #byTask = new WeakMap<TaskEntry, Keeper>();
  /** The apps to look at in the next round. */
  readonly #changed = new Set<number>();
  readonly #joined = new Set<Session>();
  /** The hashes of the keepers whose schemas a session has, by task. */
  readonly #told = new WeakMap<Session, Map<string, string>>();

  constructor(state: Tables<'tasks'>, owner: OwnerParts, elections: Elections<taskd.TaskDeclaration>) {
    this.#state = state;
    this.#owner = owner;
    this.#elections = elections;
    this.#timers = owner.timers.named();
  }

  of(appId: number, name: string): Keeper | undefined {
    const task = this.#state.tasks.find(appId, name);
    return task && this.#byTask.get(task);
  }

  joined(session: Session): void {
    if (session.info.tasks === undefined) return;
    this.#joined.add(session);
    this.review(session.info.appId);
  }

  /** Call this when the app's workers or declarations have changed. */
  review(appId: number): void {
    this.#changed.add(appId);
  }

  /** Call this before leases are granted. */
  decide(): void {
    for (let appId: number | undefined; (appId = this.#timers.takeDue()) !== undefined;) this.review(appId);
    if (this.#changed.size + this.#joined.size === 0) return;
    for (const appId of this.#changed) {
      const names: string[] = [];
      for (const task of this.#state.tasks.ofApp(appId).values()) if (this.#choose(task)) names.push(task.name);
      if (names.length > 0) this.#tellAll(appId, names);
    }
    this.#changed.clear();
    for (const session of this.#joined) {
      // Its own declaration may be about to become the keeper. It gets no runs until then.
      if (this.#elections.isAwaitedBy(session)) continue;
      this.#joined.delete(session);
      this.#tell(session, session.info.tasks!.keys());
    }
  }

  /** Replay has dropped the app's tasks. */
  appDeleted(appId: number): void {
    this.#tellAll(appId);
  }

  /** Returns true if the task's keeper has changed. */
  #choose(task: TaskEntry): boolean {
    const { appId, name, current } = task;
    const former = this.#byTask.get(task);
    if (former?.hash === (current && task.newest)) return false;
    if (former !== undefined && current !== undefined && task.wasCurrentBefore) {
      const { timers, monoMs } = this.#owner;
      const leftMs = this.#elections.expectedUntilMs(appId, name, former.hash) - monoMs;
      if (leftMs > 0 && Number.isFinite(leftMs))
        this.#timers.bringForward(appId, appId, timers.now(Follows.ELAPSED) + leftMs);
      if (leftMs > 0) return false;
    }
    if (current === undefined) this.#byTask.delete(task);
    else this.#byTask.set(task, { hash: task.newest!, declaration: current });
    return true;
  }

  #tellAll(appId: number, names?: readonly string[]): void {
    for (const session of this.#owner.sessions.attached())
      if (session.info.appId === appId) this.#tell(session, names ?? session.info.tasks?.keys() ?? []);
  }

  #tell(session: Session, names: Iterable<string>): void {
    const { appId, sessionId, tasks } = session.info;
    for (const task of names) {
      const [own, keeper] = [tasks?.get(task), this.of(appId, task)];
      const hash = own !== undefined && keeper !== undefined && schemasDiffer(own, keeper) ? keeper.hash : '';
      const told = this.#told.get(session);
      if (hash === (told?.get(task) ?? '')) continue;
      this.#told.set(session, (told ?? new Map<string, string>()).set(task, hash));
      const { schema = '', signalSchemas = '' } = hash === '' ? {} : keeper!.declaration;
      this.#owner.effects.add({ kind: 'keptSchemas', sessionId, kept: { task, hash, schema, signalSchemas } });
    }
  }
}

function schemasDiffer({ hash, declaration: own }: Keeper, keeper: Keeper): boolean {
  const { schema, signalSchemas } = keeper.declaration;
  return hash !== keeper.hash && (own.schema !== schema || own.signalSchemas !== signalSchemas);
}
