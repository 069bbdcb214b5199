import { isTaskdError, Retry } from '../../../base/errors.js';
import { needsTypes } from '../../../model/values/detached.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import type { Runtime } from '../../../runtime/runtime.js';
import type { NewRecord } from '../../../storage/batch/record.js';
import type { DispatchEffect } from '../core/owner/decisions/effects.js';
import type { ShardCore } from '../core/shard-core.js';
import { argumentsOf } from '../core/tables/runs/arguments-cache.js';
import type { RecordReader } from '../shard/record-reader.js';
import type { SessionService } from './session-service.js';
import type { SessionStream } from './session-stream.js';

/** A slow or failed log read delays the session's later dispatches for at most this long. */
const holdMsMax = 500;

/** What the sender uses of the shard's driver. */
interface Shard {
  readonly shard: number;
  readonly core: ShardCore;
  readonly sessions: SessionService;
  readonly records: RecordReader;
}

export interface InputReader {
  /** Returns a copy of `links` in which each input (an upstream run) includes its result, read from the log. */
  withResults(links: DispatchEffect['links'], appId: number): Promise<DispatchEffect['links']>;
}

type Complete = DispatchEffect & { readonly arguments: Uint8Array };

interface LineEntry {
  /** Undefined during the log read. */
  dispatch: Complete | undefined;
}

/** A number is a token for `SessionPush.awaited`. */
type Line = Set<LineEntry | number>;

/**
 * Sends each session its dispatches in order. Some need a log read first, for the run's arguments or for the results of
 * upstream jobs. If later dispatches overtook these, a busy worker would hand them back again and again.
 */
export class DispatchSender {
  readonly #runtime: Runtime;
  readonly #driver: Shard;
  readonly #jobs: InputReader;
  readonly #append: (reports: readonly NewRecord[]) => void;
  /** The dispatches that wait for a log read, or behind one. Oldest first. */
  readonly #lines = new Map<SessionStream, Line>();

  constructor(runtime: Runtime, driver: Shard, jobs: InputReader, append: (reports: readonly NewRecord[]) => void) {
    this.#runtime = runtime;
    this.#driver = driver;
    this.#jobs = jobs;
    this.#append = append;
  }

  dispatch(session: SessionStream, effect: DispatchEffect): void {
    let line = this.#lines.get(session);
    if (isComplete(effect)) {
      if (this.#isTakenBack(session, effect)) return;
      if (line === undefined) session.dispatch(effect);
      else line.add({ dispatch: effect });
      return;
    }
    if (line === undefined) this.#lines.set(session, (line = new Set()));
    const entry: LineEntry = { dispatch: undefined };
    line.add(entry);
    const timer = this.#runtime.clock.timer(holdMsMax, () => {
      line.delete(entry);
      this.#advance(session);
    });
    this.#read(session, effect, (dispatch) => {
      timer.cancel();
      entry.dispatch = dispatch;
      if (!line.has(entry)) this.#send(session, dispatch);
      this.#advance(session);
    });
  }

  /** Ends the collecting of the lease's batch, behind the dispatches that belong to it. */
  awaited(session: SessionStream, token: number): void {
    const line = this.#lines.get(session);
    if (line === undefined) session.awaited(token);
    else line.add(token);
  }

  /** Sends the complete dispatches at the front of the session's line. */
  #advance(session: SessionStream): void {
    const line: Line = this.#lines.get(session) ?? new Set();
    for (const entry of line) {
      if (typeof entry === 'number') session.awaited(entry);
      else if (entry.dispatch === undefined) break;
      else this.#send(session, entry.dispatch);
      line.delete(entry);
    }
    if (line.size === 0) this.#lines.delete(session);
    // One read completes many dispatches, and they should share a frame.
    this.#runtime.clock.defer(() => session.flush());
  }

  /** Sends a dispatch that had to wait, unless its session or its lease has ended meanwhile. */
  #send(session: SessionStream, dispatch: Complete): void {
    const { sessions, core } = this.#driver;
    const lease = core.leaseOf(dispatch.run, dispatch.token);
    if (sessions.find(session.id) !== session || lease === 'ended' || this.#isTakenBack(session, dispatch)) return;
    session.dispatch(dispatch);
    // If the run was cancelled or throttled meanwhile, the worker learned that before the dispatch, and ignored it.
    if (lease === 'cancelling') session.cancel(dispatch.token);
    else if (lease === 'throttled') session.hold(dispatch.token);
  }

  /** Takes the run back if the worker's library would misread its input. */
  #isTakenBack(session: SessionStream, { run, arguments: given, links }: Complete): boolean {
    if (session.knowsTypes) return false;
    if (!needsTypes(given) && !links?.inputs?.some(({ result }) => needsTypes(result))) return false;
    this.#driver.sessions.requireTypes(session, run);
    return true;
  }

  /** Reads the missing data from the log. Calls `done` only if that succeeds. */
  #read(session: SessionStream, effect: DispatchEffect, done: (dispatch: Complete) => void): void {
    const { sessions, records, core } = this.#driver;
    if (sessions.find(session.id) !== session) return;
    const given =
      effect.arguments === undefined
        ? records.at(effect.argumentsAt).then((record) => record && argumentsOf(record))
        : { arguments: effect.arguments };
    Promise.all([given, this.#jobs.withResults(effect.links, session.appId)]).then(
      ([found, links]) => {
        if (found !== undefined) done({ ...effect, ...found, links });
        else if (sessions.find(session.id) === session && core.leaseOf(effect.run, effect.token) !== 'ended') {
          this.#fail(session, effect, 'the arguments of the run could not be read: they are no longer in the log');
        }
      },
      (error: unknown) => {
        if (isTaskdError(error) && error.retry === Retry.AFTER) {
          this.#runtime.clock.timer(error.retryAfterMs, () => this.#read(session, effect, done));
        } else if (sessions.find(session.id) === session) {
          const inputs = effect.links?.inputs?.length ? ', or the results of the jobs before it,' : '';
          this.#fail(session, effect, `the arguments of the run${inputs} could not be read: ${String(error)}`);
        }
      },
    );
  }

  /**
   * Reports a non-retryable failure for a run whose input can't be read. No worker has received the run, so without
   * this report it would stay leased forever.
   */
  #fail(session: SessionStream, effect: DispatchEffect, error: string): void {
    const { shard, core } = this.#driver;
    const report = {
      run: effect.run,
      token: effect.token,
      outcome: taskd.Outcome.OUTCOME_FAILED,
      error,
      nonRetryable: true,
    };
    this.#runtime.logger.error({ shard, run: effect.run }, report.error);
    this.#append(core.report(session.id, [report]));
  }
}

function isComplete(effect: DispatchEffect): effect is Complete {
  return effect.arguments !== undefined && !effect.links?.inputs?.length;
}
