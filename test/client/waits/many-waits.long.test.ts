import { inFlightCallsMax } from '../../../src/base/limits.js';
import { logReadersMax } from '../../../src/model/run-log-limits.js';
import { onStage, range } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';
import { listed } from '../jobs/scripted-runs.js';
import { spied, submitted, waitersOf } from './spied-client.js';

for (const isFull of [false, true]) {
  t.test(`more waits than a connection has calls leave room for other calls (the scheduler is full: ${isFull})`, (t) =>
    onStage(async (stage) => {
      await stage.worker({ quick: () => 1 });
      const [id] = await submitted(stage, 1);
      const { runs } = spied(stage, isFull).client;
      const results = range(inFlightCallsMax + 100).map(() => runs.result(id!));
      const watches = range(500).map(() => listed(runs.watch(id!)));
      await stage.elapse(6_000);
      t.equal((await runs.get(id!)).state, 'READY');
      t.equal((await runs.result((await runs.submit('a', { processor: 'quick' })).id, 5_000)).value, 1);
      await runs.cancel(id!);
      t.ok((await Promise.all(results)).every(({ state }) => state === 'CANCELLED'));
      t.ok((await Promise.all(watches)).every((events) => events.at(-1)!.type === 'end'));
      t.equal(waitersOf(stage), 0);
    }),
  );
}

t.test('more watchers than a scheduler has places for readers of logs get a line while their run executes', (t) =>
  onStage(async (stage) => {
    const { elapse } = stage;
    await stage.worker({
      async slow(_, { log }) {
        await elapse(5_000);
        log('line');
        await elapse(600_000);
      },
    });
    const [id] = await submitted(stage, 1);
    const { client, calls } = spied(stage);
    let lines = 0;
    for (const _ of range(3 * logReadersMax)) {
      void (async () => {
        for await (const { type } of client.runs.watch(id!)) if (type === 'log') lines++;
      })();
    }
    await elapse(7_000);
    t.equal(lines, 3 * logReadersMax);
    calls.length = 0;
    await elapse(60_000);
    t.same(new Set(calls), new Set(['scheduler.pollWaits']));
  }),
);

t.test('results that do not fit into one answer all arrive', (t) =>
  onStage(async (stage) => {
    const [id] = await submitted(stage, 1);
    const { runs } = spied(stage).client;
    const results = Promise.all(range(200).map(() => runs.result(id!)));
    await stage.elapse(1_000);
    await stage.worker({ slow: () => 'x'.repeat(60_000) });
    t.ok((await results).every(({ value }) => (value as string).length === 60_000));
  }),
);
