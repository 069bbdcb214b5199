/** Simulated schedulers that only beat and keep the history. Two logs in the process `kafka` stand for Kafka's topics. */
import { kafkaKey, schedulerService } from '../../../src/discovery/instance.js';
import type { Registry } from '../../../src/discovery/registry.js';
import { Connections } from '../../../src/net/rpc/connections.js';
import { RpcServer } from '../../../src/net/rpc/server.js';
import { replyWith } from '../../../src/net/rpc/service.js';
import { searchHistory, wipeBrokers } from '../../../src/net/wire/methods.js';
import { historyDefaults } from '../../../src/roles/broker/history/history-store.js';
import type { Clock } from '../../../src/runtime/clock.js';
import type { Runtime } from '../../../src/runtime/runtime.js';
import { SimWorld } from '../../../src/runtime/sim/sim-world.js';
import { elapse } from '../../../src/runtime/waiting.js';
import { readFile } from '../../../src/runtime/whole-file.js';
import { BeatAssignment } from '../../../src/server/kafka/beat-assignment.js';
import type { KafkaCluster } from '../../../src/server/kafka/kafka-cluster.js';
import { KafkaWipe } from '../../../src/server/kafka/kafka-wipe.js';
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

interface Node {
  readonly index: OwnIndex;
  readonly history: SharedHistory;
  readonly connections: Connections;
  readonly beats: BeatAssignment;
}

export class IndexersRig {
  readonly world: SimWorld;
  readonly nodes: Map<string, Node> = new Map();
  topicUuid = 'topic';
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
          ...{ nodeId, address: { host: nodeId, port }, connections, folder, topicUuid: this.topicUuid },
          ...{ log: seenBy(clock, this.#topic), history: { ...historyDefaults, space } },
        };
        const index = await OwnIndex.open(runtime, options);
        const history = new SharedHistory(runtime, index, options);
        const server = new RpcServer(runtime, identity);
        history.register(server);
        const wipe = this.#wipeOf(runtime, nodeId, { index, history, connections });
        server.onCall(wipeBrokers, (request, call) => replyWith(call, wipe.answer(request)));
        await server.listen(options.address, true);
        const scheduler = { nodeId, jobsTopic: '', jobsTopicId: 1, leasesTotal: () => 0 };
        const beats = new BeatAssignment(clock, seenBy(clock, this.#beats), scheduler, [], random.u32(), index);
        beats.start(() => {});
        this.nodes.set(nodeId, { index, history, connections, beats });
      });
    }
    await this.pass(settleMs);
  }

  kill(names: string): void {
    for (const name of names) this.world.process(name).kill({ powerLoss: true });
  }

  /** Stops these schedulers at once, in the order of a server's stop. Resolves with what they have logged meanwhile. */
  async stop(names: string): Promise<string[]> {
    const logged: string[] = [];
    this.world.log.onMessage = (message, from) => names.includes(from) && logged.push(`${from}: ${message}`);
    for (const name of names) {
      const { index, beats } = this.nodes.get(name)!;
      this.world.process(name).runtime.clock.timer(0, async () => {
        await index.handOver();
        await beats.stop();
        await index.stop();
        this.world.process('kafka').runtime.clock.timer(0, () => this.kill(name));
      });
    }
    const until = (): boolean => [...names].every((name) => !this.world.process(name).isAlive);
    if (!(await this.world.run({ until, untilMs: this.world.nowMs + 15_000 }))) throw new Error('no stop');
    this.world.log.onMessage = undefined;
    return logged;
  }

  /** Gives stopped schedulers empty disks. */
  replaceDisks(names: string): void {
    for (const name of names) this.world.process(name).disk.removeFolder(folder);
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
    await this.trim();
  }

  /** Kafka deletes all records of the history. */
  trim(): Promise<void> {
    return this.#topic.trimBefore(this.#topic.nextOffset);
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

  async wipe(name: string): Promise<void> {
    const caller = this.nodes.get(name)!.connections.to({ host: name, port });
    await this.on(name, () => caller.call(wipeBrokers, { app: 'shop' }));
  }

  /** True if a file of this running scheduler contains the text. */
  hasText(name: string, text: string): Promise<boolean> {
    return this.on(name, async ({ files }) => {
      for (const index of (await files.list(folder)).filter(({ isFolder }) => isFolder)) {
        for (const file of await files.list(`${folder}/${index.name}`)) {
          const bytes = await readFile(files, `${folder}/${index.name}/${file.name}`, 1_000_000);
          if (Buffer.from(bytes ?? []).includes(text)) return true;
        }
      }
      return false;
    });
  }

  /** The name servers list the running schedulers, and no artifacts server. */
  #wipeOf(runtime: Runtime, nodeId: string, { index, history, connections }: Omit<Node, 'beats'>): KafkaWipe {
    const cluster = { id: 'kafka', client: { runtime }, retentionMs: () => 1, kafkaName: String };
    const instance = (host: string) => ({
      instanceId: host,
      addresses: [{ host, port }],
      metadata: { [kafkaKey]: cluster.id },
    });
    const running = (): string[] => [...this.#those((name) => this.world.process(name).isAlive)];
    const registry = {
      known: async (service: string) => (service === schedulerService ? running().map(instance) : []),
    };
    const discovery = Promise.resolve(registry as unknown as Registry);
    return new KafkaWipe(cluster as unknown as KafkaCluster, index, history, { nodeId, connections, discovery });
  }

  #those(isWanted: (name: string) => boolean): string {
    return [...this.nodes.keys()].filter(isWanted).sort().join('');
  }
}
