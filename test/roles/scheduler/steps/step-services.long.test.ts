import { ErrorCode } from '../../../../src/base/errors.js';
import { dial } from '../../../../src/net/rpc/connection.js';
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import * as methods from '../../../../src/net/wire/methods.js';
import t from '../../../support/tap.js';
import { Rig } from '../rig.js';

const { StepKind, Outcome } = taskd;

type Step = taskd.Step.$Properties;

const json = (value: unknown): Buffer => Buffer.from(JSON.stringify(value));
const result = (name: string, value: unknown): Step => ({ kind: StepKind.STEP_KIND_RESULT, name, value: json(value) });
const wait = (name: string, more: Step = {}): Step => ({ kind: StepKind.STEP_KIND_WAIT, name, ...more });

/** A worker's session without a worker. */
async function session(rig: Rig, app: string, running: number[] = []) {
  // A query is repeated until the scheduler has acquired the shard.
  const client = rig.client();
  await client.runs.submit(app, { processor: 'idle', idempotencyKey: 'idle' }).catch(() => {});
  const connection = await dial(rig.runtime, rig.address!, { clientId: 'w', kind: 'worker' });
  const { appId, shard } = (await connection.call(methods.resolveApp, { app })).message;
  const dispatches: taskd.Dispatch.$Properties[] = [];
  let arrived = (): void => {};
  const request = {
    shard,
    appId,
    workerId: 'w',
    incarnation: 1,
    processors: ['p'],
    capacity: 4,
    takesSteps: true,
    announces: true,
    readsArtifacts: true,
  };
  connection.open(methods.attach, request, 100, {
    push: (push) => {
      dispatches.push(...push.dispatches);
      arrived();
    },
    end: () => {},
  });
  await connection.call(methods.claim, { shard, incarnation: 1, running });
  await connection.call(methods.sessionPing, { shard, sentMonotonicMs: 1 });
  return {
    connection,
    shard,
    async lease() {
      while (dispatches.length === 0) await new Promise<void>((resolve) => (arrived = resolve));
      const { run, token } = dispatches.shift()!;
      return { run: run!, token: token! };
    },
    async store(lease: { run: number; token: number }, sequence: number, steps: Step[]) {
      const leases = [{ ...lease, sequence, steps }];
      return (await connection.call(methods.storeSteps, { shard, leases })).message.leases[0] as taskd.StoredSteps;
    },
    report: (report: taskd.RunReport.$Properties) => connection.send(methods.reports, { shard, reports: [report] }),
  };
}

async function start(t: { teardown(callback: () => unknown): void }) {
  const rig = new Rig();
  await rig.startScheduler();
  t.teardown(() => rig.close());
  const client = rig.client();
  const worker = await session(rig, 'shop');
  const retry = { attemptsMax: 2, delaysMs: [0] };
  const { id } = await client.runs.submit('shop', { processor: 'p', idempotencyKey: 'order', retry });
  return { rig, client, worker, id, lease: await worker.lease() };
}

t.test('steps that are sent again are stored once, also by the next owner', async (t) => {
  const { rig, client, worker, id, lease } = await start(t);
  const steps = [result('a', 1), result('b', 2)];
  const first = await worker.store(lease, 1, steps);
  t.match(first, { indexes: [0, 1], length: 2, code: 0 });
  t.same(await worker.store(lease, 1, steps), first);
  await rig.stopScheduler();
  await rig.startScheduler('node-2');
  const next = await session(rig, 'shop', [lease.token]);
  const again = await next.store(lease, 1, [...steps, result('c', 3)]);
  t.match(again, { indexes: [0, 1, 2], length: 3, code: 0 });
  t.same(again.ids.slice(0, 2), first.ids);
  t.same(
    (await client.runs.steps(id)).map(({ name, state, value }) => [name, state, value].join()),
    ['a,succeeded,1', 'b,succeeded,2', 'c,succeeded,3'],
  );
});

t.test('a refused step says why, and the steps before it are stored', async (t) => {
  const { rig, worker, lease } = await start(t);
  const call = (more: Step): Step => ({ kind: StepKind.STEP_KIND_CALL, name: 'c', child: { processor: 'q' }, ...more });
  t.match(await worker.store(lease, 1, [result('a', 1), call({ child: {} }), result('b', 2)]), {
    indexes: [0],
    code: ErrorCode.INVALID,
    message: /the call "c" is refused: the processor is missing/,
  });
  const tooLong = call({ app: 'x'.repeat(200) });
  t.match(await worker.store(lease, 2, [tooLong]), {
    indexes: { length: 0 },
    code: ErrorCode.INVALID,
    message: /app's name/,
  });
  t.match(await worker.store(lease, 2, [call({ app: 'mail' })]), { indexes: [1], code: 0 });
  t.ok((await rig.client().apps.list()).some(({ name }) => name === 'mail'));
  t.match(await worker.store({ ...lease, token: lease.token - 1 }, 1, [result('a', 1)]), { code: ErrorCode.CONFLICT });
  const stranger = await dial(rig.runtime, rig.address!, { clientId: 'other', kind: 'worker' });
  await t.rejects(stranger.call(methods.storeSteps, { shard: worker.shard }), { message: /attach first/ });
  stranger.close();
});

t.test('a journal is read in pages, however large its values are', async (t) => {
  const { client, worker, id, lease } = await start(t);
  const small = Array.from({ length: 5_000 }, (_, i) => result(`small ${i}`, i));
  await worker.store(lease, 1, small);
  const large = 'x'.repeat(60_000);
  for (let i = 0; i < 20; i++) await worker.store(lease, 5_001 + i, [result(`large ${i}`, large)]);
  t.same(
    (await client.runs.steps(id)).map(({ value }) => (value === large ? 'large' : value)),
    [...small.keys(), ...Array(20).fill('large')],
  );
});

t.test('a step that is missing from the log is an error', async (t) => {
  const { rig, client, worker, id, lease } = await start(t);
  const { ids } = await worker.store(lease, 1, [result('a', 1)]);
  const log = rig.logs.jobs[worker.shard]!;
  const read = log.read.bind(log);
  log.read = (offset, reader) => read(offset === ids[0] ? offset + 1 : offset, reader);
  await t.rejects(client.runs.steps(id), { code: ErrorCode.DATA_LOSS, message: /can't be read .*taskctl log/ });
});

t.test('a long poll is answered by the next entry, or empty before its deadline', async (t) => {
  const { client, worker, id, lease } = await start(t);
  const { ids } = await worker.store(lease, 1, [wait('packed')]);
  const request = { shard: worker.shard, run: lease.run, from: 1, wait: true };
  const empty = await worker.connection.call(methods.readSteps, { ...request, deadlineMs: 50 });
  t.match(empty.message, { entries: { length: 0 }, length: 1 });
  const polling = worker.connection.call(methods.readSteps, request);
  await client.runs.signal(id, 'packed', 7);
  t.match((await polling).message.entries, [{ step: { kind: StepKind.STEP_KIND_SIGNAL, closes: ids[0] } }]);
});

t.test('signals reach a run by id, by key and by command, and the timeline shows what happened', async (t) => {
  const { client, worker, id, lease } = await start(t);
  await client.runs.signal({ app: 'shop', idempotencyKey: 'order' }, 'packed', { box: 7 }, { idempotencyKey: 'hook' });
  await client.runs.signal(id, 'packed', { box: 8 }, { idempotencyKey: 'hook' });
  const command = { signalledRun: id, signal: { name: 'other' }, requestId: 'r' };
  for (let i = 0; i < 2; i++) t.equal((await worker.connection.call(methods.command, command)).message.run, id);
  worker.report({ ...lease, outcome: Outcome.OUTCOME_FAILED, error: 'no stock' });
  const second = await worker.lease();
  await worker.store(second, 1, [
    { kind: StepKind.STEP_KIND_RETRY, name: 'charge', error: 'declined', delayMs: 60_000 },
    wait('packed'),
    wait('again'),
  ]);
  t.match(await client.runs.timeline(id), {
    steps: [
      { name: 'charge', kind: 'step', state: 'waiting', error: 'declined', tries: 1, dueMs: Number },
      { name: 'packed', kind: 'waitFor', state: 'succeeded', value: { box: 7 } },
      { name: 'again', kind: 'waitFor', state: 'waiting' },
    ],
    inbox: [{ name: 'other' }],
    attempts: [{ attempt: 1, isLost: false, error: 'no stock', retryMs: Number }],
  });

  worker.report({ ...second, outcome: Outcome.OUTCOME_SUCCEEDED });
  await client.runs.result(id);
  t.equal((await client.runs.steps(id))[2]!.state, 'cancelled');
  const ended = { code: ErrorCode.CONFLICT, message: /already SUCCEEDED/ };
  await t.rejects(client.runs.signal(id, 'packed'), ended);
  await t.rejects(worker.connection.call(methods.command, { ...command, requestId: 's' }), ended);
  await t.resolves(client.runs.signal(id, 'packed', 1, { idempotencyKey: 'hook' }));
});

t.test('bad signals and unknown steps are refused with a remedy', async (t) => {
  const { client, worker, id, lease } = await start(t);
  const { runs } = client;
  await t.rejects(runs.signal(id, ''), { code: ErrorCode.INVALID, message: /1 to 256 characters/ });
  await t.rejects(runs.signal(id, 'a', Promise.resolve(1)), {
    code: ErrorCode.INVALID,
    message: /a Promise.*await it first/,
  });
  await t.rejects(runs.signal(id, 'a', 1, { idempotencyKey: 'k'.repeat(257) }), { message: /more than 256 bytes/ });
  await t.rejects(runs.signal(`${worker.shard}:99999`, 'a'), { code: ErrorCode.NOT_FOUND, message: /there is no run/ });
  await t.rejects(runs.signal({ app: 'shop', idempotencyKey: 'none' }, 'a'), { message: /check the key/ });
  t.same((await runs.timeline(id)).inbox, []);

  await worker.store(lease, 1, [result('reserve', 1)]);
  worker.report({ ...lease, outcome: Outcome.OUTCOME_FAILED, nonRetryable: true });
  await runs.result(id);
  await t.rejects(client.dead.replay(id, { fromStep: 'ship' }), { message: /no step "ship": give one of "reserve"/ });
});

t.test('a dead letter is replayed from a named step, and its id then means the replay', async (t) => {
  const { client, worker, id, lease } = await start(t);
  await worker.store(lease, 1, [result('reserve', 1), result('charge', 2), result('ship', 3)]);
  worker.report({ ...lease, outcome: Outcome.OUTCOME_FAILED, error: 'broken', nonRetryable: true });
  await client.runs.result(id);
  const replay = await client.dead.replay(id, { fromStep: 'charge' });
  await client.runs.signal(id, 'packed');
  const kept = { steps: [{ name: 'reserve' }], inbox: [{ name: 'packed' }] };
  t.match(await client.runs.timeline(replay.id), { ...kept, attempts: { length: 0 } });
  t.match(await client.runs.timeline(id), { ...kept, attempts: [{ error: 'broken' }] });
});
