import type { Edit, MutantList } from './mutant.js';

const edit = (file: string, find: string, replace: string): Edit => [`roles/broker/replicas/${file}.js`, find, replace];

/** The safety rules of the driver that replicates partitions. Those of Raft itself are in raft.ts. */
export const replicasMutants: MutantList = {
  subject: 'replicas',
  simulation: 'replicas',
  seeds: 150,
  mutants: [
    {
      name: 'a reply before the sync',
      edits: [edit('replica-log', 'replies[0].end <= this.log.syncedEnd', 'true')],
    },
    {
      name: "the leader's own sync counts as a commit",
      edits: [
        edit('raft-driver', 'Math.min(this.raft.log.committedEnd, this.disk.log.syncedEnd)', 'this.disk.log.syncedEnd'),
      ],
    },
    {
      name: 'reads from memory go beyond the commit',
      edits: [edit('leading', 'this.#isAllCommitted ? chunks : this.#committedIn(chunks)', 'true ? chunks : []')],
    },
    {
      name: 'the recovery point passes the commit',
      edits: [['storage/log/partition-log.js', 'this.#truncationEnd, this.committedEnd)', 'this.#truncationEnd)']],
    },
    {
      name: 'a clean stop counts the whole log as committed',
      edits: [['storage/log/partition-log.js', ' && this.#logEnd <= this.committedEnd', '']],
    },
    {
      name: 'the vote is not stored',
      edits: [edit('replica-log', '...keeper.state.raft, vote, isDamaged', '...keeper.state.raft, vote: 0, isDamaged')],
    },
    {
      name: 'a reply does not wait for the stored term',
      edits: [edit('replica-log', 'return keeper.store({ term,', 'return keeper.change({ term,')],
    },
    {
      name: 'a broker that has lost its disk votes',
      edits: [edit('joining', 'const isDamaged = seenStamp > 0;', 'const isDamaged = false;')],
    },
    {
      name: 'a replica that was emptied for its repair votes',
      edits: [edit('replica', 'isDamaged: true', 'isDamaged: false')],
    },
    {
      name: 'an older copy of a folder is accepted',
      edits: [edit('peers', 'sender.stamp < stamps.seenOf(link.id)', 'false')],
    },
    {
      name: 'a follower trims without a snapshot',
      edits: [
        edit('raft-driver', 'snapshot.end >= snapshotEnd || isStuck', 'true'),
        edit('raft-driver', 'this.raft.log.committedEnd, this.snapshot.end)', 'this.raft.log.committedEnd)'),
      ],
    },
    {
      name: 'a follower restarts its log without a snapshot',
      edits: [edit('raft-driver', 'kind === Kind.REPLICA_RESTART && snapshot.end < snapshotEnd', 'false')],
    },
    {
      name: "the term at a trimmed log's start is not stored",
      edits: [edit('raft-driver', 'startTerm: start.term', 'startTerm: 0')],
    },
    {
      name: 'a conflicting end is not truncated on disk',
      edits: [edit('replica-log', 'await this.log.truncateTo(end);', '')],
    },
    {
      name: 'the leader serves without a lease',
      edits: [edit('terms', ' && logs.hasLease', '')],
    },
    {
      name: 'the lease outlasts an election',
      edits: [edit('replica-set', 'const leaseMs = 400;', 'const leaseMs = 4_000;')],
    },
    {
      name: 'a new leader serves before its log is committed',
      edits: [
        edit('replica', 'const isLeader = raft.isEstablished &&', "const isLeader = raft.role === 'leader' &&"),
        edit('replica', ' || driver.committedEnd < raft.log.end', ''),
      ],
    },
    {
      name: 'the founder shares its vote with empty replicas',
      edits: [edit('joining', 'isDamaged, voters, startOffset: 0', 'isDamaged, voters: 0b1110, startOffset: 0')],
    },
    {
      name: 'a leader sleeps although a follower lacks records',
      edits: [edit('replica', 'peersUp.every((id) => this.#hasAll(raft, id))', 'true')],
    },
  ],
};

/** The safety rules by which three brokers become five. */
export const growthMutants: MutantList = {
  subject: 'growth',
  simulation: 'growth',
  seeds: 100,
  mutants: [
    {
      name: 'a new partition begins with the voters in the list',
      edits: [edit('replica-set', 'isDamaged: false, voters,', 'isDamaged: false, voters: 2 ** (this.count + 1) - 2,')],
    },
    {
      name: "a follower ignores the voters of a new partition's leader",
      edits: [edit('replica-set', 'fields.voters || this.members.founders', 'this.members.founders')],
    },
    {
      name: 'an added broker takes the long list for the founders',
      edits: [edit('joining', 'member.firstCount', 'id > 3 ? 5 : member.firstCount')],
    },
    {
      name: 'the long list is not stored',
      edits: [edit('peers', 'await stamps.save(1, { count: length });', '')],
    },
    {
      name: 'a folder with the long list starts with the short one',
      edits: [edit('growth', ' && file.count <= count', '')],
    },
    {
      name: 'an empty folder joins with the short list',
      edits: [edit('growth', '(isShorter && isMember)', 'isShorter')],
    },
  ],
};

/** The rules for an owner in the leader's process. */
export const leadersMutants: MutantList = {
  subject: 'leaders',
  simulation: 'leaders',
  seeds: 40,
  mutants: [
    {
      name: 'the owner acts on records that only its own broker has synced',
      edits: [
        edit('raft-driver', 'Math.min(this.raft.log.committedEnd, this.disk.log.syncedEnd)', 'this.disk.log.syncedEnd'),
      ],
    },
    {
      name: 'an answer without records never completes',
      edits: [['net/rpc/own-server.js', 'parts.length === 0 ? [noBytes] : parts', 'parts']],
    },
    {
      name: 'a reader that has paused never continues',
      edits: [['roles/scheduler/shard/lazy-subscription.js', 'this.#subscription.hold(false);', '']],
    },
  ],
};
