/** The rules of Windows that matter for a user's files and for signals. Preload it before support/other-system.ts. */
import { ChildProcess } from 'node:child_process';
import fs from 'node:fs';

type Call = (...args: unknown[]) => unknown;

function wrap(object: object, name: string, wrapper: (real: Call, ...args: never[]) => unknown): void {
  const real = Reflect.get(object, name) as Call;
  Reflect.set(object, name, (...args: never[]) => wrapper(real, ...args));
}

function refuse(code: string, syscall: string): never {
  throw Object.assign(new Error(`${code}: ${syscall}`), { code, syscall });
}

const slashed = (path: string): string => path.replaceAll('\\', '/');

wrap(fs, 'rmdirSync', (real, path) => real(slashed(path)));
wrap(fs, 'linkSync', (real, from, to) => real(slashed(from), slashed(to)));
wrap(fs.promises, 'appendFile', (real, path, bytes) => real(slashed(path), bytes));
wrap(fs, 'symlinkSync', () => refuse('EPERM', 'symlink'));
wrap(fs, 'fsyncSync', (real, fd) => (fs.fstatSync(fd).isDirectory() ? refuse('EPERM', 'fsync') : real(fd)));
wrap(fs, 'writeFileSync', (real, path, bytes, options: object) => real(path, bytes, { ...options, mode: 0o666 }));
wrap(fs, 'renameSync', (real, from, to) =>
  fs.statSync(to, { throwIfNoEntry: false })?.isDirectory() ? refuse('EPERM', 'rename') : real(from, to),
);
wrap(process, 'kill', (real, pid, signal) => (signal === 'SIGHUP' ? refuse('ENOSYS', 'kill') : real(pid, 'SIGKILL')));

const { kill } = ChildProcess.prototype;
ChildProcess.prototype.kill = function (): boolean {
  return kill.call(this, 'SIGKILL');
};
