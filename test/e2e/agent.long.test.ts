import fs from 'node:fs';
import { join } from 'node:path';
import { freePort, Program, root, runProgram, startTaskd } from '../../scripts/support/programs.js';
import { TaskdClient } from '../../src/client/client.js';
import { followLog, Worker } from '../../src/worker/worker.js';
import { temporaryFolder } from '../support/broker-node.js';
import t from '../support/tap.js';

const folder = fs.realpathSync(temporaryFolder(t));
const servers = `127.0.0.1:${await freePort()}`;
const startServer = async (data = 'data') =>
  (await startTaskd(['standalone', '--data', join(folder, data), '--listen', servers, '--admin-port', '0'])).program;
let server = await startServer();
const client = new TaskdClient({ servers });
const taskctl = (...argv: string[]) => runProgram('taskctl', ['--server', servers, ...argv]);
const flagsOf = (topic: string) => [
  '--server',
  servers,
  '--data',
  join(folder, topic),
  '--topic',
  topic,
  '--host',
  'web-1',
];

async function startAgent(t: { teardown(callback: () => unknown): void }, topic: string, ...more: string[]) {
  const argv = ['agent', join(folder, `${topic}*.log`), ...flagsOf(topic), ...more];
  const agent = new Program('agent', join(root, 'bin', 'taskd.cjs'), argv);
  t.teardown(() => agent.stop('SIGKILL'));
  await agent.waitFor('it followed', (line) => line.includes('has started to follow') || undefined);
  return agent;
}

/** Resolves with the lines of a topic once `last` is among them. */
async function linesUntil(topic: string, last: string): Promise<string[]> {
  for (;;) {
    const lines = (await taskctl('logs', topic, '--raw')).out.split('\n').slice(0, -1);
    if (lines.includes(last)) return lines;
  }
}

t.test('taskctl logs prints what an agent has stored', async (t) => {
  t.match(await taskctl('logs'), { code: 3, err: /no topic "logs": start "taskd agent"/ });
  fs.writeFileSync(join(folder, 'shop.log'), 'Error\n at a\n');
  fs.writeFileSync(join(folder, 'shop-debug.log'), 'excluded\n');
  fs.writeFileSync(join(folder, 'shop2.log'), 'other\n');
  const port = await freePort();
  const agent = await startAgent(
    t,
    'shop',
    '--exclude',
    '*-debug.log',
    '--record-start',
    '^\\S',
    '--admin-port',
    `${port}`,
  );
  await linesUntil('shop', 'other');
  await linesUntil('shop', ' at a');
  const { out } = await taskctl('logs', 'shop', '--host', 'web-*', '--file', 'shop.log');
  t.equal(out, `web-1:${folder}/shop.log Error\n at a\n`);
  t.equal((await taskctl('logs', 'shop', '--host', 'db')).out, '');
  const json = JSON.parse((await taskctl('logs', 'shop', '--json', '--file', '**/shop2.log')).out);
  t.match(json, { host: 'web-1', file: `${folder}/shop2.log`, line: 'other', partial: false });
  t.match(await (await fetch(`http://127.0.0.1:${port}/metrics`)).text(), /^taskd_agent_files 2$/m);
  const reader = new Program('taskctl', join(root, 'bin', 'taskctl.cjs'), ['--server', servers, 'logs', 'shop', '-f']);
  const followed = reader.waitFor('the line came', (line) => line.endsWith('shop.log new') || undefined);
  fs.appendFileSync(join(folder, 'shop.log'), 'new\n');
  await followed;
  t.match(await reader.stop('SIGINT'), { code: 0 });
  t.match(await runProgram('taskd', ['agent', 'x', ...flagsOf('shop')]), { code: 8, err: /another process uses it/ });
  t.match(await agent.stop(), { code: 0 });
  fs.writeFileSync(join(folder, 'shop', 'outbox'), 'x', { flag: 'a' });
  t.match(await runProgram('taskd', ['agent', 'x', ...flagsOf('shop')]), {
    code: 8,
    err: /"outbox" is damaged.*--from end/,
  });
});

t.test('wrong flags are refused with the remedy', async (t) => {
  const refusals: [string[], RegExp][] = [
    [[folder], /is a folder: name its files/],
    [['x', '--record-start', '('], /Unterminated group/],
    [['x', '--from', 'start'], /beginning, end/],
    [[], /missing required argument/],
  ];
  for (const [argv, err] of refusals)
    t.match(await runProgram('taskd', ['agent', ...argv, ...flagsOf('no')]), { code: 2, err });
  t.match(await runProgram('taskd', ['agent', 'x', ...flagsOf('no topic')]), { code: 2, err: /topic/ });
});

t.test('an agent continues when its topic is deleted, and when the server has another data folder', async (t) => {
  const file = join(folder, 'moved.log');
  fs.writeFileSync(file, 'one\n');
  await startAgent(t, 'moved');
  await linesUntil('moved', 'one');
  await client.topics.remove('moved');
  await client.topics.create('moved', { partitions: 3 });
  fs.appendFileSync(file, 'two\n');
  t.same(await linesUntil('moved', 'two'), ['two']);
  await server.stop('SIGKILL');
  fs.appendFileSync(file, 'three\n');
  server = await startServer('other');
  t.same(await linesUntil('moved', 'three'), ['three']);
});

t.test("followLog copies a file's new lines into the log of a run", async (t) => {
  const file = join(folder, 'backup.txt');
  fs.writeFileSync(file, 'an earlier run\n');
  const work = (): number => {
    fs.appendFileSync(file, 'before the rotation\n');
    fs.renameSync(file, `${file}.1`);
    fs.writeFileSync(file, 'after it\nno line break');
    return 7;
  };
  const worker = new Worker({
    servers,
    app: 'ops',
    processors: { backup: (_, context) => followLog(context, file, work) },
  });
  await worker.start();
  const { id } = await client.runs.submit('ops', { processor: 'backup' });
  t.match(await client.runs.result(id), { value: 7 });
  const lines: string[] = [];
  for await (const { text } of client.runs.logs(id, { follow: true })) lines.push(text);
  t.same(lines, ['before the rotation', 'after it', 'no line break']);
  await worker.stop();
});

t.teardown(async () => {
  await client.close();
  await server.stop();
});
