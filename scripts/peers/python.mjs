/**
 * One side of `bench python`. BATCH is the number of plain runs, and INFLIGHT that of the worker's slots. More arguments
 * follow the usual ones: the side (`celery`, `dbos`, or a pool of taskd), the interpreter, the clone of taskd, and the
 * loads (`runs`, `flows` or `all`).
 */
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { treeCpuUs } from '../../build/scripts/bench/cpu-time.js';
import { root, startTaskd } from '../../build/scripts/support/programs.js';
import { dial, freePort, peer, batch as runs, seconds, inFlight as slots, start, words } from './peer.mjs';
import { peerOnPostgres } from './postgres.mjs';

const [side, python, clone, loads] = words;
const isTaskd = side !== 'celery' && side !== 'dbos';

/** The function of the side, and its number of children, steps or waits, by metric. */
const flows = {
  cpuUsPerChild: ['children', 1_000],
  ...(side !== 'celery' && {
    cpuUsPerStep: ['steps', 300],
    cpuUsPerAskOf100: ['asks', 100],
    cpuUsPerAskOf500: ['asks', 500],
    cpuUsPerCallOf100: ['calls', 100],
    cpuUsPerCallOf500: ['calls', 500],
    cpuUsPerSleepOf100: ['sleeps', 100],
    cpuUsPerSleepOf500: ['sleeps', 500],
  }),
};

async function onTaskd(folder, keep) {
  const port = await freePort();
  const argv = ['standalone', '--data', folder, '--port', '0', '--admin-port', String(port)];
  const { program } = await startTaskd(argv, {}, join(clone, 'bin', 'taskd.cjs'));
  return measure(`http://127.0.0.1:${port}`, keep, keep(program.process));
}

async function onRedis(folder, keep) {
  const port = await freePort();
  const settings = { appendonly: 'yes', appendfsync: 'always', save: '', bind: '127.0.0.1', port, dir: folder };
  const argv = Object.entries(settings).flatMap(([key, value]) => [`--${key}`, String(value)]);
  const server = keep(await start('redis-server', argv, 'apt-get install redis-server'));
  (await dial(port, server)).destroy();
  return measure(`redis://127.0.0.1:${port}`, keep, server);
}

async function measure(url, keep, server) {
  // Nothing else is inherited: CELERY_BROKER_URL would send the load to another server.
  const PYTHONPATH = join(clone, 'clients', 'python', 'src');
  const env = { PATH: process.env.PATH, PYTHONPATH, BENCH_SLOTS: slots, BENCH_POOL: side };
  env[isTaskd ? 'TASKD_HTTP' : 'BENCH_URL'] = url;
  const options = { cwd: join(root, 'scripts', 'peers', 'python'), env, stdio: 'pipe', detached: true };
  const programs = [];
  async function startPython(...argv) {
    const program = keep(await start(python, argv, 'check --python', options));
    programs.push(program);
    return program;
  }

  /** Starts load.py. The result runs one of its loads. */
  async function startLoad(module) {
    const program = await startPython('load.py', module);
    const answers = createInterface({ input: program.stdout })[Symbol.asyncIterator]();
    return async (name, number) => {
      program.stdin.write(`${name} ${number}\n`);
      if ((await answers.next()).done) throw new Error(programs.flatMap(({ lines }) => lines).join('\n'));
    };
  }

  async function startWorker() {
    const worker = await startPython(`${module}.py`);
    worker.once('exit', () => {
      for (const each of programs) each.kill();
      try {
        process.kill(-worker.pid, 'SIGKILL');
      } catch {
        // The worker has left no children.
      }
    });
    return worker;
  }

  /** Repeats `work` for at least `ms`. Returns the microseconds for each unit: real time, and CPU time. */
  async function cost(units, work, { ms = 0, pythons = programs } = {}) {
    const pythonUs = () => pythons.reduce((sum, { pid }) => sum + treeCpuUs(pid), 0);
    const clocks = () => [performance.now() * 1_000, pythonUs(), treeCpuUs(server.pid)];
    const [before, end] = [clocks(), performance.now() + ms];
    let done = 0;
    do {
      await work();
      done += units;
    } while (performance.now() < end);
    const [real, python, itsServer] = clocks().map((us, index) => (us - before[index]) / done);
    return { real, python, server: itsServer, cpu: python + itsServer };
  }

  const warmUp = runs >> 2;
  async function costOfCalls(load, name) {
    await load(name, warmUp);
    return cost(runs, () => load(name, runs));
  }

  const module = `with_${isTaskd ? 'taskd' : side}`;
  const load = await startLoad(module);
  const figures = {};
  if (loads !== 'flows' && side !== 'dbos') {
    const submit = await costOfCalls(load, 'submit');
    if (isTaskd) figures.cpuUsPerEnqueue = (await costOfCalls(await startLoad('with_django'), 'enqueue')).cpu;
    const worker = await startWorker();
    await load('wait_for', warmUp - 1);
    const run = await cost(runs, () => load('wait_for', warmUp + runs - 1), { pythons: [worker] });
    await load('check', 50);
    const awaited = await costOfCalls(load, 'awaited');
    Object.assign(figures, {
      runsPerSec: 1_000_000 / run.real,
      ...{ cpuUsPerRun: run.cpu, workerCpuUsPerRun: run.python, serverCpuUsPerRun: run.server },
      submitMs: submit.real / 1_000,
      ...{ cpuUsPerSubmit: submit.cpu, clientCpuUsPerSubmit: submit.python, serverCpuUsPerSubmit: submit.server },
      ...{ cpuUsPerAwaitedRun: awaited.cpu, serverCpuUsPerAwaitedRun: awaited.server },
    });
  } else if (side !== 'dbos') await startWorker();
  if (loads === 'runs') return figures;
  for (const [metric, [name, size]] of Object.entries(flows)) {
    const repeated = () => cost(size, () => load(name, size), { ms: seconds * 1_000 });
    await repeated(); // The warm-up.
    figures[metric] = (await repeated()).cpu;
  }
  return figures;
}

await (side === 'dbos' ? peerOnPostgres(measure) : peer(isTaskd ? onTaskd : onRedis));
