import { ErrorCode } from '../../../../src/base/errors.js';
import { replayRulesFirst, replayRulesFloor, replayRulesNewest } from '../../../../src/model/replay-rules.js';
import { commonRules } from '../../../../src/roles/scheduler/queries/common-rules.js';
import type { ShardDriver } from '../../../../src/roles/scheduler/shard/shard-driver.js';
import t from '../../../support/tap.js';

/** The common rules of an upgraded shard and a second one. */
function beside(rules: number, state: Partial<ShardDriver> = {}): number {
  const upgraded = { shard: 0, core: { rules: replayRulesNewest } };
  return commonRules([upgraded, { shard: 1, core: { rules }, ...state }] as ShardDriver[]);
}

t.test('the shard with the oldest rules decides, unless it is damaged', async (t) => {
  t.equal(beside(replayRulesNewest), replayRulesNewest);
  t.equal(beside(replayRulesFloor), replayRulesFloor);
  t.equal(beside(replayRulesFloor, { isDamaged: true }), replayRulesNewest);
});

t.test('a shard that is new or loading is no sign of an upgrade', async (t) => {
  const notReady = { code: ErrorCode.NOT_READY, message: /shard 1/ };
  t.throws(() => beside(replayRulesFirst), notReady);
  t.throws(() => beside(replayRulesFloor, { isLoading: true }), notReady);
  t.equal(beside(replayRulesNewest, { isLoading: true }), replayRulesNewest);
});
