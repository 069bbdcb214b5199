/** What a broker knows about the cluster, for `taskctl cluster health` and for metrics. */
import type { MetricSet } from '../../../base/counters.js';
import { inEnglish } from '../../../base/reason-sentences.js';
import type { taskd } from '../../../net/wire/generated/messages.js';
import { reasonMessage } from '../../../net/wire/reason-codec.js';
import type { Runtime } from '../../../runtime/runtime.js';
import type { LogStore } from '../../../storage/log/log-store.js';
import { hasBit } from './entries.js';
import type { BrokerList } from './growth.js';
import type { Link } from './link.js';
import type { Peers } from './peers.js';
import { isOnlyDrained } from './problems.js';
import type { Replica } from './replica.js';
import type { ReplicaSet } from './replica-set.js';
import type { Terms } from './terms.js';

/** A partition is stalled if it has uncommitted records, and has committed none for this long. */
const stalledMs = 5_000;

const notJoined = { problem: inEnglish({ code: 'notJoined' }), problemReason: { code: 'notJoined' } };

type Health = taskd.ClusterHealthResponse.$Properties;

/** Returns the cluster's health as this broker sees it. `set` is undefined until this broker has joined the cluster. */
export function healthOf(
  { id, addresses }: BrokerList,
  peers: Peers,
  set: ReplicaSet | undefined,
  { isServing, failedCount }: Terms,
  missingFiles: number,
  stalls: Stalls,
): Health {
  const isAwaited = (each: number): boolean => peers.isAwaited(each) && !hasBit(set?.voters ?? 0, each);
  const links = peers.links.filter((link) => !isAwaited(link.id));
  const brokers = addresses.map((address, i) => {
    const link = peers.links.find((each) => each.id === i + 1);
    // A broker sends no frames before it has joined, but it answers.
    if (isAwaited(i + 1)) return { id: i + 1, address, isUp: link!.answer !== undefined, problem: '', isAwaited: true };
    const state = link ?? set ?? notJoined;
    const { problem, problemReason } = state;
    const isDrained = link === undefined ? set?.isDrained === true : isOnlyDrained(link);
    const broker = { id: i + 1, address, isUp: link?.isUp ?? true, problem: '', isDrained };
    if (!broker.isUp || isOnlyDrained(state)) return broker;
    return { ...broker, problem, problemReason: problemReason ? reasonMessage(problemReason) : null };
  });
  const replicas = [...(set?.all() ?? [])];
  const health = { id, leader: set?.leader ?? 0, brokers, partitions: replicas.length + (set?.missing.count ?? 0) };
  if (set?.isLeading !== true) return health;
  // A partition is under-replicated if a follower is down, or if it lags behind and has a problem or has just
  // connected. Lag alone doesn't count, because under load one follower is always a little behind.
  const isUnderReplicated = ({ raft }: Replica): boolean =>
    links.some(
      ({ id, isUp, isNew }) =>
        !isUp || ((brokers[id - 1]!.problem !== '' || isNew) && (raft?.matchedEnd(id) ?? 0) < (raft?.log.end ?? 1)),
    );
  const unavailable =
    replicas.filter((replica) => !replica.isLeading || stalls.has(replica)).length + set.missing.count;
  return {
    ...{ ...health, isServing, missingFiles },
    underReplicated: replicas.filter(isUnderReplicated).length,
    // Don't add the two numbers, because a partition can be in both.
    unavailable: Math.max(unavailable, failedCount),
  };
}

export function addReplicaMetrics(metrics: MetricSet, read: () => Health, terms: Terms, store: LogStore): void {
  const gauge = (name: string, help: string, value: (health: Health) => number | boolean | null | undefined): void =>
    metrics.gauge(name, help, () => Number(value(read()) ?? 0));
  gauge('replicas_is_leader', '1 on the broker that serves clients', ({ isServing }) => isServing);
  gauge('replicas_has_leader', '1 while this broker knows a leader', ({ leader }) => leader !== 0);
  gauge(
    'replicas_brokers_down',
    'Brokers from which no heartbeat arrives',
    ({ brokers }) => brokers!.filter(({ isUp, isAwaited }) => !isUp && !isAwaited).length,
  );
  gauge(
    'replicas_has_problem',
    '1 while this broker has a problem that keeps it from becoming the leader',
    ({ id, brokers }) => brokers![id! - 1]!.problem !== '',
  );
  gauge(
    'replicas_under_replicated',
    'On the leader: partitions that at least one broker lacks',
    (health) => health.underReplicated,
  );
  gauge(
    'replicas_unavailable',
    'On the leader: partitions that cannot be used, or whose writes wait for over 5 s',
    (health) => health.unavailable,
  );
  gauge(
    'replicas_missing_files',
    'On the leader: artifacts and history files that at least one broker lacks',
    (health) => health.missingFiles,
  );
  gauge('replicas_is_drained', '1 while this broker is drained', ({ id, brokers }) => brokers![id! - 1]!.isDrained);
  gauge('replicas_has_keys', "1 if this broker has the cluster's private keys", ({ hasKeys }) => hasKeys);
  metrics.counter('replicas_terms_total', 'Times that this broker has become the leader', () => terms.count);
  metrics.gauge('replicas_disk_left_bytes', 'Free bytes on the disk of the data folder, also on followers', () =>
    Math.max(0, store.space.leftBytes),
  );
}

/**
 * Finds the partitions that this broker leads, but that commit nothing. Followers whose disks are full or hang still
 * answer heartbeats, so the leader stays although no majority stores its records.
 */
export class Stalls {
  readonly #runtime: Runtime;
  /** The partitions that had uncommitted records at the last check, and since when their committed end is the same. */
  #waiting = new Map<Replica, { readonly committedEnd: number; readonly sinceMs: number }>();
  #stalled = new Set<Replica>();

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  has(replica: Replica): boolean {
    return this.#stalled.has(replica);
  }

  /** Call this periodically. Logs when the first partition stalls, and when the last one recovers. */
  check(replicas: Iterable<Replica>, links: readonly Link[]): void {
    const { clock, logger } = this.#runtime;
    const nowMs = clock.monotonicMs();
    const before = this.#waiting;
    const wasStalled = this.#stalled.size > 0;
    this.#waiting = new Map();
    this.#stalled = new Set();
    let isLeading = false;
    for (const replica of replicas) {
      if (!replica.isLeading || replica.raft === undefined) continue;
      isLeading = true;
      const { committedEnd, end } = replica.raft.log;
      if (committedEnd >= end) continue;
      const last = before.get(replica);
      const sinceMs = last?.committedEnd === committedEnd ? last.sinceMs : nowMs;
      this.#waiting.set(replica, { committedEnd, sinceMs });
      if (nowMs - sinceMs >= stalledMs) this.#stalled.add(replica);
    }
    if (this.#stalled.size > 0 && !wasStalled) {
      const brokers = links.map(({ id, isUp, problem }) => `broker ${id}: ${isUp ? problem || 'no problem' : 'down'}`);
      const message = 'writes are waiting, because no majority of the brokers stores them: check their disks';
      logger.error({ partitions: this.#stalled.size, brokers }, message);
    } else if (this.#stalled.size === 0 && wasStalled && isLeading) logger.info({}, 'writes are stored again');
  }
}
