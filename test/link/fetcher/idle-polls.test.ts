import { Fetcher } from '../../../src/link/fetcher/fetcher.js';
import { nodeRuntime } from '../../../src/runtime/node/node-runtime.js';
import { ManualClock } from '../../support/manual-clock.js';
import { MemoryLogger } from '../../support/rpc-pair.js';
import t from '../../support/tap.js';

t.test('polls that begin at different times end together', async (t) => {
  const clock = new ManualClock();
  const runtime = { ...nodeRuntime(new MemoryLogger()), clock };
  const endsMs: number[] = [];
  const call = (_method: unknown, { waitMs }: { waitMs: number }) =>
    new Promise(() => endsMs.push(clock.monotonicMs() + waitMs));
  const [callers, topics] = [{ to: () => ({ call }) }, { locate: () => ({ host: 'broker', port: 1 }) }];
  for (const partition of [0, 1, 2]) {
    new Fetcher(runtime, callers as never, topics as never, { topicId: 1, partition, offset: 0 }, { batch() {} });
    await clock.settle();
    await clock.advance(70);
  }
  t.same(endsMs, [endsMs[0], endsMs[0], endsMs[0]]);
});
