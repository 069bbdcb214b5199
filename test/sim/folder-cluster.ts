import { MetricSet } from '../../src/base/counters.js';
import { ErrorCode, isTaskdError } from '../../src/base/errors.js';
import { dial } from '../../src/net/rpc/connection.js';
import { adoptFolder, createTopic, type Method } from '../../src/net/wire/methods.js';
import { ExitCode } from '../../src/programs/exit-codes.js';
import type { Address } from '../../src/runtime/net.js';
import type { Runtime } from '../../src/runtime/runtime.js';
import type { SimProcess } from '../../src/runtime/sim/sim-process.js';
import { SimWorld } from '../../src/runtime/sim/sim-world.js';
import type { Role } from '../../src/server/role-names.js';
import { type RolesOptions, startRoles } from '../../src/server/roles.js';
import { copyBetween } from './copy-between.js';

const space = { minFreeBytes: 1_000, reserveBytesMax: 0 };
const self = { clientId: 'client', kind: 'client' };

/** Simulated servers, each on its own host with the folder `/data`. A refused server exits with 8, like `taskd`. */
export class FolderCluster {
  readonly world: SimWorld;
  readonly lines: string[] = [];
  readonly #nameServers: readonly string[];
  readonly #hosts: string[] = [];

  constructor(seed: number, nameServers: readonly string[], print?: (line: string) => void) {
    this.world = new SimWorld(seed, {
      print: (line) => {
        this.lines.push(line);
        print?.(line);
      },
    });
    this.#nameServers = nameServers;
    this.host('client').start(() => {});
  }

  get client(): Runtime {
    return this.host('client').runtime;
  }

  host(name: string): SimProcess {
    return this.world.process(name);
  }

  addressOf(name: string): Address {
    if (!this.#hosts.includes(name)) this.#hosts.push(name);
    return { host: '127.0.0.1', port: 7401 + this.#hosts.indexOf(name) };
  }

  /** Kills the host's server if it runs, and starts one. */
  start(name: string, roles: readonly Role[], more: Partial<RolesOptions> = {}): void {
    const options = {
      roles,
      listen: this.addressOf(name),
      nameServers: this.#nameServers.map((each) => this.addressOf(each)),
      nodeId: name,
      shards: 1,
      space,
      dataFolder: '/data',
      discoveryCacheFile: '/data/discovery-cache',
      ...more,
    };
    this.host(name).kill();
    this.host(name).start(async (runtime) => {
      await startRoles(runtime, options, new MetricSet()).catch((error: unknown) => {
        if (!isTaskdError(error, ErrorCode.CONFLICT)) throw error;
        runtime.logger.error({ reason: error.message }, 'the start was refused');
        runtime.process.exit(ExitCode.DATA);
      });
    });
  }

  async run(ms: number, until: () => boolean = () => false): Promise<boolean> {
    return this.world.run({ untilMs: this.world.nowMs + ms, until });
  }

  async finish<T>(promise: Promise<T>): Promise<T> {
    let isOver = false;
    void Promise.allSettled([promise]).then(() => (isOver = true));
    if (!(await this.run(120_000, () => isOver))) throw new Error('a call never ended');
    return promise;
  }

  async call<Q, A, QIn, AIn>(name: string, method: Method<Q, A, QIn, AIn>, request: QIn): Promise<A> {
    const connection = await dial(this.client, this.addressOf(name), self, 60_000);
    return (await connection.call(method, request).finally(() => connection.close())).message;
  }

  /** Writes straight to a host, like a client that knows its address. Resolves with true if that was acknowledged. */
  write(name: string): Promise<boolean> {
    return this.call(name, createTopic, { name: 'topic', partitions: 1, ifAbsent: true }).then(
      () => true,
      () => false,
    );
  }

  /** True if the host acknowledges a write within `ms`. */
  async serves(name: string, ms = 20_000): Promise<boolean> {
    for (const endMs = this.world.nowMs + ms; this.world.nowMs < endMs; await this.run(200)) {
      if (await this.finish(this.write(name))) return true;
      if (!this.host(name).isAlive) break;
    }
    return false;
  }

  /** Runs the command of the latest refusal. */
  async adopt(id?: string): Promise<void> {
    const folderId = id ?? /adopt (\w+)/.exec(this.lines.findLast((line) => line.includes('cluster adopt'))!)![1]!;
    await this.finish(this.call(this.#nameServers[0]!, adoptFolder, { folderId }));
  }

  /** Replaces the folder `target` of the host `to`. */
  copy(from: string, source: string, to: string, target: string): void {
    const { disk } = this.host(to);
    if (disk.exists(target)) disk.removeFolder(target);
    copyBetween(this.host(from).disk, source, disk, target);
    disk.syncFolder('/');
  }

  /** Kills the host's server, and leaves an empty mount point. */
  unmount(name: string): void {
    const host = this.host(name);
    host.kill();
    this.copy(name, '/data', name, '/disk');
    host.disk.removeFolder('/data');
    host.disk.makeFolder('/data');
  }

  mount(name: string): void {
    this.host(name).kill();
    this.copy(name, '/disk', name, '/data');
  }

  separate(these: readonly string[], those: readonly string[]): void {
    for (const a of these) {
      for (const b of those) {
        this.world.network.block(a, b, 3_600_000);
        this.world.network.block(b, a, 3_600_000);
      }
    }
  }
}
