import type { ControlClient } from '../control-client.js';
import type { ExitCode } from '../exit-codes.js';
import type { Output } from '../output.js';

/** The context passed to a command that needs a server. */
export interface CommandContext {
  readonly client: ControlClient;
  readonly output: Output;
  readonly nowMs: number;
  /** Calls `callback` when the user stops the command, so that the command can shut down cleanly. */
  onStop(callback: () => void): void;
}

/** Connects, runs a command and disconnects. The command returns its exit code; undefined means 0. */
export type WithSession = (command: (session: CommandContext) => Promise<ExitCode | undefined>) => Promise<void>;

export interface RetryFlags {
  readonly attempts?: number;
  readonly delays?: number[];
}

/** Converts the flags --attempts and --delays to the option `retry`. Returns an empty object if neither is given. */
export function retryOf(flags: RetryFlags): { retry?: { attemptsMax?: number; delaysMs?: number[] } } {
  if (flags.attempts === undefined && flags.delays === undefined) return {};
  return {
    retry: {
      ...(flags.attempts === undefined ? {} : { attemptsMax: flags.attempts }),
      ...(flags.delays === undefined ? {} : { delaysMs: flags.delays }),
    },
  };
}
