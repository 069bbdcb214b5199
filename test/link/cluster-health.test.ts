import { ErrorCode, TaskdError } from '../../src/base/errors.js';
import type { Ask } from '../../src/link/health/broker-health.js';
import { checkHealth } from '../../src/link/health/cluster-health.js';
import { taskd } from '../../src/net/wire/generated/messages.js';
import { clusterHealth, serverHealth } from '../../src/net/wire/methods.js';
import t from '../support/tap.js';

type Report = taskd.ServerHealthResponse.$Properties;

/** `registered` has the ports of each service. A port without a report doesn't answer. */
async function problemsOf(registered: Record<string, number[]>, reports: Record<number, Report>, metadata = {}) {
  const ask = async ({ port }: { port: number }, method: unknown): Promise<unknown> => {
    const report = reports[port];
    if (report === undefined) throw new TaskdError(ErrorCode.NOT_SENT, 'down');
    if (method === clusterHealth) return new taskd.ClusterHealthResponse({ id: 1, brokers: [{ isUp: true }] });
    if (method !== serverHealth) return { topics: [{}] };
    return taskd.ServerHealthResponse.decode(
      taskd.ServerHealthResponse.encode({ nodeId: `s${port}`, ...report }).finish(),
    );
  };
  const { problems } = await checkHealth(ask as Ask, async (service) =>
    (registered[service.replace('taskd.', '')] ?? []).map((port) => ({
      addresses: [{ host: 'h', port }],
      metadata,
      zone: '',
    })),
  );
  return problems.map(({ text }) => text);
}

const owning = (...owned: number[]) => ({ shards: { count: 3, owned } });

t.test('stale entries in the registry prove neither health nor illness', async (t) => {
  const registered = { broker: [1, 2], scheduler: [3, 4] };
  t.same(await problemsOf(registered, { 2: {}, 4: owning(0, 1, 2) }), []);
  t.match(await problemsOf(registered, { 2: {} }), [/^no scheduler answers/]);
  t.match(await problemsOf(registered, { 2: {}, 4: owning(1) }), [/^2 of 3 shards .* \(0, 2\).* scheduler at h:3$/]);
  t.match(await problemsOf(registered, { 2: {}, 4: { isStarting: true, shards: {} } }), [/^server s4: it is starting/]);
});

t.test("a shared problem is listed once, and a server's own problem with its name", async (t) => {
  const problems = [
    { key: 'shard:2', text: 'shard 2 is damaged', isShared: true },
    { key: 'certificate', text: 'it ends' },
  ];
  const scheduler = (shard: number) => ({ problems, shards: { count: 3, owned: [shard], failed: [2] } });
  t.same(await problemsOf({ broker: [1], scheduler: [2, 3] }, { 1: {}, 2: scheduler(0), 3: scheduler(1) }), [
    'shard 2 is damaged',
    'server s2: it ends',
    'server s3: it ends',
  ]);
});

t.test('on Kafka, the schedulers and the artifact server must answer', async (t) => {
  const onKafka = (reports: Record<number, Report>) =>
    problemsOf({ broker: [1], scheduler: [1], artifacts: [2] }, reports, { kafka: 'k' });
  t.same(await onKafka({ 1: owning(0, 1, 2), 2: {} }), []);
  t.match(await onKafka({ 1: owning(0, 1, 2) }), [/^the artifact server at h:2 is down/]);
  t.match(await onKafka({ 2: {} }), [/^no scheduler answers/]);
});
