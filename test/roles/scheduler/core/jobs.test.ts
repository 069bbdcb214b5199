import { ErrorCode } from '../../../../src/base/errors.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import t from '../../../support/tap.js';
import { encode, Harness, Outcome, RunState } from './harness.js';

const ok = Outcome.OUTCOME_SUCCEEDED;

function withWorker(): { h: Harness; session: number } {
  const h = new Harness();
  h.acquire();
  return { h, session: h.worker() };
}

t.test('a cron job fires on time, with its arguments', (t) => {
  const { h, session } = withWorker();
  const version = h.client(encode.put({ cron: 'every 1000', arguments: Buffer.from('a') }));
  t.match(h.core.views.verdict(version), { accepted: true });
  t.match(h.core.views.job(7, 'j'), { version, generation: version, nextFireMs: h.nowMs + 1_000 });
  for (let i = 1; i <= 3; i++) {
    h.pass(1_000, [session]);
    const { run, token, job, dueMs, arguments: args } = h.dispatch();
    t.equal(job, 'j');
    t.equal(dueMs, h.nowMs);
    t.equal(Buffer.from(args!).toString(), 'a');
    h.report(session, { run, token, outcome: ok });
  }
  t.equal(h.core.views.job(7, 'j')?.fires, 3);
  t.end();
});

t.test('invalid proposals are refused with a reason, and the job stays unchanged', (t) => {
  const { h } = withWorker();
  t.match(h.core.views.verdict(h.client(encode.put({ cron: 'nonsense' }))), {
    accepted: false,
    code: ErrorCode.INVALID,
  });
  t.equal(h.core.views.job(7, 'j'), undefined);
  const version = h.client(encode.put({ cron: 'every 1000' }));
  const bad = [
    encode.put({ cron: 'nonsense' }),
    encode.put({ processor: '' }),
    encode.put({ priority: 11 }),
    encode.put({ retry: { attemptsMax: 1_000 } }),
    encode.put({ expectedVersion: 1 }),
  ];
  for (const record of bad) t.notOk(h.core.views.verdict(h.client(record))?.accepted);
  t.match(h.core.views.job(7, 'j'), { version, refusal: /1000 attempts/ }, 'a conflict is not remembered');
  t.match(h.core.views.verdict(h.client(encode.put({ name: '' }))), { code: ErrorCode.INVALID });
  t.match(h.core.views.verdict(h.client(encode.pause('nobody'))), { code: ErrorCode.NOT_FOUND });
  t.match(h.core.views.verdict(h.client(encode.resume('nobody'))), { code: ErrorCode.NOT_FOUND });
  t.match(h.core.views.verdict(h.client(encode.remove('nobody'))), { code: ErrorCode.NOT_FOUND });
  const second = h.client(encode.put({ cron: 'every 500', expectedVersion: version }));
  t.match(h.core.views.job(7, 'j'), { version: second, generation: version, refusal: '' });
  t.end();
});

t.test('after the clock stepped back, neither a new version nor a resume repeats a fire', (t) => {
  const { h, session } = withWorker();
  h.client(encode.put({ cron: 'every 1000' }));
  h.pass(2_000, [session]);
  const consumedMs = h.nowMs;
  t.equal(h.core.views.job(7, 'j')?.fires, 2);
  h.nowMs -= 1_500;
  h.client(encode.put({ cron: 'every 1000' }));
  t.equal(h.core.views.job(7, 'j')?.nextFireMs, consumedMs + 1_000);
  h.client(encode.pause());
  h.client(encode.resume());
  t.equal(h.core.views.job(7, 'j')?.nextFireMs, consumedMs + 1_000);
  h.client(encode.remove());
  h.client(encode.put({ cron: 'every 1000' }));
  t.equal(
    h.core.views.job(7, 'j')?.nextFireMs,
    consumedMs - 1_000,
    'a new job with the same name has no earlier fires',
  );
  t.end();
});

t.test('a paused job does not fire, and a resumed job fires at the next planned time', (t) => {
  const { h, session } = withWorker();
  h.client(encode.put({ cron: 'every 1000' }));
  h.client(encode.pause());
  h.pass(5_000, [session]);
  t.equal(h.take('dispatch').length, 0);
  t.match(h.core.views.job(7, 'j'), { paused: true, nextFireMs: undefined });
  h.client(encode.resume());
  t.equal(h.core.views.job(7, 'j')?.nextFireMs, h.nowMs + 1_000);
  h.pass(1_000, [session]);
  t.equal(h.take('dispatch').length, 1);
  t.end();
});

t.test('one run of a job runs, one more waits, and further fires are skipped', (t) => {
  const { h, session } = withWorker();
  h.client(encode.put({ cron: 'every 1000' }));
  h.pass(4_000, [session]);
  const first = h.dispatch();
  t.match(h.core.views.job(7, 'j'), { fires: 2, skipped: 2 });
  const waiting = h.core.views.runs({
    appId: 7,
    states: [RunState.SCHEDULED],
    job: 'j',
    before: undefined,
    max: 9,
  }).runs;
  t.equal(waiting.length, 1);
  t.match(waiting[0]?.waitReason, { code: 'jobTurn' });
  h.report(session, { run: first.run, token: first.token, outcome: ok });
  t.equal(h.dispatch().run, waiting[0]?.run);
  t.end();
});

t.test('fires that are more than a minute late are merged into one run', (t) => {
  const h = new Harness();
  h.acquire();
  h.client(encode.put({ cron: 'every 20000' }));
  const firstMs = h.core.views.job(7, 'j')!.nextFireMs!;
  h.nowMs = firstMs + 200_000;
  h.settle();
  // The seven fires from +0 to +120 s are missed, and merged into one run. The four from +140 to +200 s are only late.
  // They are skipped, because that run waits for a worker.
  t.match(h.core.views.job(7, 'j'), { fires: 1, skipped: 6 + 4, nextFireMs: firstMs + 220_000 });
  const dues = h.core.views
    .runs({ appId: 7, states: [], job: 'j', before: undefined, max: 9 })
    .runs.map((run) => run.dueMs);
  t.strictSame(dues, [firstMs]);
  t.end();
});

t.test('a run keeps the version of the job that created it', (t) => {
  const { h, session } = withWorker();
  const v1 = h.client(encode.put({ cron: 'every 1000', arguments: Buffer.from('1') }));
  h.pass(2_000, [session]);
  const first = h.dispatch();
  h.client(encode.put({ cron: 'every 5000', arguments: Buffer.from('2') }));
  h.report(session, { run: first.run, token: first.token, outcome: ok });
  const second = h.dispatch();
  t.equal(second.arguments, undefined);
  t.equal(second.argumentsAt, v1);
  h.report(session, { run: second.run, token: second.token, outcome: ok });
  h.pass(5_000, [session]);
  t.equal(Buffer.from(h.dispatch().arguments!).toString(), '2');
  t.end();
});

t.test('deleting a job cancels its waiting runs, but not its running one, and frees its name', (t) => {
  const { h, session } = withWorker();
  const v1 = h.client(encode.put({ cron: 'every 1000' }));
  h.pass(2_000, [session]);
  const first = h.dispatch();
  t.match(h.core.views.verdict(h.client(encode.remove())), { accepted: true });
  t.equal(h.core.views.job(7, 'j'), undefined);
  t.equal(h.core.views.stats(7).scheduled, 0);
  t.equal(h.core.views.run(first.run)?.job, 'j');
  h.report(session, { run: first.run, token: first.token, outcome: ok });
  h.pass(5_000, [session]);
  t.equal(h.take('dispatch').length, 0);
  const v2 = h.client(encode.put({ cron: 'every 1000' }));
  t.not(v1, v2);
  t.equal(h.core.views.job(7, 'j')?.generation, v2);
  t.end();
});

t.test('without an owner, proposals wait in order for the next owner', (t) => {
  const h = new Harness();
  const put = h.append([encode.put({ cron: 'every 1000' })], BatchClass.CLIENT);
  const pause = h.append([encode.pause()], BatchClass.CLIENT);
  h.core.watchProposal(pause);
  t.equal(h.core.views.verdict(put), undefined);
  h.acquire();
  h.settle();
  t.match(h.take('decided'), [{ offset: pause }]);
  t.match(h.core.views.job(7, 'j'), { version: put, paused: true });
  h.core.watchProposal(put);
  h.drain();
  t.match(h.take('decided'), [{ offset: put }], 'if there is a verdict already, the effect follows immediately');
  t.end();
});

t.test('jobs are listed by name in pages', (t) => {
  const { h } = withWorker();
  for (const name of ['c', 'a', 'b']) h.client(encode.put({ name }));
  t.strictSame(
    h.core.views.jobs(7, '', 2).map(({ name }) => name),
    ['a', 'b'],
  );
  t.strictSame(
    h.core.views.jobs(7, 'b', 2).map(({ name }) => name),
    ['c'],
  );
  const names = Array.from({ length: 50 }, (_, i) => String(i).padStart(2, '0'));
  for (let i = 0; i < 50; i++) h.client(encode.put({ name: names[(i * 37) % 50]! }));
  for (const max of [1, 3, 25, 60]) {
    const listed: string[] = [];
    for (let after: string | undefined = ''; after !== undefined; after = listed.at(-1)) {
      const page = h.core.views.jobs(7, after, max).map(({ name }) => name);
      if (page.length === 0) break;
      t.ok(page.length <= max);
      listed.push(...page);
    }
    t.strictSame(listed, [...names, 'a', 'b', 'c'], `pages of ${max}`);
  }
  t.end();
});

t.test('a due fire survives a change of the schedule only if the new schedule contains it', (t) => {
  const fireMs = 1_010_000;
  const changes = [
    [{ cron: 'every 5000' }, [fireMs]],
    [{ cron: 'every 20000' }, []],
    [{ cron: '' }, []],
    [{ cron: 'every 5000', paused: true }, []],
  ] as const;
  for (const [change, expected] of changes) {
    const h = new Harness();
    h.acquire();
    h.client(encode.put({ cron: 'every 10000' }));
    // The fire is due, but the owner has not decided anything since then.
    h.nowMs = fireMs + 500;
    t.match(h.core.views.verdict(h.client(encode.put(change))), { accepted: true });
    const { runs } = h.core.views.runs({ appId: 7, states: [], job: 'j', before: undefined, max: 9 });
    t.strictSame(
      runs.map(({ dueMs }) => dueMs),
      expected,
      JSON.stringify(change),
    );
  }
  t.end();
});
