import { type ChildProcess, fork } from 'node:child_process';
import type { OutputLines } from './command-output.js';
import type { CommandEnd, CommandSpec } from './execute.js';
import type { FromGuard, ToGuard } from './guard-main.js';
import { endGroup } from './process-group.js';
import type { User } from './users.js';

/** The guard has died while the command ran. Its group has been ended. */
export interface GuardLost {
  readonly kind: 'guard-lost';
  readonly problem: string;
}

interface Running {
  group: number | undefined;
  readonly log: (lines: OutputLines) => void;
  readonly resolve: (end: CommandEnd | GuardLost) => void;
}

/**
 * The worker's end of a guard: see guard-main.ts. Starts the process when it is needed. If the guard dies, this class
 * ends the guard's commands.
 */
export class Guard {
  readonly user: User;
  #process: { readonly child: ChildProcess; readonly running: Map<number, Running> } | undefined;
  #lastId = 0;

  constructor(user: User) {
    this.user = user;
  }

  /** Resolves when the command and its process group have ended. `stop` ends them early. */
  async run(spec: CommandSpec, log: Running['log'], stop: AbortSignal): Promise<CommandEnd | GuardLost> {
    const { child, running } = (this.#process ??= this.#start());
    const id = ++this.#lastId;
    // If the message can't be sent, the guard is gone, and `#start` handles that.
    const send = (message: ToGuard): unknown => child.connected && child.send(message, () => {});
    const onStop = (): unknown => send({ id, stop: true });
    stop.addEventListener('abort', onStop);
    try {
      return await new Promise((resolve) => {
        running.set(id, { group: undefined, log, resolve });
        send({ id, spec });
        if (stop.aborted) onStop();
      });
    } finally {
      stop.removeEventListener('abort', onStop);
    }
  }

  /** The guard ends the commands that still run, and exits. */
  close(): void {
    if (this.#process?.child.connected) this.#process.child.disconnect();
  }

  #start(): { child: ChildProcess; running: Map<number, Running> } {
    const { PATH, TMPDIR } = process.env;
    const child = fork(new URL('./guard-main.js', import.meta.url), [JSON.stringify(this.user)], {
      // In a session of its own, the guard survives a signal to the worker's group. It gets none of the worker's secrets.
      detached: true,
      env: { PATH, TMPDIR },
      cwd: '/',
      execArgv: [],
      stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
    });
    const running = new Map<number, Running>();
    child.on('message', (message: FromGuard) => {
      const command = running.get(message.id);
      if (command === undefined) return;
      if ('group' in message) command.group = message.group;
      else if ('lines' in message) command.log(message.lines);
      else {
        running.delete(message.id);
        command.resolve(message.end);
      }
    });
    const lost = (problem: string): void => {
      if (this.#process?.child === child) this.#process = undefined;
      for (const { group, resolve } of running.values()) {
        const ended = group === undefined ? Promise.resolve() : endGroup(group);
        void ended.then(() => resolve({ kind: 'guard-lost', problem }));
      }
      running.clear();
    };
    child.on('error', ({ message }) => lost(`could not start (${message})`));
    // Unlike `exit`, `close` comes after the guard's last message.
    child.on('close', (code, signal) => lost(signal === null ? `exited with ${code}` : `was killed by ${signal}`));
    return { child, running };
  }
}
