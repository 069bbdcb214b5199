/** The engine's garbage collector, for programs that were started without `--expose-gc`. */
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

export type Collector = (options?: { type: 'minor' }) => void;

let found: Collector | undefined;

export function collector(): Collector {
  if (globalThis.gc !== undefined) return globalThis.gc as Collector;
  // The flag stays set, because another thread may be between these two lines.
  setFlagsFromString('--expose-gc');
  return runInNewContext('gc') as Collector;
}

/** See `Runtime.collectGarbage`. */
export function collectGarbage(): void {
  const { Bun } = globalThis as { Bun?: { gc(isSync: boolean): void } };
  if (Bun !== undefined) {
    Bun.gc(true);
    return;
  }
  try {
    found ??= collector();
  } catch {
    // Deno doesn't let a running program set the flag.
    return;
  }
  found();
}
