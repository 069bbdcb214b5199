/**
 * The elections of job sets, and what they do to the jobs. When a declaration becomes current, and when a worker starts with
 * the current one, one batch makes the app's jobs equal to it:
 *
 * - A declared job is created or changed, and keeps its pause. One that has no set keeps none, so that `jobs.sync` of the
 *   program's previous release still works. One of another set moves to this set, and so does one that `isDeclared`.
 * - A job that no connected worker of the set declares is retired: see `Job.isRetired`.
 * - A job that the connected workers of two sets declare belongs to the set that has changed last. When it leaves that set,
 *   it moves to the other.
 *
 * The *extra* jobs are those that only the other connected declarations of the set have. A batch of their own stores and
 * retires them whenever these declarations change, so that a bad one holds no release up.
 */

import { ErrorCode, notReady, TaskdError } from '../../../../../base/errors.js';
import { batchJobsMax } from '../../../../../model/job-set.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { Job } from '../../tables/jobs/job-table.js';
import type { Tables } from '../../tables/shard-state.js';
import type { Offered } from '../../tables/tasks/ranks.js';
import type { SetEntry } from '../../tables/tasks/set-table.js';
import type { Batch, BatchDecider } from '../jobs/batch-decider.js';
import { definitionOf, isStoredAs, type OfferedSet } from '../sessions/offered-set.js';
import type { Session } from '../sessions/session.js';
import type { Owner } from '../shared/owner.js';
import { Elections, type Office } from './elections.js';
import { unusedMs } from './task-office.js';

/** Maximum number of an app's sets that have a current declaration. */
export const appSetsMax = 100;

type State = Tables<'jobs' | 'jobSets'>;

export class SetOffice implements Office<taskd.JobSet> {
  readonly decidesFor: (appId: number) => boolean | undefined;
  readonly #state: State;
  readonly #owner: Owner;
  readonly #batches: BatchDecider;
  readonly #elections: Elections<taskd.JobSet>;
  /** By app and name: the declarations to apply. Undefined withdraws the current one. */
  readonly #due = new Map<number, Map<string, OfferedSet | undefined>>();
  /** By app and name: the sets whose extra jobs may be out of date. False while none may be retired. */
  readonly #regrouped = new Map<number, Map<string, boolean>>();
  /** The apps whose latest batch is one of extra jobs. */
  readonly #writesExtras = new Set<number>();

  constructor(state: State, owner: Owner, batches: BatchDecider, decidesFor: SetOffice['decidesFor']) {
    this.#state = state;
    this.#owner = owner;
    this.#batches = batches;
    this.decidesFor = decidesFor;
    this.#elections = new Elections(owner, this);
  }

  activate(): void {
    for (const appId of this.#state.jobSets.appIds()) this.#elections.review(appId);
  }

  /** Throws if a worker must not start with this set. One that only connects again may, because it has runs to finish. */
  check(appId: number, offered: OfferedSet): void {
    const decides = this.decidesFor(appId);
    const verdict = decides === undefined ? 'unknown' : decides && this.#judge(appId, offered);
    if (verdict === 'unknown') throw notReady('the scheduler is still reading the logs: try again', 100);
    if (verdict instanceof TaskdError) throw verdict;
  }

  /** See `Elections.shared`. Each worker stays the author of its own. */
  shared(appId: number, offered: OfferedSet): OfferedSet {
    return { ...offered, declaration: this.#elections.shared(appId, offered.declaration.name, offered).declaration };
  }

  joined(session: Session): void {
    const { appId, jobSet, isStarting } = session.info;
    this.#elections.joined(session);
    if (jobSet === undefined || !isStarting || this.decidesFor(appId) !== true) return;
    const { name } = jobSet.declaration;
    if (this.#isCurrent(appId, jobSet) && !this.#due.get(appId)?.has(name)) this.#makeDue(appId, name, jobSet);
  }

  left(session: Session): void {
    this.#elections.left(session);
  }

  isAwaitedBy(session: Session): boolean {
    const { appId, jobSet } = session.info;
    if (jobSet === undefined) return false;
    const isOpen = [this.#due, this.#regrouped].some((sets) => sets.get(appId)?.has(jobSet.declaration.name));
    return isOpen || this.#elections.isAwaitedBy(session);
  }

  /** True if workers have declared the set, and none of them is connected. */
  isVacant(appId: number, name: string): boolean {
    return this.ranksOf(appId).has(name) && this.#elections.connected(appId, name).length === 0;
  }

  mixed(): Iterable<[appId: number, name: string]> {
    return this.#elections.mixed();
  }

  decide(): void {
    this.#elections.decide();
    for (const [appId, due] of this.#due) {
      for (const [set, offered] of due) {
        if (this.#batches.isPending(appId)) break;
        this.#writesExtras.delete(appId);
        if (!this.#write(appId, set, offered)) this.#finish(appId, set);
      }
    }
    for (const [appId, sets] of this.#regrouped) {
      for (const [set, mayRetire] of sets) {
        if (this.#batches.isPending(appId) || this.#due.has(appId)) break;
        if (this.#writeExtras(appId, set, mayRetire)) this.#writesExtras.add(appId);
        else sets.delete(set);
      }
      if (sets.size === 0) this.#regrouped.delete(appId);
    }
  }

  /** Call this when a JobsChanged about a set has taken effect. */
  applied({ appId, set }: taskd.JobsChanged): void {
    if (!this.#writesExtras.delete(appId)) this.#finish(appId, set);
  }

  /** The workers that are connected don't bring the jobs of a deleted app back. */
  appDeleted(appId: number): void {
    for (const session of this.#sessionsOf(appId)) this.#elections.left(session);
    for (const set of this.#due.get(appId)?.keys() ?? []) this.#finish(appId, set);
    this.#elections.forgotten(appId);
  }

  offersOf({ info: { jobSet } }: Session): ReadonlyMap<string, OfferedSet> | undefined {
    return jobSet && new Map([[jobSet.declaration.name, jobSet]]);
  }

  ranksOf(appId: number): ReadonlyMap<string, SetEntry> {
    return this.#state.jobSets.ofApp(appId);
  }

  elect(appId: number, name: string, offered: Offered<taskd.JobSet> | undefined): boolean {
    const verdict = offered && this.#judge(appId, offered);
    if (!(verdict instanceof TaskdError)) this.#makeDue(appId, name, offered as OfferedSet | undefined);
    else this.#owner.effects.add({ kind: 'setRefused', appId, name, problem: verdict.message });
    return !(verdict instanceof TaskdError);
  }

  regrouped(appId: number, name: string, isComplete: boolean): void {
    this.#regrouped.set(appId, (this.#regrouped.get(appId) ?? new Map()).set(name, isComplete));
  }

  /** A set stays while it has a job, so that its next release can retire that job. */
  abandoned(appId: number, vacantMsByName: ReadonlyMap<string, number>): string[] {
    const isCrowded = this.#currentIn(appId).length > appSetsMax / 2;
    const isUnused = (name: string): boolean =>
      [...namesOf(this.ranksOf(appId).get(name)!.current)].every((each) => {
        const job = this.#inForce(appId, each);
        return job?.policy.set !== name && !isLoose(job);
      });
    return [...vacantMsByName].flatMap(([name, vacantMs]) =>
      (isCrowded || vacantMs >= unusedMs) && isUnused(name) ? name : [],
    );
  }

  #judge(appId: number, offered: Offered<taskd.JobSet>): ReturnType<BatchDecider['judge']> {
    const { name } = offered.declaration;
    if (this.ranksOf(appId).get(name)?.current !== undefined || this.#currentIn(appId).length < appSetsMax)
      return this.#batches.judge(this.#batchOf(appId, offered));
    const problem = `the job set "${name}" doesn't fit: an app can have ${appSetsMax} sets`;
    return new TaskdError(ErrorCode.QUOTA, `${problem}: give all releases of a program the same jobSet`);
  }

  /** Returns false if there is nothing to write. After a refusal, the elections try again. */
  #write(appId: number, set: string, offered: OfferedSet | undefined): boolean {
    if (offered === undefined) return this.#batches.write({ appId, puts: [], removals: [] }, { set }) === undefined;
    const { hash, declaration, author } = offered;
    const batch = this.#batchOf(appId, offered);
    if (batch.puts.length + batch.removals.length === 0 && this.#isCurrent(appId, offered)) return false;
    return this.#batches.write(batch, { set, hash, declaration, author }) === undefined;
  }

  /** Returns false if there is nothing to write. Without workers, all jobs stay. */
  #writeExtras(appId: number, set: string, mayRetire: boolean): boolean {
    const { current: declaration, newest: hash } = this.ranksOf(appId).get(set) ?? {};
    const connected = this.#elections.connected(appId, set) as OfferedSet[];
    if (declaration === undefined || connected.length === 0) return false;
    const current = { hash: hash!, declaration };
    const extras = [...this.#extrasOf(appId, current).values()].filter(
      ({ name }) => (this.#inForce(appId, name!)?.policy.set ?? set) === set,
    );
    const batch = this.#batchOf(appId, current, extras, mayRetire);
    if (batch.puts.length + batch.removals.length === 0) return false;
    const { author } =
      connected.findLast((each) => namesOf(each.declaration).has(batch.puts[0]?.name ?? '')) ?? connected.at(-1)!;
    const refusal = this.#batches.write(batch, { set, ...current, author });
    if (refusal !== undefined)
      this.#owner.effects.add({ kind: 'setRefused', appId, name: set, problem: refusal.message });
    return refusal === undefined;
  }

  /** By name, as the highest declaration has them. One that was never accepted has none. */
  #extrasOf(appId: number, { declaration }: Offered<taskd.JobSet>): Map<string, taskd.JobPut.$Properties> {
    const ranks = this.ranksOf(appId).get(declaration.name);
    const others = this.#elections
      .connected(appId, declaration.name)
      .filter(({ hash }) => (ranks?.rankOf(hash) ?? -1) >= 0);
    const extras = new Map(others.flatMap((each) => each.declaration.jobs.map((put) => [put.name!, put] as const)));
    for (const name of namesOf(declaration)) extras.delete(name);
    return extras;
  }

  /** Stores `declared`. With `mayRetire`, it also retires the jobs that are neither in `offered` nor extra. */
  #batchOf(
    appId: number,
    offered: Offered<taskd.JobSet>,
    declared = offered.declaration.jobs,
    mayRetire = true,
  ): Batch {
    const set = offered.declaration.name;
    const isCurrent = this.#isCurrent(appId, offered);
    const rivals = this.#rivals(appId, set);
    const puts: taskd.JobPut[] = [];
    const removals: taskd.JobVersion[] = [];
    const store = (put: taskd.JobPut.$Properties, into: string): void => {
      const job = this.#state.jobs.find(appId, put.name!);
      const next = definitionOf(put, isLoose(job) ? '' : into);
      if (job?.isInForce && isStoredAs(job, next)) return;
      puts.push(Object.assign(next, { paused: job?.paused ?? false }));
    };
    for (const put of declared) {
      // A restart takes no job from another set.
      if (!(isCurrent && rivals.has(put.name!) && this.#inForce(appId, put.name!))) store(put, set);
    }
    const names = namesOf(offered.declaration);
    const extras = this.#extrasOf(appId, offered);
    const earlier = namesOf(this.ranksOf(appId).get(set)?.current);
    for (const job of mayRetire ? this.#state.jobs.ofApp(appId) : []) {
      const { name, version, policy } = job;
      const isMember = policy.set === set || (isLoose(job) && earlier.has(name));
      if (!job.isInForce || !isMember || names.has(name) || removals.length === batchJobsMax) continue;
      const rival = rivals.get(name);
      const extra = extras.get(name);
      if (extra !== undefined) {
        // Once this declaration is current, only its field would tell that the job belongs to the set.
        if (policy.set === '') puts.push(Object.assign(definitionOf(extra, set), { paused: job.paused }));
      } else if (rival === undefined) removals.push(new taskd.JobVersion({ name, version }));
      else store(rival.put, rival.set);
    }
    return { appId, puts, removals };
  }

  /** By the job's name: the other set with connected workers that declares it, and has changed last. */
  #rivals(appId: number, set: string): Map<string, { set: string; put: taskd.JobPut.$Properties }> {
    const rivals = new Map<string, { set: string; put: taskd.JobPut.$Properties }>();
    const others = this.#currentIn(appId).filter(({ name }) => name !== set);
    if (others.length === 0) return rivals;
    const served = new Set(this.#sessionsOf(appId).map(({ info }) => info.jobSet?.declaration.name));
    for (const entry of others.filter(({ name }) => served.has(name)).sort((a, b) => a.changedAt - b.changedAt))
      for (const put of entry.current!.jobs) rivals.set(put.name!, { set: entry.name, put });
    return rivals;
  }

  #isCurrent(appId: number, { hash, declaration }: Offered<taskd.JobSet>): boolean {
    const entry = this.ranksOf(appId).get(declaration.name);
    return entry?.current !== undefined && entry.newest === hash;
  }

  #currentIn(appId: number): SetEntry[] {
    return [...this.ranksOf(appId).values()].filter(({ current }) => current !== undefined);
  }

  #inForce(appId: number, name: string): Job | undefined {
    const job = this.#state.jobs.find(appId, name);
    return job?.isInForce ? job : undefined;
  }

  #sessionsOf(appId: number): Session[] {
    return [...this.#owner.sessions.attached()].filter(({ info, isDraining }) => info.appId === appId && !isDraining);
  }

  #makeDue(appId: number, set: string, offered: OfferedSet | undefined): void {
    this.#due.set(appId, (this.#due.get(appId) ?? new Map()).set(set, offered));
  }

  #finish(appId: number, set: string): void {
    const due = this.#due.get(appId);
    if (due?.delete(set) && due.size === 0) this.#due.delete(appId);
    this.#elections.settled(appId, set);
    this.#owner.decisions.leaveWork();
  }
}

const namesOf = (set: taskd.JobSet | undefined): Set<string> => new Set(set?.jobs.map(({ name }) => name!));

/** True for a job that a client has stored without a set. */
const isLoose = (job: Job | undefined): boolean => job?.put !== undefined && job.policy.set === '' && !job.isDeclared;
