import { ErrorCode, TaskdError } from '../../../../../../src/base/errors.js';
import { replayRulesNewest } from '../../../../../../src/model/replay-rules.js';
import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import t from '../../../../../support/tap.js';
import { canonical } from '../../canonical.js';
import { encode, Harness, Outcome, RunState } from '../../harness.js';

const { OUTCOME_SUCCEEDED: ok, OUTCOME_FAILED: failed } = Outcome;
const retry = { attemptsMax: 3, delaysMs: [10_000] };

function withWorker(rules = 2): { h: Harness; session: number } {
  const h = new Harness();
  h.acquire('me', rules);
  return { h, session: h.worker() };
}

t.test('while a run waits for its next try, the next fire can run', (t) => {
  const { h, session } = withWorker();
  h.client(encode.put({ cron: 'every 1000', retry }));
  h.pass(1_000, [session]);
  const first = h.dispatch();
  h.report(session, { run: first.run, token: first.token, outcome: failed });
  t.equal(h.state(first.run), RunState.RETRY_WAIT);
  for (let i = 0; i < 5; i++) {
    h.pass(1_000, [session]);
    const { run, token } = h.dispatch();
    t.not(run, first.run);
    h.report(session, { run, token, outcome: ok });
  }
  t.match(h.core.views.job(7, 'j'), { fires: 6, skipped: 0 });
  t.end();
});

t.test('a run whose next try is due waits for the running run of its job, and one more fire may wait too', (t) => {
  const { h, session } = withWorker();
  h.client(encode.put({ cron: 'every 9000', retry }));
  h.pass(9_000, [session]);
  const first = h.dispatch();
  h.report(session, { run: first.run, token: first.token, outcome: failed });
  h.pass(9_000, [session]);
  const second = h.dispatch();
  h.pass(4_000, [session]);
  t.equal(h.take('dispatch').length, 0, 'the try is due, but the second run is still running');
  t.match(h.core.views.run(first.run)?.waitReason, { code: 'jobTurn', run: second.run });
  h.pass(5_000, [session]);
  t.match(h.core.views.job(7, 'j'), { fires: 3, skipped: 0 }, 'one more fire may wait');
  h.report(session, { run: second.run, token: second.token, outcome: ok });
  const again = h.dispatch();
  t.match(again, { run: first.run, attempt: 2 });
  h.report(session, { run: again.run, token: again.token, outcome: ok });
  t.equal(h.take('dispatch').length, 1, 'then the waiting fire runs');
  t.equal(canonical(h.replica()), canonical(h.core));
  t.end();
});

t.test('a new owner continues a run that was between two tries', (t) => {
  const { h, session } = withWorker();
  h.client(encode.put({ cron: 'every 9000', retry }));
  h.pass(9_000, [session]);
  const first = h.dispatch();
  h.report(session, { run: first.run, token: first.token, outcome: failed });
  h.pass(9_000, [session]);
  const second = h.dispatch();
  h.report(session, { run: second.run, token: second.token, outcome: ok });
  h.pass(8_500, [session]);
  const again = h.dispatch();
  t.equal(again.run, first.run);
  h.pass(500, [session]);
  const replica = h.replica();
  t.equal(replica.views.run(again.run)?.state, RunState.RUNNING);
  t.match(replica.views.runs({ appId: 7, states: [RunState.SCHEDULED], job: 'j', before: undefined, max: 9 }).runs, [
    { waitReason: { code: 'jobTurn', run: first.run } },
  ]);
  t.end();
});

t.test('JobRun starts a run immediately, even if the job is paused, and may contain other arguments', (t) => {
  const { h, session } = withWorker();
  h.client(encode.put({ cron: 'every 1000', arguments: Buffer.from('job') }));
  h.client(encode.pause());
  const run = h.client(encode.run());
  const first = h.dispatch();
  t.match(first, { run, job: 'j', dueMs: h.nowMs });
  t.equal(Buffer.from(first.arguments!).toString(), 'job');
  const waiting = h.client(encode.run({ arguments: Buffer.from('own') }));
  t.equal(h.take('dispatch').length, 0);
  const third = h.client(encode.run());
  t.equal(h.state(third), RunState.REFUSED, 'only one run may wait');
  h.report(session, { run, token: first.token, outcome: ok });
  t.match(h.dispatch(), { run: waiting, arguments: undefined, argumentsAt: waiting });
  t.equal(h.client(encode.run({ name: 'nobody' })) > 0 && h.core.views.run(h.nextOffset - 1), undefined);
  t.end();
});

t.test('a JobPause stays in force after a new JobPut; a pause in a JobPut ends with the next JobPut', (t) => {
  const { h } = withWorker();
  h.client(encode.put({ cron: 'every 1000' }));
  h.client(encode.pause());
  h.client(encode.put({ cron: 'every 1000' }));
  t.match(h.core.views.job(7, 'j'), { paused: true, nextFireMs: undefined });
  h.client(encode.resume());
  t.match(h.core.views.job(7, 'j'), { paused: false, nextFireMs: h.nowMs + 1_000 });
  h.client(encode.put({ cron: 'every 1000', paused: true }));
  t.match(h.core.views.job(7, 'j'), { paused: true, nextFireMs: undefined });
  h.client(encode.put({ cron: 'every 1000' }));
  t.match(h.core.views.job(7, 'j'), { paused: false, nextFireMs: h.nowMs + 1_000 });
  t.end();
});

t.test('a run whose last attempt timed out ends as TIMED_OUT and is a dead letter', (t) => {
  const { h, session } = withWorker();
  const timedOut = Outcome.OUTCOME_TIMED_OUT;
  const run = h.client(encode.submit({ timeoutMs: 100, retry: { attemptsMax: 1 } }));
  h.report(session, { run, token: h.dispatch().token, outcome: timedOut });
  t.equal(h.state(run), RunState.TIMED_OUT);
  t.equal(h.core.views.stats(7).dead, 1);
  const states = [RunState.DEAD, RunState.TIMED_OUT];
  const letters = (): number[] =>
    h.core.views.runs({ appId: 7, states, job: '', before: undefined, max: 9 }).runs.map((letter) => letter.run);
  t.strictSame(letters(), [run]);
  const replay = h.client(encode.replay(run));
  t.strictSame(letters(), []);
  t.equal(h.core.views.stats(7).dead, 0);
  h.report(session, { run: replay, token: h.dispatch().token, outcome: failed });
  t.equal(h.state(replay), RunState.DEAD);
  t.end();
});

t.test('the first replay rules apply until an Acquire names newer ones', (t) => {
  const { h, session } = withWorker(1);
  h.client(encode.put({ cron: 'every 1000', retry }));
  h.client(encode.pause());
  const version = h.append([encode.put({ cron: 'every 1000', retry })], BatchClass.CLIENT);
  const planned = { epoch: h.core.epoch, appId: 7, name: 'j', version, nextFireMs: h.nowMs + 1_000 };
  h.append(
    [{ type: taskd.RecordType.JOB_PLANNED, value: taskd.JobPlanned.encode(planned).finish() }],
    BatchClass.OWNER,
  );
  t.match(h.core.views.job(7, 'j'), { paused: false }, 'a put ends any pause');
  h.pass(1_000, [session]);
  const first = h.dispatch();
  h.report(session, { run: first.run, token: first.token, outcome: failed });
  h.pass(5_000, [session]);
  t.equal(h.take('dispatch').length, 0, 'a run between two tries blocks its job');
  const run = h.client(encode.submit({ retry: { attemptsMax: 1 } }));
  h.report(session, { run, token: h.dispatch().token, outcome: Outcome.OUTCOME_TIMED_OUT });
  t.equal(h.state(run), RunState.DEAD);
  h.acquire('me', 2);
  h.worker();
  t.equal(h.dispatch().job, 'j', 'the waiting fire runs');
  t.equal(canonical(h.replica()), canonical(h.core));
  t.end();
});

t.test('a job whose time zone is unknown here stops, shows the problem, and catches up later', (t) => {
  let isKnown = true;
  const every = 1_000;
  const h = new Harness({
    planner: (cron) => {
      if (cron === 'every 1000') return { next: (afterMs) => (Math.floor(afterMs / every) + 1) * every };
      return {
        next: (afterMs) => {
          if (isKnown) return (Math.floor(afterMs / every) + 1) * every;
          throw new TaskdError(ErrorCode.INVALID, 'zone Mars/Base is not known');
        },
      };
    },
  });
  h.acquire();
  const session = h.worker();
  h.client(encode.put({ cron: 'mars' }));
  h.client(encode.put({ name: 'k', cron: 'every 1000' }));
  isKnown = false;
  h.pass(1_000, [session]);
  t.equal(h.dispatch().job, 'k');
  t.match(h.take('unplannable'), [{ appId: 7, name: 'j', problem: /Mars/ }]);
  t.match(h.core.views.job(7, 'j'), { problemReason: { code: 'unplannable', error: /Mars/ }, fires: 0 });
  isKnown = true;
  h.acquire();
  h.worker();
  t.ok(h.take('dispatch').some(({ job }) => job === 'j'));
  t.match(h.core.views.job(7, 'j'), { problemReason: undefined, fires: 1 });
  t.end();
});

t.test('an old expression that is invalid today can be put again unchanged', (t) => {
  const h = new Harness();
  h.acquire();
  const [old, now] = [0, 1];
  const verdict = (fields: object): unknown => h.core.views.verdict(h.client(encode.put(fields)));
  t.match(verdict({ cron: 'each 500', dialect: now }), { accepted: false });
  t.match(
    verdict({ cron: 'each 500', dialect: old, name: 'j' }),
    { accepted: true },
    'by a client of the first release',
  );
  t.match(verdict({ cron: 'each 500', dialect: now, priority: 3 }), { accepted: true }, 'unchanged');
  t.match(h.core.views.job(7, 'j'), { dialect: old, priority: 3 });
  t.match(verdict({ cron: 'each 600', dialect: now }), { accepted: false }, 'changed');
  t.match(verdict({ cron: 'every 500', dialect: now }), { accepted: true });
  t.match(h.core.views.job(7, 'j'), { dialect: now });
  t.match(verdict({ name: 'odd ', dialect: old }), { accepted: true });
  t.match(verdict({ name: 'odd ', dialect: now }), { accepted: true }, 'the job exists already');
  t.match(verdict({ name: 'other ', dialect: now }), { accepted: false, message: /whitespace/ });
  t.end();
});

t.test('a change that keeps the schedule keeps a fire that is already due', (t) => {
  const cron = 'every 3600000';
  const changes = [
    [encode.put({ cron }), 1],
    [encode.put({ cron, priority: 3 }), 1],
    [encode.resume(), 1],
    [encode.put({ cron, paused: true }), 0],
    [encode.pause(), 0],
    [encode.put({ cron: 'every 7200000' }), 0],
  ] as const;
  for (const lateMs of [0, 5, 600_000]) {
    for (const [i, [change, fires]] of changes.entries()) {
      const { h } = withWorker();
      h.client(encode.put({ cron }));
      h.nowMs += h.core.views.job(7, 'j')!.nextFireMs! + lateMs - h.wallMs;
      h.client(change);
      h.pass(1_000);
      t.equal(h.core.views.job(7, 'j')!.fires, fires, `change ${i}, ${lateMs} ms late`);
    }
  }
  t.end();
});

t.test('a job says if it is stuck behind a run of its former processor', (t) => {
  const h = new Harness();
  h.acquire();
  h.client(encode.put({ processor: 'typo' }));
  const run = h.client(encode.run());
  t.equal(h.core.views.job(7, 'j')!.problemReason, undefined);
  h.client(encode.put({}));
  t.match(h.core.views.job(7, 'j')!.problemReason, { code: 'formerSettings', wait: { processor: 'typo' } });
  h.client(encode.cancel(run));
  t.equal(h.core.views.job(7, 'j')!.problemReason, undefined);
  t.end();
});

t.test('returned runs keep their order, before younger runs', (t) => {
  const { h, session } = withWorker();
  const runs = Array.from({ length: 7 }, () => h.client(encode.submit({})));
  const leases = h.take('dispatch');
  h.core.draining(session);
  for (const i of [2, 0, 3, 1]) h.core.returned(session, [leases[i]!.run], [leases[i]!.token]);
  h.settle();
  h.worker('other', { capacity: 10 });
  t.same(
    h.take('dispatch').map(({ run }) => run),
    runs,
  );
  t.end();
});

t.test('a job whose runs may overlap also says if it is stuck behind its former settings', async (t) => {
  const { h } = withWorker(replayRulesNewest);
  const settings = { jobPolicy: { overlap: taskd.Overlap.OVERLAP_ALLOW }, policy: { concurrency: 1 } };
  h.client(encode.put({ processor: 'typo', ...settings }));
  h.client(encode.run());
  h.client(encode.put(settings));
  t.match(h.core.views.job(7, 'j')!.problemReason, {
    code: 'formerSettings',
    wait: { processor: 'typo' },
    needs: { processor: 'p' },
  });
});

t.test('a job says if its schedule was over before it was stored', async (t) => {
  const { h } = withWorker(replayRulesNewest);
  h.client(encode.put({ jobPolicy: { everyMs: 60_000, startMs: h.wallMs - 2_000, endMs: h.wallMs - 1_000 } }));
  t.match(h.core.views.job(7, 'j')!.problemReason, { code: 'neverFires' });
});
