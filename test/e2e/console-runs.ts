/** The part of console.long.test.ts that finds runs by their labels, and erases them. */

import { readFileSync } from 'node:fs';
import type { Page } from 'playwright-core';
import type { TaskdClient } from '../../src/client/client.js';
import { NonRetryable, task, Worker } from '../../src/worker/worker.js';
import { MemoryLogger } from '../support/rpc-pair.js';
import type { Test } from '../support/tap.js';
import { unversioned } from '../support/versions.js';
import { agree } from './console-rig.js';

/** Markup, a formula, and the characters that have a meaning in an address. */
const tenant = '=1+1,<img src=x>&a=b?#%';
const app = 'tenants';

/** `page` is signed in. `servers` is a connection string with the right `admin`. */
export async function findAndErase(t: Test, page: Page, client: TaskdClient, servers: string): Promise<void> {
  const worker = new Worker({
    ...{ servers, app, logger: new MemoryLogger() },
    processors: {
      order: (_, { call }) => call('pack', { processor: 'pack' }),
      pack: (_, { waitFor }) => waitFor('packed'),
      refund: () => Promise.reject(new NonRetryable('declined')),
    },
  });
  await worker.start();
  t.teardown(() => worker.stop());
  const submit = async (processor: string, tenant: string) =>
    (await client.runs.submit(app, { processor, arguments: 'secret', labels: { tenant } })).id;
  const [order, dead, other] = [
    await submit('order', tenant),
    await submit('refund', tenant),
    await submit('absent', 'b'),
  ];
  const elsewhere = await client.runs.submit('archive', { processor: 'absent', labels: { tenant } });
  await client.runs.result(dead);
  await client.dead.purge(dead);

  const button = (name: string) => page.getByRole('button', { name, exact: true });
  const visit = (path: string) => page.evaluate(`location.hash = '#/${path}'`);
  const rows = page.locator('.runs tbody tr');
  const rowCount = (count: number) => page.locator(`.runs tbody tr:nth-child(${count}):last-child`).waitFor();
  const dialog = page.getByRole('dialog');

  await visit(`runs/${order}`);
  await page.locator('tr[aria-current]').getByText('packed').waitFor();
  await button('Send a signal to the child “pack”').waitFor();
  t.equal(await button('Try now').count(), 0, 'a wait for a child cannot be cut short');
  await page.getByRole('link', { name: `tenant=${tenant}` }).click();
  await rowCount(2);
  await page.reload();
  await button(`Children of ${order}`).click();
  await rowCount(3);
  t.match(await rows.last().textContent(), /^pack.*waits for the signal "packed"/);
  t.equal(await button('Replay').count(), 0, 'a purged run cannot be replayed');
  t.equal(await page.locator('main img').count(), 0, 'a label stays text');
  const [file] = await Promise.all([page.waitForEvent('download'), button('Export CSV').click()]);
  t.match(readFileSync(await file.path(), 'utf8'), `,"tenant=${tenant}"\r\n`);

  await page.getByLabel('Label=value').fill('tenant = b');
  await page.keyboard.press('Enter');
  await rows.getByText(other, { exact: true }).waitFor();
  t.equal(await page.locator('#labels option').getAttribute('value'), `tenant=${tenant}`, 'seen labels are suggested');
  await page.goBack();
  await rows.getByText(order, { exact: true }).waitFor();
  await page.setViewportSize({ width: 375, height: 800 });
  t.ok((await rows.first().boundingBox())!.height < 66, 'on a phone a run takes two lines');
  await page.setViewportSize({ width: 1280, height: 800 });

  await page.getByLabel('Text in').fill('secret');
  await page.waitForURL(/text=secret/);
  await button('Many at once').click();
  await dialog.getByText('Text: secret').waitFor();
  await dialog.getByRole('button', { name: 'Cancel (1)' }).waitFor();
  await button('Close').click();
  await page.goBack();
  await button('Many at once').click();
  await dialog.getByLabel('Action').selectOption('erase');
  await dialog.getByRole('button', { name: 'Erase (3)' }).click();
  await dialog.getByText(', 0 remaining').waitFor();
  await dialog.getByText('Other apps have matching runs too: archive.').waitFor();
  await button('Close').click();
  await client.runs.erase(elsewhere.id);
  await visit(`apps/${app}/runs?label=tenant%3Dgone`);
  await page.getByText('No matching runs.').waitFor();
  await button('Many at once').click();
  await dialog.getByText('Matches: 0').waitFor();
  t.same(await dialog.getByRole('button').allTextContents(), ['Close'], 'there is nothing to cancel');
  await dialog.getByLabel('Action').selectOption('erase');
  await dialog.getByText('Deleted jobs that match').waitFor();
  const [sent] = await Promise.all([page.waitForRequest('**/bulk/runs'), button('Erase (0)').click()]);
  t.match(sent.postDataJSON(), { action: 'erase', labels: { tenant: 'gone' } });
  await dialog.getByText(', 0 remaining').waitFor();
  await button('Close').click();
  t.notOk((await client.runs.get(other)).isErased);
  await visit(`runs/${order}`);
  await page.getByRole('region', { name: 'Erased' }).waitFor();
  t.equal(await page.locator('main button').count(), 0, 'nothing can be done with an erased run');
  t.notMatch(await page.locator('main').textContent(), /secret|<img/);

  await visit(`apps/${app}/settings`);
  await page.getByLabel('Keep succeeded and cancelled runs for').fill('30d');
  await button('Save retention').click();
  await agree(page);
  await page.getByText('The retention is saved.').waitFor();
  t.strictSame(unversioned(await client.apps.retention(app)), { succeededMs: 30 * 86_400_000 });
  await button('Wipe now').click();
  await page.getByText('The erased data is gone').waitFor();
  await worker.stop();
  await button('Delete app').click();
  await page.getByLabel('Also erase all its runs').check();
  await dialog.getByText('Runs to erase: 1').waitFor();
  await page.getByLabel(`Type ${app} to confirm`).fill(app);
  await button('Delete and erase').click();
  await page.getByText('its runs are erased').waitFor();
  t.ok((await client.runs.get(other)).isErased);
  await visit(`audit?app=${app}`);
  for (const action of ['Erased run', 'Changed retention']) await page.getByText(action).first().waitFor();
}

/** A run that began by name has no labels until a worker of its task has computed them. */
export async function warnOfMissedRuns(t: Test, page: Page, client: TaskdClient, servers: string): Promise<void> {
  const app = 'unprepared';
  const send = task({ app, name: 'send', labels: (tenant: string) => ({ tenant }), run() {} });
  const worker = new Worker({ servers, tasks: [send], logger: new MemoryLogger() });
  t.teardown(() => worker.stop());
  await worker.start();
  await worker.drain();
  await client.runs.submit(app, { processor: 'send', arguments: 'acme' });
  const warning = 'the labels and keys of runs of send';
  const dialog = page.getByRole('dialog');
  await page.evaluate(`location.hash = '#/apps/${app}/runs?label=tenant%3Dacme'`);
  await page.getByText(warning).waitFor();
  await page.getByRole('button', { name: 'Many at once' }).click();
  await dialog.getByLabel('Action').selectOption('erase');
  await dialog.getByText('Deleted jobs that match').waitFor();
  t.equal(await dialog.getByText(warning).count(), 1, 'before the erasure');
  await dialog.getByRole('button', { name: 'Erase (0)' }).click();
  await dialog.getByText('the erasure is not complete').waitFor();
  await dialog.getByText(', 0 remaining').waitFor();
  t.equal(await dialog.getByText(warning).count(), 1, 'and after it');
  await client.apps.remove(app, { erase: true });
}
