import { taskd } from '../../src/net/wire/generated/messages.js';
import { Attempt } from '../../src/worker/attempts/attempt.js';
import { OwnThrottles } from '../../src/worker/attempts/throttles.js';
import { LeaseCore, LeasePhase } from '../../src/worker/lease-core.js';
import type { OwnerSession } from '../../src/worker/owner-session.js';
import { PaymentChannel } from '../../src/worker/payments/payment-channel.js';
import { Slots } from '../../src/worker/slots.js';
import type { PayAnswer } from '../../src/worker/steps/journal-link.js';
import { runProcessor } from '../../src/worker/testing.js';
import { Worker } from '../../src/worker/worker.js';
import { ManualClock } from '../support/manual-clock.js';
import t from '../support/tap.js';

const payer = { shard: 1, run: 5, token: 6, folder: undefined };
const uses = [{ name: 'ai', cost: 1 }];

function rig() {
  const clock = new ManualClock();
  const sent: string[] = [];
  const answers: PayAnswer[] = [];
  const send = (_: unknown, { requests }: taskd.PaymentRequests): void => {
    for (const { number, action } of requests) sent.push(`${taskd.PaymentAction[action!].slice(15)} ${number}`);
  };
  const session = { connection: { send }, location: { shard: 0 }, logTarget: {} } as unknown as OwnerSession;
  const channel = new PaymentChannel(clock, session, () => true);
  return {
    channel,
    answers,
    pay: () => channel.pay([payer], { name: 'ask', uses }, (answer) => answers.push(answer)),
    answer: (answer: taskd.PaymentAnswer.$Properties) => channel.received([taskd.PaymentAnswer.create(answer)]),
    taken: () => clock.settle().then(() => sent.splice(0)),
  };
}

t.test('a new session gets the unanswered requests in order, and a PAY waits for the END before it', async (t) => {
  const { channel, answers, pay, answer, taken } = rig();
  pay();
  t.same(await taken(), ['PAY 1']);
  answer({ number: 1, isWaiting: true });
  channel.claimed();
  t.same(await taken(), ['PAY 1']);
  answer({ number: 1 });
  channel.begin(payer, 'ask');
  void channel.correct(payer, 'ask', uses);
  channel.end(payer, 'ask', true);
  pay();
  t.same(await taken(), ['BEGIN 2', 'CORRECT 3', 'END 4']);
  channel.claimed();
  t.same(await taken(), ['CORRECT 3', 'END 4']);
  answer({ number: 4 });
  t.same(await taken(), ['PAY 5']);
  channel.end(payer, 'ask', false);
  answer({ number: 5 });
  t.same([await taken(), answers], [['WITHDRAW 6'], [{ isWaiting: true }, {}]]);
});

t.test('runProcessor lists what was paid', async (t) => {
  let tries = 0;
  const { payments } = await runProcessor(async (_, { step, sleep, used }) => {
    const options = { uses: { ai: 1, tokens: 900 }, retry: {} };
    await step(
      'ask',
      (info) => (++tries === 1 ? Promise.reject(new Error('503')) : info.used({ tokens: 40 })),
      options,
    );
    await used({ own: 3 });
    await sleep('pause', 5_000);
  });
  t.strictSame(payments, [
    { by: 'step', step: 'ask', costs: { ai: 1, tokens: 900 } },
    { by: 'step', step: 'ask', costs: { ai: 1, tokens: 40 } },
    { by: 'run', costs: { own: 3 } },
  ]);
  const batch = { size: 2, waitMs: 0, uses: { rows: 9 } };
  const outcomes = await runProcessor(
    { batch, run: (items, [one]) => one!.used({ rows: 2 }).then(() => items) },
    [1, 2],
  );
  for (const each of outcomes) t.strictSame(each.payments, [{ by: 'batch', costs: { rows: 2 } }]);
  t.notOk('payments' in (await runProcessor((_, { step }) => step('free', () => 1, { uses: {} }))));
});

t.test('wrong costs and late calls are refused', async (t) => {
  const zero = await runProcessor((_, { step }) => step('ask', () => 1, { uses: { ai: 0 } }));
  t.match(zero, { isRetryable: false, error: { message: /"ai" is 0/ } });
  t.match(await runProcessor((_, { used }) => used(5 as never)), { error: { message: /the argument of used is 5/ } });
  const late = await runProcessor(async (_, { step }) => {
    let correct = async (): Promise<void> => {};
    await step('ask', ({ used }) => void (correct = () => used({ ai: 2 })), { uses: { ai: 1 } });
    await correct();
  });
  t.match(late, { error: { message: /after its try of a step had ended/ } });
  const save = { batch: { size: 1, waitMs: 0, uses: { db: -1 } }, run: () => [] };
  t.throws(() => new Worker({ servers: ['127.0.0.1:1'], app: 'a', processors: { save } }), /"db" is -1/);
});

t.test("until it is stored, a throttle of a budget with per holds the runs of the thrower's value", async (t) => {
  const runOf = (entry: string): Attempt => new Attempt(taskd.Dispatch.create({ budgets: [entry] }), 0);
  const throttles = new OwnThrottles(new ManualClock(), new LeaseCore<Attempt>(new Slots(1), 0), () => {});
  void throttles.thrown(Object.assign(runOf('plan\0acme'), { phase: LeasePhase.RUNNING }), 'plan', 1_000);
  t.same(
    ['plan\0acme', 'plan\0other', 'plans\0acme'].map((entry) => throttles.covers(runOf(entry))),
    [true, false, false],
  );
});
