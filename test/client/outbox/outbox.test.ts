import { z } from 'zod';
import { ErrorCode } from '../../../src/base/errors.js';
import { Outbox } from '../../../src/client/outbox/outbox.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import { task } from '../../../src/worker/worker.js';
import t from '../../support/tap.js';

const unused = { query: () => Promise.reject(new Error('the database was used')) };
const inserted = [{ count: '1' }];

t.test("a row's arguments are encoded with the codec, or else as JSON", async (t) => {
  const codec = { encode: (value: unknown) => Buffer.from(`<${value}>`), decode: String };
  const rows: unknown[] = [];
  const query = async (text: string, [app, processor, submission]: string[]) => {
    const record = taskd.RunSubmit.decode(Buffer.from(submission!, 'base64'));
    rows.push([/INTO (\S+)/.exec(text)![1], app, processor, Buffer.from(record.arguments).toString()]);
    return inserted;
  };
  for (const options of [{}, { codec, table: 'jobs.outbox' }]) {
    await new Outbox(options).submit({ query }, 'shop', { processor: 'mail', arguments: 'Ada' });
  }
  t.strictSame(rows, [
    ['"taskd_outbox"', 'shop', 'mail', '"Ada"'],
    ['"jobs"."outbox"', 'shop', 'mail', '<Ada>'],
  ]);
});

t.test("a task's row has its settings, and wrong arguments never reach the database", async (t) => {
  const schema = z.object({ to: z.string() });
  const send = task({ app: 'shop', name: 'mail', schema, priority: 3, key: ({ to }) => to });
  const rows: unknown[] = [];
  const query = async (_: string, [app, , submission]: string[]) => {
    rows.push([app, taskd.RunSubmit.decode(Buffer.from(submission!, 'base64'))]);
    return inserted;
  };
  await new Outbox().submit({ query }, send, { to: 'ada' }, { delayMs: 5 });
  t.match(rows, [['shop', { processor: 'mail', priority: 3, delayMs: 5, policy: { key: 'ada' } }]]);
  await t.rejects(new Outbox().submit(unused, send, {} as never), { message: /^task "mail": .*schema: to/ });
});

t.test('refused rows have the same fields with each kind of driver', async (t) => {
  const fields = { app: 'shop', processor: 'mail', error: 'no right' };
  const rows = [{ ...fields, number: '7', created: '1800000000123' }];
  for (const database of [
    { query: async () => rows },
    { query: async () => ({ rows }) },
    { unsafe: async () => rows },
  ]) {
    t.strictSame(await new Outbox().refused(database), [{ ...fields, id: '7', createdMs: 1_800_000_000_123 }]);
  }
});

t.test('mistakes are refused', async (t) => {
  const outbox = new Outbox();
  const mistakes: [RegExp, () => unknown][] = [
    [/no option tabel/, () => new Outbox({ tabel: 'a' } as never)],
    [/codec/, () => new Outbox({ codec: JSON as never })],
    [/up to 55/, () => new Outbox({ table: '' })],
    [/up to 55/, () => new Outbox({ table: 'a'.repeat(56) })],
    [/third argument/, () => outbox.submit(unused, 'a', { processor: 'p' }, { delayMs: 1 } as never)],
    [/days ahead/, () => outbox.submit(unused, 'a', { processor: 'p', runAtMs: Date.UTC(2300, 0) })],
    [/array of rows/, () => outbox.submit({ query: async () => {} }, 'a', { processor: 'p' })],
    [/did not execute/, () => outbox.submit({ query: async () => [] }, 'a', { processor: 'p' })],
    [/give a TaskdClient/, () => outbox.relay(unused, {} as never)],
    [/give the id/, () => outbox.retry(unused, '')],
    [/array of rows/, () => outbox.refused({ query: async () => 0 })],
  ];
  for (const [message, call] of mistakes) await t.rejects(async () => call(), { code: ErrorCode.INVALID, message });
  t.doesNotThrow(() => new Outbox({ table: 'a'.repeat(55) }));
});
