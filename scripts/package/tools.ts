/** Runs npm, pip and helm outside this repository, as a user would. */
import { execFile, spawn } from 'node:child_process';
import { npmCommand } from '../support/npm.js';
import { WatchedProcess } from '../support/programs.js';

/** The variables of the npm that runs this script would point another npm at this repository. `TASKD_*` names servers. */
const inherited = Object.fromEntries(
  Object.entries(process.env).filter(([name]) => !/^(npm_config_.*prefix$|TASKD_)/i.test(name)),
);
const timeout = 600_000;

export const installOptions: readonly string[] = [
  '--prefer-offline',
  '--ignore-scripts',
  '--no-audit',
  '--no-fund',
  '--loglevel=error',
];

/** A working folder, with variables to add to the environment. */
export interface Place {
  readonly cwd: string;
  readonly variables: Readonly<Record<string, string>>;
}

function optionsFor(place: string | Place): { cwd: string; env: NodeJS.ProcessEnv } {
  const { cwd, variables } = typeof place === 'string' ? { cwd: place, variables: {} } : place;
  return { cwd, env: { ...inherited, NO_COLOR: '1', ...variables } };
}

/** Starts a command that runs until it is stopped. */
export function launch(place: Place, command: string, ...args: string[]): WatchedProcess {
  const child = spawn(command, args, { ...optionsFor(place), stdio: ['ignore', 'pipe', 'pipe'] });
  return new WatchedProcess([command, ...args].join(' '), child);
}

/** Returns the standard output. If the command fails, rejects with all its output. */
export function run(place: string | Place, command: string, ...args: string[]): Promise<string> {
  const [file, ...first] = command === 'npm' ? npmCommand() : [command];
  return new Promise((resolve, reject) =>
    execFile(file, [...first, ...args], { ...optionsFor(place), timeout }, (error, stdout, stderr) => {
      if (error === null) resolve(stdout);
      else if (error.code === 'ENOENT') reject(new Error(`${command} is not on the PATH: install it`));
      else
        reject(new Error(`${command} ${args.join(' ')} failed (${error.signal ?? error.code}):\n${stdout}${stderr}`));
    }),
  );
}
