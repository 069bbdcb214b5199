/** The print shop's worker processes, and what they have seen. Only the deploy ends them. */
import type { Runtime } from '../../../../src/runtime/runtime.js';
import { elapse } from '../../../../src/runtime/waiting.js';
import { Worker } from '../../../../src/worker/worker.js';
import type { addressesOf } from '../../replicas/brokers.js';
import type { Ledger } from '../ledger.js';
import { type Hands, type Release, scheduledTasksOf, taskOf } from './releases.js';
import type { Shipments } from './shipments.js';

export const fleetSize = 3;
export const workMs = 300;
const never = Number.POSITIVE_INFINITY;

/** From a worker's `ready` until it is told to end. */
export interface Life {
  readonly release: Release;
  fromMs: number;
  toMs: number;
}

export interface Attempt {
  readonly order: number;
  readonly atMs: number;
}

export class Fleet {
  readonly lives: Life[] = [];
  readonly attempts: Attempt[] = [];
  /** By order: when a schema has last refused it. */
  readonly refusedMs: Map<number, number> = new Map();
  /** True once a worker has been killed, which may use up attempts. */
  hasKilled = false;
  readonly shipments: Shipments;
  readonly #ledger: Ledger;
  readonly #servers: ReturnType<typeof addressesOf>;
  readonly #current: Life[] = [];

  constructor(ledger: Ledger, servers: ReturnType<typeof addressesOf>, shipments: Shipments) {
    this.shipments = shipments;
    this.#ledger = ledger;
    this.#servers = servers;
  }

  /** Ends the process with this index, if it runs. */
  end(index: number, way: 'drain' | 'kill'): void {
    const process = this.#process(index);
    if (!process.isAlive) return;
    this.#ledger.note(`${way} ${process.name}`);
    this.#current[index]!.toMs = this.#ledger.nowMs;
    this.hasKilled ||= way === 'kill';
    if (way === 'kill') process.kill();
    else process.stop();
  }

  isRunning(index: number): boolean {
    return this.#process(index).isAlive;
  }

  start(index: number, release: Release): Life {
    const life = { release, fromMs: never, toMs: never };
    this.lives.push((this.#current[index] = life));
    this.#ledger.note(`${this.#process(index).name} starts with the ${release.name} release`);
    this.#process(index).start((runtime) => this.#work(runtime, life));
    return life;
  }

  #process(index: number) {
    return this.#ledger.world.process(`press-${index + 1}`);
  }

  async #work(runtime: Runtime, life: Life): Promise<void> {
    const ledger = this.#ledger;
    const hands: Hands = {
      refused: ({ number }) => {
        ledger.note(`${runtime.process.hostName} refuses order ${number}`);
        this.refusedMs.set(number, ledger.nowMs);
      },
      work: async ({ number, fails }, { attempt, runId }) => {
        ledger.note(`${runtime.process.hostName} begins attempt ${attempt} of order ${number}, run ${runId}`);
        const isFirst = !this.attempts.some(({ order }) => order === number);
        if (isFirst && attempt > 1 && !this.hasKilled && ledger.isCalm())
          ledger.broken(`deploys: order ${number} begins with attempt ${attempt}`);
        if (isFirst && this.refusedMs.has(number)) ledger.count('runs passed on');
        this.attempts.push({ order: number, atMs: ledger.nowMs });
        await elapse(runtime.clock, workMs);
        if (fails) throw new Error('out of paper');
      },
    };
    const { release } = life;
    const tasks = [
      taskOf(release, 'print', hands),
      taskOf(release, 'bind', hands),
      this.shipments.taskOf(release, runtime.clock),
      ...scheduledTasksOf(release),
    ];
    const jobSet = release.hasJobSet ? 'shop' : undefined;
    const worker = new Worker({ servers: this.#servers, runtime, slots: 4, tasks, jobSet });
    runtime.process.onStop(() => void worker.drain().then(() => runtime.process.exit(0)));
    await worker.start();
    life.fromMs = ledger.nowMs;
  }
}
