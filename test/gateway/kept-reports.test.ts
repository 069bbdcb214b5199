import { silentLogger } from '../../src/base/logger.js';
import { KeptReports } from '../../src/gateway/kept-reports.js';
import { reportOf } from '../../src/gateway/wire.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import type { Report } from '../../src/worker/attempts/report.js';
import t from '../support/tap.js';

t.test("the first report of an attempt is stored without the executor's help", async (t) => {
  const reports = new KeptReports(nodeRuntime(silentLogger).clock, 1);
  t.teardown(() => reports.close());
  const [first, second] = [200, 500].map((code) => reportOf({ logId: 1, code, message: 'done' }));
  let failures = 4;
  const stored = await new Promise<Report>((resolve) => {
    const write = async (report: Report): Promise<void> => {
      if (failures-- > 0) throw new Error('no scheduler');
      resolve(report);
    };
    for (const report of [first!, second!]) reports.store(1, report, write).catch(() => {});
  });
  t.equal(stored, first);
});
