import { deserialize, serialize } from 'node:v8';
import { ErrorCode, type RunDiscard, type RunOutput, type TaskdClient } from '../../../src/client/client.js';
import { outputRunBytesMax, outputValueBytesMax } from '../../../src/model/run-output.js';
import { type ProcessorContext, type StepInfo, Throttled } from '../../../src/worker/worker.js';
import { onStage, range } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';

async function outputOf(client: TaskdClient, id: string, after?: string): Promise<RunOutput[]> {
  const all: RunOutput[] = [];
  for await (const event of client.runs.watch(id, { after })) if (event.type === 'output') all.push(event);
  return all;
}

/** `!` and a value stand for the discard of the passage that begins with that value. */
async function textsOf(client: TaskdClient, id: string): Promise<string[]> {
  const all: (RunOutput | RunDiscard)[] = [];
  for await (const event of client.runs.watch(id)) if ('cursor' in event) all.push(event);
  return all.map((event) => {
    const { value, step } = (event.type === 'output' ? event : all[event.passage - 1]) as RunOutput;
    return `${event.type === 'output' ? '' : '!'}${step === undefined ? '' : `${step}:`}${value}`;
  });
}

const submit = async (client: TaskdClient, processor = 'p'): Promise<string> =>
  (await client.runs.submit('a', { processor, retry: { attemptsMax: 3, delaysMs: [1_000] } })).id;

t.test('tokens arrive at once, at all watchers, and each cursor goes on without a gap or a repeat', (t) =>
  onStage(async ({ client, worker, elapse, now }) => {
    await worker({
      async p(_, { emit, log }) {
        log('a line');
        for (let i = 0; i < 4; i++) await elapse(500).then(() => emit(now()));
      },
    });
    const id = await submit(client);
    const others = range(5).map(() => outputOf(client, id));
    const seen: RunOutput[] = [];
    for await (const event of client.runs.watch(id)) {
      if (event.type === 'end') t.equal(event.run.outputCount, 4);
      if (event.type !== 'output') continue;
      seen.push(event);
      t.ok(now() - (event.value as number) < 100, 'the value is pushed');
    }
    t.match(seen, { length: 4, 0: { attempt: 1 } });
    t.same(new Set((await Promise.all(others)).map((each) => JSON.stringify(each))), new Set([JSON.stringify(seen)]));
    for (const [i, { cursor }] of seen.entries()) t.same(await outputOf(client, id, cursor), seen.slice(i + 1));
    t.match((await client.runs.logPage(id)).lines, { length: 1, 0: { text: 'a line' } }, 'output is no line');

    const { cursor } = seen[0]!;
    const invalid = { code: ErrorCode.INVALID, message: /no cursor of run/ };
    await t.rejects(outputOf(client, await submit(client, 'other'), cursor), invalid);
    for (const after of ['', 'x', `2${cursor.slice(1)}`, 7 as never])
      await t.rejects(outputOf(client, id, after), invalid);

    await client.runs.erase(id);
    t.equal((await client.runs.get(id)).outputCount, undefined);
    await t.rejects(client.runs.outputPage(id, {}), { code: ErrorCode.NOT_FOUND, message: /erased/ });
  }),
);

t.test('many values that no code awaits are stored before the end, and are read after a restart', (t) =>
  onStage(async ({ client, worker, outage }) => {
    await worker({ p: (_, { emit }) => void range(10_000).map(emit) });
    const id = await submit(client);
    t.match(await client.runs.result(id), { state: 'SUCCEEDED', outputCount: 10_000 });
    await outage(100);
    const values = (await outputOf(client, id)).map(({ value }) => value);
    t.ok(values.length === 10_000 && values.every((value, i) => value === i));
  }),
);

t.test('a server that is killed again and again loses and repeats no value', (t) =>
  onStage(async ({ client, worker, elapse, outage }) => {
    let emitted = (): void => {};
    await worker({
      async p(_, { emit }) {
        for (const i of range(5)) {
          await emit(i);
          emitted();
          await elapse(2_000);
        }
      },
    });
    const id = await submit(client);
    const watching = textsOf(client, id);
    // The kills fall between the stages of a store.
    for (let ms = 20; ms < 32; ms += 3) {
      await new Promise<void>((resolve) => (emitted = resolve));
      await elapse(ms);
      await outage(10);
    }
    t.same(await watching, range(5).map(String));
  }),
);

t.test('a retry and a worker that stops discard the output, and the stale attempt adds nothing', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    let calls = 0;
    let late: Promise<void> | undefined;
    const processors = {
      async p(_: unknown, { emit }: ProcessorContext) {
        const call = ++calls;
        await emit(`${call}a`);
        if (call === 1) throw new Error('no');
        await elapse(5_000);
        late ??= emit('late');
        await emit(`${call}b`);
      },
    };
    const first = await worker(processors);
    const id = await submit(client);
    while (calls < 2) await elapse(500);
    await elapse(500);
    await first.stop();
    await worker(processors);
    const output = await outputOf(client, id);
    t.same(await textsOf(client, id), ['1a', '!1a', '2a', '!2a', '3a', '3b']);
    t.same(
      output.map(({ attempt }) => attempt),
      [1, 2, 2, 2],
    );
    await t.rejects(late!, { name: 'AttemptStopped' });
  }),
);

t.test("a drain doesn't wait for ever for output that can't be stored, and the run doesn't succeed without it", (t) =>
  onStage(async ({ client, worker, elapse, outage, now }) => {
    const processors = { p: (_: unknown, { emit }: ProcessorContext) => elapse(2_000).then(() => emit('x')) };
    const first = await worker(processors);
    const id = await submit(client);
    await elapse(1_000);
    const beganMs = now();
    const down = outage(30_000);
    await first.drain();
    t.ok(now() - beganMs < 30_000);
    await down;
    await worker(processors);
    t.same(await textsOf(client, id), ['x']);
  }),
);

t.test('a resumption repeats no output, and a step that is tried again discards only its own', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    let tries = 0;
    await worker({
      async p(_, { emit, step, sleep }) {
        await emit('start');
        await step('one', () => emit('x'));
        await sleep('nap', 60_000);
        await emit('awake');
        const write = async (): Promise<void> => {
          await emit(++tries);
          await emit('more');
          if (tries === 1) throw new Error('no');
          if (tries === 2) throw new Throttled(5_000);
        };
        await step('two', write, { retry: { attemptsMax: 3, delaysMs: [5_000] } });
        await emit('end');
      },
      async stored(_, { emit, step, runId }) {
        await step('s', () => emit(1).then(() => elapse(100).then(() => void emit(2))));
        return (await client.runs.get(runId)).outputCount;
      },
      async beat(_, { emit, step, sleep }) {
        // Only the first execution emits this.
        if (tries++ === 0) await emit('once');
        await sleep('nap', 60_000);
        await emit('awake');
        await step('last', () => elapse(1));
      },
    });
    const two = ['two:1', 'two:more', '!two:1', 'two:2', 'two:more', '!two:2', 'two:3', 'two:more'];
    t.same(await textsOf(client, await submit(client)), ['start', 'one:x', 'awake', ...two, 'end']);
    t.match(await client.runs.result(await submit(client, 'stored')), { value: 2 }, 'output precedes its step');
    tries = 0;
    t.same(await textsOf(client, await submit(client, 'beat')), ['once', 'awake']);
  }),
);

t.test('a watcher keeps exactly the values of the code that counted, in their order', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const fail = (): never => {
      throw new Error('no');
    };
    await worker({
      async titled(_, { emit, step, attempt }) {
        await emit('title');
        await step('one', () => emit(1));
        await emit('middle');
        await step('two', () => emit(2).then(() => attempt === 1 && fail()));
      },
      async fallback(_, { emit, step }) {
        await step('big', () => emit('half').then(fail)).catch(() => step('small', () => emit('whole')));
      },
      caught: (_, { emit, step }) => step('big', () => emit('half').then(fail)).catch(() => emit('sorry')),
      quiet: (_, { emit, attempt }) => attempt === 1 && emit('half').then(fail),
      async beside(_, { emit, step, attempt }) {
        await Promise.all([step('save', () => elapse(500)), attempt === 1 && elapse(100).then(() => emit('beat'))]);
        await emit('answer');
        if (attempt === 1) fail();
      },
    });
    const expected = {
      titled: ['title', 'one:1', 'middle', 'two:2', '!middle', '!two:2', 'middle', 'two:2'],
      fallback: ['big:half', '!big:half', 'small:whole'],
      caught: ['big:half', 'sorry', '!big:half'],
      quiet: ['half', '!half'],
      beside: ['beat', 'answer', '!beat', 'answer'],
    };
    for (const [name, texts] of Object.entries(expected))
      t.same(await textsOf(client, await submit(client, name)), texts, name);
  }),
);

t.test('the values of parallel steps, and those between them, are told apart', (t) =>
  onStage(async ({ client, worker, elapse, runtime }) => {
    await worker({
      async p(_, { emit, step, sleep }) {
        const branch = async (name: string, ms: number): Promise<void> => {
          await step(name, async () => {
            await elapse(ms);
            await emit(1);
            // From a timer, which no step awaits.
            if (name === 'c') await new Promise((resolve) => runtime.clock.timer(500, () => resolve(emit(2))));
          });
          await emit(`after ${name}`);
        };
        await Promise.all([branch('a', 2_000), branch('b', 1_000), branch('c', 3_000)]);
        await sleep('nap', 60_000);
      },
      // The simulated clock calls its timers in no async context of theirs, like a connection that all runs share.
      unclear(_, { emit, step }) {
        const listen = async (info: StepInfo): Promise<void> => {
          runtime.clock.timer(1, () => void info.emit('own'));
          runtime.clock.timer(5, () => void emit('shared'));
          runtime.clock.timer(500, () => void info.emit('late'));
          await elapse(9);
        };
        return Promise.all([step('a', listen), step('b', listen), elapse(1_000)]);
      },
    });
    t.same(await textsOf(client, await submit(client)), ['b:1', 'after b', 'a:1', 'after a', 'c:1', 'c:2', 'after c']);
    const id = await submit(client, 'unclear');
    t.same(await textsOf(client, id), ['a:own', 'b:own']);
    t.match(await client.runs.result(id), { state: 'DEAD', error: /its step is unknown.*AsyncResource.bind/ });
  }),
);

t.test('output beyond a limit fails the call, or else the attempt', (t) =>
  onStage(async ({ client, worker, logged, elapse }) => {
    const large = new Uint8Array(outputValueBytesMax);
    const tooLarge = new Uint8Array(outputValueBytesMax + 1);
    const half = range(outputRunBytesMax / outputValueBytesMax / 2);
    await worker({
      caught: (_, { emit }) => emit(tooLarge).catch((error) => error.code),
      unawaited: (_, { emit }) => void emit(tooLarge),
      async inStep(_, { emit, step, sleep }) {
        await step('s', () => void emit(tooLarge));
        await sleep('nap', 60_000);
      },
      // The second attempt doesn't know at first how much room is left.
      flood(_, { emit, attempt }) {
        for (const _ of half) void emit(large);
        if (attempt === 1) throw new Error('again');
      },
      late: (_, { emit }) => void elapse(10).then(() => emit(1)),
    });
    const result = async (processor: string): Promise<unknown> => client.runs.result(await submit(client, processor));
    t.match(await result('caught'), { value: ErrorCode.TOO_LARGE });
    t.match(await result('unawaited'), { state: 'DEAD', attempt: 1, error: /at most 65536/ });
    t.match(await result('inStep'), { state: 'DEAD', attempt: 1, error: /at most 65536/ });
    t.match(await result('flood'), { state: 'DEAD', attempt: 2, error: /limit of 16777216 bytes/ });
    t.match(await result('late'), { state: 'SUCCEEDED' });
    await elapse(100);
    t.match(logged().join('\n'), /emit was called after the processor had returned/);
  }),
);

t.test('on a full disk the run waits for its output, and a watch says that older output is gone', (t) =>
  onStage(
    async ({ client, worker, elapse, leaveFree, outage }) => {
      let go = (): void => {};
      await worker({
        old: async (_, { emit }) => Promise.all(range(32).map(() => emit(new Uint8Array(60_000)))),
        p: async (_, { emit }) => new Promise<void>((resolve) => (go = resolve)).then(() => emit('x')),
      });
      const id = await submit(client);
      await elapse(1_000);
      leaveFree(100_000);
      await elapse(10_000);
      go();
      await elapse(35_000);
      t.equal((await client.runs.get(id)).state, 'RUNNING');
      leaveFree(2 ** 40);
      t.same(await textsOf(client, id), ['x']);

      const old = await submit(client, 'old');
      await client.runs.result(old);
      leaveFree(100_000);
      await elapse(30_000);
      leaveFree(2 ** 40);
      await outage(100);
      t.match((await client.runs.outputPage(old, {})).values[0], { type: 'expired' });
    },
    { space: { minFreeBytes: 1_000_000, reserveBytesMax: 0 }, segmentBytes: 200_000 },
  ),
);

t.test('values keep their types with a codec, also when only the history has the run', (t) =>
  onStage(
    async ({ newClient, worker, elapse, shardSet, outage }) => {
      const codec = { encode: serialize, decode: deserialize };
      const client = newClient({ codec });
      const values = [new Map([[1n, new Date(5)]]), undefined];
      await worker({ p: (_, { emit }) => Promise.all(values.map(emit)), other() {} }, { codec });
      const id = await submit(client);
      await client.runs.result(id);
      const [shard, run] = id.split(':').map(Number);
      while (shardSet().drivers[shard!]!.core.views.run(run!) !== undefined) {
        await client.runs.result(await submit(client, 'other'));
        await elapse(2_000);
      }
      await outage(100);
      t.strictSame(
        (await outputOf(client, id)).map(({ value }) => value),
        values,
      );
    },
    { endedRunsMax: 1 },
  ),
);
