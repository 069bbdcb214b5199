/** The two releases of a print shop's program, and what each declares. */
import type { StandardSchema } from '../../../../src/model/standard-schema.js';
import { type DeclaredTask, type TaskContext, task } from '../../../../src/worker/worker.js';
import type { Dice } from '../features.js';

export const app = 'press';
/** `print` has runs during the deploy. `bind` is paused until it is over, and so has a backlog. */
export type TaskName = 'print' | 'bind';

export interface Order {
  readonly number: number;
  readonly format: number;
  readonly customer: string;
  readonly fails: boolean;
}

export interface Release {
  readonly name: 'old' | 'new';
  /** Those that the schema of each task accepts. */
  readonly formats: Readonly<Record<TaskName, readonly number[]>>;
  readonly key: 'none' | 'constant' | 'function';
  readonly concurrency: number | undefined;
  readonly attemptsMax: number;
  readonly hasLabels: boolean;
  /** Of the job `tick`, which both releases have. */
  readonly everyMs: number;
  /** Without a job set, a release keeps the other's scheduled task, without the schedule. */
  readonly hasJobSet: boolean;
  /** How it changes the flow `ship`. */
  readonly flow: 'none' | 'rename' | 'insert' | 'patch' | 'append';
}

/** What a worker does with an order. */
export interface Hands {
  refused(order: Order): void;
  work(order: Order, context: TaskContext): Promise<void>;
}

export function releasesOf(dice: Dice): readonly [old: Release, next: Release] {
  const key = dice.for('key').pick('none', 'none', 'constant', 'function');
  const limits = dice.for('limits').pick([3, 1], [1, 3], [2, 1], [undefined, 1], [undefined, 2], [1, undefined]);
  const attempts = dice.for('attempts').pick([1, 2], [2, 1], [3, 2], [1, 3]);
  const [before, formats] = [
    { print: [1], bind: [1] },
    { print: dice.for('formats').pick([1, 2], [2]), bind: [1, 2] },
  ];
  const hasLabels = dice.unit('labels') < 0.5;
  const hasJobSet = dice.unit('jobSet') < 0.5;
  const flow = dice.for('flow').pick('rename', 'insert', 'patch', 'append');
  return [
    {
      name: 'old',
      formats: before,
      key,
      concurrency: limits[0],
      attemptsMax: attempts[0],
      hasLabels,
      everyMs: 20_000,
      hasJobSet,
      flow: 'none',
    },
    {
      name: 'new',
      formats,
      key,
      concurrency: limits[1],
      attemptsMax: attempts[1],
      hasLabels: true,
      everyMs: 30_000,
      hasJobSet,
      flow,
    },
  ];
}

/** Without `hands`, it is the task of a web process. */
export function taskOf(release: Release, name: TaskName, hands?: Hands): DeclaredTask<Order> {
  const { formats, key, concurrency, attemptsMax, hasLabels } = release;
  const validate = (value: unknown) => {
    const order = value as Order;
    if (formats[name].includes(order.format)) return { value: order };
    hands?.refused(order);
    return { issues: [{ message: `format ${order.format} is unknown` }] };
  };
  const schema: StandardSchema<Order> = { '~standard': { version: 1, validate } };
  return task({
    ...{ app, name, schema, retry: { attemptsMax, delaysMs: [100] } },
    ...(concurrency !== undefined && { concurrency }),
    ...(key !== 'none' && { key: key === 'constant' ? `all-${name}` : ({ customer }: Order) => `${name}-${customer}` }),
    ...(hasLabels && { labels: ({ customer }: Order) => ({ customer }) }),
    run: (order: Order, context) => hands?.work(order, context),
  });
}

export function scheduledTasksOf({ name, everyMs, hasJobSet }: Release): DeclaredTask<undefined>[] {
  return [
    task({ app, name: 'tick', everyMs, run() {} }),
    task({ app, name: `${name}-only`, cron: '0 0 1 1 *', run() {} }),
    ...(hasJobSet ? [] : [task({ app, name: name === 'old' ? 'new-only' : 'old-only', run() {} })]),
  ];
}
