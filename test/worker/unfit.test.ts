import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { taskd } from '../../src/net/wire/generated/messages.js';
import { AllowedCommands } from '../../src/processors/exec/allowed-commands.js';
import { Attempt } from '../../src/worker/attempts/attempt.js';
import { failureReport, type Report } from '../../src/worker/attempts/report.js';
import type { Processor } from '../../src/worker/processors/processor.js';
import { importingProcessor } from '../../src/worker/processors/processor-file.js';
import { ProcessorPool } from '../../src/worker/processors/processor-pool.js';
import { temporaryFolder } from '../support/broker-node.js';
import { ManualClock } from '../support/manual-clock.js';
import { needsPosix } from '../support/systems.js';
import t from '../support/tap.js';

async function failureOf(processor: Processor): Promise<Report> {
  try {
    await new Attempt(taskd.Dispatch.create({ run: 5, token: 9, attempt: 1, processor: 'p' }), 3, processor).call();
    return {};
  } catch (error) {
    return failureReport(error, undefined);
  }
}

for (const runIn of ['inline', 'thread'] as const) {
  t.test(`${runIn}: a worker is unfit if a processor can't be loaded, but not once it was called`, async (t) => {
    const folder = temporaryFolder(t);
    for (const [name, source, unfit] of [
      ['early', "import './absent.mjs'; export default () => {};", true],
      ['late', "export default () => import('./absent.mjs');", undefined],
    ] as const) {
      const file = join(folder, `${name}.mjs`);
      writeFileSync(file, source);
      const pool = runIn === 'inline' ? undefined : new ProcessorPool(new ManualClock(), 'p', { file, runIn });
      const report = await failureOf(pool ?? importingProcessor('p', file));
      await pool?.close();
      t.match(report.error, /absent\.mjs/);
      t.equal(report.unfit, unfit, name);
    }
  });
}

t.test('a worker is unfit for a command that it lacks', needsPosix('taskd runs no commands on Windows'), async (t) => {
  const commands = new AllowedCommands([temporaryFolder(t)]);
  t.match(await failureOf(() => commands.find('backup.sh')), { unfit: true, nonRetryable: true });
});
