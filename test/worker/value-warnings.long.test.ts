/** Covers the ways that the table of awkward values doesn't take. */
import { z } from 'zod';
import { silentLogger } from '../../src/base/logger.js';
import { type TaskContext, task } from '../../src/worker/worker.js';
import { onStage } from '../roles/scheduler/policy-world.js';
import t from '../support/tap.js';

function listener() {
  const named: string[] = [];
  const warn = (_: object, message: string): unknown =>
    named.push(...(/^.* contain .*?(?=\. JSON)/.exec(message) ?? []));
  return { named, logger: { ...silentLogger, warn } };
}

const schema = z.object({ restored: z.coerce.date(), text: z.string(), isLast: z.boolean() });
const dates = { restored: new Date(0), text: new Date(0) as never as string, stripped: new Date(0), isLast: true };

t.test('a map, a job, a call and a restart name only the Date that their schema leaves a string', (t) =>
  onStage(async (stage) => {
    const { named, logger } = listener();
    const leaf = (name: string) => task({ app: 'a', name, schema, run: () => {} });
    const [item, nightly, child] = [leaf('item'), leaf('nightly'), leaf('child')];
    const flow = task({
      app: 'a',
      name: 'flow',
      schema,
      run: ({ isLast }, { call, restart }: TaskContext) => (isLast ? call('only', child, dates) : restart(dates)),
    });
    await stage.worker({}, { tasks: [flow, child], logger } as object);
    const client = stage.newClient({ logger });
    await client.runs.map('a', { processor: item, items: [dates, dates] });
    await client.jobs.put('a', 'nightly', { processor: nightly, arguments: dates });
    await client.run(flow, { restored: new Date(0), text: '', isLast: false });
    t.same(named, [
      'the arguments of "item" contain a Date at text',
      'the arguments of "nightly" contain a Date at text',
      'the arguments of restart of "flow" contain a Date at text',
      'the arguments of "child" contain a Date at text',
    ]);
  }),
);

t.test('each reader of a result names a rounded integer', (t) =>
  onStage(async (stage) => {
    const { named, logger } = listener();
    const processors = {
      source: () => Buffer.from('{"id":9007199254740993}'),
      parent: async (_: unknown, { call }: TaskContext) => void (await call('load', { processor: 'source' })),
    };
    await stage.worker(processors, { logger });
    const client = stage.newClient({ logger });
    await client.jobs.put('a', 'first', { processor: 'source' });
    await client.jobs.put('a', 'second', { processor: 'parent', after: ['first'] });
    const { id } = await client.jobs.run('a', 'first');
    await stage.elapse(2_000);
    client.decode((await client.runs.result(id)).result);
    t.same(
      named.map((line) => line.replace(' contain the integer 9007199254740993 (read as 9007199254740992) at id', '')),
      ['the results of an upstream job', 'the results of call "load"', 'the results of "source"', 'the bytes'],
    );
  }),
);
