/** Two processes with one instance id, as in a rolling update: the rule `successor` of the registry. */
import type { Registration } from '../../src/discovery/registrations.js';
import { Registry } from '../../src/discovery/registry.js';
import { Connections } from '../../src/net/rpc/connections.js';
import type { SimProcess } from '../../src/runtime/sim/sim-process.js';
import { NameServerWorld, type SimNode } from '../support/name-server-world.js';
import t from '../support/tap.js';

interface Twin {
  readonly process: SimProcess;
  readonly registration: Registration;
  readonly refusals: readonly string[];
}

class Update {
  readonly net: NameServerWorld;
  /** The processes that a caller has seen under the id, in order. */
  readonly seen: string[] = [];

  constructor(size: number) {
    this.net = new NameServerWorld(size, size);
  }

  /** Starts the name servers, a caller at the last one, and the old process at the first one. */
  async begin(): Promise<Twin> {
    await this.net.start();
    const old = await this.twin('old', this.net.nodes[0]!);
    const caller = await this.#connect('caller', this.net.nodes.at(-1)!);
    await this.act('caller', async () =>
      caller.watch('pay', ([instance]) => {
        const name = instance?.addresses[0]?.host ?? 'nobody';
        if (this.seen.at(-1) !== name) this.seen.push(name);
      }),
    );
    await this.net.elapse(1_000);
    return old;
  }

  /** Starts a process that registers the id, by default at the middle name server. */
  async twin(name: string, node = this.net.nodes[this.net.nodes.length >> 1]!): Promise<Twin> {
    const registry = await this.#connect(name, node);
    const refusals: string[] = [];
    const instance = { service: 'pay', instanceId: 'pay-1', addresses: [{ host: name, port: 1 }] };
    const registration = await this.act(name, async () => {
      const made = registry.register(instance, ({ codeName }) => refusals.push(codeName));
      await made.registered;
      return made;
    });
    return { process: this.net.world.process(name), registration, refusals };
  }

  /** Runs `work` in the process `name`. */
  act<T>(name: string, work: () => Promise<T>): Promise<T> {
    return this.net.act(this.net.world.process(name), work);
  }

  async #connect(name: string, node: SimNode): Promise<Registry> {
    let registry: Registry | undefined;
    this.net.world.process(name).start((runtime) => {
      const self = { clientId: name, kind: 'client' };
      registry = new Registry(runtime, new Connections(runtime, self), [node.address], self);
    });
    await this.net.until(() => registry !== undefined);
    return registry!;
  }
}

for (const size of [1, 3]) {
  const where = size === 1 ? 'one name server' : 'three name servers';

  t.test(`${where}: the old process neither takes the id back nor removes its successor`, async (t) => {
    for (const [overlapMs, skewMs] of [
      [0, 0],
      [4_000, 0],
      [20_000, -600_000],
    ] as const) {
      const update = new Update(size);
      const old = await update.begin();
      update.net.world.process('new').stepWall(skewMs);
      const young = await update.twin('new');
      await update.net.elapse(100 + overlapMs);
      await update.act('old', () => old.registration.update({ weight: 0 }));
      await update.act('old', () => old.registration.close());
      await update.net.elapse(20_000);
      t.strictSame([update.seen, old.refusals, young.refusals], [['old', 'new'], [], []], `${overlapMs} ms`);
    }
  });

  t.test(`${where}: the old process doesn't take the id back on a new connection`, async (t) => {
    const update = new Update(size);
    const old = await update.begin();
    old.process.pause(17_000);
    await update.twin('new');
    await update.net.elapse(25_000);
    update.net.nodes[0]!.kill();
    await update.net.start();
    await update.net.elapse(10_000);
    t.strictSame(update.seen, ['old', 'new']);
  });

  t.test(`${where}: the old process returns with its latest update if its successor stops or dies`, async (t) => {
    const update = new Update(size);
    const old = await update.begin();
    const addresses = [{ host: 'old-again', port: 1 }];
    for (const name of ['a', 'b', 'c', 'd', 'e']) {
      const young = await update.twin(name);
      await update.net.elapse(4_000);
      await update.act('old', () => old.registration.update({ addresses }));
      t.equal(update.seen.at(-1), name);
      if (name === 'e') young.process.kill();
      else await update.act(name, () => young.registration.close());
      await update.net.elapse(name === 'e' ? 7_000 : 4_000);
      t.equal(update.seen.at(-1), 'old-again');
    }
    t.strictSame([update.seen.at(-2), old.refusals], ['e', []]);
  });

  t.test(`${where}: a successor that was paused gets the id back from the old process`, async (t) => {
    const update = new Update(size);
    const old = await update.begin();
    const young = await update.twin('new');
    young.process.pause(20_000);
    await update.net.elapse(28_000);
    await update.act('old', () => old.registration.close());
    await update.net.elapse(20_000);
    t.strictSame(
      update.seen.filter((name, at) => name !== 'nobody' || at > 2),
      ['old', 'new', 'old', 'new'],
    );
  });

  t.test(`${where}: if both processes stay, the old one gets DUPLICATE_ID`, async (t) => {
    const update = new Update(size);
    const old = await update.begin();
    const young = await update.twin('new');
    await update.net.elapse(40_000);
    t.strictSame([update.seen, old.refusals, young.refusals], [['old', 'new'], ['DUPLICATE_ID'], []]);
  });
}
