import { ErrorCode, Retry, TaskdError } from '../../../src/base/errors.js';
import { SchedulerRelay } from '../../../src/client/jobs/scheduler-relay.js';
import type { LeadingBroker } from '../../../src/link/leading-broker.js';
import type { SchedulerNetwork } from '../../../src/link/schedulers.js';
import type { TopicDirectory } from '../../../src/link/topic-directory.js';
import { checkMarks, produce } from '../../../src/net/wire/methods.js';
import t from '../../support/tap.js';
import { FakeNetwork, first } from './fake-network.js';

const noLeader = { onChange() {}, check() {}, current() {} } as unknown as LeadingBroker;

t.test('batches go to another scheduler if the current one is silent', async (t) => {
  const calls: [number, number][] = [];
  let silent = [1, 2];
  const network = {
    schedulers: async () => [1, 2].map((port) => ({ host: 'h', port })),
    callerTo: ({ port }: { port: number }) => ({
      call: async (_method: unknown, _request: unknown, { deadlineMs }: { deadlineMs: number }) => {
        calls.push([port, deadlineMs]);
        if (silent.includes(port)) throw new TaskdError(ErrorCode.DEADLINE, 'no answer');
        return {};
      },
    }),
  };
  const relay = new SchedulerRelay(network as unknown as SchedulerNetwork, {} as TopicDirectory, noLeader);
  const send = async (): Promise<unknown> => {
    while (relay.locate() === undefined) await new Promise(setImmediate);
    return relay.to(relay.locate()!).call(produce, {}, { deadlineMs: 30_000 });
  };
  for (let i = 0; i < 3; i++) await t.rejects(send(), { code: ErrorCode.DEADLINE });
  silent = [1];
  await send();
  await send();
  t.same(calls, [
    [1, 2_000],
    [2, 4_000],
    [1, 8_000],
    [2, 16_000],
    [2, 2_000],
  ]);

  await t.rejects(relay.to({ host: 'h', port: 1 }).call(produce, {}));
  relay.stale();
  t.equal(relay.locate()?.port, 2, 'a late failure of the earlier scheduler changes nothing');
});

t.test('batches go to each scheduler in turn while they answer that they are not ready', async (t) => {
  const calls: number[] = [];
  const network = {
    schedulers: async () => [1, 2, 3].map((port) => ({ host: 'h', port })),
    callerTo: ({ port }: { port: number }) => ({
      call: async () => {
        calls.push(port);
        if (port < 3) throw new TaskdError(ErrorCode.NOT_READY, 'no broker');
        if (calls.length === 3) throw new TaskdError(ErrorCode.NOT_READY, 'a new leader', { retry: Retry.SAME });
        return {};
      },
    }),
  };
  const relay = new SchedulerRelay(network as unknown as SchedulerNetwork, {} as TopicDirectory, noLeader);
  for (let i = 0; i < 4; i++) {
    while (relay.locate() === undefined) await new Promise(setImmediate);
    await relay
      .to(relay.locate()!)
      .call(produce, {})
      .catch(() => {});
  }
  t.same(calls, [1, 2, 3, 3], 'a scheduler that has reached the broker is kept');
});

t.test('batches go to the scheduler beside the leading broker', async (t) => {
  let leader = 2;
  let changed = (): void => {};
  const leading = {
    onChange: (listener: () => void) => (changed = listener),
    current: () => ({ host: 'h', port: leader }),
  };
  const network = { schedulers: async () => [1, 2, 3].map((port) => ({ host: 'h', port })) };
  const relay = new SchedulerRelay(
    network as unknown as SchedulerNetwork,
    {} as TopicDirectory,
    leading as unknown as LeadingBroker,
  );
  const portWith = async (port: number): Promise<number | undefined> => {
    leader = port;
    changed();
    relay.locate();
    await new Promise(setImmediate);
    return relay.locate()?.port;
  };
  t.equal(await portWith(2), 2);
  t.equal(await portWith(3), 3, 'and follow the leadership');
  t.equal(await portWith(4), 3, 'unless that broker has no scheduler');
});

t.test('the scheduler gets all fields of a batch, and the marks to check', async (t) => {
  const network = new FakeNetwork();
  network.handlers = { 'scheduler.append': () => ({}), 'scheduler.checkMarks': () => ({}) };
  const caller = new SchedulerRelay(network, {} as TopicDirectory, noLeader).to(first);
  const fields = { batchClass: 1, startId: 5, findRuns: true };
  const marks = [{ offset: 6 }];
  await caller.call(produce, { topicId: 9, partition: 3, ...fields });
  await caller.call(checkMarks, { marks });
  t.match(network.asked, [{ request: { jobsTopicId: 9, shard: 3, ...fields } }, { request: { marks } }]);
});
