import { ErrorCode, type RunEvent, type TaskdClient, type WatchOptions } from '../../../src/client/client.js';
import { outputKeptMax, outputValueBytesMax } from '../../../src/model/run-output.js';
import type { ProcessorContext } from '../../../src/worker/worker.js';
import { onStage, range } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';

async function eventsOf(client: TaskdClient, id: string, options?: WatchOptions): Promise<RunEvent[]> {
  const all: RunEvent[] = [];
  for await (const event of client.runs.watch(id, options)) all.push(event);
  return all;
}

const outputsOf = (events: RunEvent[]) => events.filter((event) => event.type === 'output');
const shownOf = (events: RunEvent[]): unknown[] =>
  events.flatMap((event) => (event.type === 'output' ? event.value : event.type === 'expired' ? 'EXPIRED' : []));
const shown = (client: TaskdClient, id: string, options?: WatchOptions) => eventsOf(client, id, options).then(shownOf);
const submit = async (client: TaskdClient, processor = 'chat'): Promise<string> =>
  (await client.runs.submit('a', { processor, arguments: 1 })).id;

/** Reads page by page, as Python does. */
async function paged(client: TaskdClient, id: string, options: WatchOptions): Promise<unknown[]> {
  const all: unknown[] = [];
  for (let { after } = options; ;) {
    const page = await client.runs.outputPage(id, { ...options, after, waitMs: 500 });
    for (const each of page.values)
      all.push(each.type === 'output' ? JSON.parse(`${Buffer.from(each.value)}`) : each.type.toUpperCase());
    if (page.isComplete) return all;
    after = page.next;
  }
}

async function chat(turn: unknown, { emit, log, waitFor, restart }: ProcessorContext): Promise<unknown> {
  log(`turn ${turn}`);
  await emit(`ask ${turn}`);
  await waitFor('message');
  await emit(`answer ${turn}`);
  return turn === 3 ? undefined : restart((turn as number) + 1);
}

t.test('the limit of bytes counts from the last restart', (t) =>
  onStage(async ({ client, worker }) => {
    await worker({
      async chat(turn, { emit, restart }) {
        for (const _ of range(100)) await emit(new Uint8Array(outputValueBytesMax));
        return turn === 3 ? undefined : restart((turn as number) + 1);
      },
    });
    t.match(await client.runs.result(await submit(client)), { state: 'SUCCEEDED', outputCount: 300 });
  }),
);

t.test('a page that is opened late gets only this turn, or only what is new, and loses nothing in a reconnect', (t) =>
  onStage(async ({ client, worker, elapse, outage }) => {
    await worker({ chat });
    const id = await submit(client);
    await elapse(1_000);
    await client.runs.signal(id, 'message');
    await elapse(1_000);
    await outage(100);
    const [latest, turn] = [eventsOf(client, id, { from: 'latest' }), eventsOf(client, id, { from: 'restart' })];
    const pages = paged(client, id, { from: 'latest' });
    await elapse(20_000);
    for (const _ of range(2)) await client.runs.signal(id, 'message');
    const rest = ['answer 2', 'ask 3', 'answer 3'];
    t.same(shownOf(await latest), rest);
    t.same(await pages, rest);
    t.same(shownOf(await turn), ['ask 2', ...rest]);
    const lines = (await turn).flatMap((event) => (event.type === 'log' ? event.text : []));
    t.same(new Set(lines), new Set(['turn 2', 'turn 3']));
    const { after } = (await latest).find((event) => event.type === 'state')!;
    t.same(await shown(client, id, { from: 'latest', after }), rest, 'it had got no value yet');
    t.same(await shown(client, id, { from: 'latest' }), []);
    t.same(await shown(client, id, { from: 'restart' }), rest.slice(1));
    await t.rejects(shown(client, id, { from: 'last' as never }), { code: ErrorCode.INVALID, message: /'latest'/ });
    await t.rejects(shown(client, id, { children: 1 as never }), { code: ErrorCode.INVALID });
  }),
);

t.test('a long conversation forgets its oldest turns, and a new watch says so', (t) =>
  onStage(async ({ client, worker }) => {
    const turns = outputKeptMax + 5;
    await worker({
      chat: (turn, { emit, restart }) => emit(turn).then(() => (turn === turns ? 0 : restart((turn as number) + 1))),
    });
    const id = await submit(client);
    const { next: after } = await client.runs.outputPage(id, { waitMs: 5_000 });
    await client.runs.result(id);
    const kept = ['EXPIRED', ...range(outputKeptMax + 1).map((i) => i + 5)];
    t.same(await shown(client, id), kept);
    t.same(await paged(client, id, { children: true }), kept);
    await t.rejects(shown(client, id, { after }), { code: ErrorCode.OFFSET_OUT_OF_RANGE, message: /restart/ });
  }),
);

t.test('a new watch says once that output is gone, although it skips several leases and pages', (t) =>
  onStage(
    async ({ client, worker, elapse, leaveFree, outage }) => {
      await worker({
        async chat(turn, { emit, restart }) {
          await Promise.all(range(16).map(() => emit(new Uint8Array(60_000))));
          if (turn !== 3) return restart((turn as number) + 1);
          await elapse(60_000);
          return emit('new');
        },
      });
      const id = await submit(client);
      await elapse(3_000);
      leaveFree(100_000);
      await elapse(30_000);
      leaveFree(2 ** 40);
      await client.runs.result(id);
      await outage(100);
      const types: string[] = [];
      for (
        let page = await client.runs.outputPage(id, {});
        ;
        page = await client.runs.outputPage(id, { after: page.next })
      ) {
        types.push(...page.values.map(({ type }) => type));
        if (page.isComplete) break;
      }
      t.same([types[0], types.lastIndexOf('expired'), types.at(-1)], ['expired', 0, 'output']);
    },
    { space: { minFreeBytes: 1_000_000, reserveBytesMax: 0 }, segmentBytes: 200_000 },
  ),
);

t.test('a new watch goes on with the first value that retention has left', (t) =>
  onStage(
    async ({ client, worker, elapse, leaveFree, outage }) => {
      await worker({
        async chat(_, { emit }) {
          await Promise.all(range(32).map(() => emit(new Uint8Array(60_000))));
          await elapse(60_000);
          await emit('new');
        },
      });
      const id = await submit(client);
      await elapse(1_000);
      const { values } = await client.runs.outputPage(id, {});
      leaveFree(100_000);
      await elapse(30_000);
      leaveFree(2 ** 40);
      await client.runs.result(id);
      await outage(100);
      for (const children of [false, true]) {
        const all = await shown(client, id, { children });
        t.same([all[0], all.at(-1), all.lastIndexOf('EXPIRED')], ['EXPIRED', 'new', 0]);
      }
      const after = outputsOf(values as RunEvent[])[0]!.cursor;
      await t.rejects(shown(client, id, { after }), { code: ErrorCode.OFFSET_OUT_OF_RANGE });
    },
    { space: { minFreeBytes: 1_000_000, reserveBytesMax: 0 }, segmentBytes: 200_000 },
  ),
);

t.test('the tokens of sub-agents come live and in order, and once after a reload at any cursor', (t) =>
  onStage(
    async ({ client, worker, elapse, outage, now }) => {
      const sentMs = new Map<unknown, number>();
      const agent = (name: unknown, { step }: ProcessorContext) =>
        step('answer', async ({ emit }) => {
          for (const i of [1, 2]) {
            await elapse(1_000);
            sentMs.set(`${name}.${i}`, now());
            await emit(`${name}.${i}`);
          }
        });
      await worker({ agent }, { app: 'b' });
      await worker({
        agent,
        silent: (name, { call }) => call('far', { app: 'b', processor: 'agent', arguments: name }),
        async chat(turn, { emit, call, restart }) {
          await emit(`ask ${turn}`);
          await call('near', { processor: 'agent', arguments: `near ${turn}` });
          await call('silent', { processor: 'silent', arguments: `far ${turn}` });
          await emit(`answer ${turn}`);
          return turn === 2 ? undefined : restart(2);
        },
      });
      const id = await submit(client);
      const turn = (n: number) => [`ask ${n}`, `near ${n}.1`, `near ${n}.2`, `far ${n}.1`, `far ${n}.2`, `answer ${n}`];
      const all = [...turn(1), ...turn(2)];
      const pages = paged(client, id, { children: true });
      const live: RunEvent[] = [];
      let latest: Promise<unknown> | undefined;
      for await (const event of client.runs.watch(id, { children: true })) {
        live.push(event);
        if (event.type !== 'output') continue;
        t.ok(now() - (sentMs.get(event.value) ?? now()) < 200, 'the value is pushed');
        if (event.value === 'far 1.1') latest = shown(client, id, { children: true, from: 'latest' });
      }
      t.same(shownOf(live), all);
      t.same(await pages, all);
      t.same(await latest, all.slice(4));
      const outputs = outputsOf(live);
      t.equal(outputs[0]!.runId, id);
      t.match(await client.runs.get(outputs[3]!.runId!), { app: 'b' });
      await elapse(10_000);
      await outage(100);
      for (const [i, { cursor }] of outputs.entries())
        t.same(await shown(client, id, { children: true, after: cursor }), all.slice(i + 1));
      t.same(await shown(client, id, { children: true, from: 'restart' }), turn(2));
      t.same(await shown(client, id), ['ask 1', 'answer 1', 'ask 2', 'answer 2']);

      const invalid = { code: ErrorCode.INVALID, message: /children/ };
      await t.rejects(shown(client, id, { after: outputs[1]!.cursor }), invalid);
      const [{ cursor: own }] = outputsOf(await eventsOf(client, id)) as [(typeof outputs)[0]];
      await t.rejects(shown(client, id, { after: own, children: true }), invalid);
      await client.runs.erase(outputs[1]!.runId!);
      t.same(await shown(client, id, { children: true }), ['ask 1', 'EXPIRED', ...all.slice(3)]);
    },
    { endedRunsMax: 1 },
  ),
);

t.test('more parts than a watch follows at once are all shown, under a short cursor', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    let count = 0;
    await worker({ p: (_, { emit }) => emit(count++).then(() => elapse(5_000)) }, { slots: 300 });
    const { id } = await client.runs.submit('a', { processor: 'p', parts: 250 });
    for (const _ of ['live', 'ended']) {
      const outputs = outputsOf(await eventsOf(client, id, { children: true }));
      t.same(
        outputs.map(({ value }) => value as number).sort((a, b) => a - b),
        range(250),
      );
      t.ok(outputs.every(({ cursor }) => cursor.length < 2_000));
    }
  }),
);

t.test("a child's failed attempt is discarded, and a replay shows the children that it takes over", (t) =>
  onStage(async ({ client, worker, elapse }) => {
    let isBroken = true;
    await worker({
      async agent(_, { emit, attempt }) {
        await emit(`try ${attempt}`);
        if (attempt === 1) throw new Error('again');
        await elapse(20_000);
      },
      async chat(_, { call }) {
        const child = call('agent', { processor: 'agent', retry: { attemptsMax: 2, delaysMs: [1_000] } });
        await elapse(5_000);
        if (isBroken) throw new Error('broken');
        await child;
      },
    });
    const { id } = await client.runs.submit('a', { processor: 'chat', retry: { attemptsMax: 1 } });
    const events = await eventsOf(client, id, { children: true });
    const { runId, passage } = outputsOf(events)[0]!;
    t.match(
      events.filter(({ type }) => type === 'discard'),
      [{ runId, passage }],
    );
    isBroken = false;
    const replay = await client.dead.replay(id);
    t.same(await shown(client, replay.id, { children: true }), ['try 1', 'try 2']);
  }),
);
