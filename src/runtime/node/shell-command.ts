import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import type { Environment } from '../process.js';

export interface ShellCommand {
  readonly output: Readable;
  /** Resolves when the shell has ended: with undefined after a success, otherwise with a phrase that says how it failed. */
  readonly failure: Promise<string | undefined>;
}

/** Windows has no process groups, so taskkill finds the children. */
function killOnWindows(shell: ChildProcess): void {
  const finish = (): void => {
    shell.kill('SIGKILL');
    // A child that taskkill has missed would keep the output open.
    shell.stdout!.destroy();
  };
  const taskkill = join(process.env['SystemRoot'] ?? 'C:\\Windows', 'System32', 'taskkill.exe');
  // The id of a shell that has ended may belong to another process.
  if (shell.exitCode !== null) finish();
  else execFile(taskkill, ['/pid', String(shell.pid), '/t', '/f'], { windowsHide: true }, finish);
}

/** Runs `command` in a shell, and discards its standard error. `signal` kills the shell and its children. */
export function startShellCommand(command: string, env: Environment, signal: AbortSignal): ShellCommand {
  const detached = process.platform !== 'win32';
  const child = spawn(command, { shell: true, env, detached, windowsHide: true, stdio: ['ignore', 'pipe', 'ignore'] });
  const kill = (): void => {
    try {
      if (detached) process.kill(-child.pid!, 'SIGKILL');
      else killOnWindows(child);
    } catch {
      // It has ended already.
    }
  };
  signal.addEventListener('abort', kill);
  const failure = new Promise<string | undefined>((resolve) => {
    child.on('error', ({ code }: NodeJS.ErrnoException) => resolve(`could not start (${code})`));
    child.on('close', (code, by) => resolve(code === 0 ? undefined : `ended with ${by ?? `exit code ${code}`}`));
  });
  return { output: child.stdout, failure: failure.finally(() => signal.removeEventListener('abort', kill)) };
}
