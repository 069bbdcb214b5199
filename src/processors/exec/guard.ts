import { type ChildProcess, fork } from 'node:child_process';
import { setTimeout as delay } from 'node:timers/promises';
import type { User } from '../../text/accounts.js';
import type { OutputLines } from './command-output.js';
import type { CommandEnd, CommandSpec } from './execute.js';
import type { FromGuard, ToGuard } from './guard-main.js';
import { endGroup, leadersWith } from './process-group.js';

/** The guard (the process that starts commands) died during a command. The command's process group was ended. */
export interface GuardLost {
  readonly kind: 'guard-lost';
  readonly problem: string;
}

/**
 * The guard has this many timer ticks to confirm a request to stop a command. After that, the guard is killed. Ticks
 * are counted instead of elapsed time, so that a pause of the worker itself doesn't count against the guard.
 */
const silentTicksMax = 8;
const tickMs = 500;
/**
 * Delay before cleaning up after a dead guard. It lets the guard's last messages arrive. It also lets a newly forked
 * command reach its `exec`. Only then does the process have the environment variables by which `endOrphan` finds it.
 */
const settleMs = 200;

interface Running {
  readonly spec: CommandSpec;
  group: number | undefined;
  isStopping: boolean;
  readonly log: (lines: OutputLines) => void;
  readonly resolve: (end: CommandEnd | GuardLost) => void;
}

/**
 * The worker's handle for a guard process (see guard-main.ts). Starts the process on demand. If the guard dies or
 * hangs, this class ends the guard's commands.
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
    // Ignore a failed send. It means that the guard is gone, which the listeners in `#start` handle.
    const send = (message: ToGuard): unknown => child.connected && child.send(message, () => {});
    let watch: NodeJS.Timeout | undefined;
    const onStop = (): void => {
      send({ id, stop: true });
      let ticks = 0;
      watch = setInterval(() => {
        if (++ticks >= silentTicksMax && running.get(id)?.isStopping === false) child.kill('SIGKILL');
      }, tickMs);
    };
    stop.addEventListener('abort', onStop);
    try {
      return await new Promise((resolve) => {
        running.set(id, { spec, group: undefined, isStopping: false, log, resolve });
        send({ id, spec });
        if (stop.aborted) onStop();
      });
    } finally {
      stop.removeEventListener('abort', onStop);
      clearInterval(watch);
    }
  }

  /** Disconnects from the guard, which then ends its remaining commands and exits. */
  close(): void {
    if (this.#process?.child.connected) this.#process.child.disconnect();
  }

  #start(): { child: ChildProcess; running: Map<number, Running> } {
    const { PATH, TMPDIR } = process.env;
    const child = fork(new URL('./guard-main.js', import.meta.url), [JSON.stringify(this.user)], {
      // `detached` gives the guard its own Unix session, so that it survives a signal to the worker's process group.
      // `env` is minimal, so that the guard doesn't inherit the worker's secrets.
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
      else if ('isStopping' in message) command.isStopping = true;
      else {
        running.delete(message.id);
        command.resolve(message.end);
      }
    });
    const lost = (problem: string): void => {
      if (this.#process?.child === child) this.#process = undefined;
      for (const command of running.values()) {
        void endOrphan(command).then(() => command.resolve({ kind: 'guard-lost', problem }));
      }
      running.clear();
    };
    child.on('error', ({ message }) => lost(`could not start (${message})`));
    child.on('exit', (code, signal) => {
      const problem = child.killed
        ? 'did not respond'
        : signal === null
          ? `exited with ${code}`
          : `was killed by ${signal}`;
      // Use a delay instead of the `close` event, which might never come. A forked command holds copies of the guard's
      // file descriptors until its `exec`. If it hangs before the `exec`, they are never closed.
      void delay(settleMs).then(() => lost(problem));
      if (this.#process?.child === child) this.#process = undefined;
    });
    return { child, running };
  }
}

/**
 * Ends a command whose guard has died. If the guard never reported the command's process group, finds the processes by
 * the run's environment variables.
 */
async function endOrphan({ group, spec: { env } }: Running): Promise<void> {
  const variables = ['RUN_APP', 'RUN_ID', 'RUN_LEASE_TOKEN'].map((name) => `${name}=${env[name]}`);
  await Promise.all((group === undefined ? leadersWith(variables) : [group]).map(endGroup));
}
