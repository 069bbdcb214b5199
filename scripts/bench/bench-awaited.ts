/**
 * Measures runs whose caller waits for the result: 1 KB of arguments, a result of 200 B, and every result checked.
 * Client and worker share one process, and everything is synced to disk.
 *   --concurrency N      runs in flight; default 256. With 1, the percentiles are those of a run that is alone
 *   --seconds S          length of the warm-up, and of the measured phase; default 5
 *   --keys               each run has an idempotency key, and one of 1,000 concurrency keys
 *   --labels             each run has two labels: one of 100 tenants, and a unique one. Also measures runs without them
 *   --replicas 3         three brokers, each with a scheduler, instead of one server
 *   --tls                the servers demand TLS and tokens
 *   --base BUILT_CLONE   also puts the same load, without labels, on the server and the library of that clone
 *   --peer bullmq,restate  also measures these, always without keys and TLS, and on one server
 */
import { join, resolve } from 'node:path';
import { root, startTaskd } from '../programs.js';
import type { AwaitedFigures } from './awaited-figures.js';
import type { BenchArguments, BenchResult } from './bench.js';
import { figuresOf, inFolder } from './load-program.js';
import { measurePeer, metricsOf, peersOf } from './sides.js';
import { adminOf, withThreeBrokers } from './three-brokers.js';

interface Shape {
  readonly concurrency: number;
  readonly seconds: number;
  readonly keys: 'keys' | 'plain';
  readonly labels: 'labels' | 'none';
  readonly replicas: number;
  readonly security: 'on' | 'off';
}

const loadScript = join(root, 'build', 'scripts', 'bench', 'awaited-load.js');

function measure(
  clone: string,
  { concurrency, seconds, keys, labels, replicas, security }: Shape,
): Promise<AwaitedFigures> {
  const script = join(clone, 'bin', 'taskd.cjs');
  const load = (server: string, pids: readonly number[]): Promise<AwaitedFigures> =>
    figuresOf('awaited-load', loadScript, [clone, server, concurrency, seconds, keys, labels, ...pids]);
  return inFolder(async (folder) => {
    if (replicas === 3) {
      return withThreeBrokers(
        folder,
        ['scheduler'],
        ({ server, programs }) =>
          load(
            server,
            programs.map(({ pid }) => pid),
          ),
        { script, isProtected: security === 'on' },
      );
    }
    const flags = ['--data', folder, '--port', '0', '--admin-port', '0', '--security', security];
    const { listen, program } = await startTaskd(['standalone', ...flags], {}, script);
    return load(security === 'on' ? adminOf(folder) : listen, [program.pid]).finally(() => program.stop());
  });
}

export async function run(args: BenchArguments): Promise<BenchResult> {
  const shape: Shape = {
    concurrency: Number(args['concurrency'] ?? 256),
    seconds: Number(args['seconds'] ?? 5),
    keys: args['keys'] === undefined ? 'plain' : 'keys',
    labels: args['labels'] === undefined ? 'none' : 'labels',
    replicas: Number(args['replicas'] ?? 1),
    security: args['tls'] === undefined ? 'off' : 'on',
  };
  if (shape.replicas !== 1 && shape.replicas !== 3) throw new Error('--replicas takes 1 or 3');
  if (args['base'] === true) throw new Error('--base needs the folder of a built clone');
  const peers = peersOf(args, ['bullmq', 'restate']);
  const mine = await measure(root, shape);
  const metrics: Record<string, number> = { ...mine };
  const compareWith = async (side: string, clone: string): Promise<void> => {
    const other = await measure(clone, { ...shape, labels: 'none' });
    Object.assign(metrics, metricsOf(side, other));
    for (const name of ['runsPerSec', 'p50ms', 'cpuUsPerRun'] as const) {
      metrics[`ratios.${side}.${name}`] = mine[name] / other[name];
    }
  };
  if (shape.labels === 'labels') await compareWith('unlabelled', root);
  if (args['base'] !== undefined) await compareWith('base', resolve(String(args['base'])));
  for (const name of peers) {
    const argv = [0, 0, shape.concurrency, shape.seconds, 1, 'awaited'];
    const theirs = await measurePeer<AwaitedFigures>(name === 'bullmq' ? 'bullmq-awaited' : name, argv);
    Object.assign(metrics, metricsOf(name, theirs));
    for (const figure of ['runsPerSec', 'p50ms'] as const) {
      metrics[`ratios.${name}.${figure}`] = mine[figure] / theirs[figure];
    }
  }
  return { name: 'awaited', metrics, config: { ...shape } };
}
