import { replayRulesUndo } from '../../../../../../src/model/replay-rules.js';
import type { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import t from '../../../../../support/tap.js';
import { encode } from '../../harness.js';
import { LimitedShard } from '../../owner/tasks/limited-shard.js';

const digest = { policy: { key: 'ann', rate: { count: 1, perMs: 10_000 } } };
const reset = (limits: taskd.IRunPolicy = { concurrency: 5 }) => ({
  processor: 'q',
  policy: { key: 'ann', ...limits },
});

/** One digest has run, and the others wait for their rate. */
function waiting(count: number, fields: taskd.IRunSubmit = digest, rules?: number): [LimitedShard, number[]] {
  const h = new LimitedShard({}, rules);
  h.connect();
  const runs = h.submit(1 + count, fields);
  h.finish();
  return [h, runs.slice(1)];
}

for (const owner of ['same', 'log', 'checkpoint'] as const) {
  t.test(
    `another task passes runs that wait for their rate, and those keep their order (owner: ${owner})`,
    async (t) => {
      let [h, digests] = waiting(2);
      const resets = h.submit(7, reset());
      digests.push(...h.submit(1, digest));
      if (owner !== 'same') h = h.successor(owner);
      t.match(h.core.views.run(digests[1]!)!.waitReason, { code: 'rate' });
      t.match(h.core.views.run(resets[6]!)!.waitReason, { code: 'concurrency', limit: 5 });
      t.same(h.finish(), { order: resets, most: 5 });
      for (const run of digests) {
        h.pass(10_010, [h.session]);
        t.same(h.finish().order, [run]);
      }
    },
  );
}

t.test('no run passes one of its own task, an ordered one, or any under earlier rules', async (t) => {
  const ordered = { policy: { ...digest.policy, ordered: true } };
  for (const [[h, digests], later] of [
    [waiting(1), { ...reset(), processor: 'p' }],
    [waiting(1, ordered), reset()],
    [waiting(1, digest, replayRulesUndo), reset()],
  ] as const) {
    const runs = h.submit(1, later);
    t.same(h.running, []);
    h.pass(10_010, [h.session]);
    t.same(
      h.finish().order.sort((a, b) => a - b),
      [...digests, ...runs],
    );
  }
});

t.test('the starts of the runs that pass delay a run by two periods at most', async (t) => {
  const [h, [run]] = waiting(1);
  const started: number[] = [];
  for (let ms = 0; ms <= 20_000; ms += 500) {
    const [passing] = h.submit(1, reset({ rate: { count: 100, perMs: 1_000 } }));
    started.push(...h.finish().order);
    if (ms < 10_000) t.equal(started.at(-1), passing);
    h.pass(500, [h.session]);
  }
  t.ok(started.includes(run!));
});

t.test('a long line is passed in several rounds, and only once', async (t) => {
  const [h] = waiting(5_000);
  const roundsFor = (): number => {
    h.append([encode.submit(reset())], BatchClass.CLIENT);
    let rounds = 0;
    for (; h.running.length === 0; rounds++) h.append(h.core.decide(h.wallMs, h.nowMs), BatchClass.OWNER);
    h.finish();
    return rounds;
  };
  t.ok(roundsFor() > 1);
  t.equal(roundsFor(), 1);
});
