import fs from 'node:fs';
import { dirname, join, relative, sep } from 'node:path';
import { listFiles } from '../../src/follow/listing.js';
import { absolutePattern, exclusionTest, listedPatterns, pathTest, selectionOf } from '../../src/programs/patterns.js';
import { parseRegExp } from '../../src/text/regexp.js';
import { temporaryFolder } from '../support/broker-node.js';
import t from '../support/tap.js';

/** Windows allows neither | nor : in a name. */
const isWindows = process.platform === 'win32';

t.test('patterns select the files that a shell would', async (t) => {
  const folder = join(temporaryFolder(t), 'a [b] (c)');
  const odd = isWindows ? 'x+y.log' : 'x|y.log';
  for (const name of ['a.log', 'd.log', '.h.log', 'w1', 'w8', 'w09', 'w11', `shop (prod)/${odd}`, 'e/f/g.log']) {
    fs.mkdirSync(dirname(join(folder, name)), { recursive: true });
    fs.writeFileSync(join(folder, name), '');
  }
  const expected = {
    '[!d].log': ['a.log'],
    '*.log': ['a.log', 'd.log'],
    'w{8..11}': ['w11', 'w8'],
    'w{08..11}': ['w09', 'w11'],
    '{a..c}.log': ['a.log'],
    'shop (prod)/*.log': [`shop (prod)/${odd}`],
    [`*(prod)/${odd}`]: [`shop (prod)/${odd}`],
    [`shop (prod)/${odd}`]: [`shop (prod)/${odd}`],
    '{a,e/f/g}.log': ['a.log', 'e/f/g.log'],
    'e/**': ['e/f/g.log'],
  };
  for (const [pattern, names] of Object.entries(expected)) {
    const found = listFiles(
      selectionOf([absolutePattern(pattern, folder)], () => false),
      new Map(),
      () => {},
    );
    t.same(found.map(({ path }) => relative(folder, path).replaceAll(sep, '/')).sort(), names, pattern);
  }
});

t.test('a filter matches names, ends of paths and folders', async (t) => {
  const path = '/var/log/private/.db/error.log';
  for (const pattern of [
    '*.log',
    '[!a]*',
    '**/private/**',
    'private/',
    '/var/log/private',
    '.db/error.log',
    'var/**',
  ]) {
    t.ok(pathTest([pattern])(path), pattern);
  }
  for (const pattern of ['log', 'private', '/private/**', 'vate/', '[!e]*'])
    t.notOk(pathTest([pattern])(path), pattern);
});

t.test('a range may have long numbers, but not too many', async (t) => {
  const matches = pathTest(['app-{20240101..20240131}.log']);
  t.same(['/app-20240115.log', '/app-20240201.log', '/app-2.log'].map(matches), [true, false, false]);
  t.throws(() => pathTest(['{1..99999}']), /more than 10000 values/);
});

t.test('the dated copies of common tools belong to their log', async (t) => {
  const folder = temporaryFolder(t);
  const copies = [
    'app-out__2030-01-31_00-00-00.log',
    'app-out__2030-01-30_00-00-00.log.gz',
    'app-out-2030-01-31T00-00-00.000.log',
    'app-out-2030-01-31T00-00-00Z.log',
    ...(isWindows ? [] : ['app-out.log.2030-01-31T00:00:00Z']),
    'app-out_2030_01_31.log',
    'app-out-2030.01.31.log',
    'app-out-01-31-2030-1.log.gz',
  ];
  for (const name of ['app-out.log', ...copies]) fs.writeFileSync(join(folder, name), '');
  for (const pattern of ['*.log', '*-out.log']) {
    const found = listFiles(
      selectionOf([absolutePattern(pattern, folder)], () => false),
      new Map(),
      () => {},
    );
    const rotated = found.filter(({ group, isLive }) => !isLive && relative(folder, group) === 'app-out.log');
    t.same(rotated.map(({ path }) => relative(folder, path)).sort(), [...copies].sort(), pattern);
  }
});

t.test('an exclusion may be a list, or the name of a folder', async (t) => {
  const paths = ['/var/log/a.log', '/var/log/b.log', '/var/log/private/c.log', '/var/log/x/private/y/d.log'];
  const excluded = (text: string, selected = ['/var/log/**/*.log']) =>
    paths.filter(exclusionTest(listedPatterns(text), selected));
  t.same(excluded('private'), paths.slice(2));
  t.same(excluded('private', paths), paths.slice(2), 'the shell has expanded the pattern');
  t.same(excluded('private', ['/**/*.log']), paths.slice(2));
  for (const text of ['a.log, b.log', '{a,b}.log', '[a,b].log']) t.same(excluded(text), paths.slice(0, 2), text);
  for (const text of ['log', 'p*']) t.same(excluded(text), [], text);
});

t.test('a regular expression in another dialect is refused', async (t) => {
  t.match('Ü2030-', parseRegExp('^\\p{Lu}\\d{4}-'));
  for (const text of [
    '^[[:digit:]]{4}-',
    '\\A\\d+\\z',
    '\\h',
    '^\\[[^]]*\\]',
    '^a{,2}b',
    '^[0-9]\\{4\\}-',
    '^[:digit:]',
    '(',
    '/a/',
  ]) {
    t.throws(() => parseRegExp(text), { name: 'InputError' }, text);
  }
});
