import { pathOf, send } from './api.js';
import type { Erased, Job, Labels, Run } from './generated/api.js';
import { notify } from './notices.js';
import { may } from './rights.js';
import { canCancel, isActive, isDeadLetter } from './run-states.js';
import { reasonsIn } from './run-tree.js';
import { type TextKey, text } from './texts.js';

/** An operation on one or more rows of a list. */
export interface Action<T> {
  readonly name: TextKey;
  applies(row: T): boolean;
  /** True if the user has the right to do this to the row. */
  isAllowed?(row: T): boolean;
  perform(row: T): Promise<unknown>;
  /** Makes a text from the results of `perform` that the user must see, or ''. */
  warningOf?(results: readonly unknown[]): string;
  /**
   * Confirmation prompt shown before the action. `{0}` is replaced by the row's name if the action applies to one row,
   * and by the number of rows otherwise.
   */
  readonly question?: TextKey;
  /** The class of the action's own button. */
  readonly look?: 'main' | 'danger';
}

/** True if the action applies to the row, and the user has the right for it. */
export const isOffered = <T>(action: Action<T>, row: T): boolean =>
  action.applies(row) && action.isAllowed?.(row) !== false;

const erasedNamedMax = 20;

const mayManage = ({ app }: { app: string }): boolean => may('manage', app);
const maySubmit = ({ app }: { app: string }): boolean => may('submit', app);

const jobPath = ({ app, name }: Job): string => pathOf(['apps', app, 'jobs', name]);

export const pauseJob: Action<Job> = {
  name: 'pause',
  isAllowed: mayManage,
  applies: ({ paused }) => !paused,
  perform: (job) => send('PATCH', jobPath(job), { paused: true }),
};

export const resumeJob: Action<Job> = {
  name: 'resume',
  isAllowed: mayManage,
  applies: ({ paused }) => paused,
  perform: (job) => send('PATCH', jobPath(job), { paused: false }),
};

/** Runs a job with its stored arguments. */
export const runJob: Action<Job> = {
  name: 'runNow',
  isAllowed: maySubmit,
  applies: () => true,
  perform: (job) => send('POST', `${jobPath(job)}/run`),
};

export const removeJob: Action<Job> = {
  name: 'remove',
  isAllowed: mayManage,
  question: 'removeSure',
  applies: () => true,
  perform: (job) => send('DELETE', jobPath(job)),
};

export const cancelRun: Action<Run> = {
  name: 'cancelRun',
  isAllowed: maySubmit,
  applies: canCancel,
  perform: ({ id }) => send('POST', pathOf(['runs', id, 'cancel']), { force: false }),
};

/** The reasons of a run that waits until it is due. */
export const delayCodes: readonly string[] = ['time', 'retry', 'debounceQuiet'];

/** The reasons of other waits that "Try now" ends. */
const endableCodes: readonly string[] = ['stepRetry', 'budgetThrottled', 'keyThrottled', 'processorThrottled'];

export const retryNow: Action<Run> = {
  name: 'retryNow',
  isAllowed: maySubmit,
  look: 'main',
  // A sleep, a wait for a signal or a child, and a step's wait at its worker can't be cut short.
  applies: (run) =>
    !isActive(run) &&
    reasonsIn(run.waitReason).some(
      ({ code }) => endableCodes.includes(code) || (delayCodes.includes(code) && Date.parse(run.due!) > Date.now()),
    ),
  perform: ({ id }) => send('POST', pathOf(['runs', id, 'retry-now'])),
};

export const catchUp: Action<Run> = {
  name: 'catchUp',
  isAllowed: maySubmit,
  question: 'catchUpNote',
  look: 'danger',
  applies: (run) => reasonsIn(run.waitReason).some(({ code }) => code === 'mismatch'),
  perform: ({ id }) => send('POST', pathOf(['runs', id, 'catch-up'])),
};

export const skipUndoing: Action<Run> = {
  name: 'skipUndoing',
  isAllowed: maySubmit,
  question: 'skipUndoingSure',
  look: 'danger',
  applies: ({ state }) => state === 'CANCELLING',
  perform: ({ id }) => send('POST', pathOf(['runs', id, 'cancel']), { force: true }),
};

export const replayRun: Action<Run> = {
  name: 'replay',
  isAllowed: maySubmit,
  applies: isDeadLetter,
  perform: ({ id }) => replayWith(id),
};

export const purgeRun: Action<Run> = {
  name: 'purge',
  isAllowed: mayManage,
  question: 'purgeSure',
  applies: isDeadLetter,
  perform: ({ id }) => send('POST', pathOf(['runs', id, 'purge'])),
};

export const eraseRun: Action<Run> = {
  name: 'erase',
  isAllowed: mayManage,
  question: 'eraseSure',
  look: 'danger',
  applies: ({ isErased }) => !isErased,
  perform: ({ id }) => send('POST', pathOf(['runs', id, 'erase'])),
  warningOf: (results) =>
    undoIncompleteText(results.flatMap((each) => (each as Erased | undefined)?.undoIncomplete ?? [])),
};

/** Names the runs in the answers of an erasure. Empty if there are none. */
export function undoIncompleteText(given: readonly string[] = []): string {
  const ids = [...new Set(given)];
  if (ids.length === 0) return '';
  const more = ids.length > erasedNamedMax ? ` ${text('moreRuns', ids.length - erasedNamedMax)}` : '';
  return text('erasedUndoRuns', ids.slice(0, erasedNamedMax).join(', ') + more);
}

/** Maximum number of concurrent requests. Stays below the browser's limit of six connections per server. */
const parallelMax = 4;
/** Maximum number of rows that a notice names. */
const namedMax = 5;

/** Performs an action on every applicable row and shows the outcome. Resolves with false if the user declines. */
export async function performAll<T>(
  action: Action<T>,
  rows: readonly T[],
  nameOf: (row: T) => string,
): Promise<boolean> {
  const left = rows.filter((row) => isOffered(action, row));
  const what = left.length === 1 ? nameOf(left[0]!) : text('manyRows', left.length);
  if (action.question !== undefined && !confirm(text(action.question, what))) return false;
  const done: string[] = [];
  const results: unknown[] = [];
  const errors: string[] = [];
  const work = async (): Promise<void> => {
    for (let row = left.shift(); row !== undefined; row = left.shift()) {
      const name = nameOf(row);
      await action.perform(row).then(
        (result) => {
          done.push(name);
          results.push(result);
        },
        (error: Error) => errors.push(`${name}: ${error.message}`),
      );
    }
  };
  await Promise.all(Array.from({ length: parallelMax }, work));
  const name = text(action.name);
  const targets = [...done.slice(0, namedMax), ...(done.length > namedMax ? ['…'] : [])].join(', ');
  const outcome =
    errors.length === 0
      ? text('doneWith', name, done.length, targets)
      : text('failed', name, done.length, errors.length, errors[0]!);
  const warning = action.warningOf?.(results) ?? '';
  notify(warning === '' ? outcome : `${outcome} · ${warning}`, errors.length > 0 || warning !== '');
  return true;
}

export type Startable = Pick<Run, 'app' | 'job' | 'processor' | 'labels' | 'settings'> & Partial<Pick<Run, 'id'>>;

/** The fields of a request that starts a run. */
export interface Given {
  arguments?: unknown;
  argumentsTypes?: null;
  /** The run whose arguments were copied. The server keeps their types. */
  typesFrom?: string;
  labels?: Labels | null;
  /** Only for a job. */
  worker?: string;
}

/** Starts a run of `job`, or a one-off run of `processor` if `job` is null. Resolves with the new run's id. */
export async function startRun({ id, app, job, processor, settings = {} }: Startable, given: Given): Promise<string> {
  // With the idempotency key, the submission would be a duplicate of the earlier run.
  const { idempotencyKey: _key, idempotencyMs: _keyMs, ...copied } = settings;
  const path = job === null ? pathOf(['apps', app, 'runs']) : pathOf(['apps', app, 'jobs', job, 'run']);
  const switchedOff = id === undefined ? undefined : ['idempotencyKey'];
  const body = job === null ? { processor, ...copied, switchedOff, byHand: true, ...given } : given;
  return (await send<{ id: string }>('POST', path, body)).id;
}

/** Replays a dead letter. Resolves with the new run's id. */
export async function replayWith(id: string, given?: Given): Promise<string> {
  return (await send<{ id: string }>('POST', pathOf(['runs', id, 'replay']), given)).id;
}
