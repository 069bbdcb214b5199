import t from '../../../support/tap.js';
import { encode, Harness, Outcome, RunState } from './harness.js';

const { OUTCOME_SUCCEEDED: ok, OUTCOME_ABANDONED: abandoned } = Outcome;

/** Submits `count` runs, and lets all of them lose two workers. */
function withSuspects(count: number): { h: Harness; suspects: number[] } {
  const h = new Harness();
  h.acquire();
  const suspects = Array.from({ length: count }, () => h.client(encode.submit({})));
  for (const name of ['first', 'second']) {
    h.worker(name);
    for (let i = 0; i < 11; i++) h.pass(1_000);
  }
  h.take('dispatch');
  return { h, suspects };
}

t.test('runs whose workers reported the loss are not tried alone until the fourth time', (t) => {
  const h = new Harness();
  h.acquire();
  for (let i = 0; i < 3; i++) h.client(encode.submit({}));
  const session = h.worker();
  for (let stops = 0; stops < 4; stops++) {
    const dispatches = h.take('dispatch');
    t.equal(dispatches.length, 3, `after ${stops} stops`);
    for (const { run, token } of dispatches) h.report(session, { run, token, outcome: abandoned });
    for (let i = 0; i < 5; i++) h.pass(1_000, [session]);
  }
  t.equal(h.take('dispatch').length, 1);
  t.end();
});

t.test('a worker alternates between suspects and other runs', (t) => {
  const { h, suspects } = withSuspects(2);
  h.pass(2_000);
  const session = h.worker();
  const other = h.client(encode.submit({}));
  t.match(h.core.views.run(suspects[1]!)?.waitReason, { code: 'suspect', lost: 2 });
  t.match(h.core.views.run(other)?.waitReason, { code: 'workersReserved' });
  for (const expected of [suspects[0], other, suspects[1]]) {
    const { run, token } = h.dispatch();
    t.equal(run, expected);
    h.report(session, { run, token, outcome: ok });
  }
  t.end();
});

t.test('a suspect that waits for a long run holds up other runs only for a short time', (t) => {
  const { h, suspects } = withSuspects(1);
  const long = h.client(encode.submit({ processor: 'long' }));
  h.worker('long', { processors: ['long'] });
  const { token } = h.dispatch();
  const session = h.worker('long', { processors: ['long', 'p'] }, [token]);
  let longest = 0;
  for (let seconds = 0; seconds < 25;) {
    const short = h.client(encode.submit({}));
    let waited = 0;
    for (; h.state(short) === RunState.READY && waited < 25; waited++) h.pass(1_000, [session]);
    const dispatch = h.dispatch();
    h.report(session, { run: short, token: dispatch.token, outcome: ok });
    h.pass(1_000, [session]);
    longest = Math.max(longest, waited);
    seconds += waited + 1;
  }
  t.ok(longest > 0 && longest <= 5, `${longest} s`);
  h.report(session, { run: long, token, outcome: ok });
  t.equal(h.dispatch().run, suspects[0]);
  t.end();
});

t.test('a cancelled run that blocks its worker keeps the turn of its job during the grace time', (t) => {
  const h = new Harness();
  h.acquire();
  const session = h.worker();
  const run = h.client(encode.submit({}));
  h.core.stalled(session, { starts: 0, unstarted: [], blocking: h.dispatch().token, ended: [] });
  h.client(encode.cancel(run));
  for (let i = 0; i < 25; i++) h.pass(1_000, [session]);
  t.equal(h.state(run), RunState.CANCELLING);
  t.end();
});

t.test("a long suspect doesn't keep an app's only worker to itself", (t) => {
  const { h } = withSuspects(2);
  h.pass(2_000);
  const session = h.worker();
  h.dispatch();
  const other = h.client(encode.submit({}));
  h.pass(9_000, [session]);
  t.same(h.take('dispatch'), []);
  h.pass(2_000, [session]);
  t.equal(h.dispatch().run, other, 'the second suspect still waits');
  t.end();
});
