/** The rows of the records about a whole app. See app-machine.ts. */

import { ErrorCode } from '../../../../../base/errors.js';
import {
  replayRulesCentre,
  replayRulesErasure,
  replayRulesPolicies,
  replayRulesTiming,
} from '../../../../../model/replay-rules.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { cutOffProblem } from '../../derived/cut-offs.js';
import { appDeleted, calendarChanged, limited, paused, workerPaused } from '../audit/app-audit.js';
import { jobDeletions } from '../audit/job-audit.js';
import type { RecordRow } from './record-row.js';

/** An operator can always pause this many processors of an app, and as many workers. */
const fewPauses = 8;

export const APP_LIMITS: RecordRow<taskd.AppLimits> = {
  codec: taskd.AppLimits,
  writer: 'client',
  rules: replayRulesPolicies,
  right: 'manage',
  growth: 'addition',
  addsNothing: ({ queues }, { appId }) => queues.apps.has(appId),
  audit: limited,
  effect: ({ apps }, message, { offset }) => apps.limited(message, offset),
};

export const APP_PAUSE: RecordRow<taskd.AppPause> = {
  codec: taskd.AppPause,
  writer: 'client',
  rules: replayRulesTiming,
  right: 'manage',
  growth: 'addition',
  addsNothing({ queues }, { appId, processor, pause }) {
    const app = queues.apps.get(appId);
    return !pause || (app !== undefined && (processor === '' || (app.pauses?.names.size ?? 0) < fewPauses));
  },
  audit: paused,
  effect: ({ apps }, message, { offset }, appendMs) => apps.paused(message, offset, appendMs),
};

export const WORKER_PAUSE: RecordRow<taskd.WorkerPause> = {
  codec: taskd.WorkerPause,
  writer: 'client',
  rules: replayRulesCentre,
  right: 'manage',
  growth: 'addition',
  addsNothing({ queues }, { appId, pause }) {
    const app = queues.apps.get(appId);
    return !pause || (app !== undefined && (app.pauses?.workers.size ?? 0) < fewPauses);
  },
  audit: workerPaused,
  effect: ({ apps }, message, { offset }, appendMs) => apps.workerPaused(message, offset, appendMs),
};

/** Repeats, for an extra shard of a split app, what was admitted once. */
export const PAUSE_COPY: RecordRow<taskd.PauseCopy> = {
  codec: taskd.PauseCopy,
  writer: 'owner',
  rules: replayRulesTiming,
  settles: 'nothing',
  growth: 'none',
  audit: 'none',
  effect: ({ apps }, message) => apps.pausesCopied(message),
};

export const CALENDAR_PUT: RecordRow<taskd.CalendarPut> = {
  codec: taskd.CalendarPut,
  writer: 'client',
  rules: replayRulesPolicies,
  right: 'manage',
  growth: 'addition',
  addsNothing({ queues }, { appId, calendar, remove }) {
    if (!calendar || remove) return true;
    const { name, days, workdays } = calendar as taskd.Calendar;
    return days.length + workdays.length <= (queues.apps.get(appId)?.calendars.get(name)?.size ?? -1);
  },
  // The days are packed in the record, and entries of a set in the state.
  expansion: 12,
  mayFreeMuch: true,
  audit: (state, { appId, calendar }) => calendarChanged(state, appId, calendar?.name ?? ''),
  effect: ({ apps }, message, { offset }) => apps.calendarPut(message, offset),
};

export const APP_DELETE: RecordRow<taskd.AppDelete> = {
  codec: taskd.AppDelete,
  writer: 'client',
  rules: replayRulesPolicies,
  right: 'manage',
  growth: 'none',
  mayFreeMuch: true,
  audit: appDeleted,
  slicedAudit: jobDeletions,
  *slicedEffect({ state, eraser, batches, apps }, { appId, force, erase }, { offset }, appendMs) {
    const problem = force ? '' : yield* cutOffProblem(state, appId);
    if (problem !== '') return state.refuse(offset, ErrorCode.CONFLICT, problem);
    const erases = erase && state.rules >= replayRulesErasure;
    if (erases && !(yield* eraser.appErased(appId, offset, appendMs))) return false;
    batches.appDeleted(appId);
    return yield* apps.deleted(appId, offset, appendMs);
  },
};
