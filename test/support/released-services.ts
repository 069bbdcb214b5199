/**
 * The folders `services-*`, which are there since 0.3.0: budgets, throttles, ordered keys, output, labels and erasure.
 * scripts/release-folders.ts writes them, and released-services.long.test.ts checks them.
 */
import type { ProcessorContext } from '../../src/worker/worker.js';

/** Both apps have the same runs. The first one's are in a checkpoint, the second one's in the log after it. */
export const serviceApps = ['early-services', 'late-services'] as const;

/** Emits one value in each of two steps, and waits for the signal `more` between them. */
export function answering(author: string): (args: unknown, context: ProcessorContext) => Promise<unknown> {
  return async (_args, { step, waitFor }) => {
    await step('begin', ({ emit }) => emit(`begun by ${author}`));
    await waitFor('more');
    await step('end', ({ emit }) => emit(`ended by ${author}`));
  };
}
