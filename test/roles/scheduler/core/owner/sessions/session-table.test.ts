import { SessionTable } from '../../../../../../src/roles/scheduler/core/owner/sessions/session-table.js';
import { ShardState } from '../../../../../../src/roles/scheduler/core/tables/shard-state.js';
import { BatchClass } from '../../../../../../src/storage/batch/header.js';
import t from '../../../../../support/tap.js';
import { encode, Harness } from '../../harness.js';

t.test('closed sessions do not accumulate in the heap of an empty queue', (t) => {
  const state = new ShardState(0, 10, 10, 1_000);
  const sessions = new SessionTable(state, () => {});
  const queue = state.queues.at(state.queues.internName(7, 'p'));
  const attach = (sessionId: number, workerId: string) => {
    const session = sessions.attach({
      sessionId,
      appId: 7,
      workerId,
      incarnation: 1,
      processors: ['p'],
      capacity: 4,
      weight: 100,
    });
    session.isReady = true;
    session.lastPongMs = 0;
    sessions.makeAvailable(session, 0);
    return session;
  };
  const staying = Array.from({ length: 10 }, (_, i) => attach(i, `staying-${i}`));
  for (let i = 0; i < 1_000; i++) sessions.detach(attach(100 + i, `passing-${i % 3}`));
  t.ok(sessions.candidates(queue) < 100, `${sessions.candidates(queue)} sessions in the heap`);
  const picked = new Set<unknown>();
  for (let i = 0; i < 20; i++) {
    const session = sessions.pick(queue, 0)!;
    sessions.useCredit(session, queue);
    picked.add(session);
  }
  t.same(picked, new Set(staying), 'the remaining sessions take turns');
  t.end();
});

t.test('thousands of queues without a worker do not delay the runs of other queues', (t) => {
  const h = new Harness();
  h.acquire();
  const submits = Array.from({ length: 5_000 }, (_, i) => encode.submit({ processor: `nobody-${i}`, priority: 9 }));
  h.append(submits, BatchClass.CLIENT);
  h.worker('w', { capacity: 64 });
  for (let i = 0; i < 50; i++) h.client(encode.submit({}));
  t.equal(h.take('dispatch').length, 50);
  t.end();
});
