import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { type Browser, chromium } from 'playwright-core';

/** The shell shows pages with the same engine, but saves the CPU time of a browser's window for each of them. */
const onPath = ['chromium-headless-shell', 'chromium'].flatMap((name) =>
  (process.env['PATH'] ?? '').split(delimiter).map((folder) => join(folder, name)),
);
const path = process.env['TASKD_TEST_CHROMIUM'] ?? onPath.find((file) => existsSync(file)) ?? '/usr/bin/chromium';

/** Why no browser can be started here; undefined if one can. */
export const browserMissing: string | undefined = existsSync(path)
  ? undefined
  : `there is no ${path}; install Chromium, or set TASKD_TEST_CHROMIUM to its path`;

/** Playwright starts Chromium without its sandbox. Open only pages of taskd with it. */
export function startBrowser(): Promise<Browser> {
  return chromium.launch({ executablePath: path, args: ['--disable-gpu', '--disable-quic'] });
}
