import { jobsTopicName } from '../../model/system-topics.js';
import { taskd } from '../../net/wire/generated/messages.js';
import type { Runtime } from '../../runtime/runtime.js';
import { knownTypes } from '../../storage/state-machine/unknown-records.js';
import { type AlarmOptions, Alarms } from './alarms/alarms.js';
import { AppDirectory } from './apps/app-directory.js';
import { type FitnessChecks, ShardAssignment } from './assignment/shard-assignment.js';
import { AuditService } from './audit/audit-service.js';
import { logShardEntries, logSplitEntries } from './audit/entry-log.js';
import { CommandService } from './commands/command-service.js';
import { argumentsBytesDefault } from './core/shard-core.js';
import { ErasureRelay } from './erasure/erasure-relay.js';
import { ErasureService } from './erasure/erasure-service.js';
import { Expirer } from './erasure/expirer.js';
import { HistoryWriter } from './history/history-writer.js';
import { RunLogs } from './history/run-logs.js';
import { Forgetter } from './memory/forgetter.js';
import type { MemoryWatch } from './memory/memory-watch.js';
import { OutputService } from './output/output-service.js';
import { EventService } from './queries/event-service.js';
import { FailureService } from './queries/failure-service.js';
import { QueryService } from './queries/query-service.js';
import { passAll } from './queries/read-barrier.js';
import { WaitService } from './queries/wait-service.js';
import type { SchedulerDeps, TopicInfo } from './scheduler-deps.js';
import { CallRelay } from './shard/call-relay.js';
import { Cleaner, type CleanerPace, cleanerPace } from './shard/cleaner.js';
import { ClusterJobs } from './shard/cluster-jobs.js';
import { DiskLimits } from './shard/disk-limits.js';
import { LoadQueue } from './shard/load-queue.js';
import { type SchedulerProcess, ShardDriver } from './shard/shard-driver.js';
import { AutoSplit } from './split/auto-split.js';
import { LoadMeter } from './split/load-meter.js';
import { SharedControls } from './split/shared-controls.js';
import { SharedLimits } from './split/shared-limits.js';
import { SharedThrottles } from './split/shared-throttles.js';
import { Splits } from './split/splits.js';
import { AppPlaces } from './steps/app-places.js';
import { CallDeadlocks } from './steps/call-deadlocks.js';
import { StepReader } from './steps/step-reader.js';

export interface SchedulerOptions {
  /** Number of shards for a new cluster. Ignored for an existing cluster. */
  readonly shards: number;
  readonly replayRules: SchedulerProcess['replayRules'];
  readonly release?: SchedulerProcess['release'];
  readonly fitness: FitnessChecks;
  /** If undefined, memory has no limit. */
  readonly memory?: MemoryWatch | undefined;
  /** If undefined, alarms are disabled. */
  readonly alarms?: AlarmOptions | undefined;
  /** Whether to copy ended runs to the history. Default true. */
  readonly writesHistory?: boolean | undefined;
  /** Only for tests, whose logs are too short to trigger the cleaner with its default settings. */
  readonly cleanerPace?: CleanerPace | undefined;
  /** Only for tests. See `ShardCoreOptions.endedRunsMax`. */
  readonly endedRunsMax?: number | undefined;
}

export interface Topics {
  readonly apps: TopicInfo;
  readonly jobs: TopicInfo;
}

/**
 * The drivers of all shards, and the services built on them. It follows every shard's log, and owns the shards that are
 * assigned to this process. All of it depends on one copy of the broker's logs, and is replaced together with them.
 */
export class ShardSet {
  readonly topics: Topics;
  readonly assignment: ShardAssignment;
  readonly apps: AppDirectory;
  /** By shard. `reload` replaces a driver in this array. */
  readonly drivers: readonly ShardDriver[];
  readonly relay: CallRelay;
  readonly queries: QueryService;
  readonly failures: FailureService;
  readonly commands: CommandService;
  readonly audit: AuditService;
  readonly logs: RunLogs;
  readonly output: OutputService;
  readonly waits: WaitService;
  readonly steps: StepReader;
  readonly deadlocks: CallDeadlocks;
  readonly events: EventService;
  readonly erasures: ErasureService;
  readonly cleaner: Cleaner;
  readonly splits: Splits;
  readonly controls: SharedControls;
  readonly alarms: Alarms | undefined;
  readonly isHistoryOff: boolean;
  readonly history: HistoryWriter | undefined;
  /** What works on the drivers in the background, in the order of the starts. */
  readonly #tasks: readonly { start(): void; stop(): void | Promise<void> }[];
  readonly #replace: (shard: number) => ShardDriver;

  constructor(
    runtime: Runtime,
    deps: SchedulerDeps,
    topics: Topics,
    options: SchedulerOptions,
    host: Omit<
      SchedulerProcess,
      'assignment' | 'jobs' | 'relay' | 'warnInRunLog' | 'allowance' | 'shortage' | 'mayLag'
    >,
  ) {
    const { topicId: jobsTopicId, partitions } = topics.jobs;
    const leasesTotal = (shard: number): number => this.drivers[shard]?.core.leasesTotal ?? 0;
    const group = deps.group({ nodeId: host.nodeId, jobsTopic: jobsTopicName, jobsTopicId, leasesTotal });
    const check = knownTypes(runtime, 'the list of apps', taskd.RecordType);
    const apps = new AppDirectory(runtime.clock, deps.taskLog(topics.apps.topicId, 0), partitions, check);
    apps.onReplaced = host.logReplaced;
    apps.isRemoved = ({ shard, appId }) => this.drivers[shard]!.core.views.app(appId)?.isDeleted === true;
    apps.admit = (count) => options.memory?.admitApp(count);
    this.topics = topics;
    this.apps = apps;
    this.assignment = new ShardAssignment(runtime, group, options.fitness, () => ({
      isLoading: this.drivers.some(({ isLoading }) => isLoading),
      isMemoryFilling: options.memory?.isFilling === true,
    }));
    const disk = new DiskLimits(runtime.logger, () => this.drivers);
    this.relay = new CallRelay(runtime, apps, () => this.drivers);
    const { memory } = options;
    const jobs = new ClusterJobs(apps, () => this.drivers);
    const throttles = new SharedThrottles(apps.splits, () => this.drivers);
    const scheduler: SchedulerProcess = {
      ...host,
      memory,
      argumentsBytesMax: memory && Math.min(argumentsBytesDefault, (2 * memory.cacheBytes) / partitions),
      endedRunsMax: options.endedRunsMax,
      assignment: this.assignment,
      mayLag: () => drivers.every(({ state }) => state !== 'active' && state !== 'acquiring'),
      loads: new LoadQueue(runtime.clock),
      jobs,
      relay: {
        turn: (driver) => {
          this.relay.turn(driver);
          throttles.turn(driver);
        },
      },
      homeBudget: (appId, name) => {
        const app = apps.withId(appId);
        const home = app && this.drivers[app.shard];
        return home?.core.views.app(appId)?.budgets.get(name)?.per ?? (home?.state === 'reading' ? '' : undefined);
      },
      homeTasks: (shard, appId) => {
        const home = apps.withId(appId)?.shard;
        if (home === shard) return 'here';
        return home === undefined || this.drivers[home]!.isLoading ? 'unknown' : this.drivers[home]!.core.tasks;
      },
      foreignLeases: (appId, shard, run, token) => {
        const driver = this.drivers[shard];
        return driver?.state === 'reading' ? 'unread' : (driver?.core.leaseFacts(appId, run, token) ?? 'ended');
      },
      foreignWork: (shard, run) => {
        const driver = this.drivers[shard];
        return driver?.state === 'reading' ? 'busy' : (driver?.core.views.workOf(run) ?? []);
      },
      deadlockOf: (shard, run) => this.deadlocks.reasonOf({ shard, run }),
      warnInRunLog: (driver, warning) => this.logs.warn(driver, warning),
      otherShards: (shard, appId) => limits.otherShards(shard, appId),
      allowance: (shard, appId) => limits.allowance(shard, appId),
      shortage: (driver) => {
        const diskLeases = disk.of(driver);
        const lowMemory = memory?.pressure;
        if (diskLeases !== undefined) return { leases: diskLeases, isDiskLow: true, memory: lowMemory };
        if (lowMemory === undefined) return undefined;
        // Ended runs stay in memory until the history has them, so workers must not outrun its writer.
        const leases = history?.isCatchingUp(driver) ? 0 : Number.POSITIVE_INFINITY;
        return { leases, isDiskLow: false, memory: lowMemory };
      },
    };
    const newDriver = (shard: number): ShardDriver => {
      const driver = new ShardDriver(runtime, shard, deps.taskLog(jobsTopicId, shard), scheduler);
      logShardEntries(runtime.logger, apps, shard, driver.core);
      return driver;
    };
    const drivers: ShardDriver[] = Array.from({ length: partitions }, (_, shard) => newDriver(shard));
    this.#replace = (shard) => {
      const driver = (drivers[shard] = newDriver(shard));
      memory?.watch(drivers);
      history?.watch(driver);
      return driver;
    };
    this.drivers = drivers;
    memory?.watch(drivers);
    this.queries = new QueryService(runtime.clock, apps, drivers);
    this.failures = new FailureService(runtime.clock, apps, this.queries);
    this.commands = new CommandService(deps, jobsTopicId, apps, this.queries, memory);
    this.audit = new AuditService(apps, drivers, this.queries, runtime);
    logSplitEntries(runtime.logger, apps, (shard) => drivers[shard]?.core.isActive === true);
    this.logs = new RunLogs(deps, runtime, apps, this.queries);
    this.output = new OutputService(this.logs, apps, this.queries, runtime);
    const { queries, output, logs } = this;
    this.waits = new WaitService(runtime, { jobsTopicId, apps, queries, output, logs });
    this.steps = new StepReader(runtime.clock, apps, this.queries, new AppPlaces(runtime.clock, apps, drivers));
    this.deadlocks = new CallDeadlocks(runtime.clock, apps, drivers);
    const meter = new LoadMeter(runtime, drivers);
    const limits: SharedLimits = new SharedLimits(runtime.clock, apps.splits, drivers);
    this.splits = new Splits(apps, drivers, meter, this.queries);
    this.controls = new SharedControls(runtime.clock, apps, drivers, this.queries, limits);
    const autoSplit = new AutoSplit(runtime, apps, drivers, meter, this.splits);
    this.alarms = options.alarms && new Alarms(runtime, deps, drivers, apps, this.deadlocks, options.alarms);
    this.isHistoryOff = options.writesHistory === false;
    const history = this.isHistoryOff ? undefined : new HistoryWriter(runtime, deps, apps, drivers);
    this.history = history;
    this.events = new EventService(runtime, deps, { jobsTopicId, apps, queries: this.queries, history });
    const cleaner = new Cleaner(runtime, drivers, history, jobs, memory, options.cleanerPace ?? cleanerPace);
    this.cleaner = cleaner;
    const relay = new ErasureRelay(runtime, deps, apps, drivers);
    const expirer = new Expirer(runtime.clock, apps, drivers, history);
    this.erasures = new ErasureService({ apps, queries: this.queries, relay, expirer, cleaner, history });
    const forgetter = memory && new Forgetter(runtime.clock, drivers, history, memory);
    this.#tasks = [this.alarms, this.controls, autoSplit, history, cleaner, forgetter, relay, expirer].filter(
      (task) => task !== undefined,
    );
  }

  start(): void {
    for (const each of [this.apps, ...this.drivers, ...this.#tasks]) each.start();
    this.assignment.start(() => {
      for (const driver of this.drivers) driver.assignmentChanged();
    });
  }

  /**
   * Discards the state of a shard whose log was trimmed before it was read, and loads it again. The other shards keep their
   * states. But what their owner has concluded from this one lacks the trimmed records, so its epochs end first.
   */
  reload(shard: number): void {
    const stale = this.drivers[shard]!;
    stale.abandon();
    void stale.stop();
    for (const driver of this.drivers) driver.endEpoch();
    this.#replace(shard).start();
  }

  /**
   * Calls `answer` after the read barriers of all shards, for queries that any scheduler answers from all of them.
   * A shard that can't be read now must not hold them up.
   */
  afterChecks(answer: () => void): void {
    const readable = this.drivers.filter(
      ({ isCurrent, staleGuard }) => isCurrent && !staleGuard.isSilent && !staleGuard.isBehind,
    );
    passAll(
      readable.map(({ barrier }) => barrier),
      answer,
    );
  }

  /** Releases the shards and ends their sessions. Leaves the schedulers' group once the releases are on disk. */
  async stop(): Promise<void> {
    for (const stage of this.#stopStages()) await Promise.all(stage.map((each) => each.stop()));
  }

  /** Like `stop`, but writes nothing to the shards' logs and waits for nothing. For logs that were replaced. */
  discard(): void {
    for (const driver of this.drivers) driver.abandon();
    for (const each of this.#stopStages().flat()) void each.stop();
  }

  #stopStages(): { stop(): void | Promise<void> }[][] {
    return [[...this.#tasks, ...this.drivers], [this.assignment], [this.apps]];
  }
}
