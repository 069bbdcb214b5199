import { NonRetryable } from '../../../src/worker/worker.js';
import t from '../../support/tap.js';
import { onStage, Peak, range } from './policy-world.js';

for (const [overlap, more, most, starts] of [
  ['queue-one', {}, 1, [0, 1, 4, 7]],
  ['queue-all', { queueMax: 3 }, 1, [0, 1, 2, 3]],
  ['skip', {}, 1, [0, 4, 8]],
  ['allow', {}, 4, range(11)],
  ['allow', { concurrency: 2 }, 2, [0, 1, 2, 3, 4, 5, 6]],
] as const) {
  t.test(`overlap ${overlap} ${JSON.stringify(more)}: fires each second, and runs of 3.3 s`, (t) =>
    onStage(async ({ client, worker, elapse, now }) => {
      const peak = new Peak();
      const fires: number[] = [];
      const startMs = now() + 5_000;
      await worker({
        p: (_, { fireMs }) => {
          fires.push((fireMs! - startMs) / 1_000);
          return peak.during(elapse(3_300));
        },
      });
      await client.jobs.put('a', 'j', { processor: 'p', everyMs: 1_000, startMs, overlap, ...more });
      await elapse(startMs + 10_500 - now());
      t.same([peak.most, fires], [most, starts]);
      const { skipped, skippedBy, fires: created } = await client.jobs.get('a', 'j');
      t.equal(created + skipped, 11);
      t.equal(skippedBy?.overlap ?? 0, skipped);
    }),
  );
}

t.test('cancel-previous starts the new run when the old one has stopped', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const peak = new Peak();
    await worker({
      p: async (_, { signal }) => {
        await peak.during(new Promise((resolve) => signal.addEventListener('abort', resolve)).then(() => elapse(500)));
        throw signal.reason;
      },
    });
    await client.jobs.put('a', 'j', { processor: 'p', overlap: 'cancel-previous' });
    const first = await client.jobs.run('a', 'j');
    await elapse(100);
    const [second, third] = [await client.jobs.run('a', 'j'), await client.jobs.run('a', 'j')];
    await elapse(1_000);
    t.match(await Promise.all([first, second, third].map(({ id }) => client.runs.get(id))), [
      { state: 'CANCELLED' },
      { state: 'CANCELLED', error: 'cancelled by a newer run of its job' },
      { state: 'RUNNING' },
    ]);
    t.equal(peak.most, 1);
  }),
);

for (const [settings, ran, skips] of [
  [
    {},
    [0, 1, 6],
    [
      { reason: 'merged', count: 3 },
      { reason: 'missed', count: 1 },
    ],
  ],
  [{ missed: 'all' }, range(7), []],
  [{ missed: 'skip' }, [0, 5, 6], [{ reason: 'missed', count: 4 }]],
  [{ missed: 'all', missedWithinMs: 150_000 }, [0, 4, 5, 6], [{ reason: 'missed', count: 3 }]],
] as const) {
  t.test(`missed fires with ${JSON.stringify(settings)}: an outage over five fires`, (t) =>
    onStage(async ({ client, worker, elapse, now, outage }) => {
      const fires: number[] = [];
      const startMs = now() + 5_000;
      await worker({
        p: async (_, { fireMs }) => {
          fires.push((fireMs! - startMs) / 60_000);
          await elapse(100);
        },
      });
      await client.jobs.put('a', 'j', { processor: 'p', everyMs: 60_000, startMs, ...settings });
      await elapse(startMs + 10_000 - now());
      await outage(330_000);
      await elapse(30_000);
      t.same(fires, ran);
      t.same((await client.jobs.get('a', 'j')).skips?.map(({ reason, count }) => ({ reason, count })) ?? [], skips);
    }),
  );
}

for (const [settings, ran] of [
  [{}, [0, 1, 5]],
  [{ missed: 'skip' }, [0, 5]],
  [{ missed: 'skip', missedWithinMs: 300_000 }, [0, 5]],
  [{ missed: 'skip', missedWithinMs: 1_000 }, [0]],
  [{ missedWithinMs: 30_000 }, [0, 3, 5]],
  [{ missed: 'all' }, range(6)],
] as const) {
  t.test(`missed fires with ${JSON.stringify(settings)}: five are overdue, none by a minute`, (t) =>
    onStage(async ({ client, worker, elapse, now, outage }) => {
      const fires: number[] = [];
      const startMs = now() + 5_000;
      await worker({ p: (_, { fireMs }) => void fires.push((fireMs! - startMs) / 10_000) });
      const schedule = { everyMs: 10_000, startMs, endMs: startMs + 50_000 };
      await client.jobs.put('a', 'j', { processor: 'p', ...schedule, overlap: 'queue-all', ...settings });
      await elapse(startMs + 5_000 - now());
      await outage(47_000);
      await elapse(30_000);
      t.same(fires, ran);
      t.has(await client.jobs.get('a', 'j'), { fires: ran.length, skipped: 6 - ran.length });
    }),
  );
}

t.test('more missed fires than are counted share one run too', (t) =>
  onStage(async ({ client, elapse, now, outage }) => {
    const startMs = now() + 5_000;
    const schedule = { everyMs: 100, startMs, endMs: startMs + 300_000 };
    await client.jobs.put('a', 'j', { processor: 'p', ...schedule, overlap: 'queue-all' });
    await outage(310_000);
    await elapse(10_000);
    t.has(await client.jobs.get('a', 'j'), { fires: 2, skipped: 1_000 });
  }),
);

t.test('afterEndMs counts from the end of each run, also if the job is put again or a run waits for its retry', (t) =>
  onStage(async ({ client, worker, elapse, now }) => {
    const starts: number[] = [];
    await worker({
      p: async () => {
        starts.push(now());
        await elapse(2_000);
        if (starts.length === 2) throw new Error('once');
      },
    });
    const job = { processor: 'p', afterEndMs: 5_000, retry: { delaysMs: [600_000] } };
    await client.jobs.put('a', 'j', job);
    await elapse(4_000);
    await client.jobs.put('a', 'j', job);
    await elapse(18_000);
    t.same(
      starts.map((ms) => Math.round((ms - starts[0]!) / 1_000)),
      [0, 7, 14, 21],
    );
    await client.jobs.pause('a', 'j');
    await elapse(20_000);
    t.equal(starts.length, 4);
    await client.jobs.resume('a', 'j');
    await elapse(500);
    t.equal(starts.length, 5);
  }),
);

t.test('start, end and jitter', (t) =>
  onStage(async ({ client, worker, elapse, now }) => {
    const lateMs: number[] = [];
    const startMs = now() + 20_000;
    await worker({ p: (_, { fireMs }) => void lateMs.push(now() - fireMs!) });
    await client.jobs.put('a', 'j', {
      processor: 'p',
      everyMs: 10_000,
      startMs,
      endMs: startMs + 190_000,
      jitterMs: 5_000,
    });
    await elapse(300_000);
    t.equal(lateMs.length, 20);
    t.ok(lateMs.at(-1)! < 100, 'jitter does not delay a fire past the end');
    const delayed = lateMs.slice(0, -1);
    t.ok(Math.max(...delayed) < 5_100 && Math.max(...delayed) - Math.min(...delayed) < 100, lateMs.join());
    t.equal((await client.jobs.get('a', 'j')).nextFireMs, undefined);
  }),
);

t.test('jitter spreads jobs, and drops no fire if it is longer than the time between two fires', (t) =>
  onStage(async ({ client, worker, elapse, now }) => {
    const lateMs = new Map<string, number>();
    await worker({
      p: (_, { job, fireMs }) => {
        lateMs.set(job, now() - fireMs!);
        return elapse(200);
      },
    });
    const job = { processor: 'p', cron: '* * * * * *', jitterMs: 9_000, overlap: 'skip' } as const;
    for (const i of range(8)) await client.jobs.put('a', `j${i}`, job);
    await elapse(40_000);
    for (const { fires, skipped } of await client.jobs.list('a')) t.same([fires >= 30, skipped], [true, 0]);
    t.ok(Math.max(...lateMs.values()) - Math.min(...lateMs.values()) > 3_000);
  }),
);

t.test('a short pause keeps the fire that waits for its jitter, and repeats none', (t) =>
  onStage(async ({ client, worker, elapse, now }) => {
    const fired: string[] = [];
    await worker({ p: (_, { job }) => void fired.push(job) });
    const startMs = now() + 5_000;
    const job = { processor: 'p', everyMs: 86_400_000, startMs, jitterMs: 60_000 };
    const pauseAndResume = async () => {
      await client.jobs.pause('a', 'j');
      await client.jobs.resume('a', 'j');
      await client.jobs.put('a', 'k', { ...job, paused: true });
      await client.jobs.put('a', 'k', job);
    };
    for (const name of ['j', 'k']) await client.jobs.put('a', name, job);
    await elapse(startMs + 10 - now());
    await client.jobs.put('a', 'late', { ...job, paused: true });
    await elapse(10);
    await client.jobs.resume('a', 'late');
    await pauseAndResume();
    t.same(fired, []);
    for (let i = 0; i < 7; i++) await elapse(10_000).then(pauseAndResume);
    t.same(fired.sort(), ['j', 'k'], 'a job that was created after the scheduled time does not fire');
  }),
);

t.test("calendars exclude days by the date in the job's zone, and jobs follow their changes", (t) =>
  onStage(async ({ client, elapse }) => {
    const job = {
      processor: 'p',
      cron: '30 0 * * *',
      zone: 'Europe/Berlin',
      calendars: ['off'],
      startMs: new Date('2040-03-24T12:00Z'),
    };
    await t.rejects(client.jobs.put('a', 'j', job), { message: /no calendar off/ });
    await client.calendars.put('a', 'off', ['2040-03-25', '03-27']);
    const iso = (ms: number | undefined) => new Date(ms!).toISOString().slice(0, 16);
    t.equal(iso((await client.jobs.put('a', 'j', job)).nextFireMs), '2040-03-25T22:30');
    const fires = await client.jobs.fires('a', 'j', { fromMs: 0, toMs: new Date('2040-03-28T12:00Z') });
    t.same(fires.map(iso), ['2040-03-25T22:30', '2040-03-27T22:30']);
    t.same(await client.calendars.get('a', 'off'), ['03-27', '2040-03-25']);
    await t.rejects(client.calendars.remove('a', 'off'), { message: /the job j uses off/ });
    await t.rejects(client.calendars.put('a', 'off', ['2041-02-29']), { message: /is not a date/ });
    await client.calendars.put('a', 'off', []);
    await elapse(100);
    t.equal(iso((await client.jobs.get('a', 'j')).nextFireMs), '2040-03-24T23:30');
  }),
);

t.test('a backfill runs each fire once, in order, and lets regular runs go first', (t) =>
  onStage(async ({ client, worker, elapse, now }) => {
    await client.jobs.put('a', 'j', { processor: 'p', everyMs: 1_000, paused: true, retry: { delaysMs: [100_000] } });
    const first = await client.jobs.backfill('a', 'j', { fromMs: 1_000, toMs: 4_000 });
    t.same((await client.jobs.backfill('a', 'j', { fromMs: 1_000, toMs: 5_000 })).slice(0, 4), first);
    await client.jobs.run('a', 'j');
    const seen: unknown[] = [];
    await worker({
      p: (_, { fireMs, attempt }) => {
        seen.push(fireMs);
        if (fireMs === 2_000 && attempt === 1) throw new Error('once');
      },
    });
    await elapse(120_000);
    t.same(seen, [1_000, undefined, 2_000, 3_000, 4_000, 5_000, 2_000]);
    await t.rejects(client.jobs.backfill('a', 'j', { fromMs: 0, toMs: now() }), { message: /more than 10000 fires/ });
  }),
);

t.test('an app is deleted with everything in it', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    await worker({
      p: () => {
        throw new NonRetryable('no');
      },
    });
    await client.calendars.put('a', 'off', []);
    await client.jobs.put('a', 'j', { processor: 'p', everyMs: 1_000, calendars: ['off'] });
    const waiting = await client.runs.submit('a', { processor: 'q', idempotencyKey: 'k' });
    await elapse(2_500);
    await client.apps.remove('a');
    t.same(
      [
        await client.apps.list(),
        await client.jobs.list('a'),
        await client.dead.list('a'),
        await client.calendars.list('a'),
      ],
      [[], [], [], []],
    );
    t.match(await client.runs.get(waiting.id), { state: 'CANCELLED', error: /app was deleted/ });
    t.notOk((await client.runs.submit('a', { processor: 'q', idempotencyKey: 'k' })).isDuplicate);
    await elapse(100);
    t.equal((await client.apps.list()).length, 1);
  }),
);

t.test('afterEndMs counts from the last end through every change of the job and its calendars', (t) =>
  onStage(async ({ client, worker, elapse, now }) => {
    let runs = 0;
    await worker({ p: () => void runs++ });
    const day = (ms: number) => new Date(ms).toISOString().slice(0, 10);
    await client.calendars.put('a', 'off', [day(now()), day(now() + 86_400_000)]);
    await client.jobs.put('a', 'j', { processor: 'p', afterEndMs: 60_000, calendars: ['off'] });
    await elapse(1_000);
    t.equal(runs, 0);
    await client.calendars.put('a', 'off', []);
    await elapse(1_000);
    t.equal(runs, 1);
    await client.jobs.update('a', 'j', { afterEndMs: 120_000 });
    await client.jobs.pause('a', 'j');
    await client.jobs.resume('a', 'j');
    await elapse(115_000);
    t.equal(runs, 1);
    await elapse(5_000);
    t.equal(runs, 2);
  }),
);

t.test("missed: 'all' leaves no hole where it has caught up", (t) =>
  onStage(async ({ client, worker, elapse, outage }) => {
    await worker({ p: () => elapse(50) });
    await client.jobs.put('a', 'j', { processor: 'p', everyMs: 200, missed: 'all' });
    for (const ms of [2_000, 2_130, 8_070]) {
      await elapse(6_000);
      await outage(ms);
    }
    await elapse(10_000);
    t.equal((await client.jobs.get('a', 'j')).skipped, 0);
  }),
);

t.test('a job says when its calendars stop it', (t) =>
  onStage(async ({ client }) => {
    await client.calendars.put('a', 'off', ['12-25']);
    t.match(
      (await client.jobs.put('a', 'never', { processor: 'p', cron: '0 9 25 12 *', calendars: ['off'] })).problemReason,
      { code: 'allExcluded' },
    );
  }),
);

t.test('jobs.update stores the values that it was called with, even if the caller reuses them', (t) =>
  onStage(async ({ client }) => {
    const change = { arguments: { customer: 0 }, tags: [''], startMs: new Date(), retry: { delaysMs: [0] } };
    for (const i of [1, 2]) await client.jobs.put('a', `bill${i}`, { processor: 'p', everyMs: 1_000 });
    const [job] = await Promise.all(
      [1, 2].map((i) => {
        change.arguments.customer = change.retry.delaysMs[0] = i;
        change.tags[0] = `tag${i}`;
        change.startMs.setTime(4e12 + i);
        return client.jobs.update('a', `bill${i}`, change);
      }),
    );
    t.same(
      [Buffer.from(job!.arguments).toString(), job!.tags, job!.startMs, job!.delaysMs],
      ['{"customer":1}', ['tag1'], 4e12 + 1, [1]],
    );
  }),
);

t.test('the replay of a backfill is a backfill', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const job = { processor: 'p', everyMs: 1_000, paused: true, overlap: 'cancel-previous' } as const;
    await client.jobs.put('a', 'j', { ...job, retry: { attemptsMax: 1 } });
    const period = { fromMs: 1_000, toMs: 3_000 };
    const dead = await client.jobs.backfill('a', 'j', period);
    const failing = await worker({ p: () => Promise.reject(new Error('no')) });
    await elapse(1_000);
    await failing.drain();
    const replays: string[] = [];
    for (const { id } of dead) replays.push((await client.dead.replay(id)).id);
    t.same(
      (await client.jobs.backfill('a', 'j', period)).map(({ id }) => id),
      replays,
    );
    await client.jobs.run('a', 'j');
    const seen: unknown[] = [];
    await worker({ p: (_, { fireMs }) => void seen.push(fireMs) });
    await elapse(1_000);
    t.same(seen, [1_000, undefined, 2_000, 3_000]);
  }),
);

t.test('an update does not undo a resume that happens at the same time', (t) =>
  onStage(async ({ client, elapse }) => {
    for (let lagMs = 0; lagMs < 4; lagMs++) {
      await client.jobs.put('a', 'j', { processor: 'p' });
      await client.jobs.pause('a', 'j');
      const resumed = client.jobs.resume('a', 'j');
      if (lagMs > 0) await elapse(lagMs - 1);
      await Promise.all([resumed, client.jobs.update('a', 'j', { priority: 1 })]);
      t.match(await client.jobs.get('a', 'j'), { paused: false, priority: 1 });
    }
  }),
);

t.test('a change of the schedule keeps the overdue fires that the new schedule has too', (t) =>
  onStage(async ({ client, worker, elapse, outage, now }) => {
    const startMs = now() + 10_000;
    await client.jobs.put('a', 'j', { processor: 'p', everyMs: 100_000, startMs, missed: 'all' });
    await outage(650_000);
    await elapse(5_000);
    await client.jobs.update('a', 'j', { startMs: startMs + 400_000 });
    const fires: number[] = [];
    await worker({ p: (_, { fireMs }) => void fires.push((fireMs! - startMs) / 100_000) });
    await elapse(5_000);
    t.same(fires, [0, 4, 5, 6]);
  }),
);

t.test('a long jitter does not excuse a missed fire', (t) =>
  onStage(async ({ client, outage, elapse, now }) => {
    const job = {
      processor: 'p',
      everyMs: 86_400_000,
      startMs: now() + 5_000,
      jitterMs: 1_000_000,
      missed: 'skip',
    } as const;
    for (const i of range(8)) await client.jobs.put('a', `j${i}`, job);
    await outage(1_010_000);
    await elapse(5_000);
    t.ok((await client.jobs.list('a')).filter(({ skipped }) => skipped === 1).length >= 6);
  }),
);
