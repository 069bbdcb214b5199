import { ErrorCode, invalid, isTaskdError, mayRepeat, TaskdError } from '../../base/errors.js';
import { lacksRoute } from '../../base/no-route.js';
import { shown } from '../../base/options.js';
import { Deadline } from '../../link/deadline.js';
import { detailsRemedy } from '../../link/history-search.js';
import { dataReplaced } from '../../link/log-mark.js';
import { callDeadlineMs } from '../../link/schedulers.js';
import { finalStates, type Run, runOf, type SucceededRun, type UnsuccessfulRun, withValue } from '../../model/run.js';
import { parseRunId } from '../../model/run-id.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { getRun } from '../../net/wire/methods.js';
import { elapse } from '../../runtime/waiting.js';
import { Wait } from '../waits/waits.js';
import { AwaitingProcessor } from './awaiting-processor.js';
import { formatOfRun } from './known-classes.js';
import type { OwnRun, OwnRuns } from './own-runs.js';
import { missPauseMs, RunLookup, type RunSources } from './run-lookup.js';

/** The longest poll. */
const roundMs = 30_000;
type Ended<V> = SucceededRun<V> | UnsuccessfulRun;

/** The arguments of a submitted run are kept for this long while it is awaited. */
const ownWaitMs = 1_000;
/** Minimum limit for fetching the result of an ended run. A caller that polls with a short timeout must get it too. */
const fetchMsMin = 2_000;

/** Waits for a run to end. See `Runs.result`. @internal */
export async function runResult<V>(
  sources: RunSources,
  kept: OwnRuns,
  id: string,
  timeoutMs: number = Number.POSITIVE_INFINITY,
  signal?: AbortSignal,
): Promise<Ended<V>> {
  const { shard, run } = parseRunId(id);
  if (typeof timeoutMs !== 'number' || Number.isNaN(timeoutMs)) {
    throw invalid(`timeoutMs is ${shown(timeoutMs)}: give a number of milliseconds`);
  }
  const beganMs = sources.clock.monotonicMs();
  const wait = new Wait(sources.waits, shard);
  try {
    let own = timeoutMs > 2 * ownWaitMs ? kept.take(id) : undefined;
    if (own !== undefined) {
      const outcome = await wait.shared({ id: 0, jobsTopicId: own.jobsTopicId, ownRun: run }, ownWaitMs, signal);
      const ended = outcome?.ended as taskd.RunView | null | undefined;
      if (ended != null && ended.duplicateOf == null && isWhole(ended, own)) {
        ended.arguments = own.arguments;
        ended.argumentsArtifact = own.argumentsArtifact;
        const whole = runOf(ended);
        return withValue<Ended<V>>(whole, formatOfRun(sources, whole));
      }
      // A long wait must not keep the arguments in memory.
      own = undefined;
      wait.end();
    }
    return await anyResult(sources, wait, id, beganMs, timeoutMs, signal);
  } finally {
    wait.end();
  }
}

/**
 * True if the run lacks only the arguments that `own` has. After the broker was restored from a copy, the id can belong to
 * another run. An erased run has no arguments, and one that has restarted has others.
 */
function isWhole({ createdMs, isErased, restarts, resultArtifact }: taskd.RunView, own: OwnRun): boolean {
  return createdMs === own.createdMs && !isErased && restarts === 0 && resultArtifact === '';
}

async function anyResult<V>(
  sources: RunSources,
  wait: Wait,
  id: string,
  beganMs: number,
  timeoutMs: number,
  signal: AbortSignal | undefined,
): Promise<Ended<V>> {
  const { clock, schedulers, waits } = sources;
  const endMs = beganMs + timeoutMs;
  const lookup = new RunLookup(sources, id);
  const processor = new AwaitingProcessor(clock, () =>
    waits.inTurn(() => new RunLookup(sources, id).find(schedulers.queryDeadline()), undefined),
  );
  /** For the requests that follow a poll's answer. */
  const deadline = (): Deadline =>
    new Deadline(clock, Math.max(fetchMsMin, Math.min(endMs - clock.monotonicMs(), roundMs + callDeadlineMs)));
  const pause = (ms: number): Promise<void> =>
    elapse(clock, Math.max(0, Math.min(ms, endMs - clock.monotonicMs())), signal);
  for (let cause: TaskdError | undefined; ;) {
    const leftMs = endMs - clock.monotonicMs();
    if (leftMs <= 0) {
      processor.timedOut(id);
      const why = cause === undefined ? '' : `. The last failed try: ${cause.message}`;
      const message = `run ${id} had not ended after ${timeoutMs} ms: ask again${why}`;
      throw new TaskdError(ErrorCode.DEADLINE, message, { cause });
    }
    try {
      const request = { ...lookup.fields, untilFinal: true };
      const ask = (tryMs: number): Promise<Run> =>
        lookup.orFromHistory(schedulers.ask(lookup.shard, getRun, request, tryMs, { tryMs, signal }), deadline());
      const poll = { request: { jobsTopicId: request.jobsTopicId, run: request }, decode: decodeRun, ask };
      const answer = wait.poll(poll, Math.min(roundMs, leftMs), signal);
      processor.noteWait(id, request.jobsTopicId, timeoutMs, signal);
      await processor.pollBegan(answer, timeoutMs === Number.POSITIVE_INFINITY && signal === undefined);
      let run = await answer;
      if (run === undefined) {
        cause = wait.cause;
        continue;
      }
      if (await lookup.isOtherRun(run, deadline())) break;
      if (run.duplicateOf !== undefined) {
        wait.end();
        // The catch below is for errors about this id.
        return anyResult(sources, wait, run.duplicateOf, beganMs, timeoutMs, signal);
      }
      if (run.resultArtifact !== undefined) {
        run = await sources.payloads.run(run, { limitMs: Math.max(fetchMsMin, endMs - clock.monotonicMs()) });
      }
      checkResultIsWhole(id, run);
      if (finalStates.has(run.state)) return withValue<Ended<V>>(run, formatOfRun(sources, run));
    } catch (error) {
      if (signal?.aborted) throw signal.reason;
      if (await lookup.mayAppear(error, deadline(), endMs)) {
        await pause(missPauseMs);
        continue;
      }
      if (lacksRoute(error)) throw error;
      // Retry if the long poll timed out, or if the scheduler or the run's data folder is temporarily unavailable.
      if (!mayRepeat(error) && !isTaskdError(error, ErrorCode.DATA_REPLACED)) throw error;
      cause = error.code === ErrorCode.DEADLINE && error.cause === undefined ? undefined : error;
      if (await lookup.triesOtherRange(error)) continue;
      if (error.code !== ErrorCode.DEADLINE) await pause(callDeadlineMs / 30);
    } finally {
      processor.pollEnded();
    }
  }
  throw dataReplaced();
}

/** Reads an encoded answer of `getRun`. @internal */
export function decodeRun(answer: Uint8Array): Run {
  return runOf(taskd.GetRunResponse.decode(answer).run as taskd.RunView);
}

/** Throws NOT_FOUND unless the run has all of its result. @internal */
export function checkResultIsWhole(id: string, { result, resultArtifact, resultBytes, isErased }: Run): void {
  if (isErased) throw new TaskdError(ErrorCode.NOT_FOUND, `run ${id} was erased, so it has no result`);
  if (resultArtifact !== undefined && result.length === 0) {
    throw new TaskdError(ErrorCode.NOT_FOUND, `the result of run ${id} is no longer stored: ${resultArtifact}`);
  }
  if (resultBytes !== undefined) {
    const message = `the full result of run ${id} is no longer stored, and runs.get returns its first 8 KiB: ${detailsRemedy}`;
    throw new TaskdError(ErrorCode.NOT_FOUND, message);
  }
}
