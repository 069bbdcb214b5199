import { ErrorCode, invalid, isTaskdError } from '../../base/errors.js';
import { checkFunction, checkInteger, type DateLike } from '../../base/option-values.js';
import { checkOptions, copyOptions, type OptionNames, shown } from '../../base/options.js';
import { needing } from '../../link/needed-right.js';
import { erasedRunsMax } from '../../model/erasure.js';
import type { Labels } from '../../model/labels.js';
import { checkedText } from '../../model/policy.js';
import { deadStates, type Run, type RunState, runStates } from '../../model/run.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import type { Clock } from '../../runtime/clock.js';
import { type Paging, pageSize } from '../../runtime/paging.js';
import { elapse } from '../../runtime/waiting.js';
import type { DeadLetters } from './dead-letters.js';
import type { Jobs } from './jobs.js';
import { isUnfinished, type Target, targetOf } from './run-eraser.js';
import { runFilterOf } from './run-search.js';
import type { RunFilter, Runs } from './runs.js';

/** Maximum number of concurrent changes. */
const parallelMax = 200;
const pageRuns = 10_000;

export const jobActions = ['pause', 'resume', 'remove'] as const;
export const runActions = ['cancel', 'replay', 'purge', 'erase'] as const;
/** What `bulk.jobs` can do to the selected jobs. */
export type JobAction = (typeof jobActions)[number];
/** What `bulk.runs` can do to the selected runs. 'replay' and 'purge' apply to dead letters. */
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
}

/** Selects runs for `bulk.runs`. A run must meet all conditions that are given. */
export interface RunSelector {
  /** Only runs in one of these states. Default: all states to which the action applies. */
  readonly states?: readonly RunState[];
  /** Only runs of the job with this name. */
  readonly job?: string;
  /** Only runs of this processor. */
  readonly processor?: string;
  /** Only runs whose setting `key` has this value. */
  readonly key?: string;
  /** Only runs that have all of these labels. */
  readonly labels?: Labels;
  /** Only the dead letters of this group: the `id` of one of `dead.failures`. */
  readonly failure?: string;
  /** Only runs that were created at this time or later. */
  readonly sinceMs?: number | DateLike;
  /** Only runs that were created before this time. */
  readonly untilMs?: number | DateLike;
  /** Only runs that died before this time. @internal */
  readonly diedUntilMs?: number;
}

/** How far `Selection.apply` has got. */
export interface BulkProgress {
  /** Number of jobs or runs in the selection. */
  readonly total: number;
  /** Number of jobs or runs that were changed so far. */
  readonly done: number;
  /** Number of jobs or runs to which the action no longer applied, for example because another client changed them. */
  readonly skipped: number;
}

/** The options with which `Selection.apply` can be slowed down, followed and stopped. */
export interface ApplyOptions {
  /** `apply` makes its changes in steps of up to 200, or 1,000 for an erasure, and calls this after each step. */
  readonly onProgress?: (progress: BulkProgress) => unknown;
  /** Maximum number of changes per second. Default: no limit. */
  readonly perSecond?: number;
  /** If this signal is aborted, `apply` finishes the changes in progress, starts no more, and resolves. */
  readonly signal?: { readonly aborted: boolean };
  /** For replays: as in `runs.submit`. */
  readonly traceparent?: string | undefined;
}

/** The jobs or runs that matched a filter. Nothing is changed until `apply` is called. */
export interface Selection {
  /** For jobs: their names, sorted. For runs: their ids, oldest run first. */
  readonly ids: readonly string[];
  /** When the last of the selected runs died, or 0. @internal */
  readonly lastDiedMs?: number;
  /**
   * Applies the action to the selected jobs or runs, and resolves with the counts. One that is gone, or whose state no
   * longer allows the action, is skipped. Any other error rejects the call; the changes made until then remain.
   */
  apply(options?: ApplyOptions): Promise<BulkProgress>;
}

/** Changes the jobs or runs of a selection from index `from` up to `to`, and returns the errors of those that failed. */
type Step = (from: number, to: number, options: ApplyOptions) => Promise<readonly unknown[]>;

interface Selected {
  readonly target: Target;
  readonly createdMs: number;
  readonly isPart: boolean;
}

type RunSource = Pick<Runs, 'list' | 'matching' | 'cancelIn' | 'erasing'>;

const jobSelectorNames: OptionNames<JobSelector> = { name: true, processor: true };
const runSelectorNames: OptionNames<RunSelector> = {
  states: true,
  job: true,
  processor: true,
  key: true,
  labels: true,
  failure: true,
  sinceMs: true,
  untilMs: true,
  diedUntilMs: true,
};
const applyNames: OptionNames<ApplyOptions> = { onProgress: true, perSecond: true, signal: true, traceparent: true };
const cancellable: readonly RunState[] = ['SCHEDULED', 'READY', 'RUNNING', 'RETRY_WAIT'];
const statesFor: Readonly<Record<RunAction, readonly RunState[]>> = {
  cancel: cancellable,
  replay: deadStates,
  purge: deadStates,
  erase: runStates,
};

/** Applies one action to all jobs or runs of an app that match a filter. */
export class Bulk {
  readonly #clock: Clock;
  readonly #paging: Paging;
  readonly #jobs: Pick<Jobs, JobAction | 'list'>;
  readonly #runs: RunSource;
  readonly #dead: Pick<DeadLetters, 'replay' | 'purge'>;

  /** @internal */
  constructor(
    network: Paging & { readonly clock: Clock },
    jobs: Pick<Jobs, JobAction | 'list'>,
    runs: RunSource,
    dead: Pick<DeadLetters, 'replay' | 'purge'>,
  ) {
    this.#clock = network.clock;
    this.#paging = network;
    this.#jobs = jobs;
    this.#runs = runs;
    this.#dead = dead;
  }

  /** Selects jobs for an action. `pause` selects only jobs that are not paused, and `resume` only paused jobs. */
  async jobs(app: string, action: JobAction, filter: JobSelector = {}): Promise<Selection> {
    checkAction(action, jobActions);
    checkFilter(filter, jobSelectorNames);
    const { name = '*', processor } = filter;
    const jobs = (await needing('manage', this.#jobs.list(app))).filter(
      (job) =>
        matches(job.name, name) &&
        (processor ?? job.processor) === job.processor &&
        (action === 'remove' || job.paused === (action === 'resume')),
    );
    return this.#oneByOne(
      jobs.map((job) => job.name),
      (each) => this.#jobs[action](app, each),
    );
  }

  /**
   * Selects runs for an action. `cancel` selects only unfinished runs, and `replay` and `purge` only dead letters.
   *
   * `erase` selects runs in any state, also in the history, and needs at least one condition. It erases them as
   * `runs.erase` does, so it also reaches their children and parts, which `ids` lists only if they match. If it
   * selects only by `labels` or `job`, it also erases the removed jobs that match from the audit trail. If `apply` fails,
   * select and apply again.
   */
  async runs(app: string, action: RunAction, selector: RunSelector = {}): Promise<Selection> {
    checkAction(action, runActions);
    checkFilter(selector, runSelectorNames);
    const given = copyOptions(selector);
    const allowed = statesFor[given.failure !== undefined && action === 'erase' ? 'purge' : action];
    const { states = allowed, failure, diedUntilMs = Number.POSITIVE_INFINITY, ...conditions } = given;
    if (!Array.isArray(states) || states.length === 0 || states.some((state) => !allowed.includes(state))) {
      throw invalid(
        `${action} applies to runs in the states ${allowed.join(', ')}: give an array with one or more of these states`,
      );
    }
    const filter = runFilterOf({ ...conditions, app, states });
    if (action === 'erase') checkErasable(selector);
    // Older servers have no search, and only the list knows the groups of failures.
    const pages =
      failure === undefined && (action === 'erase' || filter.labels !== undefined)
        ? this.#runs.matching({ ...filter, onlyDeadLetters: allowed === deadStates })
        : this.#listed(app, { states, job: filter.job ?? '', ...(failure === undefined ? {} : { failure }) });
    const found: Selected[] = [];
    let lastDiedMs = 0;
    const collect = async (): Promise<void> => {
      for await (const page of pages) {
        for (const run of page) {
          if (run.isErased || run.endedMs >= diedUntilMs || !meets(run, filter)) continue;
          found.push({ target: targetOf(run), createdMs: run.createdMs, isPart: run.part !== undefined });
          lastDiedMs = Math.max(lastDiedMs, run.endedMs);
        }
      }
    };
    await needing(verbFor(action), collect());
    found.reverse();
    if (action === 'erase') return { ...this.#erasure(app, found, filter, selectsJobs(given)), lastDiedMs };

    // Skip parts whose parent is selected, because cancelling or replaying a parent includes its parts.
    const all = new Set(found.map(({ target }) => target.id));
    const ids = found
      .filter(({ target, isPart }) => action === 'purge' || !isPart || !all.has(target.parent!))
      .map(({ target }) => target.id);
    // A run whose time has come since the selection still waits, so it still qualifies.
    const qualifying = states.some((state) => state !== 'RUNNING') ? [...states, 'READY' as const] : states;
    const selection = this.#oneByOne(ids, (id, { traceparent }) => {
      if (action === 'replay') return this.#dead.replay(id, { traceparent });
      return action === 'cancel' ? this.#runs.cancelIn(id, qualifying) : this.#dead.purge(id);
    });
    return { ...selection, lastDiedMs };
  }

  async *#listed(app: string, filter: RunFilter): AsyncGenerator<readonly Run[], void, undefined> {
    const limit = pageSize(this.#paging, pageRuns);
    for (let rest = filter; ; ) {
      const page = await this.#runs.list(app, { ...rest, limit });
      yield page;
      if (page.length < limit) return;
      rest = { ...filter, before: page.at(-1)!.id };
    }
  }

  #erasure(app: string, found: readonly Selected[], filter: taskd.RunFilter.$Properties, hasJobs: boolean): Selection {
    const ids = found.map(({ target }) => target.id);
    const ofRuns = this.#selection(ids, erasedRunsMax, async (from, to) => {
      const step = found.slice(from, to);
      await this.#runs.erasing((eraser) => eraser.erase(() => this.#current(step, filter)));
      return [];
    });
    if (!hasJobs) return ofRuns;
    const jobs = { name: filter.job ?? '', labels: filter.labels ?? [] };
    const apply: Selection['apply'] = async (options) => {
      const progress = await ofRuns.apply(options);
      const isStopped = ids.length === 0 ? options?.signal?.aborted : progress.done < ids.length;
      if (!isStopped) await this.#runs.erasing((eraser) => eraser.eraseRemovedJobs(app, jobs));
      return progress;
    };
    return { ids, apply };
  }

  /** Returns the selected runs in their current state. One search finds them all, because they are neighbours in time. */
  async #current(selected: readonly Selected[], filter: taskd.RunFilter.$Properties): Promise<Target[]> {
    const targets = new Map(selected.map(({ target }) => [target.id, target]));
    const unfinished = selected.filter(({ target }) => isUnfinished(target));
    if (unfinished.length === 0) return [...targets.values()];
    // An erased run no longer matches, and there is nothing to wait for. Keep it, because it leads to its children.
    for (const { target } of unfinished) targets.set(target.id, { ...target, state: 'CANCELLED' });
    const ids = new Set(unfinished.map(({ target }) => target.id));
    const period = { sinceMs: unfinished[0]!.createdMs, untilMs: unfinished.at(-1)!.createdMs + 1 };
    for await (const page of this.#runs.matching({ ...filter, ...period, states: [] })) {
      for (const run of page) if (ids.has(run.id)) targets.set(run.id, targetOf(run));
    }
    return [...targets.values()];
  }

  #oneByOne(ids: readonly string[], change: (id: string, options: ApplyOptions) => Promise<unknown>): Selection {
    return this.#selection(ids, parallelMax, async (from, to, options) => {
      const outcomes = await Promise.allSettled(ids.slice(from, to).map((id) => change(id, options)));
      return outcomes.flatMap((outcome) => (outcome.status === 'rejected' ? [outcome.reason] : []));
    });
  }

  #selection(ids: readonly string[], stepMax: number, change: Step): Selection {
    return { ids, apply: (options = {}) => this.#apply(ids.length, stepMax, change, options) };
  }

  async #apply(total: number, stepMax: number, change: Step, options: ApplyOptions): Promise<BulkProgress> {
    checkOptions(options, 'apply', applyNames);
    checkFunction(options.onProgress, 'onProgress');
    checkInteger(options.perSecond, 'perSecond', 1, Number.MAX_SAFE_INTEGER);
    const { onProgress, signal, perSecond = Number.POSITIVE_INFINITY } = options;
    const progress = { total, done: 0, skipped: 0 };
    const step = Math.min(pageSize(this.#paging, stepMax), perSecond);
    let nextMs = 0;
    for (let from = 0; from < total; from += step) {
      const waitMs = nextMs - this.#clock.monotonicMs();
      if (waitMs > 0) await elapse(this.#clock, waitMs);
      if (signal?.aborted) break;
      nextMs = this.#clock.monotonicMs() + (1_000 * step) / perSecond;
      const to = Math.min(from + step, total);
      const errors = await change(from, to, options);
      const failures = errors.filter((error) => !isTaskdError(error, ErrorCode.CONFLICT, ErrorCode.NOT_FOUND));
      progress.done += to - from - errors.length;
      progress.skipped += errors.length - failures.length;
      await onProgress?.({ ...progress });
      if (failures.length > 0) throw failures[0];
    }
    return progress;
  }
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
    if (name !== 'states' && name !== 'labels' && !name.endsWith('Ms')) checkedText(value, name);
  }
}

/** Throws INVALID unless the selector has a condition that can leave some run out. @internal */
export function checkErasable({ states = runStates, sinceMs = 0, diedUntilMs: _, ...others }: RunSelector): void {
  const isNarrow = Object.keys(others).length > 0 || Number(sinceMs) !== 0;
  if (isNarrow || runStates.some((state) => !states.includes(state))) return;
  const remedy = "give a condition, such as labels: { tenant: 'acme' }; to erase all runs, remove the app with erase";
  throw invalid(`the selector matches every run of the app: ${remedy}`);
}

/** True if an erasure with this selector also applies to removed jobs. The HTTP API always adds `untilMs`. */
function selectsJobs({ job, labels, untilMs: _, ...others }: RunSelector): boolean {
  return (job ?? labels) !== undefined && Object.keys(others).length === 0;
}

/** Checks the conditions that a list of runs doesn't. */
function meets(run: Run, { sinceMs, untilMs, processor, key, labels }: taskd.RunFilter.$Properties): boolean {
  return (
    run.createdMs >= (sinceMs ?? 0) &&
    run.createdMs < (untilMs ?? Number.POSITIVE_INFINITY) &&
    (processor ?? run.processor) === run.processor &&
    (key ?? run.key) === run.key &&
    (labels ?? []).every(({ name, value }) => run.labels?.[name!] === value)
  );
}

function matches(name: string, pattern: string): boolean {
  const [first = '', ...others] = pattern.split('*');
  const last = others.pop();
  if (last === undefined) return name === first;
  if (!name.startsWith(first)) return false;
  let at = first.length;
  for (const text of others) {
    const found = name.indexOf(text, at);
    if (found < 0) return false;
    at = found + text.length;
  }
  return name.slice(at).endsWith(last);
}
