/** taskd on a real Kafka with one node. `npm run e2e -- kafka` tests failures with three nodes. */

import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { createTopicsV7, deleteTopicsV6 } from '@platformatic/kafka/apis';
import { fetchJars, kafkaProblem, LocalKafka } from '../../scripts/e2e/kafka/local-kafka.js';
import { LocalStore } from '../../scripts/e2e/kafka/local-store.js';
import { freePort, runProgram, startTaskd, type Taskd } from '../../scripts/support/programs.js';
import { ErrorCode } from '../../src/base/errors.js';
import { TaskdClient } from '../../src/client/client.js';
import { parseServers } from '../../src/discovery/name-servers.js';
import { dial } from '../../src/net/rpc/connection.js';
import { describeTopics, initProducer, produce } from '../../src/net/wire/methods.js';
import { parseKafkaUrl } from '../../src/programs/hosting/kafka-url.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import { kafkaCluster } from '../../src/server/kafka/open-kafka.js';
import { settingsFor } from '../../src/server/kafka/topic-rules.js';
import { BatchClass } from '../../src/storage/batch/header.js';
import { Worker } from '../../src/worker/worker.js';
import { TestAuthority } from '../support/certificates.js';
import { checkFilters } from '../support/filter-property.js';
import { poll } from '../support/poll.js';
import { batchOf } from '../support/produce-payload.js';
import { MemoryLogger } from '../support/rpc-pair.js';
import t, { type Test } from '../support/tap.js';
import { testBucket } from './kafka-bucket.js';
import { testIndexers } from './kafka-indexers.js';
import { compileCapPolicy, testLimits } from './kafka-limits.js';
import { expiringListener, testLogins } from './kafka-logins.js';
import { connected, testLogs, testLostRecords } from './kafka-logs.js';
import { testMoves } from './kafka-move.js';
import { testTwoServers } from './two-servers.js';

const folder = mkdtempSync(join(tmpdir(), 'taskd-on-kafka-'));
t.teardown(() => rmSync(folder, { recursive: true, force: true }));
const logger = new MemoryLogger();
const runtime = nodeRuntime(logger);

function file(name: string, text: string): string {
  writeFileSync(join(folder, name), text);
  return join(folder, name);
}

/** Starts a Kafka that has a second port with TLS and SASL. Returns the start of a URL for that port. */
async function startKafka(): Promise<{
  kafka: LocalKafka;
  secure: (prefix: string, mechanism: string, password: string) => string;
}> {
  const authority = await TestAuthority.create();
  const { chain, key } = await authority.issue({ hosts: ['localhost'] });
  const modules = 'org.apache.kafka.common.security';
  compileCapPolicy(folder);
  const kafka = await LocalKafka.start({
    ...{ nodes: 1, isBrief: true, classes: folder, listeners: { SECURE: 'SASL_SSL', EXPIRING: 'SASL_PLAINTEXT' } },
    formatWith: [256, 512].flatMap((bits) => ['--add-scram', `SCRAM-SHA-${bits}=[name=taskd,password=right]`]),
    properties: {
      ...expiringListener,
      'create.topic.policy.class.name': 'Cap',
      'log.index.size.max.bytes': '65536',
      'ssl.keystore.type': 'PEM',
      'ssl.keystore.location': file('kafka.pem', key + chain),
      'sasl.enabled.mechanisms': 'PLAIN,SCRAM-SHA-512',
      'listener.name.secure.plain.sasl.jaas.config': `${modules}.plain.PlainLoginModule required user_taskd="right";`,
      'listener.name.secure.scram-sha-512.sasl.jaas.config': `${modules}.scram.ScramLoginModule required;`,
    },
  });
  const ca = file('ca.pem', authority.root);
  const secure = (prefix: string, mechanism: string, password: string): string =>
    `kafka://localhost:${kafka.ports['SECURE']}/${prefix}?replicas=1&sasl=${mechanism}&user=taskd&password-file=${file(password, password)}&ca=${ca}`;
  return { kafka, secure };
}

async function testRefusals(t: Test, { kafka, secure }: Awaited<ReturnType<typeof startKafka>>): Promise<void> {
  const refusal = async (url: string, waitMs = 0): Promise<string> => {
    const cluster = await kafkaCluster(runtime, parseKafkaUrl(url), waitMs, process.env);
    const open = cluster
      .connect(true)
      .then(() => cluster.assertOpen())
      .then(() => cluster.open('taskd.jobs', { partitions: 1 }));
    return open
      .then(
        () => 'accepted',
        (error: Error) => error.message,
      )
      .finally(() => cluster.close());
  };
  t.equal(await refusal(secure('login', 'plain', 'right'), 60_000), 'accepted');
  t.match(
    await refusal(secure('login', 'plain', 'wrong')),
    /refuses the user "taskd": correct user= in --log, or the password/,
  );
  t.match(await refusal(secure('login', 'scram-sha-512', 'wrong')), /refuses the user "taskd"/);
  t.match(
    await refusal(secure('login', 'scram-sha-256', 'right')),
    /does not offer SCRAM-SHA-256 on this port; it offers PLAIN, SCRAM-SHA-512/,
  );
  t.match(
    await refusal(secure('login', 'plain', 'right').replace(/ca=.*/, 'tls=true')),
    /failed certificate verification.*ca=/,
  );
  t.match(await refusal(`kafka://localhost:${kafka.ports['SECURE']}`), /needs tls=true or sasl=/);
  t.match(await refusal(`kafka://127.0.0.1:${await freePort()}`), /can't be reached \(ECONNREFUSED\)/);
  t.match(
    await refusal(kafka.url('few').replace('replicas=1', '')),
    /need 3 Kafka brokers, but Kafka lists only 1.*replicas=/,
  );
  t.match(await refusal(kafka.url('login').replace('replicas=1', '')), /replication factor 1, not 3/);

  const cluster = await connected(t, kafka.url('neighbour'));
  const { brokers } = cluster.client;
  const create = (name: string, settings: Record<string, string>): Promise<unknown> => {
    const configs = Object.entries(settings).map(([name, value]) => ({ name, value }));
    const topic = { name, numPartitions: 1, replicationFactor: 1, assignments: [], configs };
    return brokers.any(20_000, (to) => createTopicsV7.api.async(to, [topic], 10_000, false));
  };
  await create('unsafe.jobs', { 'cleanup.policy': 'compact', 'max.message.bytes': '999999' });
  const unsafe = await refusal(kafka.url('unsafe'), 60_000);
  t.match(
    unsafe,
    /unsafe.jobs has unsafe settings: cleanup.policy=compact .* max.message.bytes=\d+ refuses large batches/,
  );
  t.match(unsafe, /--alter --topic unsafe.jobs --add-config cleanup.policy=delete,max.message.bytes=1000000,/);
  const [used] = (await cluster.open('taskd.inner.jobs', { partitions: 1 })).logs;
  await used!.append([{ type: 1 }], BatchClass.OWNER);
  t.match(await refusal(kafka.url('neighbour.inner'), 60_000), /neighbour.inner.jobs has records of another cluster/);
  const deleted = await brokers.any(20_000, (to) => deleteTopicsV6.api.async(to, [{ name: 'login.jobs' }], 10_000));
  t.has(deleted.responses[0], { errorCode: 0 });
  t.match(await refusal(kafka.url('login'), 1_000), /login.jobs was deleted/);
  await create('login.jobs', settingsFor({ partitions: 1 }, 1));
  t.match(await refusal(kafka.url('login'), 60_000), /login.jobs was deleted/, 'an empty topic is no replacement');
}

async function testCluster(t: Test, url: string): Promise<void> {
  const keys = join(folder, 'keys');
  t.match(await runProgram('taskd', ['keys', keys, '--log', url]), { code: 0 });
  const addresses = [`127.0.0.1:${await freePort()}`, `127.0.0.1:${await freePort()}`];
  const adminPorts: Record<string, number> = { a: await freePort(), b: await freePort() };
  const flags = (name: string, role: string): string[] => [
    ...[`--role=nameserver,${role}`, '--log', url, '--shards', '4', '--data', join(folder, name), '--node-id', name],
    ...['--security', 'on', '--admin-port', '0', '--log-format', 'json'],
  ];
  const start = async (name: string, role: string, listen: string): Promise<Taskd> => {
    const taskd = await startTaskd([
      ...flags(name, role),
      ...['--admin-port', String(adminPorts[name])],
      '--keys',
      keys,
      '--listen',
      listen,
      '--name-servers',
      addresses.join(),
    ]);
    t.teardown(() => taskd.program.stop('SIGKILL'));
    return taskd;
  };
  const [a, b] = await Promise.all([
    start('a', 'scheduler', addresses[0]!),
    start('b', 'scheduler,artifacts', addresses[1]!),
  ]);
  const [adminA, adminB] = ['a', 'b'].map((name) =>
    readFileSync(join(folder, name, 'security', 'admin'), 'utf8').trim(),
  );
  const stranger = runProgram('taskd', [...flags('c', 'scheduler'), '--keys', keys, '--port', '0']);
  const control = (server: string, ...argv: string[]) => runProgram('taskctl', [...argv, '--server', server]);
  const issued = (await control(adminA!, 'tokens', 'add', 'shop', '--submit', 'shop', '--work', 'shop')).out;
  const servers = /taskd:\/\/[^'\s]+/.exec(issued)![0].replace(/@[^/?]+/, `@${addresses.join()}`);
  const client = new TaskdClient({ servers, logger });
  const worker = new Worker({
    ...{ servers, app: 'shop', logger },
    processors: {
      echo: async (value, { log }) => {
        log('hello');
        return value;
      },
    },
  });
  t.teardown(() => Promise.all([client.close(), worker.stop()]));
  await worker.start();
  const run = async (value: unknown) =>
    client.runs.result((await client.runs.submit('shop', { processor: 'echo', arguments: value })).id);
  const update = (value: unknown) =>
    client.runs.submit('shop', { processor: 'echo', arguments: value, debounce: { key: 'k', delayMs: 500 } });
  await update(1);
  t.match(await client.runs.result((await update(2)).id), { value: 2 }, 'the last debounced update runs');
  const large = 'x'.repeat(2_000_000);
  await t.test('a run is found and erased, and a wipe removes it from the folders of both servers', async (t) => {
    const admin = new TaskdClient({ servers: adminA!, logger });
    t.teardown(() => admin.close());
    const other = await run(large);
    const labels = { customer: 'forget-me' };
    const { id } = await client.runs.submit('shop', {
      processor: 'echo',
      arguments: 'forget-me'.repeat(9_000),
      labels,
    });
    await client.runs.result(id);
    await poll(async () => (await client.runs.historyPage({ app: 'shop' })).runs.some((each) => each.id === id));
    const found = async () => (await client.runs.searchPage({ app: 'shop', labels })).runs.map((each) => each.id);
    const traces = (): string[] =>
      ['a', 'b']
        .flatMap((name) => readdirSync(join(folder, name), { recursive: true, withFileTypes: true }))
        .flatMap((entry) => (entry.isFile() ? join(entry.parentPath, entry.name) : []))
        .filter((path) => !basename(path).startsWith('reserve') && readFileSync(path).includes('forget-me'));
    t.same(await found(), [id]);
    t.not(traces().length, 0);
    const sizes = async () => (await admin.artifacts.list('shop')).artifacts.map(({ size }) => size > large.length);
    t.same(await sizes(), [false, true]);
    await admin.runs.erase(id);
    t.same(await found(), []);
    t.same(await sizes(), [true], 'its artifact is not listed');
    await t.rejects(client.apps.wipe('shop'), { code: ErrorCode.FORBIDDEN });
    t.match((await admin.apps.wipe('shop')).left.join(), /log lines of runs in the topic shop.run-logs for 720 hours/);
    t.same(traces(), []);
    t.ok((await client.runs.get(other.id)).value === large, 'other runs are whole');
  });

  await t.test('count, search and bulk selection agree', async (t) => {
    const admin = new TaskdClient({ servers: adminA!, logger });
    t.teardown(() => admin.close());
    const start = (processors: Record<string, () => unknown>): Promise<unknown> => {
      const worker = new Worker({ servers: adminA!, app: 'counted', logger, processors });
      t.teardown(() => worker.stop());
      return worker.start();
    };
    await checkFilters(t, { client: admin, app: 'counted', worker: start, elapse: sleep, seed: 1, filters: 30 });
  });

  const events = client.apps.events('shop');
  await events.cursor();
  const first = await run(large);
  const { cursor, run: ended } = (await events.next()).value;
  t.ok(ended.value === large, 'an event has the whole result');
  t.ok(first.value === large, 'large payloads go through the role artifacts');
  // Kafka has no groups of taskd's, which must not count as unchecked.
  await poll(async () => (await client.problems.list()).problems.every(({ kind }) => kind !== 'unchecked'));
  await t.rejects(client.topics.list(), /runs on Kafka.*use a Kafka client/);
  await t.rejects(client.producer().send('orders', { value: 'x' }), /runs on Kafka/);

  await t.test('a batch that is repeated at another scheduler is stored once', async (t) => {
    const connect = async (text: string) => {
      const { servers, credentials } = parseServers(text);
      const connection = await dial(runtime, servers[0]!, { clientId: 'test', kind: 'client', credentials });
      t.teardown(() => connection.close());
      return connection;
    };
    const [atA, atB, withToken] = await Promise.all([connect(adminA!), connect(adminB!), connect(servers)]);
    const { topicId } = (await atA.call(describeTopics, { names: ['taskd.jobs'] })).message.topics[0]!;
    const { producerId } = (await atA.call(initProducer, {})).message;
    const send = async (to: typeof atA, fields: object) => {
      const payload = [batchOf([{ type: 127 }], { producerId, ...fields })];
      return (await to.call(produce, { topicId: topicId!, partition: 0 }, { payload })).message;
    };
    t.strictSame(await send(atA, {}), await send(atB, {}));
    await t.rejects(send(atB, { baseSequence: 5 }), { code: ErrorCode.OUT_OF_ORDER_SEQUENCE });
    await t.rejects(send(atB, { producerId: 70_000 }), { code: ErrorCode.UNKNOWN_PRODUCER });
    await t.rejects(send(withToken, { baseSequence: 1 }), { code: ErrorCode.FORBIDDEN });
  });

  await t.test('a person works through both servers', (t) =>
    testTwoServers(t, adminPorts['a']!, adminPorts['b']!, adminA!),
  );
  t.match(await stranger, { code: 8, err: /another cluster uses kafka:.*--name-servers/ });
  t.match(await control(adminB!, 'apps', 'owners', 'shop', '--to', 'a'), { code: 0, out: /shop +\d+ +a/ });
  t.equal((await run(1)).value, 1);
  const late = await client.runs.submit('shop', { processor: 'nobody', delayMs: 3_600_000, startWithinMs: 500 });
  await client.runs.retryNow(late.id);
  await a!.program.stop('SIGKILL');
  t.match(await client.runs.result(late.id), { state: 'TIMED_OUT', error: /^expired: / });
  t.equal((await run(2)).value, 2, 'the other scheduler has taken over');
  for (const each of [events, client.apps.events('shop', { after: cursor })]) {
    const runs = [(await each.next()).value.run, (await each.next()).value.run, (await each.next()).value.run];
    t.match(runs, [{ value: 1 }, { id: late.id }, { value: 2 }], 'events continue after the takeover');
    await each.return();
  }
  t.match((await control(adminB!, 'runs', 'logs', first.id)).out, /hello/);
  await poll(async () => (await client.runs.historyPage({ app: 'shop' })).runs.length >= 4);
  await t.rejects(client.apps.pause('shop'), { code: ErrorCode.FORBIDDEN }, 'a pause needs the right manage');
  t.match(await control(adminB!, 'apps', 'pause', 'shop'), { code: 0 });
  const held = await client.runs.submit('shop', { processor: 'echo', arguments: 3 });
  t.match(await client.runs.get(held.id), { state: 'READY', waitReason: { code: 'appPaused' } });
  t.match(await control(adminB!, 'apps', 'resume', 'shop'), { code: 0 });
  t.equal((await client.runs.result(held.id)).value, 3);
  t.match(await control(adminB!, 'tokens', 'revoke', 'shop'), { code: 0 }, 'the other server knows the token');
  rmSync(join(folder, 'a'), { recursive: true });
  await start('a', 'scheduler', addresses[0]!);
  const { credentials } = parseServers(servers);
  const again = dial(runtime, parseServers(adminA!).servers[0]!, { clientId: 'test', kind: 'client', credentials });
  await t.rejects(again, /revoked/, 'a server with an empty folder knows the revocation');
  const startWith = (name: string, log: string) =>
    runProgram('taskd', [...flags(name, 'scheduler'), '--keys', keys, '--port', '0', '--log', log]);
  const mistyped = url.replace('/shop?', '/shpo?');
  t.match(await startWith('b', mistyped), { code: 8, err: /belongs to the cluster at \S+shop, not to/ });
  t.match(
    await startWith('d', mistyped),
    { code: 8, err: /has no keys/ },
    'another cluster would accept revoked tokens',
  );
  const replace = ['keys', `${keys}-new`, '--log', url];
  t.match(await runProgram('taskd', replace), { code: 5, err: /already has keys/ });
  t.match(await runProgram('taskd', [...replace, '--replace']), { code: 0 });
  t.equal((await b!.program.exited).code, 1);
  t.match(await startWith('b', url), { code: 8, err: /are not the keys of the cluster/ });
}

const problem = kafkaProblem();
if (problem !== undefined) throw new Error(problem);
await fetchJars();
const started = await startKafka();
t.teardown(() => started.kafka.stop());
await t.test('logs', (t) => testLogs(t, started.kafka));
await t.test('wrong credentials and unsafe topics are refused with a remedy', (t) => testRefusals(t, started));
await t.test('two schedulers with shared keys, over TLS and SCRAM', (t) =>
  testCluster(t, started.secure('shop', 'scram-sha-512', 'right')),
);
await t.test('two of three schedulers index the history', (t) => testIndexers(t, started.kafka.url('indexers')));
await t.test('logins expire unnoticed, but a wrong password is an error', (t) =>
  testLogins(t, started.kafka.ports['EXPIRING']!),
);
await t.test('the message limit', (t) => testLimits(t, started.kafka));
await t.test('moves', (t) => testMoves(t, started.kafka));
await t.test('artifacts in a bucket', async (t) => {
  const store = await LocalStore.start();
  t.teardown(() => store.stop());
  await testBucket(t, started.kafka, store);
});
await t.test('Kafka loses acknowledged records', (t) => testLostRecords(t, started.kafka));
