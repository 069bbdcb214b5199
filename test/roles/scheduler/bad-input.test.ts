import { ErrorCode } from '../../../src/base/errors.js';
import { dial, type RpcConnection } from '../../../src/net/rpc/connection.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import {
  attach,
  claim,
  getJob,
  getRun,
  reports,
  resolveApp,
  returnLeases,
  sessionPing,
} from '../../../src/net/wire/methods.js';
import t from '../../support/tap.js';
import { Rig, shards } from './rig.js';

interface Opened {
  readonly pushes: taskd.SessionPush[];
  readonly ended: Promise<Error | undefined>;
}

function open(connection: RpcConnection, request: taskd.AttachRequest.$Properties): Opened {
  const pushes: taskd.SessionPush[] = [];
  let end: (error: Error | undefined) => void = () => {};
  const ended = new Promise<Error | undefined>((resolve) => {
    end = resolve;
  });
  connection.open(attach, { announces: true, readsArtifacts: true, ...request }, 10, {
    push: (push) => void pushes.push(push),
    end,
  });
  return { pushes, ended };
}

t.test('a peer that breaks the rules gets an error, and other clients are not affected', async (t) => {
  const rig = new Rig();
  await rig.startScheduler();
  const client = rig.client();
  const worker = rig.worker('shop', { p: () => 'fine' });
  await worker.start();
  const first = await client.runs.submit('shop', { processor: 'p' });
  await client.runs.result(first.id);
  const shard = Number(first.id.split(':')[0]);
  const connect = (): Promise<RpcConnection> => dial(rig.runtime, rig.address!, { clientId: 'rogue', kind: 'worker' });

  const rogue = await connect();
  await t.rejects(rogue.call(sessionPing, { shard, sentMonotonicMs: 1 }), { code: ErrorCode.NOT_FOUND });
  await t.rejects(rogue.call(claim, { shard, running: [1, 2] }), { code: ErrorCode.NOT_FOUND });
  await t.rejects(rogue.call(getRun, { shard: shards, run: 1 }), { code: ErrorCode.NOT_FOUND, message: /no shard 4/ });
  await t.rejects(rogue.call(getJob, { shard, appId: 99, name: '' }), { code: ErrorCode.NOT_FOUND });
  const elsewhere = { shard, jobsTopicId: 99 };
  await t.rejects(rogue.call(getJob, { ...elsewhere, name: 'j' }), { code: ErrorCode.DATA_REPLACED });
  t.match(await open(rogue, { ...elsewhere, workerId: 'w' }).ended, { code: ErrorCode.DATA_REPLACED });
  await t.rejects(rogue.call(resolveApp, { app: '', create: true }), { code: ErrorCode.INVALID });
  await t.rejects(rogue.call(resolveApp, { app: 'x'.repeat(500), create: true }), { code: ErrorCode.INVALID });
  t.match(await open(rogue, { shard: 77, workerId: 'w' }).ended, { code: ErrorCode.NOT_FOUND });
  const good = { shard, workerId: 'w', capacity: 1, processors: ['p'] };
  const wrong: taskd.AttachRequest.$Properties[] = [
    { workerId: '' },
    { workerId: 'x'.repeat(200) },
    { announces: false },
    { readsArtifacts: false },
    { defaults: [Uint8Array.of(10, 1, 112)] },
    { capacity: 0 },
    { capacity: 5_000 },
    { processors: new Array(1_001).fill('p') },
    { processors: ['x'.repeat(200)] },
  ];
  for (const change of wrong) t.match(await open(rogue, { ...good, ...change }).ended, { code: ErrorCode.INVALID });

  // Report leases that don't exist, first without a session, then with one.
  rogue.send(reports, { shard, reports: [{ run: 1, token: 1, outcome: 1 }] });
  const session = open(rogue, {
    shard,
    appId: 1_000,
    workerId: 'rogue',
    incarnation: 1,
    processors: ['p'],
    capacity: 10,
  });
  rogue.send(reports, { shard, reports: [{ run: 1, token: 1, outcome: 1 }, {}, { run: 2 ** 40, token: 2 ** 40 }] });
  rogue.send(returnLeases, { shard, runs: [1, 2, 3], tokens: [4] });
  const claimed = await rogue.call(claim, { shard, incarnation: 1, running: [5, 6], unreported: [7] });
  t.same(claimed.message.kept, [], 'the worker has none of these leases');
  const pong = await rogue.call(sessionPing, { shard, sentMonotonicMs: 12.5 });
  t.equal(pong.message.sentMonotonicMs, 12.5);

  // A second attach on one connection replaces the first.
  open(rogue, { shard, appId: 1_000, workerId: 'rogue', incarnation: 1, processors: ['p'], capacity: 10 });
  t.equal(await session.ended, undefined);
  t.ok(session.pushes.at(-1)!.notOwner);

  // `reports` is a message without an answer, so it can't fail with an error. If its shard doesn't exist, the
  // connection is closed.
  const other = await connect();
  const closed = new Promise<void>((resolve) => other.onClose(() => resolve()));
  other.send(reports, { shard: 77, reports: [] });
  await closed;

  const after = await client.runs.submit('shop', { processor: 'p' });
  t.match(await client.runs.result(after.id), { state: 'SUCCEEDED', value: 'fine' });
  rogue.close();
  await worker.drain();
  await rig.close();
});

t.test('garbage records, and an Acquire written by a client, are void', async (t) => {
  const rig = new Rig();
  await rig.startScheduler();
  const client = rig.client();
  const worker = rig.worker('shop', { p: () => 'fine' });
  await worker.start();
  const first = await client.runs.submit('shop', { processor: 'p' });
  await client.runs.result(first.id);
  const log = rig.logs.jobs[Number(first.id.split(':')[0])]!;
  const { RecordType } = taskd;
  const garbage = Buffer.from('ffffffffffffffffff01', 'hex');
  for (let type = 0; type < 70; type++) await log.append([{ type, value: garbage }, { type }], 0);
  const takeover = taskd.Acquire.encode({ owner: 'rogue', generation: 99, nonce: garbage }).finish();
  await log.append([{ type: RecordType.ACQUIRE, value: takeover }], 0);
  const second = await client.runs.submit('shop', { processor: 'p' });
  t.match(await client.runs.result(second.id), { state: 'SUCCEEDED' }, 'a client can not acquire the shard');
  t.same(
    rig.warnings.filter(({ fields }) => 'forbidden' in fields).map(({ fields }) => (fields as { shard: number }).shard),
    [Number(first.id.split(':')[0])],
    'the warning is logged only once',
  );
  await worker.drain();
  await rig.close();
});
