import { ownRelease } from '../../../../src/model/releases.js';
import type { ServiceRegistry } from '../../../../src/net/rpc/service.js';
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { Stamps } from '../../../../src/roles/broker/replicas/brokers-file.js';
import { Peers } from '../../../../src/roles/broker/replicas/peers.js';
import type { ReplicaSet } from '../../../../src/roles/broker/replicas/replica-set.js';
import { SimWorld } from '../../../../src/runtime/sim/sim-world.js';
import { addressesOf, dataFolder } from '../../../sim/replicas/brokers.js';
import t from '../../../support/tap.js';
import { ClusterRig } from './cluster-rig.js';

const cluster = { count: 3, clusterId: 'c', founding: 1, stamp: 1 };
const identityOf = (process: number): taskd.BrokerIdentity =>
  new taskd.BrokerIdentity({
    ...cluster,
    id: 2,
    process,
    replayRules: ownRelease.rules,
    folder: taskd.BrokerFolder.FOLDER_MEMBER,
  });

/** The peers of broker 1. `meet` introduces a process of broker 2 on the connection `peerId`. */
function newPeers(): { peers: Peers; meet(process: number, peerId: number): Promise<unknown> } {
  const host = new SimWorld(1).process('broker');
  host.start(() => {});
  const { runtime } = host;
  let handler: (request: object, call: object) => void;
  const services = {
    onCall: (_method: unknown, given: typeof handler) => {
      handler = given;
    },
    onSend: () => {},
  } as unknown as ServiceRegistry;
  const peers = new Peers(runtime, services, { clientId: 'b', kind: 'broker' }, { addresses: addressesOf(3), id: 1 });
  const stamps = new Stamps(runtime.files, dataFolder, { ...cluster, id: 1, seen: [0, 1, 1] });
  const store = { space: { isLow: false } };
  peers.attach(stamps, { connected: () => {}, problem: '', store } as unknown as ReplicaSet);
  return {
    peers,
    meet: (process, id) =>
      new Promise((reply, fail) => handler({ sender: identityOf(process), to: 1 }, { peer: { id }, reply, fail })),
  };
}

await t.test('a late introduction on an earlier connection does not replace the present one', async (t) => {
  const { peers, meet } = newPeers();
  await meet(7, 2);
  await meet(7, 1);
  t.equal(peers.links[0]!.peerId, 2);
});

await t.test('the time of a heartbeat is returned only to the process that sent it', async (t) => {
  const { peers, meet } = newPeers();
  const link = peers.links[0]!;
  await meet(7, 1);
  link.followingMs = 5_000;
  link.answer = new taskd.MeetResponse({ receiver: identityOf(7) });
  t.equal(peers.header(link).followedMs, 5_000);
  link.answer = new taskd.MeetResponse({ receiver: identityOf(8) });
  t.equal(peers.header(link).followedMs, 0);
});

await t.test("a broker logs once why it can't connect to another one, and when it can again", async (t) => {
  const rig = await ClusterRig.start();
  const count = (text: string): number => rig.world.log.lines.filter((line) => line.includes(text)).length;
  const [follower] = rig.followers;
  follower.process.kill();
  await rig.pass(3_000);
  t.equal(count('cannot connect to another broker'), 0);
  await rig.pass(12_000);
  t.equal(count('cannot connect to another broker'), 2);
  t.match(
    rig.world.log.lines.find((line) => line.includes('cannot connect')),
    follower.address.host,
  );
  await rig.heal();
  t.equal(count('connected to another broker again'), 2);
});
