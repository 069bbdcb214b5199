import { ErrorCode, isTaskdError, TaskdError } from '../../base/errors.js';
import { checkBoolean } from '../../base/option-values.js';
import { checkOptions, type OptionNames } from '../../base/options.js';
import { inEnglish } from '../../base/reason-sentences.js';
import { needing } from '../../link/needed-right.js';
import type { Schedulers } from '../../link/schedulers.js';
import type { Labels } from '../../model/labels.js';
import type { Payload } from '../../model/payload.js';
import { deadStates, type Run } from '../../model/run.js';
import { formatRunId, parseRunId } from '../../model/run-id.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { getRun } from '../../net/wire/methods.js';
import { needsArtifact } from '../artifacts/large-payloads.js';
import { type FailureFilter, type Failures, failuresOf } from './failures.js';
import type { RunSources } from './run-lookup.js';
import type { RunFilter, Runs } from './runs.js';
import type { ShardLog } from './shard-log.js';
import { startFields } from './start-fields.js';

/** The options of `dead.replay`. */
export interface DeadReplayOptions {
  /**
   * Replace the dead letter's arguments. Finished steps keep their results, and all steps their idempotency keys. A dead
   * child that is called again gets the arguments and labels of the new call, unless it has parts. If the run's task
   * computes its key, labels or budgets, it computes them again. Other settings stay, also the caller's own `key`.
   *
   * For a map, these are the arguments of its summary. The call rejects with INVALID for a map without a summary, for a
   * run that `parts` or `broadcast` has split, and for the parts of such a run.
   */
  readonly arguments?: Payload;
  /** Added to the dead letter's labels. If both have a name, this value wins. At most 8 together. */
  readonly labels?: Labels | undefined;
  /**
   * The name of a step. That step and all steps that began after it are done again, with new idempotency keys. Default:
   * the replay keeps all finished steps.
   */
  readonly fromStep?: string | undefined;
  /**
   * If true, a parent's summary runs even if parts fail again, or were cancelled, purged or erased. For a run
   * without a summary, the call rejects with INVALID. Default: the dead letter's setting.
   */
  readonly allowFailures?: boolean | undefined;
  /** As in `runs.submit`. */
  readonly traceparent?: string | undefined;
}

const replayNames: OptionNames<DeadReplayOptions> = {
  arguments: true,
  labels: true,
  fromStep: true,
  allowFailures: true,
  traceparent: true,
};

type RunReader = Pick<Runs, 'get' | 'find' | 'list' | 'stepId'>;
type Encoding = Pick<RunSources, 'format' | 'payloads'>;

/**
 * Manages runs that have exhausted their attempts (dead letters). Their state is DEAD, or TIMED_OUT if the last attempt
 * timed out.
 */
export class DeadLetters {
  readonly #schedulers: Schedulers;
  readonly #log: ShardLog;
  readonly #runs: RunReader;
  readonly #encoding: Encoding;

  /** @internal */
  constructor(schedulers: Schedulers, log: ShardLog, runs: RunReader, encoding: Encoding) {
    this.#encoding = encoding;
    this.#schedulers = schedulers;
    this.#log = log;
    this.#runs = runs;
  }

  /** Lists the app's dead letters, newest first. `limit` is 1,000 by default. A number as `options` means `limit`. */
  async list(
    appName: string,
    options: Pick<RunFilter, 'failure' | 'limit' | 'signal'> | number = {},
  ): Promise<readonly Run[]> {
    const given = typeof options === 'object' && options !== null ? options : { limit: options };
    checkOptions(given, 'dead.list', { failure: true, limit: true, signal: true });
    return this.#runs.list(appName, { ...given, states: deadStates });
  }

  /**
   * Groups the dead letters of all apps that the token may see, and returns the 100 groups that failed last. The runs of
   * a group have the same app and job (or processor, if they have no job), and errors that differ only in ids, numbers,
   * times, mail addresses and stack traces. Only the first 300 characters of what remains are compared.
   *
   * Doesn't wait for a scheduler that still has many errors to read, or for a shard that is down: see `isPartial`.
   */
  failures(filter: FailureFilter = {}): Promise<Failures> {
    return failuresOf(this.#schedulers, filter);
  }

  /**
   * Returns a dead letter. Rejects with NOT_FOUND if the run is unknown, and with CONFLICT if it is not a dead letter.
   */
  async get(id: string): Promise<Run> {
    return dead(await this.#runs.get(id));
  }

  /**
   * Creates a new run with the dead letter's settings and finished steps, and removes the dead letter from the list.
   * Resolves once the new run exists.
   *
   * Rejects with CONFLICT if the run is not a dead letter, if another client replayed it first, or if an
   * unfinished run has its idempotency key. Otherwise the new run takes over that key.
   *
   * With `debounce` or `overlap: 'cancel-previous'`, it rejects with CONFLICT and the hint 'superseded' if the key has a
   * newer run that hasn't ended as CANCELLED. So does the replay of the older run's parts and descendants, and that of
   * the descendants of a run that has undone its steps, unless it only goes on undoing.
   *
   * The replay of a parent runs its failed parts again, except those that were cancelled or purged. When the replay of
   * a parent's last dead part succeeds, the scheduler replays the parent too, unless that was cancelled or purged. With
   * `allowFailures`, this repeats a summary that has run without the part.
   *
   * Rejects with NOT_FOUND if the run has no step with the name `fromStep`.
   */
  async replay(id: string, options: DeadReplayOptions = {}): Promise<{ readonly id: string }> {
    const { shard, run } = parseRunId(id);
    checkOptions(options, 'dead.replay', replayNames, { args: 'did you mean arguments?' });
    const { fromStep: name, allowFailures } = options;
    checkBoolean(allowFailures, 'allowFailures');
    const { format, payloads } = this.#encoding;
    const given = startFields(options, format);
    const deadline = this.#schedulers.changeDeadline();
    const storing = this.#schedulers.current(async () => {
      const letter = dead(await needing('submit', this.#runs.find(id, deadline)));
      if (letter.hasSupersededCaller) {
        const code = letter.hasUndoneCaller ? 'callerUndone' : 'supersededAbove';
        throw new TaskdError(ErrorCode.CONFLICT, inEnglish({ code }), { hint: 'superseded' });
      }
      const app = await this.#schedulers.app(letter.app, { deadline });
      const fromStep = name === undefined ? null : await this.#runs.stepId(id, name, deadline);
      const fields = needsArtifact(given) ? await payloads.stored(app, given, deadline) : given;
      const value = taskd.RunReplay.encode({ ...fields, run, fromStep, allowFailures: allowFailures || null }).finish();
      const stored = await this.#log.append({ ...app, shard }, taskd.RecordType.RUN_REPLAY, value, deadline);
      return { stored, app };
    }, deadline);
    const { stored, app } = await this.#schedulers.command(storing);
    const { offset } = stored;
    const what = `the replay of run ${id}`;
    const request = { shard, run: offset, atLeast: offset, jobsTopicId: app.jobsTopicId };
    try {
      await this.#schedulers.confirm(what, request, stored, getRun, request, deadline);
    } catch (error) {
      if (!isTaskdError(error, ErrorCode.NOT_FOUND)) throw error;
      // This call rejects with the scheduler's reason, if it has stored one.
      await this.#log.applied({ ...app, shard }, what, stored, deadline);
      throw new TaskdError(
        ErrorCode.CONFLICT,
        `run ${id} has already been replayed or purged: list the dead letters again`,
      );
    }
    return { id: formatRunId(shard, offset) };
  }

  /** Removes a dead letter from the list without running it again. Rejects like `replay`. */
  async purge(id: string): Promise<void> {
    const { shard, run } = parseRunId(id);
    const value = taskd.RunDiscard.encode({ run }).finish();
    const deadline = this.#schedulers.changeDeadline();
    const letter = dead(await needing('manage', this.#runs.find(id, deadline)));
    await this.#schedulers.changeApp(letter.app, { verb: 'manage', deadline }, (app) =>
      this.#log.command({ ...app, shard }, `the purge of run ${id}`, taskd.RecordType.RUN_DISCARD, value, deadline),
    );
  }
}

/** Throws CONFLICT unless the run is a dead letter. */
function dead(run: Run): Run {
  if (deadStates.includes(run.state)) return run;
  throw new TaskdError(
    ErrorCode.CONFLICT,
    `run ${run.id} is ${run.state}, not ${deadStates.join(' or ')}: only dead letters can be replayed or purged`,
  );
}
