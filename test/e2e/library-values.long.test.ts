/** Real values and errors of libraries that users have. Each arrives, or gives an error that names the remedy, and that works. */
// biome-ignore-all lint/suspicious/noExplicitAny: the libraries are installed without their types
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { createRequire } from 'node:module';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { isDeepStrictEqual, promisify } from 'node:util';
import { cached } from '../../scripts/cache/cached.js';
import { isTaskdError } from '../../src/client/client.js';
import { runProcessor } from '../../src/worker/testing.js';
import { type ClassList, task } from '../../src/worker/worker.js';
import t from '../support/tap.js';

const packages = [
  ...['@prisma/client@7.10.1', 'ai@7.1.30', 'axios@1.23.0', 'dayjs@1.12.1', 'decimal.js@10.6.0'],
  ...['drizzle-orm@0.45.4', 'luxon@3.7.2', 'mongodb@8.0.0', 'zod@4.7.4'],
];
const npm = ['install', '--ignore-scripts', '--no-audit', '--no-fund', ...packages];
const installed = await cached('libraries', packages, (cwd) =>
  promisify(execFile)('npm', [...npm, '--prefix', cwd], { cwd }),
);
const require = createRequire(join(installed, 'index.js'));
const [prisma, ai, axios, dayjs, Decimal, drizzle, { DateTime, Duration, Interval }, mongodb] = [
  ...['@prisma/client/runtime/client', 'ai', 'axios', 'dayjs', 'decimal.js', 'drizzle-orm', 'luxon', 'mongodb'],
].map(require);

const server = createServer((_, response) => {
  response.writeHead(429, { 'retry-after': '7', 'content-type': 'application/json' }).end('{"reason":"slow down"}');
}).listen(0, '127.0.0.1');
await once(server, 'listening');
t.teardown(() => void server.close());
const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;

type Use = (value: any) => unknown;

const day = '2020-01-31T00:00:00.000Z';
const id = '65a1f0c2e4b0a1b2c3d4e5f6';
const isPast: Use = (at) => at < Date.now();
const entry = (made: any, fromJSON: Use, toJSON?: Use) => [{ class: made, fromJSON, ...(toJSON && { toJSON }) }];
const { ObjectId, Decimal128, Long, UUID, Binary } = mongodb;

/** A value, the `classes` with which it arrives, and what programs do with it. */
const values: Record<string, [value: unknown, classes: ClassList, ...uses: Use[]]> = {
  "Prisma's Decimal": [
    new prisma.Decimal('0.1'),
    entry(prisma.Decimal, (text) => new prisma.Decimal(text)),
    (sum) => sum.plus('0.2').toFixed(2),
    prisma.Decimal.isDecimal,
  ],
  'Decimal.js': [
    new Decimal('0.1'),
    entry(Decimal, (text) => new Decimal(text)),
    (sum) => sum.isZero(),
    (sum) => sum.d,
  ],
  "Luxon's DateTime": [DateTime.fromISO(day), entry(DateTime, DateTime.fromISO), isPast, (at) => at.year],
  "Luxon's invalid DateTime": [DateTime.fromISO('soon'), entry(DateTime, DateTime.fromISO), (at) => at.isValid],
  "Luxon's Duration": [Duration.fromISO('PT5M'), entry(Duration, Duration.fromISO), (time) => time > 1_000],
  "Luxon's Interval": [
    Interval.fromISO(`${day}/P1D`),
    entry(Interval, Interval.fromISO, (period) => period.toISO()),
    (period) => period.start.day,
    String,
  ],
  dayjs: [dayjs(day), entry(dayjs, dayjs), isPast, dayjs.isDayjs, (at) => at.year()],
  ObjectId: [new ObjectId(id), entry(ObjectId, (text) => new ObjectId(text)), (own) => own._bsontype, String],
  UUID: [new UUID(), entry(UUID, (text) => new UUID(text)), (own) => own.sub_type, String],
  Binary: [new Binary(Buffer.of(1)), entry(Binary, (text) => Binary.createFromBase64(text)), (own) => own.buffer[0]],
  Decimal128: [new Decimal128('1.5'), entry(Decimal128, (json) => new Decimal128(json.$numberDecimal)), String],
  Long: [Long.fromNumber(7), entry(Long, Long.fromString, String), String, (own) => own._bsontype],
  AxiosHeaders: [
    new axios.AxiosHeaders({ etag: 'a' }),
    entry(axios.AxiosHeaders, (json) => new axios.AxiosHeaders(json)),
    (headers) => headers.etag,
    (headers) => headers.get('etag'),
  ],
};

const app = 'shop';

/** What each use gives for the value as an argument, and as the result of a step. An error stands for itself. */
async function arrivals(value: unknown, uses: readonly Use[], classes: ClassList): Promise<unknown[]> {
  const seen: unknown[] = [];
  const read = (holder: any): void => {
    for (const use of uses) seen.push(Promise.try(() => use(holder.value)).catch((error) => error));
  };
  const taking = task({ app, name: 'take', classes, run: read });
  await runProcessor(taking, { value }).catch((error) => seen.push(...uses.map(() => error)));
  await runProcessor(
    task({ app, name: 'load', classes, run: (_, { step }) => step('load', () => ({ value })).then(read) }),
  );
  return Promise.all(seen);
}

for (const [name, [value, classes, ...uses]] of Object.entries(values)) {
  t.test(name, async (t) => {
    const truths = [...uses, ...uses].map((use) => use(value));
    for (const [i, got] of (await arrivals(value, uses, [])).entries()) {
      const namesRemedy = isTaskdError(got) && /classes/.test(got.message);
      t.ok(namesRemedy || isDeepStrictEqual(got, truths[i]), `${uses[i % uses.length]} gives ${got}`);
    }
    t.strictSame(await arrivals(value, uses, classes), truths);
  });
}

const duplicate = { code: 11_000, errmsg: 'E11000', keyValue: { mail: 'a' }, errorLabels: ['RetryableWriteError'] };
const { MockLanguageModelV3 } = require('ai/test');
const limited = new ai.APICallError({
  ...{ message: 'slow down', url, statusCode: 429, responseHeaders: { 'retry-after': '0' } },
  requestBodyValues: { prompt: 'long '.repeat(10_000) },
});
const generate = (maxRetries: number): unknown =>
  ai.generateText({
    model: new MockLanguageModelV3({ doGenerate: () => Promise.reject(limited) }),
    prompt: 'hi',
    maxRetries,
  });

/** What fails, the classes that a later worker needs, the tests that need them, and those that don't. */
const errors: Record<string, [fail: () => unknown, classes: ClassList, byClass: Use[], others: Use[]]> = {
  Prisma: [
    () => {
      const details = { code: 'P2002', clientVersion: '7', meta: { target: ['mail'] } };
      throw new prisma.PrismaClientKnownRequestError('Unique constraint failed', details);
    },
    [prisma.PrismaClientKnownRequestError],
    [(error) => error instanceof prisma.PrismaClientKnownRequestError],
    [(error) => [error.name, error.code, error.meta]],
  ],
  drizzle: [
    () => {
      const refuse = () => Promise.reject(Object.assign(new Error('duplicate key'), { code: '23505' }));
      return require('drizzle-orm/pg-proxy').drizzle(refuse).execute(drizzle.sql`select ${1}`);
    },
    [drizzle.DrizzleQueryError],
    [(error) => error instanceof drizzle.DrizzleQueryError],
    [(error) => [error.cause.code, error.query, error.params]],
  ],
  mongodb: [
    () => Promise.reject(new mongodb.MongoServerError(duplicate)),
    [mongodb.MongoServerError],
    [(error) => error instanceof mongodb.MongoError && error.hasErrorLabel('RetryableWriteError')],
    [(error) => [error.name, error.code, error.keyValue, error.errorLabels, error.errmsg]],
  ],
  Decimal: [() => new Decimal('many'), [], [], [(error) => /DecimalError/.test(error.message)]],
  axios: [
    () => axios.get(url, { proxy: false, headers: { authorization: 'hush' } }),
    [axios.AxiosError],
    [(error) => error instanceof axios.AxiosError && error.toJSON().status],
    [axios.isAxiosError, ({ response: { status, data, headers } }) => [status, data, headers['retry-after']]],
  ],
  "axios's cancel": [() => axios.get(url, { signal: AbortSignal.abort() }), [], [], [axios.isCancel]],
  'the AI SDK': [
    () => generate(0),
    [],
    [],
    [ai.APICallError.isInstance, ai.AISDKError.isInstance, (error) => [error.statusCode, error.isRetryable]],
  ],
  'the AI SDK after retries': [
    () => generate(1),
    [],
    [],
    [ai.RetryError.isInstance, (error) => ai.APICallError.isInstance(error.lastError) && error.lastError.statusCode],
  ],
};

/** What the uses give for the caught error, where the step has failed and in a replay. */
async function catches(fail: () => unknown, uses: readonly Use[], classes: ClassList): Promise<unknown[][]> {
  const seen: unknown[][] = [];
  const flow = task({
    ...{ app, name: 'flow', classes },
    async run(_, { step, sleep }) {
      await step('work', fail).catch((error) => seen.push(uses.map((use) => use(error))));
      await sleep('rest', 3_600_000);
    },
  });
  await runProcessor(flow);
  return seen;
}

for (const [name, [fail, classes, byClass, others]] of Object.entries(errors)) {
  t.test(`an error of ${name}`, async (t) => {
    const uses = [...others, ...byClass];
    const truths = await Promise.try(fail).catch((error) => uses.map((use) => use(error)));
    t.ok((truths as unknown[]).every(Boolean));
    const [first, replayed] = await catches(fail, uses, []);
    t.strictSame([first, replayed!.slice(0, others.length)], [truths, (truths as unknown[]).slice(0, others.length)]);
    t.strictSame(await catches(fail, uses, classes), [truths, truths]);
  });
}

t.test('an error of the AI SDK that a step returns is recognized too', async (t) => {
  const [got] = (await arrivals(limited, [ai.APICallError.isInstance], [])).slice(1);
  t.equal(got, true);
});
