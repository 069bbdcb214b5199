import { replayRulesBegun, replayRulesRequests } from '../../../../src/model/replay-rules.js';
import { RequestIds } from '../../../../src/roles/scheduler/core/tables/log/request-ids.js';
import t from '../../../support/tap.js';
import { encode, Harness } from './harness.js';

const key = (id: string): Uint8Array => Buffer.from(id);

t.test('of two commands with the same request id, only the first takes effect, and the id leads to it', (t) => {
  const shard = new Harness();
  shard.acquire('me', replayRulesRequests);
  const first = shard.client({ ...encode.submit({}), key: key('a') });
  const repeat = shard.client({ ...encode.submit({}), key: key('a') });
  const other = shard.client({ ...encode.submit({}), key: key('b') });
  t.ok(shard.core.views.run(first));
  t.equal(shard.core.views.run(repeat), undefined);
  t.ok(shard.core.views.run(other));
  t.equal(shard.core.views.requestOffset('a'), first);
  t.equal(shard.core.views.requestOffset('c'), undefined);
  t.end();
});

t.test('under older replay rules, the keys of commands are ignored', (t) => {
  const shard = new Harness();
  shard.acquire('me', replayRulesBegun);
  const runs = [1, 2].map(() => shard.client({ ...encode.submit({}), key: key('a') }));
  for (const run of runs) t.ok(shard.core.views.run(run));
  t.end();
});

t.test('only the latest ids are remembered', (t) => {
  const ids = new RequestIds(2);
  for (const [i, id] of ['a', 'b', 'c'].entries()) t.ok(ids.add(key(id), i));
  t.same(
    ['a', 'b', 'c'].map((id) => ids.find(id)),
    [undefined, 1, 2],
  );
  t.notOk(ids.add(key('b'), 9));
  t.equal(ids.find('b'), 1);
  t.end();
});
