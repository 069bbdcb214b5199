/** What a client gets from a flow with a mailbox: replies, the status, and restarts. */
import { ErrorCode } from '../../../src/base/errors.js';
import { inFlightCallsMax } from '../../../src/base/limits.js';
import { task } from '../../../src/worker/worker.js';
import { onStage, range, type Stage } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';
import { listed } from './scripted-runs.js';

const { CONFLICT, DEADLINE } = ErrorCode;

const box = task({
  app: 'a',
  name: 'box',
  idempotencyKey: ({ name }: { name: string; round?: number }) => name,
  idempotencyMs: 0,
  async run({ name, round = 0 }, { waitFor, setStatus, restart, sleep }) {
    for (;;) {
      const message = await waitFor(['echo', 'status', 'nap', 'restart', 'end']);
      if (message.name === 'end') return round;
      if (message.name === 'restart') return restart({ name, round: round + 1 });
      if (message.name === 'status') await setStatus(message.value);
      if (message.name === 'nap') await sleep('nap', 200_000);
      await message.reply(message.value);
    }
  },
});
const args = { name: 'one' };
const work = ({ worker }: Stage) => worker({}, { tasks: [box] } as object);

t.test('an ask resolves with its reply, by task, key and id', (t) =>
  onStage(async (stage) => {
    const { client } = stage;
    await work(stage);
    for (const value of [{ a: 1 }, undefined, null, Buffer.of(49), 'x'.repeat(100_000)])
      t.strictSame(await client.ask(box, args, 'echo', value), value);
    const { id } = (await client.runs.withKey('a', 'box:one'))!;
    t.equal(await stage.newClient().runs.ask(id, 'echo', 1, { idempotencyKey: 'once' }), 1);
    await client.signal(box, args, 'restart');
    t.equal(await client.runs.ask({ app: 'a', idempotencyKey: 'box:one' }, 'echo', 2, { idempotencyKey: 'once' }), 1);
    await t.rejects(client.ask(box, args, 'end'), { code: CONFLICT, message: /without a reply/ });
  }),
);

t.test('an ask follows its signal to the next run, and waits through an outage', (t) =>
  onStage(async (stage) => {
    const { client } = stage;
    const { id } = await client.signal(box, args, 'end');
    const reply = client.ask(box, args, 'nap', 'rested');
    await stage.elapse(1_000);
    await work(stage);
    t.match(await client.runs.result(id), { value: 0 });
    await stage.outage(150_000);
    t.equal(await reply, 'rested');
    const next = await client.signal(box, args, 'end');
    t.not(next.id, id);
    const ended = await client.runs.result(next.id);
    t.same(client.decode(ended.arguments), args);
    t.match(await listed(client.runs.watch(next.id)), [{ type: 'end', run: { value: 0 } }]);
  }),
);

t.test('a timeout or an abort ends only the wait', (t) =>
  onStage(async (stage) => {
    const { client } = stage;
    const once = { idempotencyKey: 'once' };
    await t.rejects(client.ask(box, args, 'echo', 1, { ...once, timeoutMs: 500 }), {
      code: DEADLINE,
      message: /has got/,
    });
    const controller = new AbortController();
    void stage.elapse(500).then(() => controller.abort(new Error('enough')));
    await t.rejects(client.ask(box, args, 'echo', 2, { ...once, signal: controller.signal }), /enough/);
    await work(stage);
    t.equal(await client.ask(box, args, 'echo', 3, once), 1);
  }),
);

t.test('more open asks than a connection has calls leave room for other calls', (t) =>
  onStage(async ({ client, elapse }) => {
    const count = inFlightCallsMax + 10;
    const asks = Promise.allSettled(range(count).map((i) => client.ask(box, args, 'echo', i)));
    await elapse(2_000);
    const { id } = (await client.runs.withKey('a', 'box:one'))!;
    t.match(await client.runs.cancel(id), { unreadSignals: count });
    t.ok((await asks).every((each) => each.status === 'rejected' && each.reason.code === CONFLICT));
  }),
);

t.test('a run has its status and restarts, also in the history, until it is erased', (t) =>
  onStage(
    async (stage) => {
      const { client } = stage;
      const { runs } = client;
      await work(stage);
      for (const status of [{ count: 1 }, 'x'.repeat(20_000)]) {
        const { id } = await client.submit(box, args);
        t.notOk(['status', 'restarts', 'unreadSignals'].some(Object.hasOwn.bind(null, await runs.get(id))));
        await client.ask(box, args, 'status', status);
        t.match((await runs.steps(id)).slice(0, 3), [
          { signals: ['echo', 'status', 'nap', 'restart', 'end'], signal: 'status' },
          { role: 'status', value: status },
          { role: 'reply' },
        ]);
        const watched = listed(runs.watch(id));
        for (const name of ['restart', 'unknown', 'end']) await runs.signal(id, name);
        const expected = { status, restarts: 1, unreadSignals: 1, value: 1 };
        t.match(await runs.result(id), expected);
        t.match((await watched).at(-1), { run: expected });
        for (const name of range(6).map(String)) {
          await runs.result((await client.signal(box, { name }, 'end')).id);
          await stage.elapse(600);
        }
        t.notOk((await runs.list('a')).some((run) => run.id === id));
        for (const run of [await runs.get(id), await runs.result(id)]) {
          t.match(run, expected);
          t.same(client.decode(run.arguments), { ...args, round: 1 });
        }
        t.notOk((await listed(runs.search({ app: 'a' }))).some((run) => 'status' in run));
        await runs.erase(id);
        t.equal((await runs.get(id)).status, undefined);
      }
    },
    { endedRunsMax: 1 },
  ),
);

t.test('the result of an own run that has restarted has its last arguments', (t) =>
  onStage(async (stage) => {
    const { client } = stage;
    await work(stage);
    const { id } = await client.submit(box, args);
    for (const name of ['restart', 'end']) await client.runs.signal(id, name);
    t.same(client.decode((await client.runs.result(id)).arguments), { ...args, round: 1 });
  }),
);
