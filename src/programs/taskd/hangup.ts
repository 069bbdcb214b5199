import { closeSync, openSync } from 'node:fs';
import { isatty } from 'node:tty';

export interface HangupListener {
  /** The process's terminal has closed. Called only once, even if the closing causes several SIGHUPs. */
  readonly closed: () => void;
  /** A SIGHUP has arrived that wasn't caused by a closed terminal. It asks the process to reload its files. */
  readonly received: () => void;
}

/**
 * Handles SIGHUP, which means either that the terminal has closed or that a reload is requested. If no standard stream
 * is attached to the terminal (as with `nohup`), every SIGHUP counts as a reload request. On Windows, only a closed
 * console causes one, and the system ends the process some seconds later.
 */
export function onHangup({ closed, received }: HangupListener): void {
  const usesTerminal = [0, 1, 2].some((descriptor) => isatty(descriptor)) && hasTerminal();
  let isClosed = false;
  process.on('SIGHUP', () => {
    if (isClosed) return;
    isClosed = process.platform === 'win32' || (usesTerminal && !hasTerminal());
    if (isClosed) closed();
    else received();
  });
  // Without a terminal, the listener of bin/taskd.cjs stays: the terminal may have closed while this program loaded.
  const early = process.listeners('SIGHUP').find(({ name }) => name === 'earlyHangup');
  if (usesTerminal && early !== undefined) process.off('SIGHUP', early);
}

/** Exits by raising SIGHUP, so that the parent sees why the process has ended. */
export function endByHangup(): void {
  // Windows can't raise this signal. 129 is the code that shells report for it.
  if (process.platform === 'win32') process.exit(129);
  process.removeAllListeners('SIGHUP');
  process.kill(process.pid, 'SIGHUP');
}

function hasTerminal(): boolean {
  try {
    closeSync(openSync('/dev/tty', 'r'));
    return true;
  } catch {
    return false;
  }
}
