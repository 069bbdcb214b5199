import { execFileSync } from 'node:child_process';
import { createHash, randomBytes } from 'node:crypto';
import fs from 'node:fs';
import { join } from 'node:path';
import { freePort, runProgram, startTaskd } from '../../scripts/support/programs.js';
import { ErrorCode } from '../../src/base/errors.js';
import { silentLogger } from '../../src/base/logger.js';
import { TaskdClient } from '../../src/client/client.js';
import { Staged } from '../../src/runtime/node/local-files.js';
import { NonRetryable, Worker } from '../../src/worker/worker.js';
import { temporaryFolder } from '../support/broker-node.js';
import t from '../support/tap.js';

const MIB = 1024 * 1024;
const digestOf = (bytes: Uint8Array | string): string => `sha256:${createHash('sha256').update(bytes).digest('hex')}`;

async function open(t: { teardown(callback: () => unknown): void }, ...flags: string[]) {
  const folder = temporaryFolder(t);
  const data = join(folder, 'data');
  const servers = `127.0.0.1:${await freePort()}`;
  const start = () =>
    startTaskd(['standalone', '--data', data, '--listen', servers, '--admin-port', '0', '--shards', '1', ...flags]);
  let server = await start();
  const client = new TaskdClient({ servers });
  t.teardown(async () => {
    await client.close();
    await server.program.stop('SIGKILL');
  });
  const restart = async (): Promise<void> => {
    await server.program.stop('SIGKILL');
    server = await start();
  };
  const taskctl = (...argv: string[]) =>
    runProgram('taskctl', argv, { environment: { TASKD_SERVER: servers, XDG_CACHE_HOME: folder }, cwd: folder });
  const filesIn = (sub: string): string[] =>
    (fs.readdirSync(join(data, 'artifacts', sub), { recursive: true }) as string[])
      .map((name) => join(data, 'artifacts', sub, name))
      .filter((path) => fs.statSync(path, { throwIfNoEntry: false })?.isFile());
  return { folder, servers, client, restart, taskctl, filesIn };
}

/** Resolves once the lease of an artifact has ended. */
async function leaseEnded(client: TaskdClient, digest: string): Promise<void> {
  const { keepUntilMs } = await client.artifacts.stat('shop', digest);
  while (Date.now() <= keepUntilMs) await client.artifacts.list('shop');
}

t.test('taskctl stores a folder, sends only what is new, and fetches an equal copy', async (t) => {
  const { folder, taskctl, client, filesIn } = await open(t);
  const tree = join(folder, 'tree');
  fs.mkdirSync(join(tree, 'bin', 'empty'), { recursive: true });
  fs.writeFileSync(join(tree, 'bin', 'run'), '#!/bin/sh\n', { mode: 0o755 });
  fs.writeFileSync(join(tree, 'größe 1\n.txt'), '');
  fs.writeFileSync(join(tree, 'large'), randomBytes(5 * MIB + 1));
  fs.symlinkSync('bin/run', join(tree, 'link'));
  const first = await taskctl('artifacts', 'put', 'shop', 'tree');
  t.match(first, { code: 0, out: /^sha256:[0-9a-f]{64}\n$/, err: /3 files, 5.* sent/ });
  t.match(await taskctl('artifacts', 'put', 'shop', 'tree'), { out: first.out, err: /had it already/ });
  const digest = first.out.trim();
  t.match(await taskctl('artifacts', 'get', 'shop', digest, 'copy'), { code: 0 });
  execFileSync('diff', ['-r', '--no-dereference', 'tree', 'copy'], { cwd: folder });
  t.equal(fs.statSync(join(folder, 'copy', 'bin', 'run')).mode & 0o100, 0o100);
  t.match(await taskctl('artifacts', 'get', 'shop', digest, 'copy'), { code: 0 }, 'an equal folder is left as it is');
  fs.writeFileSync(join(tree, 'new'), 'new');
  const refusalOf = async (path: string) => (await taskctl('artifacts', 'get', 'shop', digest, path)).err;
  t.match(await refusalOf('tree'), /other content \("new" was added\): remove it/);
  await client.artifacts.get('shop', digest, join(folder, 'changed'));
  fs.chmodSync(join(folder, 'changed', 'bin', 'run'), 0o644);
  t.match(await refusalOf('changed'), /"bin\/run" differs/);
  fs.rmSync(join(folder, 'changed', 'bin', 'run'));
  t.match(await refusalOf('changed'), /"bin\/run" is missing/);
  const second = await client.artifacts.put('shop', tree);
  t.ok(second.sentBytes > 3 && second.sentBytes < 1_000, `${second.sentBytes} bytes were sent`);
  t.match(await taskctl('artifacts', 'get', 'shop', digestOf('new'), '-'), { out: 'new' });
  t.match(await taskctl('artifacts', 'stat', 'shop', digest), { code: 0, out: /folder/ });
  t.match(await taskctl('artifacts', 'stat', 'other', digest), { code: 3 }, 'another app does not have it');
  t.match(await taskctl('artifacts', 'ls', 'shop'), { err: /6 artifacts in total/ });
  t.match(await taskctl('artifacts', 'gc', 'shop'), { out: /deleted 0 artifacts/ });
  t.match(await taskctl('artifacts', 'rm', 'shop', digestOf('new')), { err: /is in use/ });
  t.match(await taskctl('artifacts', 'rm', 'shop', second.digest), { out: /deleted 2 artifacts/ });
  t.match(await taskctl('artifacts', 'put', 'shop', 'absent'), { err: /absent can't be read: it does not exist/ });

  const large = filesIn('files').find((path) => fs.statSync(path).size > MIB)!;
  fs.writeFileSync(large, 'x', { flag: 'r+' });
  fs.writeFileSync(large, 'yz', { flag: 'r+' });
  t.match(await taskctl('artifacts', 'verify', 'shop'), { code: 1, out: /1 damaged/ });
  t.match(await client.artifacts.put('shop', join(folder, 'copy')), { digest, sentBytes: 5 * MIB + 1 });
  t.match(await taskctl('artifacts', 'verify', 'shop'), { code: 0, out: /0 damaged/ });
});

t.test('after kill -9 during an upload, there is no partial artifact, and the upload continues', async (t) => {
  const { client, restart, filesIn } = await open(t);
  await client.artifacts.putBytes('shop', Buffer.from('first'));
  const bytes = randomBytes(96 * MIB);
  let isDone = false;
  const stored = client.artifacts.putBytes('shop', bytes).finally(() => {
    isDone = true;
  });
  const storedBytes = (): number => fs.statSync(filesIn('uploads')[0] ?? '', { throwIfNoEntry: false })?.size ?? 0;
  let kills = 0;
  for (; kills < 3; kills++) {
    const before = storedBytes();
    while (!isDone && storedBytes() <= before) await client.artifacts.list('shop');
    if (isDone) break;
    await restart();
    for (const path of filesIn('files')) t.match(path, digestOf(fs.readFileSync(path)).slice(7), 'each file is whole');
  }
  t.ok(kills > 0);
  t.equal((await stored).digest, digestOf(bytes));
  t.same(filesIn('uploads'), []);
  const { checked, damaged } = await client.artifacts.verify('shop');
  t.strictSame({ checked, damaged }, { checked: 2, damaged: [] });
  const part = await client.artifacts.read('shop', digestOf(bytes), { offset: 3 * MIB - 7, length: 2 * MIB });
  t.ok(bytes.subarray(3 * MIB - 7, 5 * MIB - 7).equals(part));
});

t.test('large arguments and results become artifacts, and stay while something names them', async (t) => {
  const { servers, client, restart } = await open(t, '--artifact-time', '1s');
  const text = (letter: string): string => letter.repeat(200_000);
  const ofText = (letter: string): string => digestOf(JSON.stringify(text(letter)));
  await client.jobs.put('shop', 'report', { processor: 'upper', arguments: text('j') });
  const delayed = await client.runs.submit('shop', { processor: 'upper', arguments: text('d'), delayMs: 3_600_000 });
  const done = await client.runs.submit('shop', { processor: 'upper', arguments: text('a') });
  const dead = await client.runs.submit('shop', { processor: 'fail', arguments: text('f') });
  const { digest: given } = await client.artifacts.putBytes('shop', Buffer.from('named in small arguments'));
  await client.runs.submit('shop', { processor: 'nobody', arguments: { file: given } });
  const { digest: inner } = await client.artifacts.putBytes('shop', Buffer.from('named in large arguments'));
  const outer = { file: inner, text: text('o') };
  await client.runs.submit('shop', { processor: 'nobody', arguments: outer });
  const processors = {
    upper: (value: string) => value.toUpperCase(),
    fail: () => Promise.reject(new NonRetryable('no')),
  };
  const worker = new Worker({ servers, app: 'shop', processors });
  await worker.start();
  t.equal((await client.runs.result(done.id)).value, text('A'));
  t.equal((await client.runs.result(dead.id)).state, 'DEAD');
  t.equal((await client.runs.result((await client.jobs.run('shop', 'report')).id)).value, text('J'));
  await worker.stop();

  await restart();
  const { digest: unused } = await client.artifacts.putBytes('shop', Buffer.from('unused'));
  await leaseEnded(client, unused).catch(() => {});
  await client.artifacts.collect('shop');
  const kept = (await client.artifacts.list('shop')).artifacts.map(({ digest }) => digest);
  t.same(kept.sort(), [given, inner, digestOf(JSON.stringify(outer)), ...[...'jJdaAf'].map(ofText)].sort());
  t.equal(Buffer.from((await client.runs.get(delayed.id)).arguments!).toString(), JSON.stringify(text('d')));
  t.equal((await client.jobs.get('shop', 'report')).arguments.length, 200_002);
  await t.rejects(client.artifacts.remove('shop', ofText('d')), { code: ErrorCode.CONFLICT });
  await client.jobs.put('shop', 'unrun', { processor: 'upper', arguments: text('u') });
  await client.jobs.remove('shop', 'unrun');
  t.match(await client.artifacts.remove('shop', ofText('u')), { removed: 1 }, 'a removed job names nothing');
});

t.test('an app cannot store more than its quota', async (t) => {
  const { client, servers } = await open(t, '--artifact-quota', '3MiB');
  const { digest } = await client.artifacts.putBytes('shop', randomBytes(2 * MIB));
  const refusal = { code: ErrorCode.QUOTA, message: /use 2097152 of 3145728 bytes.*--artifact-quota/ };
  await t.rejects(client.artifacts.putBytes('shop', randomBytes(2 * MIB)), refusal);
  await t.rejects(client.runs.submit('shop', { processor: 'p', arguments: randomBytes(2 * MIB) }), refusal);
  await t.resolves(client.artifacts.putBytes('other', randomBytes(2 * MIB)));
  let calls = 0;
  const worker = new Worker({
    servers,
    app: 'shop',
    logger: silentLogger,
    processors: { p: () => Buffer.alloc(2 * MIB, ++calls) },
  });
  await worker.start();
  const { id } = await client.runs.submit('shop', { processor: 'p' });
  for await (const { text } of client.runs.logs(id, { follow: true })) {
    t.match(text, /has succeeded, but its result can't be stored: .*--artifact-quota/);
    break;
  }
  const limited = await client.runs.submit('shop', { processor: 'p', timeoutMs: 200 });
  t.match(await client.runs.result(limited.id), { state: 'DEAD', attempt: 1, error: /result can't be stored/ });
  await client.artifacts.remove('shop', digest);
  t.match(await client.runs.result(id), { state: 'SUCCEEDED', attempt: 1 }, 'a result waits for room');
  t.equal(calls, 2);
  await worker.stop();
});

t.test('get keeps kinds, modes and the working directory, and renews the lease', async (t) => {
  const { folder, servers, client } = await open(t, '--artifact-time', '4s');
  const at = (name: string): string => join(folder, name);
  for (const name of ['empty', 'here', 'target']) fs.mkdirSync(at(name));
  const file = await client.artifacts.putBytes('shop', Buffer.alloc(0));
  t.not((await client.artifacts.put('shop', at('empty'))).digest, file.digest);
  await t.rejects(client.artifacts.get('shop', file.digest, `${at('out')}/`), { message: /add a file name/ });
  fs.writeFileSync(at('secret'), 'old', { mode: 0o600 });
  const { keepUntilMs } = await client.artifacts.get('shop', file.digest, at('secret'));
  t.match(fs.statSync(at('secret')), { size: 0, mode: 0o100600 });
  fs.writeFileSync(at('empty/a\\..\\b'), 'x');
  const { digest } = await client.artifacts.put('shop', at('empty'));
  const { ino } = fs.statSync(at('here'));
  await runProgram('taskctl', ['--server', servers, 'artifacts', 'get', 'shop', digest, '.'], {
    cwd: at('here'),
    environment: { XDG_CACHE_HOME: folder },
  });
  t.same([fs.statSync(at('here')).ino, fs.readdirSync(at('here'))], [ino, ['a\\..\\b']]);
  fs.symlinkSync('target', at('link'));
  await client.artifacts.get('shop', digest, at('link'));
  t.same(fs.readdirSync(at('target')), ['a\\..\\b']);
  fs.symlinkSync(Buffer.from('caf\xe9', 'latin1'), at('empty/latin'));
  await t.rejects(client.artifacts.put('shop', at('empty')), { message: /latin is not UTF-8/ });
  while ((await client.artifacts.get('shop', file.digest, at('secret'))).keepUntilMs === keepUntilMs);
});

t.test('removing a folder spares a file with a longer lease', async (t) => {
  const { folder, client } = await open(t);
  const tree = join(folder, 'tree');
  fs.mkdirSync(tree);
  for (const name of ['model', 'other']) fs.writeFileSync(join(tree, name), name);
  await client.artifacts.put('shop', join(tree, 'model'), { keepMs: 72 * 3_600_000 });
  await client.artifacts.remove('shop', (await client.artifacts.put('shop', tree)).digest);
  const kept = (await client.artifacts.list('shop')).artifacts.map(({ digest }) => digest);
  t.same(kept, [digestOf('model')]);
});

t.test('get fills a folder in place after an interrupted get', async (t) => {
  const { folder, servers, client } = await open(t);
  const [tree, here] = [join(folder, 'tree'), join(folder, 'here')];
  for (const path of [tree, here]) fs.mkdirSync(path);
  fs.writeFileSync(join(tree, 'a'), 'whole');
  const { digest } = await client.artifacts.put('shop', tree);
  const before = process.cwd();
  process.chdir(here);
  const interrupted = new Staged(process.cwd());
  process.chdir(before);
  interrupted.makeFolder('');
  interrupted.create('a', Buffer.from('half'));
  for (let i = 0; i < 2; i++) {
    const argv = ['--server', servers, 'artifacts', 'get', 'shop', digest, '.'];
    t.match(await runProgram('taskctl', argv, { cwd: here, environment: { XDG_CACHE_HOME: folder } }), { code: 0 });
  }
  t.equal(await interrupted.publish(), false, 'a slower get does not write into the filled folder');
  t.equal(fs.readFileSync(join(here, 'a'), 'utf8'), 'whole');
});
