/** The requests that an HTTP worker sends together, and how long its flows linger. */
import { openHttpServer } from '../../support/http-server.js';
import t, { type Test } from '../../support/tap.js';

const { ask } = await openHttpServer(t);

type Answer = { id: number; answer?: { name: string; steps: object[] }; status?: number };

/** Logs in, and takes one run. `send` resolves with the answers that one request brings, and `all` with those of its items. */
async function take(t: Test, app: string, slots = 2) {
  const run = (await ask('POST', `/apps/${app}/runs`, { body: { processor: 'p' } })).body.id;
  const profile = { processors: ['p'], steps: true, announcesSteps: true, slots };
  const { id: worker } = (await ask('POST', `/apps/${app}/workers`, { body: profile })).body;
  t.teardown(() => ask('DELETE', `/workers/${worker}`));
  const [{ leaseToken }] = (await ask('POST', `/workers/${worker}/take`, { body: {} })).body.runs;
  const post = (operation: string, body: object) => ask('POST', `/workers/${worker}/${operation}`, { body });
  const send = async (...items: object[]): Promise<Answer[]> =>
    (await post('requests', { requests: items.map((each) => ({ leaseToken, ...each })) })).body.answers;
  const all = async (...items: object[]): Promise<Answer[]> => {
    const answers = await send(...items.map((each, id) => ({ id, ...each })));
    while (answers.length < items.length) answers.push(...(await send()));
    return answers.sort((a, b) => a.id - b.id);
  };
  const linger = async (knownEntries: number) =>
    (await post('changes', { leaseToken, knownEntries, lingers: true })).body;
  return { run, post, send, all, linger };
}

t.test('each item has its own outcome, and keeps the types of its value', async (t) => {
  const { all } = await take(t, 'own');
  const date = '2020-01-01T00:00:00.000Z';
  const answers = await all(
    { operation: 'steps', name: 'a', result: [date], resultTypes: 'dates' },
    { operation: 'steps', name: 'a' },
    { operation: 'sleeps', name: 'b' },
    { operation: 'calls', name: 'c', run: { processor: 'child', arguments: { n: 1 } } },
    { operation: 'output', index: 0, values: [{ value: 1 }] },
    { operation: 'steps', name: 'd', leaseToken: 999_999 },
    { operation: 'exchange' },
    { operation: 'logs', text: 'line' },
  );
  t.match(answers, [
    { answer: { name: 'a', value: [date], valueTypes: 'dates' } },
    { status: 400, error: { code: 'INVALID', message: /"a" is used twice/ } },
    { status: 400, error: { message: /either delayMs or until/ } },
    { answer: { name: 'c', state: 'waiting' } },
    { answer: { roomBytes: Number } },
    { status: 404 },
    { status: 400, error: { message: /must be one of .*steps/ } },
    { answer: null },
  ]);
});

t.test('an item that waits holds back no other, and its answer comes with a later request', async (t) => {
  const { run, send, all } = await take(t, 'later');
  await all({ operation: 'waits', name: 'go' });
  const held = send({ id: 1, operation: 'changes', knownEntries: 1 }, { id: 2, operation: 'starts', name: 'a' });
  t.same(await held, [{ id: 2, answer: { mayBegin: true } }]);
  await ask('POST', `/runs/${run}/signals`, { body: { name: 'go', value: 7 } });
  t.match(await send(), [{ id: 1, answer: { steps: [{ signal: 'go', value: 7 }] } }]);
});

t.test('a call announces itself, so a pause keeps its child from being submitted', async (t) => {
  const { all, linger } = await take(t, 'paused');
  await ask('POST', '/apps/paused/pause', { body: {} });
  t.match(await all({ operation: 'calls', name: 'c', run: { processor: 'child' } }), [
    { answer: { state: 'waiting' } },
  ]);
  t.same(await linger(0), { steps: [], entries: 0, mustLeave: true });
});

t.test('a request with too many items is refused whole', async (t) => {
  const { post } = await take(t, 'many');
  const requests = Array.from({ length: 1_001 }, (_, id) => ({ id, operation: 'logs' }));
  t.match(await post('requests', { requests }), { status: 400, body: { error: { message: /1000/ } } });
});

t.test('a flow lingers through a short sleep, but not beside a long one or in a full worker', async (t) => {
  // On a busy machine, a sleep can end before its linger begins, or too late for it. So each case gets several tries.
  const lingerBeside = async (app: string, slots: number, delayMs: number, mustLeave?: true) => {
    for (let i = 0; ; i++) {
      const { all, linger } = await take(t, `${app}-${i}`, slots);
      await all({ operation: 'sleeps', name: 'nap', delayMs });
      const answer = await linger(1);
      if (answer.mustLeave === mustLeave || i === 9) return answer;
    }
  };
  t.match(await lingerBeside('roomy', 2, 100), { steps: [{ name: 'nap', state: 'succeeded' }], mustLeave: undefined });
  t.same(await lingerBeside('long', 2, 3_000, true), { steps: [], entries: 1, mustLeave: true });
  t.same(await lingerBeside('full', 1, 900, true), { steps: [], entries: 1, mustLeave: true });

  const working = await take(t, 'working');
  await working.all({ operation: 'sleeps', name: 'long', delayMs: 60_000 });
  const stay = { id: 1, operation: 'changes', knownEntries: 1, lingers: true, mayBeAtWork: true };
  t.match(
    await working.send(stay, { id: 2, operation: 'logs' }),
    { length: 1, 0: { id: 2 } },
    'work outside steps stays',
  );
});
