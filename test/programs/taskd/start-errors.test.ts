import { ErrorCode, TaskdError } from '../../../src/base/errors.js';
import { ExitCode, exitCodeOf } from '../../../src/programs/exit-codes.js';
import { readConfig } from '../../../src/programs/hosting/config.js';
import { AdminPortError } from '../../../src/programs/hosting/hosted-server.js';
import { explainStart } from '../../../src/programs/taskd/start-errors.js';
import { FileError } from '../../../src/runtime/files.js';
import { NetError } from '../../../src/runtime/net.js';
import { ZeroCopyError } from '../../../src/server/server.js';
import { storageFailed } from '../../../src/storage/log/storage-error.js';
import t from '../../support/tap.js';

t.test('a failed start is explained in one line with a remedy', async (t) => {
  const config = readConfig('standalone', {}, {}, '/');
  const cases: [unknown, ExitCode, RegExp][] = [
    [new NetError('EADDRINUSE', 'listen'), ExitCode.ADDRESS, /^127.0.0.1:7400 is in use.*--listen or --port$/],
    [new NetError('EACCES', 'listen'), ExitCode.ADDRESS, /\(EACCES\): choose a port above 1023/],
    [new NetError('OTHER', 'listen', { code: 'EADDRNOTAVAIL' }), ExitCode.ADDRESS, /not an address of this machine/],
    [new AdminPortError('x', { cause: { code: 'ENOTFOUND' } }), ExitCode.ADDRESS, /host name.*--admin-listen/],
    [
      new AdminPortError("the admin port can't be 127.0.0.1:7401", { cause: { code: 'EADDRINUSE' } }),
      ExitCode.ADDRESS,
      /^the admin port can't be 127.0.0.1:7401: it is in use .*--admin-port 0 for none$/,
    ],
    [new ZeroCopyError('no koffi'), ExitCode.USAGE, /^--zero-copy .* is on, .*: no koffi; use auto$/],
    [new FileError('ENOSPC', '/x'), ExitCode.DATA, /ENOSPC.*free some space/],
    [storageFailed('it failed', 'mend the disk', new FileError('ENOSPC', '/x')), ExitCode.DATA, /free some space/],
    [new FileError('EACCES', '/x'), ExitCode.DATA, /^\/x cannot be used \(EACCES\).*--data$/],
    [new TaskdError(ErrorCode.CONFLICT, '/x is in use by another taskd: stop it'), ExitCode.DATA, /^\/x is in use/],
    [new TaskdError(ErrorCode.NOT_SENT, 'nobody there'), ExitCode.FAILED, /^nobody there$/],
    [new Error('odd'), ExitCode.FAILED, /^could not start: odd$/],
  ];
  for (const [error, exitCode, line] of cases) {
    const failure = explainStart(error, config);
    t.equal(failure.exitCode, exitCode);
    t.match(failure.line, line);
    t.notMatch(failure.line, /\n/);
  }
});

t.test('every error code has an exit code that is not 0', async (t) => {
  for (const code of Object.values(ErrorCode)) t.not(exitCodeOf(new TaskdError(code, 'x')), 0);
  t.equal(exitCodeOf(new TaskdError(ErrorCode.NOT_FOUND, 'x')), 3);
  t.equal(exitCodeOf(new TypeError('x')), 1);
});
