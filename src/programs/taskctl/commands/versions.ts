/** Keeps a command from overwriting a change that another program makes at the same time. */

import { Option } from 'commander';
import { ErrorCode, isTaskdError } from '../../../base/errors.js';
import { needing } from '../../../link/needed-right.js';
import type { VersionCheck } from '../../../model/expected-version.js';
import { parseCount } from '../../../text/quantities.js';

export interface VersionFlags {
  readonly ifVersion?: number;
}

const triesMax = 10;

/** A version is an offset in a shard's log, so it can be very large. */
export function ifVersionFlag(help: string): Option {
  return new Option('--if-version <n>', help).argParser(parseCount(0, Number.MAX_SAFE_INTEGER));
}

/**
 * Changes a part of something that can only be replaced as a whole. `write` gets what is stored, or undefined, and must pass
 * `check` on. Without --if-version, it is called again if another change has come in between.
 */
export async function changeStored<T extends { readonly version: number }>(
  { ifVersion }: VersionFlags,
  read: () => Promise<T>,
  write: (before: T | undefined, check: VersionCheck) => Promise<void>,
): Promise<void> {
  const find = (): Promise<T | undefined> =>
    needing('manage', read()).catch((error: unknown) => {
      if (isTaskdError(error, ErrorCode.NOT_FOUND)) return undefined;
      throw error;
    });
  let before = await find();
  if (ifVersion !== undefined) return write(before, { expectedVersion: ifVersion });
  for (let tries = 1; ; tries++) {
    const expectedVersion = before?.version ?? 0;
    try {
      return await write(before, { expectedVersion });
    } catch (error) {
      if (!isTaskdError(error, ErrorCode.CONFLICT) || tries === triesMax) throw error;
      before = await find();
      if ((before?.version ?? 0) === expectedVersion) throw error;
    }
  }
}
