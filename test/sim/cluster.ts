import { MetricSet } from '../../src/base/counters.js';
import { ErrorCode, isTaskdError } from '../../src/base/errors.js';
import { TaskdClient } from '../../src/client/client.js';
import type { Run } from '../../src/model/run.js';
import type { CleanerPace } from '../../src/roles/scheduler/shard/cleaner.js';
import type { Address } from '../../src/runtime/net.js';
import type { Runtime } from '../../src/runtime/runtime.js';
import type { SimProcess } from '../../src/runtime/sim/sim-process.js';
import type { SimWorld } from '../../src/runtime/sim/sim-world.js';
import { elapse } from '../../src/runtime/waiting.js';
import { type Role, roleNames } from '../../src/server/role-names.js';
import { type RunningRoles, startRoles } from '../../src/server/roles.js';
import { NonRetryable, type TaskContext, Worker } from '../../src/worker/worker.js';
import { startStandalone } from '../support/standalone.js';
import { EverySubmitEnds } from './every-submit-ends.js';
import { expectDiskFailure } from './expect-disk-failure.js';
import { FiresOnce } from './fires-once.js';
import { LegalHistories } from './legal-histories.js';
import { auditLogs } from './log-audit.js';
import { LogStays } from './log-stays.js';
import { NoDoubleStart } from './no-double-start.js';
import { OneRunEach } from './one-run-each.js';
import { addressesOf } from './replicas/brokers.js';
import { TrimmedLogs } from './trimmed-logs.js';

const address = { host: '127.0.0.1', port: 7400 };
const shards = 2;
/** One more than there are shards, so that two apps share one. */
const apps = ['alpha', 'beta', 'gamma'];

/** The arguments of a run. They say how its processor must behave. */
interface Task {
  readonly key: string;
  readonly workMs: number;
  /** Attempts that fail before one succeeds. */
  readonly failures: number;
  readonly isHopeless: boolean;
}

interface Settings {
  readonly segmentBytes: number;
  readonly cleanerPace: CleanerPace | undefined;
  /** Set if the servers are replicas. */
  readonly brokers?: readonly Address[];
}

function startApart(runtime: Runtime, roles: readonly Role[], port: number, settings: Settings): Promise<RunningRoles> {
  const listen = { host: address.host, port };
  const options = {
    dataFolder: '/data/taskd',
    nameServers: settings.brokers ?? [address],
    nodeId: undefined,
    listen,
    roles,
    shards,
    ...settings,
  };
  return startRoles(runtime, options, new MetricSet());
}

/**
 * The worlds `jobs`, `takeover` and `leaders`: a client that submits, two workers, and a reader of the logs. At the end,
 * an observer reads all runs and logs again.
 *
 * In `jobs`, there is one server in standalone mode. In `takeover`, the server has no
 * scheduler role, and two schedulers run beside it. In `leaders`, three replicas have all roles.
 */
export class Cluster {
  readonly ends: EverySubmitEnds;
  readonly starts: NoDoubleStart;
  readonly fires: FiresOnce;
  readonly logs: LogStays;
  readonly trims: TrimmedLogs = new TrimmedLogs();
  /**
   * Called when a client gets an answer or a processor is started. The server must not forget this event, even after a
   * crash.
   */
  onPromise: (isSubmit: boolean) => void = () => {};
  /** The processes that faults may hit. */
  readonly processes: readonly SimProcess[];
  readonly #world: SimWorld;
  readonly #addresses: readonly Address[];
  /** The processes beside the first server. They have only the scheduler role, unless the servers are replicas. */
  readonly #schedulers: readonly SimProcess[];
  /** One in this many tasks takes long. With a low value, runs have to wait in the workers. */
  readonly #longEvery: number;
  /** One in this many runs is cancelled. */
  readonly #fickleEvery: number;
  readonly #settings: Settings;
  /**
   * Maximum padding of a run's arguments. If they are large, the server writes several pages at a time, and a crash may
   * lose any of these pages.
   */
  readonly #paddingMax: number;
  /** The attempts that stopping workers gave up. Their processors ignore the signal, but may overlap the next attempt. */
  readonly #handedBack = new Set<string>();
  readonly #singles: OneRunEach;
  readonly #histories: LegalHistories;
  readonly #leases: (readonly [run: string, leaseToken: number])[] = [];
  #keys = 0;
  #isAudited = false;

  constructor(world: SimWorld, schedulers = 0, cleanerPace?: CleanerPace, isReplicated = false) {
    this.#world = world;
    this.#addresses = isReplicated ? addressesOf(1 + schedulers, address.port) : [address];
    this.#schedulers = Array.from({ length: schedulers }, (_, i) => world.process(`scheduler-${i + 1}`));
    const { random } = world;
    this.#longEvery = 2 + Math.floor(random.unit() ** 2 * 10);
    this.#fickleEvery = 2 + random.below(12);
    this.#settings = {
      segmentBytes: 2_048 * 2 ** random.below(8),
      cleanerPace,
      ...(isReplicated && { brokers: this.#addresses }),
    };
    this.#paddingMax = random.below(2) === 0 ? 16 : 12_000;
    const fail = (error: Error): void => world.fail(error);
    this.ends = new EverySubmitEnds(fail);
    this.starts = new NoDoubleStart(fail);
    this.fires = new FiresOnce(fail);
    this.logs = new LogStays(fail);
    this.#singles = new OneRunEach(fail);
    this.#histories = new LegalHistories(fail);
    const others = ['server', 'client', 'worker-1', 'worker-2'].map((name) => world.process(name));
    this.processes = [...others, ...this.#schedulers];
  }

  /** True when all acknowledged runs have ended and agree with the logs. */
  get isSettled(): boolean {
    return this.#isAudited;
  }

  get servers(): SimProcess[] {
    return [this.#world.process('server'), ...this.#schedulers];
  }

  /** The server whose broker has most recently begun to lead, if the servers are replicas. */
  get leader(): SimProcess | undefined {
    const line = this.#world.log.lines.findLast((each) => each.includes(': this broker is the leader {'));
    return this.servers.find(({ name }) => line?.includes(` ${name}: `));
  }

  /** A new cluster of replicas needs all its brokers until each has joined. */
  get #isFormed(): boolean {
    const entries = this.#world.log.lines.filter((line) =>
      /: this broker has (founded|joined) the cluster \{/.test(line),
    );
    const hasJoined = ({ name }: SimProcess): boolean => entries.some((line) => line.includes(` ${name}: `));
    return this.#settings.brokers === undefined || this.servers.every(hasJoined);
  }

  start(): void {
    const [server, client, ...workers] = this.processes.filter((process) => !this.#schedulers.includes(process));
    const together = (runtime: Runtime): Promise<RunningRoles> =>
      startStandalone(runtime, {
        dataFolder: '/data/taskd',
        listen: address,
        shards,
        ...this.#settings,
      });
    const apart = (roles: readonly Role[], port: number) => (runtime: Runtime) =>
      startApart(runtime, roles, port, this.#settings);
    const isTogether = this.#schedulers.length === 0;
    const all = this.#settings.brokers && roleNames;
    server!.start((runtime) =>
      this.#serve(runtime, isTogether ? together : apart(all ?? ['nameserver', 'broker'], address.port)),
    );
    this.#schedulers.forEach((scheduler, i) => {
      scheduler.start((runtime) => this.#serve(runtime, apart(all ?? ['scheduler'], address.port + 1 + i)));
    });
    this.#world.process('reader').start((runtime) => this.#read(runtime));
    client!.start((runtime) => this.#submit(runtime, client!));
    for (const worker of workers) worker.start((runtime) => this.#work(runtime, worker));
  }

  /**
   * Stops submitting, and starts an observer. `isSettled` becomes true when the observer has checked all runs. One of
   * several schedulers never works again, so another one must take its shards.
   */
  settle(): void {
    if (this.#schedulers.length > 1 && this.#isFormed)
      this.#schedulers[this.#world.random.below(this.#schedulers.length)]!.pause(Number.POSITIVE_INFINITY);
    const client = this.#world.process('client');
    client.kill();
    client.start(() => {});
    this.#world.process('observer').start((runtime) => this.#observe(runtime));
  }

  async #submit(runtime: Runtime, process: SimProcess): Promise<void> {
    const { clock, random } = runtime;
    const life = process.lives;
    const isMine = (): boolean => process.isAlive && process.lives === life;
    runtime.process.onStop(() => runtime.process.exit(0));
    const client = new TaskdClient({ servers: this.#addresses, runtime });
    void this.#putJob(client);
    for (;;) {
      const burst = 1 + random.below(5);
      for (let i = 0; i < burst; i++) void this.#one(client, runtime, isMine);
      await elapse(clock, random.unit() ** 2 * 1_500);
      if (random.below(3) === 0) void this.#look(client, runtime, isMine);
    }
  }

  async #putJob(client: TaskdClient): Promise<void> {
    try {
      await client.jobs.put(apps[0]!, 'tick', { processor: 'tick', cron: '*/2 * * * * *' });
    } catch (error) {
      this.#expectPassing(error);
    }
  }

  async #one(client: TaskdClient, { clock, random }: Runtime, isMine: () => boolean): Promise<void> {
    const isFailing = random.below(6) === 0;
    const task: Task = {
      key: `task-${this.#keys++}`,
      workMs: random.below(this.#longEvery) === 0 ? random.unit() * 8_000 : random.unit() * 40,
      failures: isFailing ? 1 + random.below(2) : 0,
      isHopeless: random.below(25) === 0,
    };
    const isTimed = random.below(4) === 0;
    const isImpatient = random.below(15) === 0;
    const isFickle = random.below(this.#fickleEvery) === 0;
    const delayMs = random.below(4_000);
    try {
      const { id } = await client.runs.submit(apps[random.below(apps.length)]!, {
        processor: 'task',
        arguments: { ...task, padding: '.'.repeat(random.below(this.#paddingMax)) },
        retry: { attemptsMax: 4, delaysMs: [random.below(300)] },
        ...(isTimed ? { delayMs } : {}),
        ...(isImpatient ? { timeoutMs: 500 } : {}),
      });
      if (!isMine()) return;
      const mustSucceed = !task.isHopeless && !isImpatient && !isFickle;
      this.ends.acknowledged(id, { key: task.key, mustSucceed, atMs: this.#world.nowMs });
      this.onPromise(true);
      if (isFickle) {
        // Cancel a run with a start time at about that time, to provoke a race.
        if (isTimed) await elapse(clock, delayMs * (0.97 + random.unit() * 0.03));
        else if (random.below(2) === 0) await elapse(clock, random.unit() ** 2 * 2_000);
        const askedMs = this.#world.nowMs;
        const run = await client.runs.cancel(id);
        if (isMine()) this.#saw(run, askedMs);
      }
    } catch (error) {
      this.#expectPassing(error);
    }
  }

  /** Queries a random run, and may replay a dead one. */
  async #look(client: TaskdClient, { random }: Runtime, isMine: () => boolean): Promise<void> {
    const count = this.ends.acknowledgedCount;
    if (count === 0) return;
    const id = this.ends.at(random.below(count))!;
    await this.#ask(client, id, isMine);
    const dead = this.ends.withEnd('DEAD');
    if (dead.length > 0 && random.below(2) === 0) await this.#replay(client, dead[random.below(dead.length)]!, isMine);
  }

  async #replay(client: TaskdClient, dead: string, isMine: () => boolean): Promise<void> {
    const { key } = this.ends.submitted(dead)!;
    this.#singles.replaying(key, dead);
    try {
      const { id } = await client.dead.replay(dead);
      if (!isMine()) return;
      this.ends.acknowledged(id, { key, mustSucceed: false, atMs: this.#world.nowMs });
      this.onPromise(false);
    } catch (error) {
      this.#expectPassing(error);
    }
  }

  async #ask(client: TaskdClient, id: string, isMine: () => boolean): Promise<boolean> {
    try {
      const askedMs = this.#world.nowMs;
      const run = await client.runs.get(id);
      if (!isMine()) return false;
      return this.#saw(run, askedMs);
    } catch (error) {
      if (isTaskdError(error, ErrorCode.NOT_FOUND)) this.ends.isMissing(id);
      else this.#expectPassing(error);
      return false;
    }
  }

  /** A scheduler has returned this run. Returns true if the run has ended. */
  #saw(run: Run, askedMs: number): boolean {
    const isOver = this.ends.saw(run, this.#world.nowMs, askedMs);
    if (!isOver) return false;
    this.onPromise(false);
    this.starts.isOver(run.id, run.state, this.#world.nowMs);
    if (run.state === 'SUCCEEDED' && !this.starts.hasStarted(run.id)) {
      this.#world.fail(new Error(`run ${run.id} succeeded but was never started`));
    }
    return true;
  }

  async #observe(runtime: Runtime): Promise<void> {
    const client = new TaskdClient({ servers: this.#addresses, runtime });
    while (this.ends.endedCount < this.ends.acknowledgedCount) {
      for (const id of this.ends.pending()) await this.#ask(client, id, () => true);
      await elapse(runtime.clock, 1_000);
    }
    const { count } = this.fires;
    const job = await client.jobs.get(apps[0]!, 'tick').catch(() => undefined);
    while (job !== undefined && this.fires.count === count) await elapse(runtime.clock, 1_000);
    if (this.#settings.cleanerPace !== undefined) await this.#checkPayloads(client);
    // Later leases may come after the end to which a log is read.
    const leases = [...this.#leases];
    await this.#readAll(runtime);
    if (this.trims.counts.overtaken === 0) await this.#compareWithLogs(client, leases);
    this.#isAudited = true;
  }

  async #compareWithLogs(client: TaskdClient, leases: readonly (readonly [string, number])[]): Promise<void> {
    for (const [run, leaseToken] of leases) this.#histories.checkStart(run, leaseToken);
    const over = new Set(this.#histories.over());
    for (const run of this.ends.all()) {
      if (!over.has(run))
        this.#world.fail(new Error(`run ${run} has ended according to a scheduler, but not according to the log`));
    }
    for (const app of apps) {
      const runs = await client.runs.list(app).catch((error: unknown) => {
        // The faults may have prevented all submits of this app.
        if (isTaskdError(error, ErrorCode.NOT_FOUND)) return [];
        throw error;
      });
      for (const run of runs) if (over.has(run.id)) this.#histories.checkEnd(run);
    }
  }

  /** Reads the logs from their beginning, and then new records. */
  async #read(runtime: Runtime): Promise<void> {
    await auditLogs(runtime, this.#addresses, shards, {
      batch: (shard, batch) => {
        this.logs.saw(shard, batch);
        if (this.#settings.cleanerPace !== undefined) this.trims.saw(shard, batch);
        this.onPromise(false);
      },
      caughtUp: () => {},
      lost: (shard, logStart) => this.#lost(shard, logStart),
    });
  }

  /** Reads all logs again. Resolves when it has reached their ends. */
  async #readAll(runtime: Runtime): Promise<void> {
    const left = new Map(Array.from({ length: shards }, (_, shard) => [shard, this.logs.endOf(shard)] as const));
    const isTrimmed = this.#settings.cleanerPace !== undefined;
    const ends = new Map(left);
    for (const shard of left.keys()) for (const batch of this.trims.of(shard)) this.#histories.apply(shard, batch);
    await new Promise<void>((resolve) => {
      void auditLogs(runtime, this.#addresses, shards, {
        from: (shard) => (isTrimmed ? ends.get(shard)! : 0),
        batch: (shard, batch) => {
          this.logs.saw(shard, batch);
          if (left.has(shard)) this.#histories.apply(shard, batch);
        },
        caughtUp: (shard, end) => {
          const expected = left.get(shard);
          if (expected !== undefined) this.logs.sawEnd(shard, end, expected);
          left.delete(shard);
          if (left.size === 0) resolve();
        },
        lost: (shard, logStart) => {
          this.#lost(shard, logStart);
          resolve();
        },
      });
    });
  }

  #lost(shard: number, logStart: number): void {
    if (this.#settings.cleanerPace !== undefined && logStart > 0) this.trims.counts.overtaken++;
    else this.logs.lost(shard, logStart);
  }

  /** Arguments, results and errors must stay readable when their records are trimmed. */
  async #checkPayloads(client: TaskdClient): Promise<void> {
    for (const id of this.ends.all()) {
      const { key } = this.ends.submitted(id)!;
      const run = await client.runs.get(id);
      const hasKey = (payload: Uint8Array = new Uint8Array()): boolean => Buffer.from(payload).includes(`"${key}"`);
      const hasOutcome = run.state === 'SUCCEEDED' ? hasKey(run.result) : run.state === 'CANCELLED' || run.error !== '';
      if (!hasKey(run.arguments) || !hasOutcome) this.#world.fail(new Error(`run ${id} of ${key} has lost a payload`));
    }
  }

  async #work(runtime: Runtime, process: SimProcess): Promise<void> {
    const life = process.lives;
    const isMine = (): boolean => process.isAlive && process.lives === life;
    const processors = {
      task: (task: Task, context: TaskContext) => this.#process(task, context, runtime, process, isMine),
      tick: (_arguments: unknown, context: TaskContext) => {
        if (isMine()) this.fires.fired(context.job, context.dueMs, context.runId);
        return this.#process(
          { key: 'tick', workMs: 5, failures: 0, isHopeless: false },
          context,
          runtime,
          process,
          isMine,
        );
      },
    };
    const workers = apps.map(
      (app) =>
        new Worker({
          servers: this.#addresses,
          app,
          processors,
          slots: 3,
          prefetch: 3,
          workerId: process.name,
          runtime,
        }),
    );
    for (const worker of workers) {
      worker.on('stopped', ({ id }, cause) => {
        if (cause === 'worker-stops') this.#handedBack.add(`${process.name}#${life} ${id}`);
      });
    }
    runtime.process.onStop(() => {
      const way = runtime.random.below(3);
      const options = way === 0 ? {} : { timeoutMs: runtime.random.below(2_000) };
      const stops = workers.map((worker) => (way === 2 ? worker.stop() : worker.drain(options)));
      void Promise.all(stops).then(() => runtime.process.exit(0));
    });
    await Promise.all(workers.map((worker) => worker.start()));
  }

  async #process(
    task: Task,
    context: TaskContext,
    { clock }: Runtime,
    process: SimProcess,
    isMine: () => boolean,
  ): Promise<{ key: string }> {
    let isRunning = true;
    if (isMine()) {
      if (context.job === '') this.#singles.started(task.key, context.runId);
      this.#leases.push([context.runId, context.leaseToken]);
      this.starts.started({
        run: context.runId,
        leaseToken: context.leaseToken,
        worker: `${process.name}#${process.lives}`,
        atMs: this.#world.nowMs,
        isRunning: () =>
          isRunning && isMine() && !this.#handedBack.has(`${process.name}#${process.lives} ${context.runId}`),
      });
      this.onPromise(false);
    }
    try {
      await elapse(clock, task.workMs);
      if (task.isHopeless) throw new NonRetryable(`${task.key} is hopeless`);
      if (context.attempt <= task.failures) throw new Error(`${task.key} fails ${task.failures} times`);
      return { key: task.key };
    } finally {
      isRunning = false;
    }
  }

  /** Calls may fail with a `TaskdError` while the server is down. Any other error is a bug. */
  #expectPassing(error: unknown): void {
    if (!isTaskdError(error)) this.#world.fail(error);
  }

  /** If the disk prevents the start or the stop, the process exits, as `taskd` does. Any other failure is a bug. */
  async #serve(runtime: Runtime, start: (runtime: Runtime) => Promise<RunningRoles>): Promise<void> {
    const exit = (error: unknown): void => {
      expectDiskFailure(error);
      runtime.logger.warn({ reason: error.message }, 'the server did not start or stop');
      runtime.process.exit(1);
    };
    try {
      const server = await start(runtime);
      runtime.process.onStop(() => {
        void server.stop().then(() => runtime.process.exit(0), exit);
      });
    } catch (error) {
      exit(error);
    }
  }
}
