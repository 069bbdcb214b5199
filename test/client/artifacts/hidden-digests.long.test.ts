/** A digest in a value keeps its artifact, although a codec hides it. */

import { deserialize, serialize } from 'node:v8';
import { digestsIn } from '../../../src/base/digest.js';
import { ErrorCode, isTaskdError } from '../../../src/base/errors.js';
import { silentLogger } from '../../../src/base/logger.js';
import { TaskdClient } from '../../../src/client/client.js';
import { entryFromHistory, wholeRun } from '../../../src/link/history-search.js';
import { encodePayload, type PayloadCodec } from '../../../src/model/payload.js';
import { splitPayload } from '../../../src/model/values/trailer.js';
import { dial } from '../../../src/net/rpc/connection.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import { nodeRuntime } from '../../../src/runtime/node/node-runtime.js';
import { type TaskContext, Worker } from '../../../src/worker/worker.js';
import { openHttpServer } from '../../support/http-server.js';
import { poll } from '../../support/poll.js';
import t from '../../support/tap.js';

const { servers } = await openHttpServer(t);
const codec: PayloadCodec = {
  encode: (value) => serialize(value).map((byte) => ~byte),
  decode: (bytes) => deserialize(bytes.map((byte) => ~byte)),
};
const common = { servers, logger: silentLogger, codec };
const client = new TaskdClient(common);
t.teardown(() => client.close());

const digestNumber = (number: number): string => `sha256:${number.toString(16).padStart(64, 'a')}`;
const typesOf = (value: unknown, by: PayloadCodec = codec): string =>
  splitPayload(encodePayload(value, 'the values', by)).types;

t.test('only the digests travel beside the output of a codec, wherever the value has them', async (t) => {
  const digest = digestNumber(1);
  const cycle: Record<string, unknown> = { secret: `see ${digest}, twice: ${digest}` };
  cycle['self'] = cycle;
  let deep: unknown = digest;
  for (let i = 0; i < 100_000; i++) deep = [deep];
  const values = [
    ...[digest, cycle, { [digest]: 1 }, new Map([[digest, 1]]), new Map([[1, [digest]]]), new Set([digest]), deep],
    ...[[Buffer.from(`a${digest}`)], [new TextEncoder().encode(digest).buffer], new Error(digest)],
    ...[{ toJSON: () => ({ digest }) }, new URL(`https://example.com/${digest}`)],
  ];
  const hiding = { ...codec, encode: () => Buffer.of(0) };
  for (const value of values) t.equal(typesOf(value, hiding), `["codec",null,"${digest}"]`);
  t.equal(typesOf(Buffer.from(digest)), `["codec","bytes","${digest}"]`);
  t.equal(typesOf({ secret: 'sha256:abc' }), '', 'no digest');
  t.equal(typesOf([digest], { ...codec, encode: (value) => serialize(value) }), '', 'the output shows it');
});

const isKept = (app: string, digest: string): Promise<boolean> =>
  client.artifacts.remove(app, digest).then(
    () => false,
    (error: unknown) => isTaskdError(error, ErrorCode.CONFLICT) || Promise.reject(error),
  );

/** The values that the workers get without a payload, by app. */
const values = new Map<string, unknown>();
const forEver = (context: TaskContext) => context.waitFor('never');
const processors = {
  result: (_: unknown, { app }: TaskContext) => values.get(app),
  step: (_: unknown, context: TaskContext) =>
    context.step('a', () => values.get(context.app)).then(() => forEver(context)),
  child: (_: unknown, context: TaskContext) => context.call('a', { processor: 'result' }).then(() => forEver(context)),
  restart: (args: unknown, context: TaskContext) =>
    args ? forEver(context) : context.restart(values.get(context.app)),
  nothing: () => {},
};

async function waiting(app: string, processor: string): Promise<string> {
  const { id } = await client.runs.submit(app, { processor });
  await poll(async () => (await client.runs.steps(id)).some(({ name }) => name === 'never'));
  return id;
}

/** Each way stores the value, and resolves with the id of the run that has it. */
const ways: Record<string, (app: string, value: unknown) => Promise<string | undefined>> = {
  arguments: async (app, value) => (await client.runs.submit(app, { processor: 'absent', arguments: value })).id,
  async job(app, value) {
    await client.jobs.put(app, 'job', { processor: 'absent', arguments: value });
    await client.jobs.update(app, 'job', { priority: 1 });
    return undefined;
  },
  item: async (app, value) => (await client.runs.map(app, { processor: 'absent', items: [value] })).id,
  async signal(app, value) {
    const { id } = await client.runs.submit(app, { processor: 'absent' });
    await client.runs.signal(id, 'file', value);
    return id;
  },
  result: async (app) => (await client.runs.result((await client.runs.submit(app, { processor: 'result' })).id)).id,
  step: (app) => waiting(app, 'step'),
  child: (app) => waiting(app, 'child'),
  restart: (app) => waiting(app, 'restart'),
};

const forms: Record<string, (digest: string) => unknown> = {
  small: (digest) => new Set([digest]),
  large: (digest) => ({ digest, padding: 'x'.repeat(70_000) }),
  many: (digest) => [...Array.from({ length: 2_000 }, (_, i) => digestNumber(i)), digest],
};

for (const [way, store] of Object.entries(ways)) {
  t.test(`on the way "${way}", the artifact stays, and the value arrives`, async (t) => {
    for (const [form, valueWith] of Object.entries(forms)) {
      const app = `${way}-${form}`;
      const worker = new Worker({ ...common, app, processors });
      await worker.start();
      const named = (await client.artifacts.putBytes(app, Buffer.from('named'))).digest;
      const other = (await client.artifacts.putBytes(app, Buffer.from('other'))).digest;
      values.set(app, valueWith(named));
      const id = await store(app, values.get(app));
      t.same([await isKept(app, named), await isKept(app, other)], [true, false], form);
      if (way === 'result') t.strictSame((await client.runs.get(id!)).value, values.get(app));
      if (way === 'restart') t.strictSame(client.decode((await client.runs.get(id!)).arguments), values.get(app));
      await worker.drain();
    }
  });
}

t.test('the history keeps the artifact and the payloads of a run, until that is erased', async (t) => {
  const address = { host: '127.0.0.1', port: Number(servers.split(':').at(-1)) };
  const connection = await dial(nodeRuntime(silentLogger), address, { clientId: 'reader', kind: 'client' });
  t.teardown(() => connection.close());
  const brokers: Parameters<typeof wholeRun>[0] = {
    ask: async (method, request) => (await connection.call(method, request)).message,
  };
  for (const size of [0, 20_000, 70_000]) {
    const app = `history-${size}`;
    const worker = new Worker({ ...common, app, processors });
    await worker.start();
    const { digest } = await client.artifacts.putBytes(app, Buffer.from('named'));
    const bytes = Buffer.from(digest + 'x'.repeat(size));
    values.set(app, bytes);
    const { id } = await client.runs.submit(app, { processor: 'result', arguments: bytes });
    await client.runs.result(id);
    let entry: taskd.EndedRun | undefined;
    await poll(async () => (entry = await entryFromHistory(brokers, id)) !== undefined);
    t.ok([...digestsIn(taskd.EndedRun.encode(entry!).finish())].includes(digest.slice('sha256:'.length)));
    const run = await client.payloads.run(await wholeRun(brokers, entry!), { withArguments: true });
    t.strictSame([client.decode(run.arguments), client.decode(run.result)], [bytes, bytes]);
    await client.runs.erase(id);
    await t.resolves(poll(async () => !(await isKept(app, digest))));
    await worker.drain();
  }
});
