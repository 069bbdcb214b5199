/** Defaults that `taskd` and a server inside an application share. */
export const serverDefaults: {
  readonly shards: number;
  /** Maximum disk space to reserve, so that the broker can still write its own records when the disk is full. */
  readonly reserveBytesMax: number;
  readonly scrubBytesPerSecond: number;
} = { shards: 16, reserveBytesMax: 64 * 1024 * 1024, scrubBytesPerSecond: 4 * 1024 * 1024 };

/**
 * Time limit for a graceful stop. After this time, the server ends even if it hasn't finished draining. Ending early is
 * safe, because the data on disk is designed to survive a crash.
 */
export const stopMsMax = 15_000;
