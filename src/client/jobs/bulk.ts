import { doubledMs } from '../../base/doubling.js';
import { ErrorCode, invalid, isTaskdError, TaskdError } from '../../base/errors.js';
import { inParallel } from '../../base/in-parallel.js';
import { matchesPattern } from '../../base/name-pattern.js';
import { checkBoolean, checkFunction, checkInteger, instantMs } from '../../base/option-values.js';
import { checkOptions, copyOptions, type OptionNames, shown } from '../../base/options.js';
import { needing } from '../../link/needed-right.js';
import { erasedRunsMax } from '../../model/erasure.js';
import type { BulkProgress } from '../../model/generated/answers/outcomes.js';
import { checkName } from '../../model/job-definition.js';
import { byName } from '../../model/labels.js';
import { checkedText } from '../../model/policy.js';
import { deadStates, type Run, type RunState, runStates, stateNumber } from '../../model/run.js';
import { selectsByWait } from '../../model/run-filter.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import type { Clock } from '../../runtime/clock.js';
import { type Paging, pageSize } from '../../runtime/paging.js';
import { elapse } from '../../runtime/waiting.js';
import type { DeadLetters } from './dead-letters.js';
import { isUnfinished, type Target, targetOf } from './erased-tree.js';
import { checkComplete } from './incomplete-error.js';
import type { Jobs } from './jobs.js';
import type { PhasedAction, PhasedRun } from './phased-change.js';
import { conditionNames, type RunConditions, runFilterOf } from './run-conditions.js';
import type { ErasureOutcome, RunEraser } from './run-eraser.js';
import type { Runs } from './runs.js';

export type { BulkProgress };

/** Maximum number of concurrent changes. */
const parallelMax = 200;
const combinationsMax = 1_000;
/** A run that has changed this often just before its action is left for later. */
const triesMax = 10;
/** How long `apply` waits for busy runs, after it has changed the others. */
const busyMsMax = 5_000;
const pollMsMin = 20;
const pollMsMax = 250;

export const jobActions = ['pause', 'resume', 'remove'] as const;
export const runActions = ['cancel', 'replay', 'purge', 'erase', 'retry', 'catchUp'] as const;
/** What `bulk.jobs` can do to the selected jobs. */
export type JobAction = (typeof jobActions)[number];
/** What `bulk.runs` can do to the selected runs. 'replay' and 'purge' apply to dead letters. 'retry' ends the wait for a retry, and 'catchUp' that for fitting code. */
export type RunAction = (typeof runActions)[number];

/** The verb of the right that an action needs. @internal */
export const verbFor = (action: RunAction): 'manage' | 'submit' =>
  action === 'purge' || action === 'erase' ? 'manage' : 'submit';

/** What is left of an earlier selection, which a new one must not exceed. @internal */
export interface Counted {
  readonly ids: readonly string[];
  /** See `Gaps`. */
  readonly missedTasks: readonly string[];
}

/** Selects jobs for `bulk.jobs`. A job must meet all conditions that are given. */
export interface JobSelector {
  /** A pattern for the job's name, in which `*` matches any text. */
  readonly name?: string;
  /** Only jobs that run this processor. */
  readonly processor?: string;
  /** Only jobs that `jobs.search` finds with this text. */
  readonly text?: string;
  /** Only jobs that `jobs.search` finds with `failing`. */
  readonly failing?: true;
  /** @internal */
  readonly counted?: Counted;
}

/** Selects runs for `bulk.runs`, as they would be found by a search. `app` may only repeat the app of the call. */
export interface RunSelector extends RunConditions {
  /** @internal */
  readonly counted?: Counted;
  /** Only runs that died before this time. @internal */
  readonly diedUntilMs?: number;
}

/** The options with which `Selection.apply` can be slowed down, followed and stopped. */
export interface ApplyOptions {
  /** `apply` makes its changes in steps of up to 200, or 1,000 for an erasure, and calls this after each step. */
  readonly onProgress?: (progress: BulkProgress) => unknown;
  /** Maximum number of changes per second. Default: no limit. */
  readonly perSecond?: number;
  /** If this signal is aborted, `apply` finishes the changes in progress, starts no more, and resolves. */
  readonly signal?: { readonly aborted: boolean };
  /** For an erasure: as in `runs.erase`. */
  readonly force?: boolean | undefined;
  /** For an erasure: as in `runs.erase`. */
  readonly withUndoIncomplete?: boolean | undefined;
  /** Gets the ids that are done or skipped, after each step. @internal */
  readonly onSettled?: (ids: readonly string[]) => void;
  /** For replays: as in `runs.submit`. */
  readonly traceparent?: string | undefined;
}

/** The jobs or runs that matched a filter. Nothing is changed until `apply` is called. */
export interface Selection {
  /** For jobs: their names, sorted. For runs: their ids, oldest run first. */
  readonly ids: readonly string[];
  /**
   * For a selection by labels or key: the tasks that may have runs for which no worker has computed these. Such runs are
   * not selected, and `apply` rejects if a worker can still compute them. Absent if there are no such tasks.
   */
  readonly unpreparedTasks?: readonly string[];
  /** See `Gaps`. @internal */
  readonly missedTasks?: readonly string[];
  /** True if `apply` changes something, or rejects, even without `ids`. @internal */
  readonly actsWithoutIds?: boolean;
  /**
   * Applies the action to the selected jobs or runs, and resolves with the counts. One that is gone, or whose state no
   * longer meets the conditions or allows the action, is skipped.
   *
   * If runs remain, or may have been missed, it does the rest, and rejects with an `IncompleteError`, which has the counts.
   * Any other error rejects the call at once; the changes made until then remain.
   */
  apply(options?: ApplyOptions): Promise<BulkProgress>;
}

/** The jobs or runs of a step that are not counted here, nor `spared`, were changed. */
interface StepOutcome extends Partial<ErasureOutcome> {
  /** One for each that has failed. */
  readonly errors?: readonly unknown[];
  /** How many no longer meet the conditions. */
  readonly outdated?: number;
  /** See `Gaps`. */
  readonly busy?: readonly string[];
}

/** How an action is applied. */
interface Plan {
  readonly ids: readonly string[];
  readonly stepMax: number;
  /** Changes some of `ids`, which come in their order. */
  change(ids: readonly string[], options: ApplyOptions): Promise<StepOutcome>;
  /** Is called after the last step. Returns further fields of the result. */
  finish?(isStopped: boolean): Promise<Partial<BulkProgress>>;
  readonly isErasure?: true;
  readonly unpreparedTasks?: readonly string[];
  readonly missedTasks?: readonly string[];
}

interface Selected {
  readonly target: Target;
  readonly createdMs: number;
  readonly isPart: boolean;
}

/** Finds the selected runs that still meet the conditions on their state, by their ids. */
type Recheck = (selected: readonly Selected[]) => Promise<Map<string, PhasedRun>>;

/** How to change only the runs that still meet the conditions on their state. */
interface Guard {
  readonly recheck: Recheck;
  readonly action: PhasedAction;
  /** Of the runs that the action has not reached, returns the ids of those that it may reach a moment later. */
  busyAmong(missed: readonly Selected[]): Promise<string[]>;
}

type Filter = taskd.RunFilter.$Properties;
type RunSource = Pick<Runs, 'matching' | 'unprepared' | 'otherAppsWith' | 'cancelIn' | 'erasing' | 'changeInPhase'>;

const jobSelectorNames: OptionNames<JobSelector> = {
  name: true,
  processor: true,
  text: true,
  failing: true,
  counted: true,
};
const runSelectorNames: OptionNames<RunSelector> = { ...conditionNames, counted: true, diedUntilMs: true };
const applyNames: OptionNames<ApplyOptions> = {
  force: true,
  onProgress: true,
  onSettled: true,
  perSecond: true,
  signal: true,
  traceparent: true,
  withUndoIncomplete: true,
};
const cancellable: readonly RunState[] = ['SCHEDULED', 'READY', 'RUNNING', 'RETRY_WAIT'];
const delayed: readonly RunState[] = ['SCHEDULED', 'RETRY_WAIT'];
const statesFor: Readonly<Record<RunAction, readonly RunState[]>> = {
  cancel: cancellable,
  replay: deadStates,
  purge: deadStates,
  erase: runStates,
  retry: ['RETRY_WAIT', 'SCHEDULED', 'CANCELLING'],
  catchUp: ['SCHEDULED'],
};

/** Applies one action to all jobs or runs of an app that match a filter. */
export class Bulk {
  readonly #clock: Clock;
  readonly #paging: Paging;
  readonly #jobs: Pick<Jobs, JobAction | 'search'>;
  readonly #runs: RunSource;
  readonly #dead: Pick<DeadLetters, 'replay' | 'purge'>;

  /** @internal */
  constructor(
    network: Paging & { readonly clock: Clock },
    jobs: Pick<Jobs, JobAction | 'search'>,
    runs: RunSource,
    dead: Pick<DeadLetters, 'replay' | 'purge'>,
  ) {
    this.#clock = network.clock;
    this.#paging = network;
    this.#jobs = jobs;
    this.#runs = runs;
    this.#dead = dead;
  }

  /** Selects jobs for an action. `pause` selects only jobs that are not paused, and `resume` only paused jobs. `remove` skips a job that has changed since. */
  async jobs(app: string, action: JobAction, filter: JobSelector = {}): Promise<Selection> {
    checkAction(action, jobActions);
    checkFilter(filter, jobSelectorNames);
    const { name = '*', counted, ...search } = copyOptions(filter);
    // A search takes these values for "any".
    if (search.text?.trim?.() === '') throw invalid('text is empty: give a value, or omit it to match all');
    if ((search.failing as unknown) === false) throw invalid('failing is false: give true, or omit it to match all');
    // A search without an app covers all apps.
    checkName(app, 'the app');
    const jobs = (await needing('manage', this.#jobs.search({ ...search, app }))).filter(
      (job) => matchesPattern(job.name, name) && (action === 'remove' || job.paused === (action === 'resume')),
    );
    const versions = new Map(jobs.map((job) => [job.name, job.version]));
    return this.#selection(
      oneByOne([...versions.keys()].filter(isAmong(counted)), (each) =>
        action === 'remove'
          ? this.#jobs.remove(app, each, { expectedVersion: versions.get(each) })
          : this.#jobs[action](app, each),
      ),
    );
  }

  /**
   * Selects runs for an action. `cancel` selects only unfinished runs, and `replay` and `purge` only dead letters.
   * `retry` does what `runs.retryNow` does, to the runs that wait for a retry: of an attempt, a step or an undo.
   * `catchUp` does what `runs.catchUp` does, to the runs that wait for code that fits them.
   *
   * `erase` selects runs in any state, also in the history, and needs at least one condition. It erases them as
   * `runs.erase` does, so it also reaches their children and parts, which `ids` lists only if they match. If it
   * selects only by `labels` or `job`, it also erases the removed jobs that match from the audit trail. If some runs
   * still undo their steps, or have `isUndoIncomplete`, `apply` erases the others, and rejects. If it fails, select and apply again.
   * With `failure`, it selects only the group's dead letters, unless `states` names others.
   * With `labels`, the result of `apply` names the other apps that still have runs with them.
   */
  async runs(app: string, action: RunAction, selector: RunSelector = {}): Promise<Selection> {
    checkAction(action, runActions);
    checkFilter(selector, runSelectorNames);
    const given = copyOptions(selector);
    const { failure } = given;
    const allowed = allowedStates(action, failure !== undefined, 'states' in given);
    const { states = allowed, counted, diedUntilMs = Number.POSITIVE_INFINITY, withErased, ...conditions } = given;
    checkBoolean(withErased, 'withErased');
    if ((given.app ?? app) !== app) {
      throw invalid(`the filter is for the app ${shown(given.app)}, but the action for ${shown(app)}: give one app`);
    }
    if (!Array.isArray(states) || states.length === 0 || states.some((state) => !allowed.includes(state))) {
      throw invalid(
        `${action} applies to runs in the states ${allowed.join(', ')}: give an array with one or more of these states`,
      );
    }
    const filter = runFilterOf({ ...conditions, app, states });
    if (action === 'erase') checkErasable(selector);
    const isForDead = allowed === deadStates;
    const onlyDeadLetters = isForDead || filter.onlyDeadLetters === true;
    const query = { ...filter, onlyDeadLetters, ...(action === 'retry' && { onlyRetrying: true }) };
    // A run whose time has come since the selection still waits, so it still qualifies.
    const qualifying = states.some((state) => delayed.includes(state)) ? [...states, 'READY' as const] : states;
    const isHurry = action === 'retry' || action === 'catchUp';
    const dependsOnState =
      allowed.some((state) => !qualifying.includes(state)) || filter.failure || filter.worker || selectsByWait(filter);
    const guard = !isForDead && (isHurry || dependsOnState) ? this.#guard(action, query, qualifying) : undefined;

    const found = new Map<string, Selected>();
    const unprepared = new Set<string>();
    const isCounted = isAmong(counted);
    const collect = async (pages: AsyncIterable<readonly Run[]>): Promise<void> => {
      for await (const page of pages) {
        for (const run of page) {
          if (!appliesTo(action, run) || run.endedMs >= diedUntilMs || !isCounted(run.id)) continue;
          found.set(run.id, { target: targetOf(run), createdMs: run.createdMs, isPart: run.part !== undefined });
        }
      }
    };
    const select = async (): Promise<readonly string[]> => {
      const waiting = counted === undefined ? await this.#runs.unprepared(query) : [];
      await collect(this.#runs.matching(action === 'erase' ? { ...query, isForErasure: true } : query, unprepared));
      // A counted run may be in another state for a moment. The guard decides when its turn comes.
      if (guard !== undefined && !isHurry && found.size < (counted?.ids.length ?? 0))
        await collect(this.#runs.matching(lasting(query, cancellable)));
      return counted?.missedTasks ?? [...new Set([...waiting].flatMap(([id, task]) => (found.has(id) ? [] : task)))];
    };
    const missedTasks = (await needing(verbFor(action), select())).toSorted();
    const notes = { missedTasks, unpreparedTasks: [...new Set([...unprepared, ...missedTasks])].sort() };
    const selectedOf = (ids: readonly string[]): Selected[] => ids.map((id) => found.get(id)!);
    // Skip parts whose parent is selected, because cancelling or replaying a parent includes its parts.
    const ids = [...found.values()]
      .filter(
        ({ target, isPart }) => (action !== 'cancel' && action !== 'replay') || !isPart || !found.has(target.parent!),
      )
      .reverse()
      .sort((a, b) => a.createdMs - b.createdMs)
      .map(({ target }) => target.id);

    if (action === 'erase') {
      const labelLists = selectsJobs(given) ? labelListsOf(filter) : [];
      const selection = this.#selection({
        ...{ ids, stepMax: erasedRunsMax, isErasure: true, ...notes },
        change: (some, options) => this.#erase(selectedOf(some), filter, guard, options),
        finish: async (isStopped) => {
          for (const labels of isStopped ? [] : labelLists)
            await this.#runs.erasing((eraser) => eraser.eraseRemovedJobs(app, { name: filter.job ?? '', labels }));
          // Search after the erasure, because that has erased the descendants in other apps.
          const otherApps = given.labels ? await this.#runs.otherAppsWith(filter) : [];
          return otherApps.length === 0 ? {} : { otherApps };
        },
      });
      return labelLists.length === 0 ? selection : { ...selection, actsWithoutIds: true };
    }
    if (guard === undefined)
      return this.#selection({ ...oneByOne(ids, (id, options) => this.#change(action, id, options)), ...notes });
    const change: Plan['change'] = async (some) => {
      const { reached, errors } = await this.#changeGuarded(selectedOf(some), guard);
      const busy = await guard.busyAmong(selectedOf(some.filter((id) => !reached.has(id) && !errors.has(id))));
      return { errors: [...errors.values()], busy, outdated: some.length - reached.size - errors.size - busy.length };
    };
    return this.#selection({ ids, stepMax: parallelMax, change, ...notes });
  }

  async #change(action: RunAction, id: string, { traceparent }: ApplyOptions): Promise<unknown> {
    if (action === 'replay') return this.#dead.replay(id, { traceparent });
    if (action === 'purge') return this.#dead.purge(id);
    const { state } = await this.#runs.cancelIn(id, cancellable);
    if (state === 'CANCELLED' || isUnfinished({ state })) return undefined;
    throw new TaskdError(ErrorCode.CONFLICT, `run ${id} has ended as ${state} before its cancel`);
  }

  #guard(action: RunAction, query: Filter, qualifying: readonly RunState[]): Guard {
    const search = async (filter: Filter, selected: readonly Selected[]): Promise<Map<string, PhasedRun>> => {
      const ids = new Set(selected.map(({ target }) => target.id));
      const found = new Map<string, PhasedRun>();
      if (ids.size === 0) return found;
      for await (const page of this.#runs.matching({ ...filter, ...periodOf(selected) })) {
        for (const run of page) if (ids.has(run.id) && appliesTo(action, run)) found.set(run.id, run);
      }
      return found;
    };
    const recheck: Recheck = (selected) =>
      search({ ...query, states: qualifying.map(stateNumber), withPhases: true }, selected);
    // A run that executes has got what these actions would give it.
    if (action === 'retry' || action === 'catchUp')
      return { recheck, action: action === 'retry' ? action : 'catch-up', busyAmong: async () => [] };
    const busyAmong: Guard['busyAmong'] = async (missed) => {
      const atWork = async (): Promise<Run[]> =>
        [...(await search(lasting(query, ['READY', 'RUNNING']), missed)).values()].filter((run) =>
          mayReturn(run, query, qualifying),
        );
      // Look twice, because a run can end one attempt and begin the next between two searches.
      const runs = [...(await atWork()), ...(await recheck(missed)).values(), ...(await atWork())];
      const busy = new Set(runs.filter(isUnfinished).map(({ id }) => id));
      return missed.map(({ target }) => target.id).filter((id) => busy.has(id));
    };
    return { recheck, action: qualifying.includes('RUNNING') ? 'cancel' : 'cancel unstarted', busyAmong };
  }

  /** `reached` has the runs that were changed, and those that have ended and still match. */
  async #changeGuarded(selected: readonly Selected[], { recheck, action }: Guard) {
    const reached = new Set<string>();
    const errors = new Map<string, unknown>();
    let refused = new Map<string, PhasedRun>();
    for (let tries = 0; selected.length > 0 && tries < triesMax; tries++) {
      // A run that has refused the action may have gone on to another phase that qualifies.
      const runs = [...(await recheck(selected)).values()].filter((run) => !isSamePhase(run, refused.get(run.id)));
      refused = new Map();
      await inParallel(runs, parallelMax, async (run) => {
        try {
          if (isUnfinished(run)) await this.#runs.changeInPhase(action, run);
          reached.add(run.id);
        } catch (error) {
          if (isTaskdError(error, ErrorCode.CONFLICT)) refused.set(run.id, run);
          else errors.set(run.id, error);
        }
      });
      selected = selected.filter(({ target }) => refused.has(target.id));
    }
    return { reached, errors };
  }

  async #erase(
    selected: readonly Selected[],
    filter: Filter,
    guard: Guard | undefined,
    { force, withUndoIncomplete }: ApplyOptions,
  ): Promise<StepOutcome> {
    let step = selected;
    let busy: string[] = [];
    const unfinished = guard ? step.filter(({ target }) => isUnfinished(target)) : [];
    // An erasure takes many records. A cancel in the run's phase comes first, so that the run can't move on meanwhile.
    const claim = async (roots: readonly Target[]): Promise<void> => {
      const rootIds = new Set(roots.map(({ id }) => id));
      const isRoot = ({ target }: Selected): boolean => rootIds.has(target.id);
      const matching = await guard!.recheck(unfinished.filter((each) => !isRoot(each)));
      const { reached, errors } = await this.#changeGuarded(unfinished.filter(isRoot), guard!);
      const isClaimed = ({ target }: Selected): boolean =>
        !isUnfinished(target) || matching.has(target.id) || reached.has(target.id);
      step = selected.filter(isClaimed);
      for (const error of errors.values()) if (!isTaskdError(error, ErrorCode.NOT_FOUND)) throw error;
      busy = await guard!.busyAmong(selected.filter((each) => !isClaimed(each)));
    };
    const erase = (eraser: RunEraser): Promise<void> =>
      eraser.erase(() => this.#current(step, filter), unfinished.length > 0 ? claim : undefined);
    const outcome = await this.#runs.erasing(erase, { force, withUndoIncomplete });
    return { ...outcome, busy, outdated: selected.length - step.length - busy.length };
  }

  /** Returns the selected runs in their current state. One search finds them all, because they are neighbours in time. */
  async #current(selected: readonly Selected[], filter: Filter): Promise<Target[]> {
    const targets = new Map(selected.map(({ target }) => [target.id, target]));
    const unfinished = selected.filter(({ target }) => isUnfinished(target));
    if (unfinished.length === 0) return [...targets.values()];
    // An erased run no longer matches, and there is nothing to wait for. Keep it, because it leads to its children.
    for (const { target } of unfinished) targets.set(target.id, { ...target, state: 'CANCELLED' });
    const ids = new Set(unfinished.map(({ target }) => target.id));
    for await (const page of this.#runs.matching({ ...lasting(filter), ...periodOf(unfinished) })) {
      for (const run of page) if (ids.has(run.id)) targets.set(run.id, targetOf(run));
    }
    return [...targets.values()];
  }

  #selection(plan: Plan): Selection {
    const { ids, unpreparedTasks = [], missedTasks = [] } = plan;
    return {
      ids,
      ...(unpreparedTasks.length > 0 && { unpreparedTasks }),
      ...(missedTasks.length > 0 && { missedTasks, actsWithoutIds: true }),
      apply: (options = {}) => this.#apply(plan, options),
    };
  }

  async #apply(plan: Plan, options: ApplyOptions): Promise<BulkProgress> {
    const { ids, unpreparedTasks = [], missedTasks = [] } = plan;
    checkApplyOptions(options, plan);
    const { onProgress, onSettled, signal, perSecond = Number.POSITIVE_INFINITY } = options;
    const clock = this.#clock;
    const progress: { -readonly [K in keyof BulkProgress]: BulkProgress[K] } = {
      total: ids.length,
      done: 0,
      skipped: 0,
    };
    const size = Math.min(pageSize(this.#paging, plan.stepMax), perSecond);
    const [undoing, notUndone, undoIncomplete] = [new Set<string>(), new Set<string>(), new Set<string>()];
    const busy = new Set<string>();
    let nextMs = 0;

    /** Returns false if the signal has stopped it. */
    const take = async (all: readonly string[]): Promise<boolean> => {
      for (let from = 0; from < all.length; from += size) {
        const waitMs = nextMs - clock.monotonicMs();
        if (waitMs > 0) await elapse(clock, waitMs);
        if (signal?.aborted) return false;
        nextMs = clock.monotonicMs() + (1_000 * size) / perSecond;
        const step = all.slice(from, from + size);
        const { errors = [], outdated = 0, ...outcome } = await plan.change(step, options);
        for (const id of step) busy.delete(id);
        for (const id of outcome.busy ?? []) busy.add(id);
        for (const id of outcome.undoing ?? []) undoing.add(id);
        for (const id of outcome.notUndone ?? []) notUndone.add(id);
        for (const id of outcome.undoIncomplete ?? []) undoIncomplete.add(id);
        if (undoIncomplete.size > 0) progress.undoIncomplete = [...undoIncomplete];
        const spared = new Set(outcome.spared);
        const settled = step.filter((id) => !busy.has(id) && !spared.has(id));
        const failures = errors.filter((error) => !isTaskdError(error, ErrorCode.CONFLICT, ErrorCode.NOT_FOUND));
        progress.done += settled.length - errors.length - outdated;
        progress.skipped += errors.length - failures.length + outdated;
        await onProgress?.({ ...progress });
        if (failures.length > 0) throw failures[0];
        onSettled?.(settled);
      }
      return true;
    };

    let isStopped = ids.length === 0 ? signal?.aborted === true : !(await take(ids));
    const endMs = clock.monotonicMs() + busyMsMax;
    for (let polls = 0; !isStopped && busy.size > 0 && clock.monotonicMs() < endMs; polls++) {
      await elapse(clock, doubledMs(pollMsMin, pollMsMax, polls));
      isStopped = !(await take([...busy]));
    }
    const result = {
      ...progress,
      ...(await plan.finish?.(isStopped)),
      ...(unpreparedTasks.length > 0 && { unpreparedTasks }),
    };
    // A call that was stopped has runs left anyway. But if it has only met obstacles, its caller must not just try again.
    const isStuck = progress.done + progress.skipped === 0 && undoing.size + notUndone.size + busy.size > 0;
    if (!isStopped || isStuck) {
      const gaps = { undoing: [...undoing], notUndone: [...notUndone], busy: [...busy], missedTasks };
      checkComplete(
        plan.isErasure ? 'the erasure is not complete' : 'the action is not complete',
        { ...gaps, undoIncomplete: result.undoIncomplete },
        result,
      );
    }
    return result;
  }
}

function oneByOne(ids: readonly string[], changeOne: (id: string, options: ApplyOptions) => Promise<unknown>): Plan {
  const change: Plan['change'] = async (some, options) => {
    const outcomes = await Promise.allSettled(some.map((id) => changeOne(id, options)));
    return { errors: outcomes.flatMap((outcome) => (outcome.status === 'rejected' ? [outcome.reason] : [])) };
  };
  return { ids, stepMax: parallelMax, change };
}

function isAmong(counted: Counted | undefined): (id: string) => boolean {
  const ids = counted && new Set(counted.ids);
  return (id) => ids?.has(id) ?? true;
}

/** Leaves out the conditions that an attempt or a cancel changes: the state, the failure, the worker and the waits. */
function lasting(filter: Filter, states: readonly RunState[] = []): Filter {
  const waits = { waitsForSignal: '', waitsAbout: '', onlyMismatched: false };
  return { ...filter, ...waits, states: states.map(stateNumber), failure: 0, worker: '' };
}

/** True for a run that has left the selected state only for a retry, or for the steps between two waits. */
function mayReturn({ attempt, mayUndo }: Run, filter: Filter, states: readonly RunState[]): boolean {
  if (filter.worker || selectsByWait(filter)) return false;
  const isRetry = attempt > 1 && states.includes('RETRY_WAIT');
  return Boolean(filter.failure) || isRetry || (mayUndo === true && states.includes('SCHEDULED'));
}

/** The audit trail takes one value for each label, so this returns each combination of the filter's values. */
function labelListsOf({ labels, labelChoices }: Filter): taskd.Label.$Properties[][] {
  const combinations = (labelChoices ?? []).reduce((product, { values }) => product * values!.length, 1);
  if (combinations > combinationsMax) {
    throw invalid(`the lists of labels have ${combinations} combinations: erase at most ${combinationsMax} at a time`);
  }
  return (labelChoices ?? []).reduce(
    (lists, { name, values }) =>
      lists.flatMap((list) => values!.map((value) => [...list, { name: name!, value }].sort(byName))),
    [labels ?? []],
  );
}

function appliesTo(action: RunAction, { isErased, state, startedMs, waitReason }: Run): boolean {
  // An older scheduler ignores `onlyRetrying`, and a delayed run must stay delayed.
  if (isErased || (action === 'retry' && state === 'SCHEDULED' && startedMs === 0)) return false;
  return action !== 'catchUp' || waitReason?.code === 'mismatch';
}

function periodOf(selected: readonly Selected[]): { sinceMs: number; untilMs: number } {
  return { sinceMs: selected[0]!.createdMs, untilMs: selected.at(-1)!.createdMs + 1 };
}

function isSamePhase(run: PhasedRun, earlier: PhasedRun | undefined): boolean {
  return run.state === earlier?.state && JSON.stringify(run.phase) === JSON.stringify(earlier.phase);
}

function checkApplyOptions(options: ApplyOptions, { isErasure }: Plan): void {
  checkOptions(options, 'apply', applyNames);
  checkFunction(options.onProgress, 'onProgress');
  checkInteger(options.perSecond, 'perSecond', 1, Number.MAX_SAFE_INTEGER);
  for (const name of ['force', 'withUndoIncomplete'] as const) {
    checkBoolean(options[name], name);
    if (options[name] && !isErasure) throw invalid(`${name} is an option of the action erase: omit it`);
  }
}

function allowedStates(action: RunAction, hasFailure: boolean, hasStates: boolean): readonly RunState[] {
  return hasFailure && action === 'erase' && !hasStates ? deadStates : statesFor[action];
}

function checkAction(action: string, actions: readonly string[]): void {
  if (!actions.includes(action)) throw invalid(`the action is ${shown(action)}: give ${actions.join(', ')}`);
}

/**
 * Validates a filter. Throws INVALID for a condition that is present but undefined or empty. Such a value can come from
 * an unset variable. If it were accepted, the condition would match every job or run.
 */
function checkFilter(filter: object, names: Readonly<Record<string, true>>): void {
  checkOptions(filter, 'the filter', names);
  for (const [name, value] of Object.entries(filter)) {
    if (value == null) throw invalid(`${name} is ${value}: give a value, or omit it to match all`);
    if (['name', 'processor', 'failure'].includes(name)) checkedText(value, name);
  }
}

/** Throws INVALID unless the selector has a condition that can leave some run out. @internal */
export function checkErasable(selector: RunSelector): void {
  const { states = runStates, sinceMs = 0, onlyDeadLetters, diedUntilMs: _, ...others } = withoutNeutral(selector);
  const isNarrow = Object.keys(others).length > 0 || instantMs(sinceMs, 'sinceMs') !== 0 || onlyDeadLetters === true;
  if (isNarrow || runStates.some((state) => !states.includes(state))) return;
  const remedy = "give a condition, such as labels: { tenant: 'acme' }; to erase all runs, remove the app with erase";
  throw invalid(`the selector matches every run of the app: ${remedy}`);
}

/** Leaves out the conditions that don't change what a bulk action selects. */
function withoutNeutral({ app: _app, withErased: _erased, counted: _counted, ...others }: RunSelector): RunSelector {
  return others;
}

/** True if an erasure with this selector also applies to removed jobs. The HTTP API always adds `untilMs`. */
function selectsJobs(selector: RunSelector): boolean {
  const { job, labels, untilMs: _, ...others } = withoutNeutral(selector);
  return (job ?? labels) !== undefined && Object.keys(others).length === 0;
}
