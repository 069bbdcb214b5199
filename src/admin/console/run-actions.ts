import type { Reason } from '../../base/reason.js';
import type { Action } from './actions.js';
import { pathOf } from './api.js';
import type { Erased, Labels, Run } from './generated/api.js';
import { mayManage, maySubmit } from './rights.js';
import { canCancel, isDeadLetter } from './run-states.js';
import { reasonsIn } from './run-tree.js';
import type { Send } from './sender.js';
import { text } from './texts.js';

const erasedNamedMax = 20;

export const cancelRun: Action<Run> = {
  name: 'cancelRun',
  isAllowed: maySubmit,
  applies: canCancel,
  perform: ({ id }, send) => send('POST', pathOf(['runs', id, 'cancel']), { force: false }),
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
  applies: ({ state, waitReason, due }) => {
    // While a run is undone, `due` is still that of its last attempt.
    const isEarly = state === 'CANCELLING' || Date.parse(due!) > Date.now();
    const isEndable = ({ code }: Reason): boolean =>
      endableCodes.includes(code) || (isEarly && delayCodes.includes(code));
    return state !== 'RUNNING' && reasonsIn(waitReason).some(isEndable);
  },
  perform: ({ id }, send) => send('POST', pathOf(['runs', id, 'retry-now'])),
};

export const catchUp: Action<Run> = {
  name: 'catchUp',
  isAllowed: maySubmit,
  question: 'catchUpNote',
  look: 'danger',
  applies: (run) => reasonsIn(run.waitReason).some(({ code }) => code === 'mismatch'),
  perform: ({ id }, send) => send('POST', pathOf(['runs', id, 'catch-up'])),
};

export const skipUndoing: Action<Run> = {
  name: 'skipUndoing',
  isAllowed: maySubmit,
  question: 'skipUndoingSure',
  look: 'danger',
  applies: ({ state }) => state === 'CANCELLING',
  perform: ({ id }, send) => send('POST', pathOf(['runs', id, 'cancel']), { force: true }),
};

export const replayRun: Action<Run> = {
  name: 'replay',
  isAllowed: maySubmit,
  applies: isDeadLetter,
  perform: ({ id }, send) => replayWith(send, id),
};

export const purgeRun: Action<Run> = {
  name: 'purge',
  isAllowed: mayManage,
  question: 'purgeSure',
  applies: isDeadLetter,
  perform: ({ id }, send) => send('POST', pathOf(['runs', id, 'purge'])),
};

export const eraseRun: Action<Run> = {
  name: 'erase',
  isAllowed: mayManage,
  question: 'eraseSure',
  look: 'danger',
  applies: ({ isErased }) => !isErased,
  perform: ({ id }, send) => send('POST', pathOf(['runs', id, 'erase'])),
  warningOf: (results) =>
    undoIncompleteText(results.flatMap((each) => (each as Erased | undefined)?.undoIncomplete ?? [])),
};

export const eraseNotUndone: Action<Run> = {
  ...eraseRun,
  name: 'eraseNotUndone',
  applies: ({ isErased, isUndoIncomplete }) => !isErased && isUndoIncomplete === true,
  notesOn: () => [text('eraseUndoIncomplete')],
  perform: ({ id }, send) => send('POST', pathOf(['runs', id, 'erase']), { withUndoIncomplete: true }),
};

/** Names the runs in the answers of an erasure. Empty if there are none. */
export function undoIncompleteText(given: readonly string[] = []): string {
  const ids = [...new Set(given)];
  if (ids.length === 0) return '';
  const more = ids.length > erasedNamedMax ? ` ${text('moreRuns', ids.length - erasedNamedMax)}` : '';
  return text('erasedUndoRuns', ids.slice(0, erasedNamedMax).join(', ') + more);
}

export type Startable = Pick<Run, 'app' | 'job' | 'processor' | 'labels' | 'settings' | 'taskSettings'> &
  Partial<Pick<Run, 'id'>>;

/** The fields of a request that starts a run. */
export interface Given {
  arguments?: unknown;
  argumentsTypes?: null;
  /** The run whose arguments were copied. The server keeps their types. */
  typesFrom?: string;
  labels?: Labels | null;
  /** Only for a replay. */
  fromStep?: string;
  /** Only for a job. */
  worker?: string;
}

/** Starts a run of `job`, or a one-off run of `processor` if `job` is null. Resolves with the new run's id. */
export async function startRun(send: Send, { id, app, job, processor }: Startable, given: object): Promise<string> {
  const path = job === null ? pathOf(['apps', app, 'runs']) : pathOf(['apps', app, 'jobs', job, 'run']);
  const switchedOff = id === undefined ? undefined : ['idempotencyKey'];
  const body = job === null ? { processor, switchedOff, byHand: true, ...given } : given;
  return (await send<{ id: string }>('POST', path, body)).id;
}

/** Replays a dead letter. Resolves with the new run's id. */
export async function replayWith(send: Send, id: string, given?: Given): Promise<string> {
  return (await send<{ id: string }>('POST', pathOf(['runs', id, 'replay']), given)).id;
}
