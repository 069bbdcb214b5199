import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import { gzipSync } from 'node:zlib';
import { SeededRandom } from '../../src/runtime/seeded-random.js';
import { cases } from '../support/cases.js';
import { needsPosix } from '../support/systems.js';
import t from '../support/tap.js';
import { FollowerRig } from './follower-rig.js';

const banner = `${'#'.repeat(2_000)}\n`;

for (const isKilled of [false, true]) {
  /** Returns a rig that has read `text` from app.log. */
  const following = async (t: ConstructorParameters<typeof FollowerRig>[0], text = 'one\n'): Promise<FollowerRig> => {
    const rig = new FollowerRig(t);
    rig.append('app.log', text);
    await rig.pass();
    if (isKilled) rig.kill();
    return rig;
  };
  const when = isKilled ? 'while the follower is away' : 'while the follower runs';

  t.test(`a renamed file is read to its end before the new one, ${when}`, async (t) => {
    for (const name of ['app.log.1', 'app.log-20300131', 'app-2030-01-31.log', 'any name']) {
      const rig = await following(t, 'one\ntw');
      rig.rename('app.log', name);
      rig.append(name, 'o\ncut');
      rig.append('app.log', 'three\n');
      t.same(await rig.pass(), ['two', 'cut…', 'three'], name);
      await rig.pass(100_000);
      rig.append(name, 'late\n');
      t.same([await rig.pass(), [...rig.names]], [['late'], ['app.log']]);
    }
  });

  t.test(`after several rotations with compression, all files are read in order, ${when}`, async (t) => {
    const rig = await following(t, `${banner}one\n`);
    for (const [name, line] of [
      ['app.log.3', 'two'],
      ['app.log.2', 'three'],
      ['app.log.1', 'four'],
    ] as const) {
      rig.append('app.log', `${line}\n`);
      rig.rename('app.log', name);
      if (name !== 'app.log.1') rig.compress(name);
      rig.append('app.log', banner);
    }
    const lines = (await rig.pass(2_000)).map((line) => line.slice(0, 5));
    t.same(lines, ['two', '#####', 'three', '#####', 'four', '#####']);
    rig.compress('app.log.1');
    t.same(await rig.pass(100_000), []);
    rig.kill();
    t.same(await rig.pass(2_000), []);
  });

  t.test(`after copytruncate, the copy is read first, even if the file has grown again, ${when}`, async (t) => {
    const rig = await following(t, `${banner}one\n`);
    rig.append('app.log', 'two\n');
    rig.copy('app.log', 'app.log.1');
    rig.truncate('app.log');
    rig.append('app.log', `${banner}three, which is long\n`);
    t.same(
      (await rig.pass()).map((line) => line.slice(0, 5)),
      ['two', '#####', 'three'],
    );
  });

  t.test(`a copy that ends before the position is not read again, ${when}`, async (t) => {
    const rig = await following(t);
    rig.copy('app.log', 'app.log.1');
    rig.append('app.log', 'two\n');
    t.same(await rig.pass(), ['two']);
    if (isKilled) rig.kill();
    rig.truncate('app.log');
    rig.compress('app.log.1');
    rig.append('app.log', 'three\n');
    t.same(await rig.pass(4_000), ['three']);
  });

  t.test(`a new file with the same name and content is read from its beginning, ${when}`, async (t) => {
    const rig = await following(t);
    // Let the time of birth differ.
    for (const sinceMs = Date.now(); Date.now() < sinceMs + 12;) fs.statSync(rig.folder);
    rig.remove('app.log');
    rig.append('app.log', 'one\ntwo\n');
    t.same(await rig.pass(4_000), ['one', 'two']);
  });

  t.test(`NULs that a writer without O_APPEND leaves after a truncation are skipped, ${when}`, async (t) => {
    const rig = await following(t);
    rig.truncate('app.log');
    fs.truncateSync(rig.path('app.log'), 5_000_000_001);
    rig.append('app.log', 'two\n');
    t.same(await rig.pass(4_000), ['two']);
  });

  t.test(`NULs at the end of a file are space that the writer fills later, ${when}`, async (t) => {
    for (const [first, space] of [
      ['one\n', 100],
      [banner, 100],
      ['one\n', 3_000_000],
    ] as const) {
      const rig = await following(t, first + '\0'.repeat(space));
      rig.overwrite('app.log', first.length, 'two\nth');
      t.same(await rig.pass(60_000), ['two']);
      rig.overwrite('app.log', first.length + 6, 'ree\n');
      t.same(await rig.pass(10_000_000), ['three']);
      if (isKilled) rig.kill();
      rig.overwrite('app.log', first.length + 10, 'four\ncut');
      rig.rename('app.log', 'app.log.1');
      rig.append('app.log', 'five\n');
      t.same(await rig.pass(4_000), ['four', 'cut…', 'five']);
      rig.compress('app.log.1');
      t.same(await rig.pass(100_000), []);
      rig.remove('app.log.1.gz');
      t.same(await rig.pass(100_000), [], 'the unused space is not reported as lost');
    }
  });

  t.test(`NULs that are followed by lines don't stop the reading, ${when}`, async (t) => {
    const rig = await following(t);
    rig.append('app.log', `${'\0'.repeat(3_000_000)}\ntwo\n`);
    t.equal((await rig.pass()).at(-1), 'two');
  });
}

t.test('a rotated file in another format than gzip causes a warning if it may have unread lines', async (t) => {
  for (const unread of ['', 'two\n']) {
    const rig = new FollowerRig(t);
    rig.append('app.log.2.xz', 'older');
    rig.append('app.log', 'one\n');
    await rig.pass();
    rig.kill();
    const { mtime } = fs.statSync(rig.path('app.log'));
    rig.remove('app.log');
    for (const name of ['other.log.1.xz', 'app.log.1.xz']) rig.append(name, 'packed');
    if (unread === '') fs.utimesSync(rig.path('app.log.1.xz'), 0, mtime);
    rig.append('app.log', 'three\n');
    t.same(await rig.pass(8_000), ['three']);
    t.equal(rig.logger.lines.filter(({ message }) => /only gzip/.test(message)).length, unread === '' ? 0 : 1);
  }
});

t.test(
  'a deleted file is read while its writer goes on, and is closed afterwards',
  needsPosix('expects an open file to lose its last link'),
  async (t) => {
    const rig = new FollowerRig(t);
    rig.append('app.log', 'one\n');
    await rig.scan();
    const fd = fs.openSync(rig.path('app.log'), 'a');
    rig.remove('app.log');
    t.same(await rig.pass(10_000), ['one']);
    fs.writeSync(fd, 'two\nhalf');
    fs.closeSync(fd);
    t.same(await rig.pass(100_000), ['two', 'half…']);
    t.equal(rig.follower!.sources.open.size, 0);
  },
);

t.test('bytes that were seen but are gone are reported', async (t) => {
  const rig = new FollowerRig(t);
  rig.append('app.log', 'one\n');
  await rig.pass();
  rig.append('app.log', 'unread\n');
  await rig.scan();
  rig.truncate('app.log');
  rig.append('app.log', 'the next line is longer\n');
  t.same(await rig.pass(4_000), ['LOST 7', 'the next line is longer']);
});

t.test('half a line and half a stack trace wait, also through a restart', async (t) => {
  const rig = new FollowerRig(t);
  rig.recordStart = /^\S/;
  rig.append('app.log', '\ufeffone\nError\n at a\n');
  t.same(await rig.pass(), ['one']);
  rig.kill();
  rig.append('app.log', ' at b\nhal');
  t.same(await rig.pass(60_000), ['Error\n at a\n at b']);
  rig.kill();
  rig.append('app.log', 'f\nrest');
  t.same(await rig.pass(4_000), ['half']);
  t.same(await rig.pass(4_000_000), ['rest…']);
});

t.test('at the first start, old rotated files are read only if a pattern names them', async (t) => {
  for (const [pattern, skipsOld, expected] of [
    ['app.log', false, ['now', 'half a line']],
    ['app.log*', false, ['older', 'old', 'now', 'half a line']],
    ['app.log*', true, ['half a line']],
  ] as const) {
    const rig = Object.assign(new FollowerRig(t), { pattern, skipsOld });
    rig.append('app.log.2', 'older\n');
    rig.compress('app.log.2');
    rig.append('app.log.1', 'old\n');
    rig.append('app.log', 'now\nhalf');
    const first = await rig.pass();
    rig.compress('app.log.1');
    rig.append('app.log', ' a line\n');
    t.same([...first, ...(await rig.pass(4_000))], expected);
    rig.append('app.log.new.log', 'a new file\n');
    t.same(await rig.pass(), pattern === 'app.log' ? [] : ['a new file']);
  }
});

t.test('files with similar names or equal content stay apart', async (t) => {
  const rig = Object.assign(new FollowerRig(t), { pattern: '**/{10.0.0.1,*.log}' });
  await rig.pass();
  const names = ['10.0.0.1', 'w.log', 'w.1.log', 'w-2.log', 'a/2030-01-30.log', 'a/b/2030-01-31.log'];
  for (const name of names) rig.append(name, name === 'w.1.log' ? 'own\n' : 'same\n');
  for (const name of ['10.0.0.2', 'w.log.1.xz', 'w.logger', '.hidden/x.log']) rig.append(name, 'not followed\n');
  t.same((await rig.pass()).sort(), ['own', 'same', 'same', 'same', 'same', 'same']);
  t.equal(rig.names.size, names.length);
});

t.test('when a link is switched, both files are read to their ends', needsPosix('makes symbolic links'), async (t) => {
  const rig = new FollowerRig(t);
  rig.append('real/a', 'one\n');
  fs.symlinkSync('real/a', rig.path('app.log'));
  await rig.pass();
  rig.kill();
  rig.append('real/a', 'two\n');
  rig.append('real/b', 'three\n');
  rig.remove('app.log');
  fs.symlinkSync('real/b', rig.path('app.log'));
  t.same(await rig.pass(), ['two', 'three']);
});

t.test(
  'rotated files are found beside the target of a link, and in the folder for old files',
  needsPosix('makes symbolic links'),
  async (t) => {
    for (const [log, old] of [
      ['real/0.log', 'real/0.log'],
      ['app.log', 'old/app.log'],
      ['real/0.log', 'real/old/0.log'],
    ] as const) {
      const rig = Object.assign(new FollowerRig(t), { oldFolder: 'old' });
      rig.append(log, 'one\n');
      if (log !== 'app.log') fs.symlinkSync(log, rig.path('app.log'));
      await rig.pass();
      rig.kill();
      for (const [i, line] of ['two', 'three'].entries()) {
        rig.append(log, `${line}\n`);
        rig.copy(log, `${old}.${i}`);
        rig.compress(`${old}.${i}`);
        rig.remove(log);
      }
      t.same([await rig.pass(4_000), [...rig.names]], [['two', 'three'], ['app.log']], old);
    }
  },
);

t.test('a file that is excluded after a restart is not read, until it is included again', async (t) => {
  const rig = Object.assign(new FollowerRig(t), { pattern: '*.log' });
  for (const name of ['w.log', 'w.2.log']) rig.append(name, `${name}\n`);
  await rig.pass();
  for (const [excluded, expected] of [
    ['w.2.log', []],
    ['', ['secret']],
  ] as const) {
    rig.kill();
    rig.excluded = excluded;
    if (excluded !== '') rig.append('w.2.log', 'secret\n');
    t.same(await rig.pass(4_000), expected);
  }
});

t.test('a clock that was ahead at the first start hides no rotated files', async (t) => {
  const rig = new FollowerRig(t);
  rig.clock.ms = 7_200_000;
  await rig.pass();
  rig.clock.ms = 0;
  await rig.pass();
  rig.kill();
  rig.append('app.log.1', 'one\n');
  t.same(await rig.pass(), ['one']);
});

t.test('skipping to the end applies only to the files of the first scan, not to their inodes', async (t) => {
  const rig = Object.assign(new FollowerRig(t), { skipsOld: true });
  for (const name of ['app.log.1', 'app.log']) rig.append(name, 'before the start\n');
  await rig.pass();
  rig.rename('app.log', 'app.log.2');
  rig.truncate('app.log.1');
  rig.rename('app.log.1', 'app.log');
  rig.append('app.log', 'new\n');
  t.same(await rig.pass(), ['new']);
});

t.test('a file that patterns reach in two ways is read once', needsPosix('makes symbolic links'), async (t) => {
  for (const [pattern, oldFolder] of [
    ['**/*.log', 'old'],
    ['**/*.log', undefined],
    ['**/*', 'old'],
  ] as const) {
    const rig = Object.assign(new FollowerRig(t), { pattern, oldFolder });
    rig.append('app.log', 'one\n');
    fs.symlinkSync('app.log', rig.path('a.log'));
    await rig.pass();
    rig.copy('app.log', 'old/app.log.1');
    rig.truncate('app.log');
    rig.append('app.log', 'two\n');
    const lines = await rig.pass(4_000);
    rig.compress('old/app.log.1');
    t.same([...lines, ...(await rig.pass(4_000)), ...rig.names], ['two', 'app.log'], pattern);
  }
});

t.test(
  'a log is read once, even if links and renames give it other paths before it is rotated',
  needsPosix('makes symbolic links'),
  async (t) => {
    const changes: Record<string, [log: string, change: (rig: FollowerRig) => void]> = {
      'a link before it': ['m/app.log', (rig) => fs.symlinkSync('m', rig.path('a'))],
      'a link after it': ['m/app.log', (rig) => fs.symlinkSync('m', rig.path('z'))],
      'a renamed folder': ['n/app.log', (rig) => rig.rename('m', 'n')],
      'a renamed file': ['m/web.log', (rig) => rig.rename('m/app.log', 'm/web.log')],
    };
    for (const [name, [log, change]] of Object.entries(changes)) {
      const rig = Object.assign(new FollowerRig(t), { pattern: '*/*.log' });
      rig.append('m/app.log', 'one\n');
      const lines = await rig.pass();
      change(rig);
      for (const [i, line] of ['two', 'three'].entries()) {
        lines.push(...(await rig.pass(4_000)));
        rig.kill();
        rig.append(log, `${line}\n`);
        rig.copy(log, `${log}.${i}`);
        rig.truncate(log);
        rig.compress(`${log}.${i}`);
      }
      t.same([...lines, ...(await rig.pass(4_000))], ['one', 'two', 'three'], name);
    }
  },
);

t.test(
  'when a link to a folder is switched while the follower is away, both files are read',
  needsPosix('makes symbolic links'),
  async (t) => {
    const rig = Object.assign(new FollowerRig(t), { pattern: 'current/*.log' });
    rig.append('v1/app.log', 'one\n');
    fs.symlinkSync('v1', rig.path('current'));
    await rig.pass();
    rig.kill();
    rig.append('v1/app.log', 'two\n');
    rig.append('v2/app.log', 'three\n');
    fs.unlinkSync(rig.path('current'));
    fs.symlinkSync('v2', rig.path('current'));
    t.same(await rig.pass(4_000), ['two', 'three']);
  },
);

t.test('what cannot be followed is skipped, with one warning if it is a file', needsPosix('runs mkfifo'), async (t) => {
  const rig = Object.assign(new FollowerRig(t), { pattern: '*' });
  execFileSync('mkfifo', [rig.path('pipe')]);
  fs.symlinkSync('loop', rig.path('loop'));
  rig.append('folder/file', 'x\n');
  rig.append('utf16', Buffer.from('\ufeffx\n', 'utf16le'));
  rig.append('app.log.1.gz', gzipSync('x\n'.repeat(100)).subarray(0, -9));
  rig.append('app.log', 'one\n');
  t.same(await rig.pass(60_000), ['one']);
  t.match(rig.logger.lines.map(({ message }) => message).sort(), [/ELOOP/, /UTF-16/, /not a complete gzip/]);
  t.equal(rig.logger.lines.length, 3);
});

t.test('thousands of files need a bounded number of descriptors', async (t) => {
  const rig = Object.assign(new FollowerRig(t), { pattern: '*.log' });
  for (let i = 0; i < 2_000; i++) rig.append(`f${i}.log`, 'one\n');
  t.equal((await rig.pass()).length, 2_000);
  t.ok(rig.follower!.sources.open.size <= 512);
  rig.append('f0.log', 'two\n');
  rig.rename('f0.log', 'f0.log.1');
  t.same(await rig.pass(), ['two']);
});

t.test('with random rotations, scans and kills, each line arrives once and in order', async (t) => {
  for (let seed = 1; seed <= cases(60); seed++) {
    const random = new SeededRandom(seed);
    const rig = Object.assign(new FollowerRig(t), { pattern: seed % 3 === 0 ? 'app*' : 'app.log' });
    const written: string[] = [];
    const read = await rig.pass();
    /** The follower may act between any two steps of a rotation. */
    const between = async (): Promise<void> => {
      const choice = random.below(seed % 4 === 0 ? 20 : 6);
      if (choice === 0) rig.kill();
      else if (choice === 1) await rig.scan();
      else if (choice < 4) read.push(...(await rig.pass([0, 0, 2_000, 50_000][random.below(4)])));
    };
    const write = async (name: string): Promise<void> => {
      for (let count = random.below(4); count > 0; count--) {
        written.push(`line ${written.length} ${'x'.repeat(random.below(3) * 150)}`);
        rig.append(name, `${written.at(-1)}\n`);
      }
      await between();
    };
    rig.append('app.log', '');
    for (let rotation = 1; rotation <= 8; rotation++) {
      const old = `app.log.${rotation}`;
      await write('app.log');
      await write('app.log');
      if (seed % 2 === 0) {
        rig.rename('app.log', old);
        await between();
        rig.append('app.log', '');
        await write(old);
      } else {
        rig.copy('app.log', old);
        await between();
        rig.truncate('app.log');
      }
      await write('app.log');
      if (random.below(2) === 0) rig.compress(old);
    }
    read.push(...(await rig.pass(8_000)));
    t.same(
      read.map((line) => line.slice(0, 8)),
      written.map((line) => line.slice(0, 8)),
      `seed ${seed}`,
    );
    rig.kill();
  }
});
