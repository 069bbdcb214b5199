/** Simulated schedulers that only beat and keep the history. Two logs in the process `kafka` stand for Kafka's topics. */
import { Connections } from '../../../src/net/rpc/connections.js';
import { RpcServer } from '../../../src/net/rpc/server.js';
import { searchHistory } from '../../../src/net/wire/methods.js';
import { historyDefaults } from '../../../src/roles/broker/history/history-store.js';
import type { Clock } from '../../../src/runtime/clock.js';
import type { Runtime } from '../../../src/runtime/runtime.js';
import { SimWorld } from '../../../src/runtime/sim/sim-world.js';
import { elapse } from '../../../src/runtime/waiting.js';
import { BeatAssignment } from '../../../src/server/kafka/beat-assignment.js';
import { OwnIndex } from '../../../src/server/kafka/own-index.js';
import { SharedHistory } from '../../../src/server/kafka/shared-history.js';
import { BatchClass } from '../../../src/storage/batch/header.js';
import type { NewRecord } from '../../../src/storage/batch/record.js';
import type { TaskLog } from '../../../src/storage/state-machine/task-log.js';
import { MemoryTaskLog } from '../../support/memory-task-log.js';
import { identity } from '../../support/rpc-pair.js';

const port = 7500;
export const folder = '/history';

/** A clock on which other processes can defer work too. */
function reachable(clock: Clock): Clock {
  const defer = (callback: () => void): unknown => clock.timer(1, callback);
  return new Proxy(clock, {
    get: (_, name: 'defer' | 'timer') => (name === 'defer' ? defer : clock[name].bind(clock)),
  });
}

/** The log as the process with this clock sees it: a paused or killed process gets nothing. */
function seenBy(clock: Clock, log: MemoryTaskLog): TaskLog {
  return {
    append: (records, batchClass) => log.append(records, batchClass).finally(() => elapse(clock, 1)),
    read: (offset, reader) => log.read(offset, reader, reachable(clock)),
    offsetAt: (ms) => log.offsetAt(ms),
    trimBefore: (offset) => log.trimBefore(offset),
  };
}

export class IndexersRig {
  readonly world: SimWorld;
  readonly nodes: Map<string, { index: OwnIndex; history: SharedHistory; connections: Connections }> = new Map();
  isForAll = false;
  readonly #topic: MemoryTaskLog;
  readonly #beats: MemoryTaskLog;

  constructor(seed = 1) {
    this.world = new SimWorld(seed);
    const kafka = this.world.process('kafka');
    kafka.start(() => {});
    this.#topic = new MemoryTaskLog(reachable(kafka.runtime.clock));
    this.#beats = new MemoryTaskLog(reachable(kafka.runtime.clock));
  }

  /** Each letter names a scheduler. */
  async start(names: string, settleMs = 4_000): Promise<void> {
    for (const nodeId of names) {
      this.nodes.delete(nodeId);
      this.world.process(nodeId).start(async (runtime) => {
        const { clock, files, random } = runtime;
        await files.makeFolder(folder);
        await files.syncFolder('/');
        const connections = new Connections(runtime, { clientId: nodeId, kind: 'client' });
        const space = { segmentBytes: 1_000, fitsBesideReserve: () => true, appended: () => {} };
        const options = {
          ...{ nodeId, address: { host: nodeId, port }, connections, folder, topicUuid: 'topic' },
          ...{ log: seenBy(clock, this.#topic), history: { ...historyDefaults, space }, isForAll: () => this.isForAll },
        };
        const index = await OwnIndex.open(runtime, options);
        const history = new SharedHistory(runtime, index, options);
        const server = new RpcServer(runtime, identity);
        history.register(server);
        await server.listen(options.address, true);
        const scheduler = { nodeId, jobsTopic: '', jobsTopicId: 1, leasesTotal: () => 0 };
        new BeatAssignment(clock, seenBy(clock, this.#beats), scheduler, [], random.u32(), index).start(() => {});
        this.nodes.set(nodeId, { index, history, connections });
      });
    }
    await this.pass(settleMs);
  }

  kill(names: string): void {
    for (const name of names) this.world.process(name).kill({ powerLoss: true });
  }

  /** The running schedulers whose index is ready. */
  get indexers(): string {
    return this.#those((name) => this.world.process(name).isAlive && this.nodes.get(name)!.index.state === 'ready');
  }

  /** The schedulers that have an index, or a part of one, on their disk. */
  get holders(): string {
    return this.#those((name) =>
      this.world
        .process(name)
        .disk.list(folder)
        .some(({ isFolder }) => isFolder),
    );
  }

  async pass(ms: number): Promise<void> {
    await this.world.run({ untilMs: this.world.nowMs + ms });
  }

  async on<T>(name: string, work: (runtime: Runtime) => Promise<T>): Promise<T> {
    let isDone = false;
    const { runtime } = this.world.process(name);
    const result = elapse(runtime.clock, 0).then(() => work(runtime));
    void result.catch(() => {}).then(() => (isDone = true));
    if (!(await this.world.run({ until: () => isDone, untilMs: this.world.nowMs + 90_000 }))) throw new Error('no end');
    return result;
  }

  async append(records: NewRecord[]): Promise<void> {
    await this.on('kafka', () => this.#topic.append(records, BatchClass.OWNER));
  }

  /** The indexers write their blocks, and then Kafka deletes all records of the history. */
  async expire(): Promise<void> {
    await this.pass(1_000);
    for (const name of this.indexers)
      await this.on(name, () => this.nodes.get(name)!.index.history!.store!.fileNames());
    await this.#topic.trimBefore(this.#topic.nextOffset);
  }

  /** The number of runs that a client finds through this scheduler. */
  count(name: string): Promise<number> {
    return this.on(name, async () => {
      const caller = this.nodes.get(name)!.connections.to({ host: name, port });
      let [count, before]: [number, number | null] = [0, null];
      do {
        const request: { before: number | null } = { before };
        const { message } = await caller.call(searchHistory, request);
        count += message.runs.length;
        before = message.next ?? null;
      } while (before !== null);
      return count;
    });
  }

  #those(isWanted: (name: string) => boolean): string {
    return [...this.nodes.keys()].filter(isWanted).sort().join('');
  }
}
