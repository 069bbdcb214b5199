import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { silentLogger } from '../../src/base/logger.js';
import { TaskdClient } from '../../src/client/client.js';
import { formatAddress } from '../../src/runtime/net.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import { SkippingClock } from '../../src/runtime/skipping-clock.js';
import { TimeSkipper } from '../../src/server/time-skipper.js';
import { Worker } from '../../src/worker/worker.js';
import { startStandalone } from '../support/standalone.js';
import t from '../support/tap.js';

/** Lets a test use up the patience of `advance`. */
class HurriedClock extends SkippingClock {
  hurriedMs = 0;

  override monotonicMs(): number {
    return super.monotonicMs() + this.hurriedMs;
  }
}

t.test('advance names a processor that does not end, gives up, and has moved no time', async (t) => {
  const runtime = nodeRuntime(silentLogger);
  const dataFolder = mkdtempSync(join(tmpdir(), 'taskd-skipper-'));
  const roles = await startStandalone(runtime, { dataFolder, listen: { host: '127.0.0.1', port: 0 }, shards: 1 });
  const servers = [formatAddress(roles.address)];
  const clock = new HurriedClock(runtime.clock);
  const warnings: string[] = [];
  const warn = (_fields: object, message: string): void => {
    warnings.push(message);
    clock.hurriedMs = 30_000;
  };
  const skipper = new TimeSkipper(clock, Object.create(silentLogger, { warn: { value: warn } }), roles.shardSet()!);
  let began = (): void => {};
  let end = (): void => {};
  const hasBegun = new Promise<void>((resolve) => (began = resolve));
  const stuck = (): Promise<void> => {
    began();
    return new Promise((resolve) => (end = resolve));
  };
  const worker = new Worker({ servers, app: 'shop', processors: { stuck } });
  const client = new TaskdClient({ servers });
  t.teardown(async () => {
    await Promise.all([worker.stop(), client.close()]);
    await roles.stop();
    rmSync(dataFolder, { recursive: true });
  });
  await worker.start();
  const { id } = await client.runs.submit('shop', { processor: 'stuck', timeoutMs: 600_000 });
  await hasBegun;

  const advanced = skipper.advance(3_600_000);
  clock.hurriedMs = 3_000;
  const named = `run ${id} \\(app shop, processor stuck\\)`;
  await t.rejects(advanced, { message: new RegExp(`gave up with 3600000 ms left.*${named}`) });
  t.match(warnings, [new RegExp(`^advance is still waiting: ${named}`)]);
  t.equal(clock.skippedMs, 0);
  end();
  t.equal((await client.runs.result(id)).state, 'SUCCEEDED');
});
