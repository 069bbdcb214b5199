import type { ControlClient } from '../../../admin/operations/control-client.js';
import type { Output } from '../../../text/output.js';
import type { ExitCode } from '../../exit-codes.js';

/** The context passed to a command that needs a server. */
export interface CommandContext {
  readonly client: ControlClient;
  readonly output: Output;
  readonly nowMs: number;
  /** Asks the user a question. Undefined without a terminal. */
  readonly ask?: ((question: string) => Promise<string>) | undefined;
  /** Registers `callback`, which is called when the user stops the command. Use it to shut down cleanly. */
  onStop(callback: () => void): void;
}

/** Connects, runs a command and disconnects. The command returns its exit code; undefined means 0. */
export type WithSession = (command: (session: CommandContext) => Promise<ExitCode | undefined>) => Promise<void>;
