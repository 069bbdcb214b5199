import { silentLogger } from '../../../src/base/logger.js';
import { TaskdClient } from '../../../src/client/client.js';
import type { ClientNetwork } from '../../../src/client/client-network.js';
import { replayRulesNewest } from '../../../src/model/replay-rules.js';
import type { Run } from '../../../src/model/run.js';
import { dial } from '../../../src/net/rpc/connection.js';
import { Connections } from '../../../src/net/rpc/connections.js';
import { RpcServer } from '../../../src/net/rpc/server.js';
import type { taskd } from '../../../src/net/wire/generated/messages.js';
import { resolveApp } from '../../../src/net/wire/methods.js';
import type { AlarmOptions } from '../../../src/roles/scheduler/alarms/alarms.js';
import type { AssignedScheduler, SchedulerGroup } from '../../../src/roles/scheduler/assignment/scheduler-group.js';
import { Scheduler } from '../../../src/roles/scheduler/scheduler.js';
import type { SchedulerDeps } from '../../../src/roles/scheduler/scheduler-deps.js';
import type { CleanerPace } from '../../../src/roles/scheduler/shard/cleaner.js';
import type { Address } from '../../../src/runtime/net.js';
import { nodeRuntime } from '../../../src/runtime/node/node-runtime.js';
import type { Runtime } from '../../../src/runtime/runtime.js';
import { BatchClass } from '../../../src/storage/batch/header.js';
import type { Adoption } from '../../../src/worker/adoption.js';
import type { OwnerLink } from '../../../src/worker/owner-link.js';
import type { Processor } from '../../../src/worker/processors/processor.js';
import { StandInDriver } from '../../../src/worker/stand-in-driver.js';
import { MemoryTaskLog } from '../../support/memory-task-log.js';

export const shards = 4;
/** The binding of the first app follows its reservation. */
export const firstAppId = 1;
const appsTopicId = 1;
const jobsTopicId = 2;
const runLogsTopicId = 3;
const alarmsTopicId = 4;
const historyTopicId = 5;

/** The logs of a cluster. They still exist after a scheduler was stopped. */
export class MemoryLogs implements SchedulerDeps {
  produce(): void {
    throw new Error('no batches here');
  }

  /** The ids of the running schedulers. The last one should own all shards. */
  readonly schedulers: string[] = [];
  readonly apps: MemoryTaskLog;
  readonly jobs: MemoryTaskLog[];
  readonly runLogs: MemoryTaskLog;
  readonly alarms: MemoryTaskLog;
  readonly history: MemoryTaskLog;
  /** What the broker answers to new owners. */
  ends: taskd.HistoryEnd[] = [];
  /** Runs that only the history has. */
  readonly past: Map<string, Run> = new Map();

  constructor(runtime: Runtime) {
    this.apps = new MemoryTaskLog(runtime.clock);
    this.runLogs = new MemoryTaskLog(runtime.clock);
    this.alarms = new MemoryTaskLog(runtime.clock);
    this.history = new MemoryTaskLog(runtime.clock);
    this.jobs = Array.from({ length: shards }, () => new MemoryTaskLog(runtime.clock));
  }

  ensureTopic(name: string): Promise<{ topicId: number; partitions: number }> {
    if (name === 'taskd.run-logs') return Promise.resolve({ topicId: runLogsTopicId, partitions: 1 });
    if (name === 'taskd.alarms') return Promise.resolve({ topicId: alarmsTopicId, partitions: 1 });
    if (name === 'taskd.history') return Promise.resolve({ topicId: historyTopicId, partitions: 1 });
    return Promise.resolve(
      name === 'taskd.apps' ? { topicId: appsTopicId, partitions: 1 } : { topicId: jobsTopicId, partitions: shards },
    );
  }

  checkMarks(): Promise<taskd.ICheckMarksResponse> {
    return Promise.resolve({ startId: 1 });
  }

  historyEnds(): Promise<readonly taskd.HistoryEnd[]> {
    return Promise.resolve(this.ends);
  }

  pastRun(id: string): Promise<Run | undefined> {
    return Promise.resolve(this.past.get(id));
  }

  group({ nodeId }: AssignedScheduler): SchedulerGroup {
    const member = {
      start: () => this.schedulers.push(nodeId),
      isMine: () => this.schedulers.at(-1) === nodeId,
      stop: async () => {
        const at = this.schedulers.lastIndexOf(nodeId);
        if (at >= 0) this.schedulers.splice(at, 1);
      },
    };
    return { member: () => member };
  }

  taskLog(topicId: number, partition: number): MemoryTaskLog {
    if (topicId === runLogsTopicId) return this.runLogs;
    if (topicId === alarmsTopicId) return this.alarms;
    if (topicId === historyTopicId) return this.history;
    return topicId === appsTopicId ? this.apps : this.jobs[partition]!;
  }
}

/** A scheduler with real connections and with logs in memory. The clients and workers of this rig know its address. */
export class Rig {
  readonly warnings: { fields: object; message: string }[] = [];
  readonly runtime: Runtime = nodeRuntime({
    ...silentLogger,
    warn: (fields, message) => this.warnings.push({ fields, message }),
  });
  readonly logs: MemoryLogs = new MemoryLogs(this.runtime);
  readonly #connections: Connections = new Connections(this.runtime, { clientId: 'test', kind: 'client' });
  readonly #ofClients: Connections[] = [];
  #server: RpcServer | undefined;
  readonly #servers: RpcServer[] = [];
  readonly #schedulers: Scheduler[] = [];
  scheduler: Scheduler | undefined;
  address: Address | undefined;
  alarms: AlarmOptions | undefined;
  cleanerPace: CleanerPace | undefined;
  endedRunsMax: number | undefined;

  async startScheduler(nodeId = 'node-1'): Promise<void> {
    const identity = { nodeId, incarnation: 1, roles: ['scheduler'], clusterId: 'test' };
    const server = new RpcServer(this.runtime, identity);
    this.#server = server;
    this.#servers.push(server);
    const address = (): Address => this.address!;
    this.address = await server.listen({ host: '127.0.0.1', port: 0 });
    this.scheduler = await Scheduler.start(this.runtime, server, identity, address, this.logs, {
      shards,
      replayRules: async () => replayRulesNewest,
      fitness: { hostState: () => 'fit', answers: async () => true, own: undefined },
      alarms: this.alarms,
      cleanerPace: this.cleanerPace,
      endedRunsMax: this.endedRunsMax,
    });
    this.#schedulers.push(this.scheduler);
  }

  /**
   * Closes the scheduler's connections without releasing its shards, as if its network had failed. The scheduler
   * continues to make decisions.
   */
  cutScheduler(): void {
    this.#server?.close();
  }

  async stopScheduler(): Promise<void> {
    await this.scheduler?.stop();
    this.#server?.close();
  }

  client(): TaskdClient {
    return new TaskdClient({ servers: ['127.0.0.1:1'] }, this.network());
  }

  network(): ClientNetwork {
    const connections = new Connections(this.runtime, { clientId: 'test', kind: 'client' });
    this.#ofClients.push(connections);
    return {
      clock: this.runtime.clock,
      sender: {
        send: async (_topicId, shard, record, batchClass) => {
          const [offset] = await this.logs.jobs[shard]!.append([record], batchClass);
          return { partition: shard, offset: offset!, appendTimestampMs: this.runtime.clock.wallMs() };
        },
        sendEach: () => Promise.reject(new Error('not used')),
      },
      schedulers: () => Promise.resolve([this.address!]),
      callerTo: (address) => connections.to(address),
      topics: {
        ask: () => Promise.reject(new Error('not used')),
        forgetNamed: () => {},
      },
      artifacts: { localClock: undefined as never, anyBroker: () => Promise.reject(new Error('not used')) },
      brokerNetwork: () => {
        throw new Error('not used');
      },
      askServer: () => Promise.reject(new Error('no server is registered')),
      registered: async () => [],
      stoppedServices: async () => [],
      nodes: () => Promise.resolve([]),
      close: () => Promise.resolve(),
    };
  }

  worker(
    app: string,
    processors: Record<string, Processor>,
    workerId = 'worker-1',
    slots = 64,
    adoption?: Adoption,
  ): StandInDriver {
    const link: OwnerLink = {
      payloads: {} as OwnerLink['payloads'],
      locate: async () => {
        const { message } = await this.#connections.to(this.address!).call(resolveApp, { app, create: true });
        const owner = message.owner as taskd.Endpoint;
        const { appId, shard } = message;
        return { appId, shard, jobsTopicId: message.jobsTopicId, owner: { host: owner.host, port: owner.port } };
      },
      dial: (owner) => dial(this.runtime, owner, { clientId: workerId, kind: 'worker' }),
      append: async (place, records) => {
        const offsets = await this.logs.jobs[place.shard]!.append(records, BatchClass.WORKER);
        return offsets.at(-1)!;
      },
      watch: () => () => {},
      close: () => Promise.resolve(),
    };
    return new StandInDriver(this.runtime, link, {
      workerId,
      incarnation: this.runtime.clock.wallMs(),
      processors: new Map(Object.entries(processors)),
      slots,
      prefetch: 256,
      ...(adoption && { adoption }),
    });
  }

  async close(): Promise<void> {
    await this.stopScheduler();
    for (const scheduler of this.#schedulers) await scheduler.stop();
    for (const server of this.#servers) server.close();
    for (const connections of [this.#connections, ...this.#ofClients]) await connections.close();
  }
}
