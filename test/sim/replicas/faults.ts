import { ErrorCode, isTaskdError } from '../../../src/base/errors.js';
import { moveLeader } from '../../../src/net/wire/methods.js';
import type { Random } from '../../../src/runtime/random.js';
import type { SimWorld } from '../../../src/runtime/sim/sim-world.js';
import { replicaFolder } from '../../../src/storage/log/replica-state.js';
import { FaultPlan, fillDisk, mendDisk } from '../fault-plan.js';
import { dataFolder, lackOf, leaderOf, networkOf, type SimBroker } from './brokers.js';
import type { Clients } from './clients.js';
import { copyFolder, type FolderCopy, flipBit } from './disks.js';
import type { Growth } from './growth.js';

const kinds = [
  'kill',
  'power loss',
  'crash at an operation',
  'power loss of all',
  'power loss at a promise',
  'stop',
  'move',
  'pause',
  'pause of the leader',
  'cut',
  'isolation',
  'one-way block',
  'slow network',
  'clock step',
  'slow disk',
  'failing sync',
  'full disk',
  'rot',
  'lost disk',
  'old disk',
  'loss behind a lagging broker',
] as const;

type Fault = (typeof kinds)[number];

const faultMsMax = 4_000;
const keeperMs = 50;

/**
 * Causes random faults in the world `replicas`, and acts as the operator: it starts brokers again, and empties a folder
 * that was refused as outdated. Only a minority of the brokers lacks data at any time.
 */
export class Faults {
  /** Brokers whose logs may have flipped bits. */
  readonly rotten: Set<SimBroker> = new Set();
  readonly #world: SimWorld;
  readonly #brokers: readonly SimBroker[];
  /** The number of brokers at the start. A partition of a growing cluster may have no more voters than that. */
  readonly #firstCount: number;
  readonly #growth: Growth | undefined;
  readonly #clients: Clients;
  readonly #random: Random;
  readonly #plan: FaultPlan<Fault>;
  /** Brokers that have lost their disks since the cluster was last whole. */
  readonly #emptied = new Set<SimBroker>();
  /** Brokers with a planned or failed sync. Only a restart repairs them. */
  readonly #failing = new Set<SimBroker>();
  readonly #startsMs = new Map<SimBroker, number>();
  #old: { readonly broker: SimBroker; readonly copy: FolderCopy; readonly stamp: number } | undefined;
  /** The broker that has the old copy now. */
  #outdated: SimBroker | undefined;
  #wasWhole = false;
  /** These lose their power when a client next learns of a committed record. */
  #lurking: readonly SimBroker[] = [];

  constructor(world: SimWorld, brokers: readonly SimBroker[], clients: Clients, growth: Growth | undefined) {
    this.#firstCount = brokers.length;
    this.#growth = growth;
    this.#world = world;
    this.#brokers = brokers;
    this.#clients = clients;
    const random = world.random.fork();
    this.#random = random;
    const weights = kinds.map((kind) => [kind, random.below(2) * (1 + random.below(4))] as const);
    this.#plan = new FaultPlan(world, random, 250 * 2 ** (random.unit() * 3), weights);
  }

  /** The number of faults of each kind, as text. */
  summary(): string {
    return this.#plan.summary();
  }

  /** Undefined unless a broker still has an outdated folder. */
  get lack(): string | undefined {
    return this.#outdated && `the old disk of broker ${this.#outdated.id} is not refused`;
  }

  start(): void {
    const operator = this.#world.process('operator');
    operator.start((runtime) => {
      const { callers } = networkOf(runtime, []);
      this.#move = ({ address }, to) =>
        void callers
          .to(address)
          .call(moveLeader, { to })
          .catch(() => {});
    });
    this.#clients.onPromise = () => {
      if (this.#plan.isOn) for (const { process } of this.#lurking) process.kill({ powerLoss: true });
      this.#lurking = [];
    };
    if (this.#growth !== undefined) this.#growth.onShortened = (broker) => this.#replaceFolder(broker, undefined);
    this.#keep();
    this.#plan.start((kind) => this.#strike(kind, this.#victim()));
  }

  /** Damages all logs of a broker, and kills it. */
  damage(broker: SimBroker): void {
    this.#rot(broker, 1);
    broker.process.kill();
  }

  /** Ends all faults. Brokers that are down start soon. */
  stop(): void {
    this.#plan.stop();
    this.#world.network.heal();
    for (const { process } of this.#failing) process.kill();
    this.#failing.clear();
    for (const { process } of this.#brokers) {
      mendDisk(process.disk);
      process.killAfterOperations(Number.POSITIVE_INFINITY);
    }
  }

  #move: (leader: SimBroker, to: number) => void = () => {};

  #keep(): void {
    const { nowMs } = this.#world;
    if ((this.#emptied.size > 0 || !this.#wasWhole) && (this.lack ?? lackOf(this.#brokers)) === undefined) {
      this.#emptied.clear();
      this.#wasWhole = true;
    }
    for (const broker of this.#brokers) {
      const { process } = broker;
      if (this.#failing.has(broker) && process.disk.failingSyncs === 0 && this.#random.below(20) === 0) {
        this.#failing.delete(broker);
        process.kill({ powerLoss: this.#random.below(2) === 0 });
      }
      if (process.isAlive) continue;
      const startMs = this.#startsMs.get(broker) ?? nowMs + (this.#plan.isOn ? this.#duration() : 0);
      this.#startsMs.set(broker, startMs);
      if (nowMs >= startMs) this.#restart(broker);
    }
    this.#world.after(keeperMs, () => this.#keep());
  }

  #restart(broker: SimBroker): void {
    const { error } = broker;
    this.#startsMs.delete(broker);
    if (isTaskdError(error?.cause, ErrorCode.DATA_REPLACED) && this.#outdated === broker)
      this.#replaceFolder(broker, undefined);
    else if (error !== undefined && !isTaskdError(error, ErrorCode.STORAGE_FAILED, ErrorCode.STORAGE_FULL)) {
      if (!this.#growth?.correctList(broker)) this.#world.fail(error);
    }
    broker.start();
    if (this.#plan.isOn && this.#random.below(5) === 0) this.#crashSoon(broker, 1_500);
  }

  #crashSoon({ process }: SimBroker, operationsMax: number): void {
    process.killAfterOperations(this.#random.below(operationsMax), { powerLoss: this.#random.below(2) === 0 });
  }

  #duration(): number {
    return this.#random.unit() ** 2 * faultMsMax;
  }

  #any(): SimBroker {
    return this.#brokers[this.#random.below(this.#brokers.length)]!;
  }

  #victim(): SimBroker {
    return (this.#random.below(3) === 0 ? leaderOf(this.#brokers) : undefined) ?? this.#any();
  }

  #mayLoseData(broker: SimBroker): boolean {
    return this.#wasWhole && new Set([...this.rotten, ...this.#emptied, broker]).size < this.#firstCount / 2;
  }

  #strike(kind: Fault, broker: SimBroker): void {
    const world = this.#world;
    const random = this.#random;
    const { network } = world;
    const { process } = broker;
    const { name, disk } = process;
    const others = this.#brokers.filter((each) => each !== broker).map((each) => each.process.name);
    const forMs = this.#duration();
    world.log.add('fault', name, { forMs: Math.round(forMs) }, kind);
    switch (kind) {
      case 'kill':
      case 'power loss':
        process.kill({ powerLoss: kind === 'power loss' });
        break;
      case 'crash at an operation':
        this.#crashSoon(broker, 40);
        break;
      case 'power loss of all':
        for (const each of this.#brokers) each.process.kill({ powerLoss: true });
        break;
      case 'power loss at a promise':
        this.#lurking = this.#brokers.filter(() => random.below(3) > 0);
        break;
      case 'stop':
        process.stop();
        break;
      case 'move':
        this.#move(leaderOf(this.#brokers) ?? broker, this.#any().id);
        break;
      case 'pause':
        process.pause(forMs);
        break;
      case 'pause of the leader':
        this.#pauseLeader(1_500 + forMs / 2);
        break;
      case 'cut':
        for (const other of [...others, ...this.#clients.processes.map((client) => client.name)])
          if (random.below(2) === 0) network.cut(name, other);
        break;
      case 'isolation':
        for (const other of others.slice(random.below(2))) {
          network.block(name, other, forMs);
          network.block(other, name, forMs);
        }
        break;
      case 'one-way block':
        for (const other of others) {
          const way = random.below(3);
          if (way < 2) network.block(way === 0 ? name : other, way === 0 ? other : name, forMs);
        }
        break;
      case 'slow network':
        for (const other of others) {
          network.slow(name, other, random.unit() * 600, forMs);
          network.slow(other, name, random.unit() * 600, forMs);
        }
        break;
      case 'clock step': {
        const byMs = (random.unit() - 0.5) * 2 ** random.below(24);
        world.log.add('fault', name, { byMs }, 'the clock is set');
        process.stepWall(byMs);
        world.after(forMs, () => process.stepWall(-byMs));
        break;
      }
      case 'slow disk':
        disk.syncExtraMs = 10 * 2 ** (random.unit() * 6);
        world.after(forMs, () => {
          disk.syncExtraMs = 0;
        });
        break;
      case 'failing sync':
        disk.failingSyncs = 1;
        this.#failing.add(broker);
        break;
      case 'full disk':
        fillDisk(world, disk, random.below(32 * 1024), forMs);
        break;
      case 'rot':
        this.#rot(broker);
        break;
      case 'lost disk':
        this.#replaceFolder(broker, undefined);
        break;
      case 'old disk':
        this.#keepOrReturnOldDisk(broker);
        break;
      case 'loss behind a lagging broker':
        this.#loseBehindLagging();
    }
  }

  /** When it wakes, it gets the requests of clients before it hears of its successor. */
  #pauseLeader(forMs: number): void {
    const leader = leaderOf(this.#brokers)?.process;
    if (leader === undefined) return;
    leader.pause(forMs);
    for (const { process } of this.#brokers) this.#world.network.block(process.name, leader.name, forMs + 100);
  }

  /**
   * Some followers fall behind. Another one then loses data, and the leader dies before it has repaired that. Those that
   * remain must not elect a leader.
   */
  #loseBehindLagging(): void {
    const world = this.#world;
    const leader = leaderOf(this.#brokers);
    const victim = this.#any();
    if (leader === undefined || leader === victim) return;
    for (const other of this.#brokers.filter((each) => each !== leader && each !== victim).slice(-2))
      world.network.block(leader.process.name, other.process.name, 2_500);
    const endMs = world.nowMs + faultMsMax;
    const lurk = (): void => {
      if (!this.#plan.isOn || world.nowMs > endMs) return;
      const isEmptied = [...(victim.set?.all() ?? [])].some(({ log }) => log.logEnd === 0 && log.keeper.state.term > 0);
      if (isEmptied) {
        leader.process.kill();
        this.#startsMs.set(leader, world.nowMs + faultMsMax);
      } else world.after(1, lurk);
    };
    world.after(1_000, () => {
      if (!this.#plan.isOn || !this.#mayLoseData(victim)) return;
      if (this.#random.below(2) === 0) this.#replaceFolder(victim, undefined);
      else this.#rot(victim);
      victim.process.kill();
      this.#startsMs.set(victim, world.nowMs);
      lurk();
    });
  }

  /** Damages one in `logs` logs. */
  #rot(broker: SimBroker, logs = 4): void {
    if (!this.#mayLoseData(broker)) return;
    for (const { log } of broker.set?.all() ?? []) {
      if (this.#random.below(logs) > 0) continue;
      const folder = `${dataFolder}/${replicaFolder(log)}`;
      if (flipBit(broker.process.disk, folder, log.keeper.state, this.#random)) this.rotten.add(broker);
    }
    if (this.#random.below(2) === 0) broker.process.kill();
  }

  #replaceFolder(broker: SimBroker, copy: FolderCopy | undefined): void {
    if (!this.#mayLoseData(broker)) return;
    this.#world.log.add('fault', broker.process.name, {}, 'the folder is replaced');
    this.#emptied.add(broker);
    if (copy !== undefined) this.#outdated = broker;
    else if (this.#outdated === broker) this.#outdated = undefined;
    broker.replaceFolder(copy);
  }

  /** A copy returns only when the others have stored a higher stamp. Before that, they can't recognize it. */
  #keepOrReturnOldDisk(broker: SimBroker): void {
    const old = this.#old;
    if (old === undefined) {
      const stamp = broker.brokersFile?.stamp;
      if (stamp) this.#old = { broker, stamp, copy: copyFolder(broker.process.disk, dataFolder) };
      return;
    }
    const others = this.#brokers.filter((each) => each !== old.broker);
    if (others.every(({ brokersFile }) => (brokersFile?.seen[old.broker.id - 1] ?? 0) > old.stamp))
      this.#replaceFolder(old.broker, old.copy);
  }
}
