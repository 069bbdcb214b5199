/**
 * A wipe can take longer than a proxy lets a request last. So it goes on between requests, which name it by an id.
 *
 * An id stands for "a wipe that began after this id was issued". A server that doesn't know the id, for example after a
 * restart or behind a load balancer, begins a wipe for it. So forgetting a wipe is always safe. A request without an id
 * never joins an earlier wipe, because that may have begun before the caller's last erasure.
 */
import { randomUUID } from 'node:crypto';
import type { ControlClient } from '../operations/control-client.js';

/** The wipes that are remembered for one token. A further one stops the oldest. */
export const wipesMax = 16;

interface Wipe {
  readonly ended: Promise<{ readonly left: readonly string[] }>;
  readonly stop: AbortController;
}

/** Each token has its own client, so a caller finds only its own wipes. They end when that client is closed. */
const wipesByClient = new WeakMap<object, Map<string, Wipe>>();

/** Waits up to `waitMs` for the wipe `id`, or for a new one. `left` is undefined if the wipe hasn't ended. */
export async function awaitWipe(
  client: { readonly apps: Pick<ControlClient['apps'], 'wipe'> },
  app: string,
  givenId: string | undefined,
  waitMs: number,
): Promise<{ id: string; left: readonly string[] | undefined }> {
  const wipes = wipesByClient.get(client) ?? new Map<string, Wipe>();
  wipesByClient.set(client, wipes);
  const id = givenId ?? randomUUID();
  const key = `${id} ${app}`;
  let wipe = wipes.get(key);
  if (wipe === undefined) {
    if (wipes.size >= wipesMax) {
      const [oldestKey, oldest] = wipes.entries().next().value!;
      wipes.delete(oldestKey);
      oldest.stop.abort();
    }
    const stop = new AbortController();
    wipe = { ended: client.apps.wipe(app, { signal: stop.signal }), stop };
    wipes.set(key, wipe);
  }
  let timer: NodeJS.Timeout | undefined;
  const timeout = new Promise<void>((resolve) => (timer = setTimeout(resolve, waitMs)));
  try {
    const result = await Promise.race([wipe.ended, timeout]);
    if (result !== undefined) wipes.delete(key);
    return { id, left: result?.left };
  } catch (error) {
    if (wipe.stop.signal.aborted) return { id, left: undefined };
    wipes.delete(key);
    throw error;
  } finally {
    clearTimeout(timer);
  }
}
