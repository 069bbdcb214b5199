import { ErrorCode } from '../../../src/base/errors.js';
import { runProcessor } from '../../../src/worker/testing.js';
import type { ProcessorContext } from '../../../src/worker/worker.js';
import { onStage, range } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';

const large = 'x'.repeat(100_000);
const inOrder = (n: number, padding = '') => ({ processor: 'p', arguments: [n, padding], key: 'k', ordered: true });

t.test('calls that are not awaited keep their order, through uploads, retries and an outage', (t) =>
  onStage(async ({ client: { runs }, worker, outage }) => {
    const others = range(1_100).map(() => ({ processor: 'other' }));
    const [, , , last] = await Promise.all([
      runs.submit('a', { ...inOrder(0, large), retry: { delaysMs: [5_000] } }),
      runs.submitMany('a', [inOrder(1), inOrder(2, large), ...others, inOrder(3)]),
      runs.submit('a', inOrder(4, large)),
      runs.submit('a', { ...inOrder(5), byHand: true }),
    ]);
    t.match(await runs.get(last.id), { ordered: true, waitsFor: /ordered key "k" to end; the first is run \d+:\d+$/ });
    await outage(100);
    const seen: number[] = [];
    await worker({
      p([n]: [number], { attempt }: ProcessorContext) {
        seen.push(n);
        if (n === 0 && attempt === 1) throw new Error('fails once');
      },
    });
    await runs.result(last.id);
    t.same(seen, [0, 0, 1, 2, 3, 4, 5]);
  }),
);

t.test("'skip' resolves with the run that is there, and 'cancel-previous' stops it", (t) =>
  onStage(async ({ client: { runs }, worker, elapse }) => {
    await worker({
      p: (value: unknown, { signal }: ProcessorContext) =>
        value ?? new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason))),
    });
    const run = { processor: 'p', key: 'k', overlap: 'skip' } as const;
    const [first, second] = await Promise.all([runs.submit('a', run), runs.submit('a', run)]);
    t.same(second, { id: first.id, isDuplicate: true });
    t.same(await runs.submitMany('a', [run]), [{ status: 'fulfilled', value: second }]);
    await elapse(1_000);
    const [, last] = await Promise.all(
      [large, 'last'].map((given) => runs.submit('a', { ...run, arguments: given, overlap: 'cancel-previous' })),
    );
    t.match(await runs.result(last!.id), { value: 'last' });
    t.match(await runs.get(first.id), { state: 'CANCELLED', error: 'cancelled by a newer run with the same key' });
  }),
);

t.test('children in another app execute in the order of their calls', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const seen: number[] = [];
    await worker({ p: ([n]: [number]) => elapse(100 - n).then(() => void seen.push(n)) }, { app: 'b' });
    await worker({
      flow: (_: unknown, { call }: ProcessorContext) =>
        Promise.all(range(4).map((n) => call(`child ${n}`, { ...inOrder(n, n === 1 ? large : ''), app: 'b' }))),
    });
    await client.runs.result((await client.runs.submit('a', { processor: 'flow', key: 'k', ordered: true })).id);
    t.same(seen, [0, 1, 2, 3]);
  }),
);

t.test('settings that contradict each other are refused by name', (t) =>
  onStage(async ({ client: { runs, jobs } }) => {
    const debounce = { key: 'd', delayMs: 1 };
    for (const [settings, message] of [
      [{ ordered: true }, /^ordered .* give a key/],
      [{ overlap: 'skip' }, /^overlap .* give a key/],
      [{ key: 'k', overlap: 'queue-one' }, /^overlap is .*: give one of cancel-previous, skip$/],
      [{ key: 'k', ordered: true, concurrency: 2 }, /^ordered .* concurrency is 2/],
      [{ key: 'k', ordered: true, debounce }, /^debounce and ordered/],
      [{ key: 'k', overlap: 'skip', debounce }, /^debounce and overlap/],
      [{ key: 'k', ordered: true, parts: 2 }, /^ordered can't be combined with parts/],
      [{ key: 'k', overlap: 'skip', broadcast: true }, /^overlap can't be combined with broadcast/],
    ] as const) {
      await t.rejects(runs.submit('a', { processor: 'p', ...settings } as never), { code: ErrorCode.INVALID, message });
    }
    await t.rejects(runs.map('a', { ...inOrder(0), arguments: undefined, items: [1] } as never), /with a map/);
    await t.rejects(jobs.put('a', 'j', { processor: 'p', ordered: true }), /give a key/);
    await jobs.put('a', 'j', { processor: 'p', key: 'k', ordered: true, overlap: 'skip' });
    t.match(await jobs.get('a', 'j'), { ordered: true, overlap: 'skip' });
    t.notOk((await jobs.update('a', 'j', { ordered: null })).ordered);
  }),
);

t.test("runProcessor takes a call with order and 'cancel-previous', and refuses 'skip'", async (t) => {
  const outcomeWith = (overlap: string) =>
    runProcessor((_: unknown, { call }: ProcessorContext) => call('c', { ...inOrder(0), overlap } as never), null, {
      children: { p: 7 },
    });
  t.match(await outcomeWith('cancel-previous'), { value: 7 });
  t.match(await outcomeWith('skip'), { error: /call "c" has overlap 'skip'/ });
});
