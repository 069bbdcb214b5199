import t from '../support/tap.js';
import { FollowerRig } from './follower-rig.js';

const dayMs = 24 * 3_600_000;

t.test('worker.1.log beside worker.log is read once and in order when it is rotated', async (t) => {
  for (const style of ['copy', 'copy and gzip', 'rename and gzip', 'copy to old/']) {
    for (const isKilled of [false, true]) {
      const oldFolder = style.endsWith('old/') ? 'old' : undefined;
      const rig = Object.assign(new FollowerRig(t), { pattern: '*.log', oldFolder });
      rig.append('worker.log', 'other\n');
      rig.append('worker.1.log', 'one\n');
      await rig.pass();
      if (isKilled) rig.kill();
      rig.names.clear();
      const old = `${oldFolder ?? '.'}/worker.1.log.1`;
      rig.append('worker.1.log', 'two\n');
      if (style.startsWith('rename')) rig.rename('worker.1.log', old);
      else {
        rig.copy('worker.1.log', old);
        rig.truncate('worker.1.log');
      }
      if (style.endsWith('gzip')) rig.compress(old);
      rig.append('worker.1.log', 'three\n');
      t.same([await rig.pass(8_000), [...rig.names]], [['two', 'three'], ['worker.1.log']], style);
    }
  }
});

t.test('files are not read again when their folder returns', async (t) => {
  for (const folder of ['logs', 'old']) {
    for (const awayMs of [8_000, 8 * dayMs]) {
      const rig = Object.assign(new FollowerRig(t), { pattern: 'logs/app.log' });
      rig.oldFolder = rig.path('old');
      await rig.pass();
      for (let i = 1; i <= 20; i++) rig.append(`${folder}/app.log.${i}`, `line ${i}\n`);
      rig.append('logs/app.log', 'live\n');
      t.equal((await rig.pass()).length, 21);
      rig.kill();
      rig.rename(folder, 'away');
      await rig.pass(awayMs);
      rig.rename('away', folder);
      rig.append('logs/app.log', 'new\n');
      t.same(await rig.pass(8_000), ['new'], `${folder}, ${awayMs} ms`);
    }
  }
});

t.test('deleted files are forgotten', async (t) => {
  const rig = Object.assign(new FollowerRig(t), { pattern: '*/*.log' });
  await rig.pass();
  const rotated = Array.from({ length: 20 }, (_, i) => `logs/app.log.${i}`);
  const pods = Array.from({ length: 2_010 }, (_, i) => `pods/p${i}.log`);
  for (const name of ['logs/app.log', ...rotated, ...pods]) rig.append(name, `${name}\n`);
  await rig.pass();
  rig.kill();
  for (const name of [...rotated, ...pods]) rig.remove(name);
  const counts: number[] = [];
  for (const ms of [8_000, 2 * dayMs, 30 * dayMs]) {
    await rig.pass(ms);
    counts.push(rig.follower!.sources.all().length);
  }
  t.same(counts, [1 + 16 + 2_010, 1 + 2_000, 1]);
});
