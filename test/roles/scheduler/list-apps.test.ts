import { ErrorCode } from '../../../src/base/errors.js';
import { listApps } from '../../../src/net/wire/methods.js';
import { poll } from '../../support/poll.js';
import t from '../../support/tap.js';
import { Rig } from './rig.js';

t.test('the apps are not listed before their shards have been read', async (t) => {
  const rig = new Rig();
  await rig.startScheduler();
  const client = rig.client();
  t.teardown(() => client.close().then(() => rig.close()));
  await client.runs.submit('shop', { processor: 'p' });
  await client.apps.pause('shop');
  const before = await client.apps.list();
  await rig.stopScheduler();

  let proceed!: () => void;
  const mayRead = new Promise<void>((resolve) => (proceed = resolve));
  const log = rig.logs.jobs[before[0]!.shard]!;
  const read = log.read.bind(log);
  log.read = (offset, reader) => {
    const reading = mayRead.then(() => read(offset, reader));
    return {
      hold() {},
      poke: () => void reading.then((each) => each.poke()),
      close: () => void reading.then((each) => each.close()),
    };
  };
  await rig.startScheduler();
  const list = (mayBeStale: boolean) => rig.network().callerTo(rig.address!).call(listApps, { mayBeStale });
  await poll(() => list(true).then(Boolean, () => false));
  await t.rejects(list(false), { code: ErrorCode.NOT_READY, message: /still reading shard/ });
  const listing = client.apps.list();
  proceed();
  t.strictSame(await listing, before);
});
