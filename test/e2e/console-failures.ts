/** The steps of console.long.test.ts on the page of failures. `page` is signed in. */
import type { Page } from 'playwright-core';
import type { TaskdClient } from '../../src/client/client.js';
import { NonRetryable, Worker } from '../../src/worker/worker.js';
import { MemoryLogger } from '../support/rpc-pair.js';
import type { Test } from '../support/tap.js';

export async function replayGroup(t: Test, page: Page, client: TaskdClient, servers: string): Promise<void> {
  let isBroken = true;
  const charge = (error: unknown): void => {
    if (isBroken) throw new NonRetryable(String(error));
  };
  const worker = new Worker({ servers, app: 'billing', logger: new MemoryLogger(), processors: { charge } });
  await worker.start();
  t.teardown(() => worker.stop());
  for (const error of ['<b>order</b> 7 is locked', '<b>order</b> 1234 is locked', 'the card was declined']) {
    await client.runs.result((await client.runs.submit('billing', { processor: 'charge', arguments: error })).id);
  }
  isBroken = false;

  await page.getByRole('link', { name: 'Failures', exact: true }).click();
  await page.getByRole('link', { name: '<b>order</b> 1234 is locked' }).click();
  await page.getByText('<b>order</b> 7 is locked').waitFor();
  t.equal(await page.locator('tbody tr').count(), 2, 'the list has the runs of the group, with their errors');

  await page.goBack();
  await page.getByRole('row', { name: 'is locked' }).getByRole('button', { name: 'Replay all' }).click();
  await page.getByRole('button', { name: 'Replay (2)' }).click();
  await page.getByText('2 done, 0 skipped, 0 remaining').waitFor();
  t.match(await client.dead.list('billing'), [{ error: /declined/ }]);
  t.equal((await client.apps.stats('billing')).replayedTotal, 2);
  await worker.stop();
  await client.apps.remove('billing');
}
