/** The set `tasks-*` has settings from tasks, budgets for each tenant, payments, nested calls and corrected replays. */
import assert from 'node:assert/strict';
import type { Submission, TaskdClient } from '../../src/client/client.js';
import { executeOverHttp, partnerOf, type StepWork, taskApps, taskFlows } from '../../test/support/released-tasks.js';
import { until } from '../support/until.js';
import { type Recording, recordTwice } from './recording.js';
import { clientModule, type Life, workerModule } from './release.js';
import { childOf, fail, reaches, submitAs, throttle, WEEK_MS, waitsFor, waitsIn } from './runs.js';

const oldTaskStep: StepWork = (step, input) => {
  if (input === 'initech') throttle('plan');
  return step === 'send' ? fail('no such address') : 'old';
};

async function writeTenants(client: TaskdClient, app: string): Promise<void> {
  const { budgets, runs } = client;
  const submit = (name: string, tenant: string, run: Submission): Promise<string> =>
    submitAs(client, app, name, { ...run, arguments: tenant, labels: { tenant } });
  await budgets.put(app, 'plan', { per: 'tenant', rate: { count: 10, perMs: WEEK_MS } });
  await budgets.put(app, 'plan', { for: 'acme', rate: { count: 20, perMs: WEEK_MS } });
  await runs.result(await submit('step within budget', 'acme', { processor: 'ask' }));
  await waitsFor(client, await submit('step over budget', 'acme', { processor: 'ask' }), 'stepPayment');
  const paying = { processor: 'plain', uses: { plan: 7 } };
  await runs.result(await submit('run within budget', 'globex', paying));
  await submit('run over budget', 'globex', paying);
  await waitsFor(client, await submit('throttled', 'initech', paying), 'budgetThrottled');
  // A run without a tenant is refused.
  await assert.rejects(runs.submit(app, paying), { code: clientModule.ErrorCode.INVALID });
}

async function writeReplays(client: TaskdClient, app: string): Promise<void> {
  const { apps, dead, runs } = client;
  const retry = { attemptsMax: 1 };
  const newestWins = { processor: 'print', key: 'page-7', overlap: 'cancel-previous', retry } as const;
  for (const name of ['superseded', 'superseding']) await runs.result(await submitAs(client, app, name, newestWins));

  /** The second child fails after its caller. */
  const failWithChildren = async (name: string): Promise<string> => {
    const id = await submitAs(client, app, name, { processor: 'notify', arguments: 'wrong', retry });
    for (const child of [await childOf(client, id, 'first'), await childOf(client, id, 'second')]) {
      await runs.signal(child, 'approved');
      await reaches(client, child, 'DEAD');
      await reaches(client, id, 'DEAD');
    }
    return id;
  };
  await failWithChildren('failed');
  const corrected = await failWithChildren('corrected');
  await apps.pause(app, { processor: 'notify' });
  await dead.replay(corrected, { arguments: 'right', labels: { fixed: 'address' } });
}

/** Only HTTP workers store that their code got the outcomes in order. Here `b` wins a race against `a`. */
async function writeRace({ servers, client }: Life, app: string): Promise<void> {
  const id = await submitAs(client, app, 'raced', { processor: 'race' });
  const suspendIn = (...signals: string[]) =>
    executeOverHttp(servers, app, 'race', async (send) => {
      for (const name of signals) await send('waits', { name, inOrder: true });
      await send('suspensions');
    });
  await suspendIn('a', 'b');
  for (const name of ['b', 'a']) await client.runs.signal(id, name);
  await suspendIn('last');
  await waitsIn(client, id, 'last');
}

async function writeTasks(life: Life, app: string): Promise<void> {
  const { client, startWorker } = life;
  const { apps, jobs, runs } = client;
  const { task } = workerModule;
  const partner = partnerOf(app);
  const print = task({
    app,
    name: 'print',
    retry: { attemptsMax: 2, delaysMs: [WEEK_MS] },
    timeoutMs: 600_000,
    run: (_, { progress }) => {
      progress(0.25);
      fail('the printer is on fire');
    },
  });
  const workers = [
    await startWorker(app, taskFlows(oldTaskStep), { tasks: [print] }),
    await startWorker(partner, taskFlows(oldTaskStep)),
  ];

  // These are submitted by name, so their settings come from the worker's task.
  await reaches(client, await submitAs(client, app, 'retrying', { processor: 'print' }), 'RETRY_WAIT');
  const doomed = await submitAs(client, app, 'out of attempts', { processor: 'print' });
  await reaches(client, doomed, 'RETRY_WAIT');
  await runs.retryNow(doomed);
  await reaches(client, doomed, 'DEAD');

  await jobs.sync(app, [task({ app, name: 'yearly', cron: '0 0 1 1 *' })], { set: 'web' });
  await jobs.sync(app, [task({ app, name: 'monthly', cron: '0 0 1 * *' })], { set: 'billing' });
  await jobs.run(app, 'yearly', { labels: { reason: 'audit' } });

  await writeTenants(client, app);
  await writeReplays(client, app);
  await writeRace(life, app);

  const sparing = { processor: 'nest', arguments: { apps: [app], leaf: 'book', cancellable: false } };
  await waitsIn(client, await childOf(client, await submitAs(client, app, 'sparing', sparing)), 'paid');

  // This run and its child expire. Its grandchild stays.
  await apps.setRetention(partner, { succeededMs: 60_000, failedMs: 60_000 });
  const nested = { processor: 'nest', arguments: { apps: [partner, app], leaf: 'plain' }, labels: { customer: 'c17' } };
  await runs.result(await submitAs(client, partner, 'expired', nested));
  await Promise.all(workers.map((worker) => worker.stop()));
}

/** Kills the servers while an ordered key waits for a cancelled grandchild, and a step holds a budget. */
async function killInTasks({ servers, client, startWorker }: Life, app: string): Promise<void> {
  const { budgets, runs } = client;
  let endQuery: (() => void) | undefined;
  const hang = (): Promise<void> => new Promise((resolve) => (endQuery = resolve));
  const flows = taskFlows((step, input) => (step === 'query' ? hang() : oldTaskStep(step, input)));
  const worker = await startWorker(app, flows);
  const partnerWorker = await startWorker(partnerOf(app), flows);

  const inOrder = { key: 'trip-7', ordered: true };
  const nested = { ...inOrder, processor: 'abandon', arguments: { apps: [partnerOf(app)], leaf: 'book' } };
  const caller = await submitAs(client, app, 'abandoning', nested);
  const grandchild = await childOf(client, await childOf(client, caller));
  await waitsIn(client, grandchild, 'paid');
  await partnerWorker.stop();
  await runs.signal(caller, 'enough');
  await reaches(client, caller, 'SUCCEEDED');
  await reaches(client, grandchild, 'CANCELLING');
  const next = { ...inOrder, processor: 'plain', arguments: 'next' };
  await waitsFor(client, await submitAs(client, app, 'behind the cancelled', next), 'descendantEnd');

  await budgets.put(app, 'connections', { concurrency: 1 });
  await budgets.put(app, 'queries', { rate: { count: 10, perMs: WEEK_MS } });
  await submitAs(client, app, 'in a paid step', { processor: 'query', arguments: 'orders' });
  await until('the query has begun', () => endQuery !== undefined);
  await servers.stop('SIGKILL');
  endQuery!();
  await worker.stop();
}

export const recordTasks: Recording = recordTwice(taskApps, writeTasks, killInTasks);
