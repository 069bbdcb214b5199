// restore.mjs FOLDER: restores a backup into the first server's volume, but only in a release that has never run.
// Argo CD and rollbacks create this Job again, and an old backup must not fill a volume that was lost later.
import { spawnSync } from 'node:child_process';
import { checkNoVolumeHasKeys, hasData, readRelease, readSecret, retry } from './pod.mjs';

const isNeeded = await retry(async () => {
  const { keysSecret, servers } = readRelease();
  const stored = await readSecret(keysSecret);
  if (stored.admin) return false;
  checkNoVolumeHasKeys(stored, servers);
  return !hasData();
});
if (isNeeded) {
  const argv = ['cluster', 'restore', process.argv[2], '/data', '--passphrase-file', '/passphrase/passphrase'];
  process.exitCode = spawnSync('taskctl', argv, { stdio: 'inherit' }).status ?? 1;
} else console.log('nothing was restored, because this release has its data already');
