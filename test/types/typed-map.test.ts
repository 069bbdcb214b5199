/**
 * Tests the types of the public API. The build does this, because the compiler must refuse the code after each
 * `@ts-expect-error`. Most functions here are never called.
 */

import { type EndedRun, type Job, type RunState, TaskdClient } from '../../src/client/client.js';
import { taskd } from '../../src/net/wire/generated/messages.js';
import { runProcessor } from '../../src/worker/testing/run-processor.js';
import { type ProcessorContext, type ProcessorOf, type Processors, Worker } from '../../src/worker/worker.js';
import t from '../support/tap.js';

interface Tasks {
  greet: { args: { name: string; at?: Date }; result: string };
  count: { args: readonly number[] | undefined; result: { total: number; at: Date } };
  // biome-ignore lint/suspicious/noConfusingVoidType: this is how a program says that there is no result
  tidy: { args: undefined; result: void };
  pack: { args: Uint8Array; result: Uint8Array };
}

type Same<A, B> = (<X>() => X extends A ? 1 : 2) extends <X>() => X extends B ? 1 : 2 ? true : false;
const isTrue = <_ extends true>(): void => {};

export async function client(): Promise<void> {
  const client = new TaskdClient<Tasks>({ servers: '127.0.0.1:7400' });
  const { id } = await client.runs.submit('hello', { processor: 'greet', arguments: { name: 'you', at: new Date() } });
  const greeted = await client.runs.result(id);
  if (greeted.state === 'SUCCEEDED') isTrue<Same<typeof greeted.value, string>>();
  else isTrue<Same<typeof greeted.value, undefined>>();

  await client.runs.submit('hello', { processor: 'tidy', delayMs: 5 });
  await client.runs.submit('hello', { processor: 'count' });
  await client.runs.submit('hello', { processor: 'pack', arguments: Buffer.from('x') });
  const counted = await client.runs.result<'count'>('3:17');
  if (counted.state === 'SUCCEEDED') isTrue<Same<typeof counted.value, { total: number; at: Date }>>();
  const some = await client.runs.result('3:17', 5_000);
  isTrue<Same<typeof some.value, unknown>>();
  const any: EndedRun = some;
  const text: string = id;
  for await (const { run } of client.apps.events('hello')) {
    if (run.processor === 'greet' && run.state === 'SUCCEEDED') isTrue<Same<typeof run.value, string>>();
  }

  for await (const event of client.runs.watch(id)) {
    if (event.type === 'end' && event.run.state === 'SUCCEEDED') isTrue<Same<typeof event.run.value, string>>();
  }
  await client.runs.submitMany('hello', [{ processor: 'greet', arguments: { name: 'you' } }, { processor: 'tidy' }]);
  const [first] = await client.runs.submitMany('hello', [{ processor: 'greet', arguments: { name: 'you' } }]);
  if (first?.status === 'fulfilled') {
    const ended = await client.runs.result(first.value.id, { timeoutMs: 5 });
    if (ended.state === 'SUCCEEDED') isTrue<Same<typeof ended.value, string>>();
  }

  // @ts-expect-error these are the arguments of count
  await client.runs.submitMany('hello', [{ processor: 'count' }, { processor: 'greet', arguments: [1] }]);
  // @ts-expect-error there is no such processor
  await client.runs.submit('hello', { processor: 'great', arguments: { name: 'you' } });
  // @ts-expect-error greet needs arguments
  await client.runs.submit('hello', { processor: 'greet' });
  // @ts-expect-error name is a string
  await client.runs.submit('hello', { processor: 'greet', arguments: { name: 7 } });
  // @ts-expect-error tidy has no arguments
  await client.runs.submit('hello', { processor: 'tidy', arguments: { all: true } });
  // @ts-expect-error runs have no cron
  await client.runs.submit('hello', { processor: 'tidy', cron: '* * * * *' });
  // @ts-expect-error there is no such processor
  await client.runs.result<'great'>(id);

  const job: Job = await client.jobs.put('hello', 'daily', { processor: 'greet', arguments: { name: 'you' } });
  await client.jobs.update('hello', 'daily', { cron: null, dialect: 'quartz', expectedVersion: job.version });
  await client.jobs.update('hello', 'daily', { processor: 'count', arguments: [1, 2] });
  await client.jobs.run('hello', 'daily', { arguments: { name: 'me' } });
  // @ts-expect-error name is missing
  await client.jobs.put('hello', 'daily', { processor: 'greet', arguments: {} });
  // @ts-expect-error greet takes no numbers
  await client.jobs.update('hello', 'daily', { processor: 'greet', arguments: [1, 2] });
  // @ts-expect-error there is no such dialect
  await client.jobs.update('hello', 'daily', { dialect: 'solaris' });
  // @ts-expect-error no processor takes a number
  await client.jobs.run('hello', 'daily', { arguments: 7 });

  await client.runs.list('hello', { states: ['DEAD', 'TIMED_OUT'] });
  // @ts-expect-error there is no such state
  await client.runs.list('hello', { states: ['FAILED'] });
  // @ts-expect-error there is no such state
  if (any.state === 'FAILED') throw new Error(text);

  const general: TaskdClient = client;
  await general.close();
}

export async function output(): Promise<void> {
  interface Chat {
    answer: { args: string; result: null; output: { text: string; at: Date } };
    embed: { args: string; result: null; output: number };
    quiet: { args: string; result: null };
  }
  const client = new TaskdClient<Chat>();
  for await (const event of client.runs.watch<'answer'>('3:17')) {
    if (event.type === 'output') isTrue<Same<typeof event.value, { text: string; at: Date }>>();
  }
  for await (const event of client.runs.watch<'quiet'>('3:17')) {
    if (event.type === 'output') isTrue<Same<typeof event.value, unknown>>();
  }
  const untyped = async (_: string, { emit }: ProcessorContext<Chat>) => emit(1).then(() => null);
  new Worker<Chat>({ app: 'chat', processors: { answer: untyped, quiet: untyped } });
  new Worker<Chat>({
    app: 'chat',
    processors: {
      async answer(text, { emit }) {
        await emit({ text, at: new Date() });
        // @ts-expect-error this is not the declared output
        await emit(text);
        return null;
      },
      embed: {
        batch: { size: 10, waitMs: 10 },
        // @ts-expect-error this is not the declared output
        run: (items, contexts) => items.map((text, i) => contexts[i]!.emit(text).then(() => null)),
      },
    },
  });
}

export function worker(): void {
  const worker = new Worker<Tasks>({
    app: 'hello',
    processors: {
      greet: async ({ name, at }, context) => `${name} ${at?.getTime()} ${context.attempt}`,
      count: (numbers) => ({ total: numbers?.length ?? 0, at: new Date() }),
      tidy: async () => {},
      pack: { bytes: true, run: async (bytes) => bytes.subarray(1) },
    },
  });
  worker.on('failed', (run, error) => `${run.processor} ${run.attempt} ${error.message}`);
  worker.on('error', async (error) => error.stack);
  const greet: ProcessorOf<Tasks, 'greet'> = ({ name }) => `hello ${name}`;
  new Worker<Tasks>({ app: 'hello', processors: { greet } });
  new Worker<Pick<Tasks, 'tidy'>>({ app: 'hello', processors: { tidy: () => {} } });
  // @ts-expect-error there is no such event
  worker.on('fail', () => {});
  // @ts-expect-error there is no such processor
  new Worker<Tasks>({ app: 'hello', processors: { great: async () => 'hello' } });
  // @ts-expect-error greet returns a string
  new Worker<Tasks>({ app: 'hello', processors: { greet: async ({ name }) => name.length } });
  // @ts-expect-error tidy is not in the map
  new Worker<Pick<Tasks, 'greet'>>({ app: 'hello', processors: { tidy: () => {} } });
}

/** Programs without a map of tasks, as they were written for the first release. */
export async function untyped(name: string, processors: Record<string, () => number>): Promise<void> {
  const client = new TaskdClient({ servers: ['127.0.0.1:7400'] });
  const { id } = await client.runs.submit('hello', { processor: name, arguments: { any: 'thing' } });
  const run = await client.runs.result(id);
  isTrue<Same<typeof run.value, unknown>>();
  await client.jobs.put('hello', 'each-minute', { processor: 'greet', cron: '* * * * *' });
  new Worker({ servers: ['127.0.0.1:7400'], app: 'hello', processors });
  new Worker({
    servers: [{ host: '127.0.0.1', port: 7400 }],
    app: 'hello',
    processors: {
      greet: async ({ name }, context) => `hello ${name}, at try ${context.attempt}`,
      add: async ({ a, b }: { a: number; b: number }) => a + b,
      length: { bytes: true, run: async (args) => args.length },
    },
  });
}

t.test('the type `RunState` has the same names as the protocol', (t) => {
  const states: Record<RunState, true> = {
    SCHEDULED: true,
    READY: true,
    RUNNING: true,
    RETRY_WAIT: true,
    CANCELLING: true,
    SUCCEEDED: true,
    CANCELLED: true,
    TIMED_OUT: true,
    DEAD: true,
    REFUSED: true,
  };
  const wire = Object.keys(taskd.RunState).filter((name) => Number.isNaN(Number(name)));
  t.same(['RUN_STATE_UNSPECIFIED', ...Object.keys(states)], wire);
  t.end();
});

export async function maps(client: TaskdClient<Tasks>, processors: Required<Processors<Tasks>>): Promise<void> {
  const items = [{ name: 'a' }];
  const { id } = await client.runs.map('hello', { processor: 'greet', items, summary: 'tidy' });
  const run = await client.runs.result(id);
  isTrue<Same<typeof run.value, unknown>>();
  await client.runs.result<'tidy'>(id);
  // @ts-expect-error there is no such summary
  await client.runs.map('hello', { processor: 'greet', items, summary: 'tiny' });
  // @ts-expect-error the summary takes other arguments
  await client.runs.map('hello', { processor: 'greet', items, summary: 'greet', arguments: 5 });
  await runProcessor(processors.greet, { name: 'a' });
}
