/** The quick ways through a policy, a route and a text must give what the general ways give. */
import protobufjs from 'protobufjs/minimal.js';
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import protobuf from '../../../../src/net/wire/protobuf.js';
import { ReadyQueues } from '../../../../src/roles/scheduler/core/tables/apps/ready-queue.js';
import { isSameRoute, type Route } from '../../../../src/roles/scheduler/core/tables/apps/route.js';
import { labelledPolicy } from '../../../../src/roles/scheduler/core/tables/runs/policy-labels.js';
import { PolicyTable } from '../../../../src/roles/scheduler/core/tables/runs/policy-table.js';
import { RunTable } from '../../../../src/roles/scheduler/core/tables/runs/run-table.js';
import t from '../../../support/tap.js';

/** Yields `bytes` cut at each length, and with each byte replaced. */
function* damaged(bytes: Uint8Array): Generator<Uint8Array> {
  for (let at = 0; at < bytes.length; at++) {
    yield bytes.subarray(0, at + 1);
    for (const byte of [0, 1, 0x0a, 0x10, 0x1a, 0x30, 0x7a, 0x7f, 0x80, 0xc3, 0xff])
      yield new Uint8Array(bytes).with(at, byte);
  }
}

function outcome(read: () => unknown): unknown {
  try {
    return read();
  } catch {
    return undefined;
  }
}

t.test('texts are written and read as protobufjs does', async (t) => {
  for (const text of [
    '',
    'a',
    'é',
    '\ufeffa',
    'aŁ',
    '😀',
    '\ud800',
    ...[47, 48, 49, 127, 128].map((n) => 'x'.repeat(n)),
  ]) {
    const bytes = new protobuf.Writer().string(text).finish();
    t.same(bytes, protobufjs.Writer.create().string(text).finish());
    const differs = (each: Uint8Array): boolean =>
      outcome(() => new protobuf.Reader(each).stringVerify()) !==
      outcome(() => new protobufjs.Reader(each).stringVerify());
    t.same([...damaged(bytes)].filter(differs), []);
  }
});

t.test('a policy that is carried along equals one that is decoded again, also if it is malformed', async (t) => {
  const whole = {
    key: 'k',
    concurrency: 1,
    rate: { count: 1, perMs: 9 },
    tags: ['b', 'a'],
    ordered: true,
    overlap: 1,
    uses: [{ name: 'u', cost: 1 }],
    labels: [{ name: 'n', value: 'v' }],
  };
  const [carried, decoded] = [new PolicyTable(), new PolicyTable()];
  const [found, wanted]: [unknown[], unknown[]] = [[], []];
  const seen = (table: PolicyTable, index: number) => [index, { ...table.at(index) }, table.problem(index)];
  for (const bytes of damaged(taskd.RunPolicy.encode(whole).finish())) {
    const rest = labelledPolicy(bytes, { start: 0, end: bytes.length })?.rest;
    if (rest === undefined) continue;
    const again = taskd.RunPolicy.encode(rest).finish();
    found.push(seen(carried, carried.internDecoded(rest)));
    wanted.push(seen(decoded, decoded.intern(again, 0, again.length, 0)));
  }
  t.ok(carried.size > 50);
  t.strictSame(found, wanted);
});

t.test('routes differ in each of their fields', async (t) => {
  const plain: Route = { strategy: '', tags: [], worker: '', zone: '', bucket: 0 };
  const full: Required<Route> = {
    strategy: 's',
    tags: ['t'],
    worker: 'w',
    zone: 'z',
    bucket: 1,
    steps: 'stored',
    budgets: [],
    stepBudgets: ['b'],
    throttledBudget: 'b',
    marks: true,
    isTrial: true,
    libraryRules: 31,
  };
  t.ok(isSameRoute(full, structuredClone(full)));
  t.notOk(isSameRoute(plain, undefined));
  for (const [name, value] of Object.entries(full)) t.notOk(isSameRoute(plain, { ...plain, [name]: value }), name);
});

t.test('a recent queue is found only by its own name, and only while it exists', async (t) => {
  const queues = new ReadyQueues(new RunTable(), () => 1);
  const marked = queues.internName(1, '\ufeffa');
  const plain = queues.internName(1, 'a');
  t.not(plain, marked);
  queues.release(plain);
  t.equal(queues.internName(1, 'b'), plain, 'the index is used again');
  t.equal(queues.at(queues.internName(1, 'a')).processor, 'a');
});
