/** What the worker's hooks, the client and the run's record show of a failed step. */
import { silentLogger } from '../../../src/base/logger.js';
import { RunFailed, TaskdClient } from '../../../src/client/client.js';
import { nodeRuntime } from '../../../src/runtime/node/node-runtime.js';
import { StepFailed, Worker } from '../../../src/worker/worker.js';
import { temporaryFolder } from '../../support/broker-node.js';
import { CardDeclined, inline, inProcess, inThread } from '../../support/declining-task.js';
import { startStandalone } from '../../support/standalone.js';
import t from '../../support/tap.js';

for (const declining of [inline, inThread, inProcess]) {
  t.test(`a failed step: ${declining.name}`, async (t) => {
    const runtime = nodeRuntime(silentLogger);
    const listen = { host: '127.0.0.1', port: 0 };
    const server = await startStandalone(runtime, { dataFolder: temporaryFolder(t), listen, shards: 1 });
    const options = { servers: [`127.0.0.1:${server.address.port}`], runtime };
    const seen = new Map<string, unknown>();
    const note = (hook: string, error: unknown): undefined => void seen.set(hook, seen.get(hook) ?? error);
    const client = new TaskdClient(options);
    const worker = new Worker({
      ...options,
      tasks: [declining],
      retryRule: (error) => note('rule', error),
      middleware: [(_args, _context, next) => next().catch((error) => note('middleware', error))],
    });
    t.teardown(() => Promise.all([worker.stop(), client.close()]).then(() => server.stop()));
    await worker.on('failed', (_, error) => note('listener', error)).start();
    const failed = (hasRetry: boolean): Promise<RunFailed> =>
      client.run(declining, { hasRetry }).then(
        () => Promise.reject(new Error('the run has succeeded')),
        (error) => error,
      );

    const plain = await failed(false);
    t.ok(plain instanceof RunFailed);
    for (const error of [plain.cause, seen.get('rule'), seen.get('middleware'), seen.get('listener')]) {
      t.ok(error instanceof CardDeclined);
      t.strictSame((error as CardDeclined).at, new Date(5));
      t.match((error as Error).stack, /no funds.*\n +at .*chargeTheCard/);
    }
    t.match(plain.run.error, /no funds.*\n +at .*chargeTheCard.*\n {4}at step "charge"$/s);

    const { cause, run } = await failed(true);
    t.ok(cause instanceof StepFailed && cause.cause instanceof CardDeclined);
    t.match(run.error, /StepFailed: step "charge" failed: no funds[^[]*\n +at .*chargeTheCard/);
    t.equal(run.error.split('chargeTheCard').length, 2, 'the frames stand once');
    let log = '';
    for await (const { text } of client.runs.logs(run.id)) log += `${text}\n`;
    t.match(log, /the undo of "reserve" has failed: .*no funds.*\n +at .*chargeTheCard/);
  });
}
