import { Groups } from '../../../src/client/topics/groups.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import { SeededRandom } from '../../../src/runtime/seeded-random.js';
import { ManualClock } from '../../support/manual-clock.js';
import t from '../../support/tap.js';

const { GROUP_STATE_EMPTY, GROUP_STATE_STABLE, GROUP_STATE_MOVING } = taskd.GroupState;

/** Two brokers lead the three partitions with the groups, and give these answers in turn. */
function answering(...answers: object[]) {
  const requests: object[] = [];
  const call = async (_: unknown, request: object) => ({ message: answers[requests.push(request) - 1] });
  const groups = new Groups({
    runtime: { clock: new ManualClock(), random: new SeededRandom(1) },
    callers: { to: () => ({ call }) },
    topics: {
      named: async () => ({ topicId: 1, partitions: 3 }),
      leader: (_: number, partition: number) => ({ host: partition < 2 ? 'a' : 'b', port: 1 }),
    },
  } as never);
  return { groups, requests };
}

t.test('list merges the groups of all brokers by name', async (t) => {
  const a = { group: 'a', state: GROUP_STATE_EMPTY, members: 0, assignor: '' };
  const b = { group: 'b', state: GROUP_STATE_STABLE, members: 1, assignor: 'range' };
  const c = { group: 'c', state: GROUP_STATE_MOVING, members: 2, assignor: 'sticky' };
  t.strictSame(await answering({ groups: [b, c] }, { groups: [a, c] }).groups.list(), [
    { name: 'a', state: 'EMPTY', members: 0, assignor: '' },
    { name: 'b', state: 'STABLE', members: 1, assignor: 'range' },
    { name: 'c', state: 'MOVING', members: 2, assignor: 'sticky' },
  ]);
});

t.test('describe joins its pages, adds up the lag, and tells offset 0 from no commit', async (t) => {
  const summary = { state: GROUP_STATE_MOVING, assignor: 'range' };
  const member = { memberId: 'm', instanceId: 'i', clientId: 'c', host: 'h', topics: ['orders', 'mails'] };
  const assigned = [
    { topicId: 7, partitions: [1, 2] },
    { topicId: 8, partitions: [3] },
  ];
  const orders = { topic: 'orders', partition: 1, committed: 0, logStart: 2, logEnd: 12, lag: 10, memberId: 'm' };
  const mails = { topic: 'mails', partition: 3, logStart: 4, logEnd: 9, lag: 5, memberId: '' };
  const { groups, requests } = answering(
    { summary, members: [{ ...member, assigned, beatAgeMs: 40 }], offsets: [{ ...orders, topicId: 7 }], more: true },
    { summary, members: [], offsets: [new taskd.GroupOffset({ ...mails, topicId: 8 })] },
  );
  const partitions = ['orders', 'orders', 'mails'].map((topic, i) => ({ topic, partition: i + 1 }));
  t.strictSame(await groups.describe('g'), {
    name: 'g',
    state: 'MOVING',
    assignor: 'range',
    lag: 15,
    members: [{ ...member, partitions, heardAgoMs: 40 }],
    partitions: [orders, { ...mails, committed: undefined }],
  });
  t.same(requests[1], { group: 'g', afterMember: 'm', afterTopicId: 7, afterPartition: 1 });
});

t.test('reset sends each kind of position, and tells offset 0 from no commit', async (t) => {
  const changes = [
    { partition: 1, from: 0, to: 5 },
    { partition: 2, to: 6 },
  ];
  for (const [to, sent] of [
    ['earliest', { to: taskd.ResetTo.RESET_TO_START }],
    [{ timeMs: 0 }, { to: taskd.ResetTo.RESET_TO_TIME, timeMs: 0 }],
    [{ offset: 0 }, { to: taskd.ResetTo.RESET_TO_OFFSET, offset: 0 }],
  ] as const) {
    const { groups, requests } = answering({ changes });
    t.strictSame(await groups.reset('g', { topic: 'orders', to }), [changes[0], { ...changes[1], from: undefined }]);
    t.same(requests, [{ group: 'g', topic: 'orders', partitions: [], dryRun: false, ...sent }]);
  }
});

t.test('reset moves no offset if the list of partitions is empty', async (t) => {
  const { groups, requests } = answering({ changes: [{ partition: 0, to: 0 }] });
  t.strictSame(await groups.reset('g', { topic: 'orders', to: 'earliest', partitions: [] }), []);
  t.strictSame(requests, []);
});
