import { ErrorCode, TaskdError } from '../../src/base/errors.js';
import { silentLogger } from '../../src/base/logger.js';
import { unverifiedServer } from '../../src/base/unverified.js';
import { taskd } from '../../src/net/wire/generated/messages.js';
import { type AttemptStopped, NonRetryable, RetryAfter } from '../../src/worker/attempts/run-error.js';
import type { Processor } from '../../src/worker/processors/processor.js';
import t from '../support/tap.js';
import { dispatch, newRig, rig } from './worker-rig.js';

const text = (bytes: Uint8Array | null | undefined): string => Buffer.from(bytes ?? []).toString();
const digest = `sha256:${'ab'.repeat(32)}`;

t.test('the worker runs dispatches, ignores repeated ones, and sends several reports in one frame', async (t) => {
  const seen: unknown[] = [];
  const { clock, owner, worker } = await rig({
    work: async (args, context) => {
      seen.push([args, context.runId, context.leaseToken, context.attempt, context.job, context.dueMs]);
      return { twice: args.n * 2 };
    },
    raw: { bytes: true, run: async (args) => args.map((byte) => byte + 1) },
  });
  t.same(
    owner.session.sent.map((each) => each.name),
    ['worker.attach', 'worker.sessionPing', 'worker.claim'],
    'ping before claim, both after the stream',
  );
  t.match(owner.session.named('worker.attach')[0], { capacity: 264, processors: ['work', 'raw'], workerId: 'w1' });
  owner.session.push({ dispatches: [dispatch(101, 'work', { n: 4 }), dispatch(103, 'raw', Uint8Array.of(1, 2))] });
  owner.session.push({ dispatches: [dispatch(101, 'work', { n: 4 })] });
  await clock.settle();
  t.same(seen, [[{ n: 4 }, '3:100', 101, 1, '', 12]], 'the repeated dispatch is ignored');
  const reports = owner.session.reports();
  t.equal(owner.session.named('worker.reports').length, 1);
  t.same(reports.map((each) => [each.run, each.token, each.outcome]).sort(), [
    [100, 101, 1],
    [102, 103, 1],
  ]);
  t.equal(text(reports.find((each) => each.token === 101)!.result), '{"twice":8}');
  t.same(
    reports.find((each) => each.token === 103)!.result,
    Buffer.of(2, 3),
    'bytes are not changed, and arguments are copied from the receive buffer',
  );
  owner.session.push({ acknowledged: [101, 103], acknowledgedOffset: 400 });
  await clock.advance(3_000);
  t.same(owner.appended, [], 'acknowledged reports are not appended again');
  await worker.stop();
  t.ok(owner.isClosed);
  t.ok(owner.session.isClosed);
  t.equal(clock.timersPending, 0, 'no timer is left');
});

t.test('whatever a processor throws, the worker sends a report', async (t) => {
  const { clock, owner, worker } = await rig({
    plain: () => {
      throw new Error('plain');
    },
    never: async () => {
      throw new NonRetryable('never');
    },
    later: async () => {
      throw new RetryAfter(1_500, 'later');
    },
    odd: () => {
      throw 'text';
    },
    trap: () => ({
      // biome-ignore lint/suspicious/noThenProperty: the test needs a result whose `then` throws
      get then() {
        throw new Error('trapped');
      },
    }),
    revoked: () => {
      const { proxy, revoke } = Proxy.revocable({}, {});
      revoke();
      throw proxy;
    },
    far: async () => {
      throw new RetryAfter(1e300, 'much later');
    },
    cyclic: () => {
      const value: unknown[] = [];
      value.push(value);
      return value;
    },
    json: () => 1,
    long: () => {
      throw new Error('y'.repeat(10_000));
    },
  });
  const names = ['plain', 'never', 'later', 'odd', 'trap', 'cyclic', 'long', 'unknown', 'revoked', 'far'];
  owner.session.push({
    dispatches: [...names.map((name, i) => dispatch(200 + i, name)), dispatch(300, 'json', Buffer.from('{not json'))],
  });
  await clock.settle();
  const byToken = new Map(owner.session.reports().map((each) => [each.token, each]));
  const of = (name: string): taskd.RunReport => byToken.get(200 + names.indexOf(name))!;
  for (const report of byToken.values()) t.equal(report.outcome, taskd.Outcome.OUTCOME_FAILED);
  t.match(of('plain').error, /^Error: plain\n/);
  t.notOk(of('plain').nonRetryable);
  t.ok(of('never').nonRetryable);
  t.equal(of('later').retryAfterMs, 1_500);
  t.equal(of('odd').error, 'text');
  t.match(of('trap').error, /trapped/);
  t.match(of('cyclic').error, /can't have a cycle/);
  t.equal(of('long').error.length, 4_096);
  t.ok(of('revoked').error);
  t.match(of('far').error, /RetryAfter has the delay 1e\+300: .* up to 7 days/);
  t.match(of('unknown').error, /no processor "unknown"/);
  t.match(byToken.get(300)!.error, /not JSON/);
  t.ok(byToken.get(300)!.nonRetryable);
  await worker.stop();
});

/** A processor that ends when its signal is aborted. */
const obedient: Processor = (_args, context) =>
  new Promise((_resolve, reject) => {
    context.signal.addEventListener('abort', () => reject(context.signal.reason), { once: true });
  });

t.test('a cancel and a timeout abort the signal', async (t) => {
  const { clock, owner, worker } = await rig({ work: obedient, deaf: () => new Promise(() => {}) }, 3);
  const timed = { ...dispatch(201), timeoutMs: 700 };
  owner.session.push({ dispatches: [dispatch(200), timed, dispatch(202, 'deaf'), dispatch(203), dispatch(204)] });
  await clock.settle();
  t.equal(worker.runningCount, 3);
  owner.session.push({ cancels: [200, 202, 203, 999] });
  await clock.settle();
  t.same(
    owner.session.reports().map((each) => [each.token, each.outcome]),
    [
      [203, taskd.Outcome.OUTCOME_CANCELLED],
      [200, taskd.Outcome.OUTCOME_CANCELLED],
    ],
    'a cancelled lease that has not started ends immediately',
  );
  await clock.advance(800);
  t.match(owner.session.reports().at(-1), { token: 201, outcome: taskd.Outcome.OUTCOME_TIMED_OUT, ranMs: 700 });
  await clock.advance(10_000);
  t.match(
    owner.session.reports().find((each) => each.token === 202),
    { outcome: taskd.Outcome.OUTCOME_CANCELLED, error: /did not stop/ },
    'a processor that ignores its signal is reported after the grace period',
  );
  await worker.stop();
});

t.test('a late dispatch is returned, a lost report is appended, and running leases are claimed again', async (t) => {
  const { clock, owner, worker } = await rig({ work: () => new Promise(() => {}), quick: () => 1 });
  const first = owner.session;
  first.push({ dispatches: [dispatch(100), dispatch(102, 'quick')] });
  await clock.settle();
  t.equal(first.reports().length, 1);
  owner.answersPings = false;
  await clock.advance(3_900);
  clock.ms += 2_200;
  first.push({ dispatches: [dispatch(104, 'quick')] });
  await clock.settle();
  t.match(
    first.named('worker.returnLeases'),
    [{ shard: 3, runs: [103], tokens: [104] }],
    'it was read more than 6 s after the last answered ping was sent',
  );
  owner.answersPings = true;
  owner.kept = [100];
  first.lose();
  await clock.advance(100);
  t.not(owner.session, first);
  const claims = owner.session.named('worker.claim') as { running: number[]; unreported: number[] }[];
  t.match(claims, [{ incarnation: 5 }]);
  t.same([claims[0]!.running, claims[0]!.unreported], [[100], []]);
  t.equal(text(owner.appended[0]!.value), text(taskd.RunReport.encode(first.reports()[0]!).finish()));
  t.match(
    owner.session.named('worker.claim'),
    [{ acknowledgedOffset: 1_001 }],
    'the append of the worker counts as an acknowledgement',
  );
  await worker.stop();
});

t.test('without a connection to the owner, the worker appends reports and heartbeats to the log', async (t) => {
  let end: (value: unknown) => void = () => {};
  const { clock, owner, worker } = await rig({
    work: () =>
      new Promise((resolve) => {
        end = resolve;
      }),
  });
  owner.session.push({ dispatches: [dispatch(100)] });
  await clock.settle();
  owner.isReachable = false;
  owner.isLogUp = false;
  owner.session.lose();
  await clock.advance(3_300);
  owner.isLogUp = true;
  await clock.advance(3_100);
  t.equal(owner.appended.length, 1);
  t.equal(owner.appended[0]!.type, taskd.RecordType.WORKER_ALIVE);
  t.match(taskd.WorkerAlive.decode(owner.appended[0]!.value!), { workerId: 'w1', incarnation: 5, running: [100] });
  end('done');
  await clock.advance(1_500);
  t.equal(owner.appended[1]!.type, taskd.RecordType.RUN_REPORT);
  t.match(taskd.RunReport.decode(owner.appended[1]!.value!), { token: 100, outcome: 1 });
  owner.isReachable = true;
  await clock.advance(5_100);
  const claims = owner.session.named('worker.claim') as { running: number[]; unreported: number[] }[];
  t.match(claims, [{ acknowledgedOffset: 1_002 }]);
  t.same([claims[0]!.running, claims[0]!.unreported], [[], []]);
  await worker.stop();
});

for (const reaction of ['throws', 'returns']) {
  t.test(`an attempt whose lease the owner did not keep is abandoned if its processor ${reaction}`, async (t) => {
    let reason: unknown;
    const { clock, owner, worker } = await rig({
      work: (_args, context) =>
        new Promise((resolve, reject) => {
          context.signal.addEventListener('abort', () => {
            reason = context.signal.reason;
            (reaction === 'throws' ? reject : resolve)(reason);
          });
        }),
    });
    owner.session.push({ dispatches: [dispatch(100)] });
    await clock.settle();
    owner.session.push({ notOwner: true });
    await clock.advance(200);
    t.equal(owner.sessions.length, 2);
    t.equal((reason as AttemptStopped).stopCause, 'lease-lost');
    t.match(owner.session.reports(), [{ token: 100, outcome: taskd.Outcome.OUTCOME_ABANDONED }]);
    await worker.stop();
  });
}

t.test('a session is replaced if its claim fails', async (t) => {
  const { clock, owner, worker } = await rig({ work: () => 1 });
  owner.claimError = new TaskdError(ErrorCode.DEADLINE, 'no answer in time');
  owner.session.lose();
  await clock.advance(100);
  const refused = owner.sessions.length;
  t.ok(refused >= 2);
  t.ok(owner.session.isClosed);
  owner.claimError = undefined;
  await clock.advance(5_000);
  t.ok(owner.sessions.length > refused);
  owner.session.push({ dispatches: [dispatch(100)] });
  await clock.settle();
  t.equal(owner.session.reports().length, 1);
  await worker.stop();
});

t.test("a running worker that can't verify its scheduler tries again as often as in an outage", async (t) => {
  const { clock, owner, worker } = await rig({ work: () => 1 });
  owner.claimError = unverifiedServer('its certificate is not valid yet');
  owner.session.lose();
  await clock.advance(5_000);
  t.ok(owner.sessions.length > 5);
  await worker.stop();
});

t.test('a worker whose token is refused does not start', async (t) => {
  const { clock, owner, worker } = newRig({ work: () => 1 });
  owner.claimError = new TaskdError(ErrorCode.FORBIDDEN, 'this needs work:bank');
  await t.rejects(worker.start(), owner.claimError);
  t.equal(worker.state, 'stopped');
  t.ok(owner.isClosed);
  t.equal(clock.timersPending, 0, 'there is no other try');
});

t.test('a new worker that has found its app waits for a scheduler that it can verify', async (t) => {
  const { clock, owner, worker } = newRig({ work: () => 1 });
  const { dial } = owner;
  owner.dial = () => Promise.reject(unverifiedServer('its certificate has expired'));
  const started = worker.start();
  await clock.advance(100);
  owner.dial = dial;
  await clock.advance(1_000);
  await started;
  t.equal(worker.state, 'working');
  await worker.stop();
});

t.test('a worker whose token is revoked emits an error for each try, and tries seldom', async (t) => {
  const { clock, owner, worker } = await rig({ work: () => 1 });
  const errors: Error[] = [];
  worker.events.on('error', (error: Error) => errors.push(error));
  owner.claimError = new TaskdError(ErrorCode.UNAUTHENTICATED, 'the token was revoked');
  owner.session.lose();
  await clock.advance(600_000);
  t.ok(errors.length >= 10 && errors.length <= 21, `${errors.length} errors in ten minutes`);
  t.ok(errors.every((error) => error === owner.claimError));
  owner.claimError = undefined;
  await clock.advance(60_000);
  owner.session.push({ dispatches: [dispatch(100)] });
  await clock.settle();
  t.equal(owner.session.reports().length, 1, 'it works again when the token is accepted');
  await worker.stop();
});

t.test('the worker opens another session when the scheduler drains the connection', async (t) => {
  const { clock, owner, worker } = await rig({ work: () => 1 });
  const first = owner.session;
  first.leave();
  t.ok(first.isClosed);
  await clock.advance(100);
  t.not(owner.session, first);
  await worker.stop();
});

t.test('without a server, drain stops waiting for guarded starts and for acknowledgements', async (t) => {
  const { clock, owner, worker } = await rig({ work: () => 1 }, 2);
  owner.session.push({ dispatches: [dispatch(100), { ...dispatch(102), guarded: true }] });
  await clock.settle();
  t.match(owner.session.named('worker.beginLeases'), [{ tokens: [102] }]);
  owner.isLogUp = false;
  const drained = worker.drain();
  for (let seconds = 0; seconds < 25; seconds++) await clock.advance(1_000);
  await drained;
  t.equal(worker.state, 'stopped');
});

t.test('a drain that waits long warns once, and names the runs that it waits for', async (t) => {
  const warnings: object[] = [];
  const logger = { ...silentLogger, warn: (fields: object, text: string) => warnings.push({ ...fields, text }) };
  const work = () => new Promise(() => clock.timer(1, () => void worker.drain()));
  const { clock, owner, worker } = await rig({ work }, 1, logger);
  owner.session.push({ dispatches: [dispatch(100)] });
  await clock.settle();
  for (let seconds = 0; seconds < 19; seconds++) await clock.advance(1_000);
  t.same(warnings, []);
  for (let seconds = 0; seconds < 30; seconds++) await clock.advance(1_000);
  t.match(warnings, [{ count: 1, runs: [/:99$/], text: /draining for 20 s.*timeoutMs/ }]);
  await worker.stop();
});

t.test('drain returns waiting leases, and waits for running attempts and their reports', async (t) => {
  const ends: ((value: unknown) => void)[] = [];
  const { clock, owner, worker } = await rig({ work: () => new Promise((resolve) => ends.push(resolve)) }, 1);
  owner.session.push({ dispatches: [dispatch(100), dispatch(102)] });
  await clock.settle();
  let isDrained = false;
  const drained = worker.drain().then(() => {
    isDrained = true;
  });
  await clock.settle();
  t.match(owner.session.named('worker.returnLeases'), [{ tokens: [102] }]);
  t.equal(owner.session.named('worker.draining').length, 1);
  owner.session.push({ dispatches: [dispatch(104)] });
  await clock.settle();
  t.match(owner.session.named('worker.returnLeases')[1], { tokens: [104] });
  for (const end of ends) end(1);
  await clock.settle();
  t.equal(owner.session.reports().length, 1);
  t.notOk(isDrained, 'the report is not on disk yet');
  owner.session.push({ acknowledged: [100], acknowledgedOffset: 9 });
  await clock.settle();
  await drained;
  t.equal(worker.state, 'stopped');
});

t.test('stop abandons running attempts', async (t) => {
  const { clock, owner, worker } = await rig({ work: obedient });
  owner.session.push({ dispatches: [dispatch(100)] });
  await clock.settle();
  await worker.stop();
  await worker.stop();
  t.match(owner.session.reports(), [{ token: 100, outcome: taskd.Outcome.OUTCOME_ABANDONED }]);
  await t.rejects(worker.start(), { code: ErrorCode.INVALID });
});

t.test('runs that wait for a slot for a second go back to the scheduler', async (t) => {
  const started: number[] = [];
  const work: Processor = (_, { leaseToken }) => new Promise(() => started.push(leaseToken));
  const { clock, owner, worker } = await rig({ work }, 1);
  const dispatches = [101, 102, 103].map((token, i) => ({ ...dispatch(token), number: i + 1 }));
  owner.session.push({ dispatches });
  await clock.advance(900);
  t.same(owner.session.named('worker.returnLeases'), []);
  await clock.advance(600);
  t.same(
    owner.session.named('worker.returnLeases').flatMap((each) => (each as { tokens: number[] }).tokens),
    [102, 103],
  );
  t.same(started, [101]);
  await worker.stop();
});

t.test('a run whose arguments are a missing artifact fails without a retry', async (t) => {
  const { clock, owner, worker } = await rig({ work: () => t.fail('the processor was called') });
  owner.payloads.load = () => Promise.reject(new TaskdError(ErrorCode.NOT_FOUND, 'there is no such artifact'));
  owner.session.push({ dispatches: [{ ...dispatch(100), argumentsArtifact: digest }] });
  await clock.settle();
  const error = /the arguments can't be read: there is no such artifact/;
  t.match(owner.session.reports(), [{ outcome: taskd.Outcome.OUTCOME_FAILED, nonRetryable: true, error }]);
  await worker.stop();
});

t.test('drain waits for the transfers of large arguments and results', async (t) => {
  const { clock, owner, worker } = await rig({ work: (length) => 'x'.repeat(length) });
  let endTransfer = (): void => {};
  const transfer = <T>(value: T): Promise<T> =>
    new Promise((resolve) => {
      endTransfer = () => resolve(value);
    });
  owner.payloads.load = () => transfer(Buffer.from('70000'));
  owner.payloads.store = () => transfer(digest);
  // The next session may report results that are artifacts.
  owner.session.leave();
  await clock.advance(100);
  owner.session.push({ dispatches: [{ ...dispatch(100), argumentsArtifact: digest }] });
  await clock.settle();
  const drained = worker.drain();
  for (const what of ['arguments', 'result']) {
    await clock.advance(12_000);
    t.equal(worker.state, 'draining', `it waits for the ${what}`);
    endTransfer();
  }
  await clock.settle();
  t.match(owner.session.reports(), [{ outcome: taskd.Outcome.OUTCOME_SUCCEEDED, resultArtifact: digest }]);
  owner.session.push({ acknowledged: [100], acknowledgedOffset: 9 });
  await clock.settle();
  await drained;
  t.equal(worker.state, 'stopped');
});

t.test('drain stops waiting for a transfer that never ends', async (t) => {
  const { clock, owner, worker } = await rig({ work: () => 1 });
  owner.session.push({ dispatches: [{ ...dispatch(100), argumentsArtifact: digest }] });
  await clock.settle();
  void worker.drain();
  await clock.advance(60_000);
  t.equal(worker.state, 'stopped');
  await worker.stop();
});

t.test('the time to load arguments and to store a result does not count against the timeout', async (t) => {
  const { clock, owner, worker } = newRig({ large: () => Buffer.alloc(70_000) });
  const slowly = <T>(value: T) => new Promise<T>((resolve) => clock.timer(1_500, () => resolve(value)));
  Object.assign(owner.payloads, { load: () => slowly(Buffer.from('1')), store: () => slowly(digest) });
  const signals: AbortSignal[] = [];
  worker.events.started = (attempt) => void signals.push(attempt.signal);
  void worker.start();
  await clock.settle();
  owner.session.push({ dispatches: [{ ...dispatch(101, 'large'), argumentsArtifact: digest, timeoutMs: 1_000 }] });
  await clock.advance(3_100);
  t.match(owner.session.reports(), [{ outcome: taskd.Outcome.OUTCOME_SUCCEEDED, resultArtifact: digest }]);
  t.same(
    signals.map(({ aborted }) => aborted),
    [false],
  );
  await worker.stop();
});
