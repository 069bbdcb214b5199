import t from '../../support/tap.js';
import { ScriptedClient } from './scripted-client.js';

t.test('alarms about servers come first, and go to all receivers unless they name some', async (t) => {
  const slow = { kind: 'slow', app: 'shop', job: 'j', processor: 'p', sinceMs: 1, error: 'no', limit: 2, ready: 3 };
  const failing = { error: 'refused', failingSinceMs: 7, waiting: 8 };
  const unhealthy = { kind: 'unhealthy', server: 's1', sinceMs: 4, receivers: ['mail'] };
  const stalled = { kind: 'stalled', server: 's2', sinceMs: 5 };
  const { alarms } = new ScriptedClient({
    'alarms.list': () => ({
      alarms: [
        { ...slow, shard: 5, run: 0, receivers: ['chat'] },
        { ...slow, worker: 'w' },
      ],
      schedulerAlarms: [{ ...unhealthy, problems: ['one', 'two'] }, stalled],
      receivers: [{ receiver: 'chat', ...failing }, { receiver: 'mail' }],
      more: 6,
    }),
  });
  const empty = { app: '', job: '', processor: '', run: '', error: '', limit: 0, ready: 0 };
  t.same(await alarms.list(), {
    alarms: [
      { ...empty, ...unhealthy, error: 'one\ntwo' },
      { ...empty, ...stalled, receivers: ['chat', 'mail'] },
      { ...slow, run: '5:0', receivers: ['chat'] },
      { ...slow, run: '', worker: 'w', receivers: [] },
    ],
    more: 6,
    receivers: [
      { name: 'chat', ...failing },
      { name: 'mail', error: '', failingSinceMs: 0, waiting: 0 },
    ],
  });
});

t.test('a test message has 30 s for one try, so that a slow receiver gets it only once', async (t) => {
  const tries: unknown[] = [];
  const { alarms } = new ScriptedClient({
    'alarms.testReceiver': ({ receiver }: { receiver: string }, options) => {
      tries.push([receiver, options?.deadlineMs]);
      return {};
    },
  });
  await alarms.test('chat');
  t.same(tries, [['chat', 30_000]]);
});
