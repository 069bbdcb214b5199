/** `bench console --failures`: how long the data of the page of failures takes, with each shard's dead letters full. */
import { setTimeout as elapse } from 'node:timers/promises';
import { silentLogger } from '../../src/base/logger.js';
import { defaultShards } from '../../src/programs/hosting/config.js';
import { deadLettersMax } from '../../src/roles/scheduler/core/tables/ended/dead-letters.js';
import { NonRetryable, Worker } from '../../src/worker/worker.js';
import { type TemporaryServer, withServer } from '../support/temporary-server.js';
import type { BenchArguments, BenchResult } from './contract.js';
import { percentile } from './steady-load.js';

const submittedMax = 10_000;
const samples = 20;
const causes = ['is locked', 'has no customer', 'timed out', 'was declined', 'is a duplicate', 'has no address'];

/** Returns one app for each shard. */
async function appsOfShards({ client }: TemporaryServer, shards: number): Promise<string[]> {
  const apps = new Map<number, string>();
  for (let i = 0; apps.size < shards; i++) {
    await client.jobs.put(`app-${i}`, 'rare', { processor: 'noop' });
    for (const { shard, name } of await client.apps.list()) apps.set(shard, name);
  }
  return [...apps.values()];
}

async function fill({ client, servers }: TemporaryServer, app: string, dead: number, ended: number): Promise<void> {
  const fail = (i: unknown): never => {
    throw new NonRetryable(`order ${i} ${causes[Number(i) % causes.length]}`);
  };
  const worker = new Worker({ servers, app, slots: 256, logger: silentLogger, processors: { fail, noop: () => {} } });
  await worker.start();
  for (const [processor, total] of [
    ['fail', dead],
    ['noop', ended],
  ] as const) {
    for (let from = 0; from < total; from += submittedMax) {
      const length = Math.min(submittedMax, total - from);
      await client.runs.submitMany(
        app,
        Array.from({ length }, (_, i) => ({ processor, arguments: from + i })),
      );
    }
  }
  for (let stats = await client.apps.stats(app); stats.dead + stats.succeededTotal < dead + ended;) {
    await elapse(100);
    stats = await client.apps.stats(app);
  }
  await worker.stop();
}

export function measureFailures(args: BenchArguments): Promise<BenchResult> {
  const shards = Math.min(Number(args['shards'] ?? defaultShards), defaultShards);
  const dead = Math.min(Number(args['dead'] ?? deadLettersMax), deadLettersMax);
  const ended = Number(args['ended']);
  return withServer(async (server) => {
    const apps = await appsOfShards(server, shards);
    for (const app of apps) await fill(server, app, dead, Math.ceil(ended / shards));
    const timed = async <T>(path: string, times: number[]): Promise<T> => {
      const beganMs = performance.now();
      const response = await fetch(`${server.url}api/v1/${path}`);
      if (!response.ok) throw new Error(`${path}: ${await response.text()}`);
      const body = (await response.json()) as T;
      times.push(performance.now() - beganMs);
      return body;
    };
    // The server loads the HTTP API on its first request.
    await timed('apps', []);
    const [partial, whole, runs]: [number[], number[], number[]] = [[], [], []];
    type Answer = { groups: { id: string; app: string; count: number }[]; unread: number };
    const beganMs = performance.now();
    while ((await timed<Answer>('failures', partial)).unread > 0) await elapse(1_000);
    const groupingMs = performance.now() - beganMs;
    for (let i = 0; i < samples; i++) {
      const { groups } = await timed<Answer>('failures', whole);
      const { app, id } = groups[i % groups.length]!;
      await timed(`apps/${app}/runs?failure=${id}`, runs);
    }
    const metrics = {
      firstMs: partial[0]!,
      'whileGrouping.maxMs': Math.max(...partial),
      groupingMs,
      'grouped.p50Ms': percentile(whole, 50),
      'grouped.maxMs': Math.max(...whole),
      'runsOfGroup.maxMs': Math.max(...runs),
    };
    return { name: 'console --failures', metrics, config: { shards, deadLetters: shards * dead, ended } };
  });
}
