/** One program loads both `taskd` (whole) and `taskd-client` (light). */
import { writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { writeClientPackage } from '../../scripts/package/client-package.js';
import { silentLogger as logger } from '../../src/base/logger.js';
import type * as clientEntry from '../../src/client/client.js';
import { Examination } from '../../src/client/consumer/examination.js';
import type * as outboxEntry from '../../src/client/outbox/outbox.js';
import type * as discoveryEntry from '../../src/discovery/discovery.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import type * as testingEntry from '../../src/worker/testing.js';
import type * as workerEntry from '../../src/worker/worker.js';
import t from '../support/tap.js';
import { makeProject, typeCheck } from '../support/typescript-project.js';

const { folder, remove } = makeProject();
process.once('exit', remove);
writeClientPackage(join(folder, 'node_modules', 'taskd-client'));
const load = createRequire(join(folder, 'program.js'));

type Library = typeof clientEntry & typeof discoveryEntry & typeof outboxEntry & typeof workerEntry;
const entries = ['client', 'discovery', 'outbox', 'worker'];
const libraryOf = (name: string): Library => Object.assign({}, ...entries.map((entry) => load(`${name}/${entry}`)));
const [whole, light] = [libraryOf('taskd'), libraryOf('taskd-client')];
const { runProcessor, startTestServer }: typeof testingEntry = load('taskd/testing');

type Class = new () => object;
const classesOf = (exports: object): [string, Class][] =>
  Object.entries(exports).filter(([name, value]) => typeof value === 'function' && /^[A-Z]/.test(name));

t.test('each exported class accepts the instances of its twin, and no others', async (t) => {
  t.strictSame(Object.keys(light).sort(), Object.keys(whole).sort());
  t.not(light.TaskdError, whole.TaskdError);
  const all = [...classesOf(whole), ...classesOf(light)];
  const accepting = (value: unknown): string[] => all.filter(([, each]) => value instanceof each).map(([name]) => name);
  for (const [name, each] of all) {
    const names = name === 'IncompleteError' ? [name, 'TaskdError'] : [name];
    t.strictSame(accepting(Object.create(each.prototype)), [...names, ...names], name);
  }
  const named = Object.assign(new Error(), { name: 'TaskdError' });
  const mock = new Proxy({}, { get: () => true, has: () => true });
  t.strictSame([null, undefined, 1, 'a', Object.create(null), named, mock].flatMap(accepting), []);
});

t.test("a program's subclass accepts only its own instances", async (t) => {
  class Declined extends light.NonRetryable {}
  t.ok(new Declined() instanceof whole.NonRetryable);
  t.ok(new Declined() instanceof Declined);
  t.notOk(new light.NonRetryable() instanceof Declined);
  t.notOk(new whole.NonRetryable() instanceof Declined);
});

t.test('a processor recognizes the errors of runProcessor', async (t) => {
  const outcome = await runProcessor(async (_args, context) => {
    const decline = (): Promise<void> => Promise.reject(new light.NonRetryable('declined'));
    const charge = context.step('charge', decline, { retry: { attemptsMax: 3 } });
    return charge.catch((error: unknown) => error instanceof light.StepFailed);
  }, {});
  t.match(outcome, { outcome: 'succeeded', value: true });
});

t.test('a picker is known to both, and a copy that is loaded again can register it again', async (t) => {
  const [first, second] = [{ pick: () => undefined }, { pick: () => undefined }];
  whole.registerPicker('mine', () => first);
  t.ok(light.pickerNames().includes('mine'));
  t.equal(light.pickerNamed('mine', nodeRuntime(logger)), first);
  light.registerPicker('mine', () => second);
  t.equal(light.pickerNamed('mine', nodeRuntime(logger)), second);
});

t.test('the consumers of both take turns after a crash', async (t) => {
  // No package exports this class.
  const copy = await import(new URL('../../src/client/consumer/examination.js?copy', import.meta.url).href);
  t.not(copy.Examination, Examination);
  t.equal(copy.Examination.of(nodeRuntime(logger)), Examination.of(nodeRuntime(logger)));
});

const processorFile = `
import { TaskdClient } from 'taskd/client';
import { NonRetryable } from 'taskd/worker';
export default async ({ servers }) => {
  if (servers === undefined) throw new NonRetryable('no');
  const client = new TaskdClient({ servers });
  await client.runs.result((await client.runs.submit('thread', { processor: 'p', arguments: {} })).id);
};
`;

t.test('with the test server', async (t) => {
  const { servers, advance, close } = await startTestServer();
  const client = new whole.TaskdClient({ servers, logger });
  const workers: workerEntry.Worker[] = [];
  t.teardown(async () => {
    await Promise.all(workers.map((worker) => worker.stop()));
    await client.close();
    await close();
  });
  /** Starts a light worker with one slot, and submits a run to it. */
  const start = async (app: string, p: workerEntry.WorkerOptions['processors'][string], args = {}) => {
    const worker = new light.Worker({ servers, app, logger, slots: 1, processors: { p } });
    workers.push(worker);
    await worker.start();
    return { worker, id: (await client.runs.submit(app, { processor: 'p', arguments: args })).id };
  };
  const file = join(folder, 'processor.mjs');
  writeFileSync(file, processorFile);

  const runs = [
    await start('final', () => Promise.reject(new whole.NonRetryable('no'))),
    await start('invalid', () => client.runs.get('not an id')),
    await start('process', { file, runIn: 'process' }),
    await start(
      'later',
      (_args, { attempt }) => attempt > 1 || Promise.reject(new whole.RetryAfter(3_600_000, 'busy')),
    ),
  ];
  const states = (): Promise<string[]> => Promise.all(runs.map(async ({ id }) => (await client.runs.get(id)).state));
  await client.runs.result(runs[2]!.id);
  await advance(0);
  t.strictSame((await states()).slice(0, 3), ['DEAD', 'DEAD', 'DEAD'], "the other's final errors get no retry");
  await advance(3_000_000);
  t.not((await states())[3], 'SUCCEEDED');
  await advance(600_000);
  t.equal((await states())[3], 'SUCCEEDED', "the other's RetryAfter sets the delay");
  t.ok(light.isTaskdError(await advance(-1).catch((error: unknown) => error), light.ErrorCode.INVALID));

  await new light.Outbox().relay({ query: async () => ({ rows: [] }) }, client).close();
  t.pass("an outbox accepts the other's client");

  const awaitsChild = async (): Promise<void> => {
    await client.runs.result((await client.runs.submit('inline', { processor: 'p' })).id);
  };
  const deadlock = ({ worker }: { worker: workerEntry.Worker }): Promise<void> =>
    new Promise((resolve) => worker.on('error', ({ message }) => /waits for another run/.test(message) && resolve()));
  await Promise.all([
    start('inline', awaitsChild).then(deadlock),
    start('thread', { file, runIn: 'thread' }, { servers }).then(deadlock),
  ]);
  t.pass("a worker sees a deadlock of processors that wait with the other's client");
});

const typed = (a: string, b: string): string => `
${entries.map((name) => `import * as ${name}A from '${a}/${name}'; import * as ${name}B from '${b}/${name}';`).join('\n')}
import { runProcessor } from 'taskd/testing';
interface Tasks { greet: { args: { name: string }; result: string }; count: { args: undefined; result: number } }

const client: clientA.TaskdClient<Tasks> = new clientB.TaskdClient<Tasks>();
export const untyped: clientA.TaskdClient = new clientB.TaskdClient();
// @ts-expect-error the task maps differ
export const wrong: clientA.TaskdClient<{ other: Tasks['count'] }> = new clientB.TaskdClient<Tasks>();
const outbox: outboxB.Outbox<Tasks> = new outboxA.Outbox<Tasks>();
export const relay: outboxA.OutboxRelay = outbox.relay({ query: async () => [] }, client);
export const discovery: discoveryA.Discovery = new discoveryB.Discovery();
export const error: clientA.TaskdError = new workerB.TaskdError(clientA.ErrorCode.BUSY, 'busy');

const greet = async ({ name }: { name: string }, context: workerA.TaskContext) => name + context.attempt;
const count = async (_args: undefined, context: workerA.TaskContext<Tasks>) => context.attempt;
declare const middleware: workerA.Middleware[];
export const worker: workerA.Worker<Tasks> = new workerB.Worker<Tasks>({ app: 'a', middleware, processors: { greet, count } });
void runProcessor(greet, { name: 'you' });
void runProcessor(count, undefined);

const seat = workerA.task({ app: 'a', name: 'seat', run: (row: number) => ({ row }) });
const trip = async (_args: undefined, { step, call, stableId }: workerA.TaskContext) => {
  await step('room', () => stableId, { undo: (room) => room.length, timeoutMs: 5 });
  await call('seat', seat, 4, { undo: ({ row }) => row.toFixed() });
};
export const flow = workerB.task({ app: 'a', name: 'trip', run: trip });
export const contexts = (context: workerA.TaskContext): workerB.TaskContext => context;

export async function result(): Promise<number | undefined> {
  const { id } = await client.runs.submit('a', { processor: 'count' });
  return (await new clientB.TaskdClient<Tasks>().runs.result(id)).value;
}
`;

t.test('the types of one are accepted by the other', async (t) => {
  writeFileSync(join(folder, 'a.mts'), typed('taskd-client', 'taskd'));
  writeFileSync(join(folder, 'b.cts'), typed('taskd', 'taskd-client'));
  t.equal(typeCheck(folder, ['a.mts', 'b.cts']), '');
});
