import { replayRulesNewest } from '../../../src/model/replay-rules.js';
import { ShardDriver } from '../../../src/roles/scheduler/shard/shard-driver.js';
import { ClusterLink } from '../../../src/worker/cluster-link.js';
import t from '../../support/tap.js';
import { address, onStage } from './policy-world.js';

t.test('a scheduler that still reads a shard is not taken for one of an older release', (t) =>
  onStage(async ({ client, newClient, runtime, outage, elapse }) => {
    await client.runs.submit('a', { processor: 'p', idempotencyKey: 'first' });
    const { start } = ShardDriver.prototype;
    const late: ShardDriver[] = [];
    t.teardown(() => void (ShardDriver.prototype.start = start));
    ShardDriver.prototype.start = function () {
      late.push(this);
    };
    await outage(100);
    await t.resolves(newClient().runs.submit('a', { processor: 'p' }), 'a plain submit does not wait for the shard');
    // With older rules, the proxy of an HTTP worker would give up the runs that the worker brings along.
    const located = new ClusterLink(runtime, { credentials: undefined, servers: [address] }, 'a', 'w').locate();
    await elapse(2_000);
    for (const driver of late) start.call(driver);
    t.equal((await located).rules, replayRulesNewest);

    await outage(100);
    const keyed = newClient({ deliveryTimeoutMs: 20_000 }).runs.submit('a', { processor: 'p', key: 'k' });
    await t.rejects(keyed, /its log is being read/);
  }),
);
