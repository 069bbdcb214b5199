/** The two clusters of `npm run e2e -- budgets`, on loopback. */
import { join } from 'node:path';
import { locateApp } from '../../bench/scheduler-failover.js';
import { healthyLeader } from '../../bench/three-brokers.js';
import { freePort, startTaskd } from '../../support/programs.js';
import { until } from '../../support/until.js';
import { KafkaView } from '../kafka/kafka-view.js';
import { LocalKafka } from '../kafka/local-kafka.js';
import { Part } from '../kafka/part.js';
import { findOwner, startServers } from '../kafka/servers.js';

/** Each function that kills a process also restarts it, and resolves when it is back. */
export interface Cluster {
  readonly servers: string;
  /** The URLs of their HTTP APIs, separated by commas. */
  readonly http: string;
  /** Kills the scheduler that owns the app's home shard. */
  killOwner(app: string): Promise<void>;
  /** Kills the broker or Kafka node that leads the log of that shard. */
  killLeader(app: string): Promise<void>;
  stop(): Promise<unknown>;
}

export async function startBrokers(folder: string): Promise<Cluster> {
  const ports = [await freePort(), await freePort(), await freePort()];
  const addresses = ports.map((port) => `127.0.0.1:${port}`);
  const servers = addresses.join();
  const adminPorts = [await freePort(), await freePort(), await freePort()];
  const common = ['--role=nameserver,broker,scheduler', '--brokers', servers];
  const start = (i: number) =>
    startTaskd([
      ...common,
      `--admin-port=${adminPorts[i]}`,
      '--listen',
      addresses[i]!,
      '--data',
      join(folder, `data${i}`),
    ]);
  const started = await Promise.all(ports.map((_, i) => start(i)));
  const restart = async (i: number): Promise<void> => {
    await started[i]!.program.stop('SIGKILL');
    started[i] = await start(i);
    await healthyLeader(ports);
  };
  await healthyLeader(ports);
  return {
    servers,
    http: adminPorts.map((port) => `http://127.0.0.1:${port}`).join(),
    async killOwner(app) {
      let owner = -1;
      const find = async () => (owner = ports.indexOf((await locateApp(addresses[0]!, app)).owner?.port ?? 0));
      await until(`${app} has an owner`, async () => (await find()) >= 0);
      await restart(owner);
    },
    killLeader: async () => restart(await healthyLeader(ports)),
    stop: () => Promise.all(started.map(({ program }) => program.stop('SIGKILL'))),
  };
}

export async function startOnKafka(folder: string): Promise<Cluster> {
  const kafka = await LocalKafka.start({ nodes: 3, isBrief: true });
  const view = new KafkaView(kafka);
  await view.inSync();
  const part = new Part('budgets', kafka, view, folder);
  const schedulers = await startServers(part, 2);
  return {
    servers: schedulers.map(({ listen }) => listen).join(),
    http: schedulers.map(({ http }) => http).join(),
    async killOwner(app) {
      const { owner } = await findOwner(schedulers, app);
      await owner.program.stop('SIGKILL');
      owner.start();
      await owner.ready();
    },
    async killLeader(app) {
      const leader = await view.leader(`${part.name}.jobs`, (await findOwner(schedulers, app)).shard);
      await leader.stop('SIGKILL');
      await leader.start();
      await view.inSync();
    },
    stop: () => part.stop().then(() => kafka.stop()),
  };
}
