/**
 * The part of the released folders that is there since 0.2.0: runs that wait in their steps, for a debounce, a deadline
 * or the end of a pause, and jobs with the settings of that release.
 */
import type { WorkerOptions } from '../../src/worker/worker.js';

/** Both apps have the same jobs and runs. The first one's are in a checkpoint, the second one's in the log after it. */
export const waitingApps = ['early-waits', 'late-waits'] as const;

/** The processors of these apps. A step that executes returns `origin`, which shows whether a stored one was repeated. */
export function waitingProcessors(origin: string): WorkerOptions['processors'] {
  return {
    echo: (value) => value,
    held: (value) => value,
    approve: async (_value, { step, call, waitFor }) => [
      await step('first', () => origin),
      await call('child', { processor: 'echo', arguments: 'child' }),
      (await waitFor('approved'))?.value,
      (await waitFor('early'))?.value,
    ],
    nap: async (sleepMs, { step, sleep }) => {
      const before = await step('before', () => origin);
      await sleep('nap', Number(sleepMs));
      return [before, await step('after', () => origin)];
    },
  };
}
