/**
 * The work of the world `erasure`. An *order* is one submitted run with its children or parts. Each value of an order has
 * a *marker* with the order's number and the kind of the value, such as `mark-17-result`.
 */
import type { TaskdClient } from '../../../src/client/client.js';
import type { Random } from '../../../src/runtime/random.js';
import type { Runtime } from '../../../src/runtime/runtime.js';
import { elapse } from '../../../src/runtime/waiting.js';
import { NonRetryable, type ProcessorContext, type WorkerOptions } from '../../../src/worker/worker.js';

/** `shop` is split. `mail` has only children. `trial` either has a retention, or is removed. */
export const apps = ['shop', 'mail', 'trial'] as const;
const kinds = ['plain', 'plain', 'large', 'retried', 'dies', 'flow', 'flow', 'map', 'delayed', 'artifact'] as const;
const sizes: Partial<Record<Kind, number>> = { large: 9_000, artifact: 66_000 };
export const partsCount = 2;

type Kind = (typeof kinds)[number];

export interface Order {
  readonly number: number;
  readonly app: string;
  readonly kind: Kind;
  /** Undefined if the order has no labels. */
  readonly tenant: string | undefined;
  /** It expires once it has succeeded. */
  readonly expires: boolean;
  /** Known once the submission was acknowledged, or the run has started. */
  id: string | undefined;
  /** The children and parts that have started. */
  readonly descendants: Set<string>;
  hasInbox: boolean;
  /** A reader has seen its log line. */
  hasLog: boolean;
  /** A reader has seen it succeed. */
  hasResult: boolean;
  /** An erasure that may hit it has begun. */
  mayBeErased: boolean;
  /** When its erasure resolved, or when it had surely expired. */
  goneMs: number;
}

export interface Marker {
  readonly number: number;
  readonly field: string;
}

export const marker = ({ number }: Pick<Order, 'number'>, field: string): string => `mark-${number}-${field}.`;

export function markersIn(text: string): Marker[] {
  return Array.from(text.matchAll(/mark-(\d+)-([a-z]+)\./g), ([, number, field]) => ({
    number: Number(number),
    field: field!,
  }));
}

/** A large value has its marker at both ends, because the history stores its start separately. */
export function payloadOf(order: Order, field: string): string {
  const size = sizes[order.kind];
  return size === undefined ? marker(order, field) : marker(order, field).padEnd(size) + marker(order, field);
}

export function newOrder(number: number, app: string, tenant: string | undefined, random: Random): Order {
  const state = {
    id: undefined,
    hasInbox: false,
    hasLog: false,
    hasResult: false,
    mayBeErased: false,
    goneMs: Number.POSITIVE_INFINITY,
  };
  const kind = kinds[random.below(kinds.length)]!;
  return { number, app, tenant, kind, expires: false, descendants: new Set(), ...state };
}

export function labelsOf(order: Order): Record<string, string> | undefined {
  return order.tenant === undefined ? undefined : { order: marker(order, 'label'), tenant: order.tenant };
}

export async function submit({ runs }: TaskdClient, order: Order): Promise<string> {
  const { app, kind, number } = order;
  const labels = labelsOf(order);
  const given = payloadOf(order, 'arguments');
  const settings = { ...(labels && { labels }), retry: { attemptsMax: 5, delaysMs: [300] } };
  if (kind === 'map') {
    return (await runs.map(app, { ...settings, processor: 'child', items: Array(partsCount).fill(given) })).id;
  }
  const keys = { key: marker(order, 'key'), concurrency: 1, idempotencyKey: marker(order, 'idempotency') };
  const run = { ...settings, ...(number % 5 === 0 && keys), ...(kind === 'delayed' && { delayMs: 3_600_000 }) };
  return (await runs.submit(app, { ...run, processor: 'order', arguments: given })).id;
}

/** The names of a flow's steps, and the fields of their values. */
export function stepsOf(order: Order): [name: string, field: string][] {
  // A child in another app would keep the order's markers beyond the retention.
  const mail: [string, string][] = order.expires ? [] : [['mail', 'result']];
  return [['first', 'step'], ['go', 'signal'], ['near', 'result'], ...mail];
}

export function processorsOf(orders: readonly Order[], { clock, random }: Runtime): WorkerOptions['processors'] {
  const begin = async (given: string, context: ProcessorContext): Promise<Order> => {
    const order = orders[markersIn(given)[0]!.number]!;
    if (context.processor === 'child') order.descendants.add(context.runId);
    else order.id ??= context.runId;
    context.log(marker(order, 'log'));
    return order;
  };
  const work = (): Promise<void> => elapse(clock, random.unit() * (random.below(4) === 0 ? 1_500 : 30));
  return {
    async child(given: string, context: ProcessorContext) {
      const order = await begin(given, context);
      await work();
      return payloadOf(order, 'result');
    },
    async order(given: string, context: ProcessorContext) {
      const order = await begin(given, context);
      if (order.kind !== 'flow') await work();
      else {
        await context.step('first', () => work().then(() => marker(order, 'step')));
        await context.waitFor('go', { timeoutMs: 2_000 });
        const child = { processor: 'child', arguments: marker(order, 'child') };
        await context.call('near', child);
        if (!order.expires) await context.call('mail', { ...child, app: 'mail' });
      }
      if (order.kind === 'dies') throw new NonRetryable(marker(order, 'error'));
      if (order.kind === 'retried' && context.attempt === 1) throw new Error(marker(order, 'error'));
      return payloadOf(order, 'result');
    },
  };
}
