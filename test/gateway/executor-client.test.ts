import { lookup } from 'node:dns';
import { silentLogger } from '../../src/base/logger.js';
import { ExecutorClient } from '../../src/gateway/executor-client.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import t from '../support/tap.js';
import { accessToken, MockExecutor } from './mock-executor.js';

t.test('a call is not sent if the attempt is lost while it connects', async (t) => {
  const executor = await new MockExecutor().listen();
  t.teardown(() => executor.close());
  const client = new ExecutorClient(
    nodeRuntime(silentLogger).clock,
    new URL(executor.address),
    '订单',
    accessToken,
    lookup,
  );
  let isHeld = true;
  const late = client.call('run', { jobId: 1 }, () => isHeld);
  isHeld = false;
  t.match(await late, { kind: 'unsent' });
  t.match(await client.call('run', { jobId: 2 }, () => true), { kind: 'reply', code: 200 });
  t.same(executor.calls.run, [{ jobId: 2 }]);
});
