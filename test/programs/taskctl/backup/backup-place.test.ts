import fs from 'node:fs';
import { ownRelease } from '../../../../src/model/releases.js';
import { checkBackupPlace } from '../../../../src/programs/taskctl/backup/backup-place.js';
import { encodeMeta } from '../../../../src/storage/log/meta-file.js';
import { parseNewFolder } from '../../../../src/text/paths.js';
import { temporaryFolder } from '../../../support/broker-node.js';
import { needsPosix } from '../../../support/systems.js';
import t from '../../../support/tap.js';

t.test('a backup goes to a folder on this host', async (t) => {
  for (const text of ['nas:/x', 'me@nas:x', '10.0.0.1:~/x']) t.throws(() => parseNewFolder(text), /another host/, text);
  t.throws(() => parseNewFolder('-'), /standard output/);
  for (const text of ['./nas:/x', 'backup-12:30', './-']) t.equal(parseNewFolder(text), text);
});

t.test(
  'a backup inside a data folder or on its disk is noticed, also through a link',
  needsPosix('makes symbolic links'),
  async (t) => {
    const folder = temporaryFolder(t);
    fs.mkdirSync(`${folder}/own`);
    fs.writeFileSync(`${folder}/own/meta`, encodeMeta({ clusterId: 'c', diskId: '0'.repeat(32), needs: ownRelease }));
    fs.writeFileSync(`${folder}/meta`, 'another file');
    fs.symlinkSync('own', `${folder}/link`);
    const none = `${folder}/none`;
    t.equal(checkBackupPlace(`${folder}/backups/one`, none), undefined);
    t.match(checkBackupPlace(`${folder}/link/backups/one`, none), /inside the data folder/);
    t.throws(() => checkBackupPlace(`${folder}/own/data/one`, none), /choose a folder outside/);
    t.match(checkBackupPlace(`${folder}/backups/one`, `${folder}/link`), /on the same file system as the data folder/);
    if (fs.statSync('/dev').dev !== fs.statSync(folder).dev) {
      t.equal(checkBackupPlace('/dev/backups/one', `${folder}/own`), undefined, 'another file system');
    }
  },
);
