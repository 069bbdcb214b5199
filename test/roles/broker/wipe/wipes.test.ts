import { type WipeOccasion, Wipes } from '../../../../src/roles/broker/wipe/wipes.js';
import { SimWorld } from '../../../../src/runtime/sim/sim-world.js';
import { elapse } from '../../../../src/runtime/waiting.js';
import t from '../../../support/tap.js';

const hourMs = 3_600_000;

function start() {
  const world = new SimWorld(1);
  world.process('broker').start(() => {});
  const { runtime } = world.process('broker');
  const state = { lastOffset: undefined as number | undefined, hasRetention: false, fails: false };
  const done: string[] = [];
  const wipe = async ({ isRepetition }: WipeOccasion): Promise<string[]> => {
    done.push(isRepetition ? 'repetition' : 'whole');
    await elapse(runtime.clock, 1_000);
    if (state.fails) throw new Error('broker 3 is down');
    return [];
  };
  const wipes = new Wipes(runtime, { erasures: async () => state }, { wipe, isObstacleGone: () => !state.fails });
  wipes.start();
  const pass = async (ms: number): Promise<string[]> => {
    await new Promise(setImmediate);
    await world.run({ untilMs: world.nowMs + ms });
    return done.splice(0);
  };
  return { wipes, state, pass };
}

t.test('it wipes by itself only after an erasure, or while there is a retention', async (t) => {
  const { state, pass } = start();
  t.same(await pass(48 * hourMs), []);
  state.lastOffset = 7;
  t.same(await pass(6 * hourMs), ['whole']);
  t.same(await pass(48 * hourMs), ['repetition']);
  state.hasRetention = true;
  t.same(await pass(12 * hourMs), ['whole', 'whole']);
});

t.test('calls that wait together share a wipe, which begins after them', async (t) => {
  const { wipes, state, pass } = start();
  state.lastOffset = 7;
  void wipes.wipe();
  t.same(await pass(10), ['whole']);
  state.lastOffset = 8;
  void Promise.all([wipes.wipe(), wipes.wipe()]);
  t.same(await pass(10_000), ['whole']);
  void wipes.wipe();
  t.same(await pass(10_000), ['repetition']);
});

t.test('a failed wipe is repeated ever less often, and at once when its obstacle is gone', async (t) => {
  const { wipes, state, pass } = start();
  let failures = () => -1;
  wipes.registerMetrics({ gauge: (_name: string, _help: string, read: () => number) => (failures = read) } as never);
  Object.assign(state, { lastOffset: 7, fails: true });
  t.same([(await pass(2 * hourMs)).length, failures()], [7, 7]);
  state.fails = false;
  t.same([await pass(10_000), failures()], [['whole'], 0]);
});
