/**
 * Submits many runs of 100 bytes, and then executes them. The time ends when the last result is stored. Client and
 * worker share one process, and everything is synced to disk.
 */
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { condaProgram } from '../cache/conda.js';
import { root } from '../support/programs.js';
import type { BenchArguments, BenchResult } from './bench.js';
import type { BulkFigures } from './bulk-figures.js';
import { measurePeer, measureSide, metricsOf, peersOf } from './sides.js';

/** Returns the path of a Node.js that is new enough for the peers. */
async function nodeForPeers(): Promise<string> {
  if (process.versions.node.localeCompare('22.18', 'en', { numeric: true }) >= 0) return process.execPath;
  return condaProgram('node', 'nodejs', '>=22.18,<23');
}

export async function run(args: BenchArguments): Promise<BenchResult> {
  const runs = Number(args['runs']);
  const peers = peersOf(args);
  const node = peers.length > 0 ? await nodeForPeers() : process.execPath;
  const load = join(root, 'build', 'scripts', 'bench', 'bulk-load.js');
  const mine = await measureSide<BulkFigures>('taskd', [node, load, String(runs)]);
  const metrics: Record<string, number> = { ...mine };
  for (const name of peers) {
    const theirs = await measurePeer<BulkFigures>(name, [0, runs], node);
    Object.assign(metrics, metricsOf(name, theirs), { [`ratios.${name}`]: mine.runsPerSec / theirs.runsPerSec });
  }
  const version = execFileSync(node, ['--print', 'process.versions.node'], { encoding: 'utf8' }).trim();
  return { name: 'bulk', metrics, config: { runs, node: version, peer: peers.join() || 'none' } };
}
