import { ErrorCode, type RunEvent } from '../../../src/client/client.js';
import { logReadersMax } from '../../../src/model/run-log-limits.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import { onStage, range } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';
import { encoded, failure, inTurn, listed, scripted, view } from './scripted-runs.js';

function textOf(event: RunEvent): string {
  if (event.type === 'end') return `end ${event.run.state} ${event.run.value}`;
  if (event.type === 'state') return event.run.state;
  if (event.type === 'output') return String(event.value);
  if (event.type === 'discard' || event.type === 'expired') return event.type;
  return event.type === 'progress' ? `${event.progress}` : event.text;
}

async function texts(events: AsyncIterable<RunEvent>): Promise<string[]> {
  const all: string[] = [];
  for await (const event of events) all.push(textOf(event));
  return all;
}

t.test('a watch follows a run through a retry, and can be repeated after the end', (t) =>
  onStage(async ({ client, worker, elapse, now }) => {
    let startedMs = 0;
    await worker({
      async p(_, { attempt, log, progress }) {
        startedMs = now();
        await elapse(2_000);
        log(`try ${attempt}`);
        await elapse(2_000);
        if (attempt === 1) throw new Error('no');
        progress(1);
        return 7;
      },
    });
    const { id } = await client.runs.submit('a', { processor: 'p', delayMs: 5_000, retry: { delaysMs: [40_000] } });
    const seen: string[] = [];
    for await (const event of client.runs.watch(id)) {
      seen.push(textOf(event));
      if (seen.at(-1) === 'RUNNING') t.ok(now() - startedMs < 200, 'the change is pushed');
    }
    const isState = (text: string): boolean => /^[A-Z_]+$/.test(text);
    t.same(
      seen.filter((text) => text !== 'READY' && !/\bno\b/.test(text)),
      ['SCHEDULED', 'RUNNING', 'try 1', 'RETRY_WAIT', 'RUNNING', 'try 2', '1', 'end SUCCEEDED 7'],
    );
    t.ok(seen.findIndex((text) => /\bno\b/.test(text)) < seen.lastIndexOf('RUNNING'), 'the error is not held back');
    t.same(
      await texts(client.runs.watch(id)),
      seen.filter((text) => !isState(text)),
    );
    await t.rejects(texts(client.runs.watch('0:99999')), { code: ErrorCode.NOT_FOUND });
  }),
);

t.test('a watch lasts through a sleep and an outage', (t) =>
  onStage(async ({ client, worker, elapse, outage }) => {
    await worker({
      async p(_, { step, sleep, log }) {
        await step('first', () => log('before'));
        await sleep('nap', 150_000);
        await step('second', () => log('after'));
        return 1;
      },
    });
    const { id } = await client.runs.submit('a', { processor: 'p' });
    const watching = texts(client.runs.watch(id));
    await elapse(5_000);
    await outage(25_000);
    const lines = ['before', 'after', 'end SUCCEEDED 1'];
    t.same(
      (await watching).filter((text) => !/^[A-Z]+$/.test(text)),
      lines,
    );
    t.same(await texts(client.runs.watch(id)), lines);
  }),
);

t.test('a watch, and events after a cursor, can begin during an outage', (t) =>
  onStage(async ({ client, elapse, outage }) => {
    const after = await client.apps.events('a').cursor();
    const { id } = await client.runs.cancel((await client.runs.submit('a', { processor: 'p' })).id);
    const down = outage(40_000);
    await elapse(1_000);
    const events = client.apps.events('a', { after });
    const [seen, { value }] = await Promise.all([texts(client.runs.watch(id)), events.next(), down]);
    t.same([seen.at(-1), value.run.id], ['end CANCELLED undefined', id]);
    await events.return();
  }),
);

t.test('aborted calls end at once, and free their places at the scheduler', (t) =>
  onStage(async ({ client, elapse, now }) => {
    const { id } = await client.runs.submit('a', { processor: 'p' });
    await client.topics.create('orders', { partitions: 1 });
    const controller = new AbortController();
    const { signal } = controller;
    const drain = async (values: AsyncIterable<unknown>): Promise<void> => {
      for await (const _ of values);
    };
    const consumer = client.consumer({ topics: ['orders'], group: 'g', autoCommit: true });
    const calls: Promise<unknown>[] = [
      client.runs.result(id, { signal }),
      drain(client.runs.watch(id, { signal })),
      drain(consumer.records({ signal })),
      ...range(logReadersMax).map(() => drain(client.runs.logs(id, { follow: true, signal }))),
    ];
    await elapse(2_000);
    t.same((await client.runs.logPage(id)).lines, [], 'followers leave room for a plain read');
    const abortedMs = now();
    controller.abort('enough');
    calls.push(
      client.runs.list('a', { signal }),
      client.jobs.list('a', { signal }),
      client.dead.list('a', { signal }),
      client.artifacts.list('a', { signal }),
      client.deadRecords.list('g', {}, 1, { signal }),
      client.deadRecords.replay('g', {}, { signal }),
      drain(client.artifacts.stream('a', 'any', { signal })),
      client.runs.logPage(id, { waitMs: 9_000, signal }),
      client.producer().flush({ signal }),
      drain(client.runs.parts(id, { signal })),
      drain(client.runs.history({ signal })),
    );
    t.same(
      await Promise.allSettled(calls),
      calls.map(() => ({ status: 'rejected', reason: 'enough' })),
    );
    t.equal(now(), abortedMs);
    await client.runs.logPage(id, { waitMs: 1_000 });
    t.ok(now() - abortedMs < 1_500, 'a new follower has a place');
    t.equal(consumer.stats.state, 'closed');
    await t.rejects(client.runs.result(id, { timeoutMs: 100 }), { code: ErrorCode.DEADLINE });
  }),
);

t.test('a watch tells a resumption from a start', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    await worker({
      async p(_, { sleep, attempt }) {
        await elapse(1_000);
        await sleep('nap', 20_000);
        if (attempt === 1) throw new Error('no');
      },
    });
    const { id } = await client.runs.submit('a', { processor: 'p' });
    const seen: string[] = [];
    for await (const event of client.runs.watch(id)) {
      if (event.type === 'state' && event.run.state === 'RUNNING') seen.push(event.isResumed ? 'resumed' : 'started');
    }
    t.same(seen, ['started', 'resumed', 'started']);
  }),
);

t.test('a watch shows the parts of a map as they end', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    await worker({ p: (ms) => elapse(ms as number) });
    const { id } = await client.runs.map('a', { processor: 'p', items: [2_000, 4_000, 6_000] });
    const seen = new Set<number>();
    for await (const event of client.runs.watch(id)) if ('run' in event) seen.add(event.run.parts!.succeeded);
    t.same([...seen], [0, 1, 2, 3]);
  }),
);

/** Watches a run for which the scheduler gives these answers in turn. */
function watched(answers: object[], logs: object[] = [{ complete: true }], output: object[] = [{}]) {
  const { runs, finish, requests } = scripted({
    'scheduler.getRun': inTurn(...answers.map((run) => (run instanceof Error ? run : { run }))),
    'scheduler.readRunLogs': inTurn(...logs),
    'scheduler.readOutput': inTurn(...output),
    'history.search': () => ({ runs: [{ run: view(1, 'SUCCEEDED', { result: encoded('past') }) }] }),
  });
  return { events: finish(listed(runs.watch('3:1'))), requests };
}

t.test('a watch shows each state and attempt once, and takes the end from the history if it must', async (t) => {
  const { events, requests } = watched([
    view(1, 'READY'),
    view(1, 'READY', { attempt: 1 }),
    view(1, 'RUNNING', { attempt: 1, startedMs: 5 }),
    failure('DEADLINE'),
    view(1, 'RUNNING', { attempt: 1, startedMs: 5 }),
    view(1, 'RUNNING', { attempt: 2, startedMs: 6 }),
    failure('NOT_FOUND'),
  ]);
  t.same((await events).map(textOf), ['READY', 'RUNNING', 'RUNNING', 'end SUCCEEDED past']);
  const seen = { seenState: taskd.RunState.RUNNING, seenAttempt: 1, untilFinal: true, untilOutput: true };
  t.has(requests('scheduler.getRun')[3], seen);
});

t.test('a watch that begins during a sleep shows the next execution as resumed', async (t) => {
  const states = ['SCHEDULED', 'READY', 'RUNNING', 'DEAD'] as const;
  const events = await watched(states.map((state) => view(1, state, { startedMs: 5 }))).events;
  t.same(
    events.map((event) => 'isResumed' in event),
    [false, false, true, false],
  );
});

t.test('the output and the lines of an attempt come before the state that follows it', async (t) => {
  for (const more of [{ startedMs: 5 }, { lost: 1 }, { stops: 1 }]) {
    const { events } = watched(
      [view(1, 'READY', { ...more, outputCount: 2 }), view(1, 'DEAD', { outputCount: 4 })],
      [{ parts: [{ lines: [{ text: 'a' }] }] }, { parts: [{ lines: [{ text: 'b' }] }] }, { complete: true }],
      range(4).map((i) => ({ values: [{ value: encoded(i) }], count: 4 })),
    );
    t.same((await events).map(textOf), ['0', '1', 'a', 'b', 'READY', '2', '3', 'end DEAD undefined']);
  }
});

t.test('a watch waits for the last lines, and notes the gap after three failures to read them', async (t) => {
  const late = failure('DEADLINE');
  const line = { timeMs: 7, text: 'begun', source: taskd.LogSource.LOG_SOURCE_PROGRESS };
  const last = { parts: [{ attempt: 1, lines: [line] }], complete: true };
  const text = 'the rest of the log could not be read: DEADLINE';
  for (const [third, expected] of [
    [{ atEnd: true }, { type: 'progress', ...line, source: 'progress', attempt: 1, progress: 0 }],
    [late, { type: 'log', timeMs: 9, attempt: 2, source: 'cut', text }],
  ] as const) {
    const { events } = watched([view(1, 'DEAD', { attempt: 2, endedMs: 9 })], [late, late, third, last]);
    t.has(await events, [expected, { type: 'end' }]);
  }
});

t.test('a watch fails if its id now belongs to another run', async (t) => {
  const refusal = { code: ErrorCode.DATA_REPLACED };
  await t.rejects(watched([view(1, 'READY'), view(1, 'DEAD', { createdMs: 2 })]).events, refusal);
  await t.rejects(watched([view(1, 'DEAD', { outputCount: 1 })]).events, refusal);
});
