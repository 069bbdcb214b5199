import { taskd } from '../../../../../../src/net/wire/generated/messages.js';
import t from '../../../../../support/tap.js';
import { encode, Outcome, RunState } from '../../harness.js';
import { LimitedShard } from '../../owner/tasks/limited-shard.js';

/** A run of the task executes, and two more wait. */
function started(concurrency = 1): { h: LimitedShard; caller: number; later: number[] } {
  const h = new LimitedShard();
  h.declare({ concurrency });
  h.connect();
  const [caller, ...later] = h.submit(3);
  return { h, caller: caller!, later };
}

for (const owner of ['same', 'log', 'checkpoint'] as const) {
  t.test(`children use their caller's place, one at a time (owner: ${owner})`, async (t) => {
    let { h, caller, later } = started();
    const children = [h.call(caller), h.call(caller), h.call(caller)];
    h.suspend(caller);
    if (owner !== 'same') h = h.successor(owner);
    for (const child of children) {
      t.same(
        h.running.filter((run) => run !== caller),
        [child],
      );
      h.end(child);
    }
    t.same(h.finish(), { order: [caller, ...later], most: 1 });
  });
}

t.test('a child lends the place on, also through a run without limits', async (t) => {
  const { h, caller } = started();
  const child = h.call(caller);
  const between = h.call(child, { processor: 'q' });
  const [first, second] = [h.call(between), h.call(between)];
  t.same(h.running, [caller, child, between, first]);
  h.end(first);
  t.same(h.running, [caller, child, between, second]);
});

t.test("the parts of a child obey the limit among themselves, and may take the key's free places", async (t) => {
  for (const concurrency of [1, 3]) {
    const h = new LimitedShard();
    h.declare({ concurrency });
    h.connect();
    const [caller] = h.submit(1) as [number];
    h.call(caller, { policy: { parts: 6 } });
    h.suspend(caller);
    t.match(h.finish(), { order: { length: 7 }, most: concurrency });
  }
});

t.test('each caller goes on with its child when the limit is lowered below their number', async (t) => {
  const { h } = started(3);
  const callers = h.running;
  h.declare({ concurrency: 1 });
  h.connect(50, h.leases);
  const children = callers.map((caller) => h.call(caller));
  t.same(h.running, [...callers, ...children]);
});

t.test('a child keeps the place while its caller waits for a retry', async (t) => {
  const { h, caller, later } = started();
  const child = h.call(caller);
  h.end(caller, Outcome.OUTCOME_FAILED, { retryAfterMs: 60_000 });
  t.same(h.running, [child]);
  h.end(child);
  t.same(h.running, later.slice(0, 1));
});

t.test("a child that uses its caller's place still waits for the rate", async (t) => {
  const h = new LimitedShard();
  h.declare({ concurrency: 1, rate: { count: 1, perMs: 5_000 } });
  h.connect();
  const [caller] = h.submit(2) as [number];
  const child = h.call(caller);
  t.same(h.running, [caller]);
  t.match(h.core.views.run(child)!.waitReason, { code: 'rate' });
  h.pass(5_010, [h.session]);
  t.same(h.running, [caller, child]);
});

t.test('a cancelled child that waits for the place leaves it to the next', async (t) => {
  const { h, caller } = started();
  const [first, second, third] = [h.call(caller), h.call(caller), h.call(caller)];
  h.client(encode.cancel(second));
  h.end(first);
  t.same(h.running, [caller, third]);
});

t.test('a cancelled child undoes its steps in the place that its ended caller keeps', async (t) => {
  const { h, caller, later } = started();
  const child = h.call(caller);
  h.step(child, { kind: taskd.StepKind.STEP_KIND_RESULT });
  h.end(child, Outcome.OUTCOME_FAILED, { retryAfterMs: 60_000 });
  h.end(caller);
  t.same(h.finish(), { order: [child, ...later], most: 1 });
});

t.test("a child with a limit of its own uses its caller's place too", async (t) => {
  const fields = { policy: { key: 'acme', concurrency: 1 } };
  const h = new LimitedShard();
  h.connect();
  t.equal(h.state(h.call(h.submit(1, fields)[0]!, fields)), RunState.RUNNING);
});
