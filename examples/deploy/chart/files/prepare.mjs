// Runs before the server, and decides how a volume without the cluster's keys gets them. The first pod creates keys
// only if no volume has any. So if it loses its volume, it joins the others and doesn't begin a second cluster.
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, renameSync, writeFileSync } from 'node:fs';
import {
  checkNoVolumeHasKeys,
  hasData,
  keyFiles,
  keyless,
  ordinal,
  readRelease,
  readSecret,
  retry,
  writeSecret,
} from './pod.mjs';

const { TASKD_LOG: kafka, TASKD_BROKERS: brokers } = process.env;

function copyKeys(keys) {
  mkdirSync('/data/security', { recursive: true, mode: 0o700 });
  for (const name of keyFiles) {
    const path = `/data/security/${name}`;
    writeFileSync(`${path}.new`, keys[name], { mode: 0o600, flush: true });
    renameSync(`${path}.new`, path);
  }
}

function takeKeys(keys) {
  if (kafka) return copyKeys(keys);
  // A replica must get the keys from the others, because they also send the list of revoked tokens.
  if (brokers) return writeFileSync('/run/taskd/join', keys.admin, { mode: 0o600 });
  throw new Error('the only server has lost its data: restore a backup into a new release');
}

await retry(async () => {
  const { keysSecret, servers, isRestored } = readRelease();
  const hasKeys = existsSync('/data/security/authority.pem') && !existsSync('/data/incomplete-restore');
  if (hasKeys && !isRestored) return;
  const stored = await readSecret(keysSecret);
  if (hasKeys) {
    // The release has run before, or the restore has just filled this volume.
    if (stored.admin || stored[keyless(ordinal)]) return;
    throw new Error(
      'this volume has the data of an earlier release: to keep it, remove backup.restore; to restore the backup, ' +
        "choose another name for the release, or first delete the earlier release's PersistentVolumeClaims",
    );
  }
  if (stored.admin) return takeKeys(stored);
  if (!stored[keyless(ordinal)]) await writeSecret(keysSecret, { [keyless(ordinal)]: 'yes' });
  if (ordinal > 0) throw new Error(`no server has filled the Secret ${keysSecret.name} yet`);
  checkNoVolumeHasKeys(await readSecret(keysSecret), servers);
  if (isRestored && !hasData()) throw new Error("the backup is not restored yet: see the log of the release's Job");
  if (kafka) execFileSync('taskd', ['keys', '/data/security', '--log', kafka], { stdio: 'pipe' });
});
