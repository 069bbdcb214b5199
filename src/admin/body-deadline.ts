/** Limits how long a request's body may take, so that stalled requests don't hold connections and memory. */
import type { IncomingMessage } from 'node:http';

const bodyMs = 10_000;
const timers = new WeakMap<IncomingMessage, NodeJS.Timeout>();

/** Closes the connection unless the body arrives in time, or the deadline is stopped or started again before. */
export function startBodyDeadline(request: IncomingMessage): void {
  if (timers.has(request)) stopBodyDeadline(request);
  else request.once('close', () => stopBodyDeadline(request));
  timers.set(request, setTimeout(() => request.complete || request.socket.destroy(), bodyMs).unref());
}

export function stopBodyDeadline(request: IncomingMessage): void {
  clearTimeout(timers.get(request));
}
