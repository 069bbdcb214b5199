import * as fs from 'node:fs';
import { NodeFiles } from '../../../src/runtime/node/node-files.js';
import { blockBytes } from '../../../src/runtime/node/shared-folders.js';
import { needsLinux } from '../../support/systems.js';
import t from '../../support/tap.js';

await t.test('a folder that cannot be synced is no error', needsLinux('syncs /proc'), async (t) => {
  const fd = fs.openSync('/proc', 'r');
  t.throws(() => fs.fsyncSync(fd), { code: 'EINVAL' }, 'folders in /proc are of this kind');
  fs.closeSync(fd);
  const files = new NodeFiles();
  await files.syncFolder('/proc');
  await t.rejects(files.syncFolder('/proc/none'), { code: 'ENOENT' });
  await t.rejects(files.syncFolder('/proc/version'), { code: 'ENOTDIR' });
});

await t.test('blocks are counted in frsize, not in the larger bsize of shared folders', async (t) => {
  t.equal(blockBytes({ bsize: 2 ** 20, frsize: 512 } as fs.StatsFs), 512);
});
