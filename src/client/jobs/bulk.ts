import { ErrorCode, invalid, isTaskdError } from '../../base/errors.js';
import { checkFunction, checkInteger, type DateLike, instantMs } from '../../base/option-values.js';
import { checkOptions, copyOptions, type OptionNames, shown } from '../../base/options.js';
import { checkedText } from '../../model/policy.js';
import { deadStates, type RunState } from '../../model/run.js';
import { needing } from '../../net/rpc/access.js';
import type { Clock } from '../../runtime/clock.js';
import { elapse } from '../../runtime/waiting.js';
import type { DeadLetters } from './dead-letters.js';
import type { Jobs } from './jobs.js';
import type { Runs } from './runs.js';

/** Maximum number of concurrent changes. */
const parallelMax = 200;
const pageRuns = 10_000;

export const jobActions = ['pause', 'resume', 'remove'] as const;
export const runActions = ['cancel', 'replay', 'purge'] as const;
export type JobAction = (typeof jobActions)[number];
export type RunAction = (typeof runActions)[number];

/** The verb of the right that an action needs. @internal */
export const verbFor = (action: RunAction): 'manage' | 'submit' => (action === 'purge' ? 'manage' : 'submit');

export interface JobSelector {
  /** A pattern for the job's name, in which `*` matches any text. */
  readonly name?: string;
  readonly processor?: string;
}

export interface RunSelector {
  /** Default: all states to which the action applies. */
  readonly states?: readonly RunState[];
  readonly job?: string;
  readonly processor?: string;
  readonly key?: string;
  /** Only the dead letters of this group: the `id` of one of `dead.failures`. */
  readonly failure?: string;
  /** Only runs that were created at this time or later. */
  readonly sinceMs?: number | DateLike;
  /** Only runs that were created before this time. */
  readonly untilMs?: number | DateLike;
  /** Only runs that died before this time. @internal */
  readonly diedUntilMs?: number;
}

export interface BulkProgress {
  readonly total: number;
  readonly done: number;
  /** Number of jobs or runs to which the action no longer applied, for example because another client changed them. */
  readonly skipped: number;
}

export interface ApplyOptions {
  /** `apply` makes its changes in steps of up to 200, and calls this after each step. */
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
  apply(options?: ApplyOptions): Promise<BulkProgress>;
}

type Change = (id: string, options: ApplyOptions) => Promise<unknown>;

const jobSelectorNames: OptionNames<JobSelector> = { name: true, processor: true };
const runSelectorNames: OptionNames<RunSelector> = {
  states: true,
  job: true,
  processor: true,
  key: true,
  failure: true,
  sinceMs: true,
  untilMs: true,
  diedUntilMs: true,
};
const applyNames: OptionNames<ApplyOptions> = { onProgress: true, perSecond: true, signal: true, traceparent: true };
const cancellable: readonly RunState[] = ['SCHEDULED', 'READY', 'RUNNING', 'RETRY_WAIT'];

/** Applies one action to all jobs or runs of an app that match a filter. */
export class Bulk {
  readonly #clock: Clock;
  readonly #jobs: Pick<Jobs, JobAction | 'list'>;
  readonly #runs: Pick<Runs, 'list' | 'cancelIn'>;
  readonly #dead: Pick<DeadLetters, 'replay' | 'purge'>;

  /** @internal */
  constructor(
    clock: Clock,
    jobs: Pick<Jobs, JobAction | 'list'>,
    runs: Pick<Runs, 'list' | 'cancelIn'>,
    dead: Pick<DeadLetters, 'replay' | 'purge'>,
  ) {
    this.#clock = clock;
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
    return this.#selection(
      jobs.map((job) => job.name),
      (each) => this.#jobs[action](app, each),
    );
  }

  async runs(app: string, action: RunAction, filter: RunSelector = {}): Promise<Selection> {
    checkAction(action, runActions);
    checkFilter(filter, runSelectorNames);
    const allowed = action === 'cancel' ? cancellable : deadStates;
    const {
      states = allowed,
      job = '',
      processor,
      key,
      failure,
      diedUntilMs = Number.POSITIVE_INFINITY,
    } = copyOptions(filter);
    if (!Array.isArray(states) || states.length === 0 || states.some((state) => !allowed.includes(state))) {
      throw invalid(
        `${action} applies to runs in the states ${allowed.join(', ')}: give an array with one or more of these states`,
      );
    }
    const sinceMs = filter.sinceMs === undefined ? 0 : instantMs(filter.sinceMs, 'sinceMs');
    const untilMs = filter.untilMs === undefined ? Number.POSITIVE_INFINITY : instantMs(filter.untilMs, 'untilMs');
    /** Maps the id of each matching run to its parent's id, or to '' if it has no parent. */
    const found = new Map<string, string>();
    let lastDiedMs = 0;
    for (let before: string | undefined; ; ) {
      const listing = this.#runs.list(app, {
        states,
        job,
        limit: pageRuns,
        ...(failure === undefined ? {} : { failure }),
        ...(before === undefined ? {} : { before }),
      });
      const page = await needing(verbFor(action), listing);
      for (const run of page) {
        const isInTime = run.createdMs >= sinceMs && run.createdMs < untilMs && run.endedMs < diedUntilMs;
        if (isInTime && (processor ?? run.processor) === run.processor && (key ?? run.key) === run.key) {
          found.set(run.id, run.part?.parent ?? '');
          lastDiedMs = Math.max(lastDiedMs, run.endedMs);
        }
      }
      if (page.length < pageRuns) break;
      before = page.at(-1)!.id;
    }
    // Skip parts whose parent is selected, because cancelling or replaying a parent includes its parts.
    const ids = [...found.keys()].filter((id) => action === 'purge' || !found.has(found.get(id)!));
    // A run whose time has come since the selection still waits, so it still qualifies.
    const qualifying = states.some((state) => state !== 'RUNNING') ? [...states, 'READY' as const] : states;
    const selection = this.#selection(ids.reverse(), (id, { traceparent }) => {
      if (action === 'replay') return this.#dead.replay(id, { traceparent });
      return action === 'cancel' ? this.#runs.cancelIn(id, qualifying) : this.#dead.purge(id);
    });
    return { ...selection, lastDiedMs };
  }

  #selection(ids: readonly string[], change: Change): Selection {
    return { ids, apply: (options = {}) => this.#apply(ids, change, options) };
  }

  async #apply(ids: readonly string[], change: Change, options: ApplyOptions): Promise<BulkProgress> {
    checkOptions(options, 'apply', applyNames);
    checkFunction(options.onProgress, 'onProgress');
    checkInteger(options.perSecond, 'perSecond', 1, Number.MAX_SAFE_INTEGER);
    const { onProgress, signal, perSecond = Number.POSITIVE_INFINITY } = options;
    const progress = { total: ids.length, done: 0, skipped: 0 };
    const step = Math.min(parallelMax, perSecond);
    let nextMs = 0;
    for (let from = 0; from < ids.length; from += step) {
      const waitMs = nextMs - this.#clock.monotonicMs();
      if (waitMs > 0) await elapse(this.#clock, waitMs);
      if (signal?.aborted) break;
      nextMs = this.#clock.monotonicMs() + (1_000 * step) / perSecond;
      const outcomes = await Promise.allSettled(ids.slice(from, from + step).map((id) => change(id, options)));
      const errors: unknown[] = outcomes.flatMap((outcome) => (outcome.status === 'rejected' ? [outcome.reason] : []));
      const failures = errors.filter((error) => !isTaskdError(error, ErrorCode.CONFLICT, ErrorCode.NOT_FOUND));
      progress.done += outcomes.length - errors.length;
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
    if (name !== 'states' && !name.endsWith('Ms')) checkedText(value, name);
  }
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
