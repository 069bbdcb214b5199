import { z } from 'zod';
import { ErrorCode } from '../../../src/base/errors.js';
import type { TaskdClient } from '../../../src/client/client.js';
import type { RunConditions } from '../../../src/client/jobs/run-conditions.js';
import { task } from '../../../src/worker/task.js';
import { onStage } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';

const key = { app: 'a', idempotencyKey: 'chat-1' };
const submit = { processor: 'chat', idempotencyMs: 0, retry: { attemptsMax: 1 } };

const withTask = (options: object) => ({ tasks: [task({ app: 'a', name: 'chat', ...options })] }) as never;

async function found({ runs }: TaskdClient, conditions: RunConditions): Promise<unknown[]> {
  const page = await runs.searchPage(conditions);
  return page.runs.map(({ id, awaitedSignals }) => [id, awaitedSignals?.map(({ name, about }) => [name, about])]);
}

t.test('an early or late approval keeps what it is about, and the run names it if it stays unread', (t) =>
  onStage(async ({ client: { runs }, worker }) => {
    const { id } = await runs.submit('a', { processor: 'pay' });
    await runs.signal(id, 'approval', true, { about: 'call-1' });
    t.match((await runs.timeline(id)).inbox, [{ name: 'approval', about: 'call-1' }]);
    await runs.signal(id, 'approval', false);
    await worker({ pay: async (_, { waitFor }) => (await waitFor('approval')).value });
    t.has(await runs.result(id), { value: false, unreadSignals: 1 });
    const lines: string[] = [];
    for await (const line of runs.logs(id)) lines.push(JSON.stringify(line));
    t.match(lines.join(), /approval\\" about \\"call-1/);
    for (const about of ['', 'a\nb', 'x'.repeat(1_000), 7 as never])
      await t.rejects(runs.signal(id, 'approval', true, { about }), { code: ErrorCode.INVALID, message: /about/ });
  }),
);

t.test('a search lists the runs that wait for a signal', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const { runs, bulk } = client;
    await worker({ wait: (names, { waitFor }) => waitFor(names), nap: (_, { sleep }) => sleep('approval', 60_000) });
    const ids: string[] = [];
    for (const names of ['approval', ['stop', 'approval'], 'other'])
      ids.push((await runs.submit('a', { processor: 'wait', arguments: names })).id);
    await runs.submit('a', { processor: 'nap' });
    await elapse(5_000);
    const awaited = [['approval', undefined]];
    t.same(await found(client, { waitsForSignal: 'approval' }), [
      [ids[1], awaited],
      [ids[0], awaited],
    ]);
    t.equal((await runs.count({ waitsForSignal: 'approval' })).total, 2);
    t.same(await found(client, { waitsForSignal: 'approval', waitsAbout: 'x' }), []);
    t.same(await found(client, { onlyMismatched: true }), []);
    await runs.signal(ids[0]!, 'approval');
    t.equal((await bulk.runs('a', 'cancel', { waitsForSignal: 'approval' })).ids.length, 1);
  }),
);

t.test('a name that no declaration lists fails its sender, also during a rolling deploy', (t) =>
  onStage(async ({ client: { runs }, worker, elapse, outage }) => {
    const deploy = (names?: string[]) => {
      const signals = names && Object.fromEntries(names.map((name) => [name, z.any()]));
      const run = (_: unknown, { sleep }: { sleep(name: string, ms: number): Promise<void> }) =>
        sleep('day', 86_400_000);
      return worker(undefined as never, withTask({ ...(signals && { signals }), run }));
    };
    const send = (name: string) => runs.signal(key, name, 1, { submit });
    const refusal = (names: string) => ({ code: ErrorCode.INVALID, message: new RegExp(`its signals are ${names}$`) });
    const first = await deploy(['say', 'old']);
    await elapse(100);
    await t.rejects(send('sya'), refusal('"old", "say"'));
    t.equal(await runs.withKey('a', 'chat-1'), undefined, 'no run was started');
    await send('say');
    await deploy(['say', 'new']);
    await elapse(100);
    await Promise.all([send('old'), send('new')]);
    await t.rejects(send('sya'), refusal('"new", "old", "say"'));
    await outage(1_000);
    await send('old');
    await first.stop();
    await elapse(31_000);
    await t.rejects(runs.signal((await runs.withKey('a', 'chat-1'))!.id, 'old'), refusal('"new", "say"'));
    await deploy();
    await elapse(100);
    await send('anything');
  }),
);

t.test('a run whose open wait has the name gets a signal that its task no longer lists', (t) =>
  onStage(async ({ client: { runs }, worker, elapse, outage }) => {
    const first = await worker({ chat: (_, { waitFor }) => waitFor('old') });
    const { id } = await runs.submit('a', { processor: 'chat' });
    await elapse(5_000);
    await first.stop();
    await worker(undefined as never, withTask({ signals: { say: z.any() }, run: () => new Promise(() => {}) }));
    await elapse(100);
    await outage(1_000);
    await t.rejects(runs.signal(id, 'odl'), { code: ErrorCode.INVALID });
    await runs.signal(id, 'old');
  }),
);

for (const remedy of ['replay', 'purge'] as const) {
  t.test(`a dead conversation is not replaced until its ${remedy}`, (t) =>
    onStage(async ({ client: { runs, dead }, worker, outage }) => {
      let isFixed = false;
      await worker({
        other: () => 1,
        chat: async (turns, { waitFor, restart }) => {
          if (turns === 1 && !isFixed) throw new Error('bug');
          await waitFor('say');
          return turns === 1 ? 'done' : restart(1);
        },
      });
      await runs.signal(key, 'say', 1, { submit });
      const { id } = (await runs.searchPage({ processor: 'chat' })).runs[0]!;
      t.equal((await runs.result(id)).state, 'DEAD');
      // These make the shard look for expired keys.
      for (const each of 'abcd') await runs.submit('a', { processor: 'other', idempotencyKey: each, idempotencyMs: 0 });
      await outage(1_000);
      const message = new RegExp(`dead letter ${id}.*dlq replay ${id}.*dlq purge ${id}`);
      await t.rejects(runs.signal(key, 'say', 2, { submit }), { code: ErrorCode.CONFLICT, message });
      await t.rejects(runs.ask(key, 'say', 2, { submit }), { code: ErrorCode.CONFLICT, message });
      isFixed = true;
      await dead[remedy](id);
      await runs.signal(key, 'say', 2, { submit });
      t.equal((await runs.count({ processor: 'chat' })).total, 2);
    }),
  );
}
