/**
 * Runs taskd's programs as child processes, waits for their output, and kills them. Paths are relative to this file, so
 * the location of the clone and the working directory don't matter.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { randomInt } from 'node:crypto';
import { connect, createServer } from 'node:net';
import { dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';

/** The root folder of the clone. This file is in build/scripts/support/. */
export const root: string = join(dirname(fileURLToPath(import.meta.url)), '..', '..', '..');

const signalReceiver = `--import=${new URL('./signal-receiver.js', import.meta.url)}`;

export interface Exit {
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
}

/** A process that runs until it is stopped. Its output is read line by line. */
export class WatchedProcess {
  readonly name: string;
  readonly process: ChildProcess;
  /** Resolves when the process has ended and all its output was read. Never rejects. */
  readonly exited: Promise<Exit>;
  /** The latest lines of standard output and standard error, to explain failures. */
  readonly lastLines: string[] = [];
  #exit: Exit | undefined;
  readonly #waiting: Set<(line: string | undefined) => void> = new Set();

  /** `child` has pipes for its output. */
  constructor(name: string, child: ChildProcess) {
    this.name = name;
    this.process = child;
    for (const stream of [this.process.stdout!, this.process.stderr!]) {
      createInterface({ input: stream }).on('line', (line) => {
        this.lastLines.push(line);
        if (this.lastLines.length > 50) this.lastLines.shift();
        for (const waiter of [...this.#waiting]) waiter(line);
      });
    }
    this.exited = new Promise((resolve) => {
      this.process.once('error', () => this.#over({ code: null, signal: null }, resolve));
      this.process.once('close', (code, signal) => this.#over({ code, signal }, resolve));
    });
  }

  get isRunning(): boolean {
    return this.#exit === undefined;
  }

  get pid(): number {
    return this.process.pid ?? -1;
  }

  /** Resolves with the first result of `pick` for a line printed from now on. Rejects if the process ends first. */
  waitFor<T>(what: string, pick: (line: string) => T | undefined): Promise<T> {
    return new Promise((resolve, reject) => {
      const waiter = (line: string | undefined): void => {
        const found = line === undefined ? undefined : pick(line);
        if (line !== undefined && found === undefined) return;
        this.#waiting.delete(waiter);
        if (found !== undefined) resolve(found);
        else reject(new Error(`${this.name} ended before ${what}:\n${this.lastLines.join('\n')}`));
      };
      if (!this.isRunning) return waiter(undefined);
      this.#waiting.add(waiter);
    });
  }

  /** Sends a signal and waits until the process has ended. For Windows, see signal-receiver.ts. */
  async stop(signal: NodeJS.Signals = 'SIGTERM'): Promise<Exit> {
    if (this.process.connected && signal !== 'SIGKILL') this.process.send(signal, () => {});
    else if (this.isRunning) this.process.kill(signal);
    return this.exited;
  }

  #over(exit: Exit, resolve: (exit: Exit) => void): void {
    this.#exit = exit;
    for (const waiter of [...this.#waiting]) waiter(undefined);
    resolve(exit);
  }
}

/** A script that Node.js runs. */
export class Program extends WatchedProcess {
  /** `launcher`: a command that runs the program, such as `ip netns exec host`. */
  constructor(
    name: string,
    script: string,
    argv: readonly string[],
    environment: Record<string, string> = {},
    launcher: readonly string[] = [],
  ) {
    const hasReceiver = process.platform === 'win32' && launcher.length === 0;
    const [command, ...rest] = [
      ...launcher,
      process.execPath,
      ...(hasReceiver ? [signalReceiver] : []),
      script,
      ...argv,
    ];
    const child = spawn(command!, rest, {
      env: { ...cleanEnvironment(), ...environment },
      stdio: ['ignore', 'pipe', 'pipe', ...(hasReceiver ? (['ipc'] as const) : [])],
    });
    super(name, child);
  }
}

/** A `taskd` process that is ready. */
export interface Taskd {
  readonly program: Program;
  /** The address as `host:port`. */
  readonly listen: string;
  /** The JSON line that reported readiness. */
  readonly ready: Readonly<Record<string, unknown>>;
}

/** Starts `taskd` and waits until it is ready. If it ends first, rejects with its output. */
export function startTaskd(
  argv: readonly string[],
  environment: Record<string, string> = {},
  script: string = join(root, 'bin', 'taskd.cjs'),
  launcher: readonly string[] = [],
): Promise<Taskd> {
  return whenReady(new Program('taskd', script, argv, environment, launcher));
}

/** Waits until a `taskd` that was just started is ready. */
export async function whenReady(program: WatchedProcess): Promise<Taskd> {
  const ready = await program.waitFor('it was ready', (line) => {
    if (!line.startsWith('{')) return undefined;
    const fields = JSON.parse(line) as Record<string, unknown>;
    return fields['msg'] === 'taskd is ready' ? fields : undefined;
  });
  return { program, ready, listen: String(ready['listen']) };
}

export interface Ended extends Exit {
  readonly out: string;
  readonly err: string;
}

/** Runs a program of bin/ until it ends. */
export function runProgram(
  name: 'taskd' | 'taskctl',
  argv: readonly string[],
  options: { readonly environment?: Record<string, string>; readonly cwd?: string } = {},
): Promise<Ended> {
  return new Promise((resolve, reject) => {
    const child = spawn(process.execPath, [join(root, 'bin', `${name}.cjs`), ...argv], {
      env: { ...cleanEnvironment(), ...options.environment },
      stdio: ['ignore', 'pipe', 'pipe'],
      ...(options.cwd === undefined ? {} : { cwd: options.cwd }),
    });
    let out = '';
    let err = '';
    child.stdout.setEncoding('utf8').on('data', (text: string) => {
      out += text;
    });
    child.stderr.setEncoding('utf8').on('data', (text: string) => {
      err += text;
    });
    child.once('error', reject);
    child.once('close', (code, signal) => resolve({ code, signal, out, err }));
  });
}

const givenPorts = new Set<number>();

/**
 * A port on 127.0.0.1 that was free a moment ago. For settings that don't accept 0. It is below the ports that the system
 * hands out, because another process could get one of those while a server restarts.
 */
export async function freePort(): Promise<number> {
  for (let tries = 0; tries < 100; tries++) {
    const port = randomInt(12_000, 32_768);
    if (givenPorts.has(port)) continue;
    givenPorts.add(port);
    const isFree = await new Promise<boolean>((resolve) => {
      const server = createServer().once('error', () => resolve(false));
      server.listen(port, '127.0.0.1', () => server.close(() => resolve(true)));
    });
    if (isFree) return port;
  }
  throw new Error('none of 100 ports could be opened on 127.0.0.1: check that the loopback interface is up');
}

/** True if a process accepts connections at this port of 127.0.0.1. */
export function isListening(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(port, '127.0.0.1');
    socket.once('connect', () => {
      socket.destroy();
      resolve(true);
    });
    socket.once('error', () => resolve(false));
  });
}

/**
 * This process's environment without the user's settings for taskd, and without the modules that the test runner loads
 * into every child process.
 */
export function cleanEnvironment(): NodeJS.ProcessEnv {
  // With NODE_EXTRA_CA_CERTS, Node.js reads all certificates at each start.
  const isKept = ([name]: [string, unknown]): boolean => !/^(TASKD_.*|NODE_OPTIONS|NODE_EXTRA_CA_CERTS)$/.test(name);
  return Object.fromEntries(Object.entries(process.env).filter(isKept));
}
