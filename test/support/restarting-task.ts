/** A task that sums its signals, and restarts after each. */
import { z } from 'zod';
import { type DeclaredTask, type TaskRunOptions, task } from '../../src/worker/worker.js';

type Sum = { sum: number; padding?: string | undefined };

export function summing(options: TaskRunOptions = {}): DeclaredTask<Sum, number> {
  return task({
    app: 'shop',
    name: 'sum',
    schema: z.object({ sum: z.number().max(100), padding: z.string().optional() }),
    signals: { add: z.number(), stop: z.null() },
    retry: { attemptsMax: 1 },
    ...options,
    async run({ sum, padding }, { waitFor, setStatus, restart }) {
      const message = await Promise.race([waitFor('add'), waitFor('stop')]);
      if (message.name === 'stop') return sum;
      void setStatus(sum + message.value);
      return restart({ sum: sum + message.value, padding });
    },
  });
}

export const inThread: DeclaredTask<Sum, number> = summing({ runIn: 'thread', file: import.meta.url, slots: 1 });
