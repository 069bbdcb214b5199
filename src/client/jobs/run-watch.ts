/**
 * Implements `runs.watch` with two long polls: one for the run's next state, and one for its next log lines. A scheduler
 * has few places for waiting readers of logs, so the second poll is open only while the run executes.
 */
import { onAbort } from '../../base/abortable.js';
import { ErrorCode, isTaskdError, mayRepeat } from '../../base/errors.js';
import { dataReplaced } from '../../link/log-mark.js';
import type { Schedulers } from '../../link/schedulers.js';
import {
  endedParts,
  finalStates,
  type Run,
  runOf,
  type SucceededRun,
  stateNumber,
  type UnsuccessfulRun,
} from '../../model/run.js';
import { parseRunId } from '../../model/run-id.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { getRun } from '../../net/wire/methods.js';
import type { Clock } from '../../runtime/clock.js';
import { elapse } from '../../runtime/waiting.js';
import { logPage, type RunLogLine, type RunLogPage } from './run-logs.js';

/** What `runs.watch` yields. `R` is the type of the run's result. */
export type RunEvent<R = unknown> =
  | {
      readonly type: 'state';
      readonly run: Run;
      /** Set if the run is `RUNNING` again after a wait, in an attempt that this watch has shown before. */
      readonly isResumed?: true;
    }
  | ({ readonly type: 'progress'; readonly progress: number } & RunLogLine)
  | ({ readonly type: 'log' } & RunLogLine)
  | { readonly type: 'end'; readonly run: SucceededRun<R> | UnsuccessfulRun };

const longPollMs = 30_000;
/** The last lines of an attempt can arrive after its report. They are awaited this long. */
const lateLinesMs = 1_000;
const pauseMs = 300;
/** Minimum time between two polls while parts end, so that a large map doesn't cause one for each. */
const partsMs = 100;
/** After this many failures to read the rest of the log, the end is reported without it. */
const failuresMax = 3;

/** The calls of `Runs` that a watch builds on. @internal */
export interface WatchedRuns {
  find(id: string): Promise<Run>;
  result(id: string, options: { readonly signal: AbortSignal }): Promise<SucceededRun | UnsuccessfulRun>;
}

/** @internal */
export class RunWatch {
  readonly #schedulers: Schedulers;
  readonly #clock: Clock;
  readonly #runs: WatchedRuns;
  readonly #id: string;
  /** The cursor in the run's log. */
  #after: string | undefined;

  constructor(schedulers: Schedulers, clock: Clock, runs: WatchedRuns, id: string) {
    this.#schedulers = schedulers;
    this.#clock = clock;
    this.#runs = runs;
    this.#id = id;
  }

  async *events(stop: AbortSignal): AsyncGenerator<RunEvent, void, undefined> {
    let run = await this.#patiently(() => this.#runs.find(this.#id), stop);
    /** The start of the latest attempt that was shown as under way. */
    let begunMs = 0;
    for (let shown: Run | undefined; !finalStates.has(run.state); ) {
      stop.throwIfAborted();
      const round = new AbortController();
      const endRound = (): void => round.abort();
      const forget = onAbort(stop, endRound);
      try {
        const next = this.#next(run, round.signal);
        next.then(endRound, endRound);
        const isExecuting = run.state === 'RUNNING' || run.state === 'CANCELLING';
        const hasStarted = run.startedMs > 0 || run.lost > 0 || run.stops !== undefined;
        // The lines of an attempt come before the state that follows it.
        if (hasStarted && !isExecuting) yield* this.#lines(stop);
        if (shown === undefined || isNews(run, shown)) {
          const isResumed = run.state === 'RUNNING' && run.startedMs === begunMs;
          if (run.state === 'RUNNING' || run.state === 'SCHEDULED') begunMs = run.startedMs;
          yield { type: 'state', run: (shown = run), ...(isResumed && { isResumed }) };
        }
        if (hasStarted || isExecuting) yield* this.#lines(round.signal, isExecuting ? longPollMs : lateLinesMs);
        run = await next;
      } finally {
        forget();
        endRound();
      }
    }
    yield* this.#lastLines(run, stop);
    yield { type: 'end', run: await this.#runs.result(this.#id, { signal: stop }) };
  }

  /** Resolves with the run once its state, attempt or number of ended parts has changed, or after a long poll. Waits through outages. */
  async #next(seen: Run, signal: AbortSignal): Promise<Run> {
    const { shard, run } = parseRunId(this.#id);
    // An older scheduler ignores what we have seen, and answers only at the end. `find` then gets the state.
    const known = { seenState: stateNumber(seen.state), seenAttempt: seen.attempt, seenParts: endedParts(seen.parts) };
    if (known.seenParts > 0) await elapse(this.#clock, partsMs, signal);
    const request = { shard, run, atLeast: run, untilFinal: true, ...known };
    const poll = async (): Promise<Run> => {
      try {
        const answer = await this.#schedulers.ask(shard, getRun, request, longPollMs, { tryMs: longPollMs, signal });
        return runOf(answer.run as taskd.RunView);
      } catch (error) {
        if (!isTaskdError(error, ErrorCode.DEADLINE, ErrorCode.NOT_FOUND)) throw error;
        return this.#runs.find(this.#id);
      }
    };
    return this.#patiently(async () => {
      const found = await poll();
      if (found.createdMs !== seen.createdMs) throw dataReplaced();
      return found;
    }, signal);
  }

  /** Repeats `read` for as long as the cluster is unavailable. */
  async #patiently(read: () => Promise<Run>, signal: AbortSignal): Promise<Run> {
    for (;;) {
      try {
        return await read();
      } catch (error) {
        if (!mayRepeat(error)) throw error;
        await elapse(this.#clock, pauseMs, signal);
      }
    }
  }

  /** Yields new lines. With `longPollMs`, continues until `signal` is aborted; otherwise until none came for `waitMs`. */
  async *#lines(signal: AbortSignal, waitMs = 0): AsyncGenerator<RunEvent, void, undefined> {
    while (!signal.aborted) {
      const page = await this.#page(signal, waitMs).catch(async (error: unknown) => {
        if (!signal.aborted && !mayRepeat(error)) throw error;
        if (waitMs === longPollMs) await elapse(this.#clock, pauseMs, signal).catch(() => {});
      });
      yield* page?.lines.map(eventOf) ?? [];
      if (page?.isComplete || (waitMs < longPollMs && !page?.lines.length)) return;
    }
  }

  /** Yields the remaining lines of an ended run. */
  async *#lastLines({ attempt, endedMs }: Run, stop: AbortSignal): AsyncGenerator<RunEvent, void, undefined> {
    for (let failures = 0; ; ) {
      let page: RunLogPage | undefined;
      try {
        page = await this.#page(stop);
      } catch (error) {
        if (!mayRepeat(error)) throw error;
        if (++failures === failuresMax) {
          const text = `the rest of the log could not be read: ${error.message}`;
          yield { type: 'log', timeMs: endedMs, attempt, source: 'cut', text };
          return;
        }
      }
      yield* page?.lines.map(eventOf) ?? [];
      if (page?.isComplete) return;
      if (!page?.lines.length) await elapse(this.#clock, pauseMs, stop);
    }
  }

  async #page(signal: AbortSignal, waitMs = 0): Promise<RunLogPage> {
    const after = this.#after === undefined ? {} : { after: this.#after };
    const page = await logPage(this.#schedulers, this.#clock, this.#id, { ...after, waitMs, signal });
    this.#after = page.next;
    return page;
  }
}

function isNews(run: Run, shown: Run): boolean {
  if (endedParts(run.parts) !== endedParts(shown.parts)) return true;
  // A run that waits in a worker's queue is still READY, but already has the number of its next attempt.
  return run.state !== shown.state || (run.attempt !== shown.attempt && run.state !== 'READY');
}

function eventOf(line: RunLogLine): RunEvent {
  return line.progress === undefined
    ? { type: 'log', ...line }
    : { type: 'progress', ...line, progress: line.progress };
}
