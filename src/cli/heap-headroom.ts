import { getHeapStatistics, setFlagsFromString } from 'node:v8';

const smallHeapBytes = 96 * 1024 * 1024;
const checkMs = 5_000;

/**
 * Lets a small heap grow to four times its live size between full garbage collections. V8 counts buffers towards this
 * growth. A server has a heap of about 30 MB and fills buffers quickly, so by default it would collect several times a
 * second under load. Larger heaps keep V8's default, to limit the extra memory.
 */
export function keepHeapHeadroom(): void {
  let percent = 0;
  const check = (): void => {
    const wanted = getHeapStatistics().used_heap_size < smallHeapBytes ? 300 : 0;
    if (wanted !== percent) setFlagsFromString(`--heap-growing-percent=${wanted}`);
    percent = wanted;
  };
  check();
  setInterval(check, checkMs).unref();
}
