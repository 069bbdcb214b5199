/**
 * The world `full-disk`: a small disk fills up, the operator deletes something, and the cluster must go on by itself.
 * Servers are killed all the while. The checkers:
 * - *nothing acknowledged is lost*: each run that the operator has kept executes in the end, with its own arguments.
 * - *work resumes*: within `resumeMs` of the deletion, half a disk of new runs is accepted and executed.
 * - *no fire is lost*: each planned time of a job gets a run, although the job skips missed fires.
 */
import { MetricSet } from '../../src/base/counters.js';
import { ErrorCode, isTaskdError } from '../../src/base/errors.js';
import { TaskdClient } from '../../src/client/client.js';
import type { Runtime } from '../../src/runtime/runtime.js';
import type { SimProcess } from '../../src/runtime/sim/sim-process.js';
import { SimWorld } from '../../src/runtime/sim/sim-world.js';
import { elapse } from '../../src/runtime/waiting.js';
import type { Role } from '../../src/server/role-names.js';
import { startRoles } from '../../src/server/roles.js';
import { NonRetryable, type TaskContext, Worker } from '../../src/worker/worker.js';
import { addBreaksToSome } from './breaks.js';
import type { ScenarioOptions, WorldResult } from './world-result.js';

const diskBytes = 6 * 1024 * 1024;
const fireMs = 10_000;
const resumeMs = 90_000;
/** Longer than the time after which a fire counts as missed. */
const longOutageMs = 85_000;
const ballast = '/ballast';

export const layouts = ['standalone', 'scheduler apart', 'three brokers'] as const;
/** What fills the disk. `errors` are those of waiting runs whose worker comes when the disk is nearly full already. */
export const fillers = ['waiting runs', 'other programs', 'succeeded runs', 'dead letters', 'errors'] as const;

const at = (port: number) => ({ host: '127.0.0.1', port });
const servers = [at(7_400)];

interface Task {
  readonly key: number;
  readonly padding: string;
}

class FullDisk {
  readonly counts = { accepted: 0, refused: 0, fires: 0, kills: 0 };
  /** What the operator is doing, for the report of a seed that doesn't end. */
  step = 'start';
  isOver = false;
  readonly layout: (typeof layouts)[number];
  readonly filler: (typeof fillers)[number];
  readonly #world: SimWorld;
  readonly #servers: SimProcess[] = [];
  /** The brokers whose disks are small. */
  readonly #small: SimProcess[];
  readonly #fires = new Set<number>();
  /** The padding's length of each acknowledged run that must still execute, by key. */
  readonly #kept = new Map<number, number>();
  #keys = 0;
  #mayKill = true;

  constructor(world: SimWorld, seed: number) {
    this.#world = world;
    this.layout = layouts[seed % layouts.length]!;
    this.filler = fillers[seed % fillers.length]!;
    const brokers = [7_401, 7_402, 7_403].map(at);
    if (this.layout === 'three brokers') {
      this.#serve('scheduler', ['nameserver', 'scheduler'], 7_400);
      const all = brokers.map(({ port }, i) => this.#serve(`broker-${i + 1}`, ['broker'], port, brokers));
      this.#small = all.slice(0, world.random.below(2) === 0 ? 1 : 3);
    } else if (this.layout === 'scheduler apart') {
      this.#small = [this.#serve('broker', ['nameserver', 'broker'], 7_400)];
      this.#serve('scheduler', ['scheduler'], 7_401);
    } else this.#small = [this.#serve('server', ['nameserver', 'broker', 'scheduler'], 7_400)];
    for (const { disk } of this.#small) disk.limitBytes = diskBytes;
    world.process('operator').start((runtime) => this.#operate(runtime));
  }

  get #isOneOfThree(): boolean {
    return this.layout === 'three brokers' && this.#small.length === 1;
  }

  #serve(name: string, roles: readonly Role[], port: number, brokers?: ReturnType<typeof at>[]): SimProcess {
    const process = this.#world.process(name);
    const nameServers = roles.length === 3 ? [] : servers;
    const space = { reserveBytesMax: diskBytes };
    const options = { dataFolder: '/data/taskd', nodeId: undefined, listen: at(port), shards: 2 };
    process.start(async (runtime) => {
      await startRoles(runtime, { ...options, roles, nameServers, brokers, space }, new MetricSet());
    });
    this.#servers.push(process);
    return process;
  }

  async #operate(runtime: Runtime): Promise<void> {
    const { clock, random } = runtime;
    const client = new TaskdClient({ servers, runtime, deliveryTimeoutMs: 5_000 });
    const work = (app: string, processors: Record<string, (task: Task, context: TaskContext) => unknown>) =>
      new Worker({ servers, app, processors, slots: 2, runtime }).start();
    const fail = ({ padding }: Task): never => {
      throw new NonRetryable(padding);
    };
    await work('cron', { tick: (_task, { dueMs }) => void this.#fires.add(dueMs) });
    await work('junk', { echo: ({ padding }) => padding, fail });
    const job = { processor: 'tick', cron: `*/${fireMs / 1_000} * * * * *`, missed: 'skip' } as const;
    await this.#insist(runtime, () => client.jobs.put('cron', 'tick', job));
    await this.#insist(runtime, () => this.#submit(client, 'kept', 'task'));
    while (this.#fires.size === 0) await elapse(clock, 1_000);
    void this.#killNowAndThen(runtime);

    this.step = 'fill the disk';
    const junk = await this.#fill(client, runtime);
    if (this.filler === 'errors') {
      await work('junk', { absent: () => fail({ key: 0, padding: 'x'.repeat(60_000) }) });
    }
    if (this.filler !== 'succeeded runs') {
      this.#mayKill = false;
      await elapse(clock, random.below(2) === 0 ? longOutageMs : random.below(10_000));
      // The next owner must learn from the log that fires were held.
      const isStopped = this.filler === 'other programs' && random.below(2) === 0;
      if (isStopped) for (const server of this.#servers) server.restart();
      else if (random.below(2) === 0) this.#kill();
      this.step = 'delete';
      await this.#delete(client, runtime, junk);
    }

    this.step = 'work resumes';
    const endMs = clock.monotonicMs() + resumeMs;
    clock.timer(random.unit() * 6_000, () => this.#kill());
    this.#mayKill = false;
    for (let bytes = 0; bytes < diskBytes / 2; bytes += 60_000) {
      await this.#insist(runtime, async () => {
        if (clock.monotonicMs() > endMs) throw new Error(`work has not resumed after ${resumeMs} ms`);
        const task = { key: 0, padding: 'x'.repeat(30_000) };
        await client.runs.result((await client.runs.submit('junk', { processor: 'echo', arguments: task })).id, 5_000);
      });
    }

    // The broker that was full must make a majority again.
    if (this.#isOneOfThree) {
      await elapse(clock, 20_000);
      this.#servers.at(-1)!.kill();
    }

    this.step = 'nothing acknowledged is lost';
    await work('kept', { task: (task) => this.#executed(task) });
    const lastMs = clock.wallMs();
    while (this.#kept.size > 0) await elapse(clock, 1_000);
    this.step = 'no fire is lost';
    for (let dueMs = Math.min(...this.#fires); dueMs <= lastMs; dueMs += fireMs) {
      while (!this.#fires.has(dueMs)) await elapse(clock, 1_000);
    }
    this.counts.fires = this.#fires.size;
    this.isOver = true;
  }

  /** Resolves with the ids of the runs to delete. About every third run is one that the operator keeps. */
  async #fill(client: TaskdClient, runtime: Runtime): Promise<string[]> {
    const { filler } = this;
    const { random, clock } = runtime;
    const ids: string[] = [];
    const processor = filler === 'succeeded runs' ? 'echo' : filler === 'dead letters' ? 'fail' : 'absent';
    const keptShare = filler === 'succeeded runs' ? 0.1 : 0.3;
    const one = async (): Promise<void> => {
      if (random.unit() < keptShare) await this.#submit(client, 'kept', 'task');
      else ids.push(await this.#submit(client, 'junk', processor));
    };
    if (filler === 'succeeded runs' || filler === 'other programs') {
      for (let i = 0; i < (filler === 'other programs' ? 20 : 150); i++) await this.#insist(runtime, one);
      if (filler === 'succeeded runs') return [];
      for (const { disk } of this.#small) {
        const { freeBytes } = disk.space();
        disk.write(ballast, disk.createFile(ballast), [new Uint8Array(freeBytes - (freeBytes % 4_096))], 0);
      }
      await elapse(clock, 3_000);
    }
    // If only one of three disks is full, the other brokers go on, so nothing is refused.
    const isFull = (): boolean =>
      this.#isOneOfThree ? this.#small[0]!.disk.space().freeBytes < 40_000 : this.counts.refused > 0;
    for (this.counts.refused = 0; !isFull();) await one().catch((error: unknown) => this.#failed(runtime, error));
    return ids;
  }

  async #submit(client: TaskdClient, app: string, processor: string): Promise<string> {
    const task = { key: ++this.#keys, padding: 'x'.repeat(this.#world.random.below(40_000)) };
    const { id } = await client.runs.submit(app, { processor, arguments: task });
    if (app === 'kept') this.#kept.set(task.key, task.padding.length);
    this.counts.accepted++;
    return id;
  }

  #executed(task: Task | undefined): void {
    if (task?.padding === undefined) this.#world.fail(new Error('a run has lost its arguments'));
    else if (this.#kept.get(task.key) === task.padding.length) this.#kept.delete(task.key);
  }

  async #delete(client: TaskdClient, runtime: Runtime, ids: readonly string[]): Promise<void> {
    if (this.filler === 'other programs') for (const { disk } of this.#small) disk.remove(ballast);
    else if (this.filler === 'errors' || runtime.random.below(2) === 0) {
      await this.#insist(runtime, () => client.apps.remove('junk'));
    } else {
      const remove = (id: string) => (this.filler === 'dead letters' ? client.dead.purge(id) : client.runs.cancel(id));
      // A repeated call may find that the first one has taken effect.
      const once = (id: string): Promise<unknown> =>
        remove(id).catch((error: unknown) => {
          if (!isTaskdError(error, ErrorCode.CONFLICT, ErrorCode.NOT_FOUND)) throw error;
        });
      await Promise.all(ids.map((id) => this.#insist(runtime, () => once(id))));
    }
  }

  /** Repeats a call until it succeeds. */
  async #insist(runtime: Runtime, call: () => Promise<unknown>): Promise<void> {
    for (;;) {
      try {
        return void (await call());
      } catch (error) {
        await this.#failed(runtime, error);
      }
    }
  }

  async #failed({ clock }: Runtime, error: unknown): Promise<void> {
    if (!isTaskdError(error)) throw error;
    if (error.code === ErrorCode.STORAGE_FULL) this.counts.refused++;
    await elapse(clock, 500);
  }

  async #killNowAndThen({ clock, random }: Runtime): Promise<void> {
    await elapse(clock, random.unit() * 10_000);
    for (; this.#mayKill; await elapse(clock, 15_000)) this.#kill();
  }

  #kill(): void {
    this.counts.kills++;
    this.#servers[this.#world.random.below(this.#servers.length)]!.restart();
  }
}

export async function runFullDiskSeed(seed: number, options: ScenarioOptions = {}): Promise<WorldResult> {
  const world = new SimWorld(seed, options);
  addBreaksToSome(world);
  const cluster = new FullDisk(world, seed);
  let problem: Error | undefined;
  try {
    if (!(await world.run({ untilMs: 400_000, until: () => cluster.isOver }))) {
      throw new Error(`seed ${seed}: no end of the step "${cluster.step}"`);
    }
  } catch (error) {
    problem = error as Error;
  }
  const { events, nowMs: virtualMs, digest, log } = world;
  const faults = `${cluster.layout}, filled by ${cluster.filler}`;
  return { seed, problem, counts: cluster.counts, events, virtualMs, digest, faults, log: log.lines };
}
