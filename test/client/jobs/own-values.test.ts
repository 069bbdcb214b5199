/** Runs that start from a dead letter or a job, with arguments and labels of their own. */
import { ErrorCode, type TaskdClient } from '../../../src/client/client.js';
import { asEncoded } from '../../../src/model/values/encoded.js';
import { NonRetryable, type TaskContext } from '../../../src/worker/worker.js';
import { onStage, range } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';

const app = 'a';
const large = 'x'.repeat(100_000);
const invalid = (message: RegExp) => ({ code: ErrorCode.INVALID, message });
const eightLabels = Object.fromEntries(range(8).map((i) => [`l${i}`, 'v']));

function check(given: unknown): unknown {
  if (String(given).startsWith('bad')) throw new NonRetryable('bad arguments');
  return given === undefined ? 'none' : String(given).slice(0, 8);
}

async function ended({ runs }: TaskdClient, submission: object): Promise<string> {
  const { id } = await runs.submit(app, { processor: 'check', arguments: 'bad', ...submission });
  return (await runs.result(id)).id;
}

t.test('a replay takes new arguments of any size, and passes them on to the next one', (t) =>
  onStage(async ({ client, worker, outage }) => {
    const { runs, dead, audit } = client;
    await worker({ check });
    const first = await ended(client, { labels: { tenant: 'acme', team: 'web' } });
    const second = await dead.replay(first, { arguments: `bad${large}`, labels: { team: 'shop', fixed: 'once' } });
    await runs.result(second.id);
    await outage(100);
    const third = await dead.replay(second.id);
    await runs.result(third.id);
    const labels = { fixed: 'once', team: 'shop', tenant: 'acme' };
    t.match(await runs.get(third.id), { labels, argumentsArtifact: /^sha256:/, arguments: { length: 100_005 } });
    const last = await dead.replay(third.id, { arguments: 'good' });
    t.match(await runs.result(last.id), { value: 'good', labels, replayOf: third.id, argumentsArtifact: undefined });
    t.equal(Buffer.from((await runs.get(first)).arguments).toString(), '"bad"');
    const entryOfLast = async () => (await audit.list({ app })).entries.find(({ run }) => run === last.id);
    t.match(await entryOfLast(), { action: 'run.start', after: { payload: { length: 6 } } });
    await runs.erase(last.id);
    t.match(await entryOfLast(), { action: 'run.erase' });
    const none = await dead.replay(await ended(client, {}), { arguments: asEncoded(new Uint8Array(0)) });
    t.equal((await runs.result(none.id)).value, 'none');
  }),
);

t.test('a refused correction leaves the dead letter', (t) =>
  onStage(async ({ client, worker }) => {
    const { dead, runs, budgets } = client;
    await worker({ check });
    const full = await ended(client, { labels: eightLabels });
    await t.rejects(dead.replay(full, { labels: { more: 'v' } }), invalid(/9 labels with the 8 of its dead letter/));
    await t.rejects(dead.replay(full, { labels: { 'a=b': 'v' } }), invalid(/a=b/));
    await t.rejects(dead.replay(full, { args: 1 } as never), invalid(/did you mean arguments/));
    await dead.replay(full, { labels: { l0: 'other' } });

    const parent = await ended(client, { parts: 1 });
    for await (const part of runs.parts(parent))
      await t.rejects(dead.replay(part.id!, { arguments: 1 }), invalid(/share their arguments/));
    await t.rejects(dead.replay(parent, { arguments: 1 }), invalid(/share their arguments/));

    await budgets.put(app, 'calls', { concurrency: 5 });
    const unlabelled = await ended(client, { uses: { calls: 1 } });
    await budgets.remove(app, 'calls');
    await budgets.put(app, 'calls', { concurrency: 5, per: 'tenant' });
    await t.rejects(dead.replay(unlabelled, { arguments: 'good' }), invalid(/label "tenant"/));
    const { id } = await dead.replay(unlabelled, { arguments: 'good', labels: { tenant: 'acme' } });
    t.equal((await runs.result(id)).value, 'good');
  }),
);

t.test("an item keeps its new arguments in its map's replay, and a summary takes the map's", (t) =>
  onStage(async ({ client: { runs, dead }, worker }) => {
    await worker({ check });
    const map = await runs.result((await runs.map(app, { processor: 'check', items: ['bad'] })).id);
    await t.rejects(dead.replay(map.id, { arguments: 1 }), invalid(/map without a summary/));
    for await (const part of runs.parts(map.id))
      await runs.result((await dead.replay(part.id!, { arguments: `bad${large}` })).id);
    const again = await runs.result((await dead.replay(map.id)).id);
    for await (const part of runs.parts(again.id)) t.equal((await runs.get(part.id!)).arguments.length, 100_005);

    const summed = await runs.map(app, { processor: 'check', items: [1], summary: 'check', arguments: 'bad' });
    await runs.result(summed.id);
    t.equal((await runs.result((await dead.replay(summed.id, { arguments: 'good' })).id)).value, 'good');
  }),
);

t.test('new arguments reach the dead descendants, whose finished steps stay', (t) =>
  onStage(async ({ client, worker }) => {
    const did: string[] = [];
    const passTo =
      (processor: string, childApp: string) =>
      async (given: unknown, { step, call }: TaskContext) => {
        await step('first', () => void did.push(processor));
        return call('next', { processor, app: childApp, arguments: given as string });
      };
    await worker({ top: passTo('middle', app), middle: passTo('check', 'b') });
    await worker({ check }, { app: 'b' });
    const { id } = await client.dead.replay(await ended(client, { processor: 'top' }), { arguments: 'good' });
    t.equal((await client.runs.result(id)).value, 'good');
    t.strictSame(did, ['middle', 'check']);
  }),
);

t.test('a run and a backfill of a job take arguments and labels', (t) =>
  onStage(async ({ client: { runs, jobs }, worker, now }) => {
    await worker({ check });
    const job = { processor: 'check', arguments: 'usual', everyMs: 60_000, paused: true };
    await jobs.put(app, 'j', { ...job, labels: { team: 'web', tenant: 'own' } });
    const labels = { team: 'web', tenant: 'acme' };
    const { id } = await jobs.run(app, 'j', { labels: { tenant: 'acme' } });
    t.match(await runs.result(id), { value: 'usual', labels });
    const period = { fromMs: now() - 240_000, toMs: now() - 60_000 };
    const filled = await jobs.backfill(app, 'j', period, { arguments: large, labels: { tenant: 'acme' } });
    t.ok(filled.length > 1);
    for (const each of filled) t.match(await runs.result(each.id), { value: 'xxxxxxxx', labels });

    const tooMany = invalid(/10 labels with the 2 of its job/);
    await t.rejects(jobs.run(app, 'j', { labels: eightLabels }), tooMany);
    await t.rejects(jobs.backfill(app, 'j', period, { labels: eightLabels }), tooMany);
    await t.rejects(jobs.run(app, 'absent', { labels }), { code: ErrorCode.NOT_FOUND });
    const day = { ...period, fromMs: now() - 86_400_000 };
    await t.rejects(jobs.backfill(app, 'j', day, { arguments: 'x'.repeat(60_000) }), { code: ErrorCode.TOO_LARGE });
  }),
);

t.test('a correction reaches a dead child also through a later replay, and if it has only labels', (t) =>
  onStage(async ({ client, worker, outage }) => {
    const { runs, dead } = client;
    let isBroken = false;
    await worker({
      check: (given, { labels }) => `${check(given)} ${labels['tenant'] === 'right' ? 'right' : check('bad')}`,
      flow: (given, { call }: TaskContext) =>
        isBroken ? check('bad') : call('child', { processor: 'check', arguments: given }),
    });
    const replayed = async (id: string, options = {}) => runs.result((await dead.replay(id, options)).id);
    const labels = { tenant: 'right' };
    const first = await ended(client, { processor: 'flow', labels });
    isBroken = true;
    const second = await replayed(first, { arguments: 'good' });
    isBroken = false;
    await outage(100);
    t.match(await replayed(second.id), { value: 'good right' });
    const unlabelled = await ended(client, { processor: 'flow', arguments: 'good', labels: { tenant: 'wrong' } });
    t.match(await replayed(unlabelled, { labels }), { value: 'good right' });
  }),
);
