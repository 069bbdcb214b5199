import { ErrorCode, type TaskdError } from '../../../../src/base/errors.js';
import { peerProduceBytesMax, produceBytesMax } from '../../../../src/base/limits.js';
import type { ServerCall } from '../../../../src/net/rpc/service.js';
import { taskd } from '../../../../src/net/wire/generated/messages.js';
import { ClientQuota, noQuota } from '../../../../src/roles/broker/client-quota.js';
import type { CommitWaiter } from '../../../../src/roles/broker/partitions/partition.js';
import type { Partitions } from '../../../../src/roles/broker/partitions/partitions.js';
import { ProduceService } from '../../../../src/roles/broker/produce/produce-service.js';
import { Timers } from '../../../../src/timer/timers.js';
import { ManualClock } from '../../../support/manual-clock.js';
import { batchOf } from '../../../support/produce-payload.js';
import t from '../../../support/tap.js';

t.test('the bytes that wait for the disk are limited, per connection and in total', (t) => {
  const clock = new ManualClock();
  const waiters: CommitWaiter[] = [];
  const partition = {
    internal: false,
    flushIntervalMs: 0,
    assertWritable: () => {},
    append: () => ({ baseOffset: 0, endOffset: 1, appendTimestamp: 1, duplicate: false }),
    whenCommitted: (waiter: CommitWaiter) => waiters.push(waiter),
  };
  const service = new ProduceService(
    { get: () => partition } as unknown as Partitions,
    { topic: () => undefined, hasProducerId: () => true, wasDeleted: () => false },
    { admission: () => undefined },
    new ClientQuota(noQuota, 'produce quota'),
    clock,
    new Timers(clock),
  );
  const payload = batchOf([{ value: new Uint8Array(4_000_000) }]);
  const request = taskd.ProduceRequest.decode(taskd.ProduceRequest.encode({ topicId: 1 }).finish());
  const send = (peerId: number): TaskdError | undefined => {
    let error: TaskdError | undefined;
    const fail = (problem: TaskdError): void => {
      error = problem;
    };
    const peer = { id: peerId, clientId: 'x' };
    service.handle(request, { payload, peer, fail, reply: () => {} } as unknown as ServerCall<taskd.IProduceResponse>);
    return error;
  };
  let refusal: TaskdError | undefined;
  while (refusal === undefined) refusal = send(1);
  t.match(refusal, {
    code: ErrorCode.BUSY,
    message: new RegExp(`this connection .* the limit is ${peerProduceBytesMax}`),
  });
  t.equal(waiters.length, Math.floor(peerProduceBytesMax / payload.length));
  for (let peer = 2; refusal.message.includes('this connection'); peer++) {
    for (refusal = send(peer); refusal === undefined;) refusal = send(peer);
  }
  t.match(refusal, { code: ErrorCode.BUSY, message: new RegExp(`all connections .* the limit is ${produceBytesMax}`) });
  t.ok(service.waitingBytes <= produceBytesMax);
  for (const waiter of waiters.splice(0)) waiter.committed();
  t.equal(service.waitingBytes, 0);
  t.equal(send(1), undefined, 'requests are accepted again');
  t.end();
});
