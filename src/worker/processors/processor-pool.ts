/**
 * Runs one processor in threads or processes. Each thread or process handles one run at a time. It is started when it
 * is first needed, and kept for later runs. When a run must stop, its signal is aborted. If the processor is still
 * running `killGraceMs` later, its thread or process is killed.
 *
 * ```
 *   started ──► BUSY ── report or suspension ──► IDLE ── run ──► BUSY
 *                 └── ends by itself, or is killed ──► (gone), the attempt fails
 * ```
 */

import { BoundedMap } from '../../base/bounded-map.js';
import { checkInteger } from '../../base/option-values.js';
import { type AwaitedRun, AwaitedRuns, awaitedBy } from '../../model/awaited-runs.js';
import { copiedError } from '../../model/copied-error.js';
import type { PayloadCodec } from '../../model/payload.js';
import { endlessWaits, type ResultWait, timedWaits } from '../../model/result-waits.js';
import type { Classes } from '../../model/values/classes.js';
import { asEncoded } from '../../model/values/encoded.js';
import { taskd } from '../../net/wire/generated/messages.js';
import type { Clock, Timer } from '../../runtime/clock.js';
import { coreCount, libraryScript } from '../../runtime/node/program-file.js';
import { SideScript } from '../../runtime/node/side-script.js';
import { activeTraceparent } from '../../runtime/node/tracing.js';
import { type Attempt, AttemptContext } from '../attempts/attempt.js';
import type { LogLine } from '../attempts/attempt-log.js';
import { JudgedFailure, type Report, ReportedFailure } from '../attempts/report.js';
import { Restart } from '../attempts/restart.js';
import type { StopCause } from '../attempts/run-error.js';
import { LeasePhase } from '../lease-core.js';
import { Slots } from '../slots.js';
import type { JournalStart, PayingStep } from '../steps/journal-link.js';
import { Undone } from '../steps/undoing.js';
import { HostSteps, type JournalCall, type StepsMessage } from './host-journal.js';
import { OutputLines } from './host-log.js';
import { type OutputCall, type OutputFlushed, performOutput } from './host-output.js';
import { aroundHost, type Middleware } from './middleware.js';
import type { BytesProcessor, FileProcessor, Related, StepDefaults, TaskContext } from './processor.js';
import { codecUrl, processorUrl } from './processor-file.js';
import { stepDefaultsOf } from './step-defaults.js';

const killGraceMs = 5_000;
const poolSlotsMax = 256;
/** Maximum size of `Host.suspended`. */
const suspendedMax = 4_096;

/** A run, as it is sent to a thread or process. */
export interface HostRun {
  readonly kind: 'run';
  readonly arguments: Uint8Array;
  /** The processor's context. The results of upstream jobs in `context.after` are not decoded yet. */
  readonly context: Related &
    Pick<
      TaskContext,
      'attempt' | 'attemptsMax' | 'leaseToken' | 'job' | 'runId' | 'dueMs' | 'createdMs' | 'app' | 'traceparent'
    >;
  readonly deadline: number | undefined;
  /** The attempt's tracing span, as a W3C `traceparent` string. Empty if the worker has not started a span. */
  readonly span: string;
  readonly journal: JournalStart;
  readonly stepDefaults: StepDefaults;
}

/**
 * A run's report, sent by its thread or process. The processor can send its own messages to the parent, so the pool
 * uses `kind` to recognise reports.
 */
export interface HostReport {
  readonly kind: 'taskd report';
  readonly leaseToken: number;
  /** See `AttemptFlow.throttle`. */
  readonly throttle?: Report | undefined;
  /** With OUTCOME_SUSPENDED, only the arguments of `JournalLink.suspend` count: the worker makes the report. */
  readonly report: Report;
  /** What the processor threw, if the attempt has failed. */
  readonly thrown?: string;
  /**
   * False if the next run needs a new thread or process: the processor could not be loaded (Node.js caches a failed
   * import), or it has ended its output, changed its working folder, or left a step behind that has timed out.
   */
  readonly isReusable: boolean;
}

/** Log lines of the current run. */
export interface HostLines {
  readonly kind: 'taskd log';
  readonly leaseToken: number;
  readonly lines: readonly LogLine[];
}

/** Sent each second once the current run has waited for another run. `run` is undefined while it waits for none. */
export interface HostAwaits {
  readonly kind: 'taskd awaits';
  readonly leaseToken: number;
  readonly run: AwaitedRun | undefined;
  readonly endless: readonly ResultWait[];
  readonly timed: readonly ResultWait[];
}

/** See `StepHost.wentOn`. */
export interface HostWentOn {
  readonly kind: 'taskd went on';
  readonly leaseToken: number;
  readonly busyMs: number;
  readonly warning: string | undefined;
}

export type HostMessage =
  | HostRun
  | StepsMessage
  | OutputFlushed
  | { readonly kind: 'stop'; readonly cause: StopCause; readonly reason: string };

/**
 * A thread or process. The `reported` callback receives the report of the current run. The `failed` callback is called
 * if the thread or process ends.
 */
interface Host {
  readonly script: SideScript;
  /** The lease token of the current run. */
  leaseToken: number;
  reported: (answer: HostReport) => void;
  logged: (lines: readonly LogLine[]) => void;
  awaits: (waits: HostAwaits) => void;
  called: (call: JournalCall) => void;
  emitted: (call: OutputCall) => void;
  failed: (error: Error) => void;
  /** The latest attempts that were suspended here, by their lease tokens. Their code may still be at work. */
  readonly suspended: Map<number, Attempt>;
  runsTotal: number;
  /** Why the thread or process was killed, or undefined if it wasn't. */
  killedFor: StopCause | undefined;
  /**
   * True if SIGTERM or SIGINT ended the process during its startup, before it had installed its signal handlers. The
   * process never received the run, so the pool passes the run to another process.
   */
  wasInterrupted: boolean;
}

function hostScript(): URL {
  const locate = (): URL => new URL('./processor-host.js', import.meta.url);
  return libraryScript('runIn', 'worker/processors/processor-host.js', locate);
}

export class ProcessorPool implements BytesProcessor<Uint8Array | Restart> {
  readonly bytes = true;
  readonly isHosted = true;
  /**
   * One slot for each thread or process that the pool may start. These slots are separate from the worker's own slots,
   * which limit its runs across all processors. While a run waits for a slot of the pool, it occupies no slot of the
   * worker.
   */
  readonly slots: Slots;
  readonly run: (args: Uint8Array, context: TaskContext) => Promise<Uint8Array | Restart>;
  readonly #clock: Clock;
  readonly #name: string;
  readonly #url: string;
  /** URL of the codec's file. Empty if payloads are JSON. */
  readonly #codecUrl: string;
  readonly #hostScript: URL = hostScript();
  readonly #runIn: 'thread' | 'process';
  readonly #stepDefaults: StepDefaults;
  readonly #hosts = new Set<Host>();
  readonly #idle = new Set<Host>();

  /** Throws INVALID if `options` is invalid. */
  constructor(
    clock: Clock,
    name: string,
    options: FileProcessor,
    codec?: PayloadCodec,
    middleware: readonly Middleware[] = [],
    classes?: Classes,
  ) {
    this.#clock = clock;
    this.#name = name;
    checkInteger(options.slots, `processor "${name}": slots`, 1, poolSlotsMax);
    this.#url = processorUrl(name, options.file);
    this.#codecUrl = codec === undefined ? '' : codecUrl(codec);
    this.#runIn = options.runIn === 'process' ? 'process' : 'thread';
    this.#stepDefaults = stepDefaultsOf(options);
    this.slots = new Slots(options.slots ?? coreCount());
    const run = aroundHost(middleware, this.#run);
    this.run = (payload, context) => {
      if (classes !== undefined) AttemptContext.listClasses(context, classes);
      return run(payload, context);
    };
  }

  /**
   * Resolves with the result's bytes. Rejects with `ReportedFailure` if the processor threw. Never settles if the run is
   * suspended.
   */
  readonly #run = async (args: Uint8Array, context: TaskContext): Promise<Uint8Array | Restart> => {
    const source = AttemptContext.attemptOf(context);
    if (source.stopped !== undefined) throw source.stopped;
    const [host = this.#start()] = this.#idle;
    this.#idle.delete(host);
    host.script.isBusy = true;
    const { attempt, attemptsMax, leaseToken, job, runId, dueMs, createdMs, app, deadline, signal, traceparent } =
      context;
    // If OpenTelemetry has no tracer, no span was created for this attempt, and the active span belongs to the client
    // that submitted the run. Send no span in that case.
    const active = activeTraceparent() || (source.span?.traceparent ?? '');
    const span = active === traceparent ? '' : active;
    const steps = new HostSteps(source, (message) => host.script.post(message));
    source.flow.remote = steps;
    let kill: Timer | undefined;
    const planKill = (): void => {
      kill = this.#clock.timer(killGraceMs, () => {
        if (source.flow.delaysUndoing && source.phase === LeasePhase.RUNNING) planKill();
        else {
          host.killedFor = source.stopCause;
          host.script.kill();
        }
      });
    };
    const stop = (): void => {
      const { stopCause: cause, message: reason } = source.stopped!;
      host.script.post({ kind: 'stop', cause, reason } satisfies HostMessage);
      planKill();
    };
    signal.addEventListener('abort', stop, { once: true });
    try {
      const { report, thrown, throttle } = await new Promise<HostReport>((resolve, reject) => {
        host.reported = resolve;
        host.logged = (lines) => {
          for (const line of lines) source.write(line);
        };
        host.awaits = ({ run, endless, timed }) => {
          endlessWaits.set(source, endless);
          timedWaits.set(source, timed);
          const awaited = new AwaitedRuns();
          if (run !== undefined) awaited.pending.add(async () => run);
          awaitedBy.set(source, awaited);
        };
        host.called = (call) => steps.called(call);
        host.emitted = (call) => performOutput(source.openOutput().link, call, (message) => host.script.post(message));
        host.failed = reject;
        host.leaseToken = leaseToken;
        host.runsTotal++;
        const info = {
          attempt,
          attemptsMax,
          leaseToken,
          job,
          runId,
          dueMs,
          createdMs,
          app,
          traceparent,
          ...source.related,
        };
        const journal = source.flow.start;
        host.script.post({
          kind: 'run',
          arguments: args,
          context: info,
          deadline,
          span,
          journal,
          stepDefaults: this.#stepDefaults,
        } satisfies HostMessage);
      });
      // If the run was stopped, kill its process. This also ends any child processes that the processor has started.
      if (source.stopped !== undefined && this.#runIn === 'process') host.script.kill();
      else if (this.#hosts.has(host)) this.#idle.add(host);
      if (report.accepted != null) source.flow.acceptance.add(report.accepted);
      if (report.leftOff) source.flow.leftOff = report.leftOff;
      if (report.refusedStep) source.flow.refusedStep = report.refusedStep;
      if (report.outcome === taskd.Outcome.OUTCOME_SUSPENDED) {
        host.suspended.set(leaseToken, source);
        source.flow.throttle = throttle;
        const awaited = (report.awaitedStep ?? undefined) as PayingStep | undefined;
        source.flow.link.suspend(report.knownEntries!, report.isReady === true, awaited);
        return new Promise(() => {});
      }
      if (report.outcome === taskd.Outcome.OUTCOME_UNDONE) source.flow.endWith(new Undone(source.flow.start));
      if (!(report.result instanceof Uint8Array)) {
        const copy = copiedError(thrown ?? '', report.error ?? '', source.classes);
        throw copy === undefined ? new ReportedFailure(report) : new JudgedFailure(report, copy);
      }
      source.flow.signalsRead = report.signalsRead ?? undefined;
      return report.outcome === taskd.Outcome.OUTCOME_RESTARTED ? new Restart(report.result) : asEncoded(report.result);
    } catch (error) {
      if (!host.wasInterrupted || source.stopped !== undefined) throw error;
    } finally {
      host.script.isBusy = false;
      steps.close();
      kill?.cancel();
      signal.removeEventListener('abort', stop);
    }
    return this.#run(args, context);
  };

  /** Kills all threads or processes. */
  close(): void {
    for (const { script, suspended } of this.#hosts) {
      suspended.clear();
      script.kill();
    }
  }

  #start(): Host {
    const output = new OutputLines((line) => host.logged([line]));
    const afterOutput = (end: () => void): void =>
      script.afterOutput(() => {
        output.end();
        end();
      });
    // The report of a suspension may still be waiting for the host's output.
    const afterReport = (then: () => void): void => script.afterOutput(() => this.#clock.defer(then));
    const script = new SideScript({
      runIn: this.#runIn,
      script: this.#hostScript,
      arguments: [this.#url, this.#name, this.#codecUrl],
      onOutput: (stream, text) => output.add(stream, text),
      onMessage: (message) => {
        const answer = (message ?? {}) as HostReport | HostLines | HostAwaits | HostWentOn | JournalCall | OutputCall;
        if (answer.kind === 'taskd went on') {
          afterReport(() => host.suspended.get(answer.leaseToken)?.wentOn(answer.busyMs, answer.warning));
        }
        if (answer.leaseToken !== host.leaseToken) return;
        if (answer.kind === 'taskd log') host.logged(answer.lines);
        else if (answer.kind === 'taskd journal') host.called(answer);
        else if (answer.kind === 'taskd output') host.emitted(answer);
        else if (answer.kind === 'taskd awaits') host.awaits(answer);
        else if (answer.kind === 'taskd report') {
          afterOutput(() => {
            host.reported(answer);
            if (answer.isReusable) return;
            this.#hosts.delete(host);
            script.kill();
          });
        }
      },
      onEnd: (how, cause) => {
        host.wasInterrupted = !script.hasStarted && /SIG(TERM|INT)/.test(how);
        this.#hosts.delete(host);
        this.#idle.delete(host);
        afterOutput(() =>
          host.failed(new Error(this.#endText(host, how), cause === undefined ? undefined : { cause })),
        );
        // Any branch that was still at work here has failed, and can't say so.
        afterReport(() => {
          const lost = `the ${this.#runIn} in which the run was suspended ${how}, so any work outside steps was lost`;
          for (const attempt of host.suspended.values())
            attempt.stepHost!.wentOn?.(attempt, 0, script.wasKilled ? '' : lost);
          host.suspended.clear();
        });
      },
    });
    const host: Host = {
      script,
      leaseToken: 0,
      reported: () => {},
      logged: () => {},
      awaits: () => {},
      called: () => {},
      emitted: () => {},
      failed: () => {},
      suspended: new BoundedMap(suspendedMax, 'drop oldest'),
      runsTotal: 0,
      killedFor: undefined,
      wasInterrupted: false,
    };
    this.#hosts.add(host);
    return host;
  }

  #endText({ killedFor, runsTotal }: Host, how: string): string {
    const what = `the ${this.#runIn} of this run`;
    if (killedFor !== undefined) {
      return `${what} was killed: the processor did not stop within ${killGraceMs} ms after its signal was aborted (${killedFor})`;
    }
    const earlier = runsTotal > 1 ? '; the cause may be code left running by earlier runs' : '';
    return `${what} ${how}${earlier}; the run's log has its output`;
  }
}
