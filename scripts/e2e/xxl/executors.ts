/**
 * Runs an executor of install.ts. All kinds have the same handlers, and each handler records its start in a file:
 * - `echo` succeeds with "got PARAMETER".
 * - `flaky` creates the file that its parameter names, and throws. If the file exists, it succeeds.
 * - `hold` logs "step 1", waits until the file that its parameter names exists, and logs "step 2".
 * - `work` takes "NAME MS", sleeps that long, and succeeds with its parameter.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, mkdirSync, openSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { isListening } from '../../support/programs.js';
import type { ExecutorKind } from './install.js';

export interface ExecutorOptions {
  readonly kind: ExecutorKind;
  readonly app: string;
  readonly port: number;
  /** The addresses of the admins. pyxxl uses only the first. */
  readonly admins: readonly string[];
  /** Must be secret: the Java executors listen on all interfaces, and run any code for a caller with the token. */
  readonly token: string;
  /** A new folder for its logs and records. */
  readonly folder: string;
}

export interface HandlerRecord {
  readonly event: 'started' | 'finished' | 'interrupted';
  readonly jobId: number;
  /** As `index/total`. */
  readonly shard: string;
  readonly parameter: string;
}

const startMs = 120_000;

export class Executor {
  readonly options: ExecutorOptions;
  #process: ChildProcess | undefined;

  constructor(options: ExecutorOptions) {
    this.options = options;
    mkdirSync(options.folder);
    writeFileSync(join(options.folder, 'records'), '');
  }

  /** Resolves when it accepts connections. */
  async start(): Promise<void> {
    const { kind, app, port, admins, token, folder } = this.options;
    const settings = { XXL_APP: app, XXL_PORT: String(port), XXL_ADMINS: admins.join(','), XXL_TOKEN: token };
    const output = join(folder, 'output.txt');
    const file = openSync(output, 'a');
    const child = spawn(kind.command[0]!, kind.command.slice(1), {
      cwd: folder,
      env: { ...process.env, ...settings, LC_ALL: 'C.UTF-8', no_proxy: '127.0.0.1' },
      stdio: ['ignore', file, file],
    });
    closeSync(file);
    this.#process = child;
    await once(child, 'spawn');
    for (const endMs = performance.now() + startMs; !(await isListening(port)); await sleep(100)) {
      if (child.exitCode === null && child.signalCode === null && performance.now() < endMs) continue;
      throw new Error(`${kind.name} did not start:\n${readFileSync(output, 'utf8').slice(-2_000)}`);
    }
  }

  async kill(): Promise<void> {
    if (this.#process?.kill('SIGKILL')) await once(this.#process, 'exit');
  }

  /** What its handlers have recorded, also before a restart. */
  records(): HandlerRecord[] {
    const lines = readFileSync(join(this.options.folder, 'records'), 'utf8').split('\n').slice(0, -1);
    return lines.map((line) => {
      const [event, jobId, shard, text] = line.split(' ') as [HandlerRecord['event'], string, string, string];
      return { event, jobId: Number(jobId), shard, parameter: decodeURIComponent(text) };
    });
  }
}
