import { ErrorCode, TaskdError } from '../../src/base/errors.js';
import { AskOrder } from '../../src/discovery/ask-order.js';
import type { Instance } from '../../src/discovery/instance.js';
import { SeededRandom } from '../../src/runtime/seeded-random.js';
import { ManualClock } from '../support/manual-clock.js';
import t from '../support/tap.js';

const instances = (count: number, healthOf: (i: number) => string = () => 'up'): Instance[] =>
  Array.from({ length: count }, (_, i) => ({
    namespace: 'taskd',
    service: 'taskd.broker',
    instanceId: `b${i}`,
    addresses: [{ host: 'h', port: i }],
    zone: '',
    weight: 100,
    tags: [],
    metadata: {},
    incarnation: 1,
    health: healthOf(i) as 'up',
  })) as unknown as Instance[];

const ports = (order: AskOrder, list: readonly Instance[]): number[] => order.order(list).map(({ port }) => port);

t.test('each order begins with a different instance and contains all others', (t) => {
  const order = new AskOrder(new SeededRandom(1), new ManualClock());
  const list = instances(4);
  const orders = Array.from({ length: 8 }, () => ports(order, list));
  for (const each of orders) t.same([...each].sort(), [0, 1, 2, 3]);
  const firsts = orders.map(([first]) => first);
  t.equal(new Set(firsts.slice(0, 4)).size, 4);
  t.same(firsts.slice(4), firsts.slice(0, 4));
  t.same(ports(order, []), []);
  t.end();
});

t.test('suspect and failing instances come last; disabled ones are left out', (t) => {
  const clock = new ManualClock();
  const order = new AskOrder(new SeededRandom(1), clock);
  const list = instances(6, (i) => ['up', 'suspect', 'disabled', 'draining', 'up', 'up'][i]!);
  for (let i = 0; i < 6; i++) {
    const each = ports(order, list);
    t.same([...each].sort(), [0, 1, 4, 5]);
    t.equal(each[3], 1);
  }
  const at = { host: 'h', port: 4 };
  for (let i = 0; i < 9; i++) order.report(at, new TaskdError(ErrorCode.NOT_OWNER, 'another instance'));
  t.ok(
    new Set(Array.from({ length: 9 }, () => ports(order, list)[0])).has(4),
    'an instance that answers with an error does not count as failing',
  );
  for (let i = 0; i < 5; i++) order.report(at, new TaskdError(ErrorCode.NOT_SENT, 'no server there'));
  for (let i = 0; i < 6; i++) t.same(ports(order, list).slice(2), [1, 4]);
  clock.ms += 30_000;
  t.ok(
    new Set(Array.from({ length: 9 }, () => ports(order, list)[0])).has(4),
    'after 30 s, the failed instance can come first again',
  );
  order.report({ host: 'elsewhere', port: 1 });
  t.end();
});
