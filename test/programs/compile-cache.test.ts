import { execFileSync } from 'node:child_process';
import { chmodSync, rmdirSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../../scripts/support/programs.js';
import { temporaryFolder } from '../support/broker-node.js';
import { needsPosix } from '../support/systems.js';
import t from '../support/tap.js';

t.test('compiled code is kept only where no other user can change it', needsPosix('has modes and links'), async (t) => {
  const TMPDIR = temporaryFolder(t);
  const own = join(TMPDIR, `taskd-compiled-${process.geteuid!()}`);
  const code =
    "require('node:module').enableCompileCache = console.log; require('./bin/compile-cache.cjs').useCompileCache()";
  const chosen = (env = {}): string =>
    execFileSync(process.execPath, ['-e', code], { cwd: root, env: { TMPDIR, ...env }, encoding: 'utf8' }).trim();
  t.equal(chosen(), own);
  t.equal(chosen({ NODE_DISABLE_COMPILE_CACHE: '1' }), '');
  t.equal(chosen({ TMPDIR: join(root, 'package.json') }), '', 'no usable folder');
  chmodSync(own, 0o777);
  t.equal(chosen(), '');
  rmdirSync(own);
  symlinkSync(TMPDIR, own);
  t.equal(chosen(), '');
});
