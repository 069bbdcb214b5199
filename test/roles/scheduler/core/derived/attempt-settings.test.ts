import { Bit } from '../../../../../src/model/setting-origins.js';
import t from '../../../../support/tap.js';
import { encode, RunState } from '../harness.js';
import { DeclaredShard } from '../owner/tasks/declared-shard.js';

const release = (attemptsMax: number, timeoutMs: number) => ({ retry: { attemptsMax, delaysMs: [100] }, timeoutMs });
const inherited = Bit.attemptsMax | Bit.delaysMs | Bit.timeoutMs;
const withTask = { retry: { attemptsMax: 3, delaysMs: [100], inherited }, timeoutMs: 1_000 };

t.test('retry and timeout follow a deploy from the next attempt, and a waiting run shows that', (t) => {
  for (const fields of [{}, withTask]) {
    const shard = DeclaredShard.owned();
    shard.start(release(3, 1_000));
    const run = shard.submit('', fields);
    const first = shard.dispatch();
    const worker = shard.start(release(5, 2_000));
    t.match([first, shard.core.views.run(run)], Array(2).fill({ attemptsMax: 3, timeoutMs: 1_000 }));
    shard.fail(first);
    t.match(shard.core.views.run(run), { attemptsMax: 5, timeoutMs: 2_000 });
    shard.pass(200, [worker]);
    t.match(shard.dispatch(), { attempt: 2, attemptsMax: 5, timeoutMs: 2_000 });
    t.match(shard.replica().views.run(run), { attemptsMax: 5, timeoutMs: 2_000 });
  }
  t.end();
});

t.test("the caller's values stay, also one that equals the default, and those of a released client", (t) => {
  const shard = DeclaredShard.owned();
  shard.start(release(5, 2_000));
  shard.submit('', { retry: { attemptsMax: 14, explicit: Bit.attemptsMax | Bit.timeoutMs } });
  t.match(shard.dispatch(), { attemptsMax: 14, timeoutMs: 0 });
  shard.submit('', { retry: { attemptsMax: 3 }, timeoutMs: 1_000 });
  t.match(shard.dispatch(), { attemptsMax: 3, timeoutMs: 1_000 });
  t.end();
});

t.test('fewer attempts make the next one the last', (t) => {
  const shard = DeclaredShard.owned();
  shard.start(release(3, 0));
  const run = shard.submit('');
  shard.fail(shard.dispatch());
  shard.pass(200, [shard.start(release(1, 0))]);
  const last = shard.dispatch();
  t.match(last, { attempt: 2, attemptsMax: 2 });
  shard.fail(last);
  t.equal(shard.state(run), RunState.DEAD);
  t.end();
});

t.test("a removed setting leaves a replay and a job's runs, but a newer client keeps its own", (t) => {
  const shard = DeclaredShard.owned();
  shard.start(release(3, 1_000));
  const dead = shard.submit('', withTask);
  shard.client(encode.put(withTask));
  shard.fail(shard.dispatch(), true);
  shard.start({ retry: { attemptsMax: 4 } });
  for (const record of [encode.replay(dead), encode.run()]) {
    shard.client(record);
    t.match(shard.dispatch(), { attemptsMax: 4, timeoutMs: 0 });
  }
  shard.submit('', withTask);
  t.match(shard.dispatch(), { attemptsMax: 4, timeoutMs: 1_000 });
  t.end();
});
