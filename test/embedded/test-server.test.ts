import { inEnglish } from '../../src/base/reason-sentences.js';
import { TaskdClient } from '../../src/client/client.js';
import { startTestServer } from '../../src/worker/testing.js';
import { type ProcessorContext, Throttled, Worker, type WorkerOptions } from '../../src/worker/worker.js';
import t, { type Test } from '../support/tap.js';

const hourMs = 3_600_000;
const dayMs = 24 * hourMs;

t.test('a test server', async (t) => {
  const { servers, advance, close } = await startTestServer();
  const client = new TaskdClient({ servers });
  const written = t.capture(process.stderr, 'write', () => true);
  t.teardown(async () => {
    await client.close();
    await close();
  });
  const stateOf = async (id: string): Promise<string> => (await client.runs.get(id)).state;
  const work = async (t: Test, app: string, processors: WorkerOptions['processors']): Promise<void> => {
    const worker = new Worker({ servers, app, processors });
    t.teardown(() => worker.stop());
    await worker.start();
  };

  await t.test('fires a nightly job each night, and its dependent job after it', async (t) => {
    const seen: string[] = [];
    const fires: number[] = [];
    await work(t, 'nightly', {
      report: (_args: unknown, { fireMs }: ProcessorContext) => {
        seen.push('report');
        fires.push(fireMs!);
      },
      send: () => void seen.push('send'),
    });
    await client.jobs.put('nightly', 'report', { processor: 'report', cron: '0 3 * * *', zone: 'UTC' });
    await client.jobs.put('nightly', 'send', { processor: 'send', after: ['report'] });
    await advance(7 * dayMs);
    t.same(seen, Array.from({ length: 7 }, () => ['report', 'send']).flat());
    t.equal(fires[6]! - fires[0]!, 6 * dayMs);
    await client.jobs.pause('nightly', 'report');
  });

  await t.test('gives a held run to a new worker without moving the time', async (t) => {
    const release = (name: string): WorkerOptions['processors'] => ({
      order: async (_args: unknown, { step, sleep }: ProcessorContext) => {
        await step(name, () => {});
        await sleep('pause', hourMs);
      },
    });
    const first = new Worker({ servers, app: 'held', processors: release('old') });
    await first.start();
    const { id } = await client.runs.submit('held', { processor: 'order' });
    await advance(0);
    await first.stop();
    await work(t, 'held', release('new'));
    await advance(hourMs);
    t.match(await client.runs.get(id), { waitReason: { code: 'mismatch' } });
    await work(t, 'held', release('old'));
    await advance(0);
    t.equal(await stateOf(id), 'SUCCEEDED');
  });

  await t.test('skips a throttle', async (t) => {
    let calls = 0;
    await work(t, 'throttled', { ask: () => (++calls === 1 ? new Throttled(hourMs) : calls) });
    const { id } = await client.runs.submit('throttled', { processor: 'ask' });
    await advance(hourMs / 2);
    t.equal(await stateOf(id), 'READY');
    await advance(hourMs / 2);
    t.equal(await stateOf(id), 'SUCCEEDED');
  });

  await t.test('counts delays and retries from its own time, and times no attempt out', async (t) => {
    let attempts = 0;
    await work(t, 'retries', {
      charge: () => {
        if (++attempts < 3) throw new Error('declined');
      },
    });
    const retry = { delaysMs: [hourMs], attemptsMax: 3 };
    const { id } = await client.runs.submit('retries', {
      processor: 'charge',
      delayMs: dayMs,
      timeoutMs: 60_000,
      retry,
    });
    await advance(dayMs - hourMs);
    t.equal(attempts, 0);
    await advance(hourMs);
    t.same([attempts, await stateOf(id)], [1, 'RETRY_WAIT']);
    await Promise.all([advance(hourMs), advance(hourMs)]);
    t.same([attempts, await stateOf(id)], [3, 'SUCCEEDED']);
  });

  await t.test('ends sleeps and timeouts of steps, also in a child of another app', async (t) => {
    let executions = 0;
    await work(t, 'parents', {
      flow: async (_args: unknown, { sleep, waitFor, call }: ProcessorContext) => {
        executions++;
        for (let i = 0; i < 3; i++) await sleep(`nap ${i}`, 900);
        const answer = await waitFor('answer', { timeoutMs: dayMs });
        return [answer ?? 'none', await call('child', { app: 'children', processor: 'slow' })];
      },
    });
    await work(t, 'children', {
      slow: (_args: unknown, { sleep }: ProcessorContext) => sleep('rest', dayMs).then(() => 'rested'),
    });
    const { id } = await client.runs.submit('parents', { processor: 'flow' });
    await advance(dayMs + hourMs);
    t.same([executions, await stateOf(id)], [5, 'SCHEDULED'], 'the worker lingers on no wait');
    await advance(dayMs);
    t.equal(await stateOf(id), 'SUCCEEDED');
    t.same((await client.runs.result(id)).value, ['none', 'rested']);
  });

  await t.test('ends the wait of a debounced run, and a deadline to start', async (t) => {
    const seen: unknown[] = [];
    await work(t, 'search', { index: (version: unknown) => void seen.push(version) });
    const run = { processor: 'index', debounce: { key: 'product', delayMs: hourMs } };
    for (const version of [1, 2]) {
      await client.runs.submit('search', { ...run, arguments: version });
      await advance(hourMs / 2);
    }
    await client.runs.submit('search', { processor: 'index', arguments: 'in time', startWithinMs: hourMs });
    const late = await client.runs.submit('search', { processor: 'absent', startWithinMs: hourMs });
    await advance(hourMs);
    t.same(seen, ['in time', 2]);
    t.equal(await stateOf(late.id), 'TIMED_OUT');
  });

  await t.test('passes the window of a rate limit', async (t) => {
    let calls = 0;
    await work(t, 'limited', { call: () => ++calls });
    const run = { processor: 'call', key: 'k', rate: { count: 1, perMs: hourMs } };
    for (let i = 0; i < 3; i++) await client.runs.submit('limited', run);
    await advance(1.5 * hourMs);
    t.equal(calls, 2);
    await advance(hourMs);
    t.equal(calls, 3);
  });

  t.same(
    written.args().filter(([line]) => !/a (processor|run) failed|advance is still waiting/.test(String(line))),
    [],
    'nothing has warned of a clock or a lease',
  );

  await t.test('names a due run that has no worker', async (t) => {
    const { id } = await client.runs.submit('alone', { processor: 'lonely', delayMs: hourMs });
    await advance(dayMs);
    const noWorker = inEnglish({ code: 'noWorker', processor: 'lonely' });
    t.match(written.args().join(), `undone: run ${id} (app alone, processor lonely) waits for ${noWorker}`);
  });

  await t.test('refuses a bad time, and any time after close', async (t) => {
    for (const ms of [-1, Number.NaN, '1h', undefined])
      await t.rejects(advance(ms as number), { message: /^the time of advance/ });
    await client.close();
    await close();
    await t.rejects(advance(1), { message: 'the taskd server was closed' });
  });
});
