import type { BenchResult } from '../../scripts/bench/bench.js';
import { renewedPage } from '../../scripts/bench/benchmarks-page.js';
import { sections } from '../../scripts/bench/benchmarks-sections.js';
import { medianOfRounds } from '../../scripts/bench/rounds.js';
import t from '../support/tap.js';

function renewed(page: string, title: string, metrics: BenchResult['metrics']): string {
  const section = sections.find((each) => each.title === title)!;
  return renewedPage(page, section, { name: title, metrics, config: {} }, { machine: '2 cores', day: '2026-12-29' });
}

const bulk = { runsPerSec: 26_347, cpuUsPerRun: 62.1, 'graphile.runsPerSec': 10_325, 'graphile.cpuUsPerRun': 76.4 };

t.test('the page says where a rival wins: with a higher rate, or with less of anything else', async (t) => {
  t.match(renewed('', 'Bulk', bulk), 'No rival beats taskd in this table.');
  const page = renewed('', 'Bulk', { ...bulk, 'graphile.cpuUsPerRun': 50, 'pg-boss.runsPerSec': 30_000 });
  t.match(
    page.replaceAll('\n', ' '),
    'graphile-worker with batching beats taskd in "CPU µs per run" (50 against 62). ' +
      'pg-boss beats taskd in "runs/s" (30,000 against 26,300).',
  );
});

t.test('release 0.1.0 has a row only if it was measured', async (t) => {
  t.notMatch(renewed('', 'Awaited runs', { runsPerSec: 8_000 }), /0\.1\.0|--base/);
  const page = renewed('', 'Awaited runs', { runsPerSec: 8_000, 'base.runsPerSec': 4_000 });
  t.match(page, /\| taskd 0\.1\.0 +\| 4,000 +\| 0\.5 /);
});

t.test('renewing a section keeps the others, in their order', async (t) => {
  const both = renewed(renewed('', 'Bulk', bulk), 'Awaited runs', { runsPerSec: 8_000 });
  t.same(both.match(/^## .*/gm), ['## Awaited runs', '## Bulk']);
  t.equal(renewed(both, 'Awaited runs', { runsPerSec: 9_000 }), both.replace('8,000', '9,000'));
});

t.test('rounds give the median of each metric', async (t) => {
  const rounds = [100, 9, 20].map((a, i) => ({ name: 'x', metrics: { a, b: -i }, config: {} }));
  t.same((await medianOfRounds(3, async () => rounds.shift()!)).metrics, { a: 20, b: -1 });
});
