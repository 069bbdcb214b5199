import { taskd } from '../../../../src/net/wire/generated/messages.js';
import t from '../../../support/tap.js';
import { canonical } from './canonical.js';
import { appId, encode, Harness, Outcome, RunState } from './harness.js';

const hourMs = 3_600_000;
const dayMs = 24 * hourMs;
const failed = Outcome.OUTCOME_FAILED;
const steps = [
  ['an hour behind', -hourMs],
  ['8 days ahead', 8 * dayMs],
  ['2 years ahead', 730 * dayMs],
  ['decades behind, as after a boot without a battery', -20_000 * dayMs],
] as const;

/** A shard that has existed for a year, with a worker. */
function started(): { h: Harness; session: number } {
  const h = new Harness();
  h.nowMs = 21_000 * dayMs;
  h.acquire();
  return { h, session: h.worker() };
}

/** Acquires the shard again, as after a restart. */
function restart(h: Harness): number {
  h.core.abandon();
  h.acquire();
  return h.worker();
}

/** Lets the time pass, and returns the nominal times of the runs that jobs have created. All runs succeed. */
function firesIn(h: Harness, session: number, ms: number): number[] {
  const found: number[] = [];
  for (const end = h.nowMs + ms; h.nowMs < end;) {
    h.pass(Math.min(500, end - h.nowMs), [session]);
    for (const { run, token, dueMs } of h.take('dispatch')) {
      found.push(dueMs);
      h.report(session, { run, token, outcome: Outcome.OUTCOME_SUCCEEDED });
    }
    for (const { run, token, dueMs } of h.take('dispatch')) {
      found.push(dueMs);
      h.report(session, { run, token, outcome: Outcome.OUTCOME_SUCCEEDED });
    }
  }
  return found;
}

for (const [name, aheadMs] of steps) {
  for (const isRestarted of [false, true]) {
    const when = `${name}${isRestarted ? ', and right again after a restart' : ''}`;

    t.test(`a job that fires each second, clock ${when}`, (t) => {
      const { h, session } = started();
      h.client(encode.put({ cron: 'every 1000' }));
      const fires = firesIn(h, session, 10_000);
      t.equal(fires.length, 10);
      h.aheadMs = aheadMs;
      fires.push(...firesIn(h, session, 28_000));
      h.aheadMs = 0;
      const again = isRestarted ? restart(h) : session;
      const after = firesIn(h, again, 10_000);
      t.ok(after.length >= 9, `${after.length} fires in the 10 s after the clock was right again`);
      t.ok(Math.abs(after.at(-1)! - h.nowMs) <= 1_000, 'the latest one is on time');
      fires.push(...after);
      t.equal(new Set(fires).size, fires.length, 'no fire is doubled');
      t.equal(canonical(h.core), canonical(h.replica()));
      t.end();
    });

    t.test(`a daily job, clock ${when}`, (t) => {
      const { h, session } = started();
      h.nowMs += 10 * hourMs;
      h.client(encode.put({ cron: `every ${dayMs}` }));
      const nextFireMs = h.core.views.job(7, 'j')!.nextFireMs!;
      h.aheadMs = aheadMs;
      const early = firesIn(h, session, 28_000);
      t.equal(early.length, aheadMs > dayMs ? 1 : 0, 'a clock that shows a later day has one fire');
      h.aheadMs = 0;
      const again = isRestarted ? restart(h) : session;
      t.same(firesIn(h, again, 60_000), [], 'no fire because the clock was set right');
      const job = h.core.views.job(7, 'j')!;
      // The fire of the next day was already handled if the clock ran ahead.
      t.equal(job.nextFireMs, early.length > 0 ? nextFireMs + dayMs : nextFireMs);
      t.end();
    });

    t.test(`retries and delayed runs, clock ${when}`, (t) => {
      const { h, session } = started();
      const retry = { delaysMs: [20_000] };
      const submit = (delayMs: number): number => h.client(encode.submit({ retry, delayMs }));
      const before = submit(40_000);
      const failing = submit(0);
      const first = h.dispatch();
      h.report(session, { run: first.run, token: first.token, outcome: failed });
      h.aheadMs = aheadMs;
      h.pass(10_000, [session]);
      t.same(h.take('dispatch'), [], 'neither the retry nor the delayed run starts early');
      const during = submit(30_000);
      h.aheadMs = 0;
      const again = isRestarted ? restart(h) : session;
      const starts = (ms: number): number[] => {
        h.pass(ms, [again]);
        return h.take('dispatch').map(({ run }) => run);
      };
      // After a restart, nobody knows how long ago a run was submitted while the clock was behind.
      const isUnknown = isRestarted && aheadMs < 0;
      t.same(starts(9_000), isUnknown ? [during] : []);
      t.same(starts(5_000), [failing]);
      t.same(starts(30_000), isUnknown ? [before] : [before, during]);
      t.equal(canonical(h.core), canonical(h.replica()));
      t.end();
    });
  }
}

t.test('a job that is stored while the clock is ahead fires once the clock is right', (t) => {
  const { h, session } = started();
  h.aheadMs = 730 * dayMs;
  h.client(encode.put({ cron: `every ${hourMs}` }));
  h.aheadMs = 0;
  h.pass(1_000, [session]);
  t.equal(h.core.views.job(7, 'j')?.nextFireMs, h.nowMs - 1_000 + hourMs);
  t.end();
});

t.test('a run that was already due starts again at once after its lease was returned and the clock set back', (t) => {
  const { h, session } = started();
  h.aheadMs = 730 * dayMs;
  h.client(encode.submit({}));
  const { run, token } = h.dispatch();
  h.aheadMs = 0;
  h.core.returned(session, [run], [token]);
  h.pass(1_000, [session]);
  t.equal(h.dispatch().run, run);
  t.equal(h.state(run), RunState.RUNNING);
  t.end();
});

t.test('a fire that was missed during an outage still happens once, after a clock that was wrong before', (t) => {
  const { h, session } = started();
  h.client(encode.put({ cron: `every ${hourMs}` }));
  h.aheadMs = 8 * dayMs;
  firesIn(h, session, 5_000);
  h.aheadMs = 0;
  firesIn(h, session, 5_000);
  const { skipped } = h.core.views.job(7, 'j')!;
  h.core.abandon();
  h.nowMs += 3.5 * hourMs;
  h.acquire();
  const again = h.worker();
  t.equal(firesIn(h, again, 10_000).length, 1);
  // Of the three planned fires, the first one had already happened when the clock was ahead.
  t.match(h.core.views.job(7, 'j'), { skipped: skipped + 1 });
  t.end();
});

t.test('a job fires on time after each of several jumps of the clock', (t) => {
  for (const aheadMs of [10 * 60_000, hourMs, dayMs, 8 * dayMs]) {
    const { h, session } = started();
    h.client(encode.put({ cron: 'every 2000' }));
    const fires = firesIn(h, session, 10_000);
    for (let jump = 1; jump <= 6; jump++) {
      h.aheadMs = aheadMs;
      fires.push(...firesIn(h, session, 6_000));
      h.aheadMs = 0;
      const after = firesIn(h, session, 20_000);
      t.ok(after.length >= 9, `${after.length} fires in the 20 s after jump ${jump} by ${aheadMs} ms`);
      fires.push(...after);
    }
    t.equal(new Set(fires).size, fires.length, 'no fire is doubled');
  }
  t.end();
});

for (const trigger of [{ everyMs: 1_000 }, { afterEndMs: 1_000 }]) {
  t.test(`a job with ${Object.keys(trigger)} fires again after the clock was past its end`, async (t) => {
    const { h, session } = started();
    h.client(encode.put({ jobPolicy: { ...trigger, endMs: h.wallMs + 30 * dayMs } }));
    firesIn(h, session, 3_000);
    h.aheadMs = 365 * dayMs;
    firesIn(h, session, 4_000);
    t.equal(h.core.views.job(appId, 'j')!.nextFireMs, undefined);
    h.aheadMs = 0;
    t.ok(firesIn(h, session, 10_000).length >= 6);
  });
}

t.test("afterWithinMs is measured by the broker's clock, whatever the scheduler's says", async (t) => {
  const h: Harness = new Harness({
    directory: {
      nameOf: () => 'a',
      find: (app, name) => ({ shard: 0, app, views: h.core.views, job: h.core.views.upstream(appId, name)! }),
    },
  });
  h.acquire();
  const session = h.worker();
  h.client(encode.put({ name: 'first' }));
  h.client(encode.put({ jobPolicy: { after: [{ job: 'first' }], afterWithinMs: hourMs } }));
  h.client(encode.run({ name: 'first' }));
  const { run, token } = h.dispatch();
  h.report(session, { run, token, outcome: Outcome.OUTCOME_SUCCEEDED });
  h.core.wakeAfter('first');
  t.same(
    h.core.decide(h.wallMs + 2 * hourMs, h.nowMs).map(({ type }) => type),
    [taskd.RecordType.RUN_SCHEDULED],
  );
});
