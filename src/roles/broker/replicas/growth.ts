/**
 * The rules by which a running cluster grows from three brokers to five. The *first* brokers are those with which the
 * cluster was founded. The others are *added*.
 *
 * ```
 *  short list ◀──restart──▶ long list ──all first brokers have it, and an added one calls──▶ long list, stored
 * ```
 *
 * 1. The first brokers are restarted with the long list, one after the other. Meanwhile, brokers with either list work
 *    together. The list only says where brokers are. Who votes is in the logs.
 * 2. A first broker answers an added one only after it has stored the length of the long list in its file `brokers`.
 *    From then on, it can't start with the short list. An added broker needs the answers of all others to join. So no
 *    broker runs with the short list once an added broker is a member.
 * 3. An added broker is a learner of each partition, until the partition's leader promotes it (see replica.ts).
 *
 * All replicas of a partition must begin with the same voters. Otherwise two majorities that don't overlap could each
 * elect a leader. So these voters never depend on the list. They are the first brokers, unless the record that created
 * the topic names others (see `FirstVoters`). A replica may also begin with voters that its group has committed later.
 * It then can't win an election too early: a majority of those voters has the record of that change.
 */
import { ErrorCode, Retry, TaskdError } from '../../../base/errors.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { type Address, formatAddress } from '../../../runtime/net.js';
import type { FirstVoters } from '../topics/cluster-shard.js';
import type { BrokersFile } from './brokers-file.js';
import type { Members } from './entries.js';

const { BrokerFolder } = taskd;

const shortCount = 3;
const longCount = 5;

/** The brokers of a cluster. */
export interface BrokerList {
  readonly addresses: readonly Address[];
  /** This broker's position in `addresses`, from 1. */
  readonly id: number;
}

/** Throws CONFLICT unless the broker that has written `file` may start with this list. */
export function checkOwnList(folder: string, file: BrokersFile, { id, addresses }: BrokerList): void {
  const count = addresses.length;
  if (file.id === id && file.count <= count) return;
  const text = `${folder} belongs to broker ${file.id} of ${file.count}, but --brokers makes this broker ${id} of ${count}`;
  const remedy =
    file.id === id ? `name all ${file.count} brokers; a cluster can't shrink` : 'correct --brokers or --data';
  throw new TaskdError(ErrorCode.CONFLICT, `${text}: ${remedy}`);
}

/**
 * Throws unless the list of `sender` fits this broker's `list`. `to` is this broker's position in the sender's list.
 * `file` is undefined unless this broker is a member. The error is NOT_READY if the sender only has to wait.
 */
export function checkOtherList(
  list: BrokerList,
  file: BrokersFile | undefined,
  sender: taskd.BrokerIdentity,
  to: number,
): void {
  const { id, addresses } = list;
  const count = addresses.length;
  const isMember = sender.folder === BrokerFolder.FOLDER_MEMBER;
  const isLonger = sender.count === longCount && count === shortCount;
  const isShorter = sender.count === shortCount && count === longCount;
  const isInPlace = to === id && sender.id !== id && sender.id >= 1 && sender.id <= sender.count;
  if (isInPlace && isLonger && sender.id > count) throw notYet();
  // A broker with the short list must not found or join: it wouldn't ask the added brokers what they have seen.
  const isGrowing = (isLonger && (isMember || file !== undefined)) || (isShorter && isMember);
  if (!isInPlace || (sender.count !== count && !isGrowing)) {
    const text =
      `the lists of brokers differ: broker ${sender.id} of ${sender.count} expects broker ${to} here, ` +
      `but this is broker ${id} of ${addresses.map(formatAddress).join(',')}`;
    throw new TaskdError(ErrorCode.CONFLICT, `${text}: start every broker with the same --brokers, in the same order`);
  }
}

/** The answer to an added broker while a first broker may still have the short list. */
export function notYet(): TaskdError {
  const text = `the first ${shortCount} brokers must all be running with the list of ${longCount}`;
  return new TaskdError(ErrorCode.NOT_READY, text, { retry: Retry.SAME });
}

/** Returns the bit mask of the voters with which the partitions of a topic begin. */
export function firstVotersOf({ founding, founders }: Members, recorded: FirstVoters | undefined): number {
  return recorded?.founding === founding ? recorded.voters : founders;
}
