import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { root } from '../../../../scripts/support/programs.js';
import t from '../../../support/tap.js';

t.test('calendars put --dry-run needs no server, and takes the flags that choose days', async (t) => {
  const input = JSON.stringify({ '2030-01-01': 'New Year', '2030-10-31': 'Halloween' });
  const put = (...flags: string[]) => {
    // A command that needs a server refuses this address before it connects.
    const argv = ['--server', 'no:such:server', 'calendars', 'put', 'a', 'c', '--file', '-', '--dry-run', ...flags];
    return spawnSync(process.execPath, [join(root, 'bin', 'taskctl.cjs'), ...argv], { input, encoding: 'utf8' });
  };
  t.match(put(), { status: 2, stderr: /"Halloween".*--off/ });
  t.has(put('--not-off', 'Halloween'), { status: 0, stdout: '2030-01-01\n' });
  t.has(put('--off', 'New Year', '--off', 'Halloween'), { status: 0, stdout: '2030-01-01\n2030-10-31\n' });
});
