import { createRequire } from 'node:module';
import { join } from 'node:path';
import { mock } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { root } from '../../scripts/support/programs.js';
import t from '../support/tap.js';

const { keepCoresBusy } = createRequire(import.meta.url)(join(root, 'scripts', 'test-jobs.cjs'));

t.test('further jobs start only while CPU time is left, and up to the limit', async (t) => {
  mock.timers.enable({ apis: ['setInterval'] });
  t.teardown(() => mock.timers.reset());
  const ends: (() => void)[] = [];
  let idleMs = 0;
  const run = () => new Promise<void>((end) => ends.push(end));
  const done = keepCoresBusy([1, 2, 3, 4, 5, 6, 7], 5, run, { cores: 2, idleMs: () => idleMs });
  const startedAfter = (addedIdleMs: number): number => {
    idleMs += addedIdleMs;
    mock.timers.tick(1_000);
    return ends.length;
  };
  t.strictSame([0, 20, 2_000, 0, 500, 500].map(startedAfter), [3, 3, 4, 4, 5, 5]);

  for (const end of ends.slice(0, 3)) end();
  await turn();
  t.equal(startedAfter(0), 6, 'on a busy machine, the jobs shrink to one more than the cores');
  t.equal(startedAfter(500), 7);
  for (const end of ends) end();
  await t.resolves(done);
});
