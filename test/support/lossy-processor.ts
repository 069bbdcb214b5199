import type { ProcessorContext } from '../../src/worker/worker.js';

class Refused extends Error {
  readonly reasons = [{ rule: 4 }];
}

/** Passes values that JSON empties, and returns what it learns of its child's error. */
export default async function lossy({ isChild }: { isChild?: boolean }, context: ProcessorContext): Promise<unknown> {
  if (isChild) throw new Refused('no');
  await context.step('load', () => ({ byId: new Map([[1, 2]]) }));
  const child = { processor: 'lossy', arguments: { isChild: true, seen: new Set([1]) }, retry: { attemptsMax: 1 } };
  const { name, reasons } = (await context.call('child', child).catch((error: Error) => error.cause)) as Refused;
  await context.waitFor('go');
  return { name, reasons, mean: Number.NaN };
}
