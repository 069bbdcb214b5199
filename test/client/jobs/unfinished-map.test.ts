/** The caller of a map dies while it sends the items. */
import { ErrorCode } from '../../../src/client/client.js';
import { Submitter } from '../../../src/client/jobs/submitter.js';
import { onStage, type Stage } from '../../roles/scheduler/policy-world.js';
import { spy } from '../../support/spy.js';
import t, { type Test } from '../../support/tap.js';

const items = Array.from({ length: 2_001 }, (_, i) => i);
const map = { processor: 'part', items, summary: 'sum', idempotencyKey: 'all' };

/** The items go in windows of 2,000. The caller dies when it takes the last one, after the answers to the others. */
async function begun(t: Test, { client, program }: Stage): Promise<string> {
  const reached = Promise.withResolvers<void>();
  let isFirst = true;
  spy(t, Submitter.prototype, 'map', (_self, _app, _record, encoded) => {
    const last = encoded.at(-1);
    const get = () => {
      kill();
      reached.resolve();
      return last;
    };
    if (isFirst) Object.defineProperty(encoded, encoded.length - 1, { get });
    isFirst = false;
  });
  const kill = program((own) => own.runs.map('a', map));
  await reached.promise;
  return (await client.runs.withKey('a', 'all'))!.id;
}

t.test('the map ends and says so, and the same call completes it', (t) =>
  onStage(async (stage) => {
    const { runs } = stage.client;
    const id = await begun(t, stage);
    const done: unknown[] = [];
    await stage.worker({ part: (item) => void done.push(item), sum: () => done.length });
    await stage.elapse(30_000);
    await stage.outage(1_000);
    await stage.elapse(45_000);
    t.equal((await runs.get(id)).state, 'SCHEDULED', 'its caller gets a whole minute after an outage');
    t.match(await runs.result(id), { state: 'DEAD', error: /of its 2001 items have not arrived/ });
    await t.rejects(runs.map('a', { ...map, items: items.toReversed() }), { code: ErrorCode.CONFLICT });
    const again = await runs.map('a', map);
    t.match(await runs.result(again.id), { value: items.length, replayOf: id });
    t.same(await runs.map('a', map), again);
    t.same(await stage.client.dead.list('a'), []);
  }),
);

for (const isPurged of [false, true]) {
  t.test(`a repeat ${isPurged ? 'is refused after a purge' : 'completes a map that was replayed in vain'}`, (t) =>
    onStage(async (stage) => {
      const { runs, dead } = stage.client;
      const id = await begun(t, stage);
      await stage.worker({ part() {}, sum: () => 'all' });
      await runs.result(id);
      const { id: replay } = await dead.replay(id);
      t.match(await runs.result(replay), { state: 'DEAD' });
      await t.rejects(runs.map('a', { ...map, items: items.toReversed() }), { message: /other items/ });
      if (isPurged) await dead.purge(replay);
      const again = runs.map('a', map);
      if (isPurged) await t.rejects(again, { code: ErrorCode.CONFLICT, message: /use another idempotency key/ });
      else t.match(await runs.result((await again).id), { value: 'all' });
    }),
  );
}
