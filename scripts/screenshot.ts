/**
 * Takes pictures of the console with sample apps.
 *   node build/scripts/screenshot.js                the pictures of the README and the manual, in docs/operate/
 *   node build/scripts/screenshot.js --all FOLDER   the main pages with 100,000 jobs: light, dark, narrow and Chinese
 */
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import type { Page } from 'playwright-core';
import { browserMissing, startBrowser } from './browser.js';
import { root } from './programs.js';
import { withSampleApps } from './sample-apps.js';

const light = { viewport: { width: 1200, height: 720 }, locale: 'en-US', timezoneId: 'Europe/Berlin' };
const looks = {
  light,
  dark: { ...light, colorScheme: 'dark' },
  narrow: { ...light, viewport: { width: 375, height: 812 } },
  chinese: { ...light, locale: 'zh-CN' },
} as const;

/** The address of each page, and an element that appears when it is complete. */
const pages = {
  overview: ['', 'main:has(.totals) .alarms tr:nth-child(3)'],
  jobs: ['jobs', 'tbody tr'],
  history: ['history', 'tbody tr'],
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

async function photographForManual(page: Page, url: string): Promise<void> {
  const file = (name: string): string => join(root, 'docs', 'operate', `${name}.png`);
  await photograph(page, url, pages.overview, file('console'));
  await page.setViewportSize({ width: 1200, height: 560 });
  await photograph(page, url, pages.jobs, file('console-jobs'));
  await page.setViewportSize({ width: 900, height: 800 });
  await photograph(page, url, pages.edit, file('console-form'));
}

const { values } = parseArgs({ options: { all: { type: 'string' } } });
const folder = values.all;
if (browserMissing !== undefined) throw new Error(browserMissing);
await withSampleApps(folder === undefined ? 5 : 100_000, async ({ url }) => {
  const browser = await startBrowser();
  try {
    if (folder === undefined) return await photographForManual(await browser.newPage(light), url);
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
