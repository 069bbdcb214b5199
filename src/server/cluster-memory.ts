/**
 * Every scheduler holds all shards, so the cluster refuses new runs while the memory of any scheduler is low. A
 * scheduler says so in its registration, which brokers and other schedulers watch anyway.
 */

import { cacheBytesOf } from '../base/memory-budget.js';
import type { Instance } from '../discovery/instance.js';
import {
  appNamedBy,
  growthOf,
  type LowMemoryState,
  levelFor,
  MemoryLevel,
  type StateAdmission,
  type TypedRecord,
} from '../model/state-growth.js';
import type { Connections } from '../net/rpc/connections.js';
import { memoryRefusal } from '../roles/scheduler/memory/memory-texts.js';
import { MemoryWatch } from '../roles/scheduler/memory/memory-watch.js';
import { assertRoom, type Pressure } from '../roles/scheduler/memory/refusals.js';
import type { Clock } from '../runtime/clock.js';
import type { MemoryGauge } from '../runtime/memory.js';
import type { Address } from '../runtime/net.js';
import type { Runtime } from '../runtime/runtime.js';
import { RoomChecks } from './room-checks.js';

/** The metadata key. It has the figures while memory is low, and `no` afterwards. Before that, it is absent. */
const lowKey = 'memoryLow';
/** The key of the `MemoryLevel`. */
const levelKey = 'memoryLevel';
/** The key of the heavy apps: their ids with commas, or `all`. Older releases lack it. */
const appsKey = 'memoryApps';
/** A scheduler that went away with low memory has this long to load its shards and say so again. */
const restartMs = 15_000;

export function memoryMetadata({ level, heavyApps }: LowMemoryState, fill: string): Record<string, string> {
  const apps = heavyApps === undefined ? 'all' : [...heavyApps].join();
  return { [lowKey]: level === MemoryLevel.ENOUGH ? 'no' : fill, [levelKey]: String(level), [appsKey]: apps };
}

interface LowScheduler extends Pressure {
  readonly address: Address;
  untilMs: number;
}

export class ClusterMemory implements StateAdmission {
  /** The watch of this server's scheduler. */
  readonly own: MemoryWatch | undefined;
  readonly cacheBytes: number | undefined;
  readonly #clock: Clock;
  readonly #connections: Connections;
  readonly #checks: RoomChecks;
  readonly #nodeId: string;
  /** The other schedulers whose memory is low, by node id. */
  readonly #low = new Map<string, LowScheduler>();

  constructor(
    runtime: Runtime,
    connections: Connections,
    nodeId: string,
    gauge: MemoryGauge | undefined,
    isScheduler: boolean,
  ) {
    this.#clock = runtime.clock;
    this.#connections = connections;
    this.#checks = new RoomChecks(runtime.clock);
    this.#nodeId = nodeId;
    this.cacheBytes = gauge && cacheBytesOf(gauge.limits());
    if (gauge === undefined || !isScheduler) return;
    this.own = new MemoryWatch(runtime, gauge, nodeId);
    this.own.peerPressure = () => this.#peerPressure();
  }

  /** Call this with each new list of schedulers. */
  listed(schedulers: readonly Pick<Instance, 'instanceId' | 'addresses' | 'metadata'>[]): void {
    // Without a scheduler, the backlog can't have become smaller.
    if (schedulers.length === 0) return;
    for (const low of this.#low.values()) low.untilMs = Math.min(low.untilMs, this.#clock.monotonicMs() + restartMs);
    for (const { instanceId, addresses, metadata } of schedulers) {
      const fill = metadata[lowKey];
      if (fill === undefined || instanceId === this.#nodeId) continue;
      const level = Number(metadata[levelKey]) as MemoryLevel;
      const apps = metadata[appsKey] ?? 'all';
      const state = { level, heavyApps: apps === 'all' ? undefined : new Set(apps.split(',').map(Number)) };
      const refusal: Pressure['refusal'] = () => memoryRefusal(instanceId, fill, state);
      if (fill === 'no') this.#low.delete(instanceId);
      else this.#low.set(instanceId, { ...state, refusal, address: addresses[0]!, untilMs: Number.POSITIVE_INFINITY });
    }
  }

  admit(shard: number, records: readonly TypedRecord[]): void {
    if (this.own === undefined) this.#admitByPeer(shard, records);
    else this.own.admit(shard, records);
  }

  /** Asks the scheduler about the records whose fate depends on the shard's state. That slows their producers down. */
  #admitByPeer(shard: number, records: readonly TypedRecord[]): void {
    const peer = this.#peerPressure();
    if (peer === undefined) return;
    const isOpen = (record: TypedRecord): boolean => {
      const [growth, appId] = [growthOf(record.type), appNamedBy(record)];
      if (growth === 'addition') return levelFor(peer, appId) >= MemoryLevel.CRITICAL;
      return growth === 'run' && appId === undefined && peer.heavyApps !== undefined;
    };
    assertRoom(
      peer,
      records.filter((record) => !isOpen(record)),
    );
    if (!records.some(isOpen)) return;
    if (!this.#checks.hasRoom(this.#connections.to(peer.address, 'calls'), shard, records)) throw peer.refusal();
  }

  /** That of the fullest other scheduler. */
  #peerPressure(): LowScheduler | undefined {
    if (this.#low.size === 0) return undefined;
    let fullest: LowScheduler | undefined;
    for (const [nodeId, low] of this.#low) {
      if (this.#clock.monotonicMs() >= low.untilMs) this.#low.delete(nodeId);
      else if (fullest === undefined || low.level > fullest.level) fullest = low;
    }
    return fullest;
  }
}
