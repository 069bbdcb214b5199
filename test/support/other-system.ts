/**
 * Makes a Node.js process on Linux behave like one on another system, as far as taskd can tell. Preload it with
 * `--import`, and name the system in IMITATED_SYSTEM:
 * - `linux`: a sandbox without abstract sockets, /proc and koffi. The other two systems lack these as well.
 * - `darwin`: socket paths have at most 103 bytes, and the flag O_EXLOCK takes a flock. The only loopback address of
 *   IPv4 is 127.0.0.1, and /dev/full and /dev/shm don't exist.
 * - `win32`: paths look like `C:\tmp\a`, and sockets with a path are named pipes. Some characters are illegal in names,
 *   and some flags don't exist. A read-only handle can't be synced, and open files block a rename.
 *
 * Prints `unsynced PATH` at exit for each segment file with a write that no sync has followed.
 */
import { spawnSync } from 'node:child_process';
import fs from 'node:fs';
import { createRequire, registerHooks, syncBuiltinESMExports } from 'node:module';
import net from 'node:net';

// biome-ignore lint/suspicious/noExplicitAny: the wrappers pass on the arguments of many different functions
type Call = (this: any, ...args: any[]) => any;

const system = process.env['IMITATED_SYSTEM']!;
const isWindows = system === 'win32';
const O_EXLOCK = 0x20;
const { O_RDWR, O_WRONLY, O_DSYNC } = fs.constants;
const opened = new Map<number, { path: string; isWritable: boolean; isDurable: boolean }>();
const unsynced = new Set<string>();

const failure = (code: string, what: unknown): Error => Object.assign(new Error(`${code}: ${what}`), { code });

function wrap(object: object, name: string, wrapper: (real: Call) => Call): void {
  const functions = object as Record<string, Call>;
  functions[name] = Object.assign(wrapper(functions[name]!), functions[name]);
}

function linuxPath(path: unknown): unknown {
  if (typeof path !== 'string') return path;
  const real = isWindows ? path.replace(/^C:(?=[\\/])/, '').replaceAll('\\', '/') : path;
  if (/^\/(?:proc|sys)(?:\/|$)/.test(real)) throw failure('ENOENT', path);
  if (isWindows && /[<>:"|?*]|^\/dev\//.test(real)) throw failure('ENOENT', path);
  if (system === 'darwin' && /^\/dev\/(?:full|shm)(?:\/|$)/.test(real)) throw failure('ENOENT', path);
  return real;
}

/** Lets `check` change the arguments or throw, in the callback, the synchronous and the promise form of a function. */
function before(name: string, check: (args: unknown[]) => void): void {
  const checked = (real: Call): Call =>
    function (...args) {
      check(args);
      return real.apply(this, args);
    };
  wrap(fs, `${name}Sync`, checked);
  wrap(fs, name, (real) => (...args) => {
    try {
      check(args);
    } catch (error) {
      return process.nextTick(args.at(-1), error);
    }
    return real(...args);
  });
  if (name in fs.promises) {
    wrap(
      fs.promises,
      name,
      (real) =>
        async (...args) =>
          checked(real)(...args),
    );
  }
}

function noteOpen(fd: number, path: string, flags: number | string = 'r'): void {
  const isWritable = typeof flags === 'number' ? (flags & (O_RDWR | O_WRONLY)) !== 0 : flags !== 'r';
  // On macOS, O_DSYNC leaves the bytes in the drive's cache.
  opened.set(fd, { path, isWritable, isDurable: system === 'linux' && (Number(flags) & O_DSYNC) !== 0 });
}

function checkSync(fd: number): void {
  const file = opened.get(fd)!;
  if (isWindows && !file.isWritable) throw failure('EPERM', file.path);
  unsynced.delete(file.path);
}

wrap(fs, 'open', (real) => (path, flags, ...rest) => {
  const done = rest.pop();
  real(path, flags, ...rest, (error: Error | null, fd: number) => {
    if (error !== null) return done(error);
    // The lock belongs to the open file, so it outlives the program `flock`.
    const wantsLock = system === 'darwin' && (flags & O_EXLOCK) !== 0;
    if (wantsLock && spawnSync('flock', ['-n', '0'], { stdio: [fd] }).status !== 0) {
      fs.closeSync(fd);
      return done(failure('EAGAIN', path));
    }
    noteOpen(fd, path, flags);
    done(null, fd);
  });
});
wrap(fs.promises, 'open', (real) => async (path, flags, mode) => {
  const handle: fs.promises.FileHandle = await real(path, flags, mode);
  const { fd } = handle;
  noteOpen(fd, path, flags);
  wrap(handle, 'sync', (sync) => async () => {
    checkSync(fd);
    return sync.call(handle);
  });
  wrap(handle, 'close', (close) => () => {
    opened.delete(fd);
    return close.call(handle);
  });
  return handle;
});
before('close', ([fd]) => opened.delete(fd as number));
before('fdatasync', ([fd]) => checkSync(fd as number));
for (const name of ['write', 'writev']) {
  before(name, ([fd]) => {
    const file = opened.get(fd as number);
    if (file?.path.endsWith('.log') && !file.isDurable) unsynced.add(file.path);
  });
}
before('rename', (args) => {
  const [from, to] = [linuxPath(args[0]), linuxPath(args[1])];
  args.splice(0, 2, from, to);
  const isBlocked = [...opened.values()].some(({ path }) => path === to || path.startsWith(`${from}/`));
  if (isWindows && isBlocked) throw failure('EPERM', from);
});
const takeAPath =
  'access chmod lstat mkdir open opendir readdir readFile readlink realpath rm stat statfs unlink writeFile';
for (const name of takeAPath.split(' ')) {
  before(name, (args) => {
    args[0] = linuxPath(args[0]);
  });
}
wrap(fs, 'existsSync', (real) => (path) => {
  try {
    return real(linuxPath(path));
  } catch {
    return false;
  }
});
process.on('exit', () => {
  for (const path of unsynced) fs.writeSync(2, `unsynced ${path}\n`);
});

/** Returns the Linux address for a socket's path. A named pipe becomes an abstract socket, which behaves the same. */
function socketPath(path: string): string {
  if (isWindows && path.startsWith('\\\\.\\pipe\\')) return `\0${path}`;
  if (isWindows || path.startsWith('/proc/')) throw failure('EACCES', path);
  if (path.startsWith('\0') || Buffer.byteLength(path) > 103) throw failure('EINVAL', path);
  return path;
}

function checkHost(host: unknown): void {
  const isMissing = system === 'darwin' && typeof host === 'string' && /^127\.(?!0\.0\.1$)\d+\.\d+\.\d+$/.test(host);
  if (isMissing) throw failure('EADDRNOTAVAIL', host);
}

for (const [prototype, name] of [
  [net.Server.prototype, 'listen'],
  [net.Socket.prototype, 'connect'],
] as const) {
  wrap(
    prototype,
    name,
    (real) =>
      function (...args) {
        if (typeof args[0] === 'string') args[0] = { path: args[0] };
        // `createConnection` passes its arguments as one array.
        const options = [args[0]].flat()[0];
        try {
          if (options?.path) options.path = socketPath(options.path);
          for (const host of [options?.host, options?.localAddress, args[1]]) checkHost(host);
        } catch (error) {
          process.nextTick(() => (name === 'connect' ? this.destroy(error) : this.emit('error', error)));
          return this;
        }
        return real.apply(this, args);
      },
  );
}

// esbuild would look for the other system's program.
process.env['ESBUILD_BINARY_PATH'] ??= createRequire(import.meta.url).resolve(
  `@esbuild/linux-${process.arch}/bin/esbuild`,
);
if (isWindows) {
  const missing = /^O_(?:DSYNC|SYNC|DIRECTORY|NONBLOCK|NOCTTY)$/;
  const value = Object.fromEntries(Object.entries(fs.constants).filter(([name]) => !missing.test(name)));
  // `fs.constants` is read-only, so the resolve hook below swaps the whole module.
  Object.assign(globalThis, { windowsFs: { ...fs, constants: value } });
  for (const name of ['getuid', 'getgid']) Reflect.deleteProperty(process, name);
}
Object.defineProperty(process, 'platform', { value: system });
syncBuiltinESMExports();

const asModule = (text: string): string => `data:text/javascript,${encodeURIComponent(text)}`;
const replaced: Record<string, string> = {
  koffi: asModule('throw new Error("koffi is not installed")'),
  ...(isWindows && {
    'node:path': 'node:path/win32',
    'node:fs': asModule(`export default windowsFs; export const { ${Object.keys(fs)} } = windowsFs`),
  }),
};
registerHooks({
  resolve: (name, from, next) => next((from.conditions.includes('import') && replaced[name]) || name, from),
});
