/**
 * Takes pictures of the console with sample apps. Shrink those of the manual with `pngquant --nofs 64` afterwards.
 *   node build/scripts/screenshot.js                the pictures of the README and the manual, in docs/operate/
 *   node build/scripts/screenshot.js --all FOLDER   the main pages with 100,000 jobs: light, dark, narrow and Chinese
 */
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import type { Page } from 'playwright-core';
import type { TaskdClient } from '../src/client/client.js';
import { browserMissing, startBrowser } from './support/browser.js';
import { root } from './support/programs.js';
import { submitOrder, withSampleApps } from './support/sample-apps.js';

const light = { viewport: { width: 1200, height: 720 }, locale: 'en-US', timezoneId: 'Europe/Berlin' };
const looks = {
  light,
  dark: { ...light, colorScheme: 'dark' },
  narrow: { ...light, viewport: { width: 375, height: 812 } },
  chinese: { ...light, locale: 'zh-CN' },
} as const;

/** The address of each page, and an element that appears when it is complete. */
const pages = {
  overview: ['', 'main:has(.totals) .attention tr:nth-child(2)'],
  jobs: ['jobs', 'tbody tr'],
  runs: ['runs', 'tbody tr'],
  alarms: ['alarms', 'tbody tr'],
  'jobs-100000': ['apps/mail/jobs?name=report-0990', 'tbody tr'],
  job: ['apps/billing/jobs/invoices', 'main:has(dl) tbody tr'],
  run: ['apps/billing/log/invoices', 'progress'],
  edit: ['apps/billing/edit/invoices', '.fires li'],
  workers: ['workers', 'tbody tr'],
  'name-servers': ['name-servers', 'tbody tr'],
} as const;

async function photograph(
  page: Page,
  url: string,
  [path, last]: readonly [string, string],
  file: string,
): Promise<void> {
  await page.goto('about:blank');
  await page.goto(`${url}#/${path}`);
  await page.locator(last).first().waitFor();
  await page.screenshot({ path: file });
  process.stdout.write(`${file}\n`);
}

async function photographForManual(page: Page, url: string, client: TaskdClient): Promise<void> {
  const file = (name: string): string => join(root, 'docs', 'operate', `${name}.png`);
  const ended = await Promise.all(
    ['acme', 'initech', 'acme'].map((name, i) => submitOrder(client, name, 1_001 + i, {})),
  );
  await Promise.all(ended.map((id) => client.runs.result(id)));
  const flow = await submitOrder(client, 'globex', 1_004, { isEndless: true });
  await page.setViewportSize({ width: 1200, height: 850 });
  await page.goto(`${url}#/runs/${flow}`);
  await page.getByRole('button', { name: 'Send a signal to the child “ship”' }).waitFor();
  await page.screenshot({ path: file('console'), clip: { x: 0, y: 0, width: 1200, height: 762 } });
  await page.setViewportSize({ width: 1200, height: 552 });
  await page.goto(`${url}#/runs`);
  await page.getByRole('button', { name: `Children of ${flow}` }).click();
  await page.getByRole('link', { name: 'ship', exact: true }).waitFor();
  await page.screenshot({ path: file('console-runs') });
  await page.setViewportSize({ width: 900, height: 800 });
  await photograph(page, url, pages.edit, file('console-form'));
}

const { values } = parseArgs({ options: { all: { type: 'string' } } });
const folder = values.all;
if (browserMissing !== undefined) throw new Error(browserMissing);
await withSampleApps(folder === undefined ? 5 : 100_000, async ({ url, client }) => {
  const browser = await startBrowser();
  try {
    if (folder === undefined) return await photographForManual(await browser.newPage(light), url, client);
    for (const [look, options] of Object.entries(looks)) {
      const page = await browser.newPage(options);
      for (const [name, shown] of Object.entries(pages))
        await photograph(page, url, shown, join(folder, `${name}-${look}.png`));
      await page.close();
    }
  } finally {
    await browser.close();
  }
});
process.exit();
