import { hasOnlyLabels } from '../../../model/labels.js';
import type { taskd } from '../../../net/wire/generated/messages.js';
import type { AppDirectory } from '../apps/app-directory.js';
import type { ShardDriver } from '../shard/shard-driver.js';

/** The run that calls: its shard, and the app and the processors of its worker. */
interface Calling {
  readonly shard: number;
  readonly appId: number;
  readonly processors: readonly string[];
}

/**
 * Returns the `Step.child_shard` of a call: null if the child stays with its caller, otherwise the home shard of the
 * child's app. In an extra shard of a split app, a child stays only if a client could have submitted it there, and if
 * its caller's worker has the processor: that worker is known to follow the split.
 * A call that can adopt an earlier child goes to that child's shard.
 */
export function childShard(
  { apps, drivers }: { readonly apps: AppDirectory; readonly drivers: readonly ShardDriver[] },
  { shard, appId, processors }: Calling,
  run: number,
  step: taskd.Step,
): number | null {
  const child = step.child!;
  const home = apps.withId(child.appId!)!.shard;
  if (child.appId !== appId) return home;
  for (const place of shard === home ? [home] : [shard, home]) {
    const origin = drivers[shard]!.core.calls.originOf(run, step.name, place === shard ? -1 : shard);
    if (origin !== undefined && drivers[place]!.core.calls.earlierChild(appId, origin) !== undefined) return place;
  }
  if (shard === home) return null;
  const { policy, runAtMs, delayMs, idempotencyKey, argumentsArtifact, processor } = child;
  const isPlain = hasOnlyLabels(policy) && runAtMs == null && !delayMs && !idempotencyKey && !argumentsArtifact;
  const isOpen =
    apps.splits.of(appId)?.open.includes(shard) && drivers[home]!.core.views.app(appId)?.limits === undefined;
  return isPlain && isOpen && processors.includes(processor!) ? null : home;
}
