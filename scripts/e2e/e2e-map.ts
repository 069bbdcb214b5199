/**
 * `npm run e2e -- map [ITEMS]`: runs a map over 100,000 items with a summary. Until all items have ended, one of the
 * workers is killed with SIGKILL each second and replaced. Checks that the summary has counted each item exactly once.
 */
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { Program, root } from '../support/programs.js';
import { withServer } from '../support/temporary-server.js';

const workersCount = 4;
const killsMin = 10;
/** With 50 slots for each worker, 100,000 items take at least 10 s. */
const itemMs = 20;
const limitMs = 300_000;

const items = Number(process.argv[2] ?? 100_000);
const print = (line: string): boolean => process.stdout.write(`${line}\n`);

process.exitCode = await withServer(async ({ servers, client }) => {
  const script = join(root, 'build', 'scripts', 'e2e', 'map-worker.js');
  const startWorker = (): Program => new Program('worker', script, [servers, String(itemMs)]);
  const beganMs = Date.now();
  const map = { processor: 'item', items: Array.from({ length: items }, (_, i) => i), summary: 'count' };
  const { id } = await client.runs.map('map', { ...map, arguments: items });
  const workers = Array.from({ length: workersCount }, startWorker);
  try {
    let kills = 0;
    for (let ended = 0; ended < items && Date.now() - beganMs < limitMs; kills++) {
      await setTimeout(1_000);
      await workers.shift()!.stop('SIGKILL');
      workers.push(startWorker());
      const { succeeded, failed } = (await client.runs.get(id)).parts!;
      ended = succeeded + failed;
      print(`kill ${kills + 1}: ${succeeded} items have succeeded, and ${failed} have failed`);
    }
    const run = await client.runs.result(id, 60_000);
    const { lostTotal } = await client.apps.stats('map');
    const seconds = Math.round((Date.now() - beganMs) / 1_000);
    print(`${kills} kills interrupted ${lostTotal} attempts; the map is ${run.state} after ${seconds} s`);
    print(`items counted by the summary: ${run.state === 'SUCCEEDED' ? JSON.stringify(run.value) : run.error}`);
    const isOnce = run.state === 'SUCCEEDED' && (run.value as { once: number }).once === items;
    print(isOnce ? 'each item was counted exactly once' : 'WRONG');
    if (kills < killsMin) print(`fewer than ${killsMin} kills prove little: give more items`);
    return isOnce && kills >= killsMin ? 0 : 1;
  } finally {
    await Promise.all(workers.map((worker) => worker.stop('SIGKILL')));
  }
});
