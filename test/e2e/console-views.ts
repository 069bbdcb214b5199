/** The part of console.long.test.ts on logs, graphs, and what the rights offer. Each `page` is signed in. */
import type { Page } from 'playwright-core';
import type { TaskdClient } from '../../src/client/client.js';
import type { Test } from '../support/tap.js';

const visit = (page: Page, path: string): Promise<unknown> => page.evaluate(`location.hash = '#/${path}'`);

export async function readLog(t: Test, page: Page, client: TaskdClient): Promise<void> {
  const { id } = await client.runs.submit('views', { processor: 'absent' });
  // A worker may log only 1,000 lines a second, so the pages of a long log are made here.
  const lines = Array.from({ length: 4_500 }, (_, i) => ({
    ...{ time: '2026-01-01T00:00:00Z', attempt: 1, source: 'log', progress: null },
    text: i === 6 || i === 4_400 ? `<img src=x> Timeout (a+b) in row ${i + 1}` : `row ${i + 1}`,
  }));
  await page.route(/\/logs(\?|$)/, (route) => {
    const from = Number(new URL(route.request().url()).searchParams.get('after'));
    const to = from + 700;
    return route.fulfill({ json: { lines: lines.slice(from, to), next: to < lines.length ? String(to) : null } });
  });
  await visit(page, `runs/${id}`);
  const log = page.getByRole('region', { name: 'Log' });
  const rows = log.locator('.log > div');
  const click = (name: string) => log.locator('button', { hasText: new RegExp(`^${name}$`) }).click();
  const shows = async (first: number, last: number): Promise<void> => {
    await log.getByText(`Lines ${first.toLocaleString('en')}–${last.toLocaleString('en')} of 4,500`).waitFor();
    await rows.first().waitFor();
    t.match(await rows.first().textContent(), new RegExp(`row ${first}$`));
    t.equal(await rows.count(), last - first + 1);
  };
  await shows(2_501, 4_500);
  await click('Previous page');
  await shows(501, 2_500);
  await click('Previous page');
  await shows(1, 500);
  await click('Newest');
  await shows(2_501, 4_500);

  await log.getByLabel('Search the log').fill('timeOUT (a+');
  await log.getByText('Matching lines 1–2 of 2').waitFor();
  t.same(await log.locator('mark').allTextContents(), ['Timeout (a+', 'Timeout (a+'], 'also a line that was not shown');
  t.equal(await log.locator('img').count(), 0);
  await click('7');
  await shows(1, 2_000);
  t.match(await log.locator('[aria-current]').textContent(), /row 7$/);
  await log.getByLabel('Search the log').fill('absent');
  await log.getByText('No line contains this text.').waitFor();
}

export async function fitGraph(t: Test, page: Page, client: TaskdClient): Promise<void> {
  const put = (name: string, after?: string[]) =>
    client.jobs.put('views', name, { processor: 'absent', ...(after && { after }) });
  await put('step0');
  for (let i = 1; i < 7; i++) await put(`step${i}`, [`step${i - 1}`]);
  await Promise.all([1, 2, 3].map((i) => put(`report${i}`, ['step6'])));
  await visit(page, 'apps/views/graph');
  const frame = page.locator('.graph > div');
  const overflow = () => frame.evaluate(({ scrollWidth, clientWidth }) => scrollWidth - clientWidth);
  t.equal(await overflow(), 0);
  t.equal((await page.locator('.box').first().boundingBox())!.width, 200, 'a long chain runs downward at full size');
  await page.setViewportSize({ width: 375, height: 800 });
  const actualSize = page.getByRole('button', { name: 'Actual size' });
  await actualSize.waitFor();
  t.equal(await overflow(), 0, 'on a phone');
  await actualSize.click();
  t.ok((await overflow()) > 0);
}

export async function followRights(t: Test, page: Page, client: TaskdClient): Promise<void> {
  await client.jobs.put('views', 'guarded', { processor: 'absent' });
  const open = async (rights: string[], path: string): Promise<void> => {
    await page.route('**/api/v1/session', (route) => route.fulfill({ json: { name: 'kim', rights } }));
    await visit(page, path);
    await page.reload();
  };
  const offered = async (...rights: string[]): Promise<string[]> => {
    await open(rights, 'apps/views/jobs/guarded');
    await page.getByRole('heading', { name: 'guarded' }).waitFor();
    return page.locator('header.title :is(button, .button)').allTextContents();
  };
  t.same(await offered('view', 'manage:other'), ['Graph']);
  t.same(await offered('submit:vie*'), ['Run', 'Graph']);
  t.same(await offered('manage:views'), ['Run', 'Pause', 'Graph', 'Edit', 'Delete']);
  await open(['view'], 'apps/views/edit/guarded');
  await page.getByText('This page needs the right manage:views.').waitFor();
  await visit(page, 'apps/views/jobs');
  await page.getByRole('link', { name: 'guarded' }).waitFor();
  t.equal(await page.locator('main table :is(input, button)').count(), 0, 'a viewer can select and change no row');
}
