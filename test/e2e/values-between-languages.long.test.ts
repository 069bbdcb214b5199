/**
 * Random values pass between Node.js and Python with all their content, and bytes, large integers, instants and sets
 * keep their type. Each side describes values in the same plain JSON.
 * clients/python/tests/between_languages.py is the other side.
 */
import { deepStrictEqual } from 'node:assert';
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { packageFolder } from '../../scripts/cache/python.js';
import { freePort, startTaskd } from '../../scripts/support/programs.js';
import { TaskdClient } from '../../src/client/client.js';
import { type TaskContext, task, Worker } from '../../src/worker/worker.js';
import { temporaryFolder } from '../support/broker-node.js';
import { carriedValue, classes } from '../support/carried-values.js';
import { cases } from '../support/cases.js';
import { installPackage } from '../support/python.js';
import fc from '../support/seeded-check.js';
import t from '../support/tap.js';

function number(value: number): string {
  const bits = Buffer.alloc(8);
  bits.writeDoubleBE(value);
  return `number ${Number.isNaN(value) ? 'NaN' : bits.toString('hex')}`;
}

const fields = (entries: [string, unknown][], describe: (value: unknown) => unknown): object =>
  Object.fromEntries(entries.flatMap(([key, each]) => (each === undefined ? [] : [[`key ${key}`, describe(each)]])));

/** Describes a value from Python. */
function seen(value: unknown): unknown {
  if (typeof value === 'string') return `text ${value}`;
  if (typeof value === 'bigint') return `bigint ${value}`;
  if (typeof value === 'number') return number(value);
  if (typeof value !== 'object' || value === null) return value ?? null;
  if (Buffer.isBuffer(value)) return `bytes ${value.toString('hex')}`;
  if (value instanceof Date) return `instant ${value.getTime()}`;
  if (value instanceof Set) return { set: Array.from(value, seen) };
  return Array.isArray(value) ? value.map(seen) : fields(Object.entries(value), seen);
}

/** Describes what Python must get for a value. */
function content(value: unknown): unknown {
  if (typeof value === 'bigint' || Number.isInteger(value)) return `integer ${BigInt(value as number)}`;
  if (typeof value !== 'object' || value === null) return seen(value);
  if (value instanceof Date) return /^(?!0000)\d/.test(value.toISOString()) ? seen(value) : 'lost';
  if (value instanceof Set) return setContent(Array.from(value, content));
  if (value instanceof URL || value instanceof RegExp) return seen(String(value));
  if (value instanceof Uint8Array || value instanceof ArrayBuffer) return seen(Buffer.from(value as Uint8Array));
  if (Symbol.iterator in value) return Array.from(value as Iterable<unknown>, content);
  const main = value instanceof Error ? (['name', 'message', 'stack', 'cause'] as const) : [];
  return fields(
    [...main.map((key): [string, unknown] => [key, (value as Error)[key]]), ...Object.entries(value)],
    content,
  );
}

/** A set of Python holds no list or dict, and takes `true` for 1. */
function setContent(members: unknown[]): unknown {
  const isHashable = members.every((each) => each === null || (typeof each !== 'object' && each !== 'lost'));
  const distinct = new Set(members.map((each) => (typeof each === 'boolean' ? `integer ${Number(each)}` : each)));
  return isHashable && distinct.size === members.length ? { set: members } : 'lost';
}

/** The order of a set's members doesn't count. */
const ordered = (description: unknown): unknown =>
  JSON.parse(JSON.stringify(description), (key, each) =>
    key === 'set' ? each.map((member: unknown) => JSON.stringify(member)).sort() : each,
  );

const same = (got: unknown, wanted: unknown): void => deepStrictEqual(ordered(got), ordered(wanted));

const values = [
  Array.from({ length: 20 }, (_, day) => ({ [`day ${day}`]: new Date(day * 86_400_001) })),
  new Set(['a', 1, 2n ** 70n, null, new Date(-1)]),
  new Set([1, true]),
  ...(await fc.sample(carriedValue, { numRuns: cases(150) })),
];

const describe = async ({ value }: { value: unknown }, { waitFor }: TaskContext): Promise<object> => ({
  arguments: seen(value),
  signal: seen((await waitFor('go')).value),
});

async function produce({ seed }: { seed: number }, { waitFor, setStatus, emit }: TaskContext): Promise<unknown> {
  const value = values[seed];
  await Promise.all([(await waitFor('go')).reply(value), setStatus(value), emit(value)]);
  return value;
}

const [port, adminPort] = [await freePort(), await freePort()];
const flags = ['--port', `${port}`, '--admin-port', `${adminPort}`, '--shards', '1', '--log-format', 'json'];
const { program } = await startTaskd(['standalone', '--data', temporaryFolder(t), ...flags]);
const argv = [join(packageFolder, 'tests', 'between_languages.py'), `http://127.0.0.1:${adminPort}`];
const child = spawn(await installPackage(), argv, { stdio: ['pipe', 'inherit', 'inherit'] });
const servers = [`127.0.0.1:${port}`];
const client = new TaskdClient({ servers });
const tasks = [
  task({ app: 'node', name: 'describe', run: describe }),
  task({ app: 'node', name: 'produce', classes, run: produce }),
];
const worker = new Worker({ servers, tasks });
t.teardown(async () => {
  await Promise.all([worker.stop(), client.close()]);
  child.kill('SIGKILL');
  program.process.kill('SIGKILL');
});
await worker.start();

async function resultOf(id: string): Promise<unknown> {
  const run = await client.runs.result(id);
  if (run.state !== 'SUCCEEDED') throw new Error(run.error);
  return run.value;
}

const inPython = task({ app: 'python', name: 'describe', classes, run: describe, idempotencyKey: () => `${++keys}` });
let keys = 0;

async function exchange(seed: number): Promise<void> {
  const value = values[seed];
  const start = async (processor: string) =>
    (await client.runs.submit('python', { processor, arguments: { seed } })).id;
  const describing = await client.signal(inPython, { value: value ?? null }, 'go', value);
  const [producing, asClient] = [await start('produce'), await start('be_client')];
  const got: Record<string, unknown> = { reply: await client.runs.ask(producing, 'go', null) };
  got['result'] = await resultOf(producing);
  got['status'] = (await client.runs.get(producing)).status;
  for await (const event of client.runs.watch(producing)) if (event.type === 'output') got['output'] = event.value;
  const other = (await resultOf(asClient)) as { sent: unknown; inNode: object; inPython: object };
  const read = Object.fromEntries(Object.entries(got).map(([way, each]) => [way, seen(each)]));
  const onEachWay = (all: unknown): object =>
    Object.fromEntries(['arguments', 'signal', 'reply', 'result', 'status', 'output'].map((way) => [way, all]));
  same({ seed, ...other.inNode, ...read }, { seed, ...onEachWay(other.sent) });
  const described = (await resultOf(describing.id)) as object;
  same({ seed, ...described, ...other.inPython }, { seed, ...onEachWay(content(value)) });
}

t.test('random values take each way in both directions', async (t) => {
  for (let first = 0; first < values.length; first += 5) {
    const seeds = [...values.keys()].slice(first, first + 5);
    await t.resolves(Promise.all(seeds.map(exchange)));
  }
});
