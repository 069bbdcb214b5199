import { MetricSet } from '../../../../src/base/counters.js';
import { TaskdClient } from '../../../../src/client/client.js';
import type { Runtime } from '../../../../src/runtime/runtime.js';
import { SimWorld } from '../../../../src/runtime/sim/sim-world.js';
import type { Role } from '../../../../src/server/role-names.js';
import { type RolesOptions, startRoles } from '../../../../src/server/roles.js';
import { type ProcessorContext, Worker } from '../../../../src/worker/worker.js';
import { copyFolder } from '../../../sim/replicas/disks.js';

export const app = 'shop';
const places = ['arguments', 'large', 'result', 'step', 'big-step', 'signal', 'error', 'label', 'key', 'line', 'file'];
const rule = { apps: ['*'], jobs: ['*'], limits: { dead: 0 }, receivers: ['chat'] };
const outlet = { settings: { receivers: ['chat'], rules: [rule] }, send: async () => {} };
const large = (text: string): string => text.padEnd(70_000, '.');

const processors = {
  async order({ name }: { name: string }, { log, step, waitFor }: ProcessorContext): Promise<string> {
    log(`${name}-line`);
    await step('small', () => `${name}-step`);
    await step('big', () => large(`${name}-big-step`));
    await waitFor('paid');
    return large(`${name}-result`);
  },
  fail({ name }: { name: string }, { log }: ProcessorContext): never {
    log(`${name}-warning`);
    throw new Error(`${name}-error`);
  },
};

/** Simulated servers with all roles, a worker, and a client. Each customer's name is in all places that a run has. */
export class WipeCluster {
  readonly world: SimWorld = new SimWorld(1);
  readonly names: readonly string[];
  readonly client: TaskdClient;

  constructor(count: number, more: Partial<RolesOptions> = {}) {
    const servers = Array.from({ length: count }, (_, i) => ({ host: '127.0.0.1', port: 7401 + i }));
    this.names = servers.map((_, i) => `server-${i + 1}`);
    for (const [i, name] of this.names.entries()) {
      const roles: Role[] = ['nameserver', 'broker', 'scheduler'];
      const options = {
        roles,
        nameServers: servers,
        nodeId: name,
        listen: servers[i]!,
        dataFolder: '/data',
        shards: 2,
      };
      const brokers = count > 1 ? servers : undefined;
      this.world.process(name).start(async (runtime) => {
        await startRoles(runtime, { ...options, brokers, alarms: { outlet, checkMs: 500 }, ...more }, new MetricSet());
      });
    }
    this.client = new TaskdClient({ servers, runtime: this.#runtimeOf('client') });
    void new Worker({ servers, runtime: this.#runtimeOf('worker'), app, slots: 4, processors }).start();
  }

  /** Resolves with the ids of a succeeded and a dead run, once the history and the alarms have them. */
  async serve(name: string): Promise<[succeeded: string, dead: string]> {
    const { runs, artifacts } = this.client;
    const about = { labels: { customer: `${name}-label` }, key: `${name}-key`, idempotencyKey: `${name}-once` };
    const serve = async (): Promise<[string, string]> => {
      const { digest } = await artifacts.putBytes(app, Buffer.from(`${name}-file`));
      const given = { name, digest, text: large(`${name}-large`) };
      const order = await runs.submit(app, { processor: 'order', arguments: given, ...about });
      const failing = { processor: 'fail', arguments: { name, text: `${name}-arguments` }, retry: { attemptsMax: 1 } };
      const dead = await runs.submit(app, { ...failing, labels: about.labels });
      await runs.signal(order.id, 'paid', `${name}-signal`);
      await runs.result(order.id);
      return [order.id, dead.id];
    };
    const ids = await this.finish(serve());
    await this.elapse(2_000);
    return ids;
  }

  /** Everything that calls return about the runs of `serve`, as text. */
  async read(ids: readonly string[]): Promise<string> {
    const { runs, artifacts } = this.client;
    const read = async (id: string): Promise<unknown[]> => {
      const run = await runs.get(id);
      const given = Buffer.from(run.arguments!).toString();
      const digest = /sha256:\w+/.exec(given)?.[0];
      const file = digest && Buffer.from(await artifacts.read(app, digest)).toString();
      const steps = (await runs.steps(id)).map(({ value }) => value);
      return [given, run.value, run.error, run.labels, run.key, file, steps, (await runs.logPage(id)).lines];
    };
    return JSON.stringify(await this.finish(Promise.all(ids.map(read))));
  }

  /** The places of `serve` whose marker is not in `text`. */
  lacking(name: string, text: string): string[] {
    return places.filter((place) => !text.includes(`${name}-${place}`));
  }

  /** Each marker of the customer that is in a file, with the server and the file. */
  traces(name: string, servers: readonly string[] = this.names): string[] {
    return servers.flatMap((server) =>
      [...copyFolder(this.world.process(server).disk, '/data')].flatMap(([path, bytes]) => {
        const markers = new Set(
          Buffer.from(bytes ?? [])
            .toString('latin1')
            .match(new RegExp(`${name}[-a-z]*`, 'g')),
        );
        return Array.from(markers, (marker) => `${marker} in ${server}:${path}`);
      }),
    );
  }

  async erase(ids: readonly string[]): Promise<void> {
    for (const id of ids) await this.finish(this.client.runs.erase(id));
  }

  wipe(): Promise<{ readonly left: readonly string[] }> {
    return this.finish(this.client.apps.wipe(app));
  }

  /** Runs the world until the promise has settled. */
  async finish<T>(promise: Promise<T>): Promise<T> {
    let isOver = false;
    void Promise.allSettled([promise]).then(() => (isOver = true));
    if (await this.world.run({ until: () => isOver, untilMs: this.world.nowMs + 120_000 })) return promise;
    throw new Error(`a call never ended:\n${this.world.log.lines.slice(-20).join('\n')}`);
  }

  async elapse(ms: number): Promise<void> {
    await this.world.run({ untilMs: this.world.nowMs + ms });
  }

  #runtimeOf(name: string): Runtime {
    this.world.process(name).start(() => {});
    return this.world.process(name).runtime;
  }
}
