import { SharedControls } from '../../../../src/roles/scheduler/split/shared-controls.js';
import t from '../../../support/tap.js';
import { appId, encode, Harness } from '../core/harness.js';

t.test('a home shard that is still loading does not resume its app in an extra shard', async (t) => {
  let copies = 0;
  let check = (): void => {};
  const [home, extra] = [new Harness(), new Harness()];
  home.acquire();
  extra.acquire();
  extra.client(encode.pauseApp({ pause: true }));
  const drivers = [
    { shard: 0, core: home.core, isLoading: true },
    { shard: 1, core: extra.core, state: 'active', log: { append: async () => copies++ } },
  ];
  const clock = { monotonicMs: () => 0, timer: (_ms: number, fire: () => void) => (check = fire) };
  const apps = { splits: { all: () => [{ app: { appId, shard: 0 }, used: [1] }] }, extraShards: () => [1] };
  new SharedControls(clock as never, apps as never, drivers as never, {} as never, {} as never).start();
  check();
  t.equal(copies, 0);
  drivers[0]!.isLoading = false;
  check();
  t.equal(copies, 1);
});
