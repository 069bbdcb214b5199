/**
 * Processes start, register, watch, lose their connections and stop at random, while the name server sometimes restarts
 * empty. No watcher may lose a live instance that it has seen, and at the end all lists must agree.
 */

import { silentLogger } from '../../src/base/logger.js';
import { type Registration, Registry } from '../../src/discovery/registry.js';
import { NameServer } from '../../src/roles/nameserver/name-server.js';
import type { Runtime } from '../../src/runtime/runtime.js';
import { SeededRandom } from '../../src/runtime/seeded-random.js';
import { cases } from '../support/cases.js';
import { loneNameServer } from '../support/lone-name-server.js';
import { LoopbackNet, LoopbackServer } from '../support/loopback.js';
import { ManualClock } from '../support/manual-clock.js';
import t from '../support/tap.js';
import { TracedFiles } from '../support/traced-files.js';

interface Process {
  readonly name: string;
  readonly registry: Registry;
  readonly registration: Registration;
  readonly seen: Set<string>;
}

async function simulate(seed: number): Promise<void> {
  const random = new SeededRandom(seed);
  const clock = new ManualClock();
  const net = new LoopbackNet(clock);
  net.delayMs = 1 + random.below(30);
  const files = new TracedFiles(new Map());
  const runtime = { clock, random, files, logger: silentLogger } as unknown as Runtime;
  const alive = new Map<string, Process>();
  let names: NameServer | undefined;
  let started = 0;

  const serve = async (): Promise<void> => {
    const services = new LoopbackServer();
    const identity = { nodeId: 'ns', incarnation: clock.wallMs(), roles: [], clusterId: 'c' };
    names = await NameServer.start(runtime, services, identity, loneNameServer);
    net.serve(1, services);
  };
  const come = (): void => {
    const name = `p${++started}`;
    const registry = new Registry(runtime, net.connections(name), [{ host: '127.0.0.1', port: 1 }], {
      clientId: name,
      kind: 'client',
    });
    const registration = registry.register({ service: 'shop', instanceId: name, addresses: [{ host: 'h', port: 1 }] });
    const process: Process = { name, registry, registration, seen: new Set() };
    alive.set(name, process);
    registry.watch('shop', (instances) => {
      const present = new Set(instances.map(({ instanceId }) => instanceId));
      for (const id of process.seen) {
        if (!present.has(id) && alive.has(id)) throw new Error(`${name} lost ${id}, which is alive`);
      }
      for (const id of present) process.seen.add(id);
    });
  };

  await serve();
  for (let i = 0; i < 4; i++) come();
  for (let i = 0; i < 60; i++) {
    const all = [...alive.values()];
    const process = all[random.below(Math.max(1, all.length))];
    const action = random.below(10);
    if (action < 2 && all.length < 8) {
      come();
    } else if (action === 2 && process !== undefined) {
      // Deregisters if a name server answers.
      alive.delete(process.name);
      void process.registry.close();
    } else if (action < 6 && process !== undefined) {
      net.cut(process.name);
    } else if (action === 6 && process !== undefined) {
      process.registration.update({ metadata: { step: `${i}` } });
    } else if (action === 7) {
      void names?.stop();
      net.serve(1, undefined);
      await clock.advance(random.below(6_000));
      await serve();
    }
    await clock.advance(random.below(4_000));
  }
  // Longer than the cold time and the removal time together.
  await clock.advance(60_000);
  const expected = [...alive.keys()].sort().join();
  for (const { name, registry } of alive.values()) {
    const list = registry.instances('shop')!;
    const ids = list.map(({ instanceId }) => instanceId).join();
    if (ids !== expected) throw new Error(`${name} sees ${ids} and not ${expected}`);
    if (list.some(({ health }) => health !== 'up')) throw new Error(`${name} has a suspect instance`);
  }
  void names?.stop();
}

t.test('random operations of several processes keep the lists correct', async (t) => {
  for (let seed = 1; seed <= Number(process.env['SEEDS'] ?? cases(5)); seed++) {
    try {
      await simulate(seed);
    } catch (error) {
      t.fail(`seed ${seed}: ${(error as Error).message}`);
    }
  }
});
