/**
 * Implements `runs.watch` with three waits: one for the run's next state, one for its next log lines, and once it has
 * output, one for its next values. The last two are open only while the run executes. With `children`, an `OutputTree`
 * follows the output instead, also while the run waits.
 */
import { onAbort } from '../../base/abortable.js';
import { ErrorCode, isTaskdError, mayRepeat } from '../../base/errors.js';
import { lacksRoute } from '../../base/no-route.js';
import { dataReplaced } from '../../link/log-mark.js';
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
import type { WithStatus } from '../../model/task-sends.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { getRun } from '../../net/wire/methods.js';
import type { Clock } from '../../runtime/clock.js';
import { elapse } from '../../runtime/waiting.js';
import { Wait } from '../waits/waits.js';
import { OutputReader } from './output-reader.js';
import { OutputTree } from './output-tree.js';
import { LogReader, type RunLogLine, type RunLogPage } from './run-logs.js';
import type { WaitSources } from './run-lookup.js';
import type { RunDiscard, RunExpired, RunOutput, WatchOptions } from './run-output.js';
import { decodeRun } from './run-result.js';

/** What `runs.watch` yields. `R` is the type of the run's result, and `V` that of its output. `D` is as in `TaskRunId`. */
export type RunEvent<R = unknown, V = unknown, D = unknown> =
  | {
      readonly type: 'state';
      readonly run: Run;
      /** Set if the run is `RUNNING` again after a wait, in an attempt that this watch has shown before. */
      readonly isResumed?: true;
      /** Only with `from`: the watch's cursor. Pass it as `after` to go on from here, also if no value has come yet. */
      readonly after?: string;
    }
  | ({ readonly type: 'progress'; readonly progress: number } & RunLogLine)
  | ({ readonly type: 'log' } & RunLogLine)
  | RunOutput<V>
  | RunDiscard
  | RunExpired
  | { readonly type: 'end'; readonly run: WithStatus<SucceededRun<R> | UnsuccessfulRun, D> };

/** An event whose output is not decoded. @internal */
export type EncodedEvent = RunEvent<unknown, Uint8Array>;
type Events = AsyncGenerator<EncodedEvent, void, undefined>;

const endless = Number.POSITIVE_INFINITY;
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
  readonly #sources: WaitSources;
  readonly #clock: Clock;
  readonly #runs: WatchedRuns;
  readonly #id: string;
  #log: LogReader;
  readonly #wait: Wait;

  constructor(sources: WaitSources, runs: WatchedRuns, id: string) {
    this.#sources = sources;
    this.#clock = sources.clock;
    this.#runs = runs;
    this.#id = id;
    this.#log = new LogReader(sources, id);
    this.#wait = new Wait(sources.waits, parseRunId(id).shard);
  }

  async *events(options: WatchOptions, stop: AbortSignal): Events {
    let run = await this.#inTurn(() => this.#runs.find(this.#id), stop);
    if (run.duplicateOf !== undefined) return yield* this.#ofFirst(run.duplicateOf, options, stop);
    const { from } = options;
    const { output, linesOffset } = await this.#inTurn(() => openOutput(this.#sources, run, options, stop), stop);
    if (linesOffset !== undefined) this.#log = new LogReader(this.#sources, this.#id, linesOffset);
    /** The start of the latest attempt that was shown as under way. */
    let begunMs = 0;
    for (let shown: Run | undefined; !finalStates.has(run.state);) {
      stop.throwIfAborted();
      const round = new AbortController();
      const endRound = (): void => round.abort();
      const forget = onAbort(stop, endRound);
      try {
        const next = this.#next(run, round.signal);
        next.then(endRound, endRound);
        const isExecuting = run.state === 'RUNNING' || run.state === 'CANCELLING';
        const hasStarted = run.startedMs > 0 || run.lost > 0 || (run.stops ?? run.restarts) !== undefined;
        // The output and the lines of an attempt come before the state that follows it.
        if (!isExecuting) yield* this.#storedOutput(output, run, stop);
        if (hasStarted && !isExecuting) yield* this.#lines(stop);
        if (shown === undefined || isNews(run, shown)) {
          const isResumed = run.state === 'RUNNING' && run.startedMs === begunMs;
          if (run.state === 'RUNNING' || run.state === 'SCHEDULED') begunMs = run.startedMs;
          const after = from && { after: output.cursor };
          yield { type: 'state', run: (shown = run), ...(isResumed && { isResumed }), ...after };
        }
        const lines = this.#lines(round.signal, isExecuting ? endless : lateLinesMs);
        if (output instanceof OutputTree) {
          const live = this.#liveTree(output, round.signal);
          yield* hasStarted || isExecuting ? merged(live, lines) : live;
        } else if (isExecuting && run.outputCount !== undefined)
          yield* merged(this.#liveOutput(output, round.signal), lines);
        else if (hasStarted || isExecuting) yield* lines;
        run = await next;
      } finally {
        forget();
        endRound();
      }
    }
    if (run.duplicateOf !== undefined) return yield* this.#ofFirst(run.duplicateOf, options, stop);
    yield* this.#storedOutput(output, run, stop);
    yield* this.#lastLines(run, stop);
    yield { type: 'end', run: await this.#runs.result(this.#id, { signal: stop }) };
  }

  #ofFirst(id: string, options: WatchOptions, stop: AbortSignal): Events {
    return new RunWatch(this.#sources, this.#runs, id).events(options, stop);
  }

  /** Yields at least the values that `run` counts. */
  async *#storedOutput(output: OutputReader | OutputTree, run: Run, stop: AbortSignal): Events {
    if (output instanceof OutputTree) return yield* this.#throughOutages(() => output.catchUp(stop), stop);
    const count = run.outputCount ?? 0;
    // A cursor behind the end of an ended run must fail.
    while (finalStates.has(run.state) ? output.index !== count : output.index < count)
      yield* await this.#values(output, stop);
  }

  async *#liveTree(tree: OutputTree, signal: AbortSignal): Events {
    try {
      yield* this.#throughOutages(() => tree.follow(signal), signal);
    } catch (error) {
      if (!signal.aborted) throw error;
    }
  }

  /** Like `patiently`, for a generator that goes on where it has failed. */
  async *#throughOutages(events: () => Events, signal: AbortSignal): Events {
    for (;;) {
      try {
        return yield* events();
      } catch (error) {
        if (!mayRepeat(error) || lacksRoute(error)) throw error;
        await elapse(this.#clock, pauseMs, signal);
      }
    }
  }

  /** Resolves with the next values, which the run is known to have. Waits through outages. */
  async #values(output: OutputReader, signal: AbortSignal): Promise<readonly EncodedEvent[]> {
    const { index } = output;
    const { values } = await this.#inTurn(() => output.page(0, signal), signal);
    if (output.index === index) throw dataReplaced();
    return values;
  }

  /** Yields new values until `signal` is aborted, or the run has ended. */
  async *#liveOutput(output: OutputReader, signal: AbortSignal): Events {
    while (!signal.aborted) {
      const page = await this.#patiently(() => output.page(endless, signal), signal).catch((error: unknown) => {
        if (!signal.aborted) throw error;
      });
      yield* page?.values ?? [];
      if (page?.isComplete) return;
    }
  }

  /**
   * Resolves with the run once its state, attempt or number of ended parts has changed, once it has its first output, or
   * after a long poll of its own. Waits through outages.
   */
  async #next(seen: Run, signal: AbortSignal): Promise<Run> {
    const { shard, run } = parseRunId(this.#id);
    const known = { seenState: stateNumber(seen.state), seenAttempt: seen.attempt, seenParts: endedParts(seen.parts) };
    if (known.seenParts > 0) await elapse(this.#clock, partsMs, signal);
    const request = {
      shard,
      run,
      atLeast: run,
      untilFinal: true,
      untilOutput: seen.outputCount === undefined,
      ...known,
    };
    const ask = async (tryMs: number): Promise<Run> => {
      try {
        const answer = await this.#sources.schedulers.ask(shard, getRun, request, tryMs, { tryMs, signal });
        return runOf(answer.run as taskd.RunView);
      } catch (error) {
        if (!isTaskdError(error, ErrorCode.DEADLINE, ErrorCode.NOT_FOUND)) throw error;
        return this.#runs.find(this.#id);
      }
    };
    const poll = { request: { run: request, createdMs: seen.createdMs }, decode: decodeRun, ask };
    return this.#patiently(async () => {
      const found = (await this.#wait.poll(poll, endless, signal).finally(() => this.#wait.end()))!;
      if (found.createdMs !== seen.createdMs) throw dataReplaced();
      return found;
    }, signal);
  }

  /** Like `patiently`, for a call that thousands of watches may make at once. */
  #inTurn<T>(read: () => Promise<T>, signal: AbortSignal): Promise<T> {
    return this.#patiently(() => this.#sources.waits.inTurn(read, signal), signal);
  }

  /** Repeats `read` for as long as the cluster is unavailable. */
  async #patiently<T>(read: () => Promise<T>, signal: AbortSignal): Promise<T> {
    for (;;) {
      try {
        return await read();
      } catch (error) {
        if (!mayRepeat(error) || lacksRoute(error)) throw error;
        await elapse(this.#clock, pauseMs, signal);
      }
    }
  }

  /** Yields new lines. If `waitMs` is endless, continues until `signal` is aborted; otherwise until none came for `waitMs`. */
  async *#lines(signal: AbortSignal, waitMs = 0): Events {
    while (!signal.aborted) {
      const page = await this.#log.page(waitMs, signal, true).catch(async (error: unknown) => {
        if (!signal.aborted && !mayRepeat(error)) throw error;
        if (waitMs === endless) await elapse(this.#clock, pauseMs, signal).catch(() => {});
      });
      yield* page?.lines.map(eventOf) ?? [];
      if (page?.isComplete || (waitMs < endless && !page?.lines.length)) return;
    }
  }

  /** Yields the remaining lines of an ended run. */
  async *#lastLines({ attempt, endedMs }: Run, stop: AbortSignal): Events {
    for (let failures = 0; ;) {
      let page: RunLogPage | undefined;
      try {
        page = await this.#log.page(0, stop, true);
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
}

/** The cursor behind an event, if it has one. @internal */
export function cursorOf(event: RunEvent): string | undefined {
  return 'cursor' in event ? event.cursor : event.type === 'state' ? event.after : undefined;
}

/** Resolves with a reader at the position that the options name, and with where `from` puts the log. @internal */
export async function openOutput(
  sources: WaitSources,
  run: Run,
  { after, from, children }: WatchOptions,
  signal: AbortSignal | undefined,
): Promise<{ readonly output: OutputReader | OutputTree; readonly linesOffset: number | undefined }> {
  const output = children ? new OutputTree(sources, run) : new OutputReader(sources, run);
  const linesOffset = from === undefined ? undefined : await output.start(from, signal);
  if (after !== undefined) await output.resume(after, signal);
  return { output, linesOffset };
}

/** Yields the values of all sources as they come. If the caller stops early, it must end the sources by their signal. */
async function* merged<T>(...sources: AsyncIterator<T>[]): AsyncGenerator<T, void, undefined> {
  const settled: [AsyncIterator<T>, Promise<IteratorResult<T>>][] = [];
  let wake = (): void => {};
  const pull = (source: AsyncIterator<T>): void => {
    const next = source.next();
    const note = (): void => {
      settled.push([source, next]);
      wake();
    };
    next.then(note, note);
  };
  sources.forEach(pull);
  for (let open = sources.length; open > 0;) {
    if (settled.length === 0) await new Promise<void>((resolve) => (wake = resolve));
    const [source, next] = settled.shift()!;
    const { done, value } = await next;
    if (done) open--;
    else {
      yield value;
      pull(source);
    }
  }
}

function isNews(run: Run, shown: Run): boolean {
  if (endedParts(run.parts) !== endedParts(shown.parts) || run.restarts !== shown.restarts) return true;
  // A run that waits in a worker's queue is still READY, but already has the number of its next attempt.
  return run.state !== shown.state || (run.attempt !== shown.attempt && run.state !== 'READY');
}

function eventOf(line: RunLogLine): EncodedEvent {
  return line.progress === undefined
    ? { type: 'log', ...line }
    : { type: 'progress', ...line, progress: line.progress };
}
