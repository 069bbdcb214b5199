/** Stores folders on Linux, and runs windows-library/situations.ts under an imitation of Windows. */
import { spawnSync } from 'node:child_process';
import { chmodSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { withServer } from '../../scripts/support/temporary-server.js';
import t from '../support/tap.js';

const built = (path: string): string => fileURLToPath(new URL(path, import.meta.url));

t.test('the library on Windows', async (t) => {
  const stored = {
    plain: { 'letter.txt': 'Dear NAME' },
    executable: { 'run.sh': 'true' },
    colon: { '12:30.txt': 'lunch' },
    link: { first: 'text', latest: t.fixture('symlink', 'first') },
  };
  const folder = t.testdir(stored);
  chmodSync(join(folder, 'executable', 'run.sh'), 0o755);
  const { stdout, stderr, status } = await withServer(async ({ client, servers }) => {
    const digests: Record<string, string> = {};
    for (const name of Object.keys(stored)) {
      digests[name] = (await client.artifacts.put('reports', join(folder, name))).digest;
    }
    const preloads = ['windows-library/more-rules.js', '../support/other-system.js'].map(
      (each) => `--import=${built(each)}`,
    );
    const argv = [...preloads, built('windows-library/situations.js'), servers, folder, JSON.stringify(digests)];
    return spawnSync(process.execPath, argv, { env: { IMITATED_SYSTEM: 'win32' }, encoding: 'utf8', timeout: 120_000 });
  });
  t.equal(status, 129, 'a closed console ends the program', { stderr });
  const { otherContent, colon, link, ...others } = JSON.parse(stdout) as Record<string, string>;
  t.strictSame(others, {
    together: 'letter.txt,letter.txt,letter.txt',
    emptyFolder: 'letter.txt',
    executableTwice: 'run.sh',
    openFile: 'new',
    followLog: 'one,two',
    patterns: 'true,false',
    callbackKey: '43',
    orderlyStop: '7',
  });
  t.match(otherContent, /a folder with other content/);
  t.match(colon, /12:30.txt contains :, which Windows forbids/);
  t.match(link, /latest is a symbolic link; turn on Windows' Developer Mode/);
});
