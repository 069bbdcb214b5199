import { parseRunId } from '../../../src/model/run-id.js';
import { ShardDriver } from '../../../src/roles/scheduler/shard/shard-driver.js';
import { ClusterLink } from '../../../src/worker/cluster-link.js';
import t from '../../support/tap.js';
import { address, onStage } from './policy-world.js';

t.test('a lookup waits for a shard that is still being read, and says so at its deadline', (t) =>
  onStage(async ({ client, newClient, runtime, outage, elapse }) => {
    await client.runs.submit('a', { processor: 'p', idempotencyKey: 'first' });
    const { start } = ShardDriver.prototype;
    const late: ShardDriver[] = [];
    t.teardown(() => void (ShardDriver.prototype.start = start));
    ShardDriver.prototype.start = function () {
      late.push(this);
    };
    await outage(100);
    const located = new ClusterLink(runtime, { credentials: undefined, servers: [address] }, 'a', 'w').locate();
    await elapse(2_000);
    for (const driver of late) start.call(driver);
    t.match(await located, { owner: address });

    await outage(100);
    const keyed = newClient({ deliveryTimeoutMs: 20_000 }).runs.submit('a', { processor: 'p', key: 'k' });
    await t.rejects(keyed, /shard \d is loading, so its log is being read: try again later/);
  }),
);

t.test('a run gets no erased input from a shard that is still loading', (t) =>
  onStage(async ({ client, worker, outage, elapse }) => {
    await client.jobs.put('a', 'count', { processor: 'count', sharedWith: ['b'] });
    await client.jobs.put('b', 'report', { processor: 'report', after: [{ app: 'a', job: 'count' }] });
    await worker({ count: () => 7 });
    const { id } = await client.jobs.run('a', 'count');
    await elapse(2_000);
    const [report] = await client.runs.list('b');
    await client.runs.erase(id);

    const { start } = ShardDriver.prototype;
    let late: ShardDriver | undefined;
    t.teardown(() => void (ShardDriver.prototype.start = start));
    ShardDriver.prototype.start = function () {
      if (this.shard === parseRunId(id).shard) late = this;
      else start.call(this);
    };
    await outage(100);
    await worker({ report: (_, { after }) => Object.values(after!)[0]!.value }, { app: 'b' });
    await elapse(5_000);
    t.equal((await client.runs.get(report!.id)).endedMs, 0, 'its app answers, and it waits');
    start.call(late!);
    t.match(await client.runs.result(report!.id), { state: 'DEAD', error: /was erased/ });
  }),
);
