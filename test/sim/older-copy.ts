import { MetricSet } from '../../src/base/counters.js';
import { TaskdClient } from '../../src/client/client.js';
import type { Runtime } from '../../src/runtime/runtime.js';
import { SimWorld } from '../../src/runtime/sim/sim-world.js';
import type { Role } from '../../src/server/role-names.js';
import { startRoles } from '../../src/server/roles.js';
import { newTimelineName } from '../../src/storage/log/data-folder.js';
import { type TaskContext, Worker } from '../../src/worker/worker.js';
import { copyBetween } from './copy-between.js';

const address = { host: '127.0.0.1', port: 7400 };
const servers = [address];
const stepMs = 120_000;

/** A simulated cluster in which a test copies the broker's data folder and puts the copy back. */
export class CopiedCluster {
  readonly world: SimWorld = new SimWorld(1);
  readonly #shards: number;
  #dataFolder = '/data';

  /** `isApart`: the scheduler has its own process. */
  constructor(isApart: boolean, shards = 1) {
    this.#shards = shards;
    this.#serve('server', ['nameserver', 'broker', ...(isApart ? [] : (['scheduler'] as const))], address.port);
    if (isApart) this.#serve('scheduler', ['scheduler'], address.port + 1);
  }

  /** Takes a snapshot while the broker runs. */
  copy(): void {
    const { disk } = this.world.process('server');
    copyBetween(disk, this.#dataFolder, disk, '/copy');
  }

  /** Resolves when the other processes know that their connections are closed. */
  restart(): Promise<void> {
    this.world.process('server').restart();
    return this.elapse(100);
  }

  restore(): Promise<void> {
    return this.restartWith('/copy');
  }

  /** Like `restore`, but the copy begins a new timeline, as a backup does. */
  restoreBackup(): Promise<void> {
    this.world.process('server').disk.createFile(`/copy/${newTimelineName}`);
    return this.restore();
  }

  /** The first folder is `/data`. */
  restartWith(dataFolder: string): Promise<void> {
    this.#dataFolder = dataFolder;
    return this.restart();
  }

  client(process: string): TaskdClient {
    return new TaskdClient({ servers, runtime: this.#runtimeOf(process) });
  }

  /** Starts a worker whose only processor has the name `work`. */
  worker(app: string, work: (text: string, context: TaskContext) => unknown): Promise<void> {
    const runtime = this.#runtimeOf('worker');
    return this.finish(new Worker({ servers, runtime, app, slots: 32, processors: { work } }).start());
  }

  /** Runs the world until the promise has settled. */
  async finish<T>(promise: Promise<T>): Promise<T> {
    let isOver = false;
    void Promise.allSettled([promise]).then(() => {
      isOver = true;
    });
    await this.until(() => isOver);
    return promise;
  }

  async until(until: () => boolean): Promise<void> {
    if (!(await this.world.run({ until, untilMs: this.world.nowMs + stepMs }))) throw new Error(`never true: ${until}`);
  }

  async elapse(ms: number): Promise<void> {
    await this.world.run({ untilMs: this.world.nowMs + ms });
  }

  #runtimeOf(name: string): Runtime {
    const process = this.world.process(name);
    if (!process.isAlive) process.start(() => {});
    return process.runtime;
  }

  #serve(name: string, roles: readonly Role[], port: number): void {
    this.world.process(name).start(async (runtime) => {
      const options = {
        nameServers: servers,
        nodeId: undefined,
        listen: { ...address, port },
        roles,
        shards: this.#shards,
      };
      await startRoles(runtime, { ...options, dataFolder: this.#dataFolder }, new MetricSet());
    });
  }
}
