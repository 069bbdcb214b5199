/** Runs a script in a separate thread or process, and exchanges messages with it. */

import { type ChildProcess, fork } from 'node:child_process';
import type { Socket } from 'node:net';
import { fileURLToPath } from 'node:url';
import { parentPort, Worker as Thread, workerData } from 'node:worker_threads';
import { isNodeJs } from './engine.js';
import type { OnOutput } from './own-output.js';
import { setImmediate } from './real-timers.js';
import { outsideScope } from './scope.js';

const readyMessage = 'taskd script is ready';
/**
 * True if the platform has process groups. Each child process then leads its own group, so that killing the group also
 * kills the programs that the child has started.
 */
const hasGroups = process.platform !== 'win32';
/** Without `windowsHide`, each child of a process that has no console, as under pm2, opens a window. */
const background = { detached: hasGroups, windowsHide: true };

export interface SideScriptOptions {
  readonly runIn: 'thread' | 'process';
  /** A file. Or, only for a thread, code, which runs without the Node.js options of this program, such as --import. */
  readonly script: URL | string;
  readonly arguments?: readonly string[];
  /**
   * Only for a process. Called with the text written to the process's file descriptors 1 and 2, for example by programs
   * that the script starts.
   */
  readonly onOutput?: OnOutput;
  readonly onMessage?: (message: unknown) => void;
  /**
   * Called once when the script has ended. The argument `how` is a phrase for error messages, such as "was ended by
   * SIGKILL". `cause` is the error that the script threw.
   */
  readonly onEnd: (how: string, cause: unknown) => void;
}

/** A running script. It ends when this process ends, and keeps this process alive only while `isBusy` is set. */
export class SideScript {
  readonly #target: Thread | ChildProcess;
  /**
   * Messages buffered until the child process is ready; undefined after that. Always undefined for a thread, because
   * its port does the buffering.
   */
  #waiting: unknown[] | undefined;
  #hasEnded = false;
  /** True if `kill` has ended the script. */
  wasKilled = false;

  constructor({ runIn, script, arguments: args = [], onOutput, onMessage, onEnd }: SideScriptOptions) {
    this.#target = outsideScope(() =>
      runIn === 'thread'
        ? startThread(script, args)
        : fork(fileURLToPath(script), args, {
            ...background,
            serialization: 'advanced',
            stdio: ['inherit', 'pipe', 'pipe', 'ipc', ...(isNodeJs ? [1, 2] : [])],
            execArgv: processOptions(),
          }),
    );
    if (runIn === 'process') this.#waiting = [];
    let cause: unknown;
    const ended = (how: string): void => {
      if (this.#hasEnded) return;
      this.#hasEnded = true;
      onEnd(how, cause);
    };
    // Threads and processes both have the events used here.
    const target = this.#target as ChildProcess;
    if (runIn === 'process') readOutput(target, onOutput);
    target.on('message', (message) => {
      if (isWatchReport(message)) return;
      if (this.#waiting === undefined) onMessage?.(message);
      else if (message === readyMessage) this.#isReady();
    });
    target.on('error', (error) => {
      cause = error;
      if (runIn === 'process' && target.pid === undefined) ended('could not be started');
    });
    target.on('exit', (code: number | null, signal?: NodeJS.Signals | null) => {
      if (runIn === 'process') killGroup(target.pid);
      ended(signal ? `was ended by ${signal}` : `exited with code ${code}`);
    });
    // Unref the script last, because adding a message listener would ref it again.
    this.isBusy = false;
  }

  /** False while the child process is still starting. Until it has started, no message is delivered to it. */
  get hasStarted(): boolean {
    return this.#waiting === undefined;
  }

  /** Set this to true to keep this process alive while the script works. */
  set isBusy(isBusy: boolean) {
    const does = isBusy ? 'ref' : 'unref';
    this.#target[does]();
    // Bun's channel lacks these methods.
    if (!(this.#target instanceof Thread)) this.#target.channel?.[does]?.();
  }

  post(message: unknown): void {
    if (this.#hasEnded) return;
    if (this.#waiting !== undefined) this.#waiting.push(message);
    else if (this.#target instanceof Thread) this.#target.postMessage(message);
    else this.#target.send(message as object, () => {});
  }

  /** Calls back once `onOutput` has received everything that the script has written so far. */
  afterOutput(then: () => void): void {
    if (this.#target instanceof Thread) then();
    // Output and messages use different pipes, so a message can overtake earlier output. So call `setImmediate` twice:
    // between the two callbacks, the event loop polls all pipes and reads that output.
    else setImmediate(() => setImmediate(then));
  }

  kill(): void {
    this.wasKilled ||= !this.#hasEnded;
    if (this.#target instanceof Thread) void this.#target.terminate();
    else if (!this.#hasEnded && !killGroup(this.#target.pid)) this.#target.kill('SIGKILL');
  }

  #isReady(): void {
    const waiting = this.#waiting!;
    this.#waiting = undefined;
    for (const message of waiting) this.post(message);
  }
}

/** Kills the process group that `pid` leads. Returns false if there is no such group. */
function killGroup(pid: number | undefined): boolean {
  try {
    return hasGroups && pid !== undefined && process.kill(-pid, 'SIGKILL');
  } catch {
    return false;
  }
}

/** Copies a child's output to this process's output and to `onOutput`. */
function readOutput(child: ChildProcess, onOutput: OnOutput | undefined): void {
  for (const name of ['stdout', 'stderr'] as const) {
    const decoder = new TextDecoder();
    const stream = child[name] as Socket | null;
    stream?.unref();
    stream?.on('data', (chunk: Buffer) => {
      process[name].write(chunk);
      onOutput?.(name, decoder.decode(chunk, { stream: true }));
    });
  }
}

/**
 * Registers the callback `last`, which is called when the script exits, unless the channel to the parent is already
 * closed. Call this function in the script.
 */
export function onOwnExit(last: () => void): void {
  process.on('exit', () => {
    if (parentPort !== null || process.connected) last();
  });
}

/** The working folder of this process. Empty if that folder was deleted. */
export function workingFolder(): string {
  try {
    return process.cwd();
  } catch {
    return '';
  }
}

/** Call this in the script. Returns its arguments. */
export function sideArguments(): readonly string[] {
  return parentPort === null ? process.argv.slice(2) : (workerData as string[]);
}

/**
 * Call this in the script. Passes the parent's messages to `onMessage`, and returns a function that sends an answer.
 * The user's code may remove all listeners of this channel, so our listener is re-registered with each answer.
 */
export function listenToParent(onMessage: (message: unknown) => void): (message: unknown) => void {
  const listen = (): void => {
    // A thread's port ignores a listener that it already has, but a process would add it twice.
    if (parentPort !== null) parentPort.on('message', onMessage);
    else if (!process.listeners('message').includes(onMessage)) process.on('message', onMessage);
  };
  listen();
  if (parentPort === null) {
    process.on('disconnect', () => {
      // Add this listener only now, so that the exit listeners of the user's code run before the group is killed.
      process.on('exit', () => killGroup(process.pid));
      process.exit();
    });
    // These signals may be sent to all processes of a service, for example by systemd. Ignore them, because the parent
    // decides when this process ends.
    for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP'] as const) process.on(signal, () => {});
    // If this event loop is blocked, it can't handle `disconnect`. So a thread checks whether the parent still exists.
    const watch = `setInterval(() => process.ppid === ${process.ppid} || process.kill(${hasGroups ? -process.pid : process.pid}, 'SIGKILL'), 1_000)`;
    new Thread(watch, { eval: true, execArgv: [] }).unref();
    process.send!(readyMessage);
  }
  return (message) => {
    listen();
    if (parentPort === null) process.send!(message as object);
    else parentPort.postMessage(message);
  };
}

function startThread(script: URL | string, args: readonly string[]): Thread {
  if (typeof script === 'string') return new Thread(script, { eval: true, workerData: args, execArgv: [] });
  // Omit `execArgv`, so that the thread inherits our options. Passing them explicitly would fail, because Node.js
  // rejects process-wide options such as --max-old-space-size there. One inherited option is a problem: with
  // --input-type, Node.js refuses a file as the thread's entry point. In that case, start the thread from a data URL
  // that imports the file.
  const entry = process.execArgv.some((option) => option.startsWith('--input-type'))
    ? new URL(`data:text/javascript,${encodeURIComponent(`import ${JSON.stringify(script.href)}`)}`)
    : script;
  return new Thread(entry, { workerData: args });
}

/**
 * Returns the Node.js options for a child process. Omits --eval and similar options, which would make the child run the
 * parent's code.
 */
function processOptions(): string[] {
  let isOmitted = false;
  return process.execArgv.filter((word) => {
    // A word without a leading dash is the value of the previous option.
    if (word.startsWith('-')) isOmitted = /^(-e|-p|-pe|--eval|--print|--input-type)(=|$)/.test(word);
    return !isOmitted;
  });
}

/**
 * True for a message from Node.js itself. Under `node --watch`, the child's Node.js reports each file that it loads
 * over the same IPC channel that the script uses.
 */
function isWatchReport(message: unknown): boolean {
  return typeof message === 'object' && message !== null && ('watch:import' in message || 'watch:require' in message);
}
