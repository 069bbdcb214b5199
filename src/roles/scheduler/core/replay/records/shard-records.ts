/** The rows of the records about the shard itself: its owner, and the cleaning of its log. */

import {
  replayRulesCheckpoints,
  replayRulesDefaults,
  replayRulesFirst,
  replayRulesStopping,
  replayRulesTogether,
} from '../../../../../model/replay-rules.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { type CarryOutline, carryOutline } from '../../tables/log/log-space.js';
import { noteRunsUnderWay } from '../runs/earlier-rules.js';
import type { RecordRow } from './record-row.js';

/** Each new receipt makes a few old ones expire. A checkpoint does that for a shard that gets no more signals. */
const sweptReceiptsMax = 20_000;

/**
 * Makes its writer the owner of the shard. The *generation* counts how often the shard has been acquired. An Acquire is
 * void unless it has the current generation + 1. A lower number means that another process has acquired the shard in the
 * meantime. A higher number is invalid: if jumps were allowed, one record could jump to the maximum value and leave no
 * generation for the next owner.
 */
export const ACQUIRE: RecordRow<taskd.Acquire> = {
  codec: taskd.Acquire,
  writer: 'any owner',
  rules: replayRulesFirst,
  growth: 'none',
  audit: 'none',
  *slicedEffect({ state, runs }, message, { offset }) {
    const { ownership } = state;
    if (message.generation !== ownership.generation + 1) return false;
    if (message.rules > state.rules) {
      const wasFirst = state.rules === replayRulesFirst;
      const getsTogether = state.rules < replayRulesTogether && message.rules >= replayRulesTogether;
      if (state.rules < replayRulesStopping && message.rules >= replayRulesStopping) yield* noteRunsUnderWay(state);
      state.rules = message.rules;
      if (message.rules >= replayRulesDefaults) state.logCopiesFrom ??= offset;
      if (getsTogether) state.ancestorsFrom = offset;
      if (getsTogether) yield* state.recencies.rulesChanged(yield* state.runs.rowsById());
      if (wasFirst) runs.rulesChanged();
    }
    state.jobBatches.staged.clear();
    ownership.epoch = offset;
    ownership.generation = message.generation;
    ownership.owner = message.owner;
    ownership.host = message.address?.host ?? '';
    ownership.port = message.address?.port ?? 0;
    return true;
  },
};

/** The shard has no owner until the next Acquire. */
export const RELEASE: RecordRow<taskd.Release> = {
  codec: taskd.Release,
  writer: 'owner',
  rules: replayRulesFirst,
  settles: 'nothing',
  growth: 'none',
  audit: 'none',
  effect({ state }, _message, { offset }) {
    Object.assign(state.ownership, { epoch: offset, owner: '', host: '', port: 0 });
    return true;
  },
};

/** Its value is no message. Only the loader reads it. */
export const CHECKPOINT_PIECE: RecordRow<Uint8Array> = {
  codec: { decode: (value) => value },
  writer: 'any owner',
  rules: replayRulesCheckpoints,
  growth: 'none',
  audit: 'none',
  rawEffect: () => true,
};

export const CHECKPOINT: RecordRow<taskd.Checkpoint> = {
  codec: taskd.Checkpoint,
  writer: 'owner',
  rules: replayRulesCheckpoints,
  settles: 'nothing',
  growth: 'none',
  audit: 'none',
  effect({ state }, message, _record, appendMs) {
    state.space.checkpoint = message;
    state.receipts.sweep(appendMs, sweptReceiptsMax);
    return true;
  },
};

export const CARRY: RecordRow<CarryOutline> = {
  codec: carryOutline,
  writer: 'owner',
  rules: replayRulesCheckpoints,
  settles: 'nothing',
  growth: 'none',
  audit: 'none',
  effect: ({ state }, outline, record) => state.space.carried(outline, record),
};

export const SHARD_HEAD: RecordRow<taskd.ShardHead> = {
  codec: taskd.ShardHead,
  writer: 'owner',
  rules: replayRulesCheckpoints,
  settles: 'nothing',
  growth: 'none',
  audit: 'none',
  effect: ({ state }, message) => state.space.headed(message),
};
