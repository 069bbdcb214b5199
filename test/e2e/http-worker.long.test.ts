/** Runs the worker of examples/http-worker. */
import { execFile, spawn } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { promisify } from 'node:util';
import { mavenJars } from '../../scripts/cache/maven.js';
import { freePort, root, startTaskd } from '../../scripts/support/programs.js';
import { needs } from '../support/needs.js';
import t, { type Test } from '../support/tap.js';

const data = mkdtempSync(join(tmpdir(), 'taskd-http-worker-'));
const [port, adminPort] = [await freePort(), await freePort()];
const argv = ['standalone', '--data', join(data, 'data'), '--port', String(port), '--admin-port', String(adminPort)];
const { program } = await startTaskd(argv);
t.teardown(async () => {
  await program.stop('SIGKILL');
  rmSync(data, { recursive: true, force: true });
});
const address = `http://127.0.0.1:${adminPort}`;

// biome-ignore lint/suspicious/noExplicitAny: tests compare it with what they expect
async function ask(method: string, path: string, body?: object): Promise<any> {
  const headers = { 'content-type': 'application/json' };
  const answer = await fetch(`${address}/api/v1${path}`, {
    ...{ method, headers },
    ...(body === undefined ? {} : { body: JSON.stringify(body) }),
  });
  return answer.status === 204 ? undefined : answer.json();
}

/** Starts a worker, and waits until it has logged in. Returns a function that stops it. */
async function start(t: Test, command: string, file: string, options: string[] = []): Promise<() => Promise<unknown>> {
  const env = { ...process.env, TASKD_HTTP: address };
  const child = spawn(command, [...options, join(root, 'examples', 'http-worker', file)], {
    env,
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  const ended = new Promise((resolve) => child.once('close', resolve));
  const stop = (): Promise<unknown> => {
    child.kill('SIGTERM');
    return ended;
  };
  t.teardown(stop);
  const said: string[] = [];
  child.stderr.on('data', (bytes: Buffer) => said.push(bytes.toString()));
  await new Promise<void>((resolve, reject) => {
    createInterface({ input: child.stdout }).on('line', (line) => {
      said.push(line);
      if (line.startsWith('waiting for runs')) resolve();
    });
    void ended.then(() => reject(new Error(`${file} has ended: ${said.join('\n')}`)));
  });
  return stop;
}

async function result(processor: string, given: unknown): Promise<object> {
  const { id } = await ask('POST', '/apps/hello/runs', { processor, arguments: given, attemptsMax: 1 });
  for (;;) {
    const run = await ask('GET', `/runs/${id}?waitMs=30000&truncate=true`);
    if (run['ended'] !== null) return run;
  }
}

t.test('the worker in Java', async (t) => {
  needs('a JDK 25 or later', 'openjdk-25-jdk-headless', ['javac', '--version'], /^javac (2[5-9]|[3-9]\d)/);
  const jars = await mavenJars(join(root, 'examples', 'http-worker'));
  const stop = await start(t, 'java', 'Worker.java', ['-XX:TieredStopAtLevel=1', '-cp', join(jars, '*')]);
  t.match(await result('shout', { name: 'Zoë "b"\n', job: 1 }), { result: 'HELLO ZOË "B"\n' });
  t.match(await result('shout', ['you']), { state: 'DEAD', error: /JsonSyntaxException/ });
  // In upper case, this letter needs three bytes instead of two.
  t.match(await result('shout', { name: 'ɐ'.repeat(22_400_000) }), {
    state: 'DEAD',
    lost: 0,
    error: /larger than 67108864/,
  });
  await stop();
  t.same((await ask('GET', '/apps/hello')).workers, [], 'it has logged out');
});

t.test('the first curl commands of docs/guide/http.md', async (t) => {
  needs('curl', 'curl', ['curl', '--version']);
  const page = readFileSync(join(root, 'docs', 'guide', 'http.md'), 'utf8').replaceAll(
    'http://127.0.0.1:7401',
    address,
  );
  const [submit, wait] = [...page.matchAll(/```sh\n(curl [^`]*)```/g)].map(([, command]) => command!);
  const env = { ...process.env, no_proxy: '127.0.0.1' };
  const shell = async (command: string): Promise<{ id: string }> =>
    JSON.parse((await promisify(execFile)('sh', ['-c', command], { env })).stdout);
  const { id } = await shell(submit!);
  const worker = await ask('POST', '/apps/hello/workers', { processors: ['greet'] });
  const [{ leaseToken }] = (await ask('POST', `/workers/${worker.id}/take`, {})).runs;
  await ask('POST', `/workers/${worker.id}/reports`, { leaseToken, result: 'hello you' });
  t.match(await shell(wait!.replace('3:1742', id)), { id, arguments: { name: 'you' }, result: 'hello you' });
});
