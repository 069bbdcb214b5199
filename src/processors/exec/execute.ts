/**
 * Executes one command in a process group of its own. This code runs in the guard process (see guard-main.ts).
 *
 * ```
 *   running ── exits ──► waits 5 s for the rest of its group ──┐
 *      └─ stopped, or prints too much ─────────────────────────┴─► ends the group ──► reads the last output
 * ```
 */

import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { accessSync, closeSync, constants, openSync, readSync, statSync } from 'node:fs';
import { Socket } from 'node:net';
import type { Readable } from 'node:stream';
import { setTimeout as delay } from 'node:timers/promises';
import { NodeClock } from '../../runtime/node/node-clock.js';
import { orAfter } from '../../runtime/waiting.js';
import { CommandOutput, type LastOutput, type OutputLines } from './command-output.js';
import { openStreams } from './command-streams.js';
import { awaitEmpty, endGroup, listed } from './process-group.js';

export interface CommandSpec {
  readonly path: string;
  readonly args: readonly string[];
  readonly env: Readonly<Record<string, string>>;
  /** The working folder. If undefined, the command uses that of the guard process. */
  readonly cwd: string | undefined;
  readonly input: string;
}

export interface NotStarted {
  readonly kind: 'not-started';
  readonly problem: string;
  readonly isTemporary: boolean;
}

export interface Ended {
  /**
   * How the command ended:
   * - `exited`: by itself
   * - `stopped`: because the `stop` signal was aborted
   * - `flooded`: because it printed more than `outputBytesMax`
   */
  readonly kind: 'exited' | 'stopped' | 'flooded';
  readonly code: number | null;
  readonly signal: string | null;
  /** Lists the processes that outlived the command and had to be ended. Empty if there were none. */
  readonly leftovers: string;
  readonly output: LastOutput;
}

export type CommandEnd = NotStarted | Ended;

export interface CommandListener {
  /** Called when the command has started. `group` is the id of its process group. */
  started(group: number): void;
  lines(lines: OutputLines): void;
}

export const outputBytesMax: number = 1024 ** 3;
/**
 * How long to wait for processes that outlive the command, before ending them. Some need a moment to finish, such as
 * `tee` in the shell redirection `> >(tee log)`.
 */
export const leftoverGraceMs = 5_000;
/**
 * How long to wait for stdout and stderr to close after the process group has ended. Only a process that has left the
 * group can still hold them open.
 */
const outputGraceMs = 1_000;
const temporaryErrors = ['EAGAIN', 'ENOMEM', 'EMFILE', 'ENFILE', 'ETXTBSY', 'EIO', 'ESTALE'];

/**
 * Runs the command. Resolves once the processes of its group have ended. Doesn't wait for processes that can't be
 * killed. Never rejects.
 */
export async function execute(spec: CommandSpec, listener: CommandListener, stop: AbortSignal): Promise<CommandEnd> {
  const problem = scriptProblem(spec.path);
  if (problem !== undefined) return { kind: 'not-started', problem, isTemporary: false };
  const streams = await openStreams(spec.input);
  let child: ChildProcess;
  try {
    stop.throwIfAborted();
    const { path, args, env, cwd } = spec;
    child = spawn(path, args, {
      env,
      cwd,
      detached: true,
      stdio: streams === undefined ? 'pipe' : [...streams.theirs],
    });
    if (child.pid === undefined) throw (await once(child, 'error'))[0];
  } catch (error) {
    for (const descriptor of streams?.ours ?? []) closeSync(descriptor);
    return notStarted(spec, error as NodeJS.ErrnoException);
  } finally {
    for (const descriptor of streams?.theirs ?? []) closeSync(descriptor);
  }
  listener.started(child.pid);
  child.stdin?.on('error', () => {}).end(spec.input);
  const readers = streams?.ours.map((fd) => new Socket({ fd, writable: false })) ?? [child.stdout!, child.stderr!];
  return supervise(child, readers, listener, stop);
}

async function supervise(
  child: ChildProcess,
  readers: readonly Readable[],
  listener: CommandListener,
  stop: AbortSignal,
): Promise<Ended> {
  const output = new CommandOutput(listener.lines);
  const flood = new AbortController();
  const interrupt = AbortSignal.any([stop, flood.signal]);
  const closed = readers.map((reader, index) => {
    reader.on('data', (bytes: Buffer) => {
      output.add(index === 0 ? 'stdout' : 'stderr', bytes);
      if (output.bytes > outputBytesMax) flood.abort();
    });
    return new Promise((resolve) => reader.on('error', () => {}).once('close', resolve));
  });
  const exited = once(child, 'exit');
  await Promise.race([exited, once(interrupt, 'abort')]);
  const leftovers = await awaitEmpty(child.pid!, leftoverGraceMs, interrupt);
  const kind = flood.signal.aborted ? 'flooded' : stop.aborted && leftovers.length > 0 ? 'stopped' : 'exited';
  const notes = await endGroup(child.pid!);
  await within(outputGraceMs, Promise.all([exited, ...closed]));
  if (readers.some((reader) => !reader.closed)) {
    notes.push("a process has left the command's group and still runs; it gets SIGPIPE if it prints more");
    listener.lines({ source: 'cut', text: notes.at(-1)! });
  }
  for (const reader of readers) reader.destroy();
  const last = output.end();
  return {
    kind,
    code: child.exitCode,
    signal: child.signalCode,
    leftovers: kind === 'exited' ? listed(leftovers) : '',
    output: { ...last, notes: [...notes, ...last.notes] },
  };
}

/** Waits at most `limitMs` for `done`. After a timeout, waits up to 10 ms more, so that pending output can be read. */
async function within(limitMs: number, done: Promise<unknown>): Promise<void> {
  await orAfter(new NodeClock(), limitMs, done, () => Promise.race([done, delay(10)]));
}

function notStarted({ path, cwd }: CommandSpec, { code, message }: NodeJS.ErrnoException): NotStarted {
  const isTemporary = typeof code !== 'string' || temporaryErrors.includes(code);
  let problem = message;
  if (code === 'E2BIG') problem = 'its arguments or variables are too long for the system: pass large data as "input"';
  else if (!isTemporary) problem = folderProblem(cwd) ?? programProblem(path) ?? problem;
  return { kind: 'not-started', problem, isTemporary };
}

function folderProblem(cwd: string | undefined): string | undefined {
  try {
    if (cwd !== undefined) accessSync(`${cwd}/.`, constants.X_OK);
    return undefined;
  } catch (error) {
    return `its working folder ${cwd} can't be entered (${(error as NodeJS.ErrnoException).code}): correct "cwd", or the folder's permissions`;
  }
}

/** Returns the file's first line, up to 256 bytes. Returns an empty string if the file can't be read. */
function firstLine(path: string): string {
  const start = Buffer.alloc(256);
  let descriptor: number | undefined;
  try {
    descriptor = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
    return start.toString('utf8', 0, readSync(descriptor, start)).split('\n')[0]!;
  } catch {
    return '';
  } finally {
    if (descriptor !== undefined) closeSync(descriptor);
  }
}

/**
 * Returns an error message if a script's `#!` line begins with a byte-order mark or ends with CRLF. Such a script would
 * fail with an obscure error, or would be run by the wrong interpreter.
 */
function scriptProblem(path: string): string | undefined {
  const line = firstLine(path);
  if (line.startsWith('\ufeff#!')) return 'it begins with a byte-order mark: remove it, for example with dos2unix';
  return /^#!.*\r$/.test(line) ? 'it has Windows line endings: convert it, for example with dos2unix' : undefined;
}

/** Explains why a program can't start. The OS gives the same error for a missing program and a missing interpreter. */
function programProblem(path: string): string | undefined {
  try {
    if (statSync(path).isDirectory()) return 'it is a folder: give the path of a program';
    accessSync(path, constants.X_OK);
    const interpreter = /^#![ \t]*([^ \t\0]+)/.exec(firstLine(path))?.[1];
    if (interpreter === undefined) return undefined;

    return `its interpreter ${interpreter} is missing or not executable: install it, or correct the script's first line`;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EACCES') return 'it does not exist: correct its path, or install it';
    return 'this user may not execute it: run chmod +x on it, and check the permissions of its parent folders';
  }
}
