/** A simulated standalone server with a client and workers, for tests of what users see of policies. */

import { type ClientOptions, TaskdClient } from '../../../src/client/client.js';
import type { ShardSet } from '../../../src/roles/scheduler/shard-set.js';
import type { Runtime } from '../../../src/runtime/runtime.js';
import { SimWorld } from '../../../src/runtime/sim/sim-world.js';
import type { RunningRoles } from '../../../src/server/roles.js';
import { Worker, type WorkerOptions } from '../../../src/worker/worker.js';
import { type StandaloneOptions, startStandalone } from '../../support/standalone.js';

export const address = { host: '127.0.0.1', port: 7400 };

export interface Stage {
  readonly runtime: Runtime;
  readonly client: TaskdClient;
  /** Creates another client. */
  newClient(options?: Partial<ClientOptions>): TaskdClient;
  /** Runs `use` with a client in a process of its own. Returns a function that kills this process. */
  program(
    use: (client: TaskdClient, runtime: Runtime) => Promise<unknown>,
    options?: Partial<ClientOptions>,
  ): () => void;
  /** The wall clock. */
  now(): number;
  elapse(ms: number): Promise<void>;
  /** Starts a worker of the app `a`, unless the options name another. */
  worker(processors: WorkerOptions['processors'], options?: Partial<WorkerOptions>): Promise<Worker>;
  /** Leaves only this much free space on the server's disk. */
  leaveFree(bytes: number): void;
  /** The server's log. */
  logged(): readonly string[];
  /** The inside of the running scheduler. */
  shardSet(): ShardSet;
  /** Kills the server, and starts it again after `ms`. Its wall clock also jumps ahead by `jumpMs`. */
  outage(ms: number, jumpMs?: number): Promise<void>;
}

export async function onStage(
  play: (stage: Stage) => Promise<void>,
  options: Partial<StandaloneOptions> = {},
): Promise<void> {
  const world = new SimWorld(1);
  const server = world.process('server');
  let roles: RunningRoles | undefined;
  const serve = (): void =>
    server.start(async (runtime) => {
      roles = await startStandalone(runtime, { dataFolder: '/data', listen: address, shards: 4, ...options });
    });
  serve();
  let outcome: { readonly error?: unknown } | undefined;
  world.process('user').start((runtime) => {
    const elapse = (ms: number): Promise<void> => new Promise((resolve) => runtime.clock.timer(ms, resolve));
    play({
      runtime,
      client: new TaskdClient({ servers: [address], runtime }),
      newClient: (options) => new TaskdClient({ servers: [address], runtime, ...options }),
      program(use, options) {
        let program = world.process('program');
        for (let number = 2; program.isAlive; number++) program = world.process(`program${number}`);
        program.start((runtime) => void use(new TaskdClient({ servers: [address], runtime, ...options }), runtime));
        return () => program.kill();
      },
      now: () => runtime.clock.wallMs(),
      elapse,
      async worker(processors, options) {
        const worker = new Worker({ servers: [address], app: 'a', processors, runtime, ...options });
        await worker.on('failed', () => {}).start();
        return worker;
      },
      leaveFree(bytes) {
        const { freeBytes, totalBytes } = server.disk.space();
        server.disk.limitBytes = totalBytes - freeBytes + bytes;
      },
      logged: () => world.log.lines,
      shardSet: () => roles!.shardSet()!,
      async outage(ms, jumpMs = 0) {
        server.kill();
        server.stepWall(jumpMs);
        await elapse(ms);
        serve();
      },
    }).then(
      () => (outcome = {}),
      (error: unknown) => (outcome = { error }),
    );
  });
  await world.run({ untilMs: 3_600_000, until: () => outcome !== undefined });
  if (outcome === undefined) throw new Error('the test did not end within an hour of simulated time');
  if ('error' in outcome) throw outcome.error;
}

/** Counts how many calls of `during` overlap. */
export class Peak {
  #now = 0;
  most = 0;

  async during(work: Promise<unknown>): Promise<void> {
    this.most = Math.max(this.most, ++this.#now);
    await work;
    this.#now--;
  }
}

export const range = (length: number): number[] => Array.from({ length }, (_, i) => i);
