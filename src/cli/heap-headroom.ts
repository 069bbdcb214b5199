import { getHeapSpaceStatistics, setFlagsFromString } from 'node:v8';

/** Up to this size, the heap may grow quickly. */
const smallHeapBytes = 140 * 1024 * 1024;
/** Check often, because loading a large shard can make the heap large within a second. */
const checkMs = 200;

/**
 * Tunes how far the heap may grow between full garbage collections.
 *
 * A small heap may grow to four times its live size. V8 counts buffers towards this growth, and a server with a heap of
 * about 30 MB fills buffers quickly. By default, V8 would then collect garbage several times a second under load.
 *
 * A large heap may grow by only a fifth, to save memory. V8's default would allow up to four times the live size.
 */
export function keepHeapHeadroom(): void {
  let percent = 0;
  const check = (): void => {
    const old = getHeapSpaceStatistics().find(({ space_name }) => space_name === 'old_space');
    const room = smallHeapBytes / (old?.space_used_size ?? 1) - 1;
    const wanted = Math.min(300, Math.max(20, 20 * Math.floor(5 * room)));
    if (wanted !== percent) setFlagsFromString(`--heap-growing-percent=${wanted}`);
    percent = wanted;
  };
  check();
  setInterval(check, checkMs).unref();
}
