/** A seeded fuzzer of the readers of values and types. `support/value-fuzz/` has its inputs, and counts the work. */
import { once } from 'node:events';
import { Worker } from 'node:worker_threads';
import t from '../../support/tap.js';

t.test('no input crashes a reader, or costs work out of proportion', async (t) => {
  const resourceLimits = { stackSizeMb: 1, maxOldGenerationSizeMb: 1_024 };
  const thread = new Worker(new URL('../../support/value-fuzz/thread.js', import.meta.url), { resourceLimits });
  const [problems] = await once(thread, 'message');
  await thread.terminate();
  t.same(problems, []);
});
