/** Three simulated brokers with mirrors. There is no Raft: a test names the leader and gives it the logs. */

import { Connections } from '../../../../src/net/rpc/connections.js';
import { RpcServer } from '../../../../src/net/rpc/server.js';
import { FileMirror } from '../../../../src/roles/broker/mirror/file-mirror.js';
import type { Runtime } from '../../../../src/runtime/runtime.js';
import type { SimProcess } from '../../../../src/runtime/sim/sim-process.js';
import { SimWorld } from '../../../../src/runtime/sim/sim-world.js';
import type { SpaceOptions } from '../../../../src/storage/log/disk-space.js';
import { identity } from '../../../support/rpc-pair.js';

export const data = '/var/taskd';
export const ids: readonly number[] = [0, 1, 2];
export const mirrorPort = 7500;

export class MirrorRig {
  readonly world: SimWorld;
  readonly mirrors: FileMirror[] = [];
  /** By broker: the leader as this broker knows it. */
  readonly leaders: ({ id: number; term: number } | undefined)[] = [];
  /** The brokers that don't vote. */
  readonly learners: Set<number> = new Set();
  /** For brokers that start later. */
  space: SpaceOptions = { reserveBytesMax: 0 };
  #term = 0;

  private constructor(seed: number) {
    this.world = new SimWorld(seed);
  }

  static async start(seed = 1): Promise<MirrorRig> {
    const rig = new MirrorRig(seed);
    for (const id of ids) await rig.boot(id);
    return rig;
  }

  broker(id: number): SimProcess {
    return this.world.process(`broker-${id}`);
  }

  async boot(id: number): Promise<void> {
    this.broker(id).start(() => {});
    await this.on(this.broker(id), async (runtime) => {
      await runtime.files.makeFolder(data);
      for (const folder of ['/var', '/']) await runtime.files.syncFolder(folder);
      const server = new RpcServer(runtime, identity);
      const connections = new Connections(runtime, { clientId: 'broker', kind: 'client' });
      const peers = ids
        .filter((other) => other !== id)
        .map((other) => ({
          id: other,
          caller: connections.to({ host: `broker-${other}`, port: mirrorPort }),
          isUp: () => this.broker(other).isAlive,
          isVoter: () => !this.learners.has(other),
        }));
      const leader = () => this.leaders[id];
      const options = { dataFolder: data, minFreeBytes: () => this.space.minFreeBytes ?? 0 };
      this.mirrors[id] = new FileMirror(
        runtime,
        server,
        options,
        peers,
        leader,
        id,
        (peer) => peer.clientId === 'broker',
      );
      await server.listen({ host: `broker-${id}`, port: mirrorPort }, true);
    });
  }

  /** Begins a new term, of which the brokers in `told` learn. */
  elect(id: number, told: readonly number[] = ids): void {
    this.#term++;
    for (const each of told) this.leaders[each] = { id, term: this.#term };
  }

  /** Runs `work` in a process, and the world until `work` has ended. */
  async on<T>(process: SimProcess, work: (runtime: Runtime) => Promise<T>): Promise<T> {
    let isDone = false;
    const { runtime } = process;
    const result = new Promise<void>((resolve) => runtime.clock.timer(0, resolve)).then(() => work(runtime));
    void result.catch(() => {}).then(() => (isDone = true));
    await this.until(() => isDone);
    return result;
  }

  async until(until: () => boolean): Promise<void> {
    if (!(await this.world.run({ until, untilMs: this.world.nowMs + 300_000 }))) throw new Error(`never: ${until}`);
  }

  async pass(ms: number): Promise<void> {
    await this.world.run({ untilMs: this.world.nowMs + ms });
  }

  /** Returns the paths of all files below a folder. */
  files(id: number, folder: string): string[] {
    const { disk } = this.broker(id);
    if (!disk.exists(folder)) return [];
    return disk
      .list(folder)
      .flatMap(({ name, isFolder }) => (isFolder ? this.files(id, `${folder}/${name}`) : [`${folder}/${name}`]));
  }
}
