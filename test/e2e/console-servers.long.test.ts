/** The page Servers, while real servers are drained, paused and killed. */
import { spawn } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Browser, Page } from 'playwright-core';
import { packageFolder, python, withDependencies } from '../../scripts/cache/python.js';
import { browserMissing, startBrowser } from '../../scripts/support/browser.js';
import { freePort, Program, root, runProgram, WatchedProcess, whenReady } from '../../scripts/support/programs.js';
import { TaskdClient } from '../../src/client/client.js';
import { poll } from '../support/poll.js';
import { guideExamples, needsPython } from '../support/python.js';
import { MemoryLogger } from '../support/rpc-pair.js';
import t, { type Test } from '../support/tap.js';

if (browserMissing !== undefined) throw new Error(browserMissing);
needsPython();
const folder = mkdtempSync(join(tmpdir(), 'taskd-console-servers-'));
const browser: Browser = await startBrowser();
t.teardown(async () => {
  await browser.close();
  rmSync(folder, { recursive: true, force: true });
});

const freeAddress = async (): Promise<string> => `127.0.0.1:${await freePort()}`;

function start(t: Test, name: string, flags: readonly string[], environment = {}): Program {
  const argv = ['--node-id', name, '--data', join(folder, name), '--log-format', 'json', ...flags];
  const program = new Program(name, join(root, 'bin', 'taskd.cjs'), argv, environment);
  t.teardown(() => program.stop('SIGKILL'));
  return program;
}

/** Opens the page in a new browser profile, and signs in if `token` is given. */
async function open(t: Test, port: number, token?: string, locale = 'en'): Promise<Page> {
  const page = await browser.newPage({ locale });
  t.teardown(() => page.close());
  page.setDefaultTimeout(120_000);
  page.on('pageerror', ({ message }) => t.fail(`a script failed: ${message}`));
  await page.goto(`http://127.0.0.1:${port}/#/servers`);
  if (token !== undefined) {
    await page.locator('main input').fill(token);
    await page.keyboard.press('Enter');
  }
  return page;
}

const rowOf = (page: Page, name: string) => page.locator('tbody tr', { has: page.getByText(name, { exact: true }) });
const shows = (page: Page, name: string, state: string) =>
  rowOf(page, name).getByText(state, { exact: true }).waitFor();
const says = (page: Page, verdict: string) => page.locator('main [role=status]', { hasText: verdict }).waitFor();
const greenRows = (page: Page) => page.locator('tbody tr:has(.good) code').allTextContents();

t.test('three servers with security on, through a failover and the loss of the majority', async (t) => {
  const names = ['a', 'b', 'c'];
  const addresses = [await freeAddress(), await freeAddress(), await freeAddress()];
  const ports = [await freePort(), await freePort(), await freePort()];
  const flagsOf = (i: number): string[] => [
    ...['--role=nameserver,broker,scheduler', '--brokers', addresses.join(), '--shards=3', '--security=on'],
    ...['--listen', addresses[i]!, '--admin-port', String(ports[i])],
  ];
  const programs = [start(t, 'a', flagsOf(0), { TASKD_PRINT_TOKENS: 'on' })];
  const TASKD_JOIN = await programs[0]!.waitFor('it printed TASKD_JOIN', (line) => /TASKD_JOIN='(.*)'/.exec(line)?.[1]);
  programs.push(start(t, 'b', flagsOf(1), { TASKD_JOIN }), start(t, 'c', flagsOf(2), { TASKD_JOIN }));
  await Promise.all(programs.map(whenReady));
  const adminFile = join(folder, 'c', 'security', 'admin');
  await poll(() => existsSync(adminFile));
  const TASKD_SERVER = readFileSync(adminFile, 'utf8').trim();
  const taskctl = (...argv: string[]) => runProgram('taskctl', argv, { environment: { TASKD_SERVER } });
  await poll(async () => (await taskctl('cluster', 'health')).code === 0);
  const issued = JSON.parse((await taskctl('tokens', 'add', 'ops', '--admin', '--json')).out);
  const servers: string = issued.connectionString;

  const page = await open(t, ports[2]!, servers);
  await says(page, 'The cluster is healthy');
  t.same(await greenRows(page), names);
  await poll(async () => (await taskctl('cluster', 'drain', '2')).code === 0);
  await shows(page, 'b', 'Drained');
  await poll(async () => (await taskctl('cluster', 'move-leader', '1')).code === 0);
  await shows(page, 'a', 'Leader');
  await taskctl('cluster', 'resume', '2');

  const TASKD_HTTP = issued.httpString.replace(/(?<=@[^/]*:)\d+/, ports[2]);
  const env = { ...process.env, TASKD_HTTP, PYTHONPATH: join(packageFolder, 'src'), PYTHONDONTWRITEBYTECODE: '1' };
  const child = spawn(await withDependencies(python, []), ['-c', guideExamples()[0]!], { env });
  const worker = new WatchedProcess('the Python worker', child);
  t.teardown(() => worker.stop('SIGKILL'));
  const client = new TaskdClient({ servers, logger: new MemoryLogger() });
  t.teardown(() => client.close());
  const greet = async (name: string): Promise<unknown> => {
    const ended = worker.exited.then(() => worker.lastLines.join('\n'));
    const { id } = await client.runs.submit('hello', { processor: 'greet', arguments: { name } });
    return Promise.race([client.runs.result(id).then(({ value }) => value), ended]);
  };
  t.equal(await greet('you'), 'hello you');

  await programs[0]!.stop('SIGKILL');
  await shows(page, 'a', 'Down');
  await page.locator('tbody tr:has(.good)', { hasText: 'Leader' }).waitFor();
  t.equal(await greet('again'), 'hello again', 'the worker works after the failover');
  await poll(async () => (await client.nodes()).every(({ instanceId }) => instanceId !== 'a'), 500);
  await page.reload();
  await says(page, 'broker 1 is down');
  t.match(
    await rowOf(page, 'a').innerText(),
    /Down\s+Broker 1, Scheduler, Name server/,
    'the row outlasts the registry',
  );
  await page.getByRole('link', { name: 'Workers' }).click();
  await page.locator('tbody tr', { hasText: 'greet' }).waitFor();
  await page.getByRole('link', { name: 'Servers' }).click();

  await programs[1]!.stop('SIGKILL');
  await says(page, 'No majority');
  await shows(page, 'b', 'Down');
  t.same(await greenRows(page), ['c']);
  t.equal(await page.getByText('Leader', { exact: true }).count(), 0);
  await page.reload();
  await says(page, 'No majority');
  const late = await open(t, ports[2]!, servers, 'zh-CN');
  await says(late, 'Broker 未过半数');
  t.same(await greenRows(late), ['c'], 'a person can sign in without a majority');
  t.notMatch(await late.locator('main [role=status]').innerText(), /[a-z]+ [a-z]+/, 'the problems are in Chinese');
  await late.getByRole('link', { name: '名称服务器' }).click();
  await shows(late, addresses[0]!, '已宕机');

  await programs[2]!.stop('SIGKILL');
  await says(page, 'The state of the cluster is unknown');
  t.same(await greenRows(page), []);
  programs[2] = start(t, 'c', flagsOf(2));
  await says(page, 'No majority');
  t.equal(
    await page.locator('tbody tr', { hasText: 'Down' }).count(),
    2,
    'a server that starts alone says what it lacks',
  );
  for (const i of [0, 1]) start(t, names[i]!, flagsOf(i));
  await says(page, 'The cluster is healthy');
  t.same(await greenRows(page), names);
});

t.test('separate roles', async (t) => {
  const [listen, port] = [await freeAddress(), await freePort()];
  const names = start(t, 'names', ['--role=nameserver', '--listen', listen, '--admin-port', String(port)]);
  await whenReady(names);
  const join = async (name: string, role: string): Promise<Program> => {
    const flags = [`--role=${role}`, '--name-servers', listen, '--listen', await freeAddress(), '--admin-port', '0'];
    const program = start(t, name, flags);
    await whenReady(program);
    return program;
  };
  const broker = await join('log', 'broker');
  const [killed, stopped] = await Promise.all(['s1', 's2', 's3'].map((name) => join(name, 'scheduler')));
  const client = new TaskdClient({ servers: listen, logger: new MemoryLogger() });
  t.teardown(() => client.close());
  const unlisted = (name: string) =>
    poll(async () => (await client.nodes()).every(({ instanceId }) => instanceId !== name), 200);

  await Promise.all([killed!.stop('SIGKILL'), stopped!.stop()]);
  await unlisted('s1');
  const page = await open(t, port);
  await says(page, 'The cluster works, but');
  await shows(page, 's1', 'Down');
  t.equal(await rowOf(page, 's2').count(), 0, 'a server that was stopped in order is not missed');

  await broker.stop('SIGKILL');
  await unlisted('log');
  await page.reload();
  await says(page, 'The cluster is not healthy');
  await shows(page, 'log', 'Down');

  names.process.kill('SIGSTOP');
  await says(page, 'The state of the cluster is unknown');
  t.same(await greenRows(page), [], 'a console that hangs shows no green row');
});
