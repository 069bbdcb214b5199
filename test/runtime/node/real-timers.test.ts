import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import t from '../../support/tap.js';

const load = `const { NodeClock } = await import('${new URL('../../../src/runtime/node/node-clock.js', import.meta.url)}');`;
const fake = `
  const { mock } = await import('node:test');
  mock.timers.enable();
  globalThis.performance = { now: () => 0 };
  process.hrtime.bigint = () => 0n;`;
const use = `
  const clock = new NodeClock();
  clock.timer(600_000, () => console.log('cancelled')).cancel();
  clock.timer(5, () => console.log('timer'));
  clock.defer(() => console.log('deferred'));`;

for (const [when, script] of Object.entries({ before: fake + load + use, after: load + fake + use })) {
  t.test(`the clock runs with fake timers that begin ${when} it is loaded`, async (t) => {
    const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '--eval', script]);
    t.equal(stdout, 'deferred\ntimer\n');
  });
}
