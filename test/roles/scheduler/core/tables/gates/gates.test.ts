import type { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import t from '../../../../../support/tap.js';
import { encode, Outcome } from '../../harness.js';
import { TwinShard } from '../../replay/steps/twin-shard.js';

const mail = { rate: { count: 2, perMs: 60_000 } };
const sync = { rate: { count: 100, perMs: 1_000 } };

/** Submits the runs in one batch, and returns their ids. */
function submit(h: TwinShard, ...limits: taskd.IRunPolicy[]): number[] {
  const first = h.append(
    limits.map((each) => encode.submit({ policy: { key: 'acme', ...each } })),
    BatchClass.CLIENT,
  );
  h.settle();
  return limits.map((_, i) => first + i);
}

/** Lets all runs succeed that can start now, and returns their ids. */
function finish(h: TwinShard): number[] {
  const leases = h.take('dispatch');
  for (const { run, token } of leases) h.report(h.session, { run, token, outcome: Outcome.OUTCOME_SUCCEEDED });
  return leases.length === 0 ? [] : [...leases.map(({ run }) => run), ...finish(h)];
}

t.test('a rate with a short period neither resets a longer one on its key, nor uses it up', async (t) => {
  const h = new TwinShard();
  for (const limits of [sync, sync, mail, sync, mail, sync]) {
    t.same(submit(h, limits), finish(h));
    h.pass(2_000, [h.session]);
  }
  const [third] = submit(h, mail);
  t.match(h.core.views.run(third!)!.waitReason, { code: 'rate', limit: { count: 2, seconds: 60 } });
  h.pass(51_990, [h.session]);
  t.same(finish(h), []);
  h.pass(20, [h.session]);
  t.same(finish(h), [third]);
});

t.test('a run counts the recent starts of runs with other rates', async (t) => {
  const h = new TwinShard();
  t.same(submit(h, mail, mail), finish(h));
  const runs = submit(h, { rate: { count: 2, perMs: 3_000 } });
  h.pass(2_990, [h.session]);
  t.same(finish(h), []);
  h.pass(20, [h.session]);
  t.same(finish(h), runs);
});

for (const [strict, loose] of [
  [{ concurrency: 1 }, { concurrency: 3 }],
  [mail, sync],
  [mail, { concurrency: 3 }],
] as const) {
  t.test(`a run with ${JSON.stringify(strict)} starts before a backlog with ${JSON.stringify(loose)}`, async (t) => {
    const h = new TwinShard();
    t.same(submit(h, strict, ...Array(9).fill(loose)), finish(h));
  });
}

t.test('the limit of a run that has ended binds no later run, even while another waits for a worker', async (t) => {
  const h = new TwinShard();
  const start = (concurrency: number, processor = 'p'): number =>
    h.client(encode.submit({ processor, policy: { key: 'acme', concurrency } }));
  start(5, 'unserved');
  t.same([start(2)], finish(h));
  for (let i = 0; i < 5; i++) start(5);
  t.equal(h.take('dispatch').length, 4);
});
