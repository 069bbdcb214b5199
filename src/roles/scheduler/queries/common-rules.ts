import { notReady } from '../../../base/errors.js';
import { floorRelease, ownRelease } from '../../../model/releases.js';
import type { ShardDriver } from '../shard/shard-driver.js';

/** The replay rules that all shards have. A damaged shard doesn't count, so that it holds up no app of another shard. */
export function commonRules(drivers: readonly ShardDriver[]): number {
  const behind = drivers.filter(({ isDamaged, core }) => !isDamaged && core.rules < ownRelease.rules);
  const unknown = behind.find(({ isLoading, core }) => isLoading || core.rules < floorRelease.rules);
  if (unknown !== undefined) throw notReady(`shard ${unknown.shard} is not in service yet: try again`, 100);
  return Math.min(ownRelease.rules, ...behind.map(({ core }) => core.rules));
}
