/** How the agent, the worker and the gateway turn their errors into exit codes. */
import { CommanderError } from 'commander';
import { ErrorCode, isTaskdError } from '../../base/errors.js';
import { InputError } from '../../text/input-error.js';
import { writeError } from '../../text/output.js';
import { ExitCode } from '../exit-codes.js';

/** An error that the user can mend, with its exit code. */
export class Failure extends Error {
  readonly exitCode: ExitCode;

  constructor(exitCode: ExitCode, message: string) {
    super(message);
    this.exitCode = exitCode;
  }
}

/** Runs `work`, prints its error if the user can mend it, and returns the exit code. */
export async function exitCodeAfter(role: string, work: () => Promise<void>): Promise<number> {
  try {
    await work();
    return ExitCode.OK;
  } catch (error) {
    if (error instanceof InputError || error instanceof Failure || isTaskdError(error)) {
      writeError(role, error.message);
      if (error instanceof Failure) return error.exitCode;
      return isTaskdError(error) && error.code !== ErrorCode.INVALID ? ExitCode.REFUSED : ExitCode.USAGE;
    }
    if (error instanceof CommanderError) return error.exitCode === 0 ? ExitCode.OK : ExitCode.USAGE;
    throw error;
  }
}

export function listening<T>(flag: string, listen: Promise<T>): Promise<T> {
  return listen.catch(({ message }: Error) => {
    throw new Failure(ExitCode.ADDRESS, `${flag} can't be used (${message}): choose another address or port`);
  });
}
