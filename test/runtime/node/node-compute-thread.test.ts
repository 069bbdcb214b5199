import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { type Computation, computeBytesMax } from '../../../src/runtime/compute.js';
import { NodeComputeThread } from '../../../src/runtime/node/node-compute-thread.js';
import { ManualClock } from '../../support/manual-clock.js';
import { poll } from '../../support/poll.js';
import { MemoryLogger } from '../../support/rpc-pair.js';
import t from '../../support/tap.js';

const folder = t.testdir({
  'work.mjs': `import { threadId } from 'node:worker_threads';
    export const describe = (a, b) => Uint8Array.of(threadId, a.at(-1), b.at(-1), b.byteOffset % 8);
    export const throws = () => { throw new Error('out of order'); };
    export const exits = () => process.exit(3);`,
});
const module = pathToFileURL(join(folder, 'work.mjs')).href;
const work: Record<'describe' | 'throws' | 'exits', Computation['run']> = await import(module);
const describe = { module, run: work.describe };
const inputs = [Uint8Array.of(1, 2, 3), Uint8Array.of(4, 5)];
const large = [new Uint8Array(computeBytesMax - 1), Uint8Array.of(5)];

function rig(): { clock: ManualClock; logger: MemoryLogger; thread: NodeComputeThread; starts: () => number } {
  const [clock, logger] = [new ManualClock(), new MemoryLogger()];
  let starts = 0;
  return { clock, logger, thread: new NodeComputeThread(clock, logger, () => ++starts > 0), starts: () => starts };
}

const warnings = ({ lines }: MemoryLogger): string[] =>
  lines.filter(({ level }) => level === 'warn').map(({ message }) => message);

const started = (thread: NodeComputeThread): Promise<unknown> =>
  poll(async () => (await thread.offer(describe, large)) !== undefined);

t.test('little work starts no thread, however long it lasts', async (t) => {
  const { clock, thread, starts } = rig();
  for (let i = 0; i < 100; i++, clock.ms += 2_000) await thread.offer(describe, large);
  t.equal(starts(), 0);
  t.equal(clock.timersPending, 0);
});

t.test('much work starts a thread, which ends when it is idle and can start again', async (t) => {
  const { clock, logger, thread, starts } = rig();
  await started(thread);
  const [first, second] = await Promise.all([thread.offer(describe, inputs), thread.offer(describe, inputs)]);
  t.not(first![0], 0, 'another thread computes');
  t.same([...first!.subarray(1)], [3, 5, 0], 'it has the inputs, aligned');
  t.equal(second, undefined, 'there is no queue');
  t.equal(await thread.offer(describe, [...large, Uint8Array.of(1)]), undefined, 'too large');
  await clock.advance(10_000);
  t.equal(await thread.offer(describe, inputs), undefined);
  await started(thread);
  t.equal(starts(), 2);
  await clock.advance(10_000);
  t.same(warnings(logger), []);
});

for (const run of [work.throws, work.exits]) {
  t.test(`a thread that ${run.name} gives its work back, and stays off`, async (t) => {
    const { clock, logger, thread, starts } = rig();
    await started(thread);
    t.equal(await thread.offer({ module, run }, inputs), undefined);
    for (let i = 0; i < 100; i++) await thread.offer(describe, large);
    t.equal(starts(), 1);
    t.match(warnings(logger).join(), /^the compute thread has failed[^,]*$/);
    t.equal(clock.timersPending, 0);
  });
}
