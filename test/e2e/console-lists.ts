/** The steps of console.long.test.ts that click on lists while the rows change. Each `page` is signed in. */
import type { Page } from 'playwright-core';
import type { TaskdClient } from '../../src/client/client.js';
import type { Test } from '../support/tap.js';

/** Clicks without moving the pointer. */
async function click(page: Page, clickCount = 1): Promise<void> {
  await page.mouse.down({ clickCount });
  await page.mouse.up({ clickCount });
}

export async function keepRowsInPlace(t: Test, page: Page, client: TaskdClient): Promise<void> {
  const submit = async () => (await client.runs.submit('rows', { processor: 'absent' })).id;
  const link = (id: string) => page.getByRole('link', { name: id, exact: true });
  const aimed = await submit();
  await page.evaluate(`location.hash = '#/apps/rows/runs?state=waiting'`);
  await page.getByRole('button', { name: 'Cancel run' }).hover();
  const other = await submit();
  await page.evaluate(`document.dispatchEvent(new Event('visibilitychange'))`);
  await page.getByText('The list has changed').or(link(other)).waitFor();
  await click(page);
  t.equal(await page.getByText('Cancel run: 1 done').textContent(), `Cancel run: 1 done (${aimed})`);
  await page.mouse.move(0, 0);
  await link(aimed).waitFor({ state: 'detached' });

  // Content above the list grows by one row, which moves the first row's button to the pointer.
  const newest = await submit();
  await page.evaluate(`document.dispatchEvent(new Event('visibilitychange'))`);
  await link(newest).waitFor();
  await page.getByRole('button', { name: 'Cancel run' }).last().hover();
  await page.evaluate(`{
    const [first, second] = [...document.querySelectorAll('td.buttons button')].map((b) => b.getBoundingClientRect());
    document.querySelector('.rows').style.paddingTop = second.top - first.top + 'px';
  }`);
  await click(page);
  await page.getByText('nothing was done').waitFor();
  t.equal((await client.runs.get(newest)).state, 'READY');
}

export async function ignoreDoubleClick(t: Test, page: Page, client: TaskdClient): Promise<void> {
  await client.jobs.put('twice', 'job', { processor: 'absent' });
  for (let i = 0; i < 2; i++) await client.runs.submit('twice', { processor: 'absent' });
  // Count in the page, so that the count is up to date as soon as a click has been handled.
  await page.evaluate(`{
    const original = fetch;
    window.writes = 0;
    window.fetch = (url, options) => {
      if (options.method !== 'GET') writes++;
      return original(url, options);
    };
  }`);
  await page.evaluate(`location.hash = '#/apps/twice/runs?state=waiting'`);
  await page.getByRole('button', { name: 'Cancel run' }).first().hover();
  await click(page);
  await page.locator('tr[data-gone], tbody tr:only-child').waitFor();
  await click(page, 2);
  t.equal(await page.evaluate('writes'), 1, 'only one run is cancelled');

  await page.evaluate(`location.hash = '#/apps/twice/jobs'`);
  await page.getByRole('button', { name: 'Pause' }).hover();
  await click(page);
  await page.getByRole('button', { name: 'Resume' }).waitFor();
  await click(page, 2);
  t.equal(await page.evaluate('writes'), 2, 'the job stays paused');
  await click(page);
  t.equal(await page.evaluate('writes'), 3, 'a separate click resumes it');
}
