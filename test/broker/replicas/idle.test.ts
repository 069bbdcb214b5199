import t from 'tap';
import { Link } from '../../../src/broker/replicas/link.js';
import { ClusterRig } from './cluster-rig.js';

await t.test('idle brokers send few frames, and leave sleeping replicas alone', async (t) => {
  const rig = await ClusterRig.start();
  await rig.pass(1_500);
  const flushes = t.capture(Link.prototype, 'flush', Link.prototype.flush);
  const heartbeats = t.capture(rig.followers[0].set!.contact, 'heard', rig.followers[0].set!.contact.heard);
  const looks = t.intercept(rig.replicaOn(rig.leader)!, 'problem', { value: undefined });
  await rig.pass(3_000);
  const empty = flushes().filter(({ args }) => args[0] !== undefined).length;
  t.ok(empty < heartbeats().length, `${empty} frames without messages`);
  t.equal(looks().length, 0);
});
