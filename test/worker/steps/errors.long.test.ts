import { EventEmitter } from 'node:events';
import { noClasses } from '../../../src/model/values/classes.js';
import { failureStep, storedError } from '../../../src/worker/steps/step-errors.js';
import { runProcessor } from '../../../src/worker/testing.js';
import type { ProcessorContext } from '../../../src/worker/worker.js';
import { onStage, range } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';

// biome-ignore lint/suspicious/noExplicitAny: the tests read whatever fields an error has
type Caught = any;

const failure = (fields: object, message = 'failed'): Caught => Object.assign(new Error(message), fields);
const stored = (thrown: unknown): Caught => storedError(failureStep('s', thrown, noClasses), noClasses);

const lines = [{ sku: 'a', left: 0, depots: ['north', null] }];
class DepotClosed extends Error {}
class SoldOut extends Error {
  readonly code = 'sold_out';
  readonly lines = lines;
  get status(): number {
    return 409;
  }
}

const retry = { attemptsMax: 2, delaysMs: [5_000] };
const factsOf = (e: Caught): unknown[] => [e.name, e.message, e.code, e.status, e.lines, e.cause?.name, e.cause?.cause];
const facts = ['SoldOut', 'none left', 'sold_out', 409, lines, 'DepotClosed', 'holiday'];
const children = {
  reserve(): never {
    throw new SoldOut('none left', { cause: new DepotClosed('closed', { cause: 'holiday' }) });
  },
  inStep: (_: unknown, context: ProcessorContext) => context.step('reserve', children.reserve),
  middle: (_: unknown, context: ProcessorContext) => context.call('reserve', { processor: 'reserve', retry }),
};

async function order(app: string, context: ProcessorContext): Promise<unknown> {
  const caught = [
    await context.step('plain', children.reserve).catch((e) => e),
    await context.step('retried', children.reserve, { retry }).catch((e) => e.cause),
    await context.call('child', { app, processor: 'reserve', retry }).catch((e) => e.cause),
    await context.call('its step', { app, processor: 'inStep', retry }).catch((e) => e.cause),
    await context.call('grandchild', { app, processor: 'middle' }).catch((e) => e.cause.cause ?? e),
  ];
  await context.sleep('rest', 60_000);
  return caught.map(factsOf);
}

for (const app of ['a', 'other']) {
  t.test(`an error is the same from a step, a child and a grandchild in the app "${app}"`, (t) =>
    onStage(async ({ client, worker, elapse, outage }) => {
      await worker({ order, ...children });
      await worker(children, { app: 'other' });
      const { id } = await client.runs.submit('a', { processor: 'order', arguments: app });
      await elapse(45_000);
      await outage(100);
      t.strictSame((await client.runs.result(id, 300_000)).value, Array(5).fill(facts));
    }),
  );
}

t.test('and in runProcessor', async (t) => {
  const { value }: Caught = await runProcessor(order, 'a', { children });
  t.strictSame(value, Array(5).fill(facts));
});

t.test("an HTTP client's error keeps the answer, and neither its copy nor its text has credentials", async (t) => {
  const headers = { Authorization: 'Bearer hush', 'X-Shop': 'hush' };
  const config = { method: 'post', url: 'https://me:hush@shop.test/pay?key=hush', headers, data: 'pin=hush' };
  const request = Object.assign(new EventEmitter(), { _header: 'Authorization: hush' });
  const answered = { 'retry-after': '3', 'set-cookie': ['hush'] };
  const response = { data: { page: 'x'.repeat(1e6), reason: 'busy' }, status: 429, headers: answered, config, request };
  const error = failure({ config, request, response });
  error.itself = error;
  const fetched = failure({
    request: new Request('https://shop.test/?key=hush', { headers }),
    response: new Response('', { status: 404, headers }),
  });
  const login = failure({ db: { password: 'hush', uri: 'postgres://me:hush@db.test/x' }, api_key: 'hush' });
  const wrapped = [new Error('outer', { cause: error }), new AggregateError([error]), failure({ error }), { config }];
  for (const thrown of [error, fetched, login, ...wrapped])
    t.notMatch(JSON.stringify(failureStep('s', thrown, noClasses)), /hush/);
  t.match(stored(error).response, { status: 429, data: { reason: 'busy' }, headers: { 'retry-after': '3' } });
  t.strictSame(stored(error).config, { method: 'post', url: 'https://shop.test/pay' });
  t.equal(stored(fetched).response?.status, 404);
  t.strictSame(stored(failure({ request: { id: 7 } })).request, { id: 7 });
});

t.test("the password of a URL in an error's message is not stored", async (t) => {
  const message = "can't connect to postgres://me:hush@db.test/x";
  const refused = new Error(message);
  const invalid = failure({ errors: { uri: message } });
  for (const thrown of [refused, message, new Error('outer', { cause: refused }), failure({ refused }), invalid])
    t.notMatch(JSON.stringify(failureStep('s', thrown, noClasses)), /hush/);
  t.equal(stored(refused).message, "can't connect to postgres://db.test/x");
});

t.test('a huge error loses only the ends of its largest parts', async (t) => {
  let shared: object = {};
  for (const _ of range(30)) shared = Object.fromEntries(range(8).map((i) => [i, shared]));
  const many = Object.fromEntries(range(5_000).map((i) => [`field${i}`, '\u0000'.repeat(500)]));
  const errors = range(5_000).map((code) => failure({ code }));
  const small = { code: 'E1', status: 500, lines, cause: failure({ body: 'x'.repeat(1e5), code: 'E2' }) };
  for (const huge of [{ shared }, many, { errors }, { message: '"'.repeat(1e5) }]) {
    const step = failureStep('s', failure({ ...small, ...huge }), noClasses);
    t.ok(step.errorCopy!.length <= 8_192);
    const copy: Caught = storedError(step, noClasses);
    t.strictSame([copy.code, copy.status, copy.lines, copy.cause?.code], ['E1', 500, lines, 'E2']);
  }
  const all = stored(stored(new AggregateError(errors)));
  t.strictSame([all.name, all.errors?.[9] instanceof Error, all.errors?.[9].code], ['AggregateError', true, 9]);
});

t.test('an odd field does not cost the others', async (t) => {
  const { proxy, revoke } = Proxy.revocable({}, {});
  revoke();
  const error = Object.defineProperty(failure({ proxy }), 'bad', { enumerable: true, get: children.reserve });
  Object.defineProperty(error, '__proto__', { enumerable: true, value: {} });
  const copy = stored(Object.assign(error, { cause: error, id: 5n, at: new Date(0), one: lines, two: lines }));
  t.ok(copy instanceof Error);
  t.strictSame({ ...copy }, { name: 'Error', id: 5n, at: new Date(0), one: lines, two: lines });
  t.equal(stored({ code: 'no error' }).code, 'no error');
});
