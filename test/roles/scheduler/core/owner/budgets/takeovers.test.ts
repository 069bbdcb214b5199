/** From when a new owner counts the attempts that the old one has leased. */
import { ShardCore } from '../../../../../../src/roles/scheduler/core/shard-core.js';
import t from '../../../../../support/tap.js';
import { encode, everyPlanner } from '../../harness.js';
import { Shard, usesOf } from './budget-shard.js';

const perMs = 30_000;
const announcing = { startsByHand: true };

const ways: Record<string, (shard: Shard) => void> = {
  'the same process': (shard) => shard.core.abandon(),
  'a checkpoint': (shard) => shard.restored().core.abandon(),
  'the log': (shard) => {
    const core = new ShardCore(shard.wallMs, { planner: everyPlanner });
    for (const batch of shard.log) core.replay(batch, shard.nowMs);
    Object.assign(shard, { core });
  },
};

const stories = {
  'starts late and ends': 'wait start end wait takeover',
  'starts late and goes on for long': 'wait start wait wait wait takeover wait takeover',
  'starts very late': 'wait wait wait wait wait start takeover',
  'starts just before the takeover': 'wait start takeover wait wait takeover',
  'starts only after the takeover': 'wait takeover wait start wait wait takeover',
};

for (const [way, replace] of Object.entries(ways)) {
  for (const [name, story] of Object.entries(stories)) {
    for (const per of ['', 'tenant']) {
      t.test(`a run that ${name} counts for one period (from ${way}, per "${per}")`, async (t) => {
        const shard = new Shard({ api: { per, rate: { count: 1, perMs } } }, announcing);
        const [first, second] = [0, 1].map(() => shard.submitFor('a', { api: 1 })) as [number, number];
        let [startedMs, running] = [0, [] as number[]];
        const steps: Record<string, () => void> = {
          wait: () => shard.wait(4_000),
          start() {
            shard.started();
            const { token, number } = shard.leaseOf(first);
            shard.core.started(shard.session, [number]);
            shard.settle();
            [startedMs, running] = [shard.nowMs, [token]];
          },
          end() {
            shard.end(first);
            running = [];
          },
          takeover() {
            replace(shard);
            shard.acquire('next');
            shard.session = shard.worker('w', announcing, running);
          },
        };
        for (const step of story.split(' ')) steps[step]!();
        while (!shard.started().includes(second) && shard.nowMs < startedMs + 2 * perMs) shard.wait(250);
        const gapMs = shard.nowMs - startedMs;
        t.ok(gapMs >= perMs && gapMs <= perMs + 2_000, `the next run starts ${gapMs} ms later`);
      });
    }
  }
}

for (const [way, replace] of Object.entries(ways)) {
  t.test(`a lease from before a long downtime does not count for another period (from ${way})`, async (t) => {
    const shard = new Shard({ api: { rate: { count: 1, perMs } } }, announcing);
    const [first, second] = [0, 1].map(() => shard.submit({ api: 1 }));
    shard.started();
    shard.nowMs += 2 * perMs;
    replace(shard);
    shard.acquire('next');
    shard.worker('w', announcing, [shard.leaseOf(first!).token]);
    t.same(shard.started(), [second]);
  });
}

t.test('after a checkpoint, an executing run holds the budget that its job no longer uses', async (t) => {
  const shard = new Shard({ db: { concurrency: 1 } });
  shard.client(encode.put({ name: 'j', cron: '', policy: { uses: usesOf({ db: 1 }) } }));
  const run = shard.client(encode.run({ name: 'j' }));
  t.same(shard.started(), [run]);
  shard.client(encode.put({ name: 'j', cron: '' }));
  t.equal(shard.restored().budget('db').inUse, 1);
});
