import { schedulerService } from '../../../discovery/instance.js';
import type { Registry } from '../../../discovery/registry.js';
import { replayRulesFirst, replayRulesNewest } from '../../../model/replay-rules.js';
import type { Clock } from '../../../runtime/clock.js';
import { elapse } from '../../../runtime/waiting.js';

/** The key in a scheduler's registry metadata that holds the newest replay rules that it supports. */
export const replayRulesKey = 'replayRules';

/** How long to wait for the name servers. On timeout, `replayRulesFirst` is used. */
const answerMsMax = 2_000;

/**
 * Returns the newest version of the replay rules (see model/replay-rules.ts) that every registered scheduler knows.
 * Ignores this node's own registration (`nodeId`), which may be left over from before a restart. If no name server
 * answers, returns the oldest version, `replayRulesFirst`. That fallback merely delays the switch to newer rules,
 * because a shard's owner calls this function again later.
 */
export async function commonReplayRules(clock: Clock, discovery: Promise<Registry>, nodeId: string): Promise<number> {
  const late = elapse(clock, answerMsMax).then(() => replayRulesFirst);
  return Promise.race([late, known(discovery, nodeId).catch(() => replayRulesFirst)]);
}

async function known(discovery: Promise<Registry>, nodeId: string): Promise<number> {
  const schedulers = await (await discovery).known(schedulerService);
  const others = schedulers.filter(({ instanceId }) => instanceId !== nodeId);
  return Math.min(
    replayRulesNewest,
    ...others.map(({ metadata }) => Number(metadata[replayRulesKey] ?? replayRulesFirst)),
  );
}
