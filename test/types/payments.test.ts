/** Tests the types of `used`. The compiler must refuse the code after each `@ts-expect-error`. */

import { runProcessor } from '../../src/worker/testing.js';
import { Worker } from '../../src/worker/worker.js';
import t from '../support/tap.js';

interface Tasks {
  ask: { args: string; result: unknown };
  save: { args: number; result: number };
}

export function inferred(): unknown {
  new Worker({ app: 'a', processors: { ask: (_, { used }) => used({ tokens: 4 }) } });
  return new Worker<Tasks>({
    app: 'a',
    processors: {
      async ask(_, { step, used }) {
        await step('a', (info) => info.used({ tokens: 4 }), { uses: { tokens: 9 } });
        // @ts-expect-error a cost is a number
        await used({ tokens: '4' });
      },
      save: {
        batch: { size: 2, waitMs: 0, uses: { rows: 9 } },
        run: (items: number[], contexts: { used(costs: { rows: number }): Promise<void> }[]) =>
          contexts[0]!.used({ rows: 2 }).then(() => items),
      },
    },
  });
}

t.test('a copy of the context has used', async (t) => {
  const { payments } = await runProcessor((_, context) => ({ ...context }).used({ tokens: 4 }));
  t.strictSame(payments, [{ by: 'run', costs: { tokens: 4 } }]);
});
