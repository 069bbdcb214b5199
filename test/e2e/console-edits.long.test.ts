/** Forms in a browser, while a colleague changes the same things. */
import type { Page } from 'playwright-core';
import { task, Worker } from '../../src/worker/worker.js';
import { MemoryLogger } from '../support/rpc-pair.js';
import t from '../support/tap.js';
import { agree, openConsoleRig } from './console-rig.js';

const { client, servers, open } = await openConsoleRig(t);
const { apps, budgets, calendars, jobs } = client;
const page = await open('en', servers);
const dialog = page.getByRole('dialog');
const rate = { count: 7, perMs: 1_000 };

async function visit(path: string, of: Page = page): Promise<void> {
  await of.goto('about:blank');
  await of.goto(`${home}#/apps/${path}`);
}
const home = page.url().split('#')[0];
const click = (name: string): Promise<void> => page.getByRole('button', { name, exact: true }).first().click();
const refused = (hasText: string): Promise<void> => page.getByRole('alert').filter({ hasText }).waitFor();
const field = (name: string) => page.locator(`main [name=${name}], dialog [name=${name}]`).last();

t.test('a budget and the limits of a value', async (t) => {
  await budgets.put('b', 'plan', { per: 'tenant', concurrency: 1 });
  await visit('b/budgets');
  await click('Edit');
  await field('concurrency').fill('2');
  await budgets.put('b', 'plan', { per: 'tenant', concurrency: 3, rate });
  await click('Save');
  await refused('replaces their value: 3');
  t.match(await budgets.get('b', 'plan'), { concurrency: 3 });
  // A program that starts puts the same limits again, which is no change.
  await budgets.put('b', 'plan', { per: 'tenant', concurrency: 3, rate });
  await agree(page);
  t.match(await budgets.get('b', 'plan'), { per: 'tenant', concurrency: 2, rate });

  await click('Edit');
  await budgets.remove('b', 'plan');
  await click('Save');
  await refused('deleted in the meantime');
  t.same(await budgets.list('b'), []);
  await agree(page);

  await page.locator('[aria-expanded]', { hasText: 'alues' }).click();
  await page.locator('.budget-values .filters [type=button]').click();
  await dialog.locator('input').first().fill('acme');
  await field('concurrency').fill('4');
  await budgets.put('b', 'plan', { for: 'acme', concurrency: 5 });
  await click('Save');
  await refused('acme already has limits of its own');
  await dialog.locator('input').first().fill('bolt');
  await agree(page);
  t.match((await budgets.values('b', 'plan')).values, [{ concurrency: 5 }, { concurrency: 4 }]);
});

t.test("a calendar, and an app's limits and retention", async (t) => {
  await calendars.put('s', 'off', ['01-01', '05-01']);
  await visit('s/settings');
  await click('Edit');
  await dialog.locator('textarea').first().fill('01-01\n05-01\n12-25');
  await calendars.put('s', 'off', ['01-01', '10-01']);
  await click('Save');
  await refused('changed in the meantime');
  await agree(page);
  t.same(await calendars.get('s', 'off'), ['01-01', '10-01', '12-25'], 'both edits of the list count');

  await click('New calendar');
  await dialog.locator('input').fill('fresh');
  await calendars.put('s', 'fresh', ['02-02']);
  await click('Save');
  await refused('There is already a calendar fresh');
  await click('Back');

  await field('concurrency').fill('2');
  await apps.setLimits('s', { rate });
  await click('Save limits');
  await refused('changed in the meantime');
  await click('Save limits');
  await page.getByText('limits are saved').waitFor();
  t.match(await apps.limits('s'), { concurrency: 2, rate });

  const retention = page.locator('form.limits').last();
  await retention.locator('input').first().fill('1d');
  await apps.setRetention('s', { failedMs: 60_000 });
  await retention.locator('[type=submit]').click();
  await agree(page);
  await refused('changed in the meantime');
  await retention.locator('[type=submit]').click();
  await agree(page);
  t.match(await apps.retention('s'), { succeededMs: 86_400_000, failedMs: 60_000 });
});

t.test('a job that was deleted', async (t) => {
  const { version } = await jobs.put('j', 'gone', { processor: 'p' });
  await visit('j/edit/gone');
  await field('priority').fill('3');
  await jobs.remove('j', 'gone');
  await click('Save');
  await refused('deleted in the meantime');
  await jobs.restore('j', 'gone', version);
  await click('Save');
  await page.waitForURL(/jobs\/gone$/);
  t.equal((await jobs.get('j', 'gone')).priority, 3);
});

t.test('the form of a job that is declared in code says what a deploy does, and that is so', async (t) => {
  const deploy = async (app: string, cron: string, jobSet?: string): Promise<void> => {
    const tasks = [task({ app, name: 'daily', cron, run: () => {} })];
    const worker = new Worker({ servers, tasks, logger: new MemoryLogger(), ...(jobSet && { jobSet }) });
    await worker.start();
    await worker.stop();
  };
  for (const [app, jobSet, note, cronAfterwards] of [
    ['in-set', 'web', 'The next deploy undoes your changes', '0 3 1 1 *'],
    ['of-task', undefined, 'override the code, also after a deploy', '0 2 1 1 *'],
  ] as const) {
    await deploy(app, '0 1 1 1 *', jobSet);
    await visit(`${app}/edit/daily`);
    await page.getByText(note).waitFor();
    await field('cron').fill('0 2 1 1 *');
    await click('Save');
    await page.waitForURL(/jobs\/daily$/);
    await deploy(app, '0 3 1 1 *', jobSet);
    t.equal((await jobs.get(app, 'daily')).cron, cronAfterwards, app);
  }
});

t.test('removing jobs names those that depend on them', async (t) => {
  await jobs.put('d', 'load-a', { processor: 'p', sharedWith: ['other'] });
  await jobs.put('d', 'load-b', { processor: 'p', after: ['load-a'] });
  await jobs.put('d', 'report', { processor: 'p', after: ['load-b'] });
  await jobs.put('other', 'copy', { processor: 'p', after: [{ app: 'd', job: 'load-a' }] });
  const named = (): Promise<string> => dialog.getByText('in vain').innerText();
  await visit('d/jobs/load-a');
  await click('Delete');
  t.match(await named(), /\(2\): load-b, other\/copy$/);

  await visit('d/jobs');
  for (const name of ['load-a', 'load-b']) await page.getByRole('checkbox', { name }).check();
  await page.getByRole('toolbar').getByRole('button', { name: 'Delete' }).click();
  t.match(await named(), /\(2\): report, other\/copy$/);
  await click('Back');

  await click('Many at once');
  await dialog.locator('select').selectOption('remove');
  await dialog.getByLabel('stands for any text').fill('load-*');
  await dialog.locator('[type=submit]').click();
  t.match(await named(), /\(2\): d\/report, other\/copy$/);
});
