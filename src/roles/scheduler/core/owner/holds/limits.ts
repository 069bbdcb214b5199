/** The concurrency and the rate of apps. */

import type { taskd } from '../../../../../net/wire/generated/messages.js';
import type { ReadyQueue } from '../../tables/apps/ready-queue.js';
import { rateReason } from '../../tables/log/rate-window.js';
import type { Owner } from '../shared/owner.js';
import { type Hold, Stage } from './hold.js';
import { appBlockers } from './limit-blockers.js';

/** See app-limits.ts. */
export const appLimitHold: Hold = {
  label: 'app',
  stages: Stage.QUEUED,
  beforeLeases: (_state, { appLimits }) => appLimits.review(),
  concerns: (_state, { appLimits }, { app }) => Number.isFinite(appLimits.allowanceOf(app)) || app.limits !== undefined,
  isFull({ logClock }, owner, queue) {
    const limit = limitOf(owner, queue);
    // Leases that haven't been read back count towards the rate, but aren't in the window yet. So it may be empty.
    const waitMs = limit === 'rate' ? queue.app.window.waitMs(logClock.nowMs) : undefined;
    if (waitMs !== undefined) owner.timers.lookAgainIn(Math.ceil(waitMs));
    return limit !== undefined || owner.appLimits.allowanceOf(queue.app) <= 0;
  },
  reason({ queues }, owner, row) {
    const { limits } = queues.of(row).app;
    const limit = limitOf(owner, queues.of(row));
    if (limit === 'concurrency') return { code: 'appConcurrency', limit: limits!.concurrency };
    if (limit === 'rate') return { code: 'appRate', limit: rateReason(limits!.rate as taskd.Rate) };
    return owner.appLimits.isLeftNothing(queues.of(row).app) ? { code: 'appShards' } : undefined;
  },
  blockers: appBlockers,
};

/** A rate doesn't hold up runs that go on after a suspension. */
function limitOf({ appLimits }: Owner, { app, route }: ReadyQueue): 'concurrency' | 'rate' | undefined {
  const limit = appLimits.reached(app);
  return limit === 'rate' && route?.steps === 'resumed' ? undefined : limit;
}
