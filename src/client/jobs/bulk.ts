import { ErrorCode, invalid, isTaskdError } from '../../base/errors.js';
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
import { deadStates, type Run, type RunState, runStates } from '../../model/run.js';
import { selectsByWait } from '../../model/run-filter.js';
import { parseRunId } from '../../model/run-id.js';
import { taskd } from '../../net/wire/generated/messages.js';
import type { Clock } from '../../runtime/clock.js';
import { type Paging, pageSize } from '../../runtime/paging.js';
import { elapse } from '../../runtime/waiting.js';
import type { DeadLetters } from './dead-letters.js';
import { isUnfinished, type Target, targetOf } from './erased-tree.js';
import type { Jobs } from './jobs.js';
import type { PhasedAction, PhasedRun } from './phased-change.js';
import { conditionNames, type RunConditions, runFilterOf } from './run-conditions.js';
import { completed, type ErasureOutcome, type RunEraser } from './run-eraser.js';
import type { Runs } from './runs.js';
import { comparePositions, formatSearchCursor, parseSearchCursor, type RunPosition } from './search-merge.js';

export type { BulkProgress };

/** Maximum number of concurrent changes. */
const parallelMax = 200;
const combinationsMax = 1_000;
/** A run that has changed this often just before its action is skipped. */
const triesMax = 10;

export const jobActions = ['pause', 'resume', 'remove'] as const;
export const runActions = ['cancel', 'replay', 'purge', 'erase', 'retry', 'catchUp'] as const;
/** What `bulk.jobs` can do to the selected jobs. */
export type JobAction = (typeof jobActions)[number];
/** What `bulk.runs` can do to the selected runs. 'replay' and 'purge' apply to dead letters. 'retry' ends the wait for a retry, and 'catchUp' that for fitting code. */
export type RunAction = (typeof runActions)[number];

/** The verb of the right that an action needs. @internal */
export const verbFor = (action: RunAction): 'manage' | 'submit' =>
  action === 'purge' || action === 'erase' ? 'manage' : 'submit';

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
}

/** Selects runs for `bulk.runs`, as they would be found by a search. `app` may only repeat the app of the call. */
export interface RunSelector extends RunConditions {
  /** Only runs that are newer than the one with this cursor. @internal */
  readonly newerThan?: string;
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
  /** For replays: as in `runs.submit`. */
  readonly traceparent?: string | undefined;
}

/** The jobs or runs that matched a filter. Nothing is changed until `apply` is called. */
export interface Selection {
  /** For jobs: their names, sorted. For runs: their ids, oldest run first. */
  readonly ids: readonly string[];
  /**
   * For a selection by labels or key: the tasks that may have runs for which no worker has computed these. Such runs are
   * not selected. Start the tasks' workers, and select again. Absent if there are no such tasks.
   */
  readonly unpreparedTasks?: readonly string[];
  /** When the last of the selected runs died, or 0. @internal */
  readonly lastDiedMs?: number;
  /** Returns `newerThan` for the runs after the one with this index. @internal */
  readonly cursorAt?: (index: number) => string;
  /**
   * Applies the action to the selected jobs or runs, and resolves with the counts. One that is gone, or whose state no
   * longer meets the conditions or allows the action, is skipped. Any other error rejects the call; the changes made until then remain.
   */
  apply(options?: ApplyOptions): Promise<BulkProgress>;
}

/** Changes the jobs or runs of a selection from index `from` up to `to`. `errors` has those of the ones that failed. */
type Step = (
  from: number,
  to: number,
  options: ApplyOptions,
) => Promise<{ errors?: unknown[]; spared?: number; outdated?: number } & Partial<ErasureOutcome>>;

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
}

type RunSource = Pick<Runs, 'list' | 'matching' | 'otherAppsWith' | 'cancelIn' | 'erasing' | 'changeInPhase'>;

const jobSelectorNames: OptionNames<JobSelector> = { name: true, processor: true, text: true, failing: true };
const runSelectorNames: OptionNames<RunSelector> = { ...conditionNames, newerThan: true, diedUntilMs: true };
const applyNames: OptionNames<ApplyOptions> = {
  force: true,
  onProgress: true,
  perSecond: true,
  signal: true,
  traceparent: true,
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
    const { name = '*', ...search } = copyOptions(filter);
    // A search takes these values for "any".
    if (search.text?.trim?.() === '') throw invalid('text is empty: give a value, or omit it to match all');
    if ((search.failing as unknown) === false) throw invalid('failing is false: give true, or omit it to match all');
    // A search without an app covers all apps.
    checkName(app, 'the app');
    const jobs = (await needing('manage', this.#jobs.search({ ...search, app }))).filter(
      (job) => matchesPattern(job.name, name) && (action === 'remove' || job.paused === (action === 'resume')),
    );
    const versions = new Map(jobs.map((job) => [job.name, job.version]));
    return this.#oneByOne([...versions.keys()], (each) =>
      action === 'remove'
        ? this.#jobs.remove(app, each, { expectedVersion: versions.get(each) })
        : this.#jobs[action](app, each),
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
   * still undo their steps, `apply` erases the others, and rejects with CONFLICT. If `apply` fails, select and apply again.
   * With `failure`, it selects only the group's dead letters, unless `states` names others.
   * With `labels`, the result of `apply` names the other apps that still have runs with them.
   */
  async runs(app: string, action: RunAction, selector: RunSelector = {}): Promise<Selection> {
    checkAction(action, runActions);
    checkFilter(selector, runSelectorNames);
    const given = copyOptions(selector);
    const { failure } = given;
    const allowed = allowedStates(action, failure !== undefined, 'states' in given);
    const { states = allowed, newerThan, diedUntilMs = Number.POSITIVE_INFINITY, withErased, ...conditions } = given;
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
    if (action === 'erase' && filter.text) filter.wholeText = true;
    const isForDead = allowed === deadStates;
    const unprepared = new Set<string>();
    const onlyDeadLetters = isForDead || filter.onlyDeadLetters === true;
    const query = { ...filter, onlyDeadLetters, ...(action === 'retry' && { onlyRetrying: true }) };
    const pages = this.#runs.matching(action === 'erase' ? { ...query, isForErasure: true } : query, unprepared);
    const after = newerThan === undefined ? undefined : parseSearchCursor(newerThan);
    const found: Selected[] = [];
    let lastDiedMs = 0;
    const collect = async (): Promise<void> => {
      for await (const page of pages) {
        for (const run of page) {
          if (!appliesTo(action, run) || run.endedMs >= diedUntilMs) continue;
          if (after !== undefined && comparePositions(positionOf(run.id, run.createdMs), after) <= 0) continue;
          found.push({ target: targetOf(run), createdMs: run.createdMs, isPart: run.part !== undefined });
          lastDiedMs = Math.max(lastDiedMs, run.endedMs);
        }
      }
    };
    await needing(verbFor(action), collect());
    found.reverse();
    // A run whose time has come since the selection still waits, so it still qualifies.
    const qualifying = states.some((state) => delayed.includes(state)) ? [...states, 'READY' as const] : states;
    const isHurry = action === 'retry' || action === 'catchUp';
    const dependsOnState =
      allowed.some((state) => !qualifying.includes(state)) || filter.failure || filter.worker || selectsByWait(filter);
    const guard = !isForDead && (isHurry || dependsOnState) ? this.#guard(action, query, qualifying) : undefined;
    if (action === 'erase') {
      const erasure = this.#erasure(app, found, filter, selectsJobs(given), guard);
      return { ...noting(unprepared, given.labels ? this.#namingOtherApps(erasure, filter) : erasure), lastDiedMs };
    }

    // Skip parts whose parent is selected, because cancelling or replaying a parent includes its parts.
    const all = new Set(found.map(({ target }) => target.id));
    const chosen = found.filter(
      ({ target, isPart }) => (action !== 'cancel' && action !== 'replay') || !isPart || !all.has(target.parent!),
    );
    const ids = chosen.map(({ target }) => target.id);
    const selection = guard
      ? this.#selection(ids, parallelMax, async (from, to, options) => {
          checkUnforced(options);
          const { reached, errors } = await this.#changeGuarded(chosen.slice(from, to), guard);
          return { errors, outdated: to - from - reached.size - errors.length };
        })
      : this.#oneByOne(ids, (id, { traceparent }) => {
          if (action === 'replay') return this.#dead.replay(id, { traceparent });
          return action === 'cancel' ? this.#runs.cancelIn(id, cancellable) : this.#dead.purge(id);
        });
    const cursorAt = (index: number): string => formatSearchCursor(positionOf(ids[index]!, chosen[index]!.createdMs));
    return { ...noting(unprepared, selection), lastDiedMs, cursorAt };
  }

  #guard(action: RunAction, query: taskd.RunFilter.$Properties, qualifying: readonly RunState[]): Guard {
    const states = qualifying.map((state) => taskd.RunState[state]);
    const recheck: Recheck = async (selected) => {
      const ids = new Set(selected.map(({ target }) => target.id));
      const found = new Map<string, PhasedRun>();
      if (ids.size === 0) return found;
      for await (const page of this.#runs.matching({ ...query, ...periodOf(selected), states, withPhases: true })) {
        for (const run of page) if (ids.has(run.id) && appliesTo(action, run)) found.set(run.id, run);
      }
      return found;
    };
    if (action === 'retry' || action === 'catchUp')
      return { recheck, action: action === 'retry' ? action : 'catch-up' };
    return { recheck, action: qualifying.includes('RUNNING') ? 'cancel' : 'cancel unstarted' };
  }

  /** `reached` has the runs that were changed, and those that have ended and still match. */
  async #changeGuarded(selected: readonly Selected[], { recheck, action }: Guard) {
    const reached = new Set<string>();
    const errors: unknown[] = [];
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
          else errors.push(error);
        }
      });
      selected = selected.filter(({ target }) => refused.has(target.id));
    }
    return { reached, errors };
  }

  #erasure(
    app: string,
    found: readonly Selected[],
    filter: taskd.RunFilter.$Properties,
    hasJobs: boolean,
    guard: Guard | undefined,
  ): Selection {
    const ids = found.map(({ target }) => target.id);
    const ofRuns = this.#selection(ids, erasedRunsMax, async (from, to, { force }) => {
      let step = found.slice(from, to);
      const unfinished = guard ? step.filter(({ target }) => isUnfinished(target)) : [];
      // An erasure takes many records. A cancel in the run's phase comes first, so that the run can't move on meanwhile.
      const claim = async (roots: readonly Target[]): Promise<void> => {
        const rootIds = new Set(roots.map(({ id }) => id));
        const isRoot = ({ target }: Selected): boolean => rootIds.has(target.id);
        const matching = await guard!.recheck(unfinished.filter((each) => !isRoot(each)));
        const { reached, errors } = await this.#changeGuarded(unfinished.filter(isRoot), guard!);
        step = step.filter(({ target }) => !isUnfinished(target) || matching.has(target.id) || reached.has(target.id));
        for (const error of errors) if (!isTaskdError(error, ErrorCode.NOT_FOUND)) throw error;
      };
      let spared = 0;
      const erase = async (eraser: RunEraser): Promise<void> => {
        spared = await eraser.erase(() => this.#current(step, filter), unfinished.length > 0 ? claim : undefined);
      };
      const outcome = await this.#runs.erasing(erase, { force });
      return { ...outcome, spared, outdated: to - from - step.length };
    });
    if (!hasJobs) return ofRuns;
    const combinations = (filter.labelChoices ?? []).reduce((product, { values }) => product * values!.length, 1);
    if (combinations > combinationsMax) {
      throw invalid(
        `the lists of labels have ${combinations} combinations: erase at most ${combinationsMax} at a time`,
      );
    }
    // The audit trail takes one value for each label.
    const labelLists = (filter.labelChoices ?? []).reduce(
      (lists, { name, values }) =>
        lists.flatMap((list) => values!.map((value) => [...list, { name: name!, value }].sort(byName))),
      [filter.labels ?? []],
    );
    const apply: Selection['apply'] = async (options) => {
      const progress = await ofRuns.apply(options);
      const isStopped = ids.length === 0 ? options?.signal?.aborted : progress.done < ids.length;
      for (const labels of isStopped ? [] : labelLists) {
        await this.#runs.erasing((eraser) => eraser.eraseRemovedJobs(app, { name: filter.job ?? '', labels }));
      }
      return progress;
    };
    return { ids, apply };
  }

  /** Searches after the erasure, because that has erased the descendants in other apps. */
  #namingOtherApps({ ids, apply }: Selection, filter: taskd.RunFilter.$Properties): Selection {
    return {
      ids,
      apply: async (options) => {
        const progress = await apply(options);
        const otherApps = await this.#runs.otherAppsWith(filter);
        return otherApps.length === 0 ? progress : { ...progress, otherApps };
      },
    };
  }

  /** Returns the selected runs in their current state. One search finds them all, because they are neighbours in time. */
  async #current(selected: readonly Selected[], filter: taskd.RunFilter.$Properties): Promise<Target[]> {
    const targets = new Map(selected.map(({ target }) => [target.id, target]));
    const unfinished = selected.filter(({ target }) => isUnfinished(target));
    if (unfinished.length === 0) return [...targets.values()];
    // An erased run no longer matches, and there is nothing to wait for. Keep it, because it leads to its children.
    for (const { target } of unfinished) targets.set(target.id, { ...target, state: 'CANCELLED' });
    const ids = new Set(unfinished.map(({ target }) => target.id));
    // A cancel changes the state, the failure and the waits, and any worker may undo the run.
    const lasting = { ...filter, states: [], failure: 0, worker: '', waitsForSignal: '', waitsAbout: '' };
    for await (const page of this.#runs.matching({ ...lasting, onlyMismatched: false, ...periodOf(unfinished) })) {
      for (const run of page) if (ids.has(run.id)) targets.set(run.id, targetOf(run));
    }
    return [...targets.values()];
  }

  #oneByOne(ids: readonly string[], change: (id: string, options: ApplyOptions) => Promise<unknown>): Selection {
    return this.#selection(ids, parallelMax, async (from, to, options) => {
      checkUnforced(options);
      const outcomes = await Promise.allSettled(ids.slice(from, to).map((id) => change(id, options)));
      return { errors: outcomes.flatMap((outcome) => (outcome.status === 'rejected' ? [outcome.reason] : [])) };
    });
  }

  #selection(ids: readonly string[], stepMax: number, change: Step): Selection {
    return { ids, apply: (options = {}) => this.#apply(ids.length, stepMax, change, options) };
  }

  async #apply(total: number, stepMax: number, change: Step, options: ApplyOptions): Promise<BulkProgress> {
    checkOptions(options, 'apply', applyNames);
    checkFunction(options.onProgress, 'onProgress');
    checkBoolean(options.force, 'force');
    checkInteger(options.perSecond, 'perSecond', 1, Number.MAX_SAFE_INTEGER);
    const { onProgress, signal, perSecond = Number.POSITIVE_INFINITY } = options;
    const progress: { -readonly [K in keyof BulkProgress]: BulkProgress[K] } = { total, done: 0, skipped: 0 };
    const step = Math.min(pageSize(this.#paging, stepMax), perSecond);
    const undoing = new Set<string>();
    let nextMs = 0;
    let from = 0;
    for (; from < total; from += step) {
      const waitMs = nextMs - this.#clock.monotonicMs();
      if (waitMs > 0) await elapse(this.#clock, waitMs);
      if (signal?.aborted) break;
      nextMs = this.#clock.monotonicMs() + (1_000 * step) / perSecond;
      const to = Math.min(from + step, total);
      const {
        errors = [],
        undoIncomplete = [],
        spared = 0,
        outdated = 0,
        ...outcome
      } = await change(from, to, options);
      for (const id of outcome.undoing ?? []) undoing.add(id);
      if (undoIncomplete.length > 0)
        progress.undoIncomplete = [...new Set(progress.undoIncomplete?.concat(undoIncomplete) ?? undoIncomplete)];
      const failures = errors.filter((error) => !isTaskdError(error, ErrorCode.CONFLICT, ErrorCode.NOT_FOUND));
      progress.done += to - from - errors.length - spared - outdated;
      progress.skipped += errors.length - failures.length + outdated;
      await onProgress?.({ ...progress });
      if (failures.length > 0) throw failures[0];
    }
    // A call that was stopped has runs left anyway. But if it has erased none, its caller must not just try again.
    if (from >= total || progress.done === 0)
      completed({ undoing: [...undoing], undoIncomplete: progress.undoIncomplete ?? [] });
    return progress;
  }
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

function checkUnforced({ force }: ApplyOptions): void {
  if (force) throw invalid('force is an option of the action erase: omit it');
}

function noting(unprepared: ReadonlySet<string>, selection: Selection): Selection {
  if (unprepared.size === 0) return selection;
  const unpreparedTasks = [...unprepared].sort();
  return {
    ...selection,
    unpreparedTasks,
    apply: async (options) => ({ ...(await selection.apply(options)), unpreparedTasks }),
  };
}

const positionOf = (id: string, createdMs: number): RunPosition => ({ createdMs, ...parseRunId(id) });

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
function withoutNeutral({ app: _app, withErased: _erased, newerThan: _cursor, ...others }: RunSelector): RunSelector {
  return others;
}

/** True if an erasure with this selector also applies to removed jobs. The HTTP API always adds `untilMs`. */
function selectsJobs(selector: RunSelector): boolean {
  const { job, labels, untilMs: _, ...others } = withoutNeutral(selector);
  return (job ?? labels) !== undefined && Object.keys(others).length === 0;
}
