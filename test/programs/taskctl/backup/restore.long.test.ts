import * as fs from 'node:fs';
import { freePort } from '../../../../scripts/support/programs.js';
import { NameServerClient } from '../../../../src/admin/operations/name-servers.js';
import { silentLogger } from '../../../../src/base/logger.js';
import { defaultNamespace } from '../../../../src/discovery/instance.js';
import { ownRelease } from '../../../../src/model/releases.js';
import { localKeys } from '../../../../src/programs/taskctl/backup/local-keys.js';
import { type RestoreOptions, restore } from '../../../../src/programs/taskctl/backup/restore.js';
import { FileError, type Files } from '../../../../src/runtime/files.js';
import { nodeRuntime } from '../../../../src/runtime/node/node-runtime.js';
import { authorityHash } from '../../../../src/server/security/authority.js';
import { keysIn } from '../../../../src/server/security/backup-keys.js';
import { ClusterKeeper } from '../../../../src/server/security/keeper.js';
import { sealKeys } from '../../../../src/server/security/sealed-keys.js';
import { assertRestored } from '../../../../src/storage/log/data-folder.js';
import { encodeMeta } from '../../../../src/storage/log/meta-file.js';
import { temporaryFolder } from '../../../support/broker-node.js';
import { startStandalone } from '../../../support/standalone.js';
import t from '../../../support/tap.js';

const runtime = nodeRuntime(silentLogger);
const { files } = runtime;
const root = temporaryFolder(t);
/** The folder of a stopped server with keys, and a backup of it without keys. */
const [stopped, backup] = [`${root}/stopped`, `${root}/backup`];
const listen = { host: '127.0.0.1', port: await freePort() };
const running = await startStandalone(runtime, { dataFolder: stopped, listen, shards: 1 });
const names = new NameServerClient({ servers: [listen], credentials: undefined });
await names.override({ namespace: defaultNamespace, group: '', service: 'billing', instanceId: 'b', weight: 2 });
const report = await names.backup(backup, new AbortController().signal).finally(() => names.close());
await running.stop();
for (const name of ['reserve', 'reserve-journal']) fs.rmSync(`${stopped}/${name}`, { force: true });
await (await ClusterKeeper.open(stopped, Date.now)).invite(listen, 'web', ['view']);
const keys = (await keysIn(stopped))!;

let count = 0;
const newPath = (): string => `${root}/${++count}`;

function copyOf(folder: string, more: Record<string, string | Uint8Array> = {}): string {
  const path = newPath();
  fs.cpSync(folder, path, { recursive: true });
  for (const [name, content] of Object.entries(more)) fs.writeFileSync(`${path}/${name}`, content);
  return path;
}

function contentOf(folder: string): Record<string, string> | undefined {
  if (!fs.existsSync(folder)) return undefined;
  const paths = fs.readdirSync(folder, { recursive: true, encoding: 'utf8' });
  const isFile = (path: string): boolean => fs.statSync(`${folder}/${path}`).isFile();
  return Object.fromEntries(paths.filter(isFile).map((path) => [path, fs.readFileSync(`${folder}/${path}`, 'latin1')]));
}

function run(source: string, target: string | undefined, options: Partial<RestoreOptions> = {}, disk: Files = files) {
  const defaults = { parts: 'all', mayReplace: false, mayBeDamaged: false, nowMs: 0 } as const;
  return restore(disk, { ...defaults, source, target, passphrase: async () => undefined, ...options });
}

function filesWith(change: (name: keyof Files) => unknown): Files {
  return new Proxy(files, {
    get: (_, name: keyof Files) => change(name) ?? (files[name] as Files['exists']).bind(files),
  });
}

const firstLog = (folder: string): string =>
  `${folder}/${Object.keys(contentOf(folder)!).find((path) => /^data\/0\/.*\.log$/.test(path))}`;

t.test('a refused restore changes nothing', async (t) => {
  const refused = async (pattern: RegExp, ...[source, target = newPath(), ...rest]: Parameters<typeof run>) => {
    const before = contentOf(target);
    await t.rejects(run(source, target, ...rest), pattern);
    t.same(contentOf(target), before);
  };
  await refused(/there is no folder/, newPath(), undefined);
  await refused(/neither a backup nor a copy/, `${backup}/data`, undefined);
  await refused(/neither a backup nor a copy/, `${backup}/meta`, undefined);
  await refused(/is an incomplete backup/, copyOf(backup, { 'incomplete-backup': '' }), undefined);
  await refused(/is the backup, or inside it/, backup, `${backup}/restored`);
  await refused(/has data: add --replace/, backup, copyOf(stopped));
  await refused(/not a taskd data folder/, backup, copyOf(`${backup}/data`), { mayReplace: true });
  const meta = encodeMeta({ clusterId: 'other', diskId: '0'.repeat(32), needs: ownRelease });
  await refused(/belongs to other/, backup, copyOf(stopped, { meta }), { mayReplace: true });
  const space = async () => ({ freeBytes: 1, totalBytes: 1e9 });
  const small = filesWith((name) => (name === 'space' ? space : undefined));
  await refused(/needs 1 MiB.*free some space/, backup, copyOf(stopped), { mayReplace: true }, small);

  for (const locked of ['', '/nameserver']) {
    const target = copyOf(stopped);
    const lock = await files.lock(target + locked);
    await refused(/is in use/, backup, target, { mayReplace: true });
    await lock.release();
  }

  const sealed = copyOf(backup, { 'keys.enc': await sealKeys(keys, 'right') });
  await refused(/need the passphrase/, sealed, undefined);
  await refused(/the passphrase is wrong/, sealed, undefined, { passphrase: async () => 'wrong' });
  const withOtherKeys = newPath();
  await ClusterKeeper.open(withOtherKeys, Date.now);
  await refused(/has other keys than the backup/, stopped, withOtherKeys);
  t.match(await run(sealed, withOtherKeys, { parts: 'data' }), { keys: 'kept' });

  // A backup without checksums is checked batch by batch.
  for (const hasSums of [true, false]) {
    const [flipped, lacking] = [copyOf(backup), copyOf(backup)];
    if (!hasSums) for (const each of [flipped, lacking]) fs.rmSync(`${each}/backup-contents`);
    t.match(await run(flipped, newPath()), { keys: 'none', warnings: [] });
    const bytes = fs.readFileSync(firstLog(flipped));
    bytes[20]! ^= 1;
    fs.writeFileSync(firstLog(flipped), bytes);
    fs.rmSync(firstLog(lacking));
    const pattern = hasSums ? /files in data\/0\/\S+ are missing or have changed/ : /in the log data\/0\//;
    for (const each of [flipped, lacking]) await refused(pattern, each, undefined);
    t.match(await run(flipped, newPath(), { mayBeDamaged: true }), { warnings: [pattern] });
  }
});

t.test('a restore that is interrupted at any step keeps taskd away, and can be repeated', async (t) => {
  const replace = { mayReplace: true };
  const newTarget = (): string => copyOf(stopped, { brokers: '{}', generation: '7' });
  const whole = newTarget();
  const before = contentOf(whole);
  const { aside } = await run(backup, whole, replace);
  t.same(contentOf(`${aside}/data`), contentOf(`${stopped}/data`));
  t.same(contentOf(`${whole}/data`), contentOf(`${backup}/data`));
  const marks = ['new-timeline', 'brokers', 'generation', 'incomplete-restore'];
  t.same(
    marks.filter((name) => fs.existsSync(`${whole}/${name}`)),
    ['new-timeline'],
  );
  const expected = contentOf(whole);
  for (let stepsMax = 0, isDone = false; !isDone; stepsMax++) {
    const target = newTarget();
    let steps = 0;
    const die = () => Promise.reject(new FileError('EIO', target));
    const dying = filesWith((name) => (/^(rename|remove)/.test(name) && steps++ >= stepsMax ? die : undefined));
    await run(backup, target, replace, dying).catch(() => {});
    const { 'incomplete-restore.new': _, ...left } = contentOf(target)!;
    isDone = steps <= stepsMax;
    if (stepsMax === 0) t.same(left, before);
    else if (!isDone) await t.rejects(assertRestored(files, target), /run "taskctl cluster restore" again/);
    if (!isDone) await run(backup, target, replace);
    t.same(contentOf(target), expected, `after ${stepsMax} steps`);
  }
});

t.test('keys get private modes, and revocations of the target stay', async (t) => {
  const fresh = newPath();
  t.match(await run(stopped, fresh), { keys: 'restored' });
  t.same(await keysIn(fresh), keys);
  if (process.platform !== 'win32') {
    const modes = ['', '/authority.pem', '/token-key.pem'].map((name) => fs.statSync(`${fresh}/security${name}`).mode);
    t.same(modes, [0o40700, 0o100600, 0o100600]);
  }

  const keeper = await ClusterKeeper.open(fresh, Date.now);
  await keeper.tokens.revoke('web', 1);
  await keeper.invite(listen, 'later', ['view']);
  t.match(await run(stopped, fresh, { mayReplace: true }), { keys: 'kept' });
  t.match((await keysIn(fresh))!.tokens, [{ name: 'web', revokedMs: 1 }, { name: 'later' }]);

  const member = newPath();
  fs.mkdirSync(`${member}/security`, { recursive: true });
  fs.writeFileSync(`${member}/security/revoked`, keys.tokens[0]!.id);
  await run(stopped, member);
  t.match((await keysIn(member))!.tokens, [{ name: 'web', isRevoked: true }]);
});

t.test('a backup says that it lacks the overrides, and a copy brings them back', async (t) => {
  t.match(report, { keys: 'none', warnings: [/lacks the name servers' overrides \(1\)/] });
  const target = newPath();
  await run(stopped, target);
  t.same(contentOf(`${target}/nameserver`), { overrides: contentOf(`${stopped}/nameserver`)!['overrides'] });
});

t.test('a copy is marked in place', async (t) => {
  const folder = copyOf(stopped, { brokers: '{}', generation: '7' });
  t.match(await run(folder, undefined), { keys: 'kept', warnings: [/the folder of one replica/] });
  const { generation: _, ...kept } = contentOf(stopped)!;
  t.same(contentOf(folder), { ...kept, 'new-timeline': '' });
});

t.test("root gives the files to the folder's owner", { skip: process.getuid?.() !== 0 && 'needs root' }, async (t) => {
  const target = newPath();
  fs.mkdirSync(target);
  fs.chownSync(target, 4_321, 1_234);
  await run(stopped, target);
  const paths = fs.readdirSync(target, { recursive: true, encoding: 'utf8' });
  const owners = paths.map((path) => fs.statSync(`${target}/${path}`)).map(({ uid, gid }) => `${uid}:${gid}`);
  t.same([...new Set(owners)], ['4321:1234']);
});

t.test("a backup takes only this cluster's keys, and only from a folder on this host", async (t) => {
  const tokens = keys.tokens.map((token) => ({ ...token, revokedMs: 5 }));
  const sources = { authority: authorityHash(keys.authority), dataFolders: [newPath()], tokens };
  const other = newPath();
  await ClusterKeeper.open(other, Date.now);
  await t.rejects(localKeys(sources, other), { codeName: 'FORBIDDEN', message: /only a server's own host/ });
  t.same(await localKeys({ ...sources, dataFolders: [stopped] }, other), { ...keys, tokens });
});
