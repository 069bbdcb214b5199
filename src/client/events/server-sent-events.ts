/** What it takes to get server-sent events to a browser. The HTTP API and `run-events.ts` both build on this. */
import { ErrorCode, isTaskdError, mayRepeat } from '../../base/errors.js';
import { lacksRoute } from '../../base/no-route.js';
import { clearTimeout, setTimeout } from '../../runtime/node/real-timers.js';

/** Keep-alive interval. Proxies close an idle connection after about a minute, and `Bun.serve` after 10 s. */
const aliveMs = 5_000;

/** A comment, which an `EventSource` ignores. */
export const keepAlive = ':\n\n';

/**
 * Without `X-Accel-Buffering`, nginx holds events back until its buffer is full. Without `no-transform`, so does the
 * compression of Express and Next.js.
 */
export const streamHeaders: Readonly<Record<string, string>> = {
  'content-type': 'text/event-stream',
  'cache-control': 'no-store, no-transform',
  'x-accel-buffering': 'no',
};

/** `json` must have no line break. A client that reconnects sends the last `id` as `Last-Event-ID`. */
export function eventText(name: string, json: string, id?: string): string {
  return `${id === undefined ? '' : `id: ${id}\n`}event: ${name}\ndata: ${json}\n\n`;
}

/** Sets a browser's `Last-Event-ID`, without an event. */
export function idText(id: string): string {
  return `id: ${id}\n\n`;
}

/** The last event of a stream that ends with an error. Pages close their `EventSource` only at `failed`. */
export function errorEvent(name: 'failed' | 'interrupted', error: { code: string; message?: string }): string {
  return eventText(name, JSON.stringify({ error }));
}

/** True if a later connection may succeed. CANCELLED means that the client was closed, as in a restart. */
export function isTemporary(error: unknown): boolean {
  return isTaskdError(error, ErrorCode.CANCELLED, ErrorCode.DRAINING) || (mayRepeat(error) && !lacksRoute(error));
}

/** Yields `texts`. After the first one, it also yields a comment whenever the source is silent for `aliveMs`. */
export async function* keptAlive(texts: AsyncGenerator<string, void>): AsyncGenerator<string, void> {
  try {
    for (let step = await texts.next(); !step.done;) {
      yield step.value;
      const next = texts.next();
      let isSettled = false;
      let wake = (): void => {};
      const settled = (): void => {
        isSettled = true;
        wake();
      };
      next.then(settled, settled);
      while (!isSettled) {
        const timer = setTimeout(() => wake(), aliveMs);
        await new Promise<void>((resolve) => (wake = resolve));
        clearTimeout(timer);
        if (!isSettled) yield keepAlive;
      }
      step = await next;
    }
  } finally {
    // Not awaited: a source that waits for its next event ends only by its signal.
    texts.return().catch(() => {});
  }
}
