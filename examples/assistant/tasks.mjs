import { task } from 'taskd/worker';
import { z } from 'zod';

export const chat = task({
  app: 'assistant',
  name: 'chat',
  idempotencyKey: ({ id }) => id,
  signals: { say: z.string().min(1).max(10_000), stop: z.null(), approval: z.boolean() },
});

export const research = task({ app: 'assistant', name: 'research' });
