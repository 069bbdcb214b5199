/** Tests the types of replies, statuses and output. The compiler must refuse the code after each `@ts-expect-error`. */
import { z } from 'zod';
import { type RunIdOf, runEventsResponse, type TaskdClient, type TaskRunId } from '../../src/client/client.js';
import {
  type AnyTasks,
  type DeclaredTask,
  type SignalMessage,
  type StepInfo,
  type TaskContext,
  task,
  Worker,
} from '../../src/worker/worker.js';
import t from '../support/tap.js';

class Price {
  cents = 0;
  format(): string {
    return `${this.cents}`;
  }
}
interface Status {
  count: number;
}

const plain = task({
  app: 'shop',
  name: 'cart',
  schema: z.object({ user: z.string() }),
  idempotencyKey: ({ user }) => user,
  signals: { add: z.string(), total: z.null(), clear: z.null(), other: z.null() },
});
const cart = plain
  .sends<{ output: string; status: Status; replies: { add: number; total: Price; clear: undefined } }>()
  .returns<boolean>();
const ann = { user: 'ann' };

type Same<A, B> = (<X>() => X extends A ? 1 : 2) extends <X>() => X extends B ? 1 : 2 ? true : false;
declare function typeOf<A>(value: A): { is<B>(...proof: Same<A, B> extends true ? [] : [never]): void };
declare function helper(context: TaskContext, message: SignalMessage): void;
declare function stream(info: StepInfo<string>): void;
declare function streamAny(info: StepInfo): void;

export function inWorker(): unknown {
  const running = cart.withRun(async (_, context) => {
    const { emit, setStatus, step, waitFor } = context;
    await Promise.all([emit('a'), setStatus({ count: 1 }), step('a', stream), step('b', streamAny)]);
    // @ts-expect-error the output is text
    await emit(1);
    // @ts-expect-error so is that of a step
    await step('c', (info) => info.emit(1));
    // @ts-expect-error and that of its undo
    await step('d', () => 1, { undo: (one, info) => info.emit(one) });
    // @ts-expect-error the status lacks the count
    await setStatus({});
    const message = await waitFor(['add', 'clear', 'other']);
    helper(context, message);
    if (message.name === 'clear') await message.reply();
    if (message.name === 'other') await message.reply(['anything']);
    if (message.name !== 'add') return false;
    await message.reply(1);
    // @ts-expect-error the reply is a number
    await message.reply('1');
    // @ts-expect-error the reply needs a value
    await message.reply();
    return true;
  });
  const widened: DeclaredTask<{ user: string }, boolean> = running;
  return new Worker({ tasks: [running, widened] });
}

export async function inClient(client: TaskdClient, fromUrl: string, request: Request): Promise<void> {
  typeOf(await client.ask(cart, ann, 'add', 'tea')).is<number>();
  typeOf(await client.ask(cart, ann, 'other', null)).is<unknown>();
  // The class is not listed, so its methods don't arrive.
  typeOf(await client.ask(cart, ann, 'total', null)).is<{ cents: number }>();
  const listed = task({ app: 'a', name: 'a', classes: [Price], signals: { total: z.null() } });
  (await client.ask(listed.sends<{ replies: { total: Price } }>(), undefined, 'total', null)).format();

  const { id } = await client.submit(cart, ann);
  typeOf((await client.runs.get(id)).status?.count).is<number | undefined>();
  const ended = await client.runs.result((await client.signal(cart, ann, 'add', 'tea')).id);
  typeOf(ended.status?.count).is<number | undefined>();
  if (ended.state === 'SUCCEEDED') typeOf(ended.value).is<boolean>();
  const [first] = await client.submitMany(cart, [ann]);
  if (first?.status === 'fulfilled') (await client.runs.get(first.value.id)).status?.count;

  for await (const event of client.runs.watch(fromUrl as RunIdOf<typeof cart>, { from: 'restart' })) {
    if (event.type === 'output') typeOf(event.value).is<string>();
    if (event.type === 'end') typeOf(event.run.status?.count).is<number | undefined>();
  }
  for await (const event of client.runs.watch(id, { children: true })) {
    if (event.type === 'output') typeOf(event.value).is<unknown>();
  }
  runEventsResponse(client, id, request, { data: (event) => event.type === 'output' && event.value.length });
  // @ts-expect-error a child may emit anything
  runEventsResponse(client, id, request, { children: true, data: (e) => e.type === 'output' && e.value.length });
}

export function refused(): void {
  // @ts-expect-error the name is misspelled
  plain.sends<{ output: string; stauts: number }>();
  // @ts-expect-error the task has no such signal
  plain.sends<{ replies: { add: number; remove: number } }>();
  // @ts-expect-error without signals, waitFor can't know the type of a reply
  task({ app: 'a', name: 'a' }).sends<{ replies: { add: number } }>();
  const batch = task({ app: 'a', name: 'a', schema: z.string(), batch: { size: 2, waitMs: 1 } }).sends<{
    output: string;
  }>();
  // @ts-expect-error the output is text
  batch.withRun((_, contexts) => contexts.map(({ emit }) => emit(1)));
}

export async function withoutSends(client: TaskdClient, kept: TaskRunId<unknown>): Promise<void> {
  let { id } = await client.submit(plain, ann);
  id = kept;
  typeOf((await client.runs.get(id)).status).is<unknown>();
  typeOf(await client.ask(plain, ann, 'add', 'tea')).is<unknown>();
  for await (const event of client.runs.watch(id)) if (event.type === 'output') typeOf(event.value).is<unknown>();
  const flow = (_: unknown, { step }: TaskContext<AnyTasks, string>): unknown => step('a', ({ emit }) => emit(1));
  plain.withRun(flow);
  const run = await client.runs.get('0:1');
  client.runs.get = async (asked) => ({ ...run, id: asked, value: undefined });
}

export function scheduled(): void {
  const nightly = { app: 'a', name: 'a', cron: '0 3 * * *' };
  task({ ...nightly, arguments: { kind: 'a' }, run: ({ kind }: { kind: string }, c) => c.log(kind) });
  // @ts-expect-error the kind is text
  task({ ...nightly, arguments: { kind: 1 }, run: ({ kind }: { kind: string }, c) => c.log(kind) });
}

t.test('sends returns the same task', async (t) => {
  t.equal(cart, plain);
});
