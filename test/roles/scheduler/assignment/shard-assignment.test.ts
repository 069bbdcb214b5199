import type { HostState } from '../../../../src/model/host-state.js';
import { memberIdOf, rankIn } from '../../../../src/roles/scheduler/assignment/broker-group.js';
import { ShardAssignment } from '../../../../src/roles/scheduler/assignment/shard-assignment.js';
import { SimWorld } from '../../../../src/runtime/sim/sim-world.js';
import t from '../../../support/tap.js';

const own = { host: 'own', port: 1 };
const owner = { host: 'owner', port: 1 };

/** `assigned`: what the broker says. `after` lets time pass while only the given hosts answer. */
function rig(assigned: boolean | undefined, hostState = (): HostState => 'fit', ranks?: () => Promise<number[]>) {
  const world = new SimWorld(1);
  const seen = { members: 0, isMine: undefined as boolean | undefined };
  let answering: string[] = [];
  world.process('scheduler').start(async (runtime) => {
    const member = { start: () => seen.members++, isMine: () => assigned, stop: async () => void seen.members-- };
    const answers = async ({ host }: typeof own) => answering.includes(host);
    const assignment = new ShardAssignment(
      runtime,
      { member: () => member, ...(ranks && { ranks }) },
      { own, answers, hostState },
      () => ({ isLoading: false, isMemoryFilling: false }),
    );
    assignment.start(() => {});
    const check = () => {
      seen.isMine = assignment.isMine(0, 0, owner);
      runtime.clock.timer(500, check);
    };
    check();
  });
  return async function after(ms: number, ...hosts: string[]) {
    answering = hosts;
    await world.run({ untilMs: world.nowMs + ms });
    return seen;
  };
}

t.test('without an assignment, only the shards of a silent owner are taken', async (t) => {
  const after = rig(undefined);
  t.equal((await after(20_000, 'owner')).isMine, false);
  t.equal((await after(3_000)).isMine, false);
  t.equal((await after(5_000)).isMine, true);
  t.equal((await rig(false)(20_000)).isMine, false, 'an assignment counts more');
});

t.test('a scheduler leaves the assignment while its address is silent', async (t) => {
  const after = rig(true);
  t.same(await after(20_000), { members: 1, isMine: true }, 'the address has never answered');
  await after(3_000, 'own');
  t.same(await after(8_000), { members: 0, isMine: undefined });
  t.same(await after(3_000, 'own'), { members: 1, isMine: true });
});

t.test('an unfit scheduler is a member only while no member is fitter', async (t) => {
  let state: HostState = 'wrong clock';
  let ranks = [1];
  const after = rig(
    undefined,
    () => state,
    async () => ranks,
  );
  t.same(await after(20_000, 'own'), { members: 0, isMine: false });
  ranks = [3, 4];
  t.same(await after(20_000, 'own'), { members: 1, isMine: false }, 'it takes no shard from a silent owner');
  t.same(await after(20_000), { members: 0, isMine: undefined }, 'unreachable');
  ranks = [0];
  t.same(await after(20_000, 'own'), { members: 0, isMine: false });
  state = 'fit';
  t.same(await after(20_000, 'own'), { members: 1, isMine: true });
});

t.test('a group without ranks ignores the state of the host', async (t) => {
  t.same(await rig(true, () => 'expired certificate')(1_000), { members: 1, isMine: true });
});

t.test('member ids have the format of release 0.1.0', async (t) => {
  const ids = [0, 3].map((rank) => memberIdOf('node-2', Uint8Array.of(1, 2, 3, 4, 5, 6), rank));
  t.same(ids, ['node-2:010203040506', 'node-2:010203040506-3']);
  t.same(ids.map(rankIn), [0, 3]);
});
