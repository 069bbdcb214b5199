import type { MetricSet } from '../../base/counters.js';
import type { HealthProblem } from '../../model/health-problem.js';
import { appsTopicName, jobsTopicName } from '../../model/system-topics.js';
import type { Routes } from '../../net/rpc/routes.js';
import type { NodeIdentity } from '../../net/rpc/server.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import type { Address } from '../../runtime/net.js';
import type { Runtime } from '../../runtime/runtime.js';
import type { ListedAlarm } from './alarms/direct-alarm.js';
import { StallAlarm } from './alarms/stall-alarm.js';
import { schedulerProblems, shardHealthOf } from './health.js';
import { addRoutes, cutOff } from './routes.js';
import { addRunMetrics, addShardMetrics } from './run-metrics.js';
import type { SchedulerDeps } from './scheduler-deps.js';
import type { ShardDriver } from './shard/shard-driver.js';
import { type SchedulerOptions, ShardSet, type Topics } from './shard-set.js';

/**
 * The lifecycle of a process's scheduler: it finds the topics, runs a `ShardSet` on them, and stops it.
 *
 * It stores nothing itself. If the broker restarts with a different data folder or an older copy of its data, the
 * scheduler discards its state and rebuilds it from the broker's current logs.
 */
export class Scheduler {
  readonly #runtime: Runtime;
  readonly #nodeId: string;
  readonly #address: () => Address;
  readonly #deps: SchedulerDeps;
  readonly #options: SchedulerOptions;
  readonly #stall: StallAlarm | undefined;
  readonly #directAlarms: ListedAlarm[] = [];
  /** Undefined until the topics exist. */
  #shardSet: ShardSet | undefined;
  #sessionId = 0;
  #isLooking = false;
  #isCutOff = false;
  #isBrokerDown = false;
  #isStopped = false;

  /**
   * Registers the handlers, creates the topics, and starts to acquire the shards. Resolves as soon as the topics exist.
   * Until then, every call fails with NOT_READY. After that, calls for a shard fail with NOT_READY until the shard's
   * log has been read.
   */
  static async start(
    runtime: Runtime,
    services: Routes,
    identity: NodeIdentity,
    address: () => Address,
    deps: SchedulerDeps,
    options: SchedulerOptions,
  ): Promise<Scheduler> {
    const scheduler = new Scheduler(runtime, identity.nodeId, address, deps, options);
    addRoutes(services, deps, {
      shardSet: () => scheduler.#shardSet,
      isCutOff: () => scheduler.#isCutOff && scheduler.isSilent,
      isBrokerDown: () => scheduler.#isBrokerDown && scheduler.isSilent,
      isStopped: () => scheduler.#isStopped,
      address,
      directAlarms: scheduler.#directAlarms,
    });
    scheduler.#stall?.start();
    try {
      scheduler.#open(await scheduler.#findTopics());
    } catch (error) {
      scheduler.#stall?.stop();
      throw error;
    }
    return scheduler;
  }

  private constructor(
    runtime: Runtime,
    nodeId: string,
    address: () => Address,
    deps: SchedulerDeps,
    options: SchedulerOptions,
  ) {
    this.#runtime = runtime;
    this.#nodeId = nodeId;
    this.#address = address;
    this.#deps = deps;
    this.#options = options;
    const { alarms } = options;
    this.#stall = alarms === undefined ? undefined : (alarms.stall ?? new StallAlarm(runtime, alarms.outlet));
    if (this.#stall === undefined) return;
    this.#stall.server = nodeId;
    this.addDirectAlarm(this.#stall);
  }

  /** Makes `listAlarms` include this alarm while it is active. */
  addDirectAlarm(alarm: ListedAlarm): void {
    this.#directAlarms.push(alarm);
  }

  get shardSet(): ShardSet | undefined {
    return this.#shardSet;
  }

  /** Number of shards that this process owns. */
  get shardsOwned(): number {
    return this.#drivers().filter((driver) => driver.state === 'active').length;
  }

  /**
   * True if this process has up-to-date state for every shard, including those that other schedulers own. Shards with
   * damaged logs are ignored, but at least one shard must be up to date.
   */
  get isReady(): boolean {
    const drivers = this.#drivers();
    const isUpToDate = (driver: ShardDriver): boolean => driver.isHealthy || driver.isReadOnly;
    return drivers.some(isUpToDate) && drivers.every((each) => isUpToDate(each) || each.isDamaged);
  }

  /** True while this scheduler's advertised address doesn't answer. */
  get isUnreachable(): boolean {
    return this.#shardSet?.assignment.isUnreachable === true;
  }

  /** True if all shards' logs have been unreachable for a while (`StaleGuard.isSilent`). Ignores damaged shards. */
  get isSilent(): boolean {
    const drivers = this.#drivers().filter(({ isDamaged }) => !isDamaged);
    return drivers.length > 0 && drivers.every(({ staleGuard }) => staleGuard.isSilent);
  }

  get shardHealth(): taskd.ShardHealth.$Properties {
    return shardHealthOf(this.#drivers());
  }

  /** `logs` says where the logs are: "the broker" or "Kafka". */
  problems(logs: string): HealthProblem[] {
    return [...schedulerProblems(this, this.#drivers(), logs), ...(this.#shardSet?.cleaner.problems() ?? [])];
  }

  /**
   * Pass true if another scheduler might have newer state. Calls for apps and shards then fail while `isSilent`.
   * `isBrokerDown`: no other scheduler has read the logs since this one could.
   */
  setCutOff(isCutOff: boolean, isBrokerDown = false): void {
    this.#isBrokerDown = isBrokerDown;
    this.#isCutOff = isCutOff && this.isSilent;
    if (this.#isCutOff) for (const { waiters } of this.#drivers()) waiters.failAll(cutOff());
  }

  /** Releases all shards and ends all sessions. After that, the workers look for the next owner. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#stall?.stop();
    await this.#shardSet?.stop();
  }

  addMetrics(metrics: MetricSet): void {
    addShardMetrics(metrics, () => this.#drivers());
    const owned = (): readonly ShardDriver[] => this.#drivers().filter((driver) => driver.state === 'active');
    addRunMetrics(metrics, owned, () => this.#shardSet!.apps, this.#runtime.clock);
    metrics.gauge('scheduler_log_bytes', 'Approximate size of the logs of the shards owned here', () =>
      owned().reduce((sum, { core }) => sum + core.checkpoints.space.keptBytes, 0),
    );
    metrics.gauge('scheduler_replay_rules', 'The newest replay rules that any shard uses', () =>
      Math.max(0, ...this.#drivers().map(({ core }) => core.rules)),
    );
    metrics.gauge('scheduler_shards_owned', 'Shards owned here', () => this.shardsOwned);
  }

  // ---- the data of the broker

  async #findTopics(): Promise<Topics> {
    const apps = await this.#deps.ensureTopic(appsTopicName, 1);
    return { apps, jobs: await this.#deps.ensureTopic(jobsTopicName, this.#options.shards) };
  }

  /** Discards all state, if there is any, and starts to follow the logs in `topics`. */
  #open(topics: Topics): void {
    const { logger } = this.#runtime;
    const isOpen = (): boolean => !this.#isStopped && this.#shardSet === shardSet;
    this.#shardSet?.discard();
    const shardSet: ShardSet = new ShardSet(this.#runtime, this.#deps, topics, this.#options, {
      nodeId: this.#nodeId,
      address: this.#address,
      replayRules: this.#options.replayRules,
      release: this.#options.release,
      nextSessionId: () => ++this.#sessionId,
      logReplaced: () => {
        if (!isOpen()) return;
        logger.error({}, 'the broker was restored from an older copy of its data: rereading all logs');
        this.#open(topics);
      },
      logTrimmed: (shard) => {
        if (!isOpen()) return;
        logger.warn({ shard }, 'a log was cleaned before this scheduler read it: loading its shard again');
        shardSet.reload(shard);
        this.#stall?.watch(shardSet.drivers);
      },
      logMissing: (onSameFolder) => void this.#checkDataFolder(onSameFolder),
    });
    this.#shardSet = shardSet;
    this.#stall?.watch(shardSet.drivers);
    shardSet.start();
  }

  /**
   * Called when the broker can't find a shard's log. If the broker's data folder has changed, rebuilds the state from
   * the new folder. Otherwise calls `onSameFolder`.
   */
  async #checkDataFolder(onSameFolder: () => void): Promise<void> {
    if (this.#isLooking) return;
    this.#isLooking = true;
    try {
      const { jobs } = this.#shardSet!.topics;
      const topics = await this.#findTopics();
      if (this.#isStopped) return;
      if (topics.jobs.topicId === jobs.topicId) onSameFolder();
      else {
        const text = 'the broker now has a different data folder: this scheduler will use the jobs and runs in it';
        this.#runtime.logger.error({ cluster: topics.jobs.clusterId, clusterBefore: jobs.clusterId }, text);
        this.#open(topics);
      }
    } catch (error) {
      if (!this.#isStopped) this.#runtime.logger.warn({ error }, 'the scheduler could not look up its topics');
    } finally {
      this.#isLooking = false;
    }
  }

  #drivers(): readonly ShardDriver[] {
    return this.#shardSet?.drivers ?? [];
  }
}
