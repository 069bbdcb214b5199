/** Values with types, between the libraries of 0.5.0, which know none, and those of this tree. */
import { deepStrictEqual, match, rejects } from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { join } from 'node:path';
import { deserialize, serialize } from 'node:v8';
import { gunzipSync, gzipSync } from 'node:zlib';
import { silentLogger } from '../../../src/base/logger.js';
import type { TaskdClient } from '../../../src/client/client.js';
import type { PayloadCodec } from '../../../src/model/payload.js';
import type { TaskContext } from '../../../src/worker/worker.js';
import { libraryOf } from '../../support/library.js';
import { root } from '../../support/programs.js';
import type { TemporaryServer } from '../../support/temporary-server.js';
import { until } from '../../support/until.js';

const waitMs = 120_000;
const due = new Date(0);
const typed = { due, tags: new Set(['a']), prices: new Map([['tea', 2]]), file: Buffer.from('hi') };
const plain = { due: due.toISOString(), tags: ['a'], prices: [['tea', 2]], file: { base64: 'aGk=' } };
const jsonBytes = Buffer.from('{"a":1}');
const largeBytes = randomBytes(100_000);

/** Like one that encrypts, it hides digests and refuses bytes after its output. */
const codec: PayloadCodec = {
  encode: (value) => gzipSync(serialize(value)).reverse(),
  decode: (bytes) => deserialize(gunzipSync(Buffer.from(bytes).reverse())),
};

function same(what: string, found: unknown, expected: unknown): void {
  deepStrictEqual(found, expected, what);
  console.log(`ok values: ${what}`);
}

/** The clients of one tree, and its workers. */
class Side {
  readonly client: TaskdClient;
  readonly coded: TaskdClient;
  readonly #tree: string;
  readonly #server: TemporaryServer;

  constructor(server: TemporaryServer, tree: string) {
    this.#tree = tree;
    this.#server = server;
    const { TaskdClient } = libraryOf(tree);
    this.client = new TaskdClient({ servers: server.servers });
    this.coded = new TaskdClient({ servers: server.servers, codec });
  }

  /** A task whose label is the type of its arguments. */
  labelled(app: string) {
    const labels = (args: unknown) => ({ type: typeof args });
    return libraryOf(this.#tree).task<unknown>({ app, name: 'labelled', labels, run: () => {} });
  }

  /** Runs a worker until `use` ends. */
  async working<T>(options: { app: string } & Record<string, unknown>, use: () => Promise<T>): Promise<T> {
    const { Worker } = libraryOf(this.#tree);
    const worker = new Worker({ servers: this.#server.servers, logger: silentLogger, processors: {}, ...options });
    await worker.start();
    return use().finally(() => worker.drain());
  }

  async workingInPython<T>(interpreter: string, use: () => Promise<T>): Promise<T> {
    const env = { ...process.env, PYTHONPATH: join(this.#tree, 'clients', 'python', 'src') };
    const script = join(root, 'scripts', 'e2e', 'beside', 'values.py');
    const child = spawn(interpreter, ['-B', script, this.#server.url], { env, stdio: 'inherit' });
    return use().finally(() => child.kill() && once(child, 'exit'));
  }
}

const resultOf = async (client: TaskdClient, id: string): Promise<unknown> => {
  const { state, error, value } = await client.runs.result(id, waitMs);
  deepStrictEqual([state, error], ['SUCCEEDED', '']);
  return value;
};

const submit = async (client: TaskdClient, app: string, processor: string, args?: unknown): Promise<string> =>
  (await client.runs.submit(app, { processor, arguments: args, retry: { attemptsMax: 1 } })).id;

const run = async (...given: Parameters<typeof submit>): Promise<unknown> => resultOf(given[0], await submit(...given));

const hasBegun = (client: TaskdClient, id: string, step: string): Promise<unknown> =>
  until(`the step ${step}`, async () => (await client.runs.steps(id)).some(({ name }) => name === step), waitMs);

const needsLibrary = (client: TaskdClient, id: string): Promise<unknown> =>
  until('the reason', async () => /library of taskd 0\.6/.test((await client.runs.get(id)).waitsFor), waitMs);

async function checkArguments(older: Side, newer: Side): Promise<void> {
  const app = 'arguments';
  const got: unknown[] = [];
  const keep = (args: unknown): void => void got.push(args);
  await older.working({ app, processors: { json: keep, bytes: { bytes: true, run: keep } } }, async () => {
    await run(newer.client, app, 'json', typed);
    same('an old Node.js worker gets plain JSON', got.pop(), plain);
    for (const bytes of [jsonBytes, largeBytes]) {
      const id = await submit(newer.client, app, 'bytes', bytes);
      await resultOf(newer.client, id);
      const found = [got.pop() as Uint8Array, (await older.client.runs.get(id)).arguments];
      same(
        `an old worker and client get exactly ${bytes.length} bytes`,
        found.map((each) => Buffer.from(each)),
        [bytes, bytes],
      );
    }
  });
}

async function checkJobs(older: Side, newer: Side): Promise<void> {
  const app = 'jobs';
  await newer.working({ app, processors: { echo: (args: unknown) => args } }, async () => {
    for (const [name, args] of Object.entries({ typed, jsonBytes, large: { due, text: 'x'.repeat(100_000) } })) {
      await newer.client.jobs.put(app, name, { processor: 'echo', arguments: args });
      await older.client.jobs.update(app, name, { priority: 1 });
      const { id } = await older.client.jobs.run(app, name);
      same(`an old client's update keeps the arguments of the job "${name}"`, await resultOf(newer.client, id), args);
      if (args === typed) same('an old client gets a result as plain JSON', await resultOf(older.client, id), plain);
    }
  });
  await newer.coded.jobs.put(app, 'coded', { processor: 'echo', arguments: largeBytes });
  await rejects(older.coded.jobs.update(app, 'coded', { priority: 1 }), /upgrade it/);
}

async function checkCodec(older: Side, newer: Side): Promise<void> {
  const app = 'codec';
  const { digest } = await newer.client.artifacts.putBytes(app, jsonBytes);
  const processors = {
    echo: (args: unknown) => args,
    async flow(args: unknown, { step, call, waitFor, setStatus }: TaskContext) {
      const early = [await step('step', () => args), await call('child', { processor: 'echo', arguments: args })];
      await setStatus({ digest });
      const message = await waitFor('go');
      await message.reply(message.value);
      return [args, ...early, message.value];
    },
  };
  const options = { app, codec, processors };
  for (const value of [{ digest }, { digest, other: `sha256:${'0'.repeat(64)}`, text: largeBytes.toString('hex') }]) {
    const id = await submit(newer.coded, app, 'flow', value);
    await newer.working(options, () => hasBegun(newer.coded, id, 'go'));
    await newer.coded.runs.signal(id, 'go', value);
    const found = await older.working(options, () => resultOf(older.coded, id));
    same("an old worker decodes a codec's payloads that name artifacts", found, Array(4).fill(value));
    await newer.working(options, async () => {
      const asked = await submit(newer.coded, app, 'flow', value);
      const reply = await older.coded.runs.ask(asked, 'go', value);
      const result = await resultOf(older.coded, asked);
      const { status, arguments: args } = await older.coded.runs.get(asked);
      const [step] = await older.coded.runs.steps(asked);
      const all = [reply, result, status, older.coded.decode(args), step!.value];
      same('an old client decodes them', all, [value, found, { digest }, value, value]);
    });
  }
  const id = await submit(newer.coded, app, 'echo', jsonBytes);
  await older.working(options, () => needsLibrary(newer.client, id));
  same(
    'bytes through a codec wait for a new worker',
    await newer.working(options, () => resultOf(newer.coded, id)),
    jsonBytes,
  );

  const signalled = await submit(newer.coded, app, 'flow', 1);
  await older.working(options, async () => {
    await hasBegun(newer.coded, signalled, 'go');
    await newer.coded.runs.signal(signalled, 'go', jsonBytes);
    await needsLibrary(newer.client, signalled);
  });
  same('so do those of a signal', await newer.working(options, () => resultOf(newer.coded, signalled)), [
    1,
    1,
    1,
    jsonBytes,
  ]);
}

async function checkSettingsAndJobs(older: Side, newer: Side): Promise<void> {
  const app = 'inputs';
  const { coded } = newer;
  const value = { digest: (await coded.artifacts.putBytes(app, jsonBytes)).digest };
  const options = {
    app,
    codec,
    processors: {
      second: (_: unknown, { after }: TaskContext) => after!['first']!.value,
    },
  };
  await coded.jobs.put(app, 'first', { processor: 'first' });
  await coded.jobs.put(app, 'second', { processor: 'second', after: ['first'] });
  await newer.working({ ...options, processors: { first: () => value } }, async () =>
    resultOf(coded, (await coded.jobs.run(app, 'first')).id),
  );
  const ids = await older.working({ ...options, tasks: [older.labelled(app)] }, async () => {
    const ids = [await submit(coded, app, 'labelled', jsonBytes), await submit(coded, app, 'labelled', value)];
    await resultOf(coded, ids[1]!);
    const [second] = await coded.runs.list(app, { job: 'second' });
    same("an old worker decodes an upstream job's result", await resultOf(coded, second!.id), value);
    return ids;
  });
  await newer.working({ ...options, tasks: [newer.labelled(app)] }, () => resultOf(coded, ids[0]!));
  const labels = await Promise.all(ids.map(async (id) => (await coded.runs.get(id)).settings?.labels));
  same('only a new worker computes settings from bytes through a codec', labels, Array(2).fill({ type: 'object' }));
}

async function checkFlows(older: Side, newer: Side): Promise<void> {
  const app = 'flows';
  const { client } = newer;
  const effects: string[] = [];
  const processors = {
    async bill({ id }: { id: unknown }, { step, waitFor }: TaskContext) {
      await step(`charge ${id}`, () => void effects.push(`charge ${id}`));
      return [id, (await waitFor('go')).value];
    },
  };
  const id = 2n ** 63n + 1n;
  const halfway = await submit(client, app, 'bill', { id });
  await older.working({ app, processors }, () => hasBegun(client, halfway, 'go'));
  await client.runs.signal(halfway, 'go', id);
  const found = await newer.working({ app, processors }, () => resultOf(client, halfway));
  same('a flow that is halfway keeps its rounded number, and gets a new signal exactly', found, [Number(id), id]);
  same('it repeats no step', effects.splice(0), [`charge ${Number(id)}`]);

  const begun = await submit(client, app, 'bill', { id });
  await newer.working({ app, processors }, () => hasBegun(client, begun, 'go'));
  await client.runs.signal(begun, 'go');
  await older.working({ app, processors }, () => needsLibrary(client, begun));
  await newer.working({ app, processors }, () => resultOf(client, begun));
  same('a flow that has got a bigint goes on only on a new worker', effects, [`charge ${id}`]);
}

async function checkPython(older: Side, newer: Side, interpreter: string): Promise<void> {
  const app = 'python-values';
  const { client } = newer;
  await newer.working({ app: 'node-children', processors: { bytes: () => jsonBytes } }, async () => {
    const halfway = await submit(client, app, 'flow', { value: { file: typed.file } });
    await older.workingInPython(interpreter, async () => {
      const shown = JSON.parse(String(await run(client, app, 'show', { value: typed })).replaceAll("'", '"'));
      same('an old Python worker gets plain JSON', shown, plain);
      await hasBegun(client, halfway, 'go');
    });
    const begun = await submit(client, app, 'flow', { value: { file: typed.file } });
    await newer.workingInPython(interpreter, async () => {
      await client.runs.signal(halfway, 'go');
      const expected = ["{'file': {'base64': 'aGk='}}", "{'a': 1}", `b'${jsonBytes}'`];
      same('a Python flow that is halfway keeps its plain JSON', await resultOf(client, halfway), expected);
      await hasBegun(client, begun, 'go');
    });
    await client.runs.signal(begun, 'go');
    await older.workingInPython(interpreter, () => needsLibrary(client, begun));
    match(String(await newer.workingInPython(interpreter, () => resultOf(client, begun))), /'file': b'hi'/);
    console.log('ok values: a Python flow that has got bytes goes on only on a new worker');
  });
}

export async function checkValues(server: TemporaryServer, release: string, interpreter: string): Promise<void> {
  const [older, newer] = [new Side(server, release), new Side(server, root)];
  for (const check of [checkArguments, checkJobs, checkCodec, checkSettingsAndJobs, checkFlows, checkPython])
    await check(older, newer, interpreter);
  for (const { client, coded } of [older, newer]) await Promise.all([client.close(), coded.close()]);
}
