/** The flows of `npm run e2e -- undo`: a trip, and its flight in another app. Their services are slow, and fail at random. */
import { setTimeout } from 'node:timers/promises';
import { type DeclaredTask, NonRetryable, type StepInfo, task } from '../../../src/worker/worker.js';
import { write } from './ledger.js';

export interface Plan {
  readonly number: number;
  /** The folder of the ledger. */
  readonly ledger: string;
}

/** A trip that succeeds has one effect for each of these. */
export const bookings: readonly string[] = ['charge', 'flight', 'room'];

const retry = { attemptsMax: 3, delaysMs: [100] };
const chargeMsMax = 2_000;
const happens = (chance: number): boolean => Math.random() < chance;
const travelTime = (signal?: AbortSignal): Promise<void> => setTimeout(Math.random() * 100, undefined, { signal });

/** Resolves with the key of the booking. Only the bank's client can be aborted, and its answer may never come. */
async function book({ number, ledger }: Plan, step: string, info: StepInfo): Promise<string> {
  const signal = step === 'charge' ? info.signal : undefined;
  await travelTime(signal);
  if (happens(0.02)) throw new NonRetryable(`the ${step} is refused`);
  if (happens(0.05)) throw new Error('503');
  write(ledger, { key: info.idempotencyKey, trip: number, step });
  if (signal !== undefined && happens(0.05)) await setTimeout(2 * chargeMsMax, undefined, { signal });
  await travelTime(signal);
  return info.idempotencyKey;
}

async function release({ ledger }: Plan, key: string): Promise<void> {
  await travelTime();
  if (happens(0.01)) throw new NonRetryable('no refund');
  if (happens(0.1)) throw new Error('503');
  write(ledger, { undone: key });
  await travelTime();
}

export const flight: DeclaredTask<Plan, string> = task({
  app: 'airline',
  name: 'flight',
  retry,
  async run(plan: Plan, { step }): Promise<string> {
    const undo = (key: string) => release(plan, key);
    const seat = await step('seat', (info) => book(plan, 'flight', info), { undo, undoRetry: retry });
    await step('ticket', () => travelTime());
    return seat;
  },
});

export const trip: DeclaredTask<Plan, void> = task({
  app: 'travel',
  name: 'trip',
  retry,
  async run(plan: Plan, { step, call }): Promise<void> {
    const undoing = { undo: (key: string) => release(plan, key), undoRetry: retry };
    await Promise.all([
      step('room', (info) => book(plan, 'room', info), undoing),
      step('charge', (info) => book(plan, 'charge', info), { ...undoing, timeoutMs: chargeMsMax }),
      call('flight', flight, plan, undoing),
    ]);
    await step('confirm', async () => {
      await travelTime();
      if (happens(0.1)) throw new NonRetryable('no such address');
    });
  },
});
