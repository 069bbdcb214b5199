/** Each execution of a flow parses its arguments and its signals again. */
import { randomUUID } from 'node:crypto';
import { z } from 'zod';
import { runProcessor } from '../../src/worker/testing.js';
import { task } from '../../src/worker/worker.js';
import t from '../support/tap.js';

/** A rule that holds until the flow calls `expire`. */
function expiring(): { holds: () => boolean; expire: () => void } {
  let isOver = false;
  return { holds: () => !isOver, expire: () => void (isOver = true) };
}

t.test('a flow goes on with completed arguments that its schema no longer accepts', async (t) => {
  const { holds, expire } = expiring();
  const schema = z.object({ id: z.string().default(() => randomUUID()) }).refine(async () => holds());
  const flow = task({
    app: 'a',
    name: 'flow',
    schema,
    labels: ({ id }) => ({ id }),
    async run({ id }, { step, sleep, labels }) {
      await step('expire', expire);
      await sleep('wait', 60_000);
      return id === labels['id'];
    },
  });
  const lines: string[] = [];
  t.match(await runProcessor(flow, {}, { onLog: (line) => lines.push(line) }), { value: true });
  t.match(lines, [/don't match the schema.*The flow goes on/]);
});

t.test('a flow whose schema has changed its arguments says why it cannot go on', async (t) => {
  const { holds, expire } = expiring();
  const flow = task({
    app: 'a',
    name: 'flow',
    schema: z.string().refine(holds, 'too late').transform(Number),
    async run(_, { step, sleep }) {
      await step('expire', expire);
      await sleep('wait', 60_000);
    },
  });
  t.match(await runProcessor(flow, '1'), { error: { message: /too late\. This flow has begun.*Remove the rule/ } });
});

t.test('a signal that was accepted stays so', async (t) => {
  const { holds, expire } = expiring();
  const flow = task({
    app: 'a',
    name: 'flow',
    signals: { at: z.number().refine(holds) },
    async run(_, { waitFor, sleep }) {
      // No step follows the signal in its execution, so the suspension must carry the fact.
      const receive = async () => {
        const { value } = await waitFor('at');
        expire();
        return value;
      };
      return (await Promise.all([receive(), sleep('wait', 60_000)]))[0];
    },
  });
  const signals = [
    { name: 'at', value: 'wrong' as never },
    { name: 'at' as const, value: 7, afterMs: 1_000 },
  ] as const;
  t.match(await runProcessor(flow, undefined, { signals }), { value: 7, refusedSignals: 1 });
});
