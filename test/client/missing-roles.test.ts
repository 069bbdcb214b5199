import { TaskdClient } from '../../src/client/client.js';
import { elapse } from '../../src/runtime/waiting.js';
import type { Role } from '../../src/server/role-names.js';
import { Worker } from '../../src/worker/worker.js';
import { FolderCluster } from '../sim/folder-cluster.js';
import t from '../support/tap.js';

async function open(...roles: Role[]) {
  const cluster = new FolderCluster(1, ['nameserver']);
  const start = (role: Role): void => cluster.start(role, [role]);
  for (const role of ['nameserver', ...roles] as const) start(role);
  await cluster.run(3_000);
  const warnings: string[] = [];
  const logger = { debug() {}, info() {}, error() {}, warn: (text: string) => warnings.push(text) };
  const options = { servers: [cluster.addressOf('nameserver')], runtime: cluster.client, logger };
  const client = new TaskdClient({ ...options, deliveryTimeoutMs: 30_000 });
  return { cluster, start, client, options, told: () => warnings.filter((text) => text.includes('--role')) };
}

const submit = (client: TaskdClient) => client.runs.submit('app', { processor: 'p' });
const rows: [string, Role, (client: TaskdClient) => Promise<unknown>, RegExp][] = [
  ['a submit', 'broker', submit, /no scheduler .*taskd --role=scheduler/],
  ['a wait for a result', 'broker', (client) => client.runs.result('0:1', 20_000), /taskd --role=scheduler/],
  ['a submit', 'scheduler', submit, /no broker .*taskd --role=broker/],
  [
    'a send',
    'scheduler',
    (client) => client.producer({ deliveryTimeoutMs: 9_000 }).send('t', { value: 'v' }),
    /--role=broker/,
  ],
  ['a list of groups', 'scheduler', (client) => client.groups.list(), /taskd --role=broker/],
];
for (const [name, role, call, message] of rows) {
  t.test(`with only a ${role}, ${name} names the other role once in the log, and in its error`, async (t) => {
    const { cluster, client, told } = await open(role);
    // The simulator runs deferred work only at the end of an event, so make the call in one.
    const calling = elapse(cluster.client.clock, 1).then(() => call(client));
    await t.rejects(cluster.finish(calling), { message });
    t.match(told(), [message]);
    t.equal(told().length, 1);
  });
}

t.test('a worker names the scheduler, and starts when one comes', async (t) => {
  const { cluster, start, options, told } = await open('broker');
  const started = new Worker({ ...options, app: 'app', processors: { p: () => {} } }).start();
  await cluster.run(8_000);
  t.match(told(), [/still waiting to start: .*taskd --role=scheduler/, /taskd --role=scheduler/]);
  start('scheduler');
  await cluster.finish(started);
});

t.test('a late start and a restart cause no warning, but a long absence does', async (t) => {
  const { cluster, start, client, told } = await open('broker');
  cluster.world.after(3_000, () => start('scheduler'));
  await cluster.finish(submit(client));
  const put = () => cluster.finish(client.jobs.put('app', 'job', { processor: 'p' }));
  cluster.host('scheduler').kill();
  cluster.world.after(10_000, () => start('scheduler'));
  await put();
  t.same(told(), []);
  cluster.host('scheduler').kill();
  await t.rejects(put());
  await t.rejects(put());
  t.equal(told().length, 1);
});

t.test('a new client names a broker that its scheduler has lost', async (t) => {
  const { cluster, client, told } = await open('broker', 'scheduler');
  cluster.host('broker').kill();
  await cluster.run(40_000);
  await t.rejects(cluster.finish(submit(client)), { message: /taskd --role=broker/ });
  t.match(told(), [/taskd --role=broker/]);
});
