/**
 * Stands in for one executor: it runs a `StandInDriver` on its behalf, and performs the effects of an `ExecutorCore`.
 *
 * The order for each attempt: its note is on disk; `/run`; `/log` and `/idleBeat` until the callback; `/log` once more;
 * the report is on disk; the callback is answered, and the `jobId` is free.
 */

import type { Logger } from '../base/logger.js';
import { asEncoded } from '../model/values/encoded.js';
import { taskd } from '../net/wire/generated/messages.js';
import { finalFailure } from '../processors/run-arguments.js';
import type { Clock, Timer } from '../runtime/clock.js';
import { elapse, within } from '../runtime/waiting.js';
import { type Attempt, AttemptContext } from '../worker/attempts/attempt.js';
import { handBackReport, type Report, ReportedFailure } from '../worker/attempts/report.js';
import { errorTextMax } from '../worker/attempts/run-error.js';
import { LeasePhase } from '../worker/lease-core.js';
import type { LeaseDriverOptions } from '../worker/lease-driver.js';
import type { BytesProcessor } from '../worker/processors/processor.js';
import type { StandInDriver } from '../worker/stand-in-driver.js';
import { type Answer, callMsMax, type ExecutorClient } from './executor-client.js';
import { type Effect, ExecutorCore, type Outcome, type Waits } from './executor-core.js';
import { LogCopy } from './log-copy.js';
import type { Warnings } from './warnings.js';
import {
  type Dialect,
  decodeNote,
  encodeNote,
  failure,
  isBusy,
  lacksHandler,
  logIdOf,
  logRequest,
  parameterOf,
  runRequest,
  success,
} from './wire.js';

const { OUTCOME_SUCCEEDED, OUTCOME_FAILED, OUTCOME_ABANDONED } = taskd.Outcome;

const tickMsMax = 250;
/** How long a report waits for the last log lines. A Java executor repeats a callback that takes 3 s, which is harmless. */
const lastLinesMs = 6_000;
const storeMsMax = 10_000;
/** Maximum number of concurrent polls of logs. */
const logPollsMax = 4;

export interface ExecutorDeps {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly warnings: Warnings;
  readonly waits: Waits;
  readonly client: ExecutorClient;
  /** The operator says that this is the Go executor. */
  readonly isNamedGo: boolean;
  createDriver(options: Pick<LeaseDriverOptions, 'mayStart' | 'isSerial' | 'anyProcessor' | 'adoption'>): StandInDriver;
  /** Called before `left` if the cluster refuses the executor. */
  refused(why: string): void;
  /** Called once, when the executor has left. The caller must then `close` it. */
  left(): void;
}

/** An attempt whose processor was called, until its report is on disk. */
interface Watched {
  readonly attempt: Attempt;
  readonly log: LogCopy;
  logAtMs: number;
  /** Set if the attempt has never begun, so that its lease must be returned. */
  whyUnsent?: string;
  /** Set when the outcome is known. Resolves when the driver has it. */
  ending: Promise<void> | undefined;
  settle(report: Report): void;
}

export class Executor {
  readonly address: string;
  readonly #deps: ExecutorDeps;
  readonly #core: ExecutorCore<Attempt>;
  /** By `logId`. */
  readonly #watched = new Map<number, Watched>();
  /** Undefined until the executor has answered, so that a wrong address gets no runs. */
  #driver: StandInDriver | undefined;
  #staysUntilMs = Number.NEGATIVE_INFINITY;
  /** An executor gets runs only after it has called, so this is known by then. */
  #runCall: Dialect['runCall'] = 'run';
  #logPolls = 0;
  #timer: Timer | undefined;
  #isStopping = false;
  #isClosed = false;

  constructor(address: string, deps: ExecutorDeps) {
    this.address = address;
    this.#deps = deps;
    this.#core = new ExecutorCore(deps.waits);
    this.#core.isSerial = deps.isNamedGo;
  }

  get runningCount(): number {
    return this.#watched.size;
  }

  get isRemoved(): boolean {
    return this.#core.isRemoved;
  }

  registered({ isGo, runCall }: Dialect): void {
    this.#runCall = runCall;
    this.#core.isSerial ||= isGo;
    this.#core.registered(this.#deps.clock.monotonicMs());
    this.#step();
  }

  calledBack(logId: number, { isGo, runCall }: Dialect): void {
    this.#runCall = runCall;
    this.#core.isSerial ||= isGo;
    for (const attempt of this.#core.keys()) if (logIdOf(attempt) === logId) this.#core.returned(attempt);
    this.#core.heard(this.#deps.clock.monotonicMs());
  }

  /** The connection of the beats has ended after `beats` of them. `isHabit`: the one before it has ended early too. */
  broke(beats: number, isHabit: boolean): void {
    if (isHabit) this.#core.closesEarly();
    else if (beats === 1) this.#core.doubt();
    else {
      this.#deps.logger.info({}, 'an executor has closed its connection, and gets runs when it calls again');
      this.#core.disconnected();
    }
    this.#step();
  }

  removed(): void {
    this.#core.removed();
    this.#step();
  }

  /** Adopts the executor's attempts even if it doesn't answer, because otherwise they would not end. */
  orphaned(): void {
    const { clock, waits } = this.#deps;
    this.#staysUntilMs = clock.monotonicMs() + waits.searchMs + waits.probeMs;
    this.#attach();
    this.#step();
  }

  /**
   * Handles a callback. Resolves with true once the attempt's report is on disk, and with false if this process doesn't
   * have the attempt. Rejects after `storeMsMax`; the driver then keeps trying.
   */
  async report(logId: number, report: Report): Promise<boolean> {
    const watched = this.#watched.get(logId);
    if (watched === undefined) return false;
    await this.#end(watched, report, { hasLog: report.unfit !== true });
    const isStored = await this.#driver!.reportStored(watched.attempt, storeMsMax);
    if (!isStored) throw new Error(`the report is not on disk after ${storeMsMax} ms: repeat the call`);
    // The driver forgets an attempt without a report when another gateway takes over.
    return watched.attempt.report !== undefined;
  }

  has(logId: number): boolean {
    return (
      this.#watched.has(logId) ||
      (this.#core.isSerial && this.#core.keys().some((attempt) => logIdOf(attempt) === logId))
    );
  }

  /** Starts no more attempts. Resolves when none is half started, because the next gateway would count it as lost. */
  async pause(): Promise<void> {
    const { clock } = this.#deps;
    this.#isStopping = true;
    const endMs = clock.monotonicMs() + callMsMax;
    while (this.#core.isCalling && clock.monotonicMs() < endMs) await elapse(clock, 10);
  }

  /** Leaves the running attempts to the next gateway. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#timer?.cancel();
    await this.#driver?.release();
    this.#deps.client.close();
  }

  #attach(): void {
    if (this.#driver !== undefined || this.#isClosed) return;
    const { clock, logger, waits } = this.#deps;
    const processor: BytesProcessor = {
      bytes: true,
      run: (bytes, context) => this.#execute(AttemptContext.attemptOf(context), bytes),
    };
    const mayStart = (): boolean => this.#core.mayStart && !this.#isStopping;
    const noteOf = (attempt: Attempt): Uint8Array | undefined => {
      if (!mayStart() || !this.#core.mayReserve) return undefined;
      const jobId = this.#core.reserve(attempt, attempt.processorName, attempt.externalId);
      if (jobId !== undefined) return encodeNote({ jobId, logDateTime: clock.wallMs(), isSerial: this.#core.isSerial });
      const ended = this.#core.lingering(attempt.processorName);
      if (ended !== undefined) {
        const remedy = `${ended.processorName} must return when its context is done; if it hangs, restart the executor`;
        this.#warn('runs wait for a Go handler that still executes an ended attempt', remedy, ended);
      }
      return undefined;
    };
    const driver = this.#deps.createDriver({
      mayStart,
      isSerial: () => this.#core.isSerial,
      anyProcessor: () => processor,
      adoption: { noteOf, reportDelayMs: waits.callbackMs },
    });
    this.#driver = driver;
    driver.start().then(
      () => driver.state === 'working' && logger.info({}, 'this gateway serves an executor'),
      ({ message }: Error) => {
        this.#warn("the cluster refuses an executor: give the gateway's token the right to work in its app", message);
        this.#deps.refused(message);
        if (!this.#isClosed) this.#deps.left();
      },
    );
  }

  /** The processor of all runs. */
  #execute(attempt: Attempt, bytes: Uint8Array): Promise<Uint8Array> {
    const { clock, waits } = this.#deps;
    const parameter = parameterOf(bytes);
    if (parameter === undefined) throw finalFailure('the arguments are not text: give a string or a JSON value');
    const note = decodeNote(attempt.adoption!.note);
    const logId = logIdOf(attempt);
    return new Promise((resolve, reject) => {
      const watched: Watched = {
        attempt,
        log: this.#logCopyOf(attempt, logId, note.logDateTime),
        logAtMs: clock.monotonicMs() + waits.pollMs,
        ending: undefined,
        settle: (report) =>
          report.outcome === OUTCOME_SUCCEEDED
            ? resolve(asEncoded(report.result!))
            : reject(new ReportedFailure(report)),
      };
      this.#watched.set(logId, watched);
      attempt.signal.addEventListener('abort', () => this.#stopped(watched));
      this.#core.isSerial ||= note.isSerial;
      if (attempt.adoption?.earlier) this.#core.adopt(attempt, note.jobId, attempt.processorName);
      else {
        const { processorName: handler, timeoutMs, related } = attempt;
        void this.#run(watched, runRequest({ ...note, logId, handler, parameter, timeoutMs, part: related.part }));
      }
    });
  }

  async #run(watched: Watched, request: object): Promise<void> {
    const { attempt } = watched;
    this.#core.sending(attempt);
    const maySend = (): boolean => this.#core.mayStart && this.#driver!.holds(attempt);
    const answer = await this.#deps.client.call(this.#runCall, request, maySend);
    const outcome = answer.kind === 'reply' && isBusy(answer) ? 'busy' : outcomeOf(answer);
    this.#core.ran(attempt, outcome, this.#deps.clock.monotonicMs());
    if (outcome === 'no') {
      const error = `the executor refuses the run: ${answer.message}`.slice(0, errorTextMax);
      this.#warn('an executor refuses a run', answer.message, attempt);
      void this.#end(watched, { outcome: OUTCOME_FAILED, error, unfit: lacksHandler(answer) }, { hasLog: false });
    } else if (outcome === 'unclear') {
      this.#warn('an executor may not have received a run; waiting for its callback', answer.message, attempt);
    } else if (outcome !== 'yes') {
      this.#warn('an executor did not take a run, which uses no attempt', answer.message, attempt);
      this.#giveBack(watched, answer.message);
    }
    this.#step();
  }

  #giveBack(watched: Watched, why: string): void {
    // Only a session can return a lease, and a report instead would use up a run's only attempt.
    watched.whyUnsent = why;
    if (!this.#driver!.holds(watched.attempt)) return;
    if (watched.attempt.stopCause !== 'cancelled') this.#driver!.giveBack(watched.attempt);
    // Once the lease is returned, the driver ignores this report.
    void this.#end(watched, handBackReport(why), { hasLog: false });
  }

  #stopped(watched: Watched): void {
    const { attempt } = watched;
    const cause = attempt.stopCause!;
    if (cause === 'cancelled' || cause === 'timed-out') {
      this.#core.stop(attempt, cause, this.#deps.clock.monotonicMs());
      this.#step();
    } else void this.#end(watched, { outcome: OUTCOME_ABANDONED, error: cause }, { hasLog: cause === 'lease-lost' });
  }

  /** Passes the attempt's outcome to the driver. Only the first one counts. */
  #end(watched: Watched, report: Report, { hasLog } = { hasLog: true }): Promise<void> {
    this.#core.finished(watched.attempt);
    watched.ending ??= (async () => {
      if (hasLog) await this.#copyLastLines(watched.log);
      watched.settle(report);
      void this.#driver!.reportStored(watched.attempt, storeMsMax).then(() => this.#step());
    })();
    return watched.ending;
  }

  async #copyLastLines(log: LogCopy): Promise<void> {
    const { clock } = this.#deps;
    let isCopied = false;
    const copied = log.copy().then(() => {
      isCopied = true;
    });
    await within(clock, clock.monotonicMs() + lastLinesMs, copied);
    log.end(isCopied ? undefined : 'the executor did not send it in time');
  }

  #logCopyOf(attempt: Attempt, logId: number, logDateTime: number): LogCopy {
    return new LogCopy(attempt.adoption?.earlier?.logPosition ?? 0, {
      read: (fromLine) => this.#deps.client.call('log', logRequest(logId, logDateTime, fromLine)),
      write: (line, lastLine) => {
        attempt.write(line);
        if (attempt.lines !== undefined) attempt.lines.position = lastLine;
      },
      gaveUp: (why) => {
        this.#warn("an executor's log can't be read, so the rest is not copied", why, attempt);
        const text = `the rest of this log is only on the executor, under the id ${logId}: ${why}`;
        attempt.write({ source: taskd.LogSource.LOG_SOURCE_LOG, text });
      },
    });
  }

  /** Does all that is due. Runs after each event, and on a timer. */
  #step(): void {
    if (this.#isClosed) return;
    const { clock, waits } = this.#deps;
    const nowMs = clock.monotonicMs();
    for (const watched of this.#watched.values()) {
      if (watched.attempt.adoption?.hasEndedElsewhere) void this.#end(watched, { outcome: OUTCOME_ABANDONED });
      else if (watched.whyUnsent !== undefined && !watched.ending) this.#giveBack(watched, watched.whyUnsent);
    }
    for (const attempt of this.#core.keys()) {
      if (attempt.adoption?.hasEndedElsewhere) this.#core.returned(attempt);
      if (attempt.phase !== LeasePhase.FORGOTTEN) continue;
      this.#core.forget(attempt);
      // The lease may have come back as a new attempt.
      if (this.#watched.get(logIdOf(attempt))?.attempt === attempt) this.#watched.delete(logIdOf(attempt));
    }
    for (const effect of this.#core.next(nowMs, (attempt) => this.#driver!.holds(attempt))) void this.#perform(effect);
    this.#pollLogs(nowMs);
    this.#driver?.wake();
    this.#timer?.cancel();
    if (this.#core.hasLeft && nowMs >= this.#staysUntilMs) this.#deps.left();
    else this.#timer = clock.timer(Math.min(tickMsMax, waits.pollMs), () => this.#step());
  }

  async #perform(effect: Effect<Attempt>): Promise<void> {
    const { clock, client } = this.#deps;
    if (effect.kind === 'lost') return this.#lose(this.#watched.get(logIdOf(effect.key))!, effect.why);
    const maySend = effect.kind === 'kill' ? () => this.#driver!.holds(effect.key) : undefined;
    const answer = await client.call(effect.kind, effect.kind === 'beat' ? {} : { jobId: effect.jobId }, maySend);
    if (this.#isClosed) return;
    const outcome = outcomeOf(answer);
    if (effect.kind === 'beat') {
      this.#core.beaten(outcome);
      if (outcome === 'yes') this.#attach();
      else this.#warn('an executor fails its health check, and gets no runs', answer.message);
    } else if (effect.kind === 'kill') {
      this.#core.killed(effect.key, outcome, clock.monotonicMs());
      if (outcome !== 'yes') this.#warn('an executor has not confirmed a kill', answer.message, effect.key);
    } else {
      // Only the code 500 means busy. A 404, for example, says nothing about the attempt.
      const probe = answer.kind === 'reply' && outcome === 'no' && answer.code !== failure ? 'unclear' : outcome;
      this.#core.probed(effect.key, probe, clock.monotonicMs());
      if (probe === 'unclear')
        this.#warn("an executor doesn't say whether an attempt runs", answer.message, effect.key);
    }
    this.#step();
  }

  #lose(watched: Watched, why: string): Promise<void> {
    const { attempt } = watched;
    const mayBeUnsent = attempt.adoption?.earlier !== undefined && !watched.log.hasLines;
    const error = mayBeUnsent ? `${why}, or a gateway stopped before it sent the run` : why;
    this.#warn('an attempt is lost', error, attempt);
    return this.#end(watched, { outcome: OUTCOME_ABANDONED, error });
  }

  #pollLogs(nowMs: number): void {
    const { clock, waits } = this.#deps;
    const due = [...this.#watched.values()].filter(
      ({ attempt, logAtMs, ending }) => logAtMs <= nowMs && ending === undefined && this.#driver!.holds(attempt),
    );
    for (const watched of due.sort((a, b) => a.logAtMs - b.logAtMs).slice(0, logPollsMax - this.#logPolls)) {
      this.#logPolls++;
      watched.logAtMs = Number.POSITIVE_INFINITY;
      void watched.log.poll().then(() => {
        this.#logPolls--;
        watched.logAtMs = clock.monotonicMs() + waits.pollMs;
        this.#step();
      });
    }
  }

  #warn(message: string, error: string, attempt?: Attempt): void {
    this.#deps.warnings.warn(message, this.address, { ...(attempt && { run: attempt.runId }), error });
  }
}

function outcomeOf(answer: Answer): Outcome {
  if (answer.kind === 'reply') return answer.code === success ? 'yes' : 'no';
  return answer.kind === 'too-large' ? 'unclear' : answer.kind;
}
