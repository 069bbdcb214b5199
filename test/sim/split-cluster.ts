import { MetricSet } from '../../src/base/counters.js';
import { ErrorCode, isTaskdError } from '../../src/base/errors.js';
import { keyPartition } from '../../src/base/murmur2.js';
import { TaskdClient } from '../../src/client/client.js';
import type { Run } from '../../src/model/run.js';
import type { CleanerPace } from '../../src/roles/scheduler/shard/cleaner.js';
import type { Runtime } from '../../src/runtime/runtime.js';
import type { SimProcess } from '../../src/runtime/sim/sim-process.js';
import type { SimWorld } from '../../src/runtime/sim/sim-world.js';
import { elapse } from '../../src/runtime/waiting.js';
import type { Role } from '../../src/server/role-names.js';
import { startRoles } from '../../src/server/roles.js';
import { NonRetryable, type TaskContext, Worker } from '../../src/worker/worker.js';
import { address, shardOf } from '../roles/scheduler/split/split-stage.js';
import { EveryEndOnce } from './every-end-once.js';
import { EverySubmitEnds } from './every-submit-ends.js';
import { expectDiskFailure } from './expect-disk-failure.js';
import { NoDoubleStart } from './no-double-start.js';
import { OneRunEach } from './one-run-each.js';

const shards = 3;
const slots = 3;
const app = 'hot';
/** All shards are empty when the app is created, so the hash decides. */
const home = keyPartition(Buffer.from(app), shards);

/** The arguments of a run. They say how its processor must behave. */
interface Task {
  readonly key: string;
  readonly workMs: number;
  readonly fate: 'succeeds' | 'is retried' | 'dies';
}

/**
 * The processes of the world `split`: a broker, two schedulers, two workers, a worker of an earlier release, a
 * client that submits runs while it splits and merges their app, and a reader of the app's events.
 */
export class SplitCluster {
  readonly ends: EverySubmitEnds;
  readonly starts: NoDoubleStart;
  readonly events: EveryEndOnce = new EveryEndOnce();
  readonly counts = { 'changes of shards': 0, 'runs in extra shards': 0 };
  /** The processes that faults may hit. */
  readonly processes: readonly SimProcess[];
  /** See `Cluster.onPromise`. */
  onPromise: (isSubmit: boolean) => void = () => {};
  /** True when all acknowledged runs have ended, and the lists and statistics agree. */
  isSettled = false;
  readonly #world: SimWorld;
  readonly #singles: OneRunEach;
  readonly #cleanerPace: CleanerPace | undefined;
  readonly #endedRunsMax: number | undefined;
  #keys = 0;

  /** With `endedRunsMax`, many events come from the history, and only the events show how the runs have ended. */
  constructor(world: SimWorld, cleanerPace: CleanerPace | undefined, endedRunsMax: number | undefined) {
    this.#endedRunsMax = endedRunsMax;
    this.#world = world;
    this.#cleanerPace = cleanerPace;
    const fail = (error: Error): void => world.fail(error);
    this.ends = new EverySubmitEnds(fail);
    this.starts = new NoDoubleStart(fail);
    this.#singles = new OneRunEach(fail);
    const names = ['server', 'scheduler-1', 'scheduler-2', 'client', 'worker-1', 'worker-2', 'reader'];
    this.processes = names.map((name) => world.process(name));
  }

  start(): void {
    for (const [i, process] of this.processes.entries()) {
      process.start((runtime) => {
        const life = process.lives;
        const isMine = (): boolean => process.isAlive && process.lives === life;
        if (i < 3) return this.#serve(runtime, i === 0 ? ['nameserver', 'broker'] : ['scheduler'], address.port + i);
        if (process.name === 'reader') return this.#read(runtime, isMine);
        return process.name === 'client' ? this.#use(runtime, isMine) : this.#work(runtime, process.name, isMine);
      });
    }
  }

  /** Stops the client, and starts an observer. */
  settle(): void {
    const client = this.#world.process('client');
    client.kill();
    client.start(() => {});
    this.#world.process('observer').start((runtime) => this.#observe(runtime));
  }

  async #use(runtime: Runtime, isMine: () => boolean): Promise<void> {
    const { random } = runtime;
    runtime.process.onStop(() => runtime.process.exit(0));
    const client = new TaskdClient({ servers: [address], runtime });
    while (!this.events.hasBegun) await elapse(runtime.clock, 50);
    void this.#splitAndMerge(client, runtime);
    for (;;) {
      for (let i = random.below(8); i >= 0; i--) this.#one(client, runtime, isMine).catch(this.#expectPassing);
      await elapse(runtime.clock, 10 + random.unit() * 600);
    }
  }

  #read(runtime: Runtime, isMine: () => boolean): Promise<void> {
    runtime.process.onStop(() => runtime.process.exit(0));
    return this.events.read(new TaskdClient({ servers: [address], runtime }), app, runtime, isMine);
  }

  async #awaitEvents(runtime: Runtime): Promise<void> {
    for (const id of this.ends.all()) {
      while (!this.events.runs.has(id)) await elapse(runtime.clock, 100);
      this.#saw(this.events.runs.get(id)!);
    }
  }

  async #splitAndMerge(client: TaskdClient, runtime: Runtime): Promise<void> {
    for (let isSplit = false; ; isSplit = !isSplit) {
      const change = isSplit ? client.apps.merge(app) : client.apps.split(app, 2 + runtime.random.below(2));
      await change.then(() => this.counts['changes of shards']++, this.#expectPassing);
      await elapse(runtime.clock, runtime.random.unit() * (isSplit ? 3_000 : 8_000));
    }
  }

  async #one(client: TaskdClient, runtime: Runtime, isMine: () => boolean): Promise<void> {
    const { random } = runtime;
    const task: Task = {
      key: `task-${this.#keys++}`,
      workMs: random.unit() * (random.below(8) === 0 ? 2_000 : 40),
      fate: (['is retried', 'dies'] as const)[random.below(12)] ?? 'succeeds',
    };
    const isKeyed = random.below(10) === 0;
    const isFickle = random.below(10) === 0;
    const { id } = await client.runs.submit(app, {
      processor: 'task',
      arguments: { ...task },
      retry: { attemptsMax: 4, delaysMs: [random.below(4_000)] },
      ...(isKeyed && { key: 'k', concurrency: 1 }),
    });
    if (!isMine()) return;
    this.ends.acknowledged(id, {
      key: task.key,
      mustSucceed: task.fate !== 'dies' && !isFickle,
      atMs: this.#world.nowMs,
    });
    this.onPromise(true);
    if (shardOf(id) !== home) this.counts['runs in extra shards']++;
    if (isKeyed && shardOf(id) !== home) throw new Error(`run ${id} has a key, but is not in the home shard`);
    if (!isFickle) return;
    const run = await client.runs.cancel(id);
    if (isMine() && !this.#saw(run) && run.state !== 'CANCELLING')
      throw new Error(`run ${id} is ${run.state} after its cancellation`);
  }

  #saw(run: Run): boolean {
    const isOver = this.ends.saw(run, this.#world.nowMs);
    if (isOver) this.starts.isOver(run.id, run.state, this.#world.nowMs);
    if (run.state === 'SUCCEEDED' && !this.starts.hasStarted(run.id))
      throw new Error(`run ${run.id} succeeded without a start`);
    return isOver;
  }

  /** Merges the app, and waits for all runs. When the workers have left the extra shards, replays a dead letter there. */
  async #observe(runtime: Runtime): Promise<void> {
    const client = new TaskdClient({ servers: [address], runtime });
    const again = async <T>(call: () => Promise<T>): Promise<T> => {
      for (; ; await elapse(runtime.clock, 500)) {
        const answer = await call().then((value) => ({ value }), this.#expectPassing);
        if (answer) return answer.value;
      }
    };
    const awaitEnds = async (): Promise<void> => {
      for (const id of this.ends.pending()) {
        const run = await again(() =>
          client.runs.result(id).catch((error: unknown) => {
            if (isTaskdError(error, ErrorCode.NOT_FOUND)) this.ends.isMissing(id);
            throw error;
          }),
        );
        this.#saw(run);
      }
    };
    await again(() => client.apps.merge(app));
    if (this.#endedRunsMax !== undefined) {
      await this.#awaitEvents(runtime);
      this.isSettled = true;
      return;
    }
    await awaitEnds();
    const dead = this.ends.withEnd('DEAD').find((id) => shardOf(id) !== home);
    if (dead !== undefined) {
      await elapse(runtime.clock, 1_500);
      const { key } = this.ends.submitted(dead)!;
      this.#singles.replaying(key, dead);
      const replay = await client.dead.replay(dead).catch(this.#expectPassing);
      if (replay) this.ends.acknowledged(replay.id, { key, mustSucceed: false, atMs: this.#world.nowMs });
      await awaitEnds();
    }
    await this.#awaitEvents(runtime);
    const listed = new Set((await again(() => client.runs.list(app))).map(({ id }) => id));
    const missing = this.ends.all().filter((id) => !listed.has(id));
    if (missing.length > 0) throw new Error(`the list of runs lacks ${missing.join(', ')}`);
    const { succeededTotal } = await again(() => client.apps.stats(app));
    if (succeededTotal < this.ends.endsIn('SUCCEEDED'))
      throw new Error(`the statistics have only ${succeededTotal} successes`);
    this.isSettled = true;
  }

  async #work(runtime: Runtime, name: string, isMine: () => boolean): Promise<void> {
    const worker = `${name}#${runtime.process.pid}`;
    let running = 0;
    const work = async (task: Task, context: TaskContext): Promise<{ key: string }> => {
      const { runId: run, leaseToken, attempt } = context;
      let isRunning = true;
      let hasSlot = true;
      const freeSlot = (): void => {
        if (hasSlot) running--;
        hasSlot = false;
      };
      // This processor ignores its signal. The worker then frees its slot after 10 s.
      context.signal.addEventListener('abort', () => void elapse(runtime.clock, 9_999).then(freeSlot));
      if (++running > slots) this.#world.fail(new Error(`${worker} executes ${running} runs in ${slots} slots`));
      if (isMine()) {
        this.#singles.started(task.key, run);
        this.starts.started({
          run,
          leaseToken,
          worker,
          atMs: this.#world.nowMs,
          isRunning: () => isRunning && isMine(),
        });
        this.onPromise(false);
      }
      await elapse(runtime.clock, task.workMs);
      isRunning = false;
      freeSlot();
      if (task.fate === 'dies') throw new NonRetryable(`${task.key} dies`);
      if (task.fate === 'is retried' && attempt === 1) throw new Error(`${task.key} fails once`);
      return { key: task.key };
    };
    const driver = new Worker({
      servers: [address],
      app,
      processors: { task: work },
      slots,
      prefetch: 3,
      workerId: name,
      runtime,
    });
    runtime.process.onStop(() => void driver.drain().then(() => runtime.process.exit(0)));
    await driver.start();
  }

  /** Calls may fail with a `TaskdError` while a server is down. Any other error is a bug. */
  readonly #expectPassing = (error: unknown): void => {
    if (!isTaskdError(error)) this.#world.fail(error);
  };

  /** If the disk prevents the start, the process exits, as `taskd` does. Any other failure is a bug. */
  async #serve(runtime: Runtime, roles: readonly Role[], port: number): Promise<void> {
    const options = { dataFolder: '/data/taskd', nameServers: [address], nodeId: undefined, roles, shards };
    try {
      const server = await startRoles(
        runtime,
        { ...options, cleanerPace: this.#cleanerPace, endedRunsMax: this.#endedRunsMax, listen: { ...address, port } },
        new MetricSet(),
      );
      runtime.process.onStop(() => void server.stop().then(() => runtime.process.exit(0)));
    } catch (error) {
      expectDiskFailure(error);
      runtime.process.exit(1);
    }
  }
}
