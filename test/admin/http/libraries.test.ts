/** A run that needs a newer library, with a real server and its HTTP and Node.js workers. */

import { silentLogger } from '../../../src/base/logger.js';
import { TaskdClient } from '../../../src/client/client.js';
import { libraryRulesOf, ownRelease } from '../../../src/model/releases.js';
import { replayRulesCentre, replayRulesLibraries, replayRulesOutcomes } from '../../../src/model/replay-rules.js';
import { dial } from '../../../src/net/rpc/connection.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import * as methods from '../../../src/net/wire/methods.js';
import { nodeRuntime } from '../../../src/runtime/node/node-runtime.js';
import { Worker } from '../../../src/worker/worker.js';
import { openHttpServer } from '../../support/http-server.js';
import { poll } from '../../support/poll.js';
import t from '../../support/tap.js';

const { ask, servers } = await openHttpServer(t);
const client = new TaskdClient({ servers, logger: silentLogger });

/** Returns the id of a ready run whose journal needs the library of 0.6.0. The worker that stored it is gone. */
async function flowOfNewLibrary(app: string): Promise<string> {
  const { id } = await client.runs.submit(app, { processor: 'p', retry: { delaysMs: [0] } });
  await client.runs.get(id);
  const address = { host: '127.0.0.1', port: Number(servers.split(':').at(-1)) };
  const connection = await dial(nodeRuntime(silentLogger), address, { clientId: 'w', kind: 'worker' });
  const { appId, shard } = (await connection.call(methods.resolveApp, { app })).message;
  const abilities = { announces: true, readsArtifacts: true, takesSteps: true };
  const request = { shard, appId, workerId: 'w', incarnation: 1, processors: ['p'], capacity: 1, ...abilities };
  const dispatched = new Promise<taskd.Dispatch.$Properties>((resolve) => {
    connection.open(methods.attach, request, 10, { push: ({ dispatches }) => dispatches.forEach(resolve), end() {} });
  });
  await connection.call(methods.claim, { shard, incarnation: 1 });
  await connection.call(methods.sessionPing, { shard, sentMonotonicMs: 1 });
  const { run, token } = await dispatched;
  const lease = { run: run!, token: token! };
  const step = { kind: taskd.StepKind.STEP_KIND_RESULT, name: 'a', libraryRules: replayRulesLibraries };
  await connection.call(methods.storeSteps, { shard, leases: [{ ...lease, sequence: 1, steps: [step] }] });
  connection.send(methods.draining, { shard });
  connection.send(methods.reports, { shard, reports: [{ ...lease, outcome: taskd.Outcome.OUTCOME_FAILED }] });
  await poll(async () => (await client.runs.get(id)).state === 'READY');
  connection.close();
  return id;
}

/** Logs in, and returns a function that takes the next run. */
async function httpWorker(app: string, headers: Record<string, string>): Promise<() => Promise<string>> {
  const body = { processors: ['p'], steps: true, slots: 2 };
  const { id } = (await ask('POST', `/apps/${app}/workers`, { body, headers })).body;
  return async () => (await ask('POST', `/workers/${id}/take`, { body: {} })).body.runs[0].id;
}

t.test("an HTTP worker has the library of its User-Agent, not its proxy's", async (t) => {
  const id = await flowOfNewLibrary('http');
  for (const headers of [{}, { 'user-agent': 'Python-urllib/3.12' }]) {
    const take = await httpWorker('http', headers);
    const taken = take();
    const plain = await client.runs.submit('http', { processor: 'p' });
    t.equal(await taken, plain.id, 'a later run passes');
    t.match(await client.runs.get(id), { state: 'READY', waitsFor: /library of taskd 0\.6\.0 or later/ });
  }
  const take = await httpWorker('http', { 'user-agent': 'taskd-python/0.6.0.dev0' });
  t.equal(await take(), id);
});

const errorFields = { message: 'no', fee: '1', python: { fieldTypes: '{"fee":"Decimal"}' } };
const typedSteps = {
  errors: { error: 'no', errorFields },
  bytes: { result: { base64: '/w==' }, resultTypes: 'bytes' },
};

for (const [app, step] of Object.entries(typedSteps)) {
  t.test(`an HTTP worker's step with typed ${app} keeps its flow from older libraries`, async (t) => {
    const headers = { 'user-agent': 'taskd-python/0.6.0.dev0' };
    const { id } = await client.runs.submit(app, { processor: 'p', retry: { delaysMs: [0] } });
    const body = { processors: ['p'], steps: true };
    const worker = `/workers/${(await ask('POST', `/apps/${app}/workers`, { body, headers })).body.id}`;
    const [{ leaseToken }] = (await ask('POST', `${worker}/take`, { body: {} })).body.runs;
    const stored = await ask('POST', `${worker}/steps`, { body: { leaseToken, name: 'a', ...step } });
    t.has(stored.body, app === 'errors' ? { errorFields } : { valueTypes: 'bytes' });
    await ask('DELETE', worker);
    await poll(async () => (await client.runs.get(id)).state === 'READY');
    const taken = (await httpWorker(app, {}))();
    const plain = await client.runs.submit(app, { processor: 'p' });
    t.equal(await taken, plain.id, 'a later run passes');
  });
}

t.test('a Node.js worker has the library of its hello', async (t) => {
  t.teardown(() => client.close());
  const id = await flowOfNewLibrary('node');
  const worker = new Worker({ servers, app: 'node', processors: { p: () => 'done' }, logger: silentLogger });
  await worker.start();
  t.match(await client.runs.result(id), { state: 'SUCCEEDED' });
  await worker.drain();
});

t.test('an unknown library counts as the oldest, and one from the future as the newest', async (t) => {
  for (const software of ['', 'taskd-node/0.1', 'taskd-node/0.4.0', 'taskd-node/0.5.9', 'curl/8.5.0', 'taskd/0.6.0'])
    t.equal(libraryRulesOf(software), replayRulesCentre, software);
  t.equal(libraryRulesOf('taskd-python/0.6.1'), replayRulesOutcomes);
  for (const software of [`taskd-go/${ownRelease.name} (linux)`, 'taskd-node/0.100.0', 'taskd-python/10.0.0'])
    t.equal(libraryRulesOf(software), ownRelease.rules, software);
});
