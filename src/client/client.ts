import type { AbortOptions } from '../base/abortable.js';
import { Retry as ErrorRetry, invalid } from '../base/errors.js';
import type { Logger } from '../base/logger.js';
import { isBytes, shown } from '../base/options.js';
import { shareClass } from '../base/package-copies.js';
import { inMs } from '../base/time-options.js';
import type { ProducerOptions } from '../link/producer/producer-options.js';
import { Schedulers } from '../link/schedulers.js';
import type {
  DeclaredTask,
  ReceivedFrom,
  SubmittedTask,
  TaskArguments,
  TaskReply,
  TaskSubmitOptions,
  TaskValue,
} from '../model/declared-task.js';
import type { Retry as RetryPolicy } from '../model/job-definition.js';
import { decodePayload, formatIn, type PayloadFormat } from '../model/payload.js';
import type { AnySends } from '../model/task-sends.js';
import type { AnyTasks, TaskMap } from '../model/tasks.js';
import { Artifacts } from './artifacts/artifacts.js';
import { LargePayloads } from './artifacts/large-payloads.js';
import { Transfers } from './artifacts/transfers.js';
import { Audit } from './audit/audit.js';
import { type ClientNetwork, type ClientOptions, connect, type NodeInfo } from './client-network.js';
import { Consumer } from './consumer/consumer.js';
import type { ConsumerOptions } from './consumer/consumer-options.js';
import { DeadRecords } from './dead-records/dead-records.js';
import { Alarms } from './jobs/alarms.js';
import { Apps } from './jobs/apps.js';
import { Budgets } from './jobs/budgets.js';
import { Bulk } from './jobs/bulk.js';
import { Calendars } from './jobs/calendars.js';
import { Controls } from './jobs/controls.js';
import { DeadLetters } from './jobs/dead-letters.js';
import { Jobs } from './jobs/jobs.js';
import { KnownClasses } from './jobs/known-classes.js';
import { requestSender } from './jobs/request-sender.js';
import { Runs } from './jobs/runs.js';
import { ShardLog } from './jobs/shard-log.js';
import type { ReplyOptions, TaskSignalOptions } from './jobs/signal-message.js';
import { Tasks } from './jobs/task-list.js';
import { TaskRuns } from './jobs/task-runs.js';
import { type SentSignal, type SignalArguments, TaskSignals } from './jobs/task-signals.js';
import { runtimeOf } from './logger-option.js';
import { OutboxLink } from './outbox/outbox-link.js';
import { Problems } from './problems/problems.js';
import { cancelDelivery } from './topics/delayed.js';
import { Groups } from './topics/groups.js';
import { TopicProducer } from './topics/topic-producer.js';
import { Topics } from './topics/topics.js';
import { Waits } from './waits/waits.js';

export type { AbortOptions } from '../base/abortable.js';
export { ErrorCode, isTaskdError, TaskdError } from '../base/errors.js';
export type { Reason } from '../base/reason.js';
export type { FullTopicConfig, TopicConfig } from '../base/topic-config.js';
export type { Failure } from '../link/dead-records/failure.js';
export type { Delivered } from '../link/producer/producer.js';
export type { ProducerOptions } from '../link/producer/producer-options.js';
export type { AuditAction, AuditKind } from '../model/audit-actions.js';
export type { BudgetLimits, BudgetOptions } from '../model/budgets.js';
export type { Debounce } from '../model/debounce.js';
export type {
  DeclaredTask,
  RunIdOf,
  SubmitOptions,
  SubmittedTask,
  TaskArguments,
  TaskReferences,
  TaskRunId,
  TaskSubmitOptions,
  TaskValue,
} from '../model/declared-task.js';
export type { VersionCheck } from '../model/expected-version.js';
export type { AwaitedSignal } from '../model/generated/answers/runs.js';
export type { Job, JobDialect, RecentRun, Skip, SkipReason } from '../model/job.js';
export type { JobAbout } from '../model/job-about.js';
export type { Dialect, JobDefinition, Submission, Work } from '../model/job-definition.js';
export type { Labels } from '../model/labels.js';
export type { Payload, PayloadCodec } from '../model/payload.js';
export type { AppLimits, JobPolicy, JobReference, Rate, RunPolicy, Strategy } from '../model/policy.js';
export type { Problem, ProblemBacklog, ProblemKind } from '../model/problem.js';
export type {
  EndedRun,
  FinalState,
  Part,
  Run,
  RunState,
  RunWithValue,
  Submitted,
  SucceededRun,
  UnsuccessfulRun,
} from '../model/run.js';
export type { PartCounts, PartOf } from '../model/run-links.js';
export type { RunSettings } from '../model/run-settings.js';
export type { Costs } from '../model/setting-catalogue.js';
export type { StandardSchema, TaskOf } from '../model/standard-schema.js';
export type { PastAttempt, PastThrottles, RunStep, RunTimeline } from '../model/steps.js';
export type { AnyTasks, Json, RunId, Task, TaskMap, WithCodec } from '../model/tasks.js';
export type {
  Artifact,
  ArtifactList,
  RemovedArtifacts,
  StoredArtifact,
  VerifiedArtifacts,
} from './artifacts/artifacts.js';
export type { AuditFilter, AuditPage } from './audit/audit.js';
export type { AuditEntry, AuditValue, JobVersion } from './audit/audit-entry.js';
export type { ClientOptions, NodeInfo } from './client-network.js';
export type { BlockingRecord } from './consumer/blocked-keys.js';
export type { Consumer, ConsumerStats, PartitionOffset, PartitionStats } from './consumer/consumer.js';
export type { ConsumerOptions, LostData } from './consumer/consumer-options.js';
export type { ConsumerRecord, RecordHeaders } from './consumer/consumer-record.js';
export {
  type AbortCause,
  type BatchContext,
  type BatchHandler,
  type HandlerContext,
  HandlingStopped,
  type RecordHandler,
} from './consumer/handler-context.js';
export type { TopicPartition } from './consumer/open-partition.js';
export type { Position } from './consumer/positions.js';
export type { DeadRecord } from './dead-records/dead-record.js';
export type { DeadPage, DeadPageOptions, DeadRecords, Replayed, ReplayOptions } from './dead-records/dead-records.js';
export type { DeadFilter } from './dead-records/dead-topic.js';
export type { SkippedRecord } from './dead-records/skipped.js';
export type { AppEvent, AppEvents, AppEventsOptions } from './events/app-events.js';
export { type RunEventsOptions, runEventsResponse, sendRunEvents } from './events/run-events.js';
export type { RunEventsHttpResponse, RunEventsReply } from './events/web-responses.js';
export type { Alarm, AlarmList, AlarmReceiver } from './jobs/alarms.js';
export type { Paused, PausedWorker, PauseOptions, PauseResult, WorkerPauseResult } from './jobs/app-pauses.js';
export type { Blocker, Percentiles, ProcessorList, ProcessorStats } from './jobs/app-processors.js';
export type {
  AppPlacement,
  AppSplit,
  AppStats,
  AppThrottle,
  AttachedWorker,
  HeldBack,
  RemoveAppOptions,
  Retention,
  Wiped,
} from './jobs/apps.js';
export { AskRejected } from './jobs/ask-rejected.js';
export type { Budget, BudgetValueOptions, BudgetValuePage, BudgetValuePageOptions } from './jobs/budgets.js';
export type {
  ApplyOptions,
  BulkProgress,
  JobAction,
  JobSelector,
  RunAction,
  RunSelector,
  Selection,
} from './jobs/bulk.js';
export type { CalendarDays } from './jobs/calendars.js';
export type { DeadReplayOptions } from './jobs/dead-letters.js';
export type { FailureFilter, FailureGroup, Failures } from './jobs/failures.js';
export { IncompleteError } from './jobs/incomplete-error.js';
export type { JobChange, TaskJobChange, TaskJobDefinition } from './jobs/job-change.js';
export type { JobSearch } from './jobs/job-search.js';
export type { Synced, SyncOptions } from './jobs/job-sync.js';
export type { Period } from './jobs/jobs.js';
export type { Chart, ChartOptions, ChartPoint } from './jobs/run-chart.js';
export type { LabelConditions, RunConditions } from './jobs/run-conditions.js';
export type { CountBy, CountGroup, CountOptions, RunCount } from './jobs/run-count.js';
export type { Erased, EraseOptions } from './jobs/run-eraser.js';
export type { HistoryFilter, HistoryPage, HistoryPageOptions } from './jobs/run-history.js';
export type { RunLogLine, RunLogOptions, RunLogPage, RunLogPageOptions, RunLogSource } from './jobs/run-logs.js';
export type { RunDiscard, RunExpired, RunOutput, WatchOptions, WatchStart } from './jobs/run-output.js';
export type { FoundRun, RunSearch, RunSearchPage, RunSearchPageOptions } from './jobs/run-search.js';
export type { RunEvent } from './jobs/run-watch.js';
export type {
  CancelOptions,
  MapOptions,
  PartsOptions,
  ResultOptions,
  RunFilter,
  SubmissionFor,
  TaskMapOptions,
} from './jobs/runs.js';
export type { KeyedRun, ReplyOptions, SignalOptions, TaskSignalOptions } from './jobs/signal-message.js';
export { SubmitManyFailed } from './jobs/submit-outcomes.js';
export type { DeclaredSettings, TaskInfo, TaskListOptions, TaskWorker } from './jobs/task-list.js';
export { RunFailed } from './jobs/task-runs.js';
export type { SentSignal, SignalArguments } from './jobs/task-signals.js';
export type { AnyLogger } from './logger-option.js';
export type { ProblemList } from './problems/problems.js';
export type {
  GroupDescription,
  GroupListOptions,
  GroupMemberInfo,
  GroupPartitionInfo,
  GroupState,
  GroupSummary,
  OffsetChange,
  OffsetReset,
} from './topics/groups.js';
export { json, type OutgoingRecord } from './topics/outgoing-record.js';
export type {
  DelayedRecord,
  DelayedRecords,
  DelayedRecordsOptions,
  LatestRecord,
  LatestRecords,
  LatestRecordsOptions,
  RecordPreview,
} from './topics/peeked-records.js';
export type { TopicProducer } from './topics/topic-producer.js';
export type { PartitionInfo, TopicChange, TopicDescription, TopicInfo, TopicOptions } from './topics/topics.js';

/** How long `close` waits for submissions, job changes and similar calls that are in progress. */
const commandsMsMax = 5_000;

/**
 * `Retry` has two meanings:
 * - The constant lists the ways to react to an error, as in `error.retry === Retry.AFTER`. With `NEVER`, don't just
 *   repeat the call: the code and the message say what to do. With `SAME`, you can call again now. With `OTHER`,
 *   another server may be able to answer: call again, and the client finds it. With `AFTER`, call again after
 *   `error.retryAfterMs`.
 * - The type describes the `retry` option of jobs and runs.
 */
export const Retry: typeof ErrorRetry = ErrorRetry;
export type Retry = RetryPolicy;

/**
 * Manages jobs, submits runs, and produces and consumes records. Create one client per process: it discovers the
 * servers, keeps connections open, and combines concurrent submissions into batches.
 *
 * When a method fails, it rejects with a `TaskdError`. The error's fields `code` and `retry` say how to react.
 *
 * The optional type parameter `T` maps each processor's name to the types of its arguments and result (see `TaskMap`).
 * If you pass it, the compiler checks processor names, arguments and results.
 */
export class TaskdClient<T extends TaskMap<T> = AnyTasks> {
  /** Creates, changes, pauses and starts jobs: work that has a name, and usually a schedule. */
  readonly jobs: Jobs<T>;
  /** Submits runs, waits for their results, and finds, signals and cancels them. */
  readonly runs: Runs<T>;
  /** Lists, replays and purges dead letters: runs that have failed and won't be retried. */
  readonly dead: DeadLetters;
  /** Shows an app's statistics and events, and pauses, limits or removes a whole app. */
  readonly apps: Apps<T>;
  /** Shows the tasks that workers have declared, with their settings, schedules, figures and workers. */
  readonly tasks: Tasks;
  /** Manages the lists of days on which jobs don't fire. */
  readonly calendars: Calendars;
  /** Manages named limits on rate and concurrency, which runs share through their setting `uses`. */
  readonly budgets: Budgets;
  /** Applies one action, such as cancel or replay, to all jobs or runs that match a filter. */
  readonly bulk: Bulk;
  /** Lists what needs attention, as the console's overview does. */
  readonly problems: Problems;
  /** Lists the active alarms, and sends a test message to a receiver. */
  readonly alarms: Alarms;
  /** Reads the audit trail: who changed what, and when. */
  readonly audit: Audit;
  /** Creates, changes and deletes topics. To write and read records, use `producer` and `consumer`. */
  readonly topics: Topics;
  /** Uploads and downloads files and folders, which are identified by their digest. */
  readonly artifacts: Artifacts;
  /** @internal */
  readonly payloads: LargePayloads;
  /** @internal */
  readonly shardLog: ShardLog;
  /** For one call that starts runs, and may be repeated: see `requestSender`. @internal */
  readonly forRequest: (id: string) => Pick<TaskdClient<T>, 'jobs' | 'runs' | 'dead'>;
  /** See runtime/paging.ts. @internal */
  readonly pageSizeMax: number | undefined;
  /** The outboxes of other copies of this library use this too, also those of other releases. @internal */
  readonly outboxLink: OutboxLink;
  readonly #network: ClientNetwork;
  readonly #schedulers: Schedulers;
  readonly #producers = new Set<TopicProducer>();
  readonly #consumers = new Set<Consumer>();
  readonly #format: PayloadFormat;
  readonly #tasks: TaskRuns;
  readonly #signals: TaskSignals;
  #groups: Groups | undefined;
  #deadRecords: DeadRecords | undefined;

  /** The client connects when it is first used. Throws INVALID for an invalid option. */
  constructor(options?: ClientOptions);
  /** @internal */
  constructor(options: ClientOptions, network: ClientNetwork);
  constructor(options: ClientOptions = {}, network: ClientNetwork = connect(options)) {
    this.#network = network;
    this.pageSizeMax = network.pageSizeMax;
    const { deliveryTimeoutMs } = inMs(options);
    const schedulers = new Schedulers(network, deliveryTimeoutMs);
    this.#schedulers = schedulers;
    const log = new ShardLog(network.sender, schedulers, options.clientId ?? 'library');
    this.shardLog = log;

    this.artifacts = new Artifacts(new Transfers(network.artifacts));
    this.payloads = new LargePayloads(new Transfers(network.artifacts, deliveryTimeoutMs));
    this.#format = formatIn(options);
    const decoding = { format: this.#format, classes: new KnownClasses() };
    const controls = new Controls(network.clock, schedulers);
    const logger: Pick<Logger, 'warn'> = { warn: (...line) => runtimeOf(options).logger.warn(...line) };
    const sources = {
      clock: network.clock,
      schedulers,
      waits: new Waits(network.clock, schedulers),
      brokers: network.topics,
      payloads: this.payloads,
      logger,
      ...decoding,
    };
    const startersOn = (log: ShardLog): Pick<TaskdClient<T>, 'jobs' | 'runs' | 'dead'> => {
      const jobs: TaskdClient<T>['jobs'] = new Jobs(schedulers, log, controls, this.payloads, logger, this.#format);
      const runs: TaskdClient<T>['runs'] = new Runs({ ...sources, jobsTopic: network.jobsTopic }, log);
      return {
        jobs,
        runs,
        dead: new DeadLetters(schedulers, log, runs, { format: this.#format, payloads: this.payloads }),
      };
    };
    ({ jobs: this.jobs, runs: this.runs, dead: this.dead } = startersOn(log));
    this.forRequest = (id) =>
      startersOn(new ShardLog(requestSender(network.sender, schedulers, id), schedulers, log.via));
    this.#tasks = new TaskRuns(this.runs, schedulers, decoding);
    this.#signals = new TaskSignals(this.runs.signals, decoding);
    this.apps = new Apps(schedulers, log, controls, sources, this.runs);
    this.tasks = new Tasks(schedulers);
    this.calendars = new Calendars(schedulers, log);
    this.budgets = new Budgets(schedulers, log, controls);
    this.bulk = new Bulk(network, this.jobs, this.runs, this.dead);
    this.problems = new Problems(network, schedulers);
    this.alarms = new Alarms(schedulers);
    this.audit = new Audit(network, schedulers);
    this.topics = new Topics(network.topics);
    this.outboxLink = new OutboxLink(network, schedulers, log, this.payloads);
  }

  /**
   * Submits a run of a task, with the task's settings. Resolves like `runs.submit`, once the submission is on disk. Rejects
   * with INVALID if the arguments don't match the task's schema, and nothing is stored then.
   */
  submit<A, R, L = never, M = AnySends>(
    task: DeclaredTask<A, R, unknown, L, M>,
    ...rest: TaskArguments<A, TaskSubmitOptions>
  ): Promise<SubmittedTask<TaskValue<R, T, L>, ReceivedFrom<R, M, T, L>>> {
    return this.#tasks.submit(task, rest[0], rest[1]) as Promise<
      SubmittedTask<TaskValue<R, T, L>, ReceivedFrom<R, M, T, L>>
    >;
  }

  /**
   * Submits a run of a task, waits until it has ended, and resolves with its result. Rejects with `RunFailed` if it ends
   * in another state than SUCCEEDED, with CONFLICT if a run of another task has its idempotency key, and otherwise like
   * `submit` and `runs.result`. It waits through all retries: to stop earlier, give a `signal`, which doesn't cancel the
   * run. In a task or processor, use `context.call` instead.
   */
  run<A, R, L = never>(
    task: DeclaredTask<A, R, unknown, L>,
    ...rest: TaskArguments<A, TaskSubmitOptions & AbortOptions>
  ): Promise<TaskValue<R, T, L>> {
    return this.#tasks.run(task, rest[0], rest[1]) as Promise<TaskValue<R, T, L>>;
  }

  /**
   * Submits a run of a task for each entry of `list`, like `runs.submitMany`. An entry that doesn't match the task's schema
   * doesn't stop the others, and the call then rejects with `SubmitManyFailed`. The options apply to each run.
   */
  submitMany<A, R, L = never, M = AnySends>(
    task: DeclaredTask<A, R, unknown, L, M>,
    list: readonly NoInfer<A>[],
    options?: TaskSubmitOptions & AbortOptions,
  ): Promise<PromiseSettledResult<SubmittedTask<TaskValue<R, T, L>, ReceivedFrom<R, M, T, L>>>[]> {
    return this.#tasks.submitMany(task, list, options) as Promise<
      PromiseSettledResult<SubmittedTask<TaskValue<R, T, L>, ReceivedFrom<R, M, T, L>>>[]
    >;
  }

  /**
   * Sends a signal to the flow of a task. The task's `idempotencyKey` for `args` names the run. If no run has that key, the
   * same record starts one, as `submit(task, args)` would. Resolves once the signal is on disk and accepted. Signals are
   * stored in the order of the calls, and the audit trail doesn't list them.
   *
   * Rejects with INVALID if the task has no key, if its `signals` lack the name, or if the value or the arguments don't match
   * their schema. Nothing is stored then. Otherwise it rejects like `runs.signal`.
   */
  signal<A, R, S, N extends keyof S & string, L = never, M = AnySends>(
    task: DeclaredTask<A, R, S, L, M>,
    args: NoInfer<A>,
    name: N,
    value: NoInfer<S[N]>,
    options?: TaskSignalOptions,
  ): Promise<SentSignal<TaskValue<R, T, L>, ReceivedFrom<R, M, T, L>>>;
  /** The value may be left out if the signal's type includes `undefined`. */
  signal<A, R, S, N extends keyof S & string, L = never, M = AnySends>(
    task: DeclaredTask<A, R, S, L, M>,
    args: NoInfer<A>,
    name: N,
    ...rest: SignalArguments<S[N], TaskSignalOptions>
  ): Promise<SentSignal<TaskValue<R, T, L>, ReceivedFrom<R, M, T, L>>>;
  // With a single signature, the compiler wouldn't accept the client of one package for that of the other.
  signal(task: DeclaredTask, args: unknown, name: string, value?: unknown, options?: TaskSignalOptions): unknown {
    return this.#signals.signal(task, args, name, value, options);
  }

  /**
   * Sends a signal as `signal` does, and resolves with the value that the flow passes to the message's `reply`. It waits
   * and rejects like `runs.ask`.
   */
  ask<A, R, S, N extends keyof S & string, L = never, M = AnySends>(
    task: DeclaredTask<A, R, S, L, M>,
    args: NoInfer<A>,
    name: N,
    value: NoInfer<S[N]>,
    options?: TaskSignalOptions & ReplyOptions,
  ): Promise<TaskReply<M, N, T, L>>;
  /** The value may be left out if the signal's type includes `undefined`. */
  ask<A, R, S, N extends keyof S & string, L = never, M = AnySends>(
    task: DeclaredTask<A, R, S, L, M>,
    args: NoInfer<A>,
    name: N,
    ...rest: SignalArguments<S[N], TaskSignalOptions & ReplyOptions>
  ): Promise<TaskReply<M, N, T, L>>;
  // It has two signatures for the same reason as `signal`.
  ask(
    task: DeclaredTask,
    args: unknown,
    name: string,
    value?: unknown,
    options?: TaskSignalOptions & ReplyOptions,
  ): unknown {
    return this.#signals.ask(task, args, name, value, options);
  }

  /**
   * Decodes the `arguments` of a job or run, or a run's `result`: from JSON, or with this client's codec. Empty bytes
   * give `undefined`. Throws INVALID for bytes in another format.
   */
  decode(bytes: Uint8Array): unknown {
    if (isBytes(bytes)) return decodePayload(bytes, 'the bytes', this.#format);
    throw invalid(`decode got ${shown(bytes)}: give bytes, such as job.arguments`);
  }

  /**
   * Creates a producer with its own buffer. Records of different producers have no defined order. Closing the client
   * also closes the producer.
   */
  producer(options: ProducerOptions = {}): TopicProducer {
    const producer = new TopicProducer(this.#network.brokerNetwork(), options, (closed) =>
      this.#producers.delete(closed),
    );
    this.#producers.add(producer);
    return producer;
  }

  /**
   * Cancels a delayed record. `id` is the `delayedId` that `send` returned. True means that the cancellation is on disk
   * and the record will not be delivered. False means that there was nothing to cancel: the record was delivered, is
   * being delivered, was cancelled before, or never existed. So false doesn't prove a delivery: if an answer is lost,
   * the client repeats the call, and the repeat finds the record cancelled.
   */
  cancelDelayed(id: string): Promise<boolean> {
    return cancelDelivery(this.#network.brokerNetwork().topics, id);
  }

  /** Dead letters of consumer groups: records that the consumers of a group could not process. */
  get deadRecords(): DeadRecords {
    this.#deadRecords ??= new DeadRecords(this.#network.brokerNetwork(), this.shardLog);
    return this.#deadRecords;
  }

  /** Describes consumer groups and changes their offsets. */
  get groups(): Groups {
    this.#groups ??= new Groups(this.#network.brokerNetwork());
    return this.#groups;
  }

  /**
   * Creates a consumer of topics. Start it with `run`, `runBatch` or `records`. Closing the client also closes the
   * consumer. Throws INVALID for an invalid option.
   */
  consumer(options: ConsumerOptions): Consumer {
    const consumer = new Consumer(this.#network.brokerNetwork(), options, (ended) => this.#consumers.delete(ended));
    this.#consumers.add(consumer);
    return consumer;
  }

  /** See `Schedulers.workDuringUpgrade`. @internal */
  workDuringUpgrade(): this {
    this.#schedulers.workDuringUpgrade();
    return this;
  }

  /** Returns all instances that are registered with the name servers, for every service. */
  nodes(): Promise<readonly NodeInfo[]> {
    return this.#network.nodes();
  }

  /**
   * Closes the consumers and producers, then the connections. Consumers wait for their handlers, up to
   * `closeTimeoutMs`. After that, `close` waits for pending submissions, changes and records to be stored. It does so
   * in several steps, each limited to 5 seconds. Pending queries reject with CANCELLED.
   *
   * A consumer's handler may await this method without deadlocking: the promise resolves even though that handler is
   * still running.
   */
  close(): Promise<void> {
    return Consumer.closing([...this.#consumers], this.#closeAll());
  }

  async #closeAll(): Promise<void> {
    // Close the consumers first, because their handlers may use this client.
    await Promise.all([...this.#consumers].map((consumer) => consumer.closeAll()));
    await Promise.all([...this.outboxLink.relays].map((relay) => relay.close()));
    await this.#schedulers.commandsEnded(commandsMsMax);
    this.#schedulers.close();
    this.#groups?.close();
    await Promise.all([...this.#producers].map((producer) => producer.close()));
    await this.#network.close();
  }
}
shareClass('TaskdClient', TaskdClient);
