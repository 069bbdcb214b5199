import { getEventListeners } from 'node:events';
import { type AppEvent, type AppEvents, ErrorCode } from '../../../src/client/client.js';
import { NonRetryable } from '../../../src/worker/worker.js';
import { onSplitStage, type SplitStage, shardOf } from '../../roles/scheduler/split/split-stage.js';
import { CopiedCluster } from '../../sim/older-copy.js';
import t from '../../support/tap.js';

const later = { processor: 'later', delayMs: 3_600_000 };

async function take(events: AppEvents, count: number): Promise<AppEvent[]> {
  const taken: AppEvent[] = [];
  for await (const event of events) if (taken.push(event) === count) break;
  return taken;
}

const idsOf = (events: readonly AppEvent[]): string[] => events.map(({ run }) => run.id);

/** Ends `count` runs of the app `a` with one record. */
async function endMany({ client }: SplitStage, count: number): Promise<string[]> {
  const runs = await Promise.all(Array.from({ length: count }, () => client.runs.submit('a', later)));
  await client.apps.remove('a');
  return runs.map(({ id }) => id);
}

t.test('each ended run is yielded with its outcome, and each cursor continues after its event', (t) =>
  onSplitStage(async (stage) => {
    const { apps, runs } = stage.client;
    await endMany(stage, 1);
    const events = apps.events('a');
    const start = await events.cursor();
    await stage.worker({
      text: (length: number) => 'x'.repeat(length),
      fail: () => Promise.reject(new NonRetryable('no box')),
    });
    const next = events.next();
    await stage.elapse(2_100);
    await runs.submit('a', { processor: 'text', arguments: 2 });
    const submittedMs = stage.runtime.clock.monotonicMs();
    t.match((await next).value, { run: { state: 'SUCCEEDED', processor: 'text', value: 'xx' } });
    t.ok(stage.runtime.clock.monotonicMs() - submittedMs < 500, 'a waiting reader is woken');
    await runs.submit('a', { processor: 'fail' });
    t.match((await events.next()).value, { run: { state: 'DEAD', error: /no box/, value: undefined } });
    const lengths = [...Array<number>(30).fill(60_000), 100_000];
    for (const length of lengths)
      await runs.result((await runs.submit('a', { processor: 'text', arguments: length })).id);
    const many = await endMany(stage, 100);
    const rest = await take(events, lengths.length + many.length);
    t.same(
      rest.map(({ run }) => (run.value as string | undefined)?.length ?? run.id),
      [...lengths, ...many],
    );
    t.equal(await events.cursor(), rest.at(-1)!.cursor);
    t.same(idsOf(await take(apps.events('a', { after: rest.at(-51)!.cursor }), 50)), many.slice(50));
    t.match(await take(apps.events('a', { after: start }), 1), [{ run: { value: 'xx' } }]);
  }),
);

t.test('runs that the scheduler has forgotten come from the history', (t) =>
  onSplitStage(
    async (stage) => {
      const { apps, runs } = stage.client;
      await stage.worker({ text: (length: number) => 'x'.repeat(length) });
      const after = await apps.events('a').cursor();
      for (const length of [3, 9_000])
        await runs.result((await runs.submit('a', { processor: 'text', arguments: length })).id);
      const many = await endMany(stage, 20);
      const [small, large, ...rest] = await take(apps.events('a', { after }), 22);
      t.equal(small!.run.value, 'xxx');
      t.match(large!.run, { value: 'x'.repeat(9_000), resultBytes: undefined, warning: undefined });
      t.same(idsOf(rest), many);
      const events = apps.events('a', { after: rest[2]!.cursor });
      await events.cursor();
      const more = await endMany(stage, 2);
      t.same(idsOf(await take(events, 19)), [...many.slice(3), ...more]);
    },
    { endedRunsMax: 10, pageSizeMax: 2 },
  ),
);

t.test('without the history, a cursor is too old as soon as one of its own runs is forgotten', (t) =>
  onSplitStage(
    async (stage) => {
      const { apps, runs } = stage.client;
      const after = await apps.events('a').cursor();
      const quiet = ['b', 'c', 'd', 'e', 'f', 'g', 'h', 'i'];
      const cursors = await Promise.all(quiet.map((app) => apps.events(app).cursor()));
      const ids = await endMany(stage, 10);
      t.same(idsOf(await take(apps.events('a', { after }), 10)), ids);
      await endMany(stage, 1);
      const tooOld = { code: ErrorCode.OFFSET_OUT_OF_RANGE, message: /too old.*begin without a cursor/ };
      await t.rejects(apps.events('a', { after }).next(), tooOld);
      const neighbour = (await apps.list()).find(({ name, shard }) => name !== 'a' && shard === shardOf(ids[0]!))!.name;
      const { id } = await runs.cancel((await runs.submit(neighbour, later)).id);
      t.same(idsOf(await take(apps.events(neighbour, { after: cursors[quiet.indexOf(neighbour)] }), 1)), [id]);
    },
    { endedRunsMax: 10, writesHistory: false },
  ),
);

t.test('a signal and return end the iterator at once, and bad options are refused', (t) =>
  onSplitStage(async (stage) => {
    const { apps } = stage.client;
    const stop = new AbortController();
    const [aborted, returned] = [apps.events('a', { signal: stop.signal }), apps.events('a')];
    const [after] = await Promise.all([aborted.cursor(), returned.cursor()]);
    const [first, second] = [aborted.next(), returned.next()];
    await stage.elapse(100);
    const nowMs = stage.runtime.clock.monotonicMs();
    stop.abort(new Error('enough'));
    await t.rejects(first, { message: 'enough' });
    await returned.return();
    t.match([await second, await aborted.next()], [{ done: true }, { done: true }]);
    await t.rejects(apps.events('a', { signal: stop.signal }).next(), { message: 'enough' });
    t.equal(stage.runtime.clock.monotonicMs(), nowMs);

    for (const bad of ['', after.slice(0, -1), after.replace(/_.*_/, '_'), 7, null]) {
      t.throws(() => apps.events('a', { after: bad as string }), { code: ErrorCode.INVALID, message: /not a cursor/ });
    }
    t.throws(() => apps.events('a', { signal: stop as never }), { message: /give an AbortSignal/ });
    await apps.events('b').cursor();
    await t.rejects(apps.events('b', { after }).next(), { code: ErrorCode.INVALID, message: /another app/ });
  }),
);

t.test('iterators share one listener on their signal, and remove it', (t) =>
  onSplitStage(async ({ client }) => {
    const { signal } = new AbortController();
    const all = Array.from({ length: 12 }, () => client.apps.events('a', { signal }));
    t.equal(getEventListeners(signal, 'abort').length, 1);
    await Promise.all(all.map((events) => events.cursor().then(() => events.return())));
    t.equal(getEventListeners(signal, 'abort').length, 0);
  }),
);

for (const way of ['restore', 'restoreBackup'] as const) {
  t.test(`a cursor from the lost part of a log is refused after ${way}`, async (t) => {
    const cluster = new CopiedCluster(way === 'restore');
    const { apps, runs } = cluster.client('client');
    const end = (): Promise<{ id: string }> =>
      cluster.finish(runs.submit('a', later).then(({ id }) => runs.cancel(id)));
    const events = apps.events('a');
    const kept = await cluster.finish(events.cursor());
    cluster.copy();
    await end();
    const lost = (await cluster.finish(events.next())).value.cursor;
    await cluster[way]();
    await cluster.elapse(5_000);
    // As many runs have ended as before, so only the mark can tell.
    const { id } = await end();
    const replaced = { code: ErrorCode.DATA_REPLACED, message: /restored.*begin without a cursor/ };
    await t.rejects(cluster.finish(events.next()), replaced);
    await t.rejects(cluster.finish(apps.events('a', { after: lost }).next()), replaced);
    t.same(idsOf(await cluster.finish(take(apps.events('a', { after: kept }), 1))), [id]);
    if (way === 'restore') return;
    await cluster.restartWith('/other');
    await cluster.finish(apps.events('a').cursor());
    await t.rejects(cluster.finish(apps.events('a', { after: kept }).next()), { message: /another cluster/ });
  });
}
