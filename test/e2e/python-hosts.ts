/**
 * The steps of python.long.test.ts: `node python-hosts.js PYTHON FOLDER`. Runs in a network and mount namespace of its
 * own. The server is on one host, and Python on another.
 */
import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { Hosts, launcherFor } from '../../scripts/e2e/hosts/hosts.js';
import { root } from '../../scripts/support/programs.js';
import { TaskdClient } from '../../src/client/client.js';
import { Worker } from '../../src/worker/worker.js';
import { guideExamples } from '../support/python.js';

const [python, folder] = process.argv.slice(2) as [string, string];
const checkout = join(root, 'examples', 'checkout.py');
const children = new Set<ChildProcess>();
process.once('SIGTERM', () => process.exit(1));
process.once('exit', () => {
  for (const child of children) child.kill('SIGKILL');
});

function check(what: string, seen: unknown, expected: unknown): void {
  assert.deepEqual(seen, expected, `${what}: ${JSON.stringify(seen)}`);
  process.stdout.write(`right: ${what}\n`);
}

const hosts = new Hosts();
const address = hosts.add('server');
hosts.add('python');
const data = join(folder, 'data');
const flags = ['standalone', '--data', data, '--listen', '0.0.0.0:7400', '--admin-listen', '0.0.0.0:7401'];
const server = hosts.start('server', join(root, 'bin', 'taskd.cjs'), [...flags, '--print-tokens=on']);
children.add(server.process);
const [TASKD_HTTP] = await Promise.all([
  server.waitFor('it printed the HTTP string', (line) => /TASKD_HTTP='(https:.*)'/.exec(line)?.[1]),
  server.waitFor('it was ready', (line) => line.includes('taskd is ready') || undefined),
]);
const admin = readFileSync(join(data, 'security', 'admin'), 'utf8');
const servers = admin.trim().replace('127.0.0.1', address);
const client = new TaskdClient({ servers });

/** Starts Python on its host. `ended` resolves with its exit code or signal. */
function start(argv: string[], onLine: (line: string, child: ChildProcess) => unknown = () => {}) {
  const [command, ...rest] = [...launcherFor('python'), python, ...argv];
  const child = spawn(command!, rest, { env: { ...process.env, TASKD_HTTP }, stdio: ['ignore', 'pipe', 'inherit'] });
  children.add(child);
  createInterface({ input: child.stdout }).on('line', (line) => onLine(line, child));
  return { child, ended: new Promise((resolve) => child.once('close', (code, signal) => resolve(code ?? signal))) };
}

async function outputOf(argv: string[]): Promise<string[]> {
  const lines: string[] = [];
  assert.equal(await start(argv, (line) => lines.push(line)).ended, 0);
  return lines;
}

const results = (await outputOf([checkout])).flatMap((line) => /^run \S+: (.*)/.exec(line)?.[1] ?? []);
check('the checkout example', results, ['shipped in box 7', 'undone']);

// Even orders are packed, and odd ones are refunded.
const orders = Array.from({ length: 20 }, (_, number) => number);
const ids = await Promise.all(
  orders.map(async (order) => {
    const run = {
      processor: 'checkout',
      arguments: { order: `${order}`, pack_within_seconds: order % 2 ? 0.05 : 3_600 },
    };
    const { id } = await client.runs.submit('checkout', run);
    if (order % 2 === 0) await client.runs.signal(id, 'packed', { box: order });
    return id;
  }),
);
const requests: string[] = [];
for (const during of ['reserved', 'charged', 'refunded']) {
  const { ended } = start([checkout, 'worker'], (line, child) => {
    requests.push(line);
    if (line.includes(during)) child.kill('SIGKILL');
  });
  check(`the worker is killed in the step that has ${during}`, await ended, 'SIGKILL');
}
const last = start([checkout, 'worker'], (line) => requests.push(line));

const [guideWorker, guideClient] = guideExamples();
const [hello, main] = [join(folder, 'hello.py'), join(folder, 'main.py')];
writeFileSync(hello, guideWorker!);
writeFileSync(main, guideClient!);
const greeter = start([hello]);
check("the guide's examples", await outputOf([main]), ['hello you']);
const parent = new Worker({
  servers,
  app: 'parents',
  processors: {
    parent: (name, { call }) => call('child', { app: 'hello', processor: 'greet', arguments: { name } }),
  },
});
await parent.start();
const { id } = await client.runs.submit('parents', { processor: 'parent', arguments: 'Zoë' });
check('a Node.js parent calls a Python child', (await client.runs.result(id)).value, 'hello Zoë');

const runs = await Promise.all(ids.map((each) => client.runs.result(each)));
check(
  'each checkout ends with its result',
  runs.map(({ state, value, isUndoIncomplete }) => value ?? `${state}${isUndoIncomplete ? ' with work left' : ''}`),
  orders.map((order) => (order % 2 ? 'DEAD' : `shipped in box ${order}`)),
);
for (const { child } of [last, greeter]) child.kill('SIGTERM');
check('SIGTERM ends the workers', await Promise.all([last.ended, greeter.ended]), [0, 0]);
// A line ends with its idempotency key, so a repeat with another key would be a further line.
const different = new Set(requests).size;
check('each request has one idempotency key', different, 3 * orders.length);
const { lostTotal } = await client.apps.stats('checkout');
const repeats = requests.length - different;
check(
  `${lostTotal} lost executions repeat at most a step each: ${repeats}`,
  lostTotal > 0 && repeats <= lostTotal,
  true,
);
process.stdout.write('done\n');
process.exit(0);
