import { ErrorCode, TaskdError } from '../../../src/base/errors.js';
import type { RunSelector, TaskdClient } from '../../../src/client/client.js';
import { replayRulesNewest } from '../../../src/model/replay-rules.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import { NonRetryable, type ProcessorContext } from '../../../src/worker/worker.js';
import { app, WipeCluster } from '../../roles/broker/wipe/wipe-cluster.js';
import { onStage, range } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';
import { unversioned } from '../../support/versions.js';
import { type Handler, open } from './fake-network.js';
import { failure, inTurn, scripted, view } from './scripted-runs.js';

const acme = { tenant: 'acme' };
const echo = (value: unknown): unknown => value;

/** The ids of the runs that are not erased, in all apps. */
async function kept(client: TaskdClient): Promise<string[]> {
  const { runs } = await client.runs.searchPage({ limit: 1_000 });
  return runs.flatMap((run) => (run.isErased ? [] : run.id));
}

t.test('an erasure reaches parts and children in other apps, whatever their labels', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const flow = (_: unknown, { call }: ProcessorContext) =>
      call('c', { app: 'b', processor: 'middle', labels: { tenant: 'shared' } });
    const middle = (_: unknown, { call }: ProcessorContext) =>
      call('c', { app: 'a', processor: 'echo', arguments: 'secret' });
    await worker({ flow, echo });
    await worker({ middle }, { app: 'b' });
    const other = await client.runs.submit('a', { processor: 'echo', arguments: 1, labels: { tenant: 'other' } });
    const { id } = await client.runs.submit('a', { processor: 'flow', arguments: 'secret', labels: acme });
    const map = await client.runs.map('a', { processor: 'echo', items: range(3) });
    await elapse(3_000);
    t.equal((await kept(client)).length, 8);

    const selection = await client.bulk.runs('a', 'erase', { labels: acme });
    t.same([selection.ids, await selection.apply()], [[id], { total: 1, done: 1, skipped: 0 }]);
    await client.runs.erase(map.id);
    await client.runs.erase(map.id);
    t.same(await kept(client), [other.id]);
    await t.rejects(client.runs.result(id), { code: ErrorCode.NOT_FOUND, message: /erased/ });
    t.match(await client.runs.get(id), { state: 'SUCCEEDED', value: undefined, arguments: { length: 0 } });
    t.same(
      (await client.bulk.runs('a', 'erase', { processor: 'flow' })).ids,
      [],
      'an erased run is not selected again',
    );
    await t.rejects(client.runs.erase(id.replace(/\d+$/, '0')), { code: ErrorCode.NOT_FOUND });
  }),
);

t.test('a run that has begun since the selection compensates, and one that hangs is erased after 10 s', (t) =>
  onStage(async ({ client, worker, elapse, now }) => {
    const undone: unknown[] = [];
    const flow = async (name: string, { step, sleep, call }: ProcessorContext) => {
      await step('book', () => name);
      await sleep('wait', 3_600_000).catch(async (error: unknown) => {
        await call('undo', { processor: 'undo', arguments: name, cancellable: false });
        throw error;
      });
    };
    await client.runs.submit('a', { processor: 'flow', arguments: 'room', labels: acme });
    await client.runs.submit('a', { processor: 'nobody', labels: acme });
    const selection = await client.bulk.runs('a', 'erase', { labels: acme });
    await worker({ flow, undo: (name: string) => void undone.push(name), hang: () => elapse(600_000) });
    await elapse(2_000);
    let beganMs = now();
    await selection.apply();
    t.same([undone, await kept(client), now() - beganMs < 3_000], [['room'], [], true]);

    const { id } = await client.runs.submit('a', { processor: 'hang', arguments: 'secret' });
    await elapse(1_000);
    beganMs = now();
    await client.runs.erase(id);
    t.same([await kept(client), Math.round((now() - beganMs) / 1_000)], [[], 10]);
  }),
);

t.test('the erasure of a replay reaches the children that it has taken over', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const flow = async (_: unknown, { call }: ProcessorContext) => {
      await call('c', { processor: 'echo', arguments: 'secret' });
      throw new NonRetryable('no');
    };
    await worker({ flow, echo });
    const { id } = await client.runs.submit('a', { processor: 'flow' });
    await elapse(1_000);
    const second = await client.dead.replay(id);
    await elapse(1_000);
    await client.runs.erase((await client.dead.replay(second.id)).id);
    t.same(await kept(client), []);
  }),
);

t.test('an erasure by label reaches a removed job, even one without runs', (t) =>
  onStage(async ({ client }) => {
    const isKept = async () =>
      (await client.audit.list({ app: 'a' })).entries.some(({ before, after }) => before?.job ?? after?.job);
    await client.jobs.put('a', 'report', { processor: 'echo', arguments: 'secret', labels: acme });
    await client.jobs.remove('a', 'report');
    await (await client.bulk.runs('a', 'erase', { labels: acme })).apply({ signal: { aborted: true } });
    await (await client.bulk.runs('a', 'erase', { labels: acme, states: ['DEAD'] })).apply();
    t.ok(await isKept());
    await (await client.bulk.runs('a', 'erase', { labels: acme })).apply();
    t.notOk(await isKept());
  }),
);

t.test('an erasure by label names the other apps that still have the label, and erases nothing there', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    await worker({ flow: (_: unknown, { call }: ProcessorContext) => call('c', { app: 'child', processor: 'p' }) });
    const submit = async (name: string, labels: Record<string, string>): Promise<string> =>
      (await client.runs.submit(name, { processor: 'p', labels })).id;
    const rare = await submit('rare', { ...acme, stage: 'one' });
    await client.runs.submitMany(
      'busy',
      range(250).map(() => ({ processor: 'p', labels: acme })),
    );
    await client.runs.erase(await submit('erased', acme));
    await submit('stranger', { tenant: 'other' });
    await client.runs.submit('a', { processor: 'flow', labels: acme });
    await elapse(2_000);
    const named = async (selector: RunSelector, aborted = false) =>
      (await (await client.bulk.runs('a', 'erase', selector)).apply({ signal: { aborted } })).otherApps;
    t.same(await named({ labels: acme }, true), ['busy', 'child', 'rare']);
    t.same(await named({ labels: acme, processor: 'flow' }), ['busy', 'rare'], 'only the labels count');
    t.same(await named({ labels: { tenant: ['acme', 'other'] } }), ['busy', 'rare', 'stranger']);
    t.same(await named({ labels: { ...acme, stage: 'one' } }), ['rare']);
    t.equal(await named({ labels: { tenant: 'nobody' } }), undefined);
    t.equal(await named({ processor: 'p' }), undefined);
    t.match(await client.runs.get(rare), { labels: acme });
  }),
);

t.test(
  'an erasure names an app whose runs only the history has, and servers skip the apps that it knows',
  async (t) => {
    const cluster = new WipeCluster(1, { endedRunsMax: 1 });
    const { runs, bulk } = cluster.client;
    const labels = { customer: 'ada-label' };
    await cluster.serve('ada');
    await cluster.serve('bob');
    await cluster.finish(runs.submit('mail', { processor: 'p', labels }));
    const erasing = bulk.runs('mail', 'erase', { labels }).then((selection) => selection.apply());
    t.same(await cluster.finish(erasing), { total: 1, done: 1, skipped: 0, otherApps: [app] });
    const appsWithout = async (withoutApps: string[]): Promise<string[]> => {
      const found = new Set<string>();
      for await (const page of runs.matching({ withoutApps })) for (const run of page) found.add(run.app);
      return [...found];
    };
    t.same(await cluster.finish(Promise.all([[app], ['mail']].map(appsWithout))), [['mail'], [app]]);
  },
);

t.test('a wipe names the audit trail while that has values of jobs or budgets of the app', (t) =>
  onStage(async ({ client }) => {
    const left = async (): Promise<string> => (await client.apps.wipe('a')).left.join('\n');
    await client.jobs.put('a', 'plain', { processor: 'p' });
    await client.jobs.put('b', 'foreign', { processor: 'p', arguments: 'secret' });
    await client.budgets.put('a', 'model', { per: 'tenant', concurrency: 2 });
    await client.runs.erase((await client.jobs.run('a', 'plain', { arguments: 'secret' })).id);
    t.equal(await left(), '');

    await client.jobs.put('a', 'changed', { processor: 'p', arguments: 'secret' });
    await client.jobs.put('a', 'changed', { processor: 'p' });
    await client.jobs.put('a', 'removed', { processor: 'p', labels: acme });
    await client.jobs.remove('a', 'removed');
    t.match(await left(), /^The audit trail has .* of these jobs.*: changed, removed\. .*$/);
    await client.jobs.remove('a', 'changed');
    for (const job of ['changed', 'removed']) await (await client.bulk.runs('a', 'erase', { job })).apply();
    t.equal(await left(), '');

    await client.budgets.put('a', 'model', { for: 'acme', concurrency: 1 });
    await client.budgets.remove('a', 'model', { for: 'acme' });
    await client.jobs.put('a', 'last', { processor: 'p', arguments: 'secret' });
    await client.apps.remove('a', { erase: true });
    t.match(await left(), /^The audit trail has .* in these budgets: model\. .*$/);
    t.notMatch(await left(), /acme/);
  }),
);

t.test('a removed app is erased with its extra shards and its children', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    await worker({
      echo,
      flow: (_: unknown, { call }: ProcessorContext) => call('c', { app: 'b', processor: 'echo' }),
    });
    await worker({ echo }, { app: 'b' });
    await client.apps.split('a', 2);
    await elapse(3_000);
    const shards = new Set<string>();
    for (let i = 0; shards.size < 2; i++) {
      shards.add((await client.runs.submit('a', { processor: 'flow', arguments: i })).id.split(':')[0]!);
      await elapse(50);
    }
    const { id } = await client.runs.submit('b', { processor: 'echo' });
    await elapse(3_000);
    await client.apps.remove('a');
    await client.apps.remove('a', { erase: true });
    t.same(await kept(client), [id]);
    await t.rejects(client.apps.remove('b', { erased: true } as object), { message: /did you mean erase/ });
  }),
);

t.test('runs that only the history has are found, erased and wiped, by label and with their app', async (t) => {
  const cluster = new WipeCluster(1, { endedRunsMax: 1 });
  const { runs, bulk, apps } = cluster.client;
  const [succeeded, dead] = await cluster.serve('ada');
  await cluster.serve('bob');
  await cluster.serve('carol');
  const labels = { customer: 'ada-label' };
  const found = await cluster.finish(runs.searchPage({ labels }));
  t.match(found.runs, [
    { id: dead, error: /ada-error/ },
    { id: succeeded, value: /^ada-result/ },
  ]);
  await cluster.finish(bulk.runs(app, 'erase', { labels }).then((selection) => selection.apply()));
  t.same([await cluster.finish(apps.wipe(app)), cluster.traces('ada')], [{ left: [] }, []]);
  t.equal((await cluster.finish(kept(cluster.client))).length, 4);
  await cluster.finish(apps.remove(app, { erase: true }).then(() => apps.wipe(app)));
  t.same([await cluster.finish(kept(cluster.client)), cluster.traces('bob')], [[], []]);
});

t.test('a retention replaces both times, and applies to runs that have already ended', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    await worker({ echo, fail: () => Promise.reject(new NonRetryable('no')) });
    await client.runs.submit('a', { processor: 'echo' });
    const { id } = await client.runs.submit('a', { processor: 'fail' });
    await client.apps.setRetention('a', { failedMs: 3_600_000 });
    await elapse(70_000);
    await client.apps.setRetention('a', { succeededMs: 60_000 });
    await elapse(21_000);
    t.same([unversioned(await client.apps.retention('a')), await kept(client)], [{ succeededMs: 60_000 }, [id]]);
    for (const wrong of [{ succeededMs: 0 }, { failedMs: '1d' }, { succeeded: 60_000 }, undefined]) {
      await t.rejects(client.apps.setRetention('a', wrong as object), { code: ErrorCode.INVALID });
    }
  }),
);

t.test('a selector that matches every run is refused', async (t) => {
  const { client, network } = open();
  const states = Object.keys(taskd.RunState).filter((name) => !/UNSPECIFIED|\d/.test(name));
  for (const wrong of [
    ...[undefined, {}, { labels: {} }, { labels: { tenant: undefined } }, { labels: undefined }, { label: acme }],
    ...[{ states }, { states: [] }, { sinceMs: 0 }, { sinceMs: new Date(0) }, { key: '' }],
  ]) {
    const selecting = client.bulk.runs('a', 'erase', wrong as RunSelector);
    await t.rejects(selecting, { code: ErrorCode.INVALID }, JSON.stringify(wrong));
  }
  t.same(network.names(), []);
});

/** A cluster with `count` waiting runs of the app `a` in shard 3. `children` answers each search for children. */
function cluster(count: number, children: taskd.ISearchRunsResponse, more: Record<string, Handler> = {}) {
  const runs = range(count).map((i) => ({ shard: 3, run: count - i, createdMs: count - i, app: 'a', key: 'k' }));
  return open({
    'scheduler.resolveApp': ({ app, shard }: taskd.ResolveAppRequest) => {
      if (app === 'foreign') throw new TaskdError(ErrorCode.FORBIDDEN, 'this needs manage:foreign');
      return { appId: 7, shard: shard ?? 3, jobsTopicId: 9, rules: replayRulesNewest };
    },
    'scheduler.listApps': () => ({ usedShards: [3] }),
    'scheduler.searchRuns': ({ filter, before, countMax }: taskd.SearchRunsRequest) => {
      if (filter!.parents!.length > 0) return children;
      if (filter!.onlyUnprepared) return {};
      const untilMs = Math.min(before?.createdMs ?? count + 1, filter!.untilMs ?? count + 1);
      const rest = runs.filter(({ createdMs }) => createdMs < untilMs && createdMs >= (filter!.sinceMs ?? 0));
      const page = rest.slice(0, countMax).map((run) => ({ run: { ...run, links: { key: run.key } } }));
      return { runs: page, next: rest.length > countMax ? rest[countMax - 1] : null };
    },
    'history.searchRuns': () => ({}),
    'scheduler.awaitErasure': () => ({}),
    ...more,
  });
}

const eraseAll = async (client: TaskdClient) => (await client.bulk.runs('a', 'erase', { key: 'k' })).apply();
const child = (more: object) => ({
  runs: [{ run: { shard: 3, run: 99_999, state: taskd.RunState.SUCCEEDED, ...more } }],
});

t.test('a thousand waiting runs take one record and a few calls', async (t) => {
  const { client, network } = cluster(3_000, {});
  t.match(await eraseAll(client), { done: 3_000 });
  t.equal(network.sent.length, 3);
  t.ok(network.asked.length <= 3 * 14, `${network.asked.length} calls`);
});

t.test('nothing is erased if a child is out of reach', async (t) => {
  for (const [children, message] of [
    [{ hasHidden: true }, /child in an app that the token may not see/],
    [child({ app: 'foreign' }), /manage:foreign/],
  ] as const) {
    const { client, network } = cluster(1, children);
    await t.rejects(eraseAll(client), { message });
    t.same(network.sent, []);
  }
});

t.test('children are erased before their parent, and one that comes late after it', async (t) => {
  const children: taskd.ISearchRunsResponse = child({ app: 'a' });
  const { client, network } = cluster(1, children, {
    'scheduler.awaitErasure': () => {
      if (network.sent.length === 2) Object.assign(children, child({ app: 'a', run: 100_000 }));
      return {};
    },
  });
  await eraseAll(client);
  t.same(
    network.sent.map(({ record }) => taskd.RunErase.decode(record.value!).runs),
    [[99_999], [1], [100_000]],
  );
});

t.test(
  'a run is cancelled before its erasure if it may have something to undo, but its children are not',
  async (t) => {
    const cancelled = ['cancel 1', 'erase 1'];
    const withChild = ['erase 2', 'erase 1'];
    const running = view(2, 'RUNNING', { links: { caller: 1, callerShard: 3 } });
    for (const [parent, children, expected] of [
      [view(1, 'READY'), [], ['erase 1']],
      [view(1, 'SCHEDULED'), [], ['erase 1']],
      [view(1, 'DEAD'), [], ['erase 1']],
      [view(1, 'RETRY_WAIT'), [], cancelled],
      [view(1, 'READY', { startedMs: 5 }), [], cancelled],
      [view(1, 'READY', { replayOf: 0 }), [], cancelled],
      [view(1, 'READY', { links: { parts: { total: 1 } } }), [], cancelled],
      [view(1, 'RUNNING'), [running], ['cancel 1', ...withChild]],
      [view(1, 'RUNNING'), [view(2, 'RUNNING', { links: { parent: 1 } })], ['cancel 1', ...withChild]],
      [view(1, 'DEAD'), [running], ['cancel 2', ...withChild]],
    ] as const) {
      const current = (run: object): object => ({
        run: network.sent.length === 0 ? run : { ...run, state: taskd.RunState.CANCELLED },
      });
      const { runs, network, finish } = scripted({
        'scheduler.getRun': ({ run }: taskd.GetRunRequest) =>
          inTurn(run === 1 ? current(parent) : failure('NOT_FOUND'))(),
        'scheduler.listApps': () => ({ usedShards: [3] }),
        'scheduler.searchRuns': () => ({ runs: children.map(current) }),
        'history.searchRuns': () => ({}),
        'scheduler.awaitErasure': () => ({}),
      });
      await finish(runs.erase('3:1'));
      const written = network.sent.map(({ record: { type, value } }) =>
        type === taskd.RecordType.RUN_CANCEL
          ? `cancel ${taskd.RunCancel.decode(value!).run}`
          : `erase ${taskd.RunErase.decode(value!).runs}`,
      );
      t.same(written, expected, JSON.stringify(parent));
    }
  },
);

t.test('a refund is spared even if the token may not see its caller', async (t) => {
  const refund = view(1, 'READY', { servesUndoing: true, links: { caller: 2, callerShard: 3 } });
  const { runs, network, finish } = scripted({
    'scheduler.getRun': ({ run }: taskd.GetRunRequest) => inTurn(run === 1 ? { run: refund } : failure('FORBIDDEN'))(),
    'scheduler.listApps': () => ({ usedShards: [3] }),
    'scheduler.searchRuns': () => ({}),
    'history.searchRuns': () => ({}),
    'scheduler.awaitErasure': () => ({}),
  });
  await t.rejects(finish(runs.erase('3:1')), { code: ErrorCode.CONFLICT });
  t.same(network.sent, []);
});

t.test('a child is erased in its own app and shard, and one that a shard hides stops the erasure', async (t) => {
  const { runs, records } = scripted({
    'scheduler.resolveApp': ({ app, shard }: taskd.ResolveAppRequest) => ({
      appId: app.length,
      shard,
      rules: replayRulesNewest,
    }),
    'scheduler.getRun': () => ({ run: view(1, 'DEAD') }),
    'scheduler.listApps': () => ({ usedShards: [3, 4] }),
    'scheduler.searchRuns': inTurn({ hasHidden: true }, {}),
    'history.searchRuns': () => ({
      runs: [{ run: view(3, 'DEAD', { app: 'b' }) }, { run: view(2, 'DEAD', { shard: 4 }) }],
    }),
    'scheduler.awaitErasure': () => ({}),
  });
  await t.rejects(runs.erase('3:1'), { code: ErrorCode.FORBIDDEN });
  await runs.erase('3:1');
  t.same(records(taskd.RunErase), [
    { shard: 3, appId: 1, runs: [3] },
    { shard: 4, appId: 4, runs: [2] },
    { shard: 3, appId: 4, runs: [1] },
  ]);
});

t.test("an app's erasure searches by parent only for old runs, and for the callers of late children", async (t) => {
  const erased = (run: number) => ({ run: view(run, 'CANCELLED', { isErased: true }) });
  const late = { run: view(40, 'READY', { links: { caller: 30 } }) };
  for (const [ancestorsFrom, expected] of [
    [15, [10, 30]],
    [null, [30, 20, 10, 30]],
  ] as const) {
    const parents: number[] = [];
    const { runs } = scripted({
      'scheduler.appSettings': () => ({ ancestorsFrom }),
      'scheduler.listApps': () => ({ usedShards: [3] }),
      'history.searchRuns': () => ({}),
      'scheduler.searchRuns': ({ filter }: taskd.SearchRunsRequest) => {
        for (const { run, app } of filter!.parents ?? []) if (!app) parents.push(run!);
        return { runs: filter!.app ? [late, erased(30), erased(20), erased(10)] : [] };
      },
    });
    await runs.erasing((eraser) => eraser.eraseChildrenOf('shop', new Map([[3, 35]])));
    t.same(parents, expected);
  }
});
