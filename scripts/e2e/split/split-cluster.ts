import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freePort, Program, root, startTaskd } from '../../support/programs.js';

export const app = 'hot';
export const schedulerNames: readonly string[] = ['scheduler-1', 'scheduler-2'];
export const workerNames: readonly string[] = ['worker-1', 'worker-2'];

/** A start of a processor, as a worker has noted it. */
export interface Start {
  readonly run: string;
  /** The run's arguments. */
  readonly number: number;
  readonly leaseToken: number;
  readonly wallMs: number;
}

/** The processes of `npm run e2e -- split`: a name server with the broker, two schedulers, and two workers. */
export class SplitCluster {
  readonly servers: string;
  readonly #folder: string = mkdtempSync(join(tmpdir(), 'taskd-split-'));
  readonly #startsFile: string = join(this.#folder, 'starts');
  readonly #ports: ReadonlyMap<string, number>;
  readonly #programs = new Map<string, Program>();

  static async create(): Promise<SplitCluster> {
    const ports = new Map<string, number>();
    for (const name of ['broker', ...schedulerNames]) ports.set(name, await freePort());
    return new SplitCluster(ports);
  }

  private constructor(ports: ReadonlyMap<string, number>) {
    this.#ports = ports;
    this.servers = `127.0.0.1:${ports.get('broker')}`;
    writeFileSync(this.#startsFile, '');
  }

  async start(name: string): Promise<void> {
    const port = this.#ports.get(name);
    if (port === undefined) {
      const script = join(root, 'build', 'scripts', 'e2e', 'split', 'split-worker.js');
      const worker = new Program(name, script, [this.servers, app, this.#startsFile]);
      this.#programs.set(name, worker);
      await worker.waitFor('it had a session', (line) => line === 'started' || undefined);
      return;
    }
    const role =
      name === 'broker'
        ? ['--role=nameserver,broker', '--data', join(this.#folder, 'data')]
        : ['--role=scheduler', '--name-servers', this.servers];
    const common = ['--listen', `127.0.0.1:${port}`, '--admin-port', '0', '--log-format', 'json'];
    this.#programs.set(name, (await startTaskd([...role, ...common])).program);
  }

  async kill(name: string): Promise<void> {
    await this.#programs.get(name)!.stop('SIGKILL');
  }

  /** The CPU time of each process so far, in milliseconds. */
  cpuMs(): Map<string, number> {
    return new Map(
      Array.from(this.#programs, ([name, { pid }]) => {
        const fields = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ')[1]!.split(' ');
        // User and system time, in hundredths of a second.
        return [name, (Number(fields[11]) + Number(fields[12])) * 10];
      }),
    );
  }

  starts(): Start[] {
    const lines = readFileSync(this.#startsFile, 'utf8').split('\n').slice(0, -1);
    return lines.map((line) => JSON.parse(line) as Start);
  }

  async close(): Promise<void> {
    await Promise.all([...this.#programs.keys()].map((name) => this.kill(name)));
    rmSync(this.#folder, { recursive: true, force: true });
  }
}
