/** A Wine prefix with Node.js for Windows. Each command gets its own network, and none of its processes outlives it. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, existsSync, mkdirSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { condaForWindows } from '../../cache/conda.js';
import { run } from '../../package/tools.js';

/** Node.js 24 crashes at its start in Wine 8. */
export const nodeVersion = '22.22.2';
const namespaces = ['--map-root-user', '--net', '--pid', '--mount-proc', '--kill-child'];
const commandMsMax = 1_200_000;

export interface Options {
  readonly environment?: Readonly<Record<string, string>>;
  /** For a program that runs until it is stopped: the line that counts as its success. */
  readonly until?: string;
  readonly timeoutMs?: number;
}

export class Wine {
  /** The Linux path of `C:\`. */
  readonly drive: string;
  /** The working folder of commands. Like many folders of users, it has a space in its path. */
  readonly clone: string;
  readonly #folder: string;
  readonly #signal: AbortSignal;

  constructor(folder: string, signal: AbortSignal) {
    this.#folder = folder;
    this.#signal = signal;
    this.drive = join(folder, 'prefix', 'drive_c');
    this.clone = join(this.drive, 'My Projects', 'taskd');
  }

  async install(): Promise<void> {
    const node = join(this.drive, `node-${nodeVersion}`);
    if (!existsSync(node)) {
      mkdirSync(this.#folder, { recursive: true });
      if (!(await this.#isolated(this.#folder, 'wine winecfg -v win10 && wineserver -w', [], {})))
        throw new Error(`Wine could not make a prefix in ${this.#folder}: check that 64-bit Wine is installed`);
      await this.#addRandomLibrary();
      cpSync(await condaForWindows('nodejs', nodeVersion), `${node}.part`, { recursive: true });
      renameSync(`${node}.part`, node);
    }
    for (const name of ['relay', 'workarounds'])
      cpSync(join(import.meta.dirname, `${name}.js`), join(this.drive, `${name}.mjs`));
  }

  /** Runs a command line of cmd.exe, prints its output, and returns whether it succeeded. */
  run(command: string, options: Options = {}): Promise<boolean> {
    // Wine can write to a pipe, but not to the socket that Node.js gives to a child.
    return this.#isolated(this.clone, 'wine node C:/relay.mjs "$1" 2>&1 | cat', [command], options);
  }

  /** esbuild and tsc are Go programs. They take random bytes from a library that Wine 8 lacks. */
  async #addRandomLibrary(): Promise<void> {
    const library = join(this.drive, 'windows', 'system32', 'bcryptprimitives.dll');
    if (existsSync(library)) return;
    const forwarder = 'LIBRARY bcryptprimitives.dll\nEXPORTS\nProcessPrng = advapi32.SystemFunction036\n';
    writeFileSync(join(this.drive, 'random.def'), forwarder);
    // The linker needs an object file, whatever it contains.
    await run(this.drive, 'objcopy', '-I', 'binary', '-O', 'pe-x86-64', '-B', 'i386:x86-64', 'random.def', 'random.o');
    await run(this.drive, 'ld', '-m', 'i386pep', '--shared', '-e', '0', '-o', library, 'random.def', 'random.o');
  }

  async #isolated(cwd: string, script: string, args: readonly string[], options: Options): Promise<boolean> {
    const { environment, until, timeoutMs = commandMsMax } = options;
    this.#signal.throwIfAborted();
    const shell = ['bash', '-o', 'pipefail', '-c', `ip link set lo up && ${script}`, 'bash', ...args];
    const child = spawn('unshare', [...namespaces, ...shell], {
      cwd,
      env: {
        PATH: process.env['PATH'],
        HOME: this.#folder,
        TMPDIR: this.#folder,
        LANG: 'C.UTF-8',
        WINEPREFIX: join(this.#folder, 'prefix'),
        WINEPATH: `C:\\node-${nodeVersion}`,
        WINEDEBUG: '-all',
        // No dialog offers to install .NET or a browser, or to debug a crash.
        WINEDLLOVERRIDES: 'mscoree,mshtml=;winedbg.exe=',
        npm_config_offline: 'true',
        npm_config_update_notifier: 'false',
        ...environment,
      },
      stdio: ['ignore', 'pipe', 'inherit'],
    });
    const kill = (): void => void child.kill('SIGKILL');
    this.#signal.addEventListener('abort', kill);
    const timer = setTimeout(() => {
      process.stdout.write(`The command did not end within ${timeoutMs / 60_000} minutes.\n`);
      kill();
    }, timeoutMs);
    let wasSeen = false;
    createInterface({ input: child.stdout }).on('line', (line) => {
      process.stdout.write(`${line}\n`);
      wasSeen ||= line === until;
      if (wasSeen) kill();
    });
    const [code] = await once(child, 'close').finally(() => clearTimeout(timer));
    this.#signal.removeEventListener('abort', kill);
    this.#signal.throwIfAborted();
    return until === undefined ? code === 0 : wasSeen;
  }
}
