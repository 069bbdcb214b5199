/** In a thread, as inline (slot-deadlock.long.test.ts), a wait for the next run of the own key is refused. */
import { TaskdClient } from '../../src/client/client.js';
import { startTestServer } from '../../src/worker/testing.js';
import { Worker } from '../../src/worker/worker.js';
import { inOrder } from '../support/awaiting-processor.js';
import t from '../support/tap.js';

t.test('a processor in a thread waits for the next run of its ordered key', async (t) => {
  const { servers, close } = await startTestServer();
  const file = new URL('../support/awaiting-processor.js', import.meta.url);
  const worker = new Worker({ servers, app: 'a', processors: { work: { file, runIn: 'thread', slots: 1 } } });
  const client = new TaskdClient({ servers });
  t.teardown(() => Promise.all([worker.stop(), client.close()]).then(close));
  await worker.on('failed', () => {}).start();
  const { id } = await client.runs.submit('a', { ...inOrder, arguments: { servers } });
  t.match(await client.runs.result(id), { state: 'DEAD', error: /would wait for ever/ });
});
