/**
 * One side of `bench python`. BATCH is the number of runs, and INFLIGHT that of the worker's slots. Two more arguments
 * follow the usual ones: the side (`celery`, or a pool of taskd), and the interpreter.
 */
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { treeCpuUs } from '../../build/scripts/bench/cpu-time.js';
import { root, startTaskd } from '../../build/scripts/support/programs.js';
import { dial, freePort, peer, batch as runs, inFlight as slots, start, words } from './peer.mjs';

const [side, python] = words;

async function serveTaskd(folder, port, keep) {
  const { program } = await startTaskd(['standalone', '--data', folder, '--port', '0', '--admin-port', String(port)]);
  return { server: keep(program.process), url: `http://127.0.0.1:${port}`, module: 'with_taskd' };
}

async function serveRedis(folder, port, keep) {
  const settings = { appendonly: 'yes', appendfsync: 'always', save: '', bind: '127.0.0.1', port, dir: folder };
  const argv = Object.entries(settings).flatMap(([key, value]) => [`--${key}`, String(value)]);
  const server = keep(await start('redis-server', argv, 'apt-get install redis-server'));
  (await dial(port, server)).destroy();
  return { server, url: `redis://127.0.0.1:${port}`, module: 'with_celery' };
}

await peer(async (folder, keep) => {
  const { server, url, module } = await (side === 'celery' ? serveRedis : serveTaskd)(folder, await freePort(), keep);
  // Nothing else is inherited: CELERY_BROKER_URL would send the load to another server.
  const PYTHONPATH = join(root, 'clients', 'python', 'src');
  const env = { PATH: process.env.PATH, PYTHONPATH, BENCH_URL: url, BENCH_SLOTS: slots, BENCH_POOL: side };
  const options = { cwd: join(root, 'scripts', 'peers', 'python'), env, stdio: 'pipe', detached: true };
  const startPython = async (...argv) => keep(await start(python, argv, 'check --python', options));
  const load = await startPython('load.py', module, String(runs));
  const lines = createInterface({ input: load.stdout })[Symbol.asyncIterator]();

  /** Waits for the load's next line, and reads the clocks. */
  async function mark(program) {
    if ((await lines.next()).done) throw new Error([...new Set([load, program])].flatMap((p) => p.lines).join('\n'));
    const clocks = [performance.now() * 1_000, treeCpuUs(program.pid), treeCpuUs(server.pid)];
    load.stdin.write('\n');
    return clocks;
  }
  /** Microseconds for each run of the next phase: real time, CPU time of `program`, and that of the server. */
  async function phase(program) {
    const before = await mark(program);
    return (await mark(program)).map((us, index) => (us - before[index]) / runs);
  }

  const [submitUs, clientCpuUsPerSubmit, serverCpuUsPerSubmit] = await phase(load);
  const worker = await startPython(`${module}.py`);
  worker.once('exit', () => {
    load.kill();
    try {
      process.kill(-worker.pid, 'SIGKILL');
    } catch {
      // The worker has left no children.
    }
  });
  const [runUs, workerCpuUsPerRun, serverCpuUsPerRun] = await phase(worker);
  await mark(worker);
  return {
    runsPerSec: 1_000_000 / runUs,
    ...{ cpuUsPerRun: workerCpuUsPerRun + serverCpuUsPerRun, workerCpuUsPerRun, serverCpuUsPerRun },
    submitMs: submitUs / 1_000,
    ...{ cpuUsPerSubmit: clientCpuUsPerSubmit + serverCpuUsPerSubmit, clientCpuUsPerSubmit, serverCpuUsPerSubmit },
  };
});
