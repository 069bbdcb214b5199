/** The rows of the records about what workers declare. See task-table.ts. */

import { replayRulesConversations, replayRulesDeclarations } from '../../../../../model/replay-rules.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { applyWaiver } from '../runs/waivers.js';
import type { RecordRow } from './record-row.js';
import { itsRun } from './settling.js';

export const TASK_DECLARED: RecordRow<taskd.TaskDeclared> = {
  codec: taskd.TaskDeclared,
  writer: 'owner',
  rules: replayRulesDeclarations,
  settles: 'nothing',
  growth: 'none',
  audit: 'none',
  effect({ state }, message, { offset }, appendMs) {
    state.observer?.declarations.settled(message);
    if (message.ofWorkers != null && state.rules >= replayRulesConversations) return state.tasks.regrouped(message);
    if (!state.limitChanges.declared(message, offset, appendMs)) return false;
    state.observer?.declarations.schedules.review(message.appId, [message.name]);
    state.observer?.preparations.declared(state.tasks.find(message.appId, message.name)!);
    return true;
  },
};

export const RUN_PREPARED: RecordRow<taskd.RunPrepared> = {
  codec: taskd.RunPrepared,
  writer: 'owner',
  rules: replayRulesDeclarations,
  settles: itsRun,
  growth: 'decision',
  audit: 'none',
  effect: ({ creator }, message, { offset }, appendMs) => creator.preparer.prepared(message, offset, appendMs),
};

export const RUN_WAIVED: RecordRow<taskd.RunWaived> = {
  codec: taskd.RunWaived,
  writer: 'owner',
  rules: replayRulesDeclarations,
  settles: itsRun,
  growth: 'none',
  audit: 'none',
  effect: ({ state, runs }, message) => applyWaiver(state, runs.waiting, message),
};
