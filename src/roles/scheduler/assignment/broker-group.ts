import { ErrorCode, isTaskdError } from '../../../base/errors.js';
import { loggedText } from '../../../base/logged-error.js';
import { GroupSession } from '../../../link/group/group-session.js';
import { LeaderCaller } from '../../../link/group/leader-caller.js';
import { type Holding, MemberCore } from '../../../link/group/member-core.js';
import type { BrokerNetwork } from '../../../link/topic-directory.js';
import { schedulerSessionMs, schedulersGroup } from '../../../model/group-partition.js';
import type { taskd } from '../../../net/wire/generated/messages.js';
import { describeGroup } from '../../../net/wire/methods.js';
import { type AssignedScheduler, type GroupMember, type SchedulerGroup, ShardLoads } from './scheduler-group.js';

/** `isMine` returns undefined after this long without an answer from the group's coordinator. */
const unknownMs = 5_000;

/**
 * A member id is `NODE:NONCE`, followed by `-RANK` unless the rank is 0. The group protocol has no field for the rank,
 * so it travels here. Schedulers of different releases share the group and read each other's ids: keep this format.
 */
export function memberIdOf(nodeId: string, nonce: Uint8Array, rank: number): string {
  return `${nodeId}:${Buffer.from(nonce).toString('hex')}${rank === 0 ? '' : `-${rank}`}`;
}

export function rankIn(memberId: string): number {
  return Number(/-(\d)$/.exec(memberId)?.[1] ?? 0);
}

/**
 * Assigns shards to schedulers through a consumer group: the schedulers are its members, and the shards are its
 * partitions. The group's assignor balances the load, measured as the number of leases granted recently in each shard.
 * If a scheduler dies or is paused, the group's coordinator gives that scheduler's shards to the others. The
 * exception is a scheduler in the process of a leading replica: it gets all shards while it has room (see room.ts).
 *
 * When the coordinator revokes a shard, the scheduler immediately reports the shard as released. However, it keeps
 * serving the shard until the new owner has acquired it. This minimises downtime for workers.
 */
export class BrokerGroupMember implements GroupMember {
  readonly id: string;
  readonly #network: BrokerNetwork;
  readonly #scheduler: AssignedScheduler;
  readonly #leaders: LeaderCaller;
  readonly #core = new MemberCore<undefined>(schedulerSessionMs);
  readonly #session: GroupSession<undefined>;
  readonly #loads: ShardLoads;
  #changed: () => void = () => {};

  constructor(network: BrokerNetwork, scheduler: AssignedScheduler, rank: number) {
    const { runtime } = network;
    this.id = memberIdOf(scheduler.nodeId, runtime.random.bytes(6), rank);
    this.#network = network;
    this.#scheduler = scheduler;
    this.#leaders = new LeaderCaller(network);
    this.#loads = new ShardLoads(runtime.clock, scheduler.leasesTotal);
    const events = {
      take: () => this.#changed(),
      release: (holdings: readonly Holding<undefined>[]) => {
        for (const holding of holdings) this.#core.released(holding, runtime.clock.monotonicMs());
      },
      // Even if the group takes the shards away, keep serving them until another scheduler acquires them.
      lose: (holdings: readonly Holding<undefined>[]) => {
        const cause = `the broker did not answer, or this process did not run, for ${schedulerSessionMs} ms`;
        const remedy = 'if this repeats, check the CPU, memory and network of both';
        runtime.logger.warn(
          { shards: holdings.length, movesShards: true },
          `this scheduler may lose its shards, because ${cause}: ${remedy}`,
        );
      },
      mayStart: () => this.#changed(),
      trouble: (error: Error) =>
        runtime.logger.debug({ reason: loggedText(error) }, 'cannot reach the scheduler group'),
      fatal: (error: Error) => runtime.logger.error({ reason: loggedText(error) }, 'this scheduler cannot get shards'),
    };
    this.#session = new GroupSession(runtime, this.#leaders, this.#core, events, {
      group: schedulersGroup,
      memberId: this.id,
      instanceId: '',
      topics: [scheduler.jobsTopic],
      assignor: 'least-dispatched',
      sessionTimeoutMs: schedulerSessionMs,
      releaseTimeoutMs: 0,
      credentials: undefined,
      beatsWhileBlocked: false,
      leavesOnClose: true,
      load: () => this.#load(),
    });
  }

  start(changed: () => void): void {
    this.#changed = changed;
    this.#session.start();
  }

  isMine(shard: number, sinceMs: number): boolean | undefined {
    if (this.#network.runtime.clock.monotonicMs() - this.#core.heardMs > unknownMs) return undefined;
    const holding = this.#core.holding(this.#scheduler.jobsTopicId, shard);
    return holding?.isReleasing === false && this.#core.heardMs >= sinceMs;
  }

  async stop(): Promise<void> {
    await this.#session.leave();
    this.#leaders.close();
  }

  #load(): taskd.IPartitionWork[] {
    const holdings = [...this.#core.holdings];
    const loads = this.#loads.measure(holdings.map(({ partition }) => partition));
    return holdings.map(({ topicId, partition }, i) => ({ topicId, partition, load: loads[i]! }));
  }
}

/** The schedulers' group on brokers that other schedulers can use too. */
export function brokerGroup(network: BrokerNetwork, scheduler: AssignedScheduler): SchedulerGroup {
  const leaders = new LeaderCaller(network);
  return {
    member: (rank) => new BrokerGroupMember(network, scheduler, rank),
    ranks: () =>
      leaders.askCoordinator(schedulersGroup, describeGroup, { group: schedulersGroup }, schedulerSessionMs).then(
        ({ members }) => members.map(({ memberId }) => rankIn(memberId!)),
        (error: unknown) => (isTaskdError(error, ErrorCode.NOT_FOUND) ? [] : Promise.reject(error)),
      ),
    close: () => leaders.close(),
  };
}
