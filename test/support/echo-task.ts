import { type TaskContext, task, type WorkerTask } from '../../src/worker/worker.js';
import { classes } from './carried-values.js';

class Refused extends Error {
  readonly reasons = [{ rule: 4 }];
}

/** Returns what arrives of its arguments, of a step and a signal with them, and of its child's error. */
export const echo: WorkerTask<unknown, unknown> = task({
  app: 'a',
  name: 'echo',
  classes,
  idempotencyKey: (value: unknown) => value?.constructor.name,
  async run(value: unknown, { step, call, waitFor, caller }: TaskContext): Promise<unknown> {
    if (caller !== undefined) throw new Refused('no');
    const failed = call('child', { processor: 'echo', retry: { attemptsMax: 1 } });
    const { name, reasons } = (await failed.catch((error: Error) => error.cause)) as Refused;
    return [value, await step('copy', () => value), (await waitFor('go')).value, { name, reasons }];
  },
});
