// Runs before the server, and decides how a volume without the cluster's keys gets them. The first pod creates keys
// only while their Secret is empty. So if it loses its volume, it joins the others and doesn't begin a second cluster.
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, renameSync, writeFileSync } from 'node:fs';
import { isFirst, keyFiles, readRelease, readSecret, retry } from './pod.mjs';

const { TASKD_LOG: kafka, TASKD_BROKERS: brokers } = process.env;

function copyKeys(keys) {
  mkdirSync('/data/security', { recursive: true, mode: 0o700 });
  for (const name of keyFiles) {
    const path = `/data/security/${name}`;
    writeFileSync(`${path}.new`, keys[name], { mode: 0o600, flush: true });
    renameSync(`${path}.new`, path);
  }
}

await retry(async () => {
  if (existsSync('/data/security/authority.pem') && !existsSync('/data/incomplete-restore')) return;
  const { keysSecret, isRestored } = readRelease();
  const keys = await readSecret(keysSecret);
  if (keys.admin) {
    if (kafka) return copyKeys(keys);
    // A replica must get the keys from the others, because they also send the list of revoked tokens.
    if (brokers) return writeFileSync('/run/taskd/join', keys.admin, { mode: 0o600 });
    throw new Error('the only server has lost its data: uninstall the release, and install it with backup.restore');
  }
  if (!isFirst) throw new Error(`the first server has not filled the Secret ${keysSecret.name} yet`);
  if (isRestored) throw new Error("the backup is not restored yet: see the log of the release's restore Job");
  if (kafka) execFileSync('taskd', ['keys', '/data/security', '--log', kafka], { stdio: 'pipe' });
});
