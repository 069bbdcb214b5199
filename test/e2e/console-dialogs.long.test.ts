/** Each action of the console happens once, although its button is clicked twice and its answer is lost. */
import type { Locator } from 'playwright-core';
import { NonRetryable, type TaskContext, task, Worker } from '../../src/worker/worker.js';
import { poll } from '../support/poll.js';
import { MemoryLogger } from '../support/rpc-pair.js';
import t from '../support/tap.js';
import { openConsoleRig } from './console-rig.js';

const app = 'shop';
const { servers, client, open } = await openConsoleRig(t);
const page = await open('en-US', servers);
const dialog = page.getByRole('dialog');
const button = (name: string | RegExp, within: Locator = page.locator('main')) =>
  within.getByRole('button', { name, exact: true }).first();
const row = (hasText: string) => page.getByRole('row').filter({ hasText });
const shown = (text: string | RegExp) => page.getByText(text).first().waitFor();
async function visit(path: string): Promise<void> {
  await page.mouse.move(0, 0);
  await page.evaluate(`location.hash = '#/${path}'`);
}

let isMended = false;
const tasks = [
  task({ app, name: 'quick', run() {} }),
  task({ app, name: 'talk', run: (_: unknown, { waitFor }: TaskContext) => waitFor('go') }),
  task({
    ...{ app, name: 'fail' },
    async run(_: unknown, { step }: TaskContext) {
      await step('first', () => 1);
      if (!isMended) throw new NonRetryable('out of paper');
    },
  }),
];
const worker = new Worker({ servers, workerId: 'w', logger: new MemoryLogger(), tasks }).on('failed', () => {});
await worker.start();
t.teardown(() => worker.stop());
const ended = async (processor: string) =>
  (await client.runs.result((await client.runs.submit(app, { processor })).id)).id;
const runCount = async () => (await client.runs.list(app)).length;

/** How often each key was sent. The server gets each request, but the first two answers are lost. */
const sent = new Map<string, number>();
await page.route('**/api/v1/**', async (route) => {
  const key = route.request().headers()['idempotency-key'];
  if (key === undefined) return route.fallback();
  const times = (sent.get(key) ?? 0) + 1;
  sent.set(key, times);
  const response = await route.fetch();
  if (times === 1) return route.abort('connectionreset');
  return route.fulfill(times === 2 ? { status: 502, body: '<html>Bad Gateway</html>' } : { response });
});

/** Double-clicks the button, and then "Send again". The action must be one request, and create `runs` runs. */
function once(name: string, prepare: () => Promise<Locator>, outcome: string | RegExp, runs = 0): void {
  t.test(name, async (t) => {
    t.teardown(() => page.reload());
    const clicked = await prepare();
    const before = await runCount();
    sent.clear();
    await clicked.dblclick();
    await page.getByRole('alert').getByText('may or may not have been done: HTTP 502').waitFor();
    await page.getByRole('button', { name: 'Send again' }).dblclick();
    await shown(outcome);
    t.strictSame([...sent.values()], [3], 'requests');
    t.equal(await page.locator('[role=alert], .notice.bad').count(), 0, 'errors');
    t.equal((await runCount()) - before, runs, 'new runs');
  });
}

/** Opens the page, double-clicks the button that opens a dialog, and fills in its fields by their labels. */
async function inDialog(path: string, opener: Locator, fields: Record<string, string> = {}): Promise<Locator> {
  await visit(path);
  await opener.dblclick();
  for (const [label, value] of Object.entries(fields)) await dialog.getByLabel(label).first().fill(value);
  return dialog.locator('[type=submit]');
}
const onPage = async (path: string, name: string): Promise<Locator> => {
  await visit(path);
  return button(name);
};
const [job, settings, budgets] = [`apps/${app}/jobs/daily`, `apps/${app}/settings`, `apps/${app}/budgets`];

once(
  'a new job, whose name is trimmed',
  async () => {
    await visit('new-job');
    const fields = { app: ` ${app}`, name: 'daily ', processor: ' quick ', cron: '0 3 * * *' };
    for (const [name, value] of Object.entries(fields)) await page.locator(`form [name=${name}]`).fill(value);
    return button('Save');
  },
  'Runs of this job',
);
once(
  'an edited job',
  async () => {
    await visit(`apps/${app}/edit/daily`);
    await page.locator('form [name=timeoutMs]').fill('5s');
    return button('Save');
  },
  'Runs of this job',
);
once('Restore', () => inDialog(job, button('Restore')), 'Restore: 1 done');
once('Pause of a job', () => onPage(job, 'Pause'), 'Pause: 1 done');
once('Run of a job', () => inDialog(job, button('Run')), 'Succeeded', 1);
once('Run of a task', () => inDialog(`apps/${app}/tasks/quick`, button('Run')), 'Succeeded', 1);
once('Run again', async () => inDialog(`runs/${await ended('quick')}`, button('Run again')), 'Run again', 1);
once(
  'Backfill: a double click on Count only counts',
  async () => {
    const period = { From: '2025-01-01T00:00', To: '2025-01-04T00:00' };
    await (await inDialog(job, button('Backfill'), period)).dblclick({ delay: 200 });
    return button('Create runs (3)', dialog);
  },
  'Backfill: 3 done',
  3,
);
once('Replay', async () => onPage(`runs/${await ended('fail')}`, 'Replay'), 'Replay of', 1);
for (const name of ['Edit and replay', 'Replay from here'])
  once(name, async () => inDialog(`runs/${await ended('fail')}`, button(name)), 'Replay of', 1);
for (const name of ['Purge', 'Erase'])
  once(name, async () => inDialog(`runs/${await ended('fail')}`, button(name)), `${name}: 1 done`);
once(
  'Replay all',
  async () => {
    await poll(async () => (await client.dead.list(app)).length === 3);
    isMended = true;
    await inDialog('failures', button('Replay all'));
    return button(/\(3\)$/, dialog);
  },
  '3 done, 0 skipped',
  3,
);
once(
  'a signal',
  async () => {
    const { id } = await client.runs.submit(app, { processor: 'talk' });
    return inDialog(`runs/${id}`, button('Send a signal to the flow'), { Name: 'go ' });
  },
  'The signal go is stored',
);
once(
  'Many at once',
  async () => {
    await client.runs.submit(app, { processor: 'absent' });
    await inDialog(`apps/${app}/runs?processor=absent`, button('Many at once'));
    return button(/\(1\)$/, dialog);
  },
  '1 done, 0 skipped',
);
once(
  'Many at once, for jobs',
  async () => {
    await client.jobs.put('many', 'job', { processor: 'absent' });
    await (await inDialog('apps/many/jobs', button('Many at once'))).dblclick({ delay: 200 });
    return button(/\(1\)$/, dialog);
  },
  '1 done, 0 skipped',
);
once(
  'Delete of a dead record',
  async () => {
    await client.topics.create('orders', { partitions: 1 });
    for (const value of ['a', 'b', 'c']) await client.producer().send('orders', { value });
    const consumer = client.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    const consuming = consumer.run((_, context) => context.deadLetter('no address'));
    await poll(async () => (await client.deadRecords.list('billing')).length === 3);
    await Promise.all([consumer.close(), consuming]);
    return inDialog('groups/billing', button('Delete'));
  },
  'Delete: 1 done',
);
once('Replay all, for dead records', () => inDialog('groups/billing', button('Replay all')), 'Replay: 2 done');
once('Pause of a worker', () => inDialog(`apps/${app}/workers`, button('Pause')), 'Paused workers');
once('Pause of an app', () => inDialog(settings, button('Pause')), 'Resume');
once(
  'limits',
  async () => {
    await visit(settings);
    await page.getByLabel('Runs at the same time').fill('7');
    return button('Save limits');
  },
  'saved',
);
once(
  'retention',
  async () => {
    await visit(settings);
    await page.getByLabel('Keep succeeded and cancelled runs for').fill('30d');
    return inDialog(settings, button('Save retention'));
  },
  'The retention is saved',
);
once(
  'a calendar',
  () => inDialog(settings, button('New calendar'), { Name: ' off ', 'Days off': '12-25' }),
  'Saved off.',
);
once('Delete of a calendar', () => inDialog(settings, button('Delete', row('off'))), 'Delete: 1 done');
const limit = { 'at the same time': '2' };
once(
  'a budget',
  () => inDialog(budgets, button('New budget'), { Name: 'api', 'Per label': 'tenant', ...limit }),
  'Saved api',
);
once(
  'limits of a value',
  async () => {
    await (await onPage(budgets, 'Values (0)')).click();
    return inDialog(budgets, button('Set limits for a value'), { Value: 'acme', ...limit });
  },
  'Saved acme',
);
once('Delete of a budget', () => inDialog(budgets, button('Delete')), 'Delete: 1 done');
once(
  'a token',
  async () => {
    const submit = await inDialog('tokens', button('New access token'), { Name: 'robot' });
    await dialog.locator('.rights input').fill(app);
    return submit;
  },
  'taskd://',
);
once('Revoke', () => inDialog('tokens', button('Revoke', row('robot'))), 'Revoke: 1 done');

t.test('a refusal stands in its dialog, and is gone on the next page', async (t) => {
  await client.jobs.put(app, 'gone', { processor: 'quick' });
  await page.route(/\/jobs\/gone(\?|$)/, async (route) => {
    if (route.request().method() === 'GET') return route.fallback();
    await client.jobs.remove(app, 'gone');
    return route.continue();
  });
  await (await inDialog(`apps/${app}/jobs/gone`, button('Delete'))).click();
  t.match(await dialog.getByRole('alert').textContent(), /^gone: .*no job/);
  await visit('jobs');
  await page.getByRole('alert').waitFor({ state: 'detached' });
});

t.test('a lost answer is never reported as a plain refusal, or forgotten', async (t) => {
  t.teardown(() => page.reload());
  // With another key, the server knows nothing of the first try, as after its restart.
  let tries = 0;
  await page.route('**/calendars/lost', async (route) => {
    if (route.request().method() === 'GET') return route.fallback();
    const response = await route.fetch({ headers: { ...route.request().headers(), 'idempotency-key': `${++tries}` } });
    return tries === 1 ? route.abort() : route.fulfill({ response });
  });
  await (await inDialog(settings, button('New calendar'), { Name: 'lost', 'Days off': '12-24' })).click();
  t.match(await dialog.getByRole('alert').textContent(), /that try may have done this.*already a calendar/);
  await button('Back', dialog).click();

  await (await inDialog(job, button('Run'))).click();
  await button('Send again', dialog).waitFor();
  await page.keyboard.press('Escape');
  t.match(await page.locator('.notice.bad').textContent(), /may or may not have been done.*Check that/);
});

t.test('Escape asks before it discards what was typed, however often it is pressed', async (t) => {
  await inDialog(settings, button('New calendar'), { 'Days off': '12-24' });
  for (const answer of ['dismiss', 'dismiss', 'accept'] as const) {
    t.equal(await dialog.getByLabel('Days off').inputValue(), '12-24');
    await Promise.all([
      page.waitForEvent('dialog').then((question) => question[answer]()),
      page.keyboard.press('Escape'),
    ]);
    await dialog.waitFor({ state: answer === 'accept' ? 'hidden' : 'visible' });
  }
});

once('Delete of a job', () => inDialog(job, button('Delete')), 'Delete: 1 done');
once(
  'Delete app',
  async () => {
    await client.jobs.put('old', 'job', { processor: 'absent' });
    return inDialog('apps/old/settings', button('Delete app'), { 'Type old': 'old' });
  },
  /old.* deleted/,
);
