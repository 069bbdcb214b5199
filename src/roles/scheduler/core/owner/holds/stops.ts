/** The holds that stop runs for a while: an operator's pause, a service's "not now", and low memory. */

import type { OwnReason } from '../../../../../base/reason-sentences.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { wholeApp } from '../../tables/apps/pauses.js';
import { heldBy } from '../../tables/apps/route.js';
import { type Hold, Stage } from './hold.js';

const { RunState } = taskd;

/** See pauses.ts. recalls.ts takes back the runs that workers have prefetched. */
export const pauseHold: Hold = {
  stages: Stage.EARLY | Stage.READY | Stage.PREFETCHED,
  concerns: (_state, _owner, queue) => queue.isPaused,
  closes: () => true,
  reason({ runs, queues }, _owner, row, later) {
    const { app, processor, isPaused } = queues.of(row);
    if (!isPaused) return undefined;
    const pause: OwnReason = app.pauses!.names.has(wholeApp)
      ? { code: 'appPaused' }
      : { code: 'processorPaused', processor };
    const isNext = runs.isLeased(row) || runs.state.get(row) === RunState.READY;
    return isNext ? pause : { code: 'alsoPaused', first: later()!, pause };
  },
};

/** See task-copies.ts. It lasts for one write to the log, so no run shows it as its reason. */
export const taskCopyHold: Hold = {
  stages: 0,
  concerns: (_state, { declarations }, { app }) => declarations.isBehind(app.id),
  isFull: () => true,
  reason: () => undefined,
};

/** See throttles.ts. */
export const throttleHold: Hold = {
  label: 'throttle',
  *firstRuns({ throttles }) {
    for (const { head } of throttles.heldLines()) yield head;
  },
  stages: Stage.READY | Stage.PREFETCHED,
  concerns: (_state, _owner, { app }) => app.throttles !== undefined,
  closes: (_state, _owner, { app: { throttles }, processor, route }) =>
    throttles!.processor.has(processor) || heldBy(route)?.some((name) => throttles!.budget.has(name)) === true,
  skipsSuspect: ({ throttles }, _owner, row) => throttles.holds(row),
  check: ({ throttles }, _owner, row) => (throttles.mayLease(row) ? 'start' : 'moved'),
  reason: ({ throttles }, _owner, row) => throttles.waitReason(row),
  eachDue({ throttles }, _owner, visit, appId) {
    if (appId !== undefined && throttles.ofApp(appId) === undefined) return;
    for (const { head, size } of throttles.heldLines()) visit(head, size);
  },
};

/** See low-memory.ts. */
export const memoryHold: Hold = {
  label: 'memory',
  stages: Stage.QUEUED,
  beforeLeases(_state, { lowMemory, decisions, monoMs }, shortage) {
    lowMemory.review(shortage?.memory, monoMs);
    if (lowMemory.isCounting) decisions.leaveWork();
  },
  concerns: (_state, { lowMemory }) => !lowMemory.isEmpty,
  isFull: (_state, { lowMemory }, queue) => lowMemory.covers(queue),
  // A worker must not stay free for it, because the other runs may free the memory.
  skipsSuspect: ({ queues }, { lowMemory }, row) => lowMemory.covers(queues.of(row)),
  check: (_state, { lowMemory }, row) => (lowMemory.mayLease(row) ? 'start' : 'moved'),
  reason: ({ queues }, { lowMemory }, row) =>
    lowMemory.covers(queues.of(row)) ? { code: 'memory', processor: queues.of(row).processor } : undefined,
  giveBack: ({ lowMemory }) => lowMemory.giveBack(),
};

/** Names the runs that `memoryHold` has stopped between their steps. That comes before their other reasons. */
export const stepMemoryHold: Hold = {
  stages: Stage.ANY,
  reason({ runs }, { lowMemory }, row) {
    const isHeld = runs.state.get(row) === RunState.READY ? lowMemory.holds(row) : lowMemory.hasRefused(row);
    return isHeld ? { code: 'stepMemory' } : undefined;
  },
};
