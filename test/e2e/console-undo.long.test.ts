/** Cancels runs that undo their steps, in Chromium. */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { browserMissing, startBrowser } from '../../scripts/support/browser.js';
import { freePort, startTaskd } from '../../scripts/support/programs.js';
import { TaskdClient } from '../../src/client/client.js';
import { type TaskContext, Worker } from '../../src/worker/worker.js';
import { MemoryLogger } from '../support/rpc-pair.js';
import t from '../support/tap.js';
import { agree } from './console-rig.js';

async function trip(_: unknown, { step, waitFor }: TaskContext): Promise<void> {
  const refund = () => Promise.reject(new Error('the bank is closed'));
  await step('charge', () => 'receipt 7', { undo: refund, undoRetry: { delaysMs: [3_600_000] } });
  await step('room', () => 'room 12', { undo: () => {} });
  await waitFor('confirmed');
}

t.test('Cancel never skips an undoing, and one that was skipped needs attention', async (t) => {
  if (browserMissing !== undefined) throw new Error(browserMissing);
  const data = mkdtempSync(join(tmpdir(), 'taskd-undo-'));
  const [port, adminPort] = [String(await freePort()), String(await freePort())];
  const server = await startTaskd(['standalone', '--data', data, '--port', port, '--admin-port', adminPort]);
  const common = { servers: `127.0.0.1:${port}`, logger: new MemoryLogger() };
  const client = new TaskdClient(common);
  const worker = new Worker({ ...common, app: 'travel', processors: { trip } });
  const browser = await startBrowser();
  t.teardown(async () => {
    await browser.close();
    await Promise.all([client.close(), worker.stop()]);
    await server.program.stop('SIGKILL');
    rmSync(data, { recursive: true, force: true });
  });
  await worker.start();
  const { id } = await client.runs.submit('travel', { processor: 'trip' });
  const page = await browser.newPage({ locale: 'en-US', timezoneId: 'UTC' });
  page.on('pageerror', ({ message }) => t.fail(`a script failed: ${message}`));
  const row = (hasText: string) => page.getByRole('row').filter({ hasText });
  const click = async (name: string, path: string, asks = true): Promise<unknown> => {
    const [request] = await Promise.all([
      page.waitForRequest(`**/${path}`),
      page
        .getByRole('button', { name })
        .click()
        .then(() => (asks ? agree(page) : '')),
    ]);
    return request.postDataJSON();
  };

  await page.goto(`http://127.0.0.1:${adminPort}/#/runs/${id}`);
  await row('confirmed').waitFor();
  t.same(await click('Cancel run', 'cancel', false), { force: false });
  await row('room').getByText('Undone').waitFor();
  await row('the bank is closed').getByText('undo', { exact: true }).waitFor();
  t.same(await click('Skip the undoing', 'cancel'), { force: true });
  await page.getByRole('region', { name: 'Undoing incomplete' }).getByText('not undone: "charge"').waitFor();

  await page.goto(`http://127.0.0.1:${adminPort}/#/`);
  await page.getByRole('region', { name: 'Needs attention' }).getByRole('link', { name: 'Undoing incomplete' }).click();
  t.same(await click('Erase without the undoing', 'erase'), { withUndoIncomplete: true });
  await page.getByText(`some of their effects may remain: ${id}`).waitFor();
  await page.getByRole('region', { name: 'Erased' }).getByText('Its undoing was incomplete').waitFor();
});
