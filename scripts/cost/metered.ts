/**
 * A process that `npm run cost` measures. It answers each `Request` of its parent, and `end` with its `Use`.
 *   metered.js BUILD server FLAG…
 *   metered.js BUILD LOAD ADDRESS
 */
import { join } from 'node:path';
import { GCProfiler, getHeapStatistics } from 'node:v8';
import { mainThreadCpuUs } from '../bench/cpu-time.js';
import { libraryOf } from '../support/library.js';
import { app, type Load, loads, processor } from './loads.js';
import type { Use } from './verdict.js';

/** `begin` and `end` enclose the measured turns. */
export type Request = 'turn' | 'begin' | 'end';

const [build, role, ...rest] = process.argv.slice(2) as [string, string, ...string[]];

async function startServer(): Promise<undefined> {
  process.argv = [process.execPath, join(build, 'bin', 'taskd.cjs'), ...rest];
  await import(process.argv[1]!);
}

/** Resolves with a function that does one turn. */
async function startLoad({ inFlight, turnRuns, open }: Load): Promise<() => Promise<unknown>> {
  const { TaskdClient, Worker } = libraryOf(build);
  const { work, run } = await open(new TaskdClient({ servers: rest }));
  await new Worker({ servers: rest, app, slots: inFlight, processors: { [processor]: work } }).start();
  let next = 0;
  return () => {
    const end = next + turnRuns;
    const loop = async (): Promise<void> => {
      while (next < end) await run(next++);
    };
    return Promise.all(Array.from({ length: inFlight }, loop));
  };
}

/** Returns a function that ends the measurement. */
function measure(): () => Use {
  const collections = new GCProfiler();
  collections.start();
  const [cpu, mainUs, heap] = [process.cpuUsage(), mainThreadCpuUs(process.pid), getHeapStatistics().used_heap_size];
  return () => {
    const { user, system } = process.cpuUsage(cpu);
    const times = { allUs: user + system, mainUs: mainThreadCpuUs(process.pid) - mainUs };
    let bytes = getHeapStatistics().used_heap_size - heap;
    for (const { beforeGC, afterGC } of collections.stop().statistics) {
      bytes += beforeGC.heapStatistics.usedHeapSize - afterGC.heapStatistics.usedHeapSize;
    }
    return { ...times, bytes };
  };
}

const started = role === 'server' ? startServer() : startLoad(loads[role]!);
let finish: () => Use;

process.on('disconnect', () => process.exit());
process.on('message', async (request: Request) => {
  const turn = await started;
  if (request === 'turn') await turn!();
  else if (request === 'begin') finish = measure();
  process.send!(request === 'end' ? finish() : 'done');
});
