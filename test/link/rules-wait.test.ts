import { ErrorCode, notReady, TaskdError } from '../../src/base/errors.js';
import { TaskdClient } from '../../src/client/client.js';
import { OutboxRelay } from '../../src/client/outbox/outbox-relay.js';
import type { OutboxTable } from '../../src/client/outbox/outbox-table.js';
import { Schedulers } from '../../src/link/schedulers.js';
import { floorRelease, ownRelease, type Release } from '../../src/model/releases.js';
import { replayRulesFirst, replayRulesFloor, replayRulesNewest } from '../../src/model/replay-rules.js';
import type { Caller } from '../../src/net/rpc/caller.js';
import { taskd } from '../../src/net/wire/generated/messages.js';
import { roleNames } from '../../src/server/role-names.js';
import { Worker } from '../../src/worker/worker.js';
import { FolderCluster } from '../sim/folder-cluster.js';
import { openHttpServer } from '../support/http-server.js';
import { ManualClock } from '../support/manual-clock.js';
import t from '../support/tap.js';

const incomplete = /upgrade to 0\.7\.0 is not complete.*upgrade all servers.*remove --compatible-with/;

function openCluster(release: Release) {
  const cluster = new FolderCluster(1, ['server']);
  const start = (release: Release): void => cluster.start('server', roleNames, { release });
  start(release);
  const warnings: string[] = [];
  const warn = (text: string) => text.includes('upgrade') && warnings.push(text);
  const logger = { debug() {}, info() {}, error() {}, warn };
  const options = { servers: [cluster.addressOf('server')], runtime: cluster.client, logger };
  const client = new TaskdClient({ ...options, deliveryTimeoutMs: 30_000 });
  return { cluster, start, options, client, warnings, submit: () => client.runs.submit('app', { processor: 'p' }) };
}

t.test('a client waits for the upgrade, says so once, and fails at its deadline', async (t) => {
  const { cluster, start, client, warnings, submit } = openCluster(floorRelease);
  await t.rejects(cluster.finish(submit()), { code: ErrorCode.NOT_READY, message: incomplete });
  await t.rejects(cluster.finish(client.jobs.list('app')), { code: ErrorCode.NOT_READY, message: incomplete });
  t.match(warnings, [incomplete]);

  const waiting = Promise.all([submit(), submit(), submit()]);
  await cluster.run(5_000);
  start(ownRelease);
  const offsets = (await cluster.finish(waiting)).map(({ id }) => Number(id.split(':')[1]));
  t.same(offsets, [offsets[0], offsets[0]! + 1, offsets[0]! + 2], 'the calls keep their order');
});

t.test('a worker waits for the upgrade beyond any deadline, and then starts', async (t) => {
  const { cluster, start, options, warnings } = openCluster(floorRelease);
  const started = new Worker({ ...options, app: 'app', processors: { p: () => {} } }).start();
  let hasStarted = false;
  void started.then(() => (hasStarted = true));
  await cluster.run(40_000);
  t.notOk(hasStarted);
  t.match(warnings[0], incomplete);
  start(ownRelease);
  await cluster.finish(started);
});

t.test("an outbox's relay keeps its rows until the upgrade is complete", async (t) => {
  const { cluster, start, client } = openCluster(floorRelease);
  const submission = taskd.RunSubmit.encode({ processor: 'p' }).finish();
  const steps: string[] = [];
  const table: Partial<OutboxTable> = {
    apps: async () => ['app'],
    claim: async () => steps.length === 0,
    batch: async () => [{ id: '1', key: 'k', ageMs: 0, submission }],
    markSubmitted: async () => void steps.push('submitted'),
    markRefused: async () => void steps.push('refused'),
    delete: async () => void steps.push('deleted'),
  };
  new OutboxRelay(table as OutboxTable, {} as never, client.outboxLink);
  await cluster.run(25_000);
  t.same(steps, []);
  start(ownRelease);
  await cluster.run(20_000, () => steps.length === 2);
  t.same(steps, ['submitted', 'deleted']);
});

t.test('closing the client ends the wait', async (t) => {
  const { cluster, client, submit } = openCluster(floorRelease);
  const refused = t.rejects(submit(), { code: ErrorCode.CANCELLED });
  await cluster.run(3_000);
  await cluster.finish(Promise.all([client.close(), refused]));
});

t.test('a server that has just started causes no warning', async (t) => {
  const { cluster, warnings, submit } = openCluster(ownRelease);
  await cluster.finish(submit());
  t.same(warnings, []);
});

t.test('the HTTP API works in the middle of an upgrade', async (t) => {
  const server = await openHttpServer(t, { release: floorRelease });
  t.match(await server.ask('POST', '/apps/app/runs', { body: { processor: 'p' } }), { body: { id: /^\d+:\d+$/ } });
  t.equal((await server.ask('PUT', '/apps/app/limits', { body: { concurrency: 1, expectedVersion: 0 } })).status, 200);
});

/** A scheduler whose shard 0 has the newest rules. The test sets the state of shard 1, which is the app's home. */
function openScheduler() {
  const clock = new ManualClock();
  const state = { rules: replayRulesFirst, refusal: undefined as TaskdError | undefined, calls: 0 };
  const warnings: string[] = [];
  const call = async (_method: unknown, { shard, needsRules }: taskd.IResolveAppRequest): Promise<unknown> => {
    state.calls++;
    if (shard === 0) return { message: { shard, rules: replayRulesNewest } };
    if (needsRules && state.refusal !== undefined) throw state.refusal;
    return { message: { shard: 1, rules: state.rules } };
  };
  const schedulers = new Schedulers({
    clock,
    logger: { warn: (_fields, text) => warnings.push(text) },
    schedulers: async () => [{ host: 'scheduler', port: 1 }],
    callerTo: () => ({ call }) as unknown as Caller,
  });
  const finish = async <T>(work: Promise<T>): Promise<T> => (await Promise.all([work, clock.advance(11_000)]))[0];
  return { clock, state, warnings, schedulers, finish };
}

t.test('a loading shard is no incomplete upgrade, and need not be loaded to its end', async (t) => {
  const { clock, state, warnings, schedulers, finish } = openScheduler();
  Object.assign(state, { rules: replayRulesFloor, refusal: notReady('shard 1 is loading', 50) });
  await t.rejects(finish(schedulers.app('app')), { code: ErrorCode.NOT_READY, message: /is loading/ });
  const found = schedulers.app('app');
  await clock.advance(3_000);
  state.rules = replayRulesNewest;
  t.match(await finish(found), { shard: 1 });
  t.same(warnings, []);
});

t.test('a shard that was never acquired is no incomplete upgrade, and a damaged one says what is wrong', async (t) => {
  const { state, warnings, schedulers, finish } = openScheduler();
  await t.rejects(finish(schedulers.app('app')), { code: ErrorCode.NOT_READY, message: /not in service yet/ });
  state.refusal = new TaskdError(ErrorCode.STORAGE_FAILED, 'shard 1 is out of service');
  await t.rejects(finish(schedulers.app('app')), { code: ErrorCode.STORAGE_FAILED });
  t.same(warnings, []);
});

t.test('each shard of a split app has its own check', async (t) => {
  const { state, schedulers, finish } = openScheduler();
  state.rules = replayRulesFloor;
  t.match(await schedulers.locateIn('app', 0, {}), { app: { shard: 0 } });
  await t.rejects(finish(schedulers.locateIn('app', 1, {})), { message: incomplete });
});

t.test('waiting calls share one poll, which ends with the last of them', async (t) => {
  const { clock, state, schedulers, finish } = openScheduler();
  await finish(Promise.allSettled(Array.from({ length: 200 }, () => schedulers.app('app'))));
  const { calls } = state;
  t.ok(calls < 400, `${calls} calls`);
  await clock.advance(10_000);
  t.equal(state.calls, calls);
});
