/** The rows of the records that erase runs, let them expire, or make the shard forget them. See eraser.ts. */

import {
  replayRulesDefaults,
  replayRulesErasure,
  replayRulesFullDisk,
  replayRulesTogether,
} from '../../../../../model/replay-rules.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { retained } from '../audit/app-audit.js';
import { erased } from '../audit/run-audit.js';
import type { RecordRow } from './record-row.js';

export const RUN_ERASE: RecordRow<taskd.RunErase> = {
  codec: taskd.RunErase,
  writer: 'client',
  rules: replayRulesErasure,
  right: 'manage',
  growth: 'none',
  mayFreeMuch: true,
  audit: erased,
  slicedEffect: ({ eraser }, message, { offset }, appendMs) => eraser.erased(message, offset, appendMs),
};

export const APP_RETENTION: RecordRow<taskd.AppRetention> = {
  codec: taskd.AppRetention,
  writer: 'client',
  rules: replayRulesErasure,
  right: 'manage',
  growth: 'addition',
  addsNothing: ({ queues }, { appId }) => queues.apps.has(appId),
  audit: retained,
  effect: ({ eraser }, message, { offset }, appendMs) => eraser.retained(message, offset, appendMs),
};

export const RUNS_EXPIRED: RecordRow<taskd.RunsExpired> = {
  codec: taskd.RunsExpired,
  writer: 'owner',
  rules: replayRulesErasure,
  settles: 'nothing',
  growth: 'none',
  mayFreeMuch: true,
  audit: 'none',
  *slicedEffect({ eraser }, message, { offset }, appendMs) {
    yield* eraser.expired(message, offset, appendMs);
    return true;
  },
};

export const ERASURES_DONE: RecordRow<taskd.ErasuresDone> = {
  codec: taskd.ErasuresDone,
  writer: 'owner',
  rules: replayRulesErasure,
  settles: 'nothing',
  growth: 'none',
  audit: 'none',
  *slicedEffect({ state }, message, _record, appendMs) {
    yield* state.erasures.done(message, appendMs);
    // Not with the erasure itself, so that a client that was refused just before it still gets its reason.
    if (state.rules >= replayRulesTogether) state.verdicts.dropMessages(message.relayedBefore);
    return true;
  },
};

export const RUNS_FORGOTTEN: RecordRow<taskd.RunsForgotten> = {
  codec: taskd.RunsForgotten,
  writer: 'owner',
  rules: replayRulesFullDisk,
  settles: 'nothing',
  growth: 'none',
  mayFreeMuch: true,
  audit: 'none',
  *slicedEffect({ state, runs }, message, _record, appendMs) {
    yield* runs.memory.forgotten(message);
    if (state.rules < replayRulesDefaults) return true;
    yield* state.receipts.sweepAll(appendMs);
    if (message.auditBytes != null) yield* state.audit.shrink(message.auditBytes);
    return true;
  },
};
