import { partitionKey } from '../../../../src/base/partition-key.js';
import type { GroupTopics } from '../../../../src/roles/broker/groups/broker-topics.js';
import type { Group } from '../../../../src/roles/broker/groups/core/group.js';
import { groupsToForget, roomyGroupsMax } from '../../../../src/roles/broker/groups/group-expiry.js';
import t from '../../../support/tap.js';

/** Partition 0 has records, those of partition 1 have expired, and partition 2 isn't served. */
const ends = [
  { start: 5, deletedEnd: 5, recordsEnd: 10 },
  { start: 12, deletedEnd: 10, recordsEnd: 12 },
];
const topics = { ends: (_: number, partition: number) => ends[partition] } as GroupTopics;

function group(name: string, partition: number, offset: number, idleSince: number): Group {
  return { name, idleSince, offsets: new Map([[partitionKey(7, partition), { offset, metadata: '' }]]) } as Group;
}

t.test('an unused group stays while its offsets matter, unless the coordinator is crowded', async (t) => {
  const unused = [
    group('kept', 0, 10, 3),
    group('missed', 1, 9, 1),
    group('done', 1, 10, 4),
    group('unknown', 2, 1, 2),
  ];
  const forgotten = (count: number): string[] => groupsToForget(unused, count, topics).map(({ name }) => name);
  t.same(forgotten(roomyGroupsMax + 1), ['done']);
  t.same(forgotten(roomyGroupsMax + 3), ['done', 'missed', 'unknown']);
});
