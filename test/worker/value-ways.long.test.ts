/** A value arrives as it was sent, on each way through a cluster. */
import { deepStrictEqual } from 'node:assert';
import { z } from 'zod';
import { json } from '../../src/client/client.js';
import { asEncoded } from '../../src/model/values/encoded.js';
import { joinPayload } from '../../src/model/values/trailer.js';
import { type TaskContext, task } from '../../src/worker/worker.js';
import { onStage } from '../roles/scheduler/policy-world.js';
import { carriedValue, classes, Order } from '../support/carried-values.js';
import { cases } from '../support/cases.js';
import fc from '../support/seeded-check.js';
import t from '../support/tap.js';

const app = 'a';

t.test('random values take every way', (t) =>
  onStage(async (stage) => {
    const seen = new Map<string, unknown>();
    const echo = task({ app, name: 'echo', classes, run: (value: unknown) => value });
    const look = task({
      app,
      name: 'look',
      classes,
      run: (_, { after }) => void seen.set('upstream', after!['first']!.value),
    });
    let hasRestarted = false;
    const flow = task({
      app,
      name: 'flow',
      classes,
      async run(value: unknown, { step, call, waitFor, setStatus, emit, restart, sleep }: TaskContext) {
        seen.set(hasRestarted ? 'restart' : 'arguments', value);
        if (!hasRestarted) {
          hasRestarted = true;
          return restart(value);
        }
        const stored = await step('step', () => value);
        seen.set(seen.has('step') ? 'resumed step' : 'step', stored);
        await sleep('leave the worker', 20_000);
        seen.set('call', await call('child', echo, value));
        const message = await waitFor('go');
        seen.set('signal', message.value);
        await Promise.all([message.reply(value), setStatus(value), emit(value)]);
        return value;
      },
      idempotencyKey: () => String(round),
    });
    let round = 0;
    await stage.worker({}, { tasks: [echo, flow, look] } as object);
    const client = stage.newClient({});
    await client.jobs.put(app, 'first', { processor: echo });
    await client.jobs.put(app, 'second', { processor: look, after: ['first'] });
    const drawn = await fc.sample(carriedValue, { numRuns: cases(100) });
    for (const value of [Buffer.from('{}'), Buffer.of(), new Order([1]), ...drawn]) {
      [hasRestarted, round] = [false, round + 1];
      seen.clear();
      const { id } = await client.submit(flow, value);
      seen.set('reply', await client.ask(flow, value, 'go', value));
      const ended = await client.runs.result(id);
      seen.set('result', ended.value).set('status', (await client.runs.get(id)).status);
      for await (const event of client.runs.watch(id)) if (event.type === 'output') seen.set('output', event.value);
      const map = await client.runs.map(app, { processor: echo, items: [value] });
      await client.runs.result(map.id);
      for await (const part of client.runs.parts(map.id)) seen.set('map', part.value);
      await client.jobs.put(app, 'first', { processor: echo, arguments: value });
      await client.jobs.update(app, 'first', { priority: round % 2 });
      seen.set('job', (await client.runs.result((await client.jobs.run(app, 'first')).id)).value);
      await stage.elapse(1_000);
      t.equal(seen.size, 13);
      for (const [way, got] of seen) deepStrictEqual({ way, value: got }, { way, value });
    }
  }),
);

t.test('a schema gets the restored value, or else the plain JSON, and never a rounded integer', (t) =>
  onStage(async (stage) => {
    const kindOf = (schema: z.ZodType, name: string) =>
      task({
        ...{ app, name, schema, signals: { go: schema } },
        run: async (given: unknown, { waitFor }) => [given, (await waitFor('go')).value],
      });
    const tasks = [kindOf(z.date(), 'date'), kindOf(z.iso.datetime(), 'text'), kindOf(z.number(), 'number')];
    await stage.worker({}, { tasks } as object);
    const client = stage.newClient({});
    for (const [i, expected] of [new Date(0), '1970-01-01T00:00:00.000Z'].entries()) {
      const { id } = await client.submit(tasks[i]!, new Date(0));
      await client.runs.signal(id, 'go', new Date(0));
      t.strictSame((await client.runs.result(id)).value, [expected, expected]);
    }
    await t.rejects(client.submit(tasks[2]!, 2n ** 63n + 1n), /expected number, received bigint/);
  }),
);

t.test('bytes pass a codec that knows only JSON, and arrive as bytes', (t) =>
  onStage(async (stage) => {
    const flip = (bytes: Uint8Array) => Buffer.from(bytes.map((byte) => ~byte));
    const codec = {
      encode: (value: unknown) => flip(Buffer.from(JSON.stringify(value))),
      decode: (bytes: Uint8Array) => JSON.parse(flip(bytes).toString()),
    };
    const run = async (given: unknown, { step, waitFor }: TaskContext) =>
      Buffer.concat([given, await step('copy', () => given), (await waitFor('go')).value] as Buffer[]);
    await stage.worker({ plain: run, raw: { bytes: true, run } }, { codec });
    const client = stage.newClient({ codec });
    for (const processor of ['plain', 'raw']) {
      const { id } = await client.runs.submit(app, { processor, arguments: Buffer.from('secret') });
      await client.runs.signal(id, 'go', Buffer.from('secret'));
      const ended = await client.runs.result(id);
      t.strictSame(ended.value, Buffer.from('secret'.repeat(3)));
      const steps = await stage.client.runs.steps(id);
      const stored = [ended.arguments, ended.result, ...steps.map(({ value }) => value as Buffer)];
      t.notMatch(Buffer.concat(stored).toString(), /secret|c2VjcmV0/);
    }
  }),
);

t.test('types that do not fit fail only their own run, or the reading of their result', (t) =>
  onStage(async ({ client, worker }) => {
    const misfit = () => asEncoded(joinPayload('{"at":7}', '{"at":"Date"}'));
    await worker({ echo: (value: unknown) => value, misfit });
    const dead = await client.runs.result(
      (await client.runs.submit(app, { processor: 'echo', arguments: misfit() })).id,
    );
    t.match(dead, { state: 'DEAD', attempt: 1, error: /the arguments don't fit the types .* at at \(.*a date/ });
    const ended = await client.runs.result((await client.runs.submit(app, { processor: 'misfit' })).id);
    t.throws(() => ended.value, /the results don't fit/);
    const { id } = await client.runs.submit(app, { processor: 'echo', arguments: json({ at: new Date(0) }) });
    t.strictSame((await client.runs.result(id)).value, { at: new Date(0) });
  }),
);
