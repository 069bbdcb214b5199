/**
 * One round of `npm run cost`. Each build gets a server, and a process with client and worker. All of them run at the same
 * time on one core, and do the same runs in short turns. So they meet the same machine, and their states have the same age.
 */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, statfsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { cleanEnvironment } from '../support/programs.js';
import { loads } from './loads.js';
import type { Request } from './metered.js';
import type { Sample, Use } from './verdict.js';

export interface RoundOptions {
  readonly load: string;
  readonly core: number;
  /** The measured turns. Half as many come before them, in which V8 compiles the code. */
  readonly turns: number;
}

const answerMsMax = 120_000;
const memoryFolder = '/dev/shm';
const dataBytesMax = 4 * 1024 ** 3;

/** Default: the last core that this process may use. */
export function usableCore(given: number | undefined): number {
  if (process.platform !== 'linux') throw new Error('this measurement needs Linux: elsewhere, use npm run bench');
  const core = given ?? Number(/^Cpus_allowed_list:.*?(\d+)$/m.exec(readFileSync('/proc/self/status', 'latin1'))![1]);
  if (spawnSync('taskset', ['-c', String(core), 'chrt', '--batch', '0', 'true']).status === 0) return core;
  throw new Error(`taskset and chrt can't run a program on core ${core}: install util-linux, or choose another --core`);
}

class Metered {
  readonly child: ChildProcess;
  readonly closed: Promise<unknown>;
  /** Of a server. */
  readonly #address: Promise<string>;
  #output = '';

  constructor(core: number, argv: readonly string[]) {
    // With the policy "batch", a process that wakes doesn't interrupt another, so the sizes of batches vary less.
    const command = [
      '-c',
      String(core),
      'chrt',
      '--batch',
      '0',
      process.execPath,
      join(import.meta.dirname, 'metered.js'),
    ];
    this.child = spawn('taskset', [...command, ...argv], {
      env: cleanEnvironment(),
      stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
    });
    this.closed = once(this.child, 'close');
    this.#address = new Promise((resolve) => {
      for (const input of [this.child.stdout!, this.child.stderr!]) {
        createInterface({ input }).on('line', (line) => {
          this.#output = `${this.#output}\n${line}`.slice(-4_000);
          if (line.includes('"taskd is ready"')) resolve(JSON.parse(line).listen);
        });
      }
    });
  }

  address(): Promise<string> {
    return this.#await(this.#address);
  }

  async ask(request: Request): Promise<unknown> {
    this.child.send(request, () => {});
    return (await this.#await(once(this.child, 'message')))[0];
  }

  #await<T>(answer: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const fail = (what: string): void => reject(new Error(`a measured process ${what}:${this.#output}`));
      const timer = setTimeout(fail, answerMsMax, `has not answered for ${answerMsMax / 1_000} s`).unref();
      void this.closed.then(() => fail('has ended'));
      answer.then(resolve, reject).finally(() => clearTimeout(timer));
    });
  }
}

/** Returns the use per run of each of `builds`, which are the folders of built clones. */
export async function measureRound(builds: readonly string[], { load, core, turns }: RoundOptions): Promise<Sample[]> {
  // The waits for a disk would change the sizes of batches.
  const { bavail, bsize } = statfsSync(memoryFolder);
  const folder = mkdtempSync(join(bavail * bsize >= dataBytesMax ? memoryFolder : tmpdir(), 'taskd-cost-'));
  const all: Metered[] = [];
  const start = (...argv: string[]): Metered => all[all.push(new Metered(core, argv)) - 1]!;
  const cleanUp = (): void => {
    for (const { child } of all) child.kill('SIGKILL');
    rmSync(folder, { recursive: true, force: true, maxRetries: 10 });
  };
  process.on('exit', cleanUp);
  try {
    const sides = await Promise.all(
      builds.map(async (build, i) => {
        const server = start(
          build,
          'server',
          'standalone',
          '--data',
          join(folder, String(i)),
          '--port',
          '0',
          '--admin-port',
          '0',
        );
        return { server, client: start(build, load, await server.address()) };
      }),
    );
    const warmUp = Math.ceil(turns / 2);
    for (let turn = 0; turn < warmUp + turns; turn++) {
      if (turn === warmUp) await Promise.all(all.map((each) => each.ask('begin')));
      await Promise.all(sides.map((_, i) => sides[(i + turn) % sides.length]!.client.ask('turn')));
    }
    const runs = turns * loads[load]!.turnRuns;
    const perRun = async (metered: Metered): Promise<Use> => {
      const { allUs, mainUs, bytes } = (await metered.ask('end')) as Use;
      return { allUs: allUs / runs, mainUs: mainUs / runs, bytes: bytes / runs };
    };
    return await Promise.all(
      sides.map(async ({ server, client }) => ({ server: await perRun(server), client: await perRun(client) })),
    );
  } finally {
    process.off('exit', cleanUp);
    cleanUp();
    await Promise.all(all.map(({ closed }) => closed));
  }
}
