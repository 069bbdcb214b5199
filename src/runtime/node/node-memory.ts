import { readFileSync } from 'node:fs';
import { totalmem } from 'node:os';
import { getHeapSpaceStatistics, getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { isMainThread } from 'node:worker_threads';
import type { MemoryLimits, MemoryUse } from '../../base/memory-budget.js';
import { cgroupMemoryLimit } from '../cgroups.js';
import type { MemoryGauge } from '../memory.js';

const MIB = 1024 * 1024;

type Collector = (options?: { type: 'minor' }) => void;

/** Uses V8's figures. The resident size would include an application's memory, and freed memory that malloc keeps. */
export class NodeMemory implements MemoryGauge {
  readonly #settingBytes: number;
  #cgroupBytes = Number.POSITIVE_INFINITY;
  #collector: Collector | undefined;

  constructor(settingBytes: number = Number.POSITIVE_INFINITY) {
    this.#settingBytes = settingBytes;
  }

  limits(): MemoryLimits {
    this.#cgroupBytes = cgroupMemoryLimit(textOf);
    const totalBytes = Math.min(this.#settingBytes, this.#cgroupBytes, totalmem() || Number.MAX_SAFE_INTEGER);
    const outer = totalBytes === this.#cgroupBytes ? 'cgroup' : 'machine';
    return {
      totalBytes,
      source: totalBytes === this.#settingBytes ? 'setting' : outer,
      heapBytes: oldGenerationLimit(),
    };
  }

  use(): MemoryUse {
    const { used_heap_size, external_memory } = getHeapStatistics();
    const young = getHeapSpaceStatistics().find(({ space_name }) => space_name === 'new_space');
    const heapBytes = used_heap_size - (young?.space_used_size ?? 0);
    return { heapBytes, totalBytes: heapBytes + external_memory };
  }

  collect(): void {
    const collect = (this.#collector ??= collector());
    collect?.();
    // V8 frees buffers in the background. The next collection waits for that.
    collect?.({ type: 'minor' });
  }

  isNearKill(): boolean {
    const kib = /^RssAnon:\s*(\d+)/m.exec(textOf('/proc/self/status') ?? '')?.[1];
    return isMainThread && Number(kib) * 1024 > 0.92 * this.#cgroupBytes;
  }
}

/** V8 reports only the sum of both generations. The young one has at most 192 MiB by default. */
function oldGenerationLimit(): number {
  const bothBytes = getHeapStatistics().heap_size_limit;
  const flags = [process.env['NODE_OPTIONS'], ...process.execArgv].join(' ');
  const givenBytes = Number([...flags.matchAll(/--max[-_]old[-_]space[-_]size=(\d+)/g)].at(-1)?.[1]) * MIB;
  // A program may have changed NODE_OPTIONS for its children.
  const isInForce = givenBytes > 0 && givenBytes < bothBytes && bothBytes - givenBytes <= 384 * MIB;
  return isInForce ? givenBytes : Math.max(bothBytes - 192 * MIB, 0.75 * bothBytes);
}

function textOf(path: string): string | undefined {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return undefined;
  }
}

/**
 * Node.js has no other way to collect garbage at once. An embedded server shares V8's flags with its program, so the flag is
 * reset. Returns undefined if another thread has just done that.
 */
function collector(): Collector | undefined {
  if (globalThis.gc !== undefined) return globalThis.gc as Collector;
  setFlagsFromString('--expose-gc');
  const found = runInNewContext('globalThis.gc') as Collector | undefined;
  setFlagsFromString('--no-expose-gc');
  return found;
}
