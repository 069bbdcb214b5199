import { ErrorCode, TaskdError } from '../../src/base/errors.js';
import type { Runtime } from '../../src/runtime/runtime.js';
import type { Attempt } from '../../src/worker/attempts/attempt.js';
import { AttemptArtifacts } from '../../src/worker/attempts/attempt-artifacts.js';
import { LeasePhase } from '../../src/worker/lease-core.js';
import { ManualClock } from '../support/manual-clock.js';
import { MemoryLogger } from '../support/rpc-pair.js';
import t from '../support/tap.js';

/** A running attempt whose transfers fail while `broker.error` is set. */
function failingWith(error: TaskdError) {
  const clock = new ManualClock();
  const logger = new MemoryLogger();
  const broker: { error?: TaskdError } = { error };
  const answer = <T>(value: T): Promise<T> => (broker.error ? Promise.reject(broker.error) : Promise.resolve(value));
  const store = { load: () => answer(new Uint8Array(1)), store: () => answer('digest') };
  const artifacts = new AttemptArtifacts({ clock, logger } as unknown as Runtime, store, () => {});
  const runLog: string[] = [];
  const attempt = { phase: LeasePhase.RUNNING, runId: '3:7', write: ({ text }: { text: string }) => runLog.push(text) };
  return { clock, logger, broker, artifacts, runLog, attempt: attempt as unknown as Attempt };
}

t.test("a transfer that waits for the broker says why, once, in the worker's log and the run's log", async (t) => {
  for (const isLoad of [true, false]) {
    const h = failingWith(new TaskdError(ErrorCode.NOT_SENT, 'no route to the broker'));
    const transfer = isLoad ? h.artifacts.load(h.attempt, 'digest') : h.artifacts.store(h.attempt, new Uint8Array(1));
    await h.clock.advance(10_000);
    const message = isLoad ? /arguments can't be loaded.*no route/ : /result can't be stored.*no route/;
    t.match(h.runLog, [message]);
    t.match(h.logger.lines, [{ level: 'warn', fields: { run: '3:7' }, message }]);
    t.same([h.runLog.length, h.logger.lines.length], [1, 1]);
    delete h.broker.error;
    await h.clock.advance(10_000);
    t.ok(await transfer);
  }
});

t.test('a transfer waits while the cluster has no server for artifacts', async (t) => {
  const error = new TaskdError(ErrorCode.NOT_READY, 'artifacts need a server with --role=artifacts');
  const { artifacts, attempt, broker, clock, runLog } = failingWith(error);
  const transfers = Promise.all([artifacts.load(attempt, 'digest'), artifacts.store(attempt, new Uint8Array(1))]);
  await clock.advance(60_000);
  t.match(runLog, [/--role=artifacts/, /--role=artifacts/]);
  delete broker.error;
  await clock.advance(10_000);
  t.same(await transfers, [new Uint8Array(1), { digest: 'digest', trailer: null }]);
});
