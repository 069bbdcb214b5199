/** Estimates the memory that a backlog needs, and compares it with what a server would get. */
import { budgetOf, finishingBytesMax, limitFor } from '../../../base/memory-budget.js';
import { byteSize } from '../../../text/quantities.js';
import { type Check, count, fix, ok, unavailable } from './check.js';

/** The data of an idle server, and the reserve for finishing runs. */
const idleBytes = 42 * 1024 * 1024 + finishingBytesMax;
const runBytes = 110;
const keyBytes = 95;
/** Caches take the rest of the budget that is below the alarm. */
const backlogShare = 0.75;

/** The memory limit under which these runs and idempotency keys raise no alarm. */
export function memoryFor(runs: number, keys: number): number {
  return limitFor((idleBytes + runs * runBytes + keys * keyBytes) / backlogShare, 'cgroup');
}

export const memoryCheck: Check = {
  id: 'memory',
  why: 'Every scheduler keeps all unfinished runs and their keys in memory, and refuses new runs when it is nearly full.',
  run({ totalMemoryBytes, cgroups }, { memoryBytes, memoryBytesMax = Number.POSITIVE_INFINITY }) {
    if (totalMemoryBytes === undefined) return unavailable();
    const ownBytes = Math.min(totalMemoryBytes, memoryBytesMax);
    const limit = Math.min(ownBytes, ...(cgroups.memory ?? []).flatMap((each) => [each.maxBytes, each.highBytes]));
    const roomBytes = Math.max(0, backlogShare * budgetOf(limit) - idleBytes);
    const fitting = (bytes: number): string => count(Number((roomBytes / bytes).toPrecision(2)));
    const holds = `${fitting(runBytes)} waiting runs, or ${fitting(runBytes + keyBytes)} with idempotency keys`;
    const found = `${byteSize(limit)} hold about ${holds}; the load needs ${byteSize(memoryBytes)}`;
    // The check `cgroup-memory` reports a cgroup that is too small.
    if (ownBytes >= memoryBytes) return ok(found);
    return fix(found, {
      advice: totalMemoryBytes < memoryBytes ? 'Use a machine with more memory.' : 'Raise --memory-max.',
    });
  },
};
