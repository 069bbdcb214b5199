/** A task that runs in a thread. Its export has another name than the task. */
import { isMainThread } from 'node:worker_threads';
import { z } from 'zod';
import { type DeclaredTask, task } from '../../src/worker/worker.js';

export const pooled: DeclaredTask<{ width?: number }> = task({
  app: 'shop',
  name: 'images.resize',
  schema: z.object({ width: z.number().default(64) }),
  retry: { attemptsMax: 1 },
  file: import.meta.url,
  runIn: 'thread',
  run: ({ width }, { attemptsMax, isLastAttempt }) => ({ width, attemptsMax, isLastAttempt, isMainThread }),
});
