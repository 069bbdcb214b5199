/**
 * Lets a release write data folders, and adds them to test/golden/releases/ with the answers that it gives for them.
 *   npm run build && node build/scripts/release-folders.js BUILT_CLONE_OF_THE_RELEASE && npm run format
 *
 * The servers, the client and the worker are the release's. The servers are started four times:
 * 1. They get the work of the apps `early` and `early-waits`, and enough runs to fill a file of the history.
 * 2. A day later, so that the logs begin new segments, they write checkpoints and delete the old segments.
 * 3. They get the work of `late` and `late-waits`, and are killed while a worker executes runs. The folders are packed.
 * 4. On the unpacked folders, they give the answers.
 *
 * A second set of folders, `flows-*`, has runs that are halfway through their steps. A third, `services-*`, has
 * budgets, throttles, ordered keys, output, labels and an erased run. A fourth, `tasks-*`, has settings from tasks,
 * budgets for each tenant, payments, nested calls and corrected replays. A fifth, `signals-*`, has decided and open races
 * of signals. A set that exists is kept.
 */

import assert from 'node:assert/strict';
import { once } from 'node:events';
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { basename, join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { silentLogger } from '../src/base/logger.js';
import type { RunState, Submission, TaskdClient } from '../src/client/client.js';
import type { DeclaredTask, Worker, WorkerOptions } from '../src/worker/worker.js';
import { packFolder, unpackFolder } from '../test/support/packed-folder.js';
import { flowApps, flows, flowsDueMs } from '../test/support/released-flows.js';
import {
  all,
  askLeased,
  askStored,
  clusters,
  releasesFolder,
  type Servers,
  startServers,
  times,
} from '../test/support/released-folders.js';
import { answering, serviceApps } from '../test/support/released-services.js';
import { signalApps, signalFlows } from '../test/support/released-signals.js';
import { executeOverHttp, partnerOf, type StepWork, taskApps, taskFlows } from '../test/support/released-tasks.js';
import { waitingApps, waitingProcessors } from '../test/support/released-waits.js';
import { until } from './support/until.js';

const DAY_MS = 86_400_000;
const WEEK_MS = 7 * DAY_MS;
/** A file of the history has 4,096 runs. */
const BULK_PARTS = 4_200;

if (process.argv.length !== 3) throw new Error('give the path of a built clone of the release');
const release = resolve(process.argv[2]!);
const load = createRequire(join(release, 'package.json'));
const clientModule: typeof import('../src/client/client.js') = load('taskd/client');
const workerModule: typeof import('../src/worker/worker.js') = load('taskd/worker');
const realNow = Date.now;

/** One start of the servers, with a client. */
interface Life {
  readonly servers: Servers;
  readonly client: TaskdClient;
  startWorker(app: string, processors: WorkerOptions['processors'], tasks?: readonly DeclaredTask[]): Promise<Worker>;
}

async function live(
  folders: string[],
  nowMs: number,
  work: (life: Life) => Promise<unknown>,
  preload = '',
): Promise<void> {
  Date.now = realNow;
  const offsetMs = nowMs - realNow();
  const servers = await startServers(release, folders, nowMs, preload);
  // Workers put their own time on the lines of a run's log.
  Date.now = () => realNow() + offsetMs;
  const common = { servers: servers.addresses, logger: silentLogger };
  const client = new clientModule.TaskdClient({ ...common, clientId: 'client-1' });
  const startWorker: Life['startWorker'] = async (app, processors, tasks) => {
    const worker = new workerModule.Worker({
      ...common,
      app,
      processors,
      ...(tasks && { tasks }),
      workerId: 'worker-1',
    });
    await worker.start();
    return worker;
  };
  try {
    await work({ servers, client, startWorker });
  } finally {
    await client.close();
    await servers.stop('SIGTERM');
  }
}

function reaches(client: TaskdClient, id: string, state: RunState): Promise<unknown> {
  return until(`run ${id} is ${state}`, async () => (await client.runs.get(id)).state === state);
}

function waitsIn({ runs }: TaskdClient, id: string, step: string): Promise<unknown> {
  return until(`run ${id} waits in ${step}`, async () => {
    const hasBegun = (await runs.steps(id)).some(({ name }) => name === step);
    return hasBegun && !['READY', 'RUNNING'].includes((await runs.get(id)).state);
  });
}

/** Throws an error whose stack has no paths of this machine. */
function fail(message: string): never {
  throw Object.assign(new Error(message), { stack: `Error: ${message}` });
}

/** Throttles for a week. The run's log gets the stack, so it must have no paths either. */
function throttle(budget?: string): never {
  throw Object.assign(new workerModule.Throttled(WEEK_MS, budget), { stack: '' });
}

/** No worker has the processor `pending`. The test brings one. */
const processors: WorkerOptions['processors'] = {
  echo: (value, { log, progress }) => {
    log(`got ${JSON.stringify(value)}`);
    progress(0.5, 'half');
    return value;
  },
  fail: () => fail('the printer is on fire'),
  hang: (_value, { signal }) => once(signal, 'abort').then(() => fail('too slow')),
  count: (_value, { parts }) => parts,
};

async function writeJobs({ jobs, calendars, runs, apps }: TaskdClient, app: string): Promise<void> {
  const pending = (name: string) => ({ processor: 'pending', arguments: name });
  await apps.setLimits(app, { concurrency: 50, rate: { count: 1_000, perMs: 1_000 } });
  await calendars.put(app, 'holidays', ['12-25', '2026-03-03']);
  // These two fire at `times.dueMs`. The third would too, but for its calendar.
  await jobs.put(app, 'cron', { ...pending('cron'), cron: '0 12 3 3 *', zone: 'Europe/Berlin', priority: 7 });
  await jobs.put(app, 'interval', { ...pending('interval'), everyMs: DAY_MS, startMs: times.dueMs, missed: 'all' });
  await jobs.put(app, 'holiday', { ...pending('holiday'), cron: '0 11 3,4 3 *', calendars: ['holidays'] });
  await jobs.put(app, 'quartz', { ...pending('quartz'), cron: '0 0 6 L * ?', dialect: 'quartz', jitterMs: 60_000 });
  await jobs.update(app, 'quartz', { timeoutMs: 30_000, retry: { attemptsMax: 3, delaysMs: [1_000, 5_000] } });
  const limits = { key: 'customer-1', concurrency: 2, rate: { count: 5, perMs: 60_000 }, tags: ['gpu'] };
  await jobs.put(app, 'limited', { ...pending('limited'), ...limits, overlap: 'queue-all', queueMax: 5, paused: true });
  await jobs.put(app, 'removed', pending('removed'));
  await jobs.remove(app, 'removed');

  // The second run is refused, because the first one waits.
  await jobs.put(app, 'alone', { ...pending('alone'), overlap: 'skip' });
  await jobs.run(app, 'alone');
  await assert.rejects(jobs.run(app, 'alone'), { code: clientModule.ErrorCode.CONFLICT });

  // One fire creates a run, and the others are skipped.
  await jobs.put(app, 'fast', { ...pending('fast'), everyMs: 100, overlap: 'skip' });
  await until('fires are skipped', async () => (await jobs.get(app, 'fast')).skipped >= 2);
  await jobs.pause(app, 'fast');

  // `report` has one of the two successes that it needs.
  await jobs.put(app, 'import', { processor: 'echo', arguments: { rows: 3 } });
  await jobs.put(app, 'report', { ...pending('report'), after: ['import', 'alone'] });
  await runs.result((await jobs.run(app, 'import')).id);
}

async function writeRuns(client: TaskdClient, app: string): Promise<void> {
  const { runs, dead } = client;
  const submit = async (run: Submission): Promise<string> => (await runs.submit(app, run)).id;
  const finish = async (run: Submission): Promise<string> => (await runs.result(await submit(run))).id;
  const oneAttempt = { retry: { attemptsMax: 1 } };

  await finish({
    processor: 'echo',
    arguments: { text: 'grüße' },
    idempotencyKey: 'order-17',
    idempotencyMs: 7 * DAY_MS,
  });
  await finish({ processor: 'hang', timeoutMs: 200, ...oneAttempt });
  await finish({ processor: 'fail', retry: { attemptsMax: 2, delaysMs: [10] } });
  await runs.result((await dead.replay(await finish({ processor: 'fail', arguments: 'replayed', ...oneAttempt }))).id);
  await dead.purge(await finish({ processor: 'fail', arguments: 'purged', ...oneAttempt }));
  await reaches(client, await submit({ processor: 'fail', retry: { delaysMs: [7 * DAY_MS] } }), 'RETRY_WAIT');
  await runs.cancel(await submit({ processor: 'pending', arguments: 'cancelled' }));
  await runs.result((await runs.map(app, { processor: 'echo', items: ['a', 'b'], summary: 'count' })).id);

  await submit({ processor: 'pending', arguments: 'scheduled', runAtMs: times.dueMs });
  await submit({ processor: 'pending', arguments: 'part', parts: 2 });
  for (const name of ['first with key', 'second with key']) {
    await submit({ processor: 'pending', arguments: name, key: 'customer-7', concurrency: 1 });
  }
}

async function writeRecords(client: TaskdClient, topic: string): Promise<void> {
  await client.topics.create(topic, { partitions: 2, retentionMs: 30 * DAY_MS });
  const producer = client.producer();
  const send = (value: string, more = {}) => producer.send(topic, { key: value, value, ...more });
  for (const value of ['a', 'b', 'c', 'poison']) await send(value, { headers: { source: 'script' } });
  await send('delayed a little', { delayMs: 200 });
  await send('delayed', { deliverAtMs: times.dueMs });
  await client.cancelDelayed((await send('cancelled', { deliverAtMs: times.dueMs })).delayedId!);

  let handled = 0;
  const consumer = client.consumer({ group: topic, topics: [topic], from: 'earliest', retry: { delaysMs: [] } });
  const running = consumer.run((record) => (record.text() === 'poison' ? fail('unreadable') : void handled++));
  await until('the group has read all', async () => handled === 4 && (await client.deadRecords.list(topic)).length > 0);
  await consumer.close();
  await running;
  await send('unread');
}

async function writeApp({ client, startWorker }: Life, app: string): Promise<void> {
  const worker = await startWorker(app, processors);
  await writeJobs(client, app);
  await writeRuns(client, app);
  await worker.stop();
  const everyByte = Uint8Array.from({ length: 256 }, (_, i) => i);
  await client.artifacts.putBytes(app, everyByte, { keepMs: 30 * DAY_MS });
  await writeRecords(client, app);
  const ended = (await client.runs.list(app)).filter(({ endedMs }) => endedMs > 0).length;
  await until('the history is complete', async () => (await all(client.runs.history({ app }))).length >= ended);
}

async function writeWaits({ client, startWorker }: Life, app: string): Promise<void> {
  const { apps, jobs, runs } = client;
  const submit = async (run: Submission): Promise<string> => (await runs.submit(app, run)).id;
  const untilDueMs = times.dueMs - Date.now();
  const worker = await startWorker(app, waitingProcessors('the release'));

  const approval = await submit({ processor: 'approve' });
  await runs.signal(approval, 'early', 'from the inbox');
  await waitsIn(client, approval, 'approved');
  await waitsIn(client, await submit({ processor: 'nap', arguments: untilDueMs }), 'nap');
  for (const value of ['replaced', 'newest']) {
    await submit({ processor: 'echo', arguments: value, debounce: { key: 'product-7', delayMs: untilDueMs } });
  }
  await runs.result(await submit({ processor: 'missed', startWithinMs: 100 }));
  await submit({ processor: 'expiring', startWithinMs: untilDueMs });
  await apps.pause(app, { processor: 'held' });
  await submit({ processor: 'held', arguments: 'resumed' });

  await jobs.put(app, 'first', { processor: 'echo', description: 'Reads the orders', owner: 'ann', externalId: '17' });
  await jobs.put(app, 'second', { processor: 'echo', strategy: 'failover-last' });
  await jobs.put(app, 'either', { processor: 'echo', after: ['first', 'second'], afterAny: true });
  await jobs.update(app, 'first', { owner: 'bob' });
  await worker.stop();
}

const oldStep = (_run: string, step: string): string => (step === 'flaky' ? fail('the bank is closed') : 'old');

async function submitFlow({ runs }: TaskdClient, app: string, name: string, processor: string): Promise<string> {
  const settings = { idempotencyKey: name, idempotencyMs: 7 * DAY_MS, retry: { delaysMs: [10] } };
  const waitMs = flowsDueMs - Date.now();
  return (await runs.submit(app, { ...settings, processor, arguments: { name, waitMs } })).id;
}

async function writeSuspendedFlows({ client, startWorker }: Life, app: string): Promise<void> {
  const worker = await startWorker(app, flows(oldStep));
  const leave = async (name: string, processor: string, step: string, ...votes: string[]): Promise<void> => {
    const id = await submitFlow(client, app, name, processor);
    for (const vote of votes) await client.runs.signal(id, 'vote', vote);
    await waitsIn(client, id, step);
  };
  await Promise.all([
    leave('sleeping', 'sleep', 'nap'),
    leave('waiting', 'wait', 'vote'),
    leave('timing out', 'timeOut', 'vote'),
    leave('after a race', 'race', 'nap', 'ann'),
    leave('with an inbox', 'vote', 'nap', 'ann', 'bob', 'cy'),
    leave('calling', 'call', 'child'),
    leave('retrying', 'retry', 'flaky'),
    leave('retrying in vain', 'retry', 'flaky'),
    leave('after a failure', 'recover', 'nap'),
    leave('not yet cancelled', 'undoFlaky', 'paid'),
  ]);
  for (const { id, processor } of await client.runs.list(app))
    if (processor === 'sleep') await waitsIn(client, id, 'nap');
  await worker.stop();
}

/** Kills the servers while runs execute a step, or undo their work. */
async function killInFlows({ servers, client, startWorker }: Life, app: string): Promise<void> {
  const slowSteps: (() => void)[] = [];
  const hang = (): Promise<void> => new Promise((resolve) => slowSteps.push(resolve));
  const worker = await startWorker(
    app,
    flows((run, step) => (step === 'slow' ? hang() : oldStep(run, step))),
  );
  const cancelled = async (name: string, processor: string): Promise<string> => {
    const id = await submitFlow(client, app, name, processor);
    await waitsIn(client, id, 'paid');
    await client.runs.cancel(id);
    return id;
  };
  await waitsIn(client, await cancelled('undoing, before a retry', 'undoFlaky'), 'flaky');
  await cancelled('undoing, in a step', 'undoSlow');
  await submitFlow(client, app, 'in a step', 'work');
  await until('both slow steps have begun', () => slowSteps.length === 2);
  await servers.stop('SIGKILL');
  for (const end of slowSteps) end();
  await worker.stop();
}

async function writeSignals({ client, startWorker }: Life, app: string): Promise<void> {
  const submit = (name: string, processor: string): Promise<string> => submitFlow(client, app, name, processor);
  /** A text is the signal's key and value, and begins with its name. */
  const send = async (id: string, ...texts: string[]): Promise<void> => {
    for (const text of texts) await client.runs.signal(id, text.split(' ')[0]!, text, { idempotencyKey: text });
  };
  const fromInbox = await submit('decided from the inbox', 'decide');
  await send(fromInbox, 'reject', 'approve');
  const worker = await startWorker(app, signalFlows('old'));
  const leave = async (name: string, processor: string, step: string, ...texts: string[]): Promise<string> => {
    const id = await submit(name, processor);
    await waitsIn(client, id, step);
    await send(id, ...texts);
    return id;
  };
  const [unseen, decided] = await Promise.all([
    leave('decided without a worker', 'decide', 'reject'),
    leave('decided in open waits', 'decide', 'reject', 'reject', 'approve'),
    leave('decided by the timer', 'decideSoon', 'nap', 'approve'),
    leave('before its race', 'decideLater', 'nap', 'reject', 'approve'),
    leave('open, with an inbox', 'decideAndRead', 'reject', 'note 1', 'unknown', 'note 2'),
  ]);
  for (const id of [fromInbox, decided]) await waitsIn(client, id, 'nap');
  await worker.drain();
  await send(unseen, 'reject', 'approve');
}

async function writeServices({ client, startWorker }: Life, app: string): Promise<void> {
  const { apps, budgets, runs } = client;
  const work = (name: string): void => {
    if (name === 'throttled') throttle();
    if (name === 'first') fail('the endpoint is down');
  };
  const worker = await startWorker(app, { work, answer: answering('the release') });
  const submit = async (name: string, settings: Partial<Submission>): Promise<string> => {
    const run = { processor: 'work', arguments: name, idempotencyKey: name, idempotencyMs: WEEK_MS, ...settings };
    return (await runs.submit(app, run)).id;
  };
  await apps.setRetention(app, { succeededMs: WEEK_MS, failedMs: 2 * WEEK_MS });
  await budgets.put(app, 'tokens', { rate: { count: 10, perMs: WEEK_MS } });
  const labels = { tenant: 'acme' };
  await runs.result(await submit('within budget', { labels, uses: { tokens: 7 } }));
  await submit('over budget', { labels, uses: { tokens: 7 } });
  await runs.erase((await runs.result(await submit('erased', { labels }))).id);

  const throttled = await submit('throttled', { key: 'busy' });
  await until('the key is throttled', async () => (await runs.get(throttled)).waitReason?.code === 'keyThrottled');
  await submit('behind the throttle', { key: 'busy' });

  const inOrder = { key: 'invoice-7', ordered: true, retry: { delaysMs: [WEEK_MS] } };
  await reaches(client, await submit('first', inOrder), 'RETRY_WAIT');
  for (const name of ['second', 'third']) await submit(name, inOrder);

  const answered = await submit('answered', { processor: 'answer' });
  await runs.signal(answered, 'more');
  await runs.result(answered);
  await waitsIn(client, await submit('answering', { processor: 'answer' }), 'more');
  await worker.stop();
}

/** Submits a run with `name` as its idempotency key, by which the test finds it. */
async function submitAs({ runs }: TaskdClient, app: string, name: string, run: Submission): Promise<string> {
  return (await runs.submit(app, { ...run, idempotencyKey: name, idempotencyMs: WEEK_MS })).id;
}

function waitsFor({ runs }: TaskdClient, id: string, code: string): Promise<unknown> {
  return until(`run ${id} waits for ${code}`, async () => {
    const { state, waitReason } = await runs.get(id);
    return state !== 'RUNNING' && waitReason?.code === code;
  });
}

async function childOf({ runs }: TaskdClient, id: string, call = 'child'): Promise<string> {
  const find = async () => (await runs.steps(id)).find(({ name }) => name === call)?.child?.runId;
  await until(`run ${id} has called ${call}`, async () => Boolean(await find()));
  return (await find())!;
}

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
    await startWorker(app, taskFlows(oldTaskStep), [print]),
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
  const nested = { ...inOrder, processor: 'nest', arguments: { apps: [app, partnerOf(app)], leaf: 'book' } };
  const cancelled = await submitAs(client, app, 'cancelled', nested);
  const child = await childOf(client, cancelled);
  const grandchild = await childOf(client, child);
  await waitsIn(client, grandchild, 'paid');
  await partnerWorker.stop();
  await runs.cancel(cancelled);
  for (const id of [cancelled, child]) await reaches(client, id, 'CANCELLED');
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

async function writeBulk({ client, startWorker }: Life): Promise<void> {
  const worker = await startWorker('bulk', { nothing: () => {} });
  await client.runs.result((await client.runs.submit('bulk', { processor: 'nothing', parts: BULK_PARTS })).id);
  await worker.stop();
}

const filesIn = (folder: string): string[] => readdirSync(folder, { recursive: true, encoding: 'utf8' });

/** Code that makes a server clean small logs. By default, it waits for 50,000 records or 32 MiB. */
function eagerCleaner(): string {
  const built = join(release, 'build', 'src');
  const file = filesIn(built).find((path) => basename(path) === 'cleaner.js');
  assert(file !== undefined, `${built} has no cleaner.js: adapt eagerCleaner() to this release`);
  const pace = { checkMs: 200, roundMs: 2_000, records: -1e9, gainBytes: 1, freedPerCopied: 0 };
  const url = JSON.stringify(pathToFileURL(join(built, file)));
  // The bundle has its own copy of the pace. This variable makes bin/taskd.cjs load the modules instead. Node.js has read
  // it by then, so it records no coverage.
  const unbundle = "process.env.NODE_V8_COVERAGE = 'unused';";
  return `${unbundle} Object.assign((await import(${url})).cleanerPace, ${JSON.stringify(pace)});`;
}

async function awaitTrim({ client }: Life, folders: readonly string[]): Promise<void> {
  const { topicId } = await client.topics.describe('taskd.jobs');
  const files = () => folders.flatMap((folder) => filesIn(join(folder, 'data', String(topicId))));
  await until('the first segments are deleted', async () => !files().some((path) => /\b0+\.log$/.test(path)));
}

async function killAtWork({ servers, client, startWorker }: Life): Promise<void> {
  let letGo = (): void => {};
  const killed = new Promise<void>((resolve) => (letGo = resolve));
  const worker = await startWorker('leased', { stubborn: () => killed });
  for (const isCancelled of [false, true]) {
    const { id } = await client.runs.submit('leased', { processor: 'stubborn' });
    await reaches(client, id, 'RUNNING');
    if (isCancelled) await client.runs.cancel(id);
  }
  await Promise.all([
    client.runs.submit('late', { processor: 'pending', arguments: 'last before the kill' }),
    client.producer().send('late', { value: 'last before the kill' }),
  ]);
  await servers.stop('SIGKILL');
  letGo();
  await worker.stop();
}

/** Has the release write `folders`. The names of the resulting files begin with `prefix`. */
async function record(folders: string[], prefix: string): Promise<void> {
  await live(folders, times.dayBeforeMs, async (life) => {
    await writeBulk(life);
    await writeApp(life, 'early');
    await writeWaits(life, waitingApps[0]);
  });
  await live(folders, times.killedMs - 600_000, (life) => awaitTrim(life, folders), eagerCleaner());
  await live(folders, times.killedMs, async (life) => {
    await writeWaits(life, waitingApps[1]);
    await writeApp(life, 'late');
    await killAtWork(life);
  });
  for (const [i, folder] of folders.entries()) {
    const packed = `${prefix}-${i + 1}.bin`;
    packFolder(folder, packed);
    rmSync(folder, { recursive: true });
    unpackFolder(packed, folder);
  }
  await live(folders, times.reopenedMs, async ({ client }) => {
    const answers = { leased: await askLeased(client), stored: await askStored(client) };
    writeFileSync(`${prefix}.json`, JSON.stringify(answers));
  });
}

type Work = (life: Life, app: string) => Promise<unknown>;

/**
 * Records a set in which two apps get the same work. The first app's is in the checkpoints, and the second app's is only
 * in the logs. `kill` must kill the servers.
 */
function recordTwice([early, late]: readonly [string, string], write: Work, kill: Work): typeof record {
  return async (folders, prefix) => {
    await live(folders, times.dayBeforeMs, async (life) => {
      // Both shards need records that the cleaner can drop.
      await writeApp(life, 'early');
      await writeApp(life, 'late');
      await write(life, early);
    });
    await live(folders, times.killedMs - 900_000, (life) => kill(life, early));
    await live(folders, times.killedMs - 600_000, (life) => awaitTrim(life, folders), eagerCleaner());
    await live(folders, times.killedMs, async (life) => {
      await write(life, late);
      await kill(life, late);
    });
    for (const [i, folder] of folders.entries()) packFolder(folder, `${prefix}-${i + 1}.bin`);
  };
}

const { version } = JSON.parse(readFileSync(join(release, 'package.json'), 'utf8'));
const target = join(releasesFolder, version);
mkdirSync(target, { recursive: true });
for (const { name, size } of clusters) {
  for (const [set, write] of [
    [name, record],
    [`flows-${name}`, recordTwice(flowApps, writeSuspendedFlows, killInFlows)],
    [`services-${name}`, recordTwice(serviceApps, writeServices, ({ servers }) => servers.stop('SIGKILL'))],
    [`tasks-${name}`, recordTwice(taskApps, writeTasks, killInTasks)],
    [`signals-${name}`, recordTwice(signalApps, writeSignals, ({ servers }) => servers.stop('SIGKILL'))],
  ] as const) {
    const prefix = join(target, set);
    if (existsSync(`${prefix}-1.bin`)) continue;
    const temporary = mkdtempSync(join(tmpdir(), 'taskd-release-'));
    const folders = Array.from({ length: size }, (_, i) => join(temporary, String(i + 1)));
    try {
      await write(folders, prefix);
    } finally {
      rmSync(temporary, { recursive: true, force: true });
    }
    process.stdout.write(`wrote ${prefix}*\n`);
  }
}
