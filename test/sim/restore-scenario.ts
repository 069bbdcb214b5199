/**
 * The world `restore`: a cluster is backed up and restored twice, while a client, a worker and perhaps a scheduler
 * keep running. A backup can be restored twice, or be that of a restored cluster. The first starts from it are killed at
 * any operation, or find a full disk or a wrong clock.
 *
 * No id is issued twice (issued-once.ts). A stored id gives its own run or an error, at once. New runs succeed.
 */

import { downloadBackup } from '../../src/admin/operations/backup/backup-download.js';
import { MetricSet } from '../../src/base/counters.js';
import { ErrorCode, isTaskdError } from '../../src/base/errors.js';
import { TaskdClient } from '../../src/client/client.js';
import type { Runtime } from '../../src/runtime/runtime.js';
import type { SimProcess } from '../../src/runtime/sim/sim-process.js';
import { SimWorld } from '../../src/runtime/sim/sim-world.js';
import type { Role } from '../../src/server/role-names.js';
import { startRoles } from '../../src/server/roles.js';
import { newTimelineName } from '../../src/storage/log/data-folder.js';
import { type TaskContext, Worker } from '../../src/worker/worker.js';
import { fillDisk } from './fault-plan.js';
import { IssuedOnce } from './issued-once.js';
import { dataFolder, networkOf } from './replicas/brokers.js';
import { copyFolder, type FolderCopy, putFolder } from './replicas/disks.js';
import { fastPace } from './scenario.js';
import type { ScenarioOptions, WorldResult } from './world-result.js';

const address = { host: '127.0.0.1', port: 7400 };
const servers = [address];
/** Each has its own shard. */
const apps = ['alpha', 'gamma'];
const restores = 2;
const stepMs = 120_000;
/** A lost id must be refused within this time. */
const refusalMs = 3_000;

class RestoredCluster {
  readonly faults: string[] = [];
  readonly counts = { refused: 0, crashes: 0 };
  readonly ids: IssuedOnce;
  readonly #world: SimWorld;
  readonly #server: SimProcess;
  readonly #client: TaskdClient;
  readonly #backups: FolderCopy[] = [];
  /** The arguments of each acknowledged run, by its id. */
  readonly #runs = new Map<string, string>();
  /** A wrong clock is off by this at each start, as on a host whose clock begins at a fixed date. */
  readonly #wrongMs: number;
  #timeline = 0;
  #lastRestored = 0;
  #texts = 0;
  #isUp = false;

  constructor(world: SimWorld) {
    this.#world = world;
    // 1994, or 2140, which gives offsets near 2^53.
    this.#wrongMs = world.random.below(2) === 0 ? -1e12 : 3.6e12;
    this.#server = world.process('server');
    this.ids = new IssuedOnce((error) => world.fail(error));
    this.#client = new TaskdClient({ servers, runtime: this.#runtimeOf('client') });
  }

  async start(): Promise<void> {
    const isApart = this.#world.random.below(2) === 0;
    this.#serve(this.#server, isApart ? ['nameserver', 'broker'] : ['nameserver', 'broker', 'scheduler'], address.port);
    if (isApart) this.#serve(this.#world.process('scheduler'), ['scheduler'], address.port + 1);
    const runtime = this.#runtimeOf('worker');
    const work = async (text: string, { runId, leaseToken }: TaskContext): Promise<string> => {
      this.ids.run(runId, text);
      this.ids.lease(runId, leaseToken, text.startsWith(`${this.#timeline} `));
      // Some attempts outlive a restore, and then report with a lost lease.
      if (text.endsWith('slow')) await new Promise<void>((resolve) => runtime.clock.timer(4_000, resolve));
      return text;
    };
    await this.#finish(this.#client.topics.create('later', { partitions: 1 }));
    for (const app of apps) await this.#finish(new Worker({ servers, runtime, app, processors: { work } }).start());
  }

  /** Submits some runs, and waits for the quick ones. */
  async work(): Promise<void> {
    const { random } = this.#world;
    const { runs } = this.#client;
    const producer = this.#client.producer();
    const one = async (kind: 'quick' | 'slow' | 'waiting'): Promise<void> => {
      const text = `${this.#timeline} ${this.#texts++} ${kind}`;
      const submission = { processor: 'work', arguments: text, delayMs: kind === 'waiting' ? 3_600_000 : 0 };
      const { id } = await runs.submit(apps[random.below(apps.length)]!, submission);
      this.ids.run(id, text);
      this.#runs.set(id, text);
      if (kind !== 'quick') return;
      const { value } = await runs.result(id);
      if (value !== text) throw new Error(`run ${id} of "${text}" has the result "${value}"`);
    };
    const kinds = ['quick', 'quick', 'slow', 'waiting'] as const;
    await this.#finish(Promise.all(Array.from({ length: 2 + random.below(6) }, (_, i) => one(kinds[i % 4]!))));
    // The first of these creates a delay level, which the backup then lacks.
    if (this.#backups.length === 0) return;
    const value = `${this.#texts++}`;
    const sent = producer.send('later', { value, delayMs: 3_600_000 }).catch((error: unknown) => {
      // The client knew a topic that the backup doesn't have.
      if (!isTaskdError(error, ErrorCode.NOT_FOUND)) throw error;
      return producer.send('later', { value, delayMs: 3_600_000 });
    });
    this.ids.delayed((await this.#finish(sent)).delayedId!, value);
  }

  async backUp(): Promise<void> {
    const runtime = this.#runtimeOf('operator');
    const { disk } = this.#world.process('operator');
    putFolder(disk, dataFolder);
    const job = { runtime, connections: networkOf(runtime, servers).callers, brokers: servers, folder: dataFolder };
    await this.#finish(downloadBackup({ ...job, stop: new AbortController().signal }));
    this.#backups.push(copyFolder(disk, dataFolder));
  }

  async restore(): Promise<void> {
    const world = this.#world;
    const { random } = world;
    const server = this.#server;
    const number = random.below(this.#backups.length);
    const isClockWrong = random.below(3) === 0;
    this.faults.push(`backup ${number}${isClockWrong ? ' with a wrong clock' : ''}`);
    server.kill();
    this.#timeline++;
    // A young backup of a restored cluster starts higher than the date says, so an earlier backup can start lower.
    this.ids.restored(isClockWrong || number < this.#lastRestored);
    this.#lastRestored = number;
    putFolder(server.disk, dataFolder, this.#backups[number]);
    await world.run({ untilMs: world.nowMs + 1_000 });
    const start = async (crash?: () => void): Promise<void> => {
      this.#isUp = false;
      server.wallClock.offsetMs = isClockWrong ? this.#wrongMs - world.nowMs : 0;
      server.restart();
      crash?.();
      // The clock is corrected before the scheduler starts. Other worlds test what a wrong one does to runs.
      await this.#until(() => !server.isAlive || !server.disk.exists(`${dataFolder}/${newTimelineName}`));
      server.wallClock.offsetMs = 0;
      await this.#until(() => !server.isAlive || this.#isUp);
    };
    for (let crashes = random.below(3); crashes > 0; crashes--) {
      const [operations, powerLoss] = [random.below(400), random.below(2) === 0];
      this.faults.push(`${powerLoss ? 'power' : 'kill'} after ${operations}`);
      await start(() => server.killAfterOperations(operations, { powerLoss }));
      server.kill({ powerLoss });
      this.counts.crashes++;
    }
    if (random.below(3) === 0) {
      this.faults.push('full disk');
      fillDisk(world, server.disk, 4_096 * random.below(4), 400);
    }
    for (await start(); !this.#isUp; await start()) await world.run({ untilMs: world.nowMs + 500 });
  }

  /** Asks for some stored ids, in the client that has submitted them and in a new one. */
  async checkIds(): Promise<void> {
    const world = this.#world;
    const newcomer = new TaskdClient({ servers, runtime: this.#runtimeOf(`reader-${this.#timeline}`) });
    const check = async ({ runs }: TaskdClient, id: string, text: string): Promise<void> => {
      const askedMs = world.nowMs;
      try {
        const seen = text.endsWith('quick')
          ? (await runs.result(id)).value
          : newcomer.decode((await runs.get(id)).arguments!);
        if (seen !== text) throw new Error(`the id ${id} of "${text}" gives "${seen}"`);
      } catch (error) {
        if (!isTaskdError(error, ErrorCode.NOT_FOUND, ErrorCode.DATA_REPLACED)) throw error;
        if (text.startsWith(`${this.#timeline} `)) throw new Error(`run ${id} was not lost, but is missing`);
        // An id above the log's end could be that of a run which the scheduler has yet to read.
        const isLate = world.nowMs - askedMs > refusalMs && this.ids.isAscending;
        if (isLate) throw new Error(`the lost id ${id} took ${world.nowMs - askedMs} ms`);
        this.counts.refused++;
      }
    };
    const checks = [...this.#runs].map(([id, text], i) => check(i % 2 === 0 ? this.#client : newcomer, id, text));
    await this.#finish(Promise.all(checks).then(() => newcomer.close()));
  }

  /** Lets the cleaner work. A scheduler that starts must then find a checkpoint below the unused offsets. */
  async letClean(): Promise<void> {
    await this.#world.run({ untilMs: this.#world.nowMs + this.#world.random.below(1_500) });
  }

  #serve(process: SimProcess, roles: readonly Role[], port: number): void {
    const cleanerPace = this.#world.seed % 3 === 0 ? fastPace(this.#world.seed) : undefined;
    process.start(async (runtime) => {
      const options = { nameServers: servers, nodeId: undefined, listen: { ...address, port }, roles, dataFolder };
      try {
        await startRoles(runtime, { ...options, shards: apps.length, cleanerPace }, new MetricSet());
        this.#isUp ||= process === this.#server;
      } catch (error) {
        if (!isTaskdError(error, ErrorCode.STORAGE_FAILED, ErrorCode.STORAGE_FULL)) throw error;
        runtime.process.exit(1);
      }
    });
  }

  #runtimeOf(name: string): Runtime {
    const process = this.#world.process(name);
    if (!process.isAlive) process.start(() => {});
    return process.runtime;
  }

  async #finish<T>(promise: Promise<T>): Promise<T> {
    let isOver = false;
    void Promise.allSettled([promise]).then(() => (isOver = true));
    await this.#until(() => isOver);
    return promise;
  }

  async #until(until: () => boolean): Promise<void> {
    if (await this.#world.run({ until, untilMs: this.#world.nowMs + stepMs })) return;
    throw new Error(`the cluster is stuck in timeline ${this.#timeline}`);
  }
}

export async function runRestoreSeed(seed: number, options: ScenarioOptions = {}): Promise<WorldResult> {
  const world = new SimWorld(seed, options);
  const cluster = new RestoredCluster(world);
  let problem: Error | undefined;
  try {
    await cluster.start();
    await cluster.work();
    for (let i = 0; i < restores; i++) {
      await cluster.letClean();
      if (i === 0 || world.random.below(2) === 0) await cluster.backUp();
      await cluster.work();
      await cluster.restore();
      await cluster.work();
      await cluster.checkIds();
    }
  } catch (error) {
    problem = error instanceof Error ? error : new Error(String(error));
  }
  return {
    seed,
    problem,
    counts: { ids: cluster.ids.count, ...cluster.counts },
    events: world.events,
    virtualMs: world.nowMs,
    digest: world.digest,
    faults: cluster.faults.join(', '),
    log: world.log.lines,
  };
}
