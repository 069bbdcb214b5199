import { existsSync, readdirSync, readFileSync, utimesSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { cached } from '../../scripts/cache/cached.js';
import t from '../support/tap.js';

const before = process.env['XDG_CACHE_HOME'] ?? '';
process.env['XDG_CACHE_HOME'] = t.testdir();
t.teardown(() => {
  process.env['XDG_CACHE_HOME'] = before;
});

const fill = async (folder: string) => writeFileSync(join(folder, 'path'), folder);
const fail = async (folder: string) => {
  await fill(folder);
  throw new Error('no network');
};

t.test('a folder is filled once for its inputs, and stays where it was filled', async (t) => {
  const folder = await cached('once', ['a', 'b'], fill);
  t.ok(existsSync(readFileSync(join(folder, 'path'), 'utf8')));
  t.equal(await cached('once', ['a', 'b'], async () => t.fail('filled again')), folder);
  t.not(await cached('once', ['ab'], fill), folder);
});

t.test('a failed fill leaves nothing, and two at once agree on one folder', async (t) => {
  await t.rejects(cached('two', [], fail), /no network/);
  const [first, second] = await Promise.all([cached('two', [], fill), cached('two', [], fill)]);
  t.equal(first, second);
  t.equal(readdirSync(dirname(first)).length, 2, 'the folder and its link');
});

t.test('a fill removes what was not used for a month', async (t) => {
  const folders = [await cached('used', [], fill), await cached('unused', [], fill)];
  for (const folder of folders) utimesSync(dirname(folder), 0, 0);
  await cached('used', [], fail);
  await cached('new', [], fill);
  t.same(
    folders.map((folder) => existsSync(folder)),
    [true, false],
  );
});
