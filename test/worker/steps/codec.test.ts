import { deserialize, serialize } from 'node:v8';
import { onStage } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';

const codec = { encode: serialize, decode: deserialize };

t.test('steps, signals and calls use the codec, also when they are read back', (t) =>
  onStage(async (stage) => {
    const client = stage.newClient({ codec });
    await stage.worker(
      {
        flow: async (_, { step, waitFor, call, sleep }) => {
          const values = [
            await step('date', () => new Date(5)),
            (await waitFor('map'))!.value,
            (await waitFor('large'))!.value.size,
            await call('child', { processor: 'double', arguments: 21n as never }),
          ];
          await sleep('pause', 60_000);
          return values;
        },
        double: (given) => 2n * given,
      },
      { codec },
    );
    const { id } = await client.runs.submit('a', { processor: 'flow' });
    const [map, large] = [new Map([[1, 2n]]), new Set(['x'.repeat(200_000)])];
    await client.runs.signal(id, 'map', map);
    await client.runs.signal(id, 'large', large);
    await stage.elapse(61_000);
    t.strictSame((await client.runs.result(id)).value, [new Date(5), map, 1, 42n]);
    const listed = (await client.runs.steps(id)).map(({ value }) => value);
    t.strictSame(listed, [new Date(5), map, large, 42n, undefined]);
  }),
);
