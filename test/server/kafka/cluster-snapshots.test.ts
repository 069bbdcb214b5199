import { type ClusterChange, ClusterRecords, jsonRecord } from '../../../src/server/kafka/cluster-record.js';
import { ClusterSnapshots } from '../../../src/server/kafka/cluster-snapshots.js';
import { messageBytesMin } from '../../../src/server/kafka/message-limit.js';
import type { NewRecord, StoredRecord } from '../../../src/storage/batch/record.js';
import t from '../../support/tap.js';

function read(log: readonly NewRecord[], start = 0): { records: ClusterRecords; snapshots: ClusterSnapshots } {
  const records = new ClusterRecords();
  const snapshots = new ClusterSnapshots(records, start);
  for (let offset = start; offset < log.length; offset++) snapshots.replay({ ...log[offset], offset } as StoredRecord);
  return { records, snapshots };
}

const snapshotOf = (log: readonly NewRecord[], id: number): NewRecord[] => read(log).snapshots.take(log.length, id);
const tokens = (put: string[], drop: string[] = []): NewRecord =>
  jsonRecord({ kind: 'tokens', authority: 'h', put: put.map((id) => ({ id })), drop } satisfies ClusterChange);

const changes: ClusterChange[] = [
  { kind: 'created' },
  { kind: 'topic', topic: { name: 'taskd.jobs', uuid: 'u', topicId: 7, bases: [3] }, replaces: undefined },
  { kind: 'authority', hash: 'h', replaces: undefined },
  { kind: 'bucket', origin: 's3://b', isMoved: false },
];
const before = [...changes.map(jsonRecord), tokens(['a', 'b', '名'.repeat(400_000)])];

t.test('a trimmed log leads to the same state, whatever is written during a snapshot', async (t) => {
  const [first, ...rest] = snapshotOf(before, 1);
  t.ok([first!, ...rest].every(({ value }) => value!.length < messageBytesMin));
  const older = snapshotOf(before.slice(0, -1), 2);
  const unfinished = snapshotOf(before, 3).slice(0, 2);
  const log = [...before, tokens(['c'], ['a']), ...older, first!, ...unfinished, tokens([], ['c']), ...rest];
  log.push(tokens(['d']));
  const { records, snapshots } = read(log, before.length);
  t.ok(records.toText() === read(log).records.toText());
  t.match(records, { phase: 'open', authority: 'h', bucket: 's3://b' });
  t.strictSame(
    [...records.tokens.keys()].map((id) => id[0]),
    ['b', '名', 'd'],
  );
  t.strictSame([snapshots.isDue(before.length + 4_999), snapshots.isDue(before.length + 5_000)], [false, true]);
});

t.test('a snapshot counts only if it is complete, and no later record is missing', async (t) => {
  const log = [...before, tokens([], ['a']), ...snapshotOf(before, 1)];
  t.equal(read(log.slice(0, -1)).snapshots.latestAt, 0);
  t.equal(read(log, before.length + 1).records.phase, 'new');
});
