/** Measures how long the data of the console's pages of jobs takes to arrive. Half of the jobs are in one app. */
import { setTimeout as elapse } from 'node:timers/promises';
import { Worker } from '../../src/worker/worker.js';
import { withServer } from '../support/temporary-server.js';
import { jobApps, largeApp, repeat } from './scale-data.js';

const tries = 7;
const failingJobs = 100;

const pages = {
  all: 'jobs',
  later: `jobs?after=${largeApp}/job-9`,
  app: `apps/${largeApp}/jobs`,
  failing: 'jobs?failing=true',
  found: `jobs?text=${encodeURIComponent('客户 99 ')}`,
  nothing: 'jobs?text=nothing',
  nothingInApp: `jobs?app=${largeApp}&text=nothing`,
};

/** Returns the slowest answer for each page, in milliseconds. */
export function measureJobPages(jobs: number): Promise<Record<string, number>> {
  return withServer(async ({ servers, url, client }) => {
    await repeat(jobs, 500, (i) =>
      client.jobs.put(i % 2 === 0 ? largeApp : jobApps[(i >> 1) % jobApps.length]!, `job-${i}`, {
        processor: 'fail',
        cron: '0 3 1 1 *',
        retry: { attemptsMax: 1 },
        description: `为客户 ${i} 生成对账单, and mails it to the Accounting Team`,
        owner: `Team ${i % 50}`,
      }),
    );
    const fail = (): never => {
      throw new Error('the mail server is down');
    };
    const worker = new Worker({ servers, app: largeApp, processors: { fail } });
    await worker.start();
    try {
      const count = Math.min(failingJobs, jobs >> 1);
      await repeat(count, 10, (i) => client.jobs.run(largeApp, `job-${2 * i}`));
      while ((await client.apps.stats(largeApp)).dead < count) await elapse(20);
    } finally {
      await worker.stop();
    }
    const metrics: Record<string, number> = {};
    for (const [name, path] of Object.entries(pages)) {
      const times: number[] = [];
      while (times.length < tries) {
        const startMs = performance.now();
        const answer = await fetch(new URL(`api/v1/${path}`, url));
        const body = await answer.text();
        if (!answer.ok) throw new Error(`${path}: ${body}`);
        times.push(performance.now() - startMs);
      }
      metrics[`jobs.${name}.maxMs`] = Math.max(...times);
    }
    return metrics;
  });
}
