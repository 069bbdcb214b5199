import type { AbortOptions } from '../../base/abortable.js';
import { invalid, mayRepeat } from '../../base/errors.js';
import { checkOptions, type OptionNames, shown } from '../../base/options.js';
import type { Duration } from '../../base/time-options.js';
import { Deadline } from '../../link/deadline.js';
import type { RunLogLine } from '../../model/generated/answers/logs.js';
import { parseRunId } from '../../model/run-id.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { readRunLogs } from '../../net/wire/methods.js';
import { elapse } from '../../runtime/waiting.js';
import { Wait } from '../waits/waits.js';
import type { WaitSources } from './run-lookup.js';

export type { RunLogLine } from '../../model/generated/answers/logs.js';

const waitMsMax = 30_000;
const pauseMs = 300;

/** Where a line comes from. A `cut` line marks a place where lines were dropped. */
export type RunLogSource = 'log' | 'stdout' | 'stderr' | 'progress' | 'cut';

/** One page of a run's log, as `runs.logPage` returns it. */
export interface RunLogPage {
  /** Empty if there are currently no more lines. */
  readonly lines: readonly RunLogLine[];
  /** Pass it as `after` to get the next page. */
  readonly next: string;
  /** True if the run has ended and this is the last page. */
  readonly isComplete: boolean;
}

/** The options of `runs.logs`. */
export interface RunLogOptions extends AbortOptions {
  /** If true, keep waiting for new lines until the run has ended. Default: stop after the lines that exist now. */
  readonly follow?: boolean;
}

/** Says where a page of `runs.logPage` begins, and how long to wait for lines. */
export interface RunLogPageOptions extends AbortOptions {
  /** The `next` cursor from the previous page. Default: begin with the first line. */
  readonly after?: string;
  /** How long to wait if there are no lines yet, at most 30 s. Default 0. */
  readonly waitMs?: Duration;
}

const logOptions: OptionNames<RunLogOptions> = { follow: true, signal: true };
const pageOptions: OptionNames<RunLogPageOptions> = { after: true, waitMs: true, signal: true };

const { LogSource } = taskd;
const sourceNames = new Map<taskd.LogSource, RunLogSource>([
  [LogSource.LOG_SOURCE_STDOUT, 'stdout'],
  [LogSource.LOG_SOURCE_STDERR, 'stderr'],
  [LogSource.LOG_SOURCE_PROGRESS, 'progress'],
  [LogSource.LOG_SOURCE_CUT, 'cut'],
]);

/** Reads a page of a run's log lines. @internal */
export async function logPage(sources: WaitSources, id: string, options: RunLogPageOptions): Promise<RunLogPage> {
  const { after, waitMs = 0, signal } = checkOptions(options, 'runs.logPage', pageOptions);
  if (after !== undefined && !(/^\d{1,16}$/.test(after) && Number.isSafeInteger(Number(after)))) {
    throw invalid(`after is ${shown(after)}: give "next" from the previous page`);
  }
  if (typeof waitMs !== 'number' || !(waitMs >= 0 && waitMs <= waitMsMax)) {
    throw invalid(`waitMs is ${shown(waitMs)}: give 0 to ${waitMsMax}`);
  }
  return new LogReader(sources, id, after === undefined ? null : Number(after)).page(waitMs, signal);
}

/** A position in the log of one run. It waits for lines in the shared call, and reads them with a call of its own. @internal */
export class LogReader {
  readonly #sources: WaitSources;
  readonly #shard: number;
  readonly #run: number;
  readonly #wait: Wait;
  #after: number | null;
  /** Null if the scheduler has given none. A read then waits for lines itself. */
  #stamp: taskd.LinesStamp.$Properties | null = null;
  /** True if all lines that `#stamp` counts have been read. */
  #isAtEnd = false;

  constructor(sources: WaitSources, id: string, after: number | null = null) {
    ({ shard: this.#shard, run: this.#run } = parseRunId(id));
    this.#sources = sources;
    this.#wait = new Wait(sources.waits, this.#shard, sources.waits.logTurns);
    this.#after = after;
  }

  /**
   * Returns the next lines, and moves behind them. If there are none, waits up to `waitMs` for some. If the caller
   * `isPatient`, its reads wait for their turn even after that time.
   */
  async page(waitMs: number, signal: AbortSignal | undefined, isPatient = false): Promise<RunLogPage> {
    const deadline = new Deadline(this.#sources.clock, waitMs);
    for (;;) {
      const answer = await this.#read(deadline, signal, isPatient).finally(() => this.#wait.end());
      if (answer === undefined) return { lines: [], next: String(this.#after), isComplete: false };
      const lines = (answer.parts as taskd.RunLogPart[]).flatMap(linesOf);
      this.#after = answer.next;
      this.#isAtEnd = answer.atEnd;
      // The server can answer with no lines before it reaches the end of the log, if it has scanned a long stretch
      // without finding any for this run. In that case, ask again. Give the caller an empty page only if the run will
      // have no more lines, or if the server has reached the end of the log and `waitMs` has passed.
      if (lines.length > 0 || answer.complete || (answer.atEnd && deadline.hasPassed)) {
        return { lines, next: String(answer.next), isComplete: answer.complete };
      }
    }
  }

  /** Resolves with undefined if no line has come until the deadline. */
  async #read(
    deadline: Deadline,
    signal: AbortSignal | undefined,
    isPatient: boolean,
  ): Promise<taskd.ReadRunLogsResponse | undefined> {
    if (!deadline.hasPassed && (this.#stamp === null || this.#isAtEnd)) {
      const outcome = await this.#wait.shared({ linesOf: this.#run, stamp: this.#stamp }, deadline.leftMs, signal);
      if (outcome === undefined && this.#stamp !== null && this.#wait.cause === undefined) return undefined;
      this.#stamp = outcome?.stamp ?? null;
      this.#isAtEnd = false;
    }
    const ask = (pollMs: number): Promise<taskd.ReadRunLogsResponse> => {
      const waitMs = this.#stamp === null ? Math.max(0, Math.round(Math.min(pollMs, deadline.leftMs))) : 0;
      // The server long-polls for at most half of the deadline, so the deadline must be at least twice `waitMs`.
      const tryMs = 2 * waitMs + 10_000;
      const request = { shard: this.#shard, run: this.#run, after: this.#after, waitMs };
      return this.#sources.schedulers.ask(this.#shard, readRunLogs, request, tryMs, { tryMs, signal });
    };
    const turnMs = isPatient ? Number.POSITIVE_INFINITY : deadline.leftMs;
    return (turnMs > 0 ? await this.#wait.inTurn(ask, turnMs, signal) : undefined) ?? ask(0);
  }
}

/** Reads the log lines of a run, page by page. @internal */
export async function* logLines(
  sources: WaitSources,
  id: string,
  options: RunLogOptions,
  signal: AbortSignal,
): AsyncGenerator<RunLogLine, void, undefined> {
  checkOptions(options, 'runs.logs', logOptions);
  const { follow = false } = options;
  const reader = new LogReader(sources, id);
  for (let isFirst = true; ; isFirst = false) {
    let page: RunLogPage;
    try {
      // The first page has a time limit, so that the caller learns of an outage.
      const waitMs = isFirst ? waitMsMax : Number.POSITIVE_INFINITY;
      page = await reader.page(follow ? waitMs : 0, signal, follow);
    } catch (error) {
      // With `follow`, retry after temporary errors, but only once the first page has been read.
      if (!follow || isFirst || !mayRepeat(error)) throw error;
      await elapse(sources.clock, pauseMs, signal);
      continue;
    }
    yield* page.lines;
    if (page.isComplete || (!follow && page.lines.length === 0)) return;
  }
}

function linesOf({ attempt, lines }: taskd.RunLogPart): RunLogLine[] {
  return (lines as taskd.RunLogLine[]).map(({ timeMs, source, text, progress }) => ({
    ...{ timeMs, attempt, source: sourceNames.get(source) ?? 'log', text },
    ...(source === LogSource.LOG_SOURCE_PROGRESS ? { progress } : {}),
  }));
}
