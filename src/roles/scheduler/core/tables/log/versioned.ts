/** Something whose changes can be checked against a version: see versions.ts. */
export interface Versioned {
  /** The offset of the record that has set it. 0 if that was before `replayRulesConsole`: older checkpoints lack it. */
  readonly version: number;
}

/** The version that clients see. It is 0 only for what doesn't exist. */
export function versionOf(stored: Versioned | undefined): number {
  return stored === undefined ? 0 : stored.version || 1;
}
