/** Settings from tasks, budgets for each tenant, payments, nested calls and replays of a release hold with this tree. */
import { join } from 'node:path';
import { ErrorCode } from '../../src/client/client.js';
import { task } from '../../src/worker/worker.js';
import { poll } from '../support/poll.js';
import { all, clusters, releasesFolder, releasesSince, times } from '../support/released-folders.js';
import { executeOverHttp, partnerOf, taskApps, taskFlows } from '../support/released-tasks.js';
import t, { type Test } from '../support/tap.js';
import { type Reopened, reopen } from './released-checks.js';

const weekMs = 7 * 86_400_000;
/** A key waits for a cancelled descendant for only an hour, so `times.reopenedMs` is too late. */
const reopenedMs = times.killedMs + 600_000;

interface Scene extends Reopened {
  readonly app: string;
  /** Returns the steps that this tree has executed since the last call, each with its input. */
  takeSteps(): string[];
  startFlows(app: string): Promise<unknown>;
}

async function payments(t: Test, { app, client, endOf, takeSteps }: Scene): Promise<void> {
  t.equal(await endOf(app, 'in a paid step'), 'new', 'the lost step frees its connection');
  t.has(await client.budgets.get(app, 'queries'), { spent: 2 }, 'both tries have paid');
  t.strictSame(takeSteps(), ['query orders'], 'nothing that was held back has started');
}

async function tenants(t: Test, { app, client: { runs, budgets }, idOf, endOf, takeSteps }: Scene): Promise<void> {
  const rate = (count: number) => ({ rate: { count, perMs: weekMs } });
  t.has(await budgets.get(app, 'plan'), { per: 'tenant', ownValues: 1, ...rate(10) });
  t.has(await budgets.get(app, 'plan', { for: 'acme' }), { own: rate(20), spent: 12, waiting: 1 });
  t.has(await budgets.get(app, 'plan', { for: 'globex' }), { spent: 7, waiting: 1 });
  const read = () =>
    Promise.all(
      ['step over budget', 'run over budget', 'throttled'].map(async (name) => runs.get(await idOf(app, name))),
    );
  let held = await read();
  // The worker attaches again when the shard gets the newest rules.
  await poll(async () => (held = await read()).every(({ waitReason }) => !waitReason?.code.endsWith('Worker')));
  t.has(
    held.map(({ waitReason }) => waitReason),
    [
      { code: 'stepPayment', name: 'ask' },
      { code: 'budgetRate', value: 'globex' },
      { code: 'budgetThrottled', value: 'initech' },
    ],
  );

  await budgets.put(app, 'plan', { for: 'acme', ...rate(27) });
  await endOf(app, 'step over budget');
  await budgets.put(app, 'plan', { per: 'tenant', ...rate(14) });
  await endOf(app, 'run over budget');
  await runs.retryNow(await idOf(app, 'throttled'));
  await endOf(app, 'throttled');
  t.strictSame(takeSteps(), ['ask acme', 'plain globex', 'plain initech']);
}

async function tasks(t: Test, { app, client, idOf, endOf, startWorker }: Scene): Promise<void> {
  const { apps, runs, dead, jobs } = client;
  const retrying = await runs.get(await idOf(app, 'retrying'));
  const settings = { attemptsMax: 2, delaysMs: [weekMs], timeoutMs: 600_000 };
  t.has(retrying, { state: 'RETRY_WAIT', progress: 0.25, settings }, "the run has its task's settings");

  const retry = { attemptsMax: 5 };
  const print = task({ app, name: 'print', retry, run: (_, { attemptsMax }) => attemptsMax });
  await startWorker(app, {}, { tasks: [print] });
  await runs.retryNow(retrying.id);
  t.equal(await endOf(app, 'retrying'), 5, 'the run began by name, so its retry follows the new task');
  const replay = await dead.replay(await idOf(app, 'out of attempts'));
  t.equal((await runs.result(replay.id)).value, 5, 'a replay gets those of the new task');

  t.has(await all(runs.search({ app, labels: { reason: 'audit' } })), [{ job: 'yearly' }], 'the labels of jobs.run');
  const { removed } = await jobs.sync(app, [], { set: 'web', prune: true });
  t.strictSame(removed, ['yearly'], 'a sync prunes only the job of its set');
  t.equal((await apps.stats(app)).refusedTotal, 1);
}

async function replays(t: Test, { app, client: { apps, runs, dead }, idOf, endOf, takeSteps }: Scene): Promise<void> {
  await t.rejects(dead.replay(await idOf(app, 'superseded')), { code: ErrorCode.CONFLICT, hint: 'superseded' });

  await apps.resume(app, { processor: 'notify' });
  t.strictSame(await endOf(app, 'corrected'), ['new', 'new']);
  t.strictSame(takeSteps(), ['send right', 'send right'], 'corrected arguments reach the dead children');
  t.strictSame((await runs.get(await idOf(app, 'corrected'))).labels, { fixed: 'address' });

  await runs.result((await dead.replay(await idOf(app, 'failed'))).id);
  t.strictSame(
    takeSteps(),
    ['send wrong', 'send wrong'],
    'a replay also retries the child that failed after its caller',
  );
}

async function cancels(t: Test, { app, client: { runs }, idOf, endOf, takeSteps, startFlows }: Scene): Promise<void> {
  t.has((await runs.get(await idOf(app, 'behind the cancelled'))).waitReason, { code: 'descendantEnd' });
  await startFlows(partnerOf(app));
  await endOf(app, 'behind the cancelled');
  t.strictSame(takeSteps(), ['refund leaf', 'plain next'], 'an ordered key waits for a grandchild in another app');

  const caller = await idOf(app, 'sparing');
  const child = (await runs.steps(caller))[0]!.child!.runId!;
  await runs.cancel(caller);
  await runs.signal(child, 'paid', 'in full');
  t.equal((await runs.result(child)).value, 'in full', 'a cancel spares a child that is not cancellable');
}

async function races(t: Test, { app, servers, client, idOf, endOf }: Scene): Promise<void> {
  await client.runs.signal(await idOf(app, 'raced'), 'last');
  await executeOverHttp(servers, app, 'race', (send, steps) => {
    const placeOf = (step: string): number => steps.find(({ name }) => name === step)!.place;
    return send('reports', { result: placeOf('b') < placeOf('a') ? 'b' : 'a' });
  });
  t.equal(await endOf(app, 'raced'), 'b', "an HTTP worker's race keeps its winner");
}

async function expiry(t: Test, { app, client: { runs } }: Scene): Promise<void> {
  const partner = partnerOf(app);
  await poll(async () => (await runs.withKey(partner, 'expired')) === undefined);
  const duplicate = await runs.submit(partner, { processor: 'nest', idempotencyKey: 'expired' });
  t.has(duplicate, { isDuplicate: true, state: 'SUCCEEDED' }, 'the key of an expired run has its state');
  const search = () => all(runs.search({ app, labels: { customer: 'c17' } }));
  await poll(async () => (await search()).length > 0);
  const [grandchild] = await search();
  await runs.erase(duplicate.id);
  t.equal((await runs.get(grandchild!.id)).isErased, true, 'an erasure reaches the descendant of expired runs');
}

for (const release of releasesSince('0.4.0')) {
  for (const { name, size } of clusters) {
    await t.test(`the tasks, payments and calls of ${release} hold: ${name}`, async (t) => {
      const reopened = await reopen(t, join(releasesFolder, release, `tasks-${name}`), size, reopenedMs);
      for (const app of taskApps) {
        const steps: string[] = [];
        const flows = taskFlows((step, input) => {
          steps.push(`${step} ${input}`);
          return 'new';
        });
        const startFlows = (app: string) => reopened.startWorker(app, flows);
        const scene = { ...reopened, app, startFlows, takeSteps: () => steps.splice(0) };
        await startFlows(app);
        // `payments` is first, because its run is the only one that continues by itself.
        for (const check of [payments, tenants, tasks, replays, cancels, races, expiry]) {
          await t.test(`${app}: ${check.name}`, (t) => check(t, scene));
        }
      }
    });
  }
}
