import module from 'node:module';
import { availableParallelism } from 'node:os';
import { getHeapSpaceStatistics, setFlagsFromString } from 'node:v8';
import { untilMultiple } from '../../runtime/clock.js';
import { NodeClock } from '../../runtime/node/node-clock.js';

/**
 * Target size of the heap just before a full collection. The growth that is needed to reach this size is clamped to
 * between 20% and 300%. For example, a heap of 30 MiB may grow by 300%, one of 70 MiB by 100%, and one of 500 MiB by
 * 20%.
 */
const smallHeapBytes = 140 * 1024 * 1024;
/** Check often while the heap changes, because loading a large shard can make it large within a second. */
const checkMs = 200;
const changeBytesMin = 256 * 1024;
/** Otherwise, check at multiples of this period. The process wakes at those times anyway: see `untilMultiple`. */
const idleCheckMs = 500;

/** After any change to a flag, V8 rejects the compiled code of Node.js's own modules. So the code is loaded first. */
export function tuneAfterLoading(): void {
  // Node.js would write its compile cache only at the exit, which a killed server never reaches.
  (module as { flushCompileCache?(): void }).flushCompileCache?.();
  // Under load, full collections come every second. V8 would drop the hidden classes of messages and readers that have
  // no instance just then, and with them the optimized code of each function that uses them.
  setFlagsFromString('--retain-maps-for-n-gc=1000');
  keepHeapHeadroom();
}

/**
 * Tunes how far the heap may grow between full garbage collections.
 *
 * A small heap is allowed to reach four times its live size. V8 counts allocated buffers as heap growth. A busy server
 * has a heap of only about 30 MB, so its buffers quickly use up the allowed growth. With its default setting, V8 would
 * run a full collection several times a second.
 *
 * A large heap is allowed to grow by only a fifth, to save memory. For a large heap, V8's default would allow up to
 * four times the live size.
 *
 * With at most two cores, a small heap's young objects are collected by one thread. Few of them survive, so waking
 * helper threads costs more than it saves, and those threads take the core of a worker on the same host.
 */
function keepHeapHeadroom(): void {
  const hasFewCores = availableParallelism() <= 2;
  const clock = new NodeClock();
  let percent = 0;
  let checkedBytes = 0;
  const check = (): void => {
    const bytes = getHeapSpaceStatistics().find(({ space_name }) => space_name === 'old_space')?.space_used_size ?? 1;
    const isIdle = Math.abs(bytes - checkedBytes) < changeBytesMin;
    checkedBytes = bytes;
    // The timers of a `NodeClock` fire in the millisecond after the multiple.
    setTimeout(check, isIdle ? Math.ceil(untilMultiple(clock, idleCheckMs)) + 1 : checkMs).unref();
    const room = smallHeapBytes / bytes - 1;
    const wanted = Math.min(300, Math.max(20, 20 * Math.floor(5 * room)));
    if (wanted === percent) return;
    setFlagsFromString(`--heap-growing-percent=${wanted}`);
    if (hasFewCores) setFlagsFromString(wanted >= 100 ? '--no-parallel-scavenge' : '--parallel-scavenge');
    percent = wanted;
  };
  check();
}

/**
 * Calls `load`, and makes V8 compile all functions of the loaded modules now, instead of at their first call. A broker
 * that becomes the leader runs hundreds of functions for the first time while clients wait.
 */
export async function compiledAtOnce<T>(load: () => Promise<T>): Promise<T> {
  setFlagsFromString('--no-flush-bytecode');
  setFlagsFromString('--no-lazy');
  try {
    return await load();
  } finally {
    setFlagsFromString('--lazy');
  }
}
