import { basename, dirname, join } from 'node:path';

/**
 * The command that starts npm. On Windows `npm` is a batch file, which needs a shell and its quoting, so Node.js runs
 * npm's script there: the one that started this process, or else the one that came with Node.js.
 */
export function npmCommand(): [command: string, ...args: string[]] {
  if (process.platform !== 'win32') return ['npm'];
  const running = process.env['npm_execpath'] ?? '';
  const bundled = join(dirname(process.execPath), 'node_modules', 'npm', 'bin', 'npm-cli.js');
  return [process.execPath, basename(running) === 'npm-cli.js' ? running : bundled];
}
