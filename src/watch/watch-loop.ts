import { NodeClock } from '../runtime/node/node-clock.js';
import { SideScript } from '../runtime/node/side-script.js';
import type { Runtime } from '../runtime/runtime.js';
import type { WatchedLoop } from './loop-watch.js';

/** One thread for all workers and consumers of this process. */
let thread: SideScript | undefined;
let isRefused = false;
let lastId = 0;

/**
 * Lets another thread keep a session alive while this thread's event loop is blocked. Returns a function that ends the
 * watch.
 */
export function watchLoop({ clock, logger }: Runtime, loop: Omit<WatchedLoop, 'id'>): () => void {
  // Start no thread under a simulated clock, because simulations must be single-threaded.
  if (isRefused || !(clock instanceof NodeClock)) return () => {};
  thread ??= new SideScript({
    runIn: 'thread',
    script: new URL('./watch-thread.js', import.meta.url),
    isPlain: true,
    onEnd: (how, cause) => {
      // The thread can fail to start, for example in a bundled program that lacks watch-thread.js. Don't retry.
      isRefused = true;
      thread = undefined;
      const message =
        'no thread watches this event loop: if it is blocked for many seconds, its work may be repeated by other processes';
      logger.warn({ how, error: String(cause) }, message);
    },
  });
  const id = ++lastId;
  thread.post({ id, ...loop });
  return () => thread?.post(id);
}
