import { chmodSync, statSync } from 'node:fs';
import { NodeFiles } from '../../../src/runtime/node/node-files.js';
import { temporaryFolder } from '../../support/broker-node.js';
import t from '../../support/tap.js';

t.test(
  'a new folder is open to its group only inside a closed folder',
  { skip: process.platform === 'win32' },
  async (t) => {
    const umask = process.umask(0o022);
    t.teardown(() => process.umask(umask));
    for (const [parent, expected] of [
      [0o755, 0o700],
      [0o711, 0o700],
      [0o750, 0o750],
    ] as const) {
      const folder = temporaryFolder(t);
      chmodSync(folder, parent);
      await new NodeFiles().makeFolder(`${folder}/data/logs`);
      const modes = ['data', 'data/logs'].map((name) => statSync(`${folder}/${name}`).mode & 0o777);
      t.strictSame(modes, [expected, 0o750], parent.toString(8));
    }
  },
);
