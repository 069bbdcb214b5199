/** The server and the two workers of a load, each with usage-probe.ts. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Program, startTaskd } from '../support/programs.js';

export interface Usage {
  readonly server: number;
  /** The sum of both. */
  readonly workers: number;
}

const environment = { NODE_OPTIONS: `--import=${new URL('usage-probe.js', import.meta.url)}` };

export class Processes {
  readonly address: string;
  readonly #folder: string = mkdtempSync(join(tmpdir(), 'taskd-load-'));
  readonly #workerScript: string;
  readonly #workers: Program[] = [];
  #server: Program | undefined;

  /** `workerScript` gets the server's address, and prints "working" when it has started. */
  constructor(port: number, workerScript: string) {
    this.#workerScript = workerScript;
    this.address = `127.0.0.1:${port}`;
  }

  async start(): Promise<void> {
    await this.#startServer();
    await Promise.all([this.#startWorker(), this.#startWorker()]);
  }

  async killServer(): Promise<void> {
    await this.#server!.stop('SIGKILL');
    await this.#startServer();
  }

  /** Replaces the older one. */
  async killWorker(): Promise<void> {
    await this.#workers.shift()!.stop('SIGKILL');
    await this.#startWorker();
  }

  cpuMs(): Promise<Usage> {
    return this.#probe('SIGUSR2');
  }

  usedBytes(): Promise<Usage> {
    return this.#probe('SIGURG');
  }

  async close(): Promise<void> {
    await Promise.all([this.#server, ...this.#workers].map((program) => program?.stop('SIGKILL')));
    rmSync(this.#folder, { recursive: true, force: true });
  }

  async #startServer(): Promise<void> {
    const argv = ['standalone', '--data', this.#folder, '--listen', this.address, '--admin-port', '0'];
    this.#server = (await startTaskd([...argv, '--log-format', 'json'], environment)).program;
  }

  async #startWorker(): Promise<void> {
    const worker = new Program('worker', this.#workerScript, [this.address], environment);
    this.#workers.push(worker);
    await worker.waitFor('it worked', (line) => line === 'working' || undefined);
  }

  async #probe(signal: NodeJS.Signals): Promise<Usage> {
    const [server, ...workers] = await Promise.all(
      [this.#server!, ...this.#workers].map(async (program) => {
        const answer = program.waitFor('its probe answered', (line) => /^usage (.*)/.exec(line)?.[1]);
        program.process.kill(signal);
        return Number(await answer);
      }),
    );
    return { server: server!, workers: workers.reduce((sum, each) => sum + each) };
  }
}
