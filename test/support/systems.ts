/**
 * Options for a test that can't run on every system: `t.test(name, needsLinux('reads /proc'), …)`. They depend only on
 * the system's name, so such a test is never skipped on Linux.
 */
interface Options {
  readonly skip: string | false;
}

export function needsLinux(reason: string): Options {
  return { skip: process.platform !== 'linux' && `needs Linux: ${reason}` };
}

/** For a test that also runs on macOS, but not on Windows. */
export function needsPosix(reason: string): Options {
  return { skip: process.platform === 'win32' && `needs POSIX: ${reason}` };
}
