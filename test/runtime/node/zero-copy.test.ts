import { randomBytes } from 'node:crypto';
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { silentLogger } from '../../../src/base/logger.js';
import type { KernelCalls } from '../../../src/runtime/node/kernel-calls.js';
import { nodeRuntime } from '../../../src/runtime/node/node-runtime.js';
import { tryZeroCopy } from '../../../src/runtime/node/zero-copy.js';
import { regionConformance } from '../../conformance/regions.js';
import t from '../../support/tap.js';

/** Undefined on systems without support for `sendfile`. The test then covers reading and writing the files instead. */
const kernel: KernelCalls | undefined = await tryZeroCopy(silentLogger, tmpdir()).catch((error: Error) => {
  t.comment(`sendfile is not supported here: ${error.message}`);
  return undefined;
});

await t.test('file regions are sent correctly by sendfile', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'taskd-zero-copy-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  let zeroCopyBytes = 0;
  await regionConformance(
    t,
    async (body) => {
      const runtime = nodeRuntime(silentLogger);
      if (kernel !== undefined) runtime.net.useKernel(kernel);
      await body(runtime);
      zeroCopyBytes += runtime.net.regions.zeroCopyBytes;
      t.equal(runtime.net.regions.queued, 0);
    },
    folder,
  );
  t.equal(zeroCopyBytes > 0, kernel !== undefined);
});

await t.test(
  'the self-test uses the data folder, or else the Node.js executable',
  { skip: kernel === undefined && 'needs sendfile: 64-bit Linux, and the optional package koffi' },
  async (t) => {
    const { execPath } = process;
    t.teardown(() => {
      process.execPath = execPath;
    });
    const folder = mkdtempSync(join(tmpdir(), 'taskd-zero-copy-'));
    t.teardown(() => rmSync(folder, { recursive: true }));
    process.execPath = join(folder, 'node');
    await t.resolves(tryZeroCopy(silentLogger, folder), 'the executable is not needed');
    await t.resolves(tryZeroCopy(silentLogger, join(folder, 'new', 'data')), 'before the first start');
    t.same(readdirSync(folder), [], 'nothing is left');
    writeFileSync(process.execPath, randomBytes(14_000));
    await t.resolves(tryZeroCopy(silentLogger, join(process.execPath, 'data')), 'no file can be created');
  },
);
