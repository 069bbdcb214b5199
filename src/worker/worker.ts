import { invalid } from '../base/errors.js';
import type { Logger } from '../base/logger.js';
import { checkBoolean, checkInteger } from '../base/option-values.js';
import { checkOptions, type OptionNames, shown } from '../base/options.js';
import { shareClass } from '../base/package-copies.js';
import { type Duration, inMs } from '../base/time-options.js';
import { type AnyLogger, runtimeOf } from '../client/logger-option.js';
import { checkCachePath } from '../discovery/cache-file.js';
import { parseServers, type Servers } from '../discovery/name-servers.js';
import { checkTasks, type DeclaredTask } from '../model/declared-task.js';
import { checkName } from '../model/job-definition.js';
import { formatIn, type PayloadCodec } from '../model/payload.js';
import type { AnyTasks, TaskMap } from '../model/tasks.js';
import { ThrownClasses } from '../model/thrown-classes.js';
import { type ClassList, classesIn } from '../model/values/classes.js';
import { formatAddress } from '../runtime/net.js';
import type { Runtime } from '../runtime/runtime.js';
import { checkRetryRuleOption, type RetryRule } from './attempts/retry-rule.js';
import { ClusterLink } from './cluster-link.js';
import { ownJobs } from './own-jobs.js';
import { placementOf } from './placement.js';
import { checkMiddleware, type Middleware } from './processors/middleware.js';
import type { InferredProcessors, Processors, StepDefaults } from './processors/processor.js';
import { ProcessorTable } from './processors/processor-table.js';
import { stepDefaultsOf } from './processors/step-defaults.js';
import { WorkerDriver } from './worker-driver.js';
import type { WorkerEvents } from './worker-events.js';
import { runUntilStopped, type WorkerRunOptions } from './worker-process.js';

export { ErrorCode, isTaskdError, Retry, TaskdError } from '../base/errors.js';
export type { AnyLogger } from '../client/logger-option.js';
export type { Servers } from '../discovery/name-servers.js';
export type { BatchSettings } from '../model/batches.js';
export type { Computed, DeclaredTask, TaskSettings } from '../model/declared-task.js';
export type { Labels } from '../model/labels.js';
export type { PayloadCodec } from '../model/payload.js';
export type { StandardSchema, TaskOf } from '../model/standard-schema.js';
export type { AnySignals, SignalInputs, SignalOutputs, SignalSchemas } from '../model/task-signals.js';
export type { AnyTasks, Json, Task, TaskMap, WithCodec } from '../model/tasks.js';
export type { ClassList, ForeignClass, JsonClass, ListedClass } from '../model/values/classes.js';
export { followLog } from './attempts/follow-log.js';
export type { RetryDecision, RetryRule } from './attempts/retry-rule.js';
export {
  AttemptStopped,
  NonRetryable,
  RetryAfter,
  type StopCause,
  Suspended,
  type Throttle,
  Throttled,
} from './attempts/run-error.js';
export type { Middleware } from './processors/middleware.js';
export type {
  BatchProcessor,
  BytesProcessor,
  FileProcessor,
  FlowProcessor,
  JsonProcessor,
  ManagedProcessor,
  Processor,
  ProcessorContext,
  ProcessorOf,
  Processors,
  ProcessorType,
  SchemaProcessor,
  StepDefaults,
  TaskContext,
} from './processors/processor.js';
export type { TaskRunOptions } from './processors/task-code.js';
export type {
  Call,
  Cancellable,
  CatchUpOption,
  ChildRun,
  SignalMessage,
  SleepOptions,
  StepInfo,
  StepOptions,
  StepValue,
  TaskCall,
  TaskCallOptions,
  UndoOptions,
  WaitOptions,
} from './steps/step-context.js';
export { StepCancelled, StepFailed } from './steps/step-errors.js';
export {
  type BatchTask,
  type TaskOptions,
  task,
  type WorkerTask,
} from './task.js';
export type { AttemptInfo, WorkerEvents } from './worker-events.js';
export type { WorkerRunOptions } from './worker-process.js';

/** Maximum number of leases that one worker can have. */
export const capacityMax = 4_096;
const slotsDefault = 64;
const prefetchDefault = 256;
/** Minimum for `offlineMs`. The worker pings once a second, so this is the time for three pings. */
const offlineMsMin = 3_000;

/** The options of `new Worker`. Only `app` and `processors` are required. For tasks, see `TaskWorkerOptions`. */
export interface WorkerOptions<T extends TaskMap<T> = AnyTasks, O = never> extends StepDefaults {
  /**
   * The cluster's connection string (`taskd://…`), or addresses of name servers, as `host:port`. Default: the
   * environment variable TASKD_SERVER, otherwise 127.0.0.1:7400.
   */
  readonly servers?: Servers;
  /** The app whose runs this worker executes. */
  readonly app: string;
  /** The processors by name. `ProcessorOf` lists the forms that a processor can have. */
  readonly processors: [O] extends [never] ? Processors<T> : InferredProcessors<O>;
  /** Functions around each call of a processor. The first one is the outermost. See `Middleware`. */
  readonly middleware?: readonly Middleware[];
  /** Maximum number of concurrent runs. A batch counts as one. Default: 64. */
  readonly slots?: number;
  /**
   * Maximum number of runs that wait for a slot in this process. `slots` plus `prefetch` must not exceed 4,096.
   * Default: the greater of 256 and `slots`, reduced if necessary to fit that limit. A full batch counts as one run.
   * Prefetching saves a round trip between short runs. A worker gets only about as many extra runs as it has finished
   * in the last 100 ms, so long runs wait at the scheduler, where any worker can get them.
   */
  readonly prefetch?: number;
  /**
   * If no scheduler has answered for this long, the worker aborts the `AbortSignal` of each running attempt, because
   * the runs may have moved to other workers. At least 3,000. Default: no limit, so attempts survive a server outage.
   */
  readonly offlineMs?: Duration;
  /** A name that identifies the worker, even after a restart. Default: a random name. */
  readonly workerId?: string;
  /** This worker's tags, at most 32. A run that has `tags` goes only to workers that have all of those tags. */
  readonly tags?: readonly string[];
  /** This worker's zone. A run whose `workerZone` matches prefers this worker. */
  readonly zone?: string;
  /** The worker's share of the runs, relative to other workers: 1 to 10,000. Default: `slots`. */
  readonly weight?: number;
  /** Encodes arguments and results. Default: JSON. */
  readonly codec?: PayloadCodec;
  /**
   * Like a task's `classes`, for all tasks and processors of this worker. They can't reach one that has its own thread or
   * process, so list them in that task.
   */
  readonly classes?: ClassList;
  /** Chooses the delay after a failed attempt, or prevents the retry. Default: the run's retry settings decide. */
  readonly retryRule?: RetryRule;
  /**
   * Absolute path of a file in which the worker keeps the addresses of brokers and schedulers. With this file, the
   * worker can start even if no name server answers. Each process needs its own file. Default: no file.
   */
  readonly discoveryCache?: string;
  /**
   * Receives log lines: pino, winston, the console or a similar logger. Default: warnings and errors go to standard
   * error.
   */
  readonly logger?: AnyLogger;
  /** Clock, network and files. Tests replace them. */
  readonly runtime?: Runtime;
}

/** The options of `new Worker` with tasks. Only `tasks` is required. */
export interface TaskWorkerOptions<T extends TaskMap<T> = AnyTasks, O = never>
  extends Omit<WorkerOptions<T, O>, 'app' | 'processors'>,
    Partial<Pick<WorkerOptions<T, O>, 'app' | 'processors'>> {
  /** The tasks that this worker executes. Each needs a `run`. All must belong to one app, which is the worker's. */
  readonly tasks: readonly DeclaredTask[];
  /**
   * A name for this program's schedules, such as 'web'. They fire without it too. With it, a job also stops firing when you
   * delete its whole task, and the worker replaces the jobs that others have stored under its tasks' names. Give each program
   * its own name. Needs the right `manage`.
   */
  readonly jobSet?: string | undefined;
}

/** Says how long `worker.drain` waits, and for which runs. */
export interface DrainOptions {
  /**
   * After this long, the attempts that still run are aborted and handed back, as by `stop`. Choose at least 3 s less than
   * the time after which the process is killed. Default: no limit.
   */
  readonly timeoutMs?: Duration;
  /**
   * For a call from a processor, or from one of its timers or listeners: whether the promise waits for that processor's
   * run too. Use true if the process exits next. Use false if the processor waits for the promise, or neither would end.
   * Default: false if the processor awaits the promise directly. Otherwise it waits, but for a run that can be repeated only
   * until shortly before `timeoutMs`, or for 25 s without one.
   */
  readonly waitForCaller?: boolean | undefined;
}

const drainOptions: OptionNames<DrainOptions> = { timeoutMs: true, waitForCaller: true };

const workerOptions: OptionNames<TaskWorkerOptions> = {
  servers: true,
  app: true,
  tasks: true,
  jobSet: true,
  processors: true,
  middleware: true,
  slots: true,
  prefetch: true,
  offlineMs: true,
  workerId: true,
  tags: true,
  zone: true,
  weight: true,
  codec: true,
  classes: true,
  retryRule: true,
  stepRetry: true,
  catchUp: true,
  removed: true,
  discoveryCache: true,
  logger: true,
  runtime: true,
};
const workerRemedies = {
  concurrency: 'did you mean slots?',
  strictCancel: 'leave it out, because only steps with cancellable: false begin after a cancel',
  clientId: 'did you mean workerId?',
  backoffStrategy: 'did you mean retryRule?',
};

/**
 * Runs an app's tasks and processors in this process. Call `run`, or else `start` or `startInBackground`, and later
 * `drain` or `stop`. If you pass a `TaskMap` as `T`, the compiler checks the names, arguments and results of processors. `O` is inferred: without
 * a task map, it holds the outputs of the processors' schemas.
 */
export class Worker<T extends TaskMap<T> = AnyTasks, O = never> {
  /** The option `workerId`, or the random name that the worker chose. Runs and statistics show it. */
  readonly workerId: string;
  readonly #driver: WorkerDriver;
  readonly #logger: Logger;
  /** The options that `setSlots` must keep. */
  readonly #sizes: { readonly prefetch: number | undefined; readonly weight: number | undefined };

  /** Throws INVALID for an invalid option. */
  constructor(options: TaskWorkerOptions<NoInfer<T>, O> | WorkerOptions<NoInfer<T>, O>);
  constructor(options: Partial<TaskWorkerOptions<T, O>>) {
    checkOptions(options, 'Worker', workerOptions, workerRemedies);
    const { tasks = [], jobSet } = options;
    const app = checkTasks(tasks, options.app, 'the worker');
    if (app === undefined && options.tasks !== undefined) throw invalid('tasks is empty: give at least one task');
    checkName(app, 'the app');
    if (jobSet !== undefined) {
      checkName(jobSet, 'jobSet');
      if (options.tasks === undefined) throw invalid('jobSet brings the schedules of tasks: give the option tasks too');
    }
    const cluster = parseServers(options.servers);
    const runtime = runtimeOf(options);
    this.#logger = runtime.logger;
    const { codec, retryRule } = options;
    const format = formatIn(options);
    checkRetryRuleOption(retryRule);
    const middleware = checkMiddleware(options.middleware);
    const shared = { codec, classes: classesIn(options.classes), middleware, ...stepDefaultsOf(options) };
    const table = new ProcessorTable(runtime, options.processors ?? (options.tasks && {}), tasks, shared);
    const slots = options.slots ?? slotsDefault;
    const prefetch = prefetchFor(slots, options.prefetch);
    this.#sizes = { prefetch: options.prefetch, weight: options.weight };
    const { offlineMs } = inMs(options);
    if (offlineMs !== undefined && !(Number.isSafeInteger(offlineMs) && offlineMs >= offlineMsMin)) {
      throw invalid(`offlineMs is ${shown(offlineMs)}: give a whole number of at least ${offlineMsMin}`);
    }
    this.workerId = options.workerId ?? `worker-${runtime.random.u32().toString(36)}`;
    checkName(this.workerId, 'the worker id');
    const placement = placementOf(options, slots);
    const incarnation = runtime.clock.wallMs();
    const { discoveryCache } = options;
    if (discoveryCache !== undefined) checkCachePath(discoveryCache);
    const link = new ClusterLink(runtime, cluster, app, this.workerId, discoveryCache);
    this.#driver = new WorkerDriver(runtime, link, {
      app,
      workerId: this.workerId,
      incarnation,
      servers: cluster.servers.map(formatAddress).join(','),
      ...table,
      ownJobs: ownJobs(tasks, jobSet, runtime.logger, format),
      format,
      thrownClasses: new ThrownClasses(),
      retryRule,
      slots,
      prefetch,
      offlineMs,
      ...placement,
    });
  }

  /**
   * Calls `listener` synchronously each time the event occurs. If the listener throws, the error is logged and has no
   * other effect.
   */
  on<E extends keyof WorkerEvents>(event: E, listener: (...details: WorkerEvents[E]) => unknown): this {
    this.#driver.events.on(event, listener);
    return this;
  }

  /** Removes a listener that `on` has added. */
  off<E extends keyof WorkerEvents>(event: E, listener: (...details: WorkerEvents[E]) => unknown): this {
    this.#driver.events.off(event, listener);
    return this;
  }

  /**
   * Starts the worker, and drains it on SIGTERM or SIGINT, also while it still waits for a server. A second signal hands
   * the runs back at once. Resolves when the worker has stopped, also after `drain` or `stop`. It then has removed its
   * signal handlers, and doesn't exit the process.
   *
   * Rejects like `start`, with INVALID for an invalid option, and with NOT_READY if `readinessPort` can't be opened.
   */
  run(options: WorkerRunOptions = {}): Promise<void> {
    return runUntilStopped(this.#driver, this.#logger, options);
  }

  /**
   * Calls `start` on each `ManagedProcessor`. Then connects to the app's scheduler, and keeps retrying if the
   * connection fails. Resolves when the worker is connected and its new tasks and schedules are in force, or when it has been stopped.
   * Installs no signal handler. While it waits, it logs the cause after 5 s, and then once a minute.
   *
   * Rejects with UNAUTHENTICATED if the worker's token is invalid, and with FORBIDDEN if the token lacks the right
   * `work:APP`, or `manage:APP` for a `jobSet`. Rejects with NOT_READY if a processor can't start, and with INVALID or QUOTA if the server refuses the
   * declaration or the schedule of a task. In these cases, the worker stops.
   *
   * If the token is revoked later, the worker doesn't stop. It emits the event `error`, and tries to connect again
   * about once a minute.
   */
  start(): Promise<void> {
    return this.#driver.start();
  }

  /**
   * Like `start`, but resolves without waiting for a server, so that a web server can start while taskd is down. The event
   * `ready` and `isConnected` tell when the worker has connected.
   *
   * Rejects for the errors that need no server, such as a processor that can't start. If a server refuses the worker's token
   * or a declaration, the worker stops, logs the error, and emits the event `fatal`.
   */
  startInBackground(): Promise<void> {
    return this.#driver.startInBackground();
  }

  /** For readiness probes. False until the worker has connected, after `drain` or `stop`, and if no scheduler has answered for 10 s. */
  get isConnected(): boolean {
    return this.#driver.isConnected;
  }

  /**
   * Accepts no more runs, and waits until all running attempts have ended. Resolves when their results are on disk and
   * the worker has disconnected. If no server confirms the last results within 5 s, the worker disconnects anyway, and
   * those runs are executed again. A run with steps is suspended before its next step, and goes on in another worker.
   * Rejects with INVALID for an invalid option.
   */
  drain(options: DrainOptions = {}): Promise<void> {
    try {
      // As a listener of a signal, this method gets the signal's name.
      if (!(typeof options === 'string' && /^SIG/.test(options))) checkOptions(options, 'worker.drain', drainOptions);
      checkInteger(inMs(options).timeoutMs, 'timeoutMs', 0, Number.MAX_SAFE_INTEGER);
      checkBoolean(options.waitForCaller, 'waitForCaller');
    } catch (error) {
      return Promise.reject(error);
    }
    // Not awaited, because the driver's promise must see who awaits it.
    return this.#driver.drain(inMs(options).timeoutMs, options.waitForCaller);
  }

  /**
   * Aborts the `AbortSignal` of each running attempt, and hands its run back without waiting for the attempt to end.
   * Other workers can start these runs at once, and the attempts count neither as failed nor as lost. Resolves when that
   * is on disk and the worker has disconnected. Waits at most 3 s for the servers.
   *
   * A run with `attemptsMax: 1` whose processor was called becomes a dead letter, because it must not start again. After
   * a run was handed back 100 times, further stops count as losses, because the run itself may be causing them.
   */
  stop(): Promise<void> {
    return this.#driver.handBack();
  }

  /**
   * Changes the option `slots`, also while the worker runs. Attempts above a lower limit go on, and no other starts until
   * there are fewer. The worker connects again, which hands its prefetched runs back. `prefetch` and `weight` follow
   * unless you have set them. Throws INVALID for an invalid number.
   */
  setSlots(slots: number): void {
    const { prefetch, weight = slots } = this.#sizes;
    this.#driver.resize({ slots, prefetch: prefetchFor(slots, prefetch), weight });
  }

  /** Number of running attempts. */
  get running(): number {
    return this.#driver.runningCount;
  }
}
shareClass('Worker', Worker);

/** Returns the option `prefetch` or its default. Throws INVALID if it or `slots` is wrong. */
function prefetchFor(slots: number, given: number | undefined): number {
  checkInteger(slots ?? null, 'slots', 1, capacityMax);
  checkInteger(given, 'prefetch', 0, capacityMax);
  const prefetch = given ?? Math.min(Math.max(slots, prefetchDefault), capacityMax - slots);
  if (slots + prefetch <= capacityMax) return prefetch;
  throw invalid(`slots and prefetch together are ${slots + prefetch}; at most ${capacityMax} are allowed`);
}
