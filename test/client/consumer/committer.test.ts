import { ErrorCode, TaskdError } from '../../../src/base/errors.js';
import { Committer } from '../../../src/client/consumer/committer.js';
import { OpenPartition } from '../../../src/client/consumer/open-partition.js';
import { PartitionWork } from '../../../src/client/consumer/work-queue.js';
import type { LeaderCaller } from '../../../src/link/group/leader-caller.js';
import { readOffsetNote } from '../../../src/model/offset-note.js';
import { ManualClock } from '../../support/manual-clock.js';
import t from '../../support/tap.js';

function setUp() {
  const asked: { epoch: number; reject: (error: Error) => void }[] = [];
  const leaders = {
    askCoordinator: (_group: string, _method: unknown, { memberEpoch }: { memberEpoch: number }) =>
      new Promise((_resolve, reject) => asked.push({ epoch: memberEpoch, reject })),
  } as unknown as LeaderCaller;
  const state = { epoch: 5, unknown: 0 };
  const committer = new Committer(new ManualClock(), leaders, 'g', 'm', {
    partitions: () => [],
    epoch: () => state.epoch,
    unknown: () => {
      state.unknown++;
    },
    refused: () => {},
  });
  const partition = new OpenPartition('orders', 7, 0);
  return { asked, state, commit: () => committer.commitExactly([{ partition, offset: 1 }], 1_000) };
}

const unknown = new TaskdError(ErrorCode.UNKNOWN_MEMBER, 'no such member');

t.test('`unknown` is called if the coordinator does not know the member that commits', async (t) => {
  const { asked, state, commit } = setUp();
  const committed = commit();
  asked[0]!.reject(unknown);
  await t.rejects(committed, { code: ErrorCode.UNKNOWN_MEMBER });
  t.equal(state.unknown, 1);
});

t.test("an answer to a commit of an earlier membership doesn't end the current one", async (t) => {
  const { asked, state, commit } = setUp();
  const committed = commit();
  state.epoch = 9;
  asked[0]!.reject(unknown);
  await t.rejects(committed, { code: ErrorCode.UNKNOWN_MEMBER });
  t.equal(asked[0]!.epoch, 5);
  t.equal(state.unknown, 0);
});

t.test('an empty partition keeps its note of a crash until its reader has reached the end of the log', async (t) => {
  const notes: string[] = [];
  const askCoordinator = async (_group: string, _method: unknown, { offsets }: { offsets: { metadata: string }[] }) => {
    notes.push(...offsets.map(({ metadata }) => metadata));
    return { results: [] };
  };
  const reader = { hasCaughtUp: false };
  const opened = {
    work: new PartitionWork(7, 0, 1),
    committedEnd: 1,
    note: readOffsetNote('began 1'),
    crashes: 'began 1',
    reader,
  };
  const partition = Object.assign(new OpenPartition('orders', 7, 0), opened);
  const events = { partitions: () => [partition], epoch: () => 1, unknown: () => {}, refused: () => {} };
  const committer = new Committer(new ManualClock(), { askCoordinator } as unknown as LeaderCaller, 'g', 'm', events);
  await committer.commit(1_000);
  t.strictSame(notes, []);
  reader.hasCaughtUp = true;
  await committer.commit(1_000);
  t.strictSame(notes, ['']);
});
