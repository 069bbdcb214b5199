import type { AbortOptions } from '../../base/abortable.js';
import { invalid } from '../../base/errors.js';
import { checkInteger, instantMs } from '../../base/option-values.js';
import { checkOptions, copyOptions, type OptionNames, shown } from '../../base/options.js';
import type { Time } from '../../base/time-options.js';
import { historyPageMax } from '../../model/history-limits.js';
import { type Run, type RunState, runOf, stateNumber } from '../../model/run.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { searchHistory } from '../../net/wire/methods.js';
import type { RunSources } from './run-lookup.js';
import { matchingRuns } from './text-candidates.js';

type Sources = Pick<RunSources, 'brokers' | 'payloads'>;

/** Which ended runs to find. All given conditions must be true. */
export interface HistoryFilter extends AbortOptions {
  /** Only runs of this app. Default: all apps that the token may see. */
  readonly app?: string;
  /** Only runs that ended in one of these states. Default: all final states. */
  readonly states?: readonly RunState[];
  /** Only runs of the job with this name. */
  readonly job?: string;
  /** Id of the worker that last held the run. */
  readonly worker?: string;
  /** Only runs that ended at this time or later, in milliseconds since 1970. */
  readonly sinceMs?: Time;
  /** Only runs that ended before this time. */
  readonly untilMs?: Time;
  /**
   * Part of the run's id, job, processor, error, arguments or result. It matches as in `runs.search`.
   */
  readonly text?: string;
}

/** The filter of `runs.historyPage`, with the size and the start of the page. */
export interface HistoryPageOptions extends HistoryFilter {
  /** Maximum number of runs, at most 1,000. Default 100. */
  readonly limit?: number;
  /** The `next` cursor from the previous page. Default: begin with the newest run. */
  readonly before?: string;
}

/** One page of ended runs, as `runs.historyPage` returns it. */
export interface HistoryPage {
  /** Newest first, without arguments and results. May be empty even if more pages follow. */
  readonly runs: readonly Run[];
  /** Pass it as `before` to get the next page. Undefined: there are no more runs. */
  readonly next: string | undefined;
}

const filterNames: OptionNames<HistoryFilter> = {
  ...{ app: true, states: true, job: true, worker: true, sinceMs: true, untilMs: true, text: true },
  signal: true,
};
const pageNames: OptionNames<HistoryPageOptions> = { ...filterNames, limit: true, before: true };

/** @internal */
export async function historyPage({ brokers, payloads }: Sources, options: HistoryPageOptions): Promise<HistoryPage> {
  checkOptions(options, 'runs.historyPage', pageNames);
  const { limit = 100, before } = options;
  checkInteger(limit, 'limit', 1, historyPageMax);
  if (before !== undefined && !(/^\d{1,16}$/.test(before) && Number.isSafeInteger(Number(before)))) {
    throw invalid(`before is ${shown(before)}: give "next" from the previous page`);
  }
  const { states = [], sinceMs, untilMs } = options;
  if (!Array.isArray(states)) throw invalid(`states is ${shown(states)}: give an array, such as ['DEAD']`);
  const answer = await brokers.ask(searchHistory, {
    ...{ app: options.app ?? '', job: options.job ?? '', worker: options.worker ?? '', text: options.text ?? '' },
    states: states.map(stateNumber),
    sinceMs: sinceMs === undefined ? null : Math.ceil(instantMs(sinceMs, 'sinceMs')),
    untilMs: untilMs === undefined ? null : Math.ceil(instantMs(untilMs, 'untilMs')),
    countMax: limit,
    withCandidates: Boolean(options.text),
    before: before === undefined ? null : Number(before),
  });
  const found = await matchingRuns(
    payloads,
    answer.runs as taskd.EndedRun[],
    { text: options.text ?? '' },
    options.signal,
  );
  const runs = found.map(({ run }) => runOf(run as taskd.RunView));
  return { runs, next: answer.next == null ? undefined : String(answer.next) };
}

/** @internal */
export async function* historyRuns(
  sources: Sources,
  filter: HistoryFilter,
  stop: AbortSignal,
): AsyncGenerator<Run, void, undefined> {
  checkOptions(filter, 'runs.history', filterNames);
  filter = copyOptions(filter);
  let before: string | undefined;
  do {
    stop.throwIfAborted();
    const { runs, next } = await historyPage(sources, { ...filter, ...(before === undefined ? {} : { before }) });
    yield* runs;
    before = next;
  } while (before !== undefined);
}
