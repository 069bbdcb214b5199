import { NodeClock } from '../../src/runtime/node/node-clock.js';
import { callingHandler, currentScope, inPresentContext, inScope } from '../../src/runtime/node/scope.js';
import type { ProcessorContext } from '../../src/worker/processors/processor.js';
import type { Worker } from '../../src/worker/worker.js';
import { onStage } from '../roles/scheduler/policy-world.js';
import t from '../support/tap.js';

t.test('code that a processor leaves behind has no handler after its end or suspension', (t) =>
  onStage(async (stage) => {
    const leftovers: (() => unknown)[] = [];
    const leave = (): void => {
      if (callingHandler() !== undefined) leftovers.push(inPresentContext(callingHandler));
    };
    const processors = {
      returns: leave,
      throws: () => Promise.reject(leave()),
      sleeps: (_: unknown, { sleep }: ProcessorContext) => {
        leave();
        return sleep('long', 3_600_000);
      },
      batched: { batch: { size: 2, waitMs: 10 }, run: () => [leave()] },
    };
    await stage.worker(processors);
    for (const processor of Object.keys(processors)) {
      await stage.client.runs.submit('a', { processor, retry: { attemptsMax: 1 } });
    }
    await stage.elapse(10_000);
    t.strictSame(
      leftovers.map((ask) => ask()),
      [undefined, undefined, undefined, undefined],
    );
  }),
);

t.test('a listener is outside the scope of the processor that has caused its event', (t) =>
  onStage(async (stage) => {
    const worker: Worker = await stage.worker({ quit: () => stage.elapse(1_000).then(() => worker.stop()) });
    await stage.client.runs.submit('a', { processor: 'quit' });
    t.equal(await new Promise((seen) => worker.on('stopped', () => seen(currentScope()))), undefined);
  }),
);

t.test('the timers of a client that a handler has made are outside its scope', async (t) => {
  const scope = new Promise((seen) =>
    inScope({ handler: {} }, () => new NodeClock().defer(() => seen(currentScope()))),
  );
  t.equal(await scope, undefined);
});
