import { taskd } from '../../../../../src/net/wire/generated/messages.js';
import { BatchClass } from '../../../../../src/storage/batch/header.js';
import t from '../../../../support/tap.js';
import { appId, encode } from '../harness.js';
import { type Costs, Shard } from '../owner/budgets/budget-shard.js';

const hourly = { rate: { count: 1, perMs: 3_600_000 } };
const budgets = {
  db: { concurrency: 1 },
  plan: { per: 'tenant', concurrency: 1 },
  quota: { per: 'tenant', ...hourly },
};

function figures({ core, wallMs }: Shard) {
  const { processors } = core.views.processorPage({ groups: [[appId]], max: 9, nowMs: wallMs, createdMs: () => 0 });
  const { oldestHeldMs, blocker } = processors.find(({ name }) => name === 'p')!;
  const ages = Object.entries(core.views.heldSinceMs().get(appId) ?? {}).map(([hold, ms]) => [hold, wallMs - ms]);
  return { ages, oldestHeldMs, blocker };
}

const nothing = { ages: [], oldestHeldMs: null, blocker: null };
const limits: [hold: string, costs: Costs, policy: taskd.IRunPolicy, isRate?: true][] = [
  ['key', {}, { key: 'k', concurrency: 1 }],
  ['key', {}, { key: 'k', ...hourly }, true],
  ['order', {}, { key: 'k', ordered: true }],
  ['budget', { db: 1 }, {}],
  ['budget', { plan: 1 }, {}],
  ['budget', { quota: 1 }, { key: 'k', concurrency: 2 }, true],
  ['app', {}, {}],
];

for (const [hold, costs, policy, isRate] of limits) {
  t.test(`a backlog has an age: ${hold} ${JSON.stringify([costs, policy])}`, async (t) => {
    const shard = new Shard(budgets);
    const value = taskd.AppLimits.encode({ appId, concurrency: 1 }).finish();
    if (hold === 'app') shard.client({ type: taskd.RecordType.APP_LIMITS, value });
    const runs = Array.from({ length: 5 }, () => shard.submitFor('a', costs, { policy }));
    t.same(shard.started(), [runs[0]]);
    const expected = (ms: number, run: number, forMs: number) => ({
      ages: [[hold, ms]],
      oldestHeldMs: ms,
      blocker: isRate ? null : { run, forMs },
    });
    shard.wait(5_000);
    t.same(figures(shard), expected(5_000, runs[0]!, 5_000));
    shard.end(runs[0]!);
    shard.wait(1_000);
    t.same(figures(shard), expected(6_000, runs[1]!, 1_000), 'it has moved');
    shard.client(encode.pauseApp({ pause: true }));
    t.same(figures(shard), nothing, 'a pause is no limit');
  });
}

const behindOthers: Record<string, (shard: Shard) => number> = {
  'another processor at its key': (shard) => {
    const policy = { key: 'k', concurrency: 1 };
    return ['q', 'q', 'p'].map((processor) => shard.submit({}, { processor, policy }))[0]!;
  },
  'a delayed run of its ordered key': (shard) => {
    const policy = { key: 'k', ordered: true };
    return [0, 60_000, 0].map((delayMs) => shard.submit({}, { delayMs, policy }))[0]!;
  },
  'a run without a worker': (shard) => {
    const policy = { key: 'k', concurrency: 1 };
    return ['typo', 'p'].map((processor) => shard.submit({}, { processor, policy }))[0]!;
  },
};

for (const [name, arrange] of Object.entries(behindOthers)) {
  t.test(`a run behind ${name} has an age`, async (t) => {
    const shard = new Shard({});
    const run = arrange(shard);
    shard.wait(5_000);
    t.match(figures(shard), { oldestHeldMs: 5_000, blocker: { run } });
  });
}

t.test("a run behind another processor in its tenant's line has an age", async (t) => {
  const shard = new Shard(budgets);
  const policy = { key: 'k', concurrency: 1 };
  for (const processor of ['q', 'q', 'p']) shard.submitFor('a', { quota: 1 }, { processor, policy });
  shard.end(shard.started()[0]!);
  shard.wait(5_000);
  t.match(figures(shard), { ages: [['budget', 5_000]], oldestHeldMs: 5_000 });
});

t.test('a run that waits for a worker or its time is not held', async (t) => {
  const shard = new Shard(budgets, { capacity: 1 });
  for (const delayMs of [0, 0, 60_000]) shard.submit({}, { delayMs, policy: { key: 'k', concurrency: 5 } });
  shard.wait(5_000);
  t.same(figures(shard), nothing);
});

t.test('among more keys than one look visits, a backlog is found and stays found', async (t) => {
  const shard = new Shard({});
  const others = Array.from({ length: 21_000 }, (_, i) => ({
    processor: 'r',
    policy: { key: `k${i}`, concurrency: 1 },
  }));
  shard.append(
    others.map((each) => encode.submit(each)),
    BatchClass.CLIENT,
  );
  for (let i = 0; i < 2; i++) shard.submit({}, { policy: { key: 'last', concurrency: 1 } });
  const found = Array.from({ length: 4 }, () => {
    shard.wait(2_000);
    return figures(shard).oldestHeldMs;
  });
  t.same(found.slice(1), [4_000, 6_000, 8_000]);
});

t.test('an older backlog that moves does not hide one that stands still', async (t) => {
  const shard = new Shard({});
  const submit = (key: string) => [0, 1, 2].map(() => shard.submit({}, { policy: { key, concurrency: 1 } }));
  const [moving] = submit('old');
  shard.wait(1_000);
  const [hung] = submit('new');
  shard.wait(5_000);
  shard.started();
  shard.end(moving!);
  t.match(figures(shard), { oldestHeldMs: 6_000, blocker: { run: hung, forMs: 5_000 } });
});
