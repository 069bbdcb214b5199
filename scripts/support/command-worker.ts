/** Starts `taskd --role=worker`, and finds the processes of its commands. */
import { readdirSync, readFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { type Program, startTaskd } from './programs.js';

/** Resolves when the worker is ready. Its commands run as this process's user, unless `flags` name another. */
export async function startCommandWorker(
  servers: string,
  app: string,
  flags: readonly string[],
  environment: Record<string, string> = {},
): Promise<Program> {
  const user = flags.includes('--allow-exec') && !flags.includes('--user') ? ['--user', userInfo().username] : [];
  const argv = ['--role=worker', '--app', app, ...user, ...flags];
  return (await startTaskd(argv, { TASKD_SERVER: servers, ...environment })).program;
}

/** Returns the ids of the live processes that have this variable, such as `RUN_ID=3:42`. */
export function processesWith(...variables: string[]): number[] {
  return readdirSync('/proc')
    .map(Number)
    .filter((pid) => {
      try {
        const environment = readFileSync(`/proc/${pid}/environ`, 'latin1').split('\0');
        return variables.every((variable) => environment.includes(variable));
      } catch {
        return false;
      }
    });
}
