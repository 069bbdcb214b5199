/**
 * Decides which shards this scheduler should own. The decision is advisory: it only keeps schedulers from competing for
 * a shard. The shard's log determines the actual owner: see shard-driver.ts.
 *
 * The schedulers' group assigns the shards. A scheduler's *fitness* decides whether it is a member:
 * - `fit`: it always is.
 * - A drained or faulty host: only while no member is fitter. So the shards always have an owner, and the group stays
 *   the only source of assignments. Members compare their *ranks*, the positions of their states in `hostStates`.
 *   Meanwhile the scheduler is *in reserve*: it acquires no shard, and serves its shards until others acquire them.
 * - `unreachable`: never, because its advertised address has stopped answering, and workers couldn't connect.
 */
import { type HostState, hostStates } from '../../../model/host-state.js';
import type { Timer } from '../../../runtime/clock.js';
import type { Address } from '../../../runtime/net.js';
import type { Runtime } from '../../../runtime/runtime.js';
import { AddressProbes, type ProbeOptions } from './address-probes.js';
import { Room, type RoomReading } from './room.js';
import type { GroupMember, SchedulerGroup } from './scheduler-group.js';

type Fitness = HostState | 'unreachable';

/** The sources of a scheduler's fitness. */
export interface FitnessChecks extends ProbeOptions {
  hostState(): HostState;
}

type Usage = Pick<RoomReading, 'isLoading' | 'isMemoryFilling'>;

const checkMs = 500;
/** A scheduler joins after this many checks per rank have found no fitter member. So fitter schedulers join first. */
const checksPerRank = 4;

const remedies: Partial<Record<Fitness, string>> = {
  drained: 'run "taskctl cluster resume" after the maintenance',
  'unconfirmed clock': 'if this lasts, check that most brokers run, and that their clocks agree',
  'wrong clock': "set this host's clock",
  'expired certificate': "check this host's clock, and see in this log why the certificate was not renewed",
};

export class ShardAssignment {
  readonly #runtime: Runtime;
  readonly #group: SchedulerGroup;
  readonly #checks: FitnessChecks;
  readonly #probes: AddressProbes;
  readonly #usage: () => Usage;
  readonly #room = new Room();
  #fitness: Fitness = 'fit';
  #member: GroupMember | undefined;
  /** Consecutive checks that have found no fitter member. */
  #bestChecks = 0;
  #changed: () => void = () => {};
  #timer: Timer | undefined;
  #isAsking = false;
  #isStopped = false;

  constructor(runtime: Runtime, group: SchedulerGroup, checks: FitnessChecks, usage: () => Usage) {
    this.#usage = usage;
    this.#runtime = runtime;
    this.#group = group;
    this.#checks = checks;
    this.#probes = new AddressProbes(runtime, checks, () => this.#check());
  }

  get isUnreachable(): boolean {
    return this.#fitness === 'unreachable';
  }

  /** If true, this process must acquire no shard, not even one that it owned before a restart. */
  get isInReserve(): boolean {
    return this.#member === undefined && !this.isUnreachable;
  }

  /** This scheduler's id in the group, while it has room for all shards. */
  get memberWithRoom(): string | undefined {
    return this.#room.isEnough ? this.#member?.id : undefined;
  }

  /** `changed` is called when shards are assigned to this process. */
  start(changed: () => void): void {
    this.#changed = changed;
    this.#check();
    this.#probes.start();
  }

  /**
   * True if this process should own the shard. Undefined if that isn't known. `owner` is the address of the shard's
   * current owner, if it has one. For `sinceMs`, see `GroupMember.isMine`.
   */
  isMine(shard: number, sinceMs: number, owner: Address | undefined): boolean | undefined {
    if (this.isUnreachable) return undefined;
    const isMine = this.#member?.isMine(shard, sinceMs);
    // An unfit scheduler must not take the shards of an owner merely because it can't reach or verify that owner.
    if (this.#fitness !== 'fit') return isMine === true;
    // The group may not know, for example if its log is damaged. Then take the shard if its owner doesn't answer.
    return isMine ?? (owner && this.#probes.isSilent(owner));
  }

  /** Withdraws this scheduler, so that its shards are reassigned. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#timer?.cancel();
    this.#probes.stop();
    this.#group.close?.();
    await this.#member?.stop();
  }

  #check(): void {
    const isRanked = this.#group.ranks !== undefined;
    const fitness = this.#probes.isOwnSilent ? 'unreachable' : isRanked ? this.#checks.hostState() : 'fit';
    if (fitness !== this.#fitness) {
      this.#logChange(fitness);
      this.#fitness = fitness;
      this.#leave();
    }
    if (fitness === 'fit') this.#join(0);
    else if (fitness !== 'unreachable' && !this.#isAsking) void this.#compare(fitness);
    this.#timer?.cancel();
    if (!isRanked) return;
    const { clock, process } = this.#runtime;
    this.#room.check({ nowMs: clock.monotonicMs(), busyMs: process.busyMs(), ...this.#usage() });
    this.#timer = clock.timer(checkMs, () => this.#check());
  }

  /** Logs changes of the host's state. The probes log those of the address. */
  #logChange(state: Fitness): void {
    const { logger } = this.#runtime;
    const remedy = remedies[state];
    // The clock is briefly unconfirmed after a normal start.
    const level = state === 'unconfirmed clock' ? 'info' : 'warn';
    if (remedy !== undefined) logger[level]({ state, remedy }, 'this scheduler leaves its shards to the others');
    else if (state === 'fit' && !this.isUnreachable) logger.info({}, 'this scheduler takes shards again');
  }

  async #compare(state: HostState): Promise<void> {
    this.#isAsking = true;
    const ranks = await this.#group.ranks?.().catch(() => undefined);
    this.#isAsking = false;
    if (ranks === undefined || state !== this.#fitness || this.#isStopped) return;
    const rank = hostStates.indexOf(state);
    if (ranks.some((other) => other < rank)) this.#leave();
    else if (++this.#bestChecks === rank * checksPerRank) {
      const remedy = remedies[state];
      this.#runtime.logger.warn({ state, remedy }, 'this scheduler takes shards, because no better one is running');
      this.#join(rank);
    }
  }

  #join(rank: number): void {
    if (this.#member !== undefined) return;
    this.#member = this.#group.member(rank);
    this.#member.start(this.#changed);
  }

  #leave(): void {
    void this.#member?.stop();
    this.#member = undefined;
    this.#bestChecks = 0;
  }
}
