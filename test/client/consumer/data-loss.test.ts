import type { ControlClient } from '../../../src/admin/operations/control-client.js';
import { ErrorCode } from '../../../src/base/errors.js';
import { Consumer } from '../../../src/client/consumer/consumer.js';
import type { ConsumerOptions, LostData } from '../../../src/client/consumer/consumer-options.js';
import { control } from '../../../src/programs/taskctl/control.js';
import { nodeRuntime } from '../../../src/runtime/node/node-runtime.js';
import { type DamagedBroker, damagedBroker, spoil } from '../../support/damaged-broker.js';
import { fakeClient } from '../../support/fake-control-client.js';
import { noNameServers } from '../../support/fake-name-servers.js';
import { MemoryLogger } from '../../support/rpc-pair.js';
import t from '../../support/tap.js';

t.test('onDataLoss: the partition stops with instructions, or the loss is skipped', async (t) => {
  const { client, runtime, offsets } = await damagedBroker(t, ['one', 'two', 'three'], spoil('two'));
  const lostOffset = offsets[1]!;
  const network = { runtime, callers: client.connections, topics: client.topics };
  const consume = async (options: Partial<ConsumerOptions>): Promise<string[]> => {
    const seen: string[] = [];
    const consumer = new Consumer(network, { topics: ['words'], stopAtEnd: true, ...options });
    await consumer.run((record) => void seen.push(record.text()));
    return seen;
  };
  await t.rejects(consume({}), {
    code: ErrorCode.DATA_LOSS,
    message: /words\/0 is no longer being consumed.*taskctl log inspect/,
  });
  const losses: LostData[] = [];
  const skip = (lost: LostData) => {
    losses.push(lost);
    return 'skip' as const;
  };
  t.same(await consume({ onDataLoss: skip }), ['one', 'three']);
  t.match(losses, [{ topic: 'words', partition: 0, from: lostOffset, to: lostOffset + 1 }]);
});

t.test('taskctl reads past repaired gaps, and past other losses with a flag', async (t) => {
  const runtime = nodeRuntime(new MemoryLogger());
  const taskctl = async (argv: string[], client: Partial<ControlClient> = {}) => {
    const ended = { code: -1, out: '', err: '' };
    ended.code = await control(argv, {
      nowMs: 0,
      environment: {},
      lines: async function* () {},
      files: runtime.files,
      onStop: () => {},
      sink: { out: (text) => void (ended.out += text), err: (text) => void (ended.err += text) },
      nameServers: noNameServers,
      connect: () => Promise.resolve({ ...fakeClient([]), ...client }),
    });
    return ended;
  };
  const consume = (broker: DamagedBroker, ...flags: string[]) => {
    const network = { runtime, callers: broker.client.connections, topics: broker.client.topics };
    const consumer = (options: ConsumerOptions) => new Consumer(network, options);
    return taskctl(['consume', 'words', ...flags], { consumer });
  };
  const lost = await damagedBroker(t, ['one', 'two', 'three'], spoil('two'));
  const stopped = await consume(lost);
  t.match(stopped, {
    code: 1,
    out: 'one\n',
    err: /words\/0 is no longer being consumed.*are gone.*; --skip-lost skips them/,
  });
  t.notMatch(stopped.err, /onDataLoss/);
  const inGroup = await consume(lost, '--group', 'g');
  t.match(inGroup, { code: 1, out: 'one\n', err: /words\/0 is no longer being consumed.*--skip-lost/ });
  t.match(await consume(lost, '--skip-lost'), { code: 0, out: 'one\nthree\n', err: /are gone/ });

  const mended = await damagedBroker(t, ['one', 'two', 'three'], async (path) => {
    // The repair would correct a single flipped bit.
    spoil('two')(path);
    spoil('wo')(path);
    const [, folder, topicId] = /^(.*)[\\/]data[\\/](\d+)[\\/]/.exec(path)!;
    t.match(await taskctl(['log', 'repair', folder!, '--partition', `${topicId}/0`, '--keep']), { code: 0 });
  });
  const gone = await consume(mended);
  t.match(gone, { code: 0, out: 'one\nthree\n', err: /were accepted as lost with "taskctl log repair"/ });
});
