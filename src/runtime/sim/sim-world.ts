import { thrownMessage } from '../../base/thrown.js';
import { captureUnhandled } from '../node/unhandled.js';
import { SeededRandom } from '../seeded-random.js';
import { EventLoop } from './event-loop.js';
import { SimDisk } from './sim-disk.js';
import type { DiskSpeed } from './sim-files.js';
import { SimExit, type SimIncarnation } from './sim-incarnation.js';
import { SimLog } from './sim-log.js';
import { type NetworkSpeed, SimNetwork } from './sim-network.js';
import { SimProcess } from './sim-process.js';
import { batchedTurns } from './turns.js';
import { unreportedFrames } from './unreported-frames.js';

export interface SimOptions {
  readonly network?: NetworkSpeed;
  readonly disk?: DiskSpeed;
  /** Receives each log line as it is written. */
  readonly print?: (line: string) => void;
}

export interface RunOptions {
  /** Stop at this virtual time. Default: run until there are no more events. */
  readonly untilMs?: number;
  /** Stop as soon as this returns true. Called after every event. */
  readonly until?: () => boolean;
}

const defaultNetwork: NetworkSpeed = { typicalMs: 0.2, slowMs: 40, slowChance: 0.002 };
const defaultDisk: DiskSpeed = { typicalMs: 0.05, syncTypicalMs: 0.5, slowMs: 60, slowChance: 0.002 };

/**
 * Simulates several processes in virtual time. The same seed always gives the same run.
 *
 * For each event, the world runs the event's callback, then all promise continuations, and then the callbacks that were
 * passed to `Clock.defer` in the meantime. It then moves on to the next event. The simulation fails if a callback
 * throws, if a promise rejection is not handled, or if the `main` of a process rejects. Only one world can run at a
 * time in a Node.js process.
 */
export class SimWorld {
  readonly seed: number;
  readonly random: SeededRandom;
  readonly network: SimNetwork;
  readonly log: SimLog;
  /** Called at each break of a process's sliced work: see `Clock.breakMs`. */
  breakMs: (process: SimProcess) => number = () => 0;
  readonly #loop = new EventLoop();
  readonly #diskSpeed: DiskSpeed;
  readonly #processes = new Map<string, SimProcess>();
  #failure: { readonly error: unknown } | undefined;

  constructor(seed: number, options: SimOptions = {}) {
    this.seed = seed;
    this.random = new SeededRandom(seed);
    this.network = new SimNetwork(this.#loop, this.random.fork(), options.network ?? defaultNetwork);
    this.#diskSpeed = options.disk ?? defaultDisk;
    this.log = new SimLog(() => this.#loop.nowMs, options.print);
  }

  /** Virtual milliseconds since the start of the world. */
  get nowMs(): number {
    return this.#loop.nowMs;
  }

  /** A hash of everything that has happened so far. Compare it to check that two simulations behaved identically. */
  get digest(): number {
    return this.#loop.digest;
  }

  /** Number of events so far. */
  get events(): number {
    return this.#loop.count;
  }

  /**
   * Returns the process with this name. The first call creates the process with an empty disk, but doesn't start it.
   */
  process(name: string): SimProcess {
    let process = this.#processes.get(name);
    if (process === undefined) {
      const disk = new SimDisk(this.random.fork());
      process = new SimProcess(
        {
          loop: this.#loop,
          network: this.network,
          random: this.random.fork(),
          diskSpeed: this.#diskSpeed,
          logger: (from) => this.log.logger(from),
          breakMs: (process) => this.breakMs(process),
          fail: (error) => this.fail(error),
        },
        name,
        disk,
      );
      this.#processes.set(name, process);
    }
    return process;
  }

  /**
   * Calls `callback` after `delayMs`, even if processes are dead or paused. Tests use this to inject faults and run
   * checks.
   */
  after(delayMs: number, callback: () => void): void {
    this.#loop.at(delayMs, undefined, callback);
  }

  /** Makes `run` reject with this error. */
  fail(error: unknown): void {
    if (!(error instanceof SimExit)) this.#failure ??= { error };
  }

  /**
   * Runs events until one of the limits in `options` is reached. Returns true if the `until` condition stopped the run.
   * If the run fails, rejects with an error that includes the seed.
   */
  async run(options: RunOptions = {}): Promise<boolean> {
    const untilMs = options.untilMs ?? Number.POSITIVE_INFINITY;
    const nextTurn = batchedTurns();
    const release = captureUnhandled((error) => this.fail(error));
    const restoreFrames = unreportedFrames();
    try {
      while (this.#failure === undefined) {
        if (options.until?.() === true) return true;
        const event = this.#loop.next(untilMs);
        if (event === undefined) {
          if (untilMs !== Number.POSITIVE_INFINITY) this.#loop.nowMs = Math.max(this.#loop.nowMs, untilMs);
          return false;
        }
        this.#guard(event.run);
        const owner = event.owner as SimIncarnation | undefined;
        if (owner === undefined) continue;
        await nextTurn();
        owner.endTurn();
        if (owner.hasDeferred && owner.isAlive) {
          this.#guard(() => owner.flush());
          await nextTurn();
          owner.planNextTurn();
        }
      }
    } finally {
      restoreFrames();
      release();
    }
    throw this.#report();
  }

  #guard(run: () => void): void {
    try {
      run();
    } catch (error) {
      this.fail(error);
    }
  }

  #report(): Error {
    const cause = this.#failure!.error;
    const what = thrownMessage(cause);
    return new Error(`seed ${this.seed}, at ${this.nowMs.toFixed(3)} ms: ${what}`, { cause });
  }
}
