import { ErrorCode, TaskdError } from '../../../src/base/errors.js';
import { OutboxLink, type Outcome, type Position } from '../../../src/client/outbox/outbox-link.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import t from '../../support/tap.js';

/** Submits rows that are one second old. If `error` is given, the log rejects them. */
async function submit(records: taskd.RunSubmit.$Properties[], answers: Outcome[] = [], error?: Error) {
  const stored: taskd.RunSubmit[] = [];
  const asked: unknown[] = [];
  const schedulers = {
    async ask(_shard: number, _method: unknown, request: unknown) {
      asked.push(request);
      return { outcomes: answers };
    },
  };
  const append = async (_app: unknown, _type: unknown, value: Uint8Array) => {
    if (error) throw error;
    return { offset: 100 + stored.push(taskd.RunSubmit.decode(value) as taskd.RunSubmit) };
  };
  const link = new OutboxLink({} as never, schedulers as never, { append } as never, {} as never);
  const position = { app: { name: 'shop', appId: 7, shard: 0 }, readAt: 50 } as Position;
  const rows = records.map((record, i) => ({
    id: `${i}`,
    key: `k${i}`,
    submission: taskd.RunSubmit.encode(record).finish(),
    ageMs: 1_000,
  }));
  return { stored, asked, outcomes: await link.submit(position, rows) };
}

t.test("a row's age uses up its delay, and then its time to start", async (t) => {
  const policy = { startWithinMs: 60_000 };
  const { stored, asked } = await submit([{ policy }, { policy, delayMs: 300 }, { policy, delayMs: 1_200 }]);
  t.strictSame(
    stored.map(({ delayMs, outboxRow }) => [delayMs ?? 0, outboxRow!.lateMs, outboxRow!.after]),
    [
      [0, 1_000, ''],
      [0, 700, 'k0'],
      [200, 0, 'k1'],
    ],
  );
  t.match(asked, [{ atLeast: 103, readAt: 50, keys: ['k0', 'k1', 'k2'] }]);
});

t.test('only a lasting error refuses a row, and not if another relay has submitted it', async (t) => {
  const answers = [false, true].map((isTaken) => ({ isTaken, refusal: '' }));
  const failWith = (code: ErrorCode) => submit([{}, {}], answers, new TaskdError(code, 'no'));
  for (const name of ['INVALID', 'TOO_LARGE', 'FORBIDDEN', 'QUOTA', 'NOT_FOUND'] as const) {
    t.same((await failWith(ErrorCode[name])).outcomes, [{ isTaken: false, refusal: 'no' }, answers[1]], name);
  }
  for (const code of [ErrorCode.BUSY, ErrorCode.NOT_READY, ErrorCode.DEADLINE, ErrorCode.OUTCOME_UNKNOWN]) {
    await t.rejects(failWith(code), { code });
  }
});
