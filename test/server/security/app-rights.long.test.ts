import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { MetricSet } from '../../../src/base/counters.js';
import { ErrorCode } from '../../../src/base/errors.js';
import { silentLogger } from '../../../src/base/logger.js';
import { TaskdClient } from '../../../src/client/client.js';
import { parseServers } from '../../../src/discovery/name-servers.js';
import { parseRunId } from '../../../src/model/run-id.js';
import { dial } from '../../../src/net/rpc/connection.js';
import { pollWaits } from '../../../src/net/wire/methods.js';
import { nodeRuntime } from '../../../src/runtime/node/node-runtime.js';
import { roleNames } from '../../../src/server/role-names.js';
import { startRoles } from '../../../src/server/roles.js';
import { ClusterKeeper } from '../../../src/server/security/keeper.js';
import { Protection } from '../../../src/server/security/protection.js';
import { Worker } from '../../../src/worker/worker.js';
import t from '../../support/tap.js';

/** Starts a standalone server that demands TLS and tokens, with all apps in one shard. */
async function openCluster(t: { teardown(callback: () => unknown): void }) {
  const dataFolder = mkdtempSync(join(tmpdir(), 'taskd-test-'));
  t.teardown(() => rmSync(dataFolder, { recursive: true, force: true }));
  const runtime = nodeRuntime(silentLogger);
  const keeper = await ClusterKeeper.open(dataFolder, () => Date.now());
  const protection = new Protection(runtime, keeper);
  const listen = { host: '127.0.0.1', port: 0 };
  const options = { roles: roleNames, listen, dataFolder, nameServers: [], shards: 1, nodeId: undefined, protection };
  const roles = await startRoles(runtime, options, new MetricSet());
  t.teardown(() => roles.stop());
  const connect = async (...rights: string[]) => {
    const servers = await keeper.invite(roles.address, rights.join(' '), rights);
    const client = new TaskdClient({ servers, runtime: nodeRuntime(silentLogger) });
    t.teardown(() => client.close());
    return { servers, client };
  };
  return { connect, address: roles.address };
}

t.test('a token for one app can do nothing in another app of the same shard', async (t) => {
  const { connect, address } = await openCluster(t);
  const { client: admin } = await connect('admin');
  const work = { processor: 'p' };
  await admin.jobs.put('theirs', 'job', work);
  const { id: running } = await admin.runs.submit('theirs', work);
  const { servers, client } = await connect('manage:ours', 'work:ours');
  const secret = Buffer.from('their secret');
  const { digest } = await admin.artifacts.putBytes('theirs', secret);
  await t.rejects(client.artifacts.read('ours', digest), { code: ErrorCode.NOT_FOUND }, 'a digest alone opens nothing');
  t.same(await client.artifacts.findMissing('ours', [digest]), [digest], 'nor does it tell what another app has');
  const operations: Record<string, (app: string, run: string) => Promise<unknown>> = {
    submit: (app) => client.runs.submit(app, work),
    'get a run': (_, run) => client.runs.get(run),
    'wait for a run': (app, run) => client.runs.result(run, app === 'ours' ? 50 : 10_000),
    'read the log of a run': (_, run) => client.runs.logPage(run),
    'list runs': (app) => client.runs.list(app),
    'put a job': (app) => client.jobs.put(app, 'job', work),
    'get a job': (app) => client.jobs.get(app, 'job'),
    'list jobs': (app) => client.jobs.list(app),
    'update a job': (app) => client.jobs.update(app, 'job', { timeoutMs: 5 }),
    'pause a job': (app) => client.jobs.pause(app, 'job'),
    'resume a job': (app) => client.jobs.resume(app, 'job'),
    'run a job': (app) => client.jobs.run(app, 'job'),
    'cancel a run': (_, run) => client.runs.cancel(run),
    'list dead letters': (app) => client.dead.list(app),
    'see the counts': (app) => client.apps.stats(app),
    'upload an artifact': (app) => client.artifacts.putBytes(app, secret),
    'ask for an artifact': (app) => client.artifacts.findMissing(app, [digest]),
    'read an artifact': (app) => client.artifacts.read(app, digest),
    'list artifacts': (app) => client.artifacts.list(app),
    'verify artifacts': (app) => client.artifacts.verify(app),
    'delete an artifact': (app) => client.artifacts.remove(app, digest),
    'collect artifacts': (app) => client.artifacts.collect(app),
    'delete a job': (app) => client.jobs.remove(app, 'job'),
  };
  await client.jobs.put('ours', 'job', work);
  const { id: ours } = await client.runs.submit('ours', work);
  for (const [name, operation] of Object.entries(operations)) {
    await t.rejects(operation('theirs', running), { code: ErrorCode.FORBIDDEN }, `theirs: ${name}`);
    const outcome = await operation('ours', ours).then(
      () => 'done',
      (error: { codeName: string }) => error.codeName,
    );
    t.match(outcome, /done|DEADLINE/, `ours: ${name}`);
  }
  t.equal((await admin.runs.get(running)).state, 'READY', 'the run is unchanged');
  t.same(
    (await client.apps.list()).map(({ name }) => name),
    ['ours'],
  );
  const stranger = new Worker({ servers, app: 'theirs', processors: { p: () => 'stolen' }, logger: silentLogger });
  await t.rejects(stranger.start(), { code: ErrorCode.FORBIDDEN, message: /this needs work:theirs$/ });
  t.equal((await admin.runs.get(running)).state, 'READY', 'a worker without the right does not get the run');
  await admin.runs.cancel(running);
  const self = { clientId: 'test', kind: 'client', credentials: parseServers(servers).credentials };
  const connection = await dial(nodeRuntime(silentLogger), address, self);
  t.teardown(() => connection.close());
  const { run } = parseRunId((await admin.runs.submit('theirs', { processor: 'p' })).id);
  const added = [parseRunId(running).run, run]
    .flatMap((run) => [{ ownRun: run }, { run: { run } }, { output: { run } }, { linesOf: run }])
    .map((wait, i) => ({ ...wait, id: i + 1 }));
  const { outcomes } = (await connection.call(pollWaits, { added, waitMs: 5_000 })).message;
  t.same(
    outcomes.map((each) => Object.keys(each)),
    added.map(() => ['id']),
    'a wait for a run of another app ends at once, and tells nothing',
  );
});

t.test('a refusal names the right that the call needs', async (t) => {
  const { connect } = await openCluster(t);
  const { client: admin } = await connect('admin');
  await admin.jobs.put('bank', 'job', { processor: 'p' });
  const work = { processor: 'p' };
  for (const rights of [['view'], ['produce:bank'], ['submit:other']]) {
    const { client } = await connect(...rights);
    const calls: [string, () => Promise<unknown>][] = [
      ['manage:bank', () => client.jobs.put('bank', 'job', work)],
      ['manage:bank', () => client.jobs.update('bank', 'job', { timeoutMs: 5 })],
      ['manage:bank', () => client.jobs.pause('bank', 'job')],
      ['manage:bank', () => client.jobs.remove('bank', 'job')],
      ['submit:bank', () => client.jobs.run('bank', 'job')],
      ['submit:bank', () => client.runs.submit('bank', work)],
      ['submit:new', () => client.runs.submit('new', work)],
    ];
    for (const [right, call] of calls) {
      await t.rejects(call(), { code: ErrorCode.FORBIDDEN, message: new RegExp(`this needs ${right}$`) }, right);
    }
  }
});

t.test('a worker stores log lines with the right to work for its app only', async (t) => {
  const { connect } = await openCluster(t);
  const { servers } = await connect('work:ours');
  const worker = new Worker({ servers, app: 'ours', processors: { p: (_, { log }) => log('hello') } });
  await worker.start();
  t.teardown(() => worker.stop());
  const { client } = await connect('submit:ours');
  const { id } = await client.runs.submit('ours', { processor: 'p' });
  await client.runs.result(id);
  t.match(await client.runs.logPage(id), { lines: [{ text: 'hello' }], isComplete: true });
  const { client: viewer } = await connect('view');
  t.match(await viewer.runs.logPage(id), { lines: [{ text: 'hello' }] });
});

t.test("a call to another app needs the worker's right to submit there, and a signal needs the sender's", async (t) => {
  const { connect } = await openCluster(t);
  const { client: admin, servers: all } = await connect('admin');
  const { client, servers } = await connect('work:ours', 'submit:bank');
  const large = 'x'.repeat(200_000);
  const bank = new Worker({ servers: all, app: 'bank', logger: silentLogger, processors: { echo: (given) => given } });
  const ours = new Worker({
    ...{ servers, app: 'ours', logger: silentLogger },
    processors: {
      flow: async ({ app, isLarge }, { step, waitFor, call }) => {
        const given = await step('first', () => (isLarge ? large : 'small'));
        await waitFor('go');
        return given === (await call('child', { app, processor: 'echo', arguments: given }));
      },
    },
  });
  for (const worker of [bank, ours]) await worker.on('failed', () => {}).start();
  await admin.jobs.put('theirs', 'job', { processor: 'echo' });
  const flow = async (app: string, isLarge: boolean) => {
    const { id } = await admin.runs.submit('ours', {
      processor: 'flow',
      arguments: { app, isLarge },
      retry: { attemptsMax: 1 },
    });
    await t.rejects(client.runs.signal(id, 'go'), { code: ErrorCode.FORBIDDEN, message: /submit:ours/ });
    await admin.runs.signal(id, 'go');
    return admin.runs.result(id);
  };
  try {
    for (const isLarge of [false, true]) {
      t.match(await flow('bank', isLarge), { state: 'SUCCEEDED', value: true });
      t.match(await flow('theirs', isLarge), { state: 'DEAD', error: /submit:theirs/ });
    }
    t.same(await admin.runs.list('theirs'), []);
  } finally {
    await Promise.all([bank.stop(), ours.stop()]);
  }
});
