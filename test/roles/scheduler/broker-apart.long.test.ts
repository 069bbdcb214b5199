import { MetricSet } from '../../../src/base/counters.js';
import { ErrorCode } from '../../../src/base/errors.js';
import { TaskdClient } from '../../../src/client/client.js';
import { SimWorld } from '../../../src/runtime/sim/sim-world.js';
import { elapse } from '../../../src/runtime/waiting.js';
import type { Role } from '../../../src/server/role-names.js';
import { startRoles } from '../../../src/server/roles.js';
import { type ProcessorContext, Worker } from '../../../src/worker/worker.js';
import { MIB, ModelMemory } from '../../support/model-memory.js';
import t from '../../support/tap.js';
import { criticalMib, fullMib } from './memory-world.js';
import { address, range } from './policy-world.js';

/** A broker, and two schedulers. `memory` is that of the second. */
function apart() {
  const world = new SimWorld(1);
  const servers = [address];
  const serve = (roles: Role[], port: number): ModelMemory => {
    const memoryGauge = new ModelMemory();
    const options = { dataFolder: '/data', nodeId: undefined, listen: { ...address, port }, shards: 1, roles };
    world.process(`server-${port}`).start(async (runtime) => {
      await startRoles(runtime, { ...options, nameServers: servers, memoryGauge }, new MetricSet());
    });
    return memoryGauge;
  };
  serve(['nameserver', 'broker'], address.port);
  serve(['scheduler'], address.port + 1);
  return { world, servers, memory: serve(['scheduler'], address.port + 2) };
}

t.test('at full memory, a broker without a scheduler takes awaited signals, resumes and removals', async (t) => {
  const { world, servers, memory } = apart();
  let state = '';
  world.process('user').start(async (runtime) => {
    const { runs, apps, calendars, budgets } = new TaskdClient({ servers, runtime });
    const flow = (_: unknown, { waitFor }: ProcessorContext) => waitFor('go');
    await new Worker({ servers, runtime, app: 'a', processors: { flow } }).start();
    const { id } = await runs.submit('a', { processor: 'flow' });
    await calendars.put('a', 'old', ['2040-01-01']);
    await budgets.put('a', 'old', { concurrency: 1 });
    memory.liveBytes = () => fullMib * MIB;
    await elapse(runtime.clock, 12_000);
    const refused = { code: ErrorCode.STORAGE_FULL };
    await t.rejects(runs.signal(id, 'unasked'), refused);
    await t.rejects(budgets.put('a', 'new', { concurrency: 1 }), refused);
    await t.rejects(runs.submit('a', { processor: 'flow' }), refused);
    await Promise.all([calendars.remove('a', 'old'), budgets.remove('a', 'old'), apps.pause('a')]);
    await runs.signal(id, 'go');
    await apps.resume('a');
    ({ state } = await runs.result(id));
  });
  await world.run({ untilMs: 120_000, until: () => state !== '' });
  t.equal(state, 'SUCCEEDED');
});

t.test('a broker without a scheduler refuses only the app that uses most', async (t) => {
  const { world, servers, memory } = apart();
  let isOver = false;
  world.process('user').start(async (runtime) => {
    const { runs } = new TaskdClient({ servers, runtime });
    const submit = async (app: string) => (await runs.submit(app, { processor: 'p' })).id;
    const [large] = await Promise.all(range(1_000).map(() => submit('large')));
    memory.liveBytes = () => criticalMib * MIB;
    await elapse(runtime.clock, 12_000);
    const refused = { code: ErrorCode.STORAGE_FULL, message: /this app/ };
    await t.rejects(submit('large'), refused);
    await t.rejects(runs.signal(large!, 'unasked'), refused);
    await runs.signal(await submit('small'), 'unasked');
    isOver = true;
  });
  await world.run({ untilMs: 120_000, until: () => isOver });
  t.ok(isOver);
});
