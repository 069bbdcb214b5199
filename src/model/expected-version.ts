import { checkInteger } from '../base/option-values.js';

/** Keeps a call that replaces, restores or removes something from undoing a change that you haven't seen. */
export interface VersionCheck {
  /**
   * The `version` that you have read. If the stored one differs, nothing changes, and the call rejects with CONFLICT.
   * 0: nothing must be stored yet. Default: any version.
   */
  readonly expectedVersion?: number | undefined;
}

/**
 * The names for `checkOptions`. `version` has no effect: it is allowed so that a program can put back what it has read.
 * @internal
 */
export const versionNames = { expectedVersion: true, version: true } as const;

/** Returns the field of the record. Throws INVALID. @internal */
export function versionFields({ expectedVersion }: VersionCheck): { expectedVersion?: number } {
  checkInteger(expectedVersion, 'expectedVersion', 0, Number.MAX_SAFE_INTEGER);
  return expectedVersion === undefined ? {} : { expectedVersion };
}
