/**
 * The guard: a process that executes a worker's commands as one system user. When its connection to the worker closes,
 * for example after `kill -9` of the worker, it ends the process groups of all commands and exits. The guard starts the
 * commands itself, so there is no moment at which a command runs without the guard knowing of it.
 */
import { closeSync, existsSync, readdirSync, readFileSync } from 'node:fs';
import type { User } from '../../text/accounts.js';
import type { OutputLines } from './command-output.js';
import { type CommandEnd, type CommandSpec, execute } from './execute.js';

export type ToGuard =
  { readonly id: number; readonly spec: CommandSpec } | { readonly id: number; readonly stop: true };

export type FromGuard = { readonly id: number } & (
  | { readonly group: number }
  | { readonly lines: OutputLines }
  | { readonly isStopping: true }
  | { readonly end: CommandEnd }
);

const user = JSON.parse(process.argv[2]!) as User;
const running = new Map<number, AbortController>();

// Ignore signals, so that only the worker stops commands. Without a listener, SIGUSR1 would start Node.js's debugger.
for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP', 'SIGUSR1']) process.on(signal, () => {});
process.stderr.on('error', () => {});
process.title = `taskd guard of ${user.name}`;
closeInherited();
if (user.uid !== process.getuid!()) {
  (process as unknown as { initgroups(user: string, gid: number): void }).initgroups(user.name, user.gid);
  process.setgid!(user.gid);
  process.setuid!(user.uid);
}
try {
  process.chdir(user.home);
} catch {
  // System users often have no home folder. Their commands start in the root folder.
}

/**
 * Closes inherited file descriptors, which Node.js would pass on to the commands. An example is descriptor 200 of a
 * `flock` wrapper around the worker.
 */
function closeInherited(): void {
  const closeOnExec = 0o2000000;
  for (const descriptor of existsSync('/proc/self/fd') ? readdirSync('/proc/self/fd').map(Number) : []) {
    const path = `/proc/self/fdinfo/${descriptor}`;
    // Keep the standard streams and descriptor 3, the connection to the worker. The list also contains the descriptor
    // that `readdirSync` itself used, which no longer exists.
    if (descriptor <= 3 || !existsSync(path)) continue;
    const flags = Number.parseInt(/^flags:\s*(\d+)/m.exec(readFileSync(path, 'utf8'))![1]!, 8);
    if ((flags & closeOnExec) === 0) closeSync(descriptor);
  }
}

function send(message: FromGuard): void {
  // Sending fails if the worker is gone. The empty callback ignores that error, which would otherwise become an `error`
  // event.
  process.send!(message, () => {});
}

process.on('message', (message: ToGuard) => {
  const { id } = message;
  if ('stop' in message) {
    running.get(id)?.abort();
    send({ id, isStopping: true });
    return;
  }
  if (!process.connected) return;
  const stop = new AbortController();
  running.set(id, stop);
  const listener = {
    started: (group: number) => send({ id, group }),
    lines: (lines: OutputLines) => send({ id, lines }),
  };
  void execute(message.spec, listener, stop.signal).then((end) => {
    running.delete(id);
    send({ id, end });
    if (!process.connected && running.size === 0) process.exit();
  });
});

process.on('disconnect', () => {
  if (running.size === 0) process.exit();
  for (const stop of running.values()) stop.abort();
});
