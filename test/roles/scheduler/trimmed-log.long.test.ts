import { parseRunId } from '../../../src/model/run-id.js';
import type { LogSubscription } from '../../../src/storage/state-machine/task-log.js';
import { poll } from '../../support/poll.js';
import t from '../../support/tap.js';
import { Rig } from './rig.js';

const eager = { checkMs: 20, roundMs: 0, records: -1e9, bytes: 0, gainBytes: 1, freedPerCopied: 0, pieceBytes: 256 };

t.test('a scheduler that misses records of one shard loads only that, and acts on what it has missed', async (t) => {
  const rig = new Rig();
  rig.cleanerPace = eager;
  await rig.startScheduler('first');
  const client = rig.client();
  const worker = rig.worker('shop', { count: () => 1 });
  t.teardown(async () => {
    await worker.stop();
    await client.close();
    await rig.close();
  });
  await worker.start();
  await client.jobs.put('shop', 'count', { processor: 'count', sharedWith: ['mail'] });
  await client.jobs.put('mail', 'report', { processor: 'report', after: [{ app: 'shop', job: 'count' }] });
  const { shard } = parseRunId((await client.runs.submit('shop', { processor: 'absent' })).id);
  const first = rig.scheduler!.shardSet!;
  const mailShard = first.apps.find('mail')!.shard;
  t.not(mailShard, shard);

  // The second scheduler owns the shard of `mail`, and the test can stop its reading of the other.
  rig.logs.group = ({ nodeId }) => ({
    member: () => ({ start() {}, async stop() {}, isMine: (each) => nodeId === 'second' && each === mailShard }),
  });
  rig.logs.schedulers.push('second');
  const log = rig.logs.jobs[shard]!;
  const read = log.read.bind(log);
  const reads: LogSubscription[] = [];
  log.read = (...given) => reads[reads.push(read(...given)) - 1]!;
  await rig.startScheduler('second');
  const second = rig.scheduler!.shardSet!;
  await poll(() => rig.scheduler!.isReady && second.drivers[mailShard]!.state === 'active');
  const before = [...second.drivers];
  const held = [...reads];
  for (const each of held) each.hold(true);
  await client.runs.result((await client.jobs.run('shop', 'count')).id);
  const end = log.nextOffset;
  await poll(async () => (await log.offsetAt(0)) >= end);
  for (const each of held) each.hold(false);

  await poll(async () => (await client.runs.list('mail')).length > 0);
  t.equal(rig.scheduler!.shardSet, second);
  t.same(
    second.drivers.filter((driver) => !before.includes(driver)).map((driver) => driver.shard),
    [shard],
  );
  t.match(
    rig.warnings.filter(({ message }) => message.includes('cleaned')),
    [{ fields: { shard } }],
  );
});
