/**
 * Measures the Python package. A client submits short runs one after another, and then one worker executes them.
 * Each phase warms up with a quarter as many runs. Everything is synced to disk, and every 50th result is checked.
 */
import { resolve } from 'node:path';
import { withPackage } from '../cache/python.js';
import type { BenchArguments, BenchResult } from './bench.js';
import { measurePeer, metricsOf } from './sides.js';

const compared = ['runsPerSec', 'cpuUsPerRun', 'submitMs', 'cpuUsPerSubmit'] as const;
type Figures = Record<(typeof compared)[number], number>;

function installedPython(withCelery: boolean): Promise<string> {
  return withPackage('python3', withCelery ? ['../../scripts/peers/python/requirements.txt'] : []);
}

export async function run(args: BenchArguments): Promise<BenchResult> {
  const runs = Number(args['runs']);
  const slots = Number(args['slots']);
  const pool = String(args['pool']);
  const withCelery = args['peer'] !== undefined;
  if (!Number.isInteger(runs) || runs < 100) throw new Error('--runs takes a whole number of at least 100');
  const python = args['python'] === undefined ? await installedPython(withCelery) : resolve(String(args['python']));
  const measure = (side: string): Promise<Figures> => measurePeer('python', [0, runs, slots, 0, 1, side, python]);
  const mine = await measure(pool);
  const metrics: Record<string, number> = { ...mine };
  if (withCelery) {
    const theirs = await measure('celery');
    Object.assign(metrics, metricsOf('celery', theirs));
    for (const name of compared) metrics[`ratios.celery.${name}`] = mine[name] / theirs[name];
  }
  return { name: 'python', metrics, config: { runs, slots, pool } };
}
