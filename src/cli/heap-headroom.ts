import { getHeapSpaceStatistics, setFlagsFromString } from 'node:v8';

/**
 * The heap is allowed to grow to about this size between full collections, as long as that growth is between 20% and
 * 300% of its present size.
 */
const smallHeapBytes = 140 * 1024 * 1024;
/** Check often, because loading a large shard can make the heap large within a second. */
const checkMs = 200;

/**
 * Tunes how far the heap may grow between full garbage collections.
 *
 * A small heap is allowed to reach four times its live size. V8 counts buffer allocations as growth, and a busy server
 * allocates many buffers compared with its heap of about 30 MB. With its default setting, V8 would run a full
 * collection several times a second.
 *
 * A large heap is allowed to grow by only a fifth, to save memory. For a large heap, V8's default would allow up to
 * four times the live size.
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
