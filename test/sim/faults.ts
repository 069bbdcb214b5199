import type { Random } from '../../src/runtime/random.js';
import type { SimProcess } from '../../src/runtime/sim/sim-process.js';
import type { SimWorld } from '../../src/runtime/sim/sim-world.js';
import { FaultPlan, fillDisk, mendDisk } from './fault-plan.js';

const kinds = [
  'kill',
  'kill in a turn',
  'power loss',
  'power loss at a promise',
  'stop',
  'pause',
  'cut',
  'block',
  'step',
  'failing sync',
  'full disk',
  'slow disk',
] as const;

type Fault = (typeof kinds)[number];

/** Maximum time until a crashed process is restarted. */
const downMsMax = 3_000;
/** Maximum time until the process is restarted after a failed sync. */
const mendMsMax = 1_500;
const pauseMsMax = 16_000;
/** After a pause of this length, the leases of a worker have expired. */
const longPauseMsMin = 10_000;
const fullMsMax = 6_000;
const fullBytesLeft = 48 * 1024;
const slowDiskMsMax = 4_000;
const blockMsMax = 14_000;
const stepMsMax = 5_000;
const dayMs = 86_400_000;
const wrongMs: readonly number[] = [-dayMs / 24, 8 * dayMs, 730 * dayMs];
const wrongForMsMax = 8_000;
const keeperMs = 100;

/**
 * Causes random faults: kills with and without power loss, stops, pauses, cut connections, one-way and two-way blocks,
 * steps of wall clocks, slow and failing syncs, and full disks. Crashed processes are always restarted after a while.
 * Sometimes the power fails again soon after the restart, because the process may by then rely on data that was never
 * synced.
 */
export class Faults {
  readonly #world: SimWorld;
  readonly #processes: readonly SimProcess[];
  /** The process that stores the data. */
  readonly #keeper: SimProcess;
  readonly #random: Random;
  /** With 1, durations are evenly distributed up to the maximum. With a higher value, most are short. */
  readonly #skew: number;
  readonly #plan: FaultPlan<Fault>;
  /** The power will fail at the next promise, which is any event that the keeper must not forget. */
  #isLurking = false;
  /** Number of planned restarts after failed syncs. */
  #repairsDue = 0;
  /** The power will fail at the next answer to a submit. */
  #isLurkingForSubmit = false;
  #isSyncFailing = false;
  /**
   * True after a failed sync was repaired by a restart. The process may then have read data that is only in the page
   * cache.
   */
  #isMended = false;
  /** This process will pause at the next promise, before later messages arrive. */
  #sleeper: SimProcess | undefined;
  #isOver = false;

  constructor(world: SimWorld, processes: readonly SimProcess[], keeper: SimProcess, without: readonly Fault[] = []) {
    this.#world = world;
    this.#keeper = keeper;
    this.#processes = processes;
    this.#random = world.random.fork();
    // Some worlds have many faults, others few.
    const everyMs = 300 * 2 ** (this.#random.unit() * 4);
    this.#skew = [0.3, 1, 2, 3, 4][this.#random.below(5)]!;
    const weights = kinds.map((kind) => [kind, without.includes(kind) ? 0 : this.#random.below(4)] as const);
    this.#plan = new FaultPlan(world, this.#random, everyMs, weights);
  }

  /** The number of faults of each kind, as text. */
  summary(): string {
    return this.#plan.summary();
  }

  start(): void {
    this.#keep();
    this.#plan.start((kind) => this.#strike(kind));
  }

  /** A client has just received something that the keeper must not lose. */
  promised(isSubmit: boolean): void {
    if (!this.#plan.isOn) return;
    this.#sleeper?.pause(longPauseMsMin + this.#random.unit() * (pauseMsMax - longPauseMsMin));
    this.#sleeper = undefined;
    if (!this.#keeper.isAlive || !(this.#isLurking || (isSubmit && this.#isLurkingForSubmit))) return;
    this.#isLurking = false;
    this.#isLurkingForSubmit = false;
    this.#keeper.kill({ powerLoss: true });
  }

  /** Ends all faults. Clocks that were changed stay as they are. */
  stop(): void {
    this.#plan.stop();
    this.#world.network.heal();
    const { disk } = this.#keeper;
    // A sync may have failed just now. A restart repairs that.
    if (this.#isSyncFailing || this.#repairsDue > 0) this.#keeper.kill();
    this.#isSyncFailing = false;
    mendDisk(disk);
    for (const process of this.#processes) {
      process.pause(0);
      process.killAfterOperations(Number.POSITIVE_INFINITY);
      if (!process.isAlive) process.restart();
    }
  }

  /** From now on, ended processes are not restarted. */
  end(): void {
    this.#isOver = true;
  }

  /**
   * Restarts ended processes after random times. Continues after the last fault, because a process may still be
   * stopping.
   */
  #keep(): void {
    const upAt = new Map<SimProcess, number>();
    const look = (): void => {
      if (this.#isOver) return;
      for (const process of this.#processes) {
        if (process.isAlive) upAt.delete(process);
        else if (!upAt.has(process)) upAt.set(process, this.#world.nowMs + this.#random.unit() * downMsMax);
        else if (this.#world.nowMs >= upAt.get(process)!) this.#restart(process);
      }
      if (this.#isSyncFailing && this.#keeper.disk.failingSyncs === 0) {
        this.#isSyncFailing = false;
        this.#repairsDue++;
        this.#world.after(this.#random.unit() * mendMsMax, () => {
          this.#repairsDue--;
          if (!this.#plan.isOn) return;
          this.#keeper.kill();
          this.#isMended = true;
        });
      }
      this.#world.after(keeperMs, look);
    };
    look();
  }

  #restart(process: SimProcess): void {
    process.restart();
    if (process !== this.#keeper) return;
    const isMended = this.#isMended;
    this.#isMended = false;
    if (this.#random.below(isMended ? 2 : 4) > 0) return;
    this.#world.after(this.#random.unit() ** 2 * (isMended ? 4_000 : 1_000), () => {
      if (this.#plan.isOn) process.kill({ powerLoss: true });
    });
  }

  #strike(kind: Fault): void {
    const process = this.#processes[this.#random.below(this.#processes.length)]!;
    const other = this.#processes[this.#random.below(this.#processes.length)]!;
    this.#world.log.add('fault', process.name, { other: other.name }, kind);
    switch (kind) {
      case 'kill':
        process.kill();
        break;
      case 'kill in a turn':
        process.killAfterOperations(this.#random.below(20), { powerLoss: this.#random.below(2) === 0 });
        break;
      case 'power loss':
        process.kill({ powerLoss: true });
        break;
      case 'power loss at a promise':
        this.#isLurking = true;
        break;
      case 'failing sync':
        this.#keeper.disk.failingSyncs = 1;
        this.#isSyncFailing = true;
        break;
      case 'full disk':
        fillDisk(this.#world, this.#keeper.disk, this.#random.below(fullBytesLeft), this.#skewed(fullMsMax));
        break;
      case 'slow disk':
        this.#slowDown();
        break;
      case 'stop':
        process.stop();
        break;
      case 'pause':
        if (this.#random.below(2) === 0) this.#sleeper = process;
        else process.pause(this.#skewed(pauseMsMax));
        break;
      case 'cut':
        this.#world.network.cut(process.name, other.name);
        break;
      case 'block': {
        const forMs = this.#skewed(blockMsMax);
        this.#world.network.block(process.name, other.name, forMs);
        if (this.#random.below(2) === 0) this.#world.network.block(other.name, process.name, forMs);
        break;
      }
      case 'step':
        if (this.#random.below(3) === 0) this.#confuse(process);
        else process.stepWall(Math.round((this.#random.unit() * 2 - 1) * stepMsMax));
        break;
    }
  }

  /** Sets the clock wrong by an hour, days or years, and right again after some seconds. */
  #confuse(process: SimProcess): void {
    const byMs = wrongMs[this.#random.below(wrongMs.length)]!;
    process.stepWall(byMs);
    this.#world.after(this.#skewed(wrongForMsMax), () => process.stepWall(-byMs));
  }

  /**
   * Makes syncs slow and cuts connections, so that clients repeat their requests. A faulty server would answer a
   * repeated request before the sync is done.
   */
  #slowDown(): void {
    const { disk, name } = this.#keeper;
    const forMs = this.#skewed(slowDiskMsMax);
    disk.syncExtraMs = 30 * 2 ** (this.#random.unit() * 5);
    this.#world.after(forMs, () => {
      disk.syncExtraMs = 0;
    });
    for (const process of this.#processes) {
      if (this.#random.below(2) === 0) continue;
      const thenLurk = this.#random.below(2) === 0;
      this.#world.after(this.#random.unit() * forMs, () => {
        this.#world.network.cut(name, process.name);
        this.#isLurkingForSubmit ||= thenLurk;
      });
    }
  }

  #skewed(maxMs: number): number {
    return this.#random.unit() ** this.#skew * maxMs;
  }
}
