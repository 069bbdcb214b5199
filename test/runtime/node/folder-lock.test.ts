import { mkdirSync, promises, readdirSync, statSync } from 'node:fs';
import { Server } from 'node:net';
import { join } from 'node:path';
import { LockFile, lockFolder } from '../../../src/runtime/node/folder-lock.js';
import { needsLinux, needsPosix } from '../../support/systems.js';
import t from '../../support/tap.js';
import { holder, isFree, temporary } from './folder-lock-rig.js';

await t.test(
  'only one process can hold the lock file, and the file of a dead process is removed',
  needsPosix('the lock file is a Unix socket'),
  async (t) => {
    const folder = temporary(t);
    const dead = await holder(folder);
    t.equal(readdirSync(folder).length, 1);
    await dead.kill();
    const [left] = readdirSync(folder);
    t.ok(statSync(join(folder, left!)).isSocket(), 'a killed process leaves its lock file');

    const lock = await LockFile.take(folder, folder);
    const names = readdirSync(folder);
    t.equal(names.length, 1);
    t.not(names[0], left);
    await t.rejects(LockFile.take(folder, folder), { code: 'LOCKED' });
    t.same(readdirSync(folder), names, 'a refused attempt neither adds nor removes a file');
    await lock!.release();
    t.same(readdirSync(folder), []);
  },
);

await t.test(
  'if many callers try at the same time, at most one gets the lock',
  needsPosix('the lock file is a Unix socket'),
  async (t) => {
    const folder = temporary(t);
    let held = 0;
    for (let round = 0; round < 20; round++) {
      const takers = Array.from({ length: 8 }, () =>
        LockFile.take(folder, folder).catch((error: { code: string }) => {
          t.equal(error.code, 'LOCKED');
          return undefined;
        }),
      );
      const got = (await Promise.all(takers)).filter((lock) => lock !== undefined);
      t.ok(got.length <= 1, `${got.length} in round ${round}`);
      held += got.length;
      for (const lock of got) await lock.release();
    }
    t.comment(`held in ${held} rounds of 20`);
    t.same(readdirSync(folder), []);
  },
);

await t.test(
  'a folder can be locked even if its path is too long for a socket',
  needsPosix('the lock file is a Unix socket'),
  async (t) => {
    const folder = join(temporary(t), 'x'.repeat(200));
    mkdirSync(folder);
    const lock = await lockFolder(folder);
    t.equal(readdirSync(folder).length, 1);
    t.notOk(await isFree(folder));
    await lock.release();
  },
);

for (const code of ['EINVAL', 'ENOSYS', 'ENOTSUP']) {
  await t.test(
    `${code}: a folder that can't hold a socket has no lock file, and leaves none behind`,
    needsPosix('the lock file is a Unix socket'),
    async (t) => {
      const folder = temporary(t);
      const { rename } = promises;
      t.teardown(() => {
        promises.rename = rename;
      });
      promises.rename = () => Promise.reject(Object.assign(new Error(code), { code }));
      t.equal(await LockFile.take(folder, folder), undefined);
      t.same(readdirSync(folder), []);
      const lock = await lockFolder(folder);
      t.notOk(await isFree(folder), 'the other lock still works');
      await lock.release();
    },
  );
}

await t.test(
  'if neither lock is available, the folder is refused and not used without a lock',
  needsLinux('both locks are sockets only there'),
  async (t) => {
    t.capture(Server.prototype, 'listen', () => {
      throw Object.assign(new Error('EINVAL'), { code: 'EINVAL' });
    });
    await t.rejects(lockFolder(temporary(t)), { code: 'NO_LOCKS' });
  },
);
