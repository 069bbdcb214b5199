/** The two releases of a task. The older one is exported, so that it can run in a process of its own. */
import { z } from 'zod';
import type { DeclaredTask } from '../../src/model/declared-task.js';
import { task } from '../../src/worker/worker.js';

export const before: z.ZodObject = z.object({ id: z.string() });
export const after: z.ZodObject = before.extend({ optOut: z.boolean().optional() });

export function release(app: string, schema: z.ZodObject, more: object = {}): DeclaredTask {
  return task({
    app,
    name: 'profile',
    schema: z.object({ customers: z.array(schema), waits: z.boolean().optional(), filler: z.string().optional() }),
    signals: { update: schema.extend({ filler: z.string().optional() }) },
    retry: { attemptsMax: 1 },
    async run({ customers, waits }, { waitFor }) {
      return waits ? (await waitFor('update')).value['optOut'] : customers;
    },
    ...more,
  }) as never;
}

export const hosted: DeclaredTask = release('hosted', before, { runIn: 'process', file: import.meta.url });
