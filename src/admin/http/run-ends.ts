/** Waits for the end of one run, or of any among many. */
import { setImmediate } from 'node:timers/promises';
import type { Run } from '../../model/run.js';
import type { ControlClient } from '../operations/control-client.js';

/** Waits up to `waitMs` for the run to end, then returns it in its current state. For a duplicate, that is the first run. */
export async function ended(client: ControlClient, id: string, waitMs: number, signal: AbortSignal): Promise<Run> {
  const run = await client.runs.result(id, { timeoutMs: waitMs, signal }).catch(() => undefined);
  // A result doesn't load large arguments.
  if (run !== undefined && run.argumentsArtifact === undefined) return run;
  const found = await client.runs.get(id);
  return found.duplicateOf === undefined ? found : client.runs.get(found.duplicateOf);
}

/** Waits up to `waitMs` until one of the runs has ended or can't be read. Returns the ids of all such runs. */
export async function firstEnded(
  client: ControlClient,
  ids: readonly string[],
  waitMs: number,
  gone: AbortSignal,
): Promise<string[]> {
  const found: string[] = [];
  const stop = new AbortController();
  await new Promise<void>((resolve) => {
    const timer = setTimeout(resolve, gone.aborted ? 0 : waitMs);
    stop.signal.addEventListener('abort', () => clearTimeout(timer));
    gone.addEventListener('abort', () => resolve());
    for (const id of ids) {
      const note = (): void => {
        if (!stop.signal.aborted) found.push(id);
        resolve();
      };
      client.runs.result(id, { signal: stop.signal }).then(note, note);
    }
  });
  // One answer of the scheduler can end many waits.
  await setImmediate();
  stop.abort();
  return found;
}
