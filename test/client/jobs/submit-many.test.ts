import { ErrorCode, Retry, TaskdError } from '../../../src/base/errors.js';
import { outcomesOf } from '../../../src/client/jobs/submit-outcomes.js';
import { parseRunId } from '../../../src/model/run-id.js';
import { onStage, range } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';
import { open } from './fake-network.js';

t.test('each run has its outcome, and runs of all kinds are stored in order', (t) =>
  onStage(async ({ client }) => {
    const submitting = client.runs.submitMany('a', [
      { processor: 'p', arguments: 'x'.repeat(100_000) },
      { processor: 'p', idempotencyKey: 'once' },
      { processor: 'p', priority: 99 },
      { processor: 'p', key: 'k' },
      null as never,
      { processor: 'q' },
      { processor: 'p', idempotencyKey: 'once' },
    ]);
    const message = /^5 of 7 runs are stored, .* index 2 has failed: .*priority/;
    await t.rejects(submitting, { name: 'SubmitManyFailed', message, cause: { code: ErrorCode.INVALID } });
    const outcomes = await outcomesOf(submitting);
    const shown = outcomes.map((each) => (each.status === 'fulfilled' ? 'stored' : each.reason.codeName));
    t.same(shown, ['stored', 'stored', 'INVALID', 'stored', 'INVALID', 'stored', 'stored']);
    const submitted = outcomes.flatMap((each) => (each.status === 'fulfilled' ? [each.value] : []));
    t.same(submitted.pop(), { id: submitted[1]!.id, isDuplicate: true });
    const offsets = submitted.map(({ id }) => parseRunId(id).run);
    t.same(
      offsets,
      [...offsets].sort((a, b) => a - b),
    );
    t.equal((await client.runs.list('a')).length, 4);
    t.same(await client.runs.submitMany('a', []), []);
    await t.rejects(client.runs.submitMany('a', new Array(100_001)), { message: /at most 100000/ });
    await t.rejects(client.runs.submitMany('a', { processor: 'p' } as never), { message: /give an array/ });
  }),
);

t.test('only two windows are in memory, and none is sent after an outage', async (t) => {
  const { client, network } = open();
  await client.runs.submit('a', { processor: 'p' });
  network.clock.defer = (callback) => queueMicrotask(callback);
  const { sendEach } = network.sender;
  const late = new TaskdError(ErrorCode.DEADLINE, 'late', { retry: Retry.SAME });
  let windows = 0;
  network.sender.sendEach = (...given) => {
    const isLost = windows++ >= 2;
    return new Promise((resolve) => setImmediate(resolve)).then(() =>
      isLost ? Promise.reject(late) : sendEach(...given),
    );
  };
  const run = { processor: 'p', arguments: new Uint8Array(32 * 1024) };
  const outcomes = await outcomesOf(client.runs.submitMany('a', new Array(640).fill(run)));
  t.same(
    outcomes.map((each) => (each.status === 'fulfilled' ? 'stored' : each.reason.codeName)),
    range(640).map((i) => (i < 256 ? 'stored' : i < 512 ? 'DEADLINE' : 'NOT_SENT')),
  );
});

t.test('a window can leave before the next is encoded, and the next does not wait for its answer', async (t) => {
  const { client, network } = open();
  await client.runs.submit('a', { processor: 'p' });
  const events: string[] = [];
  network.sender.sendEach = (_topicId, _partition, { length }) => {
    events.push(`queued ${length}`);
    network.clock.defer(() => network.clock.defer(() => events.push('written')));
    return new Promise(() => {});
  };
  void client.runs.submitMany('a', new Array(3_000).fill({ processor: 'p' }));
  await network.clock.settle();
  t.same(events, ['queued 1000', 'written', 'queued 1000', 'written']);
});

t.test('each run of a series has its own outcome, and is sent again if its data folder is gone', async (t) => {
  const { client, network } = open();
  await client.runs.submit('a', { processor: 'p' });
  network.sender.sendEach = async () => [
    { offset: 7, appendTimestampMs: 5 },
    new TaskdError(ErrorCode.QUOTA, 'full'),
    new TaskdError(ErrorCode.NOT_FOUND, 'no such topic'),
  ];
  const outcomes = await outcomesOf(client.runs.submitMany('a', new Array(3).fill({ processor: 'p' })));
  t.same(
    outcomes.map((each) => (each.status === 'fulfilled' ? parseRunId(each.value.id).run : each.reason.codeName)),
    [7, 'QUOTA', 41],
  );
  t.equal(network.names().filter((name) => name === 'scheduler.resolveApp').length, 2);
});

t.test('an abort stops the sending, and each run still has its true outcome', (t) =>
  onStage(async ({ client }) => {
    const stop = new AbortController();
    const toJSON = (): number => {
      stop.abort('enough');
      return 1;
    };
    const last = { processor: 'p', arguments: { toJSON } };
    const runs = [{ processor: 'p' }, last, { processor: 'p' }];
    const unsent = { status: 'rejected', reason: { code: ErrorCode.NOT_SENT, message: /aborted/, cause: 'enough' } };
    const stored = { status: 'fulfilled' };
    t.match(await outcomesOf(client.runs.submitMany('a', runs, { signal: stop.signal })), [stored, stored, unsent]);
    t.match(await outcomesOf(client.runs.submitMany('a', runs, { signal: stop.signal })), [unsent, unsent, unsent]);
    await t.rejects(client.runs.submitMany('a', runs, { signal: stop as never }), { message: /give an AbortSignal/ });
    await t.rejects(client.runs.submitMany('a', runs, { priority: 1 } as never), { code: ErrorCode.INVALID });
    t.equal((await client.runs.list('a')).length, 2);
  }),
);
