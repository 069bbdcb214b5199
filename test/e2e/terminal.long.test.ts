import { join } from 'node:path';
import { root } from '../../scripts/support/programs.js';
import { needsPython, runPython } from '../support/python.js';
import t from '../support/tap.js';

/**
 * A Python program. Runs a command in a terminal of its own, and prints its output. Closes the terminal when taskd is
 * ready, and exits with 0 if SIGHUP has ended the command.
 */
const closedTerminal = `
import os, pty, signal, sys
reader, writer = os.pipe()
pid, terminal = pty.fork()
if pid == 0:
    os.dup2(writer, 1)
    os.dup2(writer, 2)
    os.execv(sys.argv[1], sys.argv[1:])
os.close(writer)
for line in open(reader):
    print(line, end='')
    if 'taskd is ready' in line:
        os.close(terminal)
sys.exit(os.waitpid(pid, 0)[1] != signal.SIGHUP)
`;

t.test('when its terminal closes, taskd drains', async (t) => {
  needsPython();
  const argv = ['standalone', '--data', t.testdir(), '--port', '0', '--admin-port', '0'];
  const ran = await runPython(['-c', closedTerminal, process.execPath, join(root, 'bin', 'taskd.cjs'), ...argv], {});
  t.match(ran, {
    code: 0,
    err: '',
    out: /"signal":"SIGHUP","msg":"taskd is draining"[\s\S]*"msg":"taskd has stopped"/,
  });
});
