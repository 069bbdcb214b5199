import { ErrorCode, TaskdError } from '../../../src/base/errors.js';
import { BufferedCall, SendBuffer } from '../../../src/link/producer/send-buffer.js';
import { BatchClass } from '../../../src/storage/batch/header.js';
import fc from '../../support/seeded-check.js';
import t from '../../support/tap.js';

class Call extends BufferedCall {
  state: 'new' | 'in' | 'over' | 'refused' = 'new';

  constructor(bytes: number, sinceMs = 0) {
    super(1, 0, [{}], BatchClass.CLIENT, bytes, sinceMs, () => {});
  }

  override refuse(error: TaskdError): void {
    this.state = 'refused';
    super.refuse(error);
  }
}

function newBuffer(bytesMax: number, waitingBytesMax?: number): SendBuffer {
  const admitted = (call: BufferedCall): void => {
    (call as Call).state = 'in';
  };
  return new SendBuffer(bytesMax, admitted, waitingBytesMax);
}

const late = (): TaskdError => new TaskdError(ErrorCode.DEADLINE, 'late');

t.test('calls without room wait in order, and beyond a second limit they get BUSY', (t) => {
  const buffer = newBuffer(100, 100);
  const calls = [60, 60, 30, 10].map((bytes) => new Call(bytes));
  for (const call of calls) buffer.arrive(call);
  t.same(
    calls.map(({ state }) => state),
    ['in', 'new', 'new', 'new'],
    'a small call does not overtake earlier ones',
  );
  t.throws(() => buffer.arrive(new Call(1)), { code: ErrorCode.BUSY, message: /3 calls with 100 bytes/ });
  t.same([buffer.bytes, buffer.waitingBytes], [60, 100]);
  buffer.leave(calls[0]!);
  t.same(
    calls.slice(1).map(({ state }) => state),
    ['in', 'in', 'in'],
  );
  t.end();
});

t.test('a call can keep the outcome of each record', (t) => {
  const call = new BufferedCall(1, 0, [{}, {}, {}, {}], BatchClass.CLIENT, 4, 0, () => {});
  call.outcomes = [];
  const error = late();
  t.notOk(call.stored(2, 2, 50, 9));
  t.notOk(call.failed(1, 1, error));
  t.ok(call.stored(0, 1, 10, 8));
  const at = (offset: number, appendTimestampMs: number): object => ({ offset, appendTimestampMs });
  t.same(call.outcomes, [at(10, 8), error, at(50, 9), at(51, 9)]);
  t.end();
});

t.test('a call larger than the buffer is admitted alone', (t) => {
  const buffer = newBuffer(100, 100);
  const large = new Call(1_000);
  const small = new Call(1);
  buffer.arrive(large);
  buffer.arrive(small);
  t.same([large.state, small.state], ['in', 'new']);
  buffer.leave(large);
  t.equal(small.state, 'in');
  t.end();
});

t.test('the timeout of a waiting call begins when the call is made', (t) => {
  const buffer = newBuffer(10);
  const calls = [new Call(10, 0), new Call(5, 1), new Call(5, 7)];
  for (const call of calls) buffer.arrive(call);
  buffer.expire(5, late);
  t.same(
    calls.map(({ state }) => state),
    ['in', 'refused', 'new'],
  );
  buffer.close(late());
  t.equal(calls[2]!.error?.code, ErrorCode.DEADLINE);
  t.end();
});

t.test('whenOver waits only for earlier calls', (t) => {
  const buffer = newBuffer(100, 100);
  const calls: string[] = [];
  buffer.whenOver(() => calls.push('nothing'));
  const [first, second, third] = [new Call(1), new Call(1), new Call(1)];
  buffer.arrive(first);
  buffer.whenOver(() => calls.push('first'));
  buffer.arrive(second);
  buffer.whenOver(() => calls.push('both'));
  buffer.arrive(third);
  t.same(calls, ['nothing']);
  buffer.leave(second);
  t.same(calls, ['nothing'], 'the first call has not ended yet');
  buffer.leave(first);
  t.same(calls, ['nothing', 'first', 'both']);
  buffer.leave(third);
  t.end();
});

t.test('random calls: the limit is never exceeded, every call ends, and every callback is called', async () => {
  await fc.assert(
    fc.property(fc.array(fc.tuple(fc.nat(3), fc.integer({ min: 1, max: 60 })), { maxLength: 200 }), (steps) => {
      const buffer = newBuffer(100, 100);
      const calls: Call[] = [];
      let overs = 0;
      let asked = 0;
      let rooms = 0;
      for (const [action, bytes] of steps) {
        const inside = calls.filter(({ state }) => state === 'in');
        if (action <= 1) {
          const call = new Call(bytes);
          try {
            buffer.arrive(call);
            calls.push(call);
          } catch {
            if (calls.every(({ state }) => state !== 'new')) return false;
          }
        } else if (action === 2 && inside.length > 0) {
          const leaving = inside[bytes % inside.length]!;
          leaving.state = 'over';
          buffer.leave(leaving);
        } else {
          asked++;
          buffer.whenOver(() => overs++);
          buffer.whenRoom(() => rooms++);
        }
        const used = calls.filter(({ state }) => state === 'in').reduce((sum, each) => sum + each.bytes, 0);
        const waiting = calls.filter(({ state }) => state === 'new').reduce((sum, each) => sum + each.bytes, 0);
        if (used > 100 || waiting > 160 || buffer.bytes !== used || buffer.waitingBytes !== waiting) return false;
      }
      for (let left = calls.filter(({ state }) => state === 'in'); left.length > 0;) {
        for (const call of left) {
          call.state = 'over';
          buffer.leave(call);
        }
        left = calls.filter(({ state }) => state === 'in');
      }
      return (
        calls.every(({ state }) => state === 'over') &&
        overs === asked &&
        rooms === asked &&
        buffer.bytes + buffer.waitingBytes === 0
      );
    }),
  );
});
