/**
 * The world `full-memory`: a client submits runs that no worker takes, and doesn't stop when they are refused. One
 * scheduler has little memory, and a server is killed at the limit. Then a worker comes. The checkers:
 * - *memory suffices*: the small scheduler never holds more than `runsMax` runs.
 * - *garbage refuses nothing*: at least `runsMin` runs are accepted before the first refusal.
 * - *fires are late, not lost*: none of the large app happens at the limit, and each planned time gets a run afterwards.
 * - *a small app goes on*: at the limit, its job fires, and its runs are accepted.
 * - *work resumes*: the worker gets each of its acknowledged runs, and new runs are accepted while others still wait.
 */

import { MetricSet } from '../../src/base/counters.js';
import { ErrorCode, isTaskdError } from '../../src/base/errors.js';
import { TaskdClient } from '../../src/client/client.js';
import { outcomesOf } from '../../src/client/jobs/submit-outcomes.js';
import type { Address } from '../../src/runtime/net.js';
import type { Runtime } from '../../src/runtime/runtime.js';
import type { SimProcess } from '../../src/runtime/sim/sim-process.js';
import { SimWorld } from '../../src/runtime/sim/sim-world.js';
import { elapse } from '../../src/runtime/waiting.js';
import { type Role, roleNames } from '../../src/server/role-names.js';
import { startRoles } from '../../src/server/roles.js';
import { type TaskContext, Worker } from '../../src/worker/worker.js';
import { MIB, ModelMemory } from '../support/model-memory.js';
import type { ScenarioOptions, WorldResult } from './world-result.js';

/** Runs are large here, so that about 2,200 fill the budget. */
const runBytes = 32 * 1024;
const runsMin = 2_000;
const runsMax = 4_000;
const fireMs = 10_000;
const layouts = ['standalone', 'schedulers apart', 'three brokers'] as const;

const at = (port: number): Address => ({ host: '127.0.0.1', port });

class FullMemory {
  readonly counts = { accepted: 0, refused: 0, fires: 0 };
  step = 'start';
  isOver = false;
  readonly layout: (typeof layouts)[number];
  readonly #world: SimWorld;
  readonly #processes: SimProcess[] = [];
  readonly #servers: Address[] = [at(7_400)];
  readonly #small = new ModelMemory();
  readonly #fires = new Set<number>();
  readonly #open = new Set<number>();
  #next = 0;

  constructor(world: SimWorld, seed: number) {
    this.#world = world;
    this.layout = layouts[seed % layouts.length]!;
    if (this.layout === 'three brokers') {
      this.#servers.push(at(7_401), at(7_402));
      const small = world.random.below(3);
      for (let i = 0; i < 3; i++) this.#serve(roleNames, 7_400 + i, i === small);
    } else if (this.layout === 'schedulers apart') {
      this.#serve(['nameserver', 'broker'], 7_400, false);
      this.#serve(['scheduler'], 7_401, true);
      this.#serve(['scheduler'], 7_402, false);
    } else this.#serve(roleNames, 7_400, true);
    world.process('operator').start((runtime) => this.#operate(runtime));
  }

  #serve(roles: readonly Role[], port: number, isSmall: boolean): void {
    const process = this.#world.process(`server-${port}`);
    const memoryGauge = isSmall ? this.#small : new ModelMemory();
    const brokers = this.layout === 'three brokers' ? this.#servers : undefined;
    const options = { dataFolder: '/data/taskd', nodeId: undefined, listen: at(port), shards: 2, roles, brokers };
    process.start(async (runtime) => {
      const running = await startRoles(
        runtime,
        { ...options, nameServers: this.#servers, memoryGauge },
        new MetricSet(),
      );
      if (!isSmall) return;
      memoryGauge.liveBytes = () => {
        const runs = running.shardSet()!.drivers.reduce((sum, { core }) => sum + core.memory.runs, 0);
        if (runs > runsMax) this.#world.fail(new Error(`a server is out of memory, with ${runs} runs`));
        return 20 * MIB + runs * runBytes;
      };
    });
    this.#processes.push(process);
  }

  async #operate(runtime: Runtime): Promise<void> {
    const { clock, random } = runtime;
    const { counts } = this;
    const servers = this.#servers;
    const client = new TaskdClient({ servers, runtime });
    const flood = async (ms: number): Promise<void> => {
      for (const endMs = clock.monotonicMs() + ms; clock.monotonicMs() < endMs; await elapse(clock, 1_000))
        await this.#submit(client);
    };
    const tick = (_: unknown, { dueMs }: TaskContext): void => void this.#fires.add(dueMs);
    let smallFires = 0;
    for (const [app, processor] of Object.entries({ backlog: tick, small: () => void smallFires++ })) {
      await new Worker({ servers, runtime, app, processors: { tick: processor } }).start();
      await client.jobs.put(app, 'tick', { processor: 'tick', cron: `*/${fireMs / 1_000} * * * * *`, missed: 'skip' });
    }
    while (this.#fires.size === 0) await elapse(clock, 1_000);

    this.step = 'fill the memory';
    while (counts.refused === 0) await flood(1);
    if (counts.accepted < runsMin) throw new Error(`runs were refused after only ${counts.accepted}`);
    await flood(2_000);
    const fires = this.#fires.size;
    smallFires = 0;
    // Longer than the time after which a fire counts as missed.
    await elapse(clock, 85_000);
    if (this.#fires.size > fires) throw new Error('a job has fired while memory was low');
    if (smallFires < 8) throw new Error(`the small app's job has fired only ${smallFires} times`);
    await client.runs.submit('small', { processor: 'tick' });
    this.#processes[random.below(this.#processes.length)]!.restart();
    await flood(25_000);

    this.step = 'work resumes';
    const task = (n: number): void => void this.#open.delete(n);
    await new Worker({ servers, runtime, app: 'backlog', slots: 100, processors: { task } }).start();
    for (const wanted = counts.accepted + 500; counts.accepted < wanted;) await flood(1);
    while (this.#open.size > 0) await elapse(clock, 1_000);
    this.step = 'no fire is lost';
    for (let dueMs = Math.min(...this.#fires), lastMs = clock.wallMs(); dueMs <= lastMs; dueMs += fireMs) {
      while (!this.#fires.has(dueMs)) await elapse(clock, 1_000);
    }
    counts.fires = this.#fires.size;
    this.isOver = true;
  }

  /** The first 1,100 runs never get a worker. */
  async #submit(client: TaskdClient): Promise<void> {
    this.#small.garbageBytes += this.#world.random.below(100 * MIB);
    const processor = this.#next < 1_100 ? 'absent' : 'task';
    const runs = Array.from({ length: 100 }, () => ({ processor, arguments: this.#next++ }));
    for (const [i, outcome] of (await outcomesOf(client.runs.submitMany('backlog', runs))).entries()) {
      if (outcome.status === 'fulfilled') {
        this.counts.accepted++;
        if (processor === 'task' && this.step === 'fill the memory') this.#open.add(runs[i]!.arguments);
      } else if (isTaskdError(outcome.reason, ErrorCode.STORAGE_FULL)) this.counts.refused++;
    }
  }
}

export async function runFullMemorySeed(seed: number, options: ScenarioOptions = {}): Promise<WorldResult> {
  const world = new SimWorld(seed, options);
  const cluster = new FullMemory(world, seed);
  let problem: Error | undefined;
  try {
    if (!(await world.run({ untilMs: 300_000, until: () => cluster.isOver }))) {
      throw new Error(`seed ${seed}: no end of the step "${cluster.step}"`);
    }
  } catch (error) {
    problem = error as Error;
  }
  const { events, nowMs: virtualMs, digest, log } = world;
  return { seed, problem, counts: cluster.counts, events, virtualMs, digest, faults: cluster.layout, log: log.lines };
}
