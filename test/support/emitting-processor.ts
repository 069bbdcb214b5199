/** A processor for test/e2e/run-output.long.test.ts. It runs in its own thread or process, and in `runProcessor`. */
import type { ProcessorContext } from '../../src/worker/worker.js';

export default async function emitting(way: string, { emit, step, sleep }: ProcessorContext): Promise<void> {
  if (way === 'large') return void emit(new Uint8Array(70_000));
  await emit({ before: 1 });
  await step('write', () => void emit('token'));
  await sleep('nap', 1_500);
  void emit(new Uint8Array([255]));
}
