/**
 * Sends each value of support/values/awkward-values.json along every way, from Node.js and Python to both. It arrives
 * as the table says, or an error names its path.
 */
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { packageFolder } from '../../scripts/cache/python.js';
import { freePort, startTaskd } from '../../scripts/support/programs.js';
import { TaskdClient } from '../../src/client/client.js';
import { temporaryFolder } from '../support/broker-node.js';
import { installPackage } from '../support/python.js';
import t from '../support/tap.js';
import { NodeSide, topic } from '../support/values/node-side.js';
import {
  type Arrival,
  field,
  hasType,
  type Row,
  type Trip,
  table,
  tableFile,
  tripsOf,
} from '../support/values/trips.js';

const python = await installPackage();
const [port, adminPort] = [await freePort(), await freePort()];
const flags = ['--port', `${port}`, '--admin-port', `${adminPort}`, '--shards', '1', '--log-format', 'json'];
const { program } = await startTaskd(['standalone', '--data', temporaryFolder(t), ...flags]);
const servers = [`127.0.0.1:${port}`];
const argv = [join(packageFolder, 'tests', 'awkward_values.py'), `http://127.0.0.1:${adminPort}`, tableFile];
const child = spawn(python, argv, { stdio: ['pipe', 'pipe', 'inherit'] });
t.teardown(() => {
  child.kill('SIGKILL');
  program.process.kill('SIGKILL');
});

const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
const tell = (message: unknown): unknown => child.stdin.write(`${JSON.stringify(message)}\n`);
async function ask<T>(request: string): Promise<T> {
  tell(request);
  return JSON.parse((await lines.next()).value!);
}

const client = new TaskdClient({ servers });
await client.topics.create(topic, { partitions: 1 });
await client.close();

/** Returns what is wrong with the trip, or undefined. */
function problemOf(row: Row, { way, mode, from, to }: Trip, { isExpected, shown, error }: Arrival): string | undefined {
  const isNamed = error !== undefined && [field, row.lostField].some((each) => each && error.includes(each));
  if (mode === 'codec') return isExpected || error?.includes("the codec can't encode") ? undefined : (shown ?? error);
  const getsJson = way === 'record' || (to === 'python' && way !== 'arguments' && way !== 'signal');
  if (row.cannotArrive || (row.isLostInPython && to === 'python') || (row.isOnlyJson && !getsJson)) {
    // A model chooses its JSON, so in another language, an excluded field is simply missing.
    const isMissing = from === 'python' && to === 'node' && row.lostField !== undefined && shown === 'undefined';
    return isNamed || isMissing ? undefined : `must fail with its path, but gives ${shown ?? error}`;
  }
  const mayFail = row.needsAnnotation && !(mode === 'typed' && hasType(row, way, 'python'));
  return isExpected || (mayFail && isNamed) ? undefined : `gives ${shown ?? error}`;
}

for (const [index, row] of table.values.entries()) {
  t.test(row.name, async (t) => {
    const trips = tripsOf(row);
    tell([index, trips.filter(({ client, worker }) => client === 'python' || worker === 'python')]);
    const node = new NodeSide(servers, row, trips);
    await node.start();
    const own = trips.filter(({ client }) => client === 'node');
    const [ofPython, ...ofNode] = await Promise.all([
      ask<Record<string, Arrival>>('travel'),
      ...own.map(async (trip) => ({ [trip.key]: await node.travel(trip) })),
    ]);
    const arrivals: Record<string, Arrival> = Object.assign(ofPython, ...ofNode);
    await Promise.all([ask('stop'), node.close()]);
    const problems = trips.flatMap((trip) => {
      const problem = problemOf(row, trip, arrivals[trip.key]!);
      return problem === undefined ? [] : `${trip.key} ${problem}`;
    });
    t.equal(problems.length, 0, [`${trips.length} trips`, ...problems].join('\n'));
  });
}
