/** The contract between the code that submits runs and the code that executes them. */
import { TaskdClient, type TaskOf } from 'taskd/client';
import { Outbox } from 'taskd/outbox';
import * as v from 'valibot';

export const app = 'shop';

export const minute = 60_000;
export const day = 24 * 60 * minute;

export const email = v.pipe(v.string(), v.email());
export const mail = v.object({ to: email, subject: v.string() });
export const order = v.object({ id: v.number(), customer: email });
export const product = v.object({ sku: v.string(), cents: v.pipe(v.number(), v.integer(), v.minValue(0)) });

export interface Tasks {
  checkout: TaskOf<typeof order, 'completed' | 'cancelled'>;
  reindex: TaskOf<typeof product>;
  sendMail: TaskOf<typeof mail>;
  salesReport: { args: undefined; result: { cents: number } };
}

// Nest injects by class, so these subclasses give the types of the tasks to everything that asks for them.
export class Taskd extends TaskdClient<Tasks> {}
export class TaskOutbox extends Outbox<Tasks> {}
