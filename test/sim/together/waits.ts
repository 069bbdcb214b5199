/** When each run has existed, had a slot, and waited. Of the scheduler's times, only those of creation, fire and end are used. */
import { worldEpochMs } from '../../../src/runtime/sim/sim-clock.js';
import { groupBy } from '../budgets/notes.js';
import type { Known, Ledger, Period, Stay } from './ledger.js';
import { batch, napMsMax } from './processors.js';
import { usualRetry } from './recipes.js';

/** Jitter lengthens a retry's delay by at most this factor. */
const jitterMax = 1.1;

/** A time in which an unfinished run has no slot. */
export interface Wait extends Period {
  /** From then on, the run certainly waits for no timer of its own. */
  readonly dueMs: number;
  readonly after: Stay | undefined;
}

/** From a run's creation until its end. If one of these is unknown, the period is open on that side. */
export interface RunLife extends Period {
  readonly run: Known;
  readonly stays: readonly Stay[];
  readonly waits: readonly Wait[];
}

export function livesOf({ runs, workers }: Ledger): RunLife[] {
  const allStays = workers.flatMap(({ stays }) => stays).sort((a, b) => a.fromMs - b.fromMs);
  const staysByRun = groupBy(allStays, ({ runId }) => runId);
  return runs.map((run) => {
    const stays = staysByRun.get(run.id) ?? [];
    const fromMs = run.view === undefined ? 0 : run.view.createdMs - worldEpochMs;
    const toMs = run.hasEnded ? run.view!.endedMs - worldEpochMs : Number.POSITIVE_INFINITY;
    const waits = [undefined, ...stays].flatMap((after, i): Wait[] => {
      const isOver = i === stays.length && after?.outcome === 'completed';
      const dueMs = (after ? nextDueMs(run, after) : firstDueMs(run, fromMs)) + (run.has('batch') ? batch.waitMs : 0);
      return isOver ? [] : [{ fromMs: after?.toMs ?? fromMs, toMs: stays[i]?.fromMs ?? toMs, dueMs, after }];
    });
    return { run, fromMs, toMs, stays, waits };
  });
}

function firstDueMs(run: Known, createdMs: number): number {
  const { delayMs = 0, jitterMs = 0, debounce } = run.settings;
  const firedMs = (run.view?.fireMs ?? 0) - worldEpochMs + jitterMs;
  // A replay takes over the sleeps of its dead letter.
  const sleepMs = run.replayOf && run.has('steps') ? napMsMax : 0;
  return Math.max(firedMs, createdMs + Math.max(delayMs, sleepMs, debounce?.delayMs ? debounce.maxDelayMs! : 0));
}

function nextDueMs({ settings }: Known, { outcome, toMs }: Stay): number {
  if (outcome === 'throttled') return toMs;
  if (outcome === 'suspended') return toMs + napMsMax;
  return toMs + jitterMax * Math.max(...(settings.retry?.delaysMs ?? usualRetry.delaysMs));
}
