/**
 * Counts the runs of the history for a chart, block by block, newest first. No counters are kept between calls, so a
 * chart always agrees with a search, also after a crash. Like a search, a call ends after a limited time, and the caller
 * asks for the next page.
 */

import { Backlog, type ChartSpan } from '../../../model/chart.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import type { Clock } from '../../../runtime/clock.js';
import { elapse } from '../../../runtime/waiting.js';
import { isDead } from './block-builder.js';
import { type BlockTimes, jobKey } from './block-times.js';
import { type Hidden, hasExpired } from './erasures.js';
import type { HistoryView, SearchedBlock } from './search.js';

const pageMsMax = 100;
/** Counting yields to the event loop after this long, so that the broker can handle other requests. */
const turnMs = 5;
/** Number of blocks to prefetch. */
const aheadMax = 8;

export interface ChartQuery {
  readonly span: ChartSpan;
  readonly isWanted: (app: string) => boolean;
  /** If empty, all runs of the wanted apps count. */
  readonly job: string;
  /** Count only runs whose offset in taskd.history is below this value. */
  readonly before: number;
}

export interface ChartPage {
  readonly steps: taskd.ChartStep[];
  readonly backlog: Backlog;
  /** Runs that ended before this time may be in a damaged block. */
  damagedUntilMs: number;
  /** The value of `ChartQuery.before` for the next page. Undefined if there are no more runs. */
  next: number | undefined;
}

/** Counts erased runs, but not expired ones. */
export async function chartBlocks(clock: Clock, view: HistoryView, query: ChartQuery): Promise<ChartPage> {
  const { span, before } = query;
  const steps = Array.from({ length: span.steps }, () => new taskd.ChartStep(noRuns));
  const page: ChartPage = { steps, backlog: new Backlog(span), damagedUntilMs: 0, next: undefined };
  const candidates = view.blocks.filter(({ base, untilMs }) => base < before && untilMs >= span.sinceMs);
  const startedMs = clock.monotonicMs();
  let turnedMs = startedMs;
  for (const [i, block] of candidates.entries()) {
    const end = Math.min(before, block.end);
    if (i > 0 && clock.monotonicMs() - startedMs > pageMsMax) return { ...page, next: end };
    for (const next of candidates.slice(i + 1, i + 1 + aheadMax)) next.times().catch(() => {});
    try {
      const times = await block.times();
      const count = block.overlaps || before < block.end ? await runsBelow(block, end) : times.states.length;
      countRuns(times, count, query, view.hidden, page);
    } catch (error) {
      if (view.failed(block, error)) break;
      page.damagedUntilMs = Math.max(page.damagedUntilMs, block.untilMs + 1);
    }
    if (clock.monotonicMs() - turnedMs > turnMs) {
      await elapse(clock, 0);
      turnedMs = clock.monotonicMs();
    }
  }
  return page;
}

const noRuns = { succeeded: 0, failed: 0, started: 0, waitSumMs: 0, waitMaxMs: 0, durationSumMs: 0, durationMaxMs: 0 };

async function runsBelow(block: SearchedBlock, end: number): Promise<number> {
  const { offsets, count } = await block.index();
  return offsets.subarray(0, count).findLastIndex((offset) => offset < end) + 1;
}

/** Adds the block's first `count` runs to `page`. */
function countRuns(times: BlockTimes, count: number, query: ChartQuery, hidden: Hidden, page: ChartPage): void {
  const { steps, backlog } = page;
  const { endedMs, waitsMs, durationsMs, jobs, apps, states } = times;
  const { sinceMs, stepMs } = query.span;
  const isWanted = times.appNames.map(query.isWanted);
  const expiries = times.appNames.map((app) => hidden.expiryOf(app));
  const hasJob = query.job !== '';
  const job = hasJob ? jobKey(times, query.job) : 0;
  if (job < 0 || !isWanted.includes(true)) return;
  for (let i = 0; i < count; i++) {
    if ((hasJob && jobs[i] !== job) || !isWanted[apps[i]!] || endedMs[i]! < sinceMs) continue;
    if (hasExpired(expiries[apps[i]!], states[i]!, endedMs[i]!)) continue;
    const waitMs = waitsMs[i]!;
    const durationMs = durationsMs[i]!;
    const waitEndMs = endedMs[i]! - Math.max(0, durationMs);
    if (waitMs > 0) backlog.add(waitEndMs - waitMs, waitEndMs);
    const step = steps[Math.floor((endedMs[i]! - sinceMs) / stepMs)];
    if (step === undefined) continue;
    if (states[i] === taskd.RunState.SUCCEEDED) step.succeeded++;
    else if (isDead(states[i]!)) step.failed++;
    else continue;
    if (durationMs < 0) continue;
    step.started++;
    step.waitSumMs += waitMs;
    step.durationSumMs += durationMs;
    if (waitMs > step.waitMaxMs) step.waitMaxMs = waitMs;
    if (durationMs > step.durationMaxMs) step.durationMaxMs = durationMs;
  }
}
