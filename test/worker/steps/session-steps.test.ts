import { ErrorCode, TaskdError } from '../../../src/base/errors.js';
import { type Logger, silentLogger } from '../../../src/base/logger.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import type { Processor } from '../../../src/worker/processors/processor.js';
import t from '../../support/tap.js';
import { dispatch, type Rig, rig } from '../worker-rig.js';

const { StepKind, Outcome } = taskd;

type Answer = (request: never) => unknown;

/** Stores each step. A lease's journal has only its own steps. */
const storeAll = ({ leases }: taskd.StoreStepsRequest): unknown => ({
  leases: leases.map(({ sequence, steps }) => {
    const indexes = steps!.map((_, i) => sequence! - 1 + i);
    return taskd.StoredSteps.create({ indexes, ids: indexes.map((index) => 100 + index), length: indexes.at(-1)! + 1 });
  }),
});

async function stepRig(
  work: Processor,
  slots = 8,
  logger?: Logger,
): Promise<Rig & { answers: Record<string, Answer> }> {
  const made = await rig({ work }, slots, logger);
  const answers: Record<string, Answer> = { 'worker.storeSteps': storeAll, 'scheduler.readSteps': () => undefined };
  const usual = made.owner.answer.bind(made.owner);
  made.owner.answer = (name, request) => (name in answers ? answers[name]!(request as never) : usual(name, request));
  return { ...made, answers };
}

async function start({ owner, clock }: Rig, tokens: number[], more: taskd.Dispatch.$Properties = {}): Promise<void> {
  owner.session.push({ dispatches: tokens.map((token) => ({ ...dispatch(token), createdMs: 1, ...more })) });
  await clock.settle();
}

const stores = ({ owner }: Rig): taskd.StoreStepsRequest[] => owner.session.named('worker.storeSteps') as never;
const outcomes = ({ owner }: Rig): number[] => owner.session.reports().map(({ outcome }) => outcome);
const twoSteps: Processor = async (_, { step }) => (await step('a', () => 1)) + (await step('b', () => 2));
const waits: Processor = (_, { waitFor }) => waitFor('w');

t.test('the steps of all runs are sent together, and again on a new session', async (t) => {
  const made = await stepRig(twoSteps);
  const { owner, clock, answers } = made;
  answers['worker.storeSteps'] = () => new TaskdError(ErrorCode.CONNECTION_LOST, 'cut');
  await start(made, [11, 21]);
  const [first] = stores(made);
  t.match(first!.leases, [{ sequence: 1 }, { sequence: 1 }]);
  owner.kept = [11, 21];
  owner.session.lose();
  answers['worker.storeSteps'] = storeAll;
  await clock.advance(300);
  t.match(stores(made), [first, { leases: [{ sequence: 2 }, { sequence: 2 }] }]);
  t.same(outcomes(made), [Outcome.OUTCOME_SUCCEEDED, Outcome.OUTCOME_SUCCEEDED]);
});

t.test('a waiting run lingers until its time is over, its slot is needed, or the worker stops', async (t) => {
  const made = await stepRig(waits, 2);
  const events: string[] = [];
  for (const event of ['completed', 'failed', 'stopped', 'suspended'] as const) {
    made.worker.events.on(event, () => events.push(event));
  }
  await start(made, [11]);
  await made.clock.advance(900);
  t.same(outcomes(made), []);
  await made.clock.advance(200);
  t.match(made.owner.session.reports(), [{ outcome: Outcome.OUTCOME_SUSPENDED, knownEntries: 1 }]);
  await start(made, [21]);
  await start(made, [31]);
  t.equal(outcomes(made)[1], Outcome.OUTCOME_SUSPENDED);
  await made.worker.stop();
  t.same(events, ['suspended', 'suspended', 'suspended']);
});

t.test('lingering does not use up a timeout', async (t) => {
  const made = await stepRig(waits);
  await start(made, [11], { timeoutMs: 500 });
  await made.clock.advance(600);
  t.same(outcomes(made), [Outcome.OUTCOME_SUSPENDED]);
});

t.test('large values and arguments travel as artifacts', async (t) => {
  const large = 'x'.repeat(70_000);
  const made = await stepRig(async (_, { step, call }) => {
    const value = await step('a', () => 'not stored');
    await step('b', () => value);
    await call('c', { processor: 'p', arguments: value, app: 'other' });
  });
  made.owner.payloads.load = () => Promise.resolve(Buffer.from(JSON.stringify(large)));
  made.owner.payloads.store = (bytes, app = 'own') => Promise.resolve(`${app} ${bytes.length}`);
  const entries = [{ id: 9, step: { kind: StepKind.STEP_KIND_RESULT, name: 'a', valueArtifact: 'digest' } }];
  made.answers['scheduler.readSteps'] = ({ from }: taskd.ReadStepsRequest) =>
    from === 0 ? { entries, length: 1 } : undefined;
  made.answers['worker.storeSteps'] = ({ leases }: taskd.StoreStepsRequest) => {
    const index = leases[0]!.sequence!;
    return { leases: [{ indexes: [index], ids: [10 + index], length: index + 1, code: 0 }] };
  };
  await start(made, [11], { journal: { length: 1, originRun: 10, originMs: 1 } });
  t.match(
    stores(made).map(({ leases }) => leases[0]!.steps![0]),
    [{ value: null, valueArtifact: 'own 70002' }, { child: { arguments: null, argumentsArtifact: 'other 70002' } }],
  );
});

t.test('a full disk delays a step, a lost lease stops the attempt, and a refused request fails it', async (t) => {
  const made = await stepRig(twoSteps);
  const refusing = (code: ErrorCode) => () => ({ leases: [taskd.StoredSteps.create({ code, message: 'no' })] });
  made.answers['worker.storeSteps'] = refusing(ErrorCode.STORAGE_FULL);
  await start(made, [11]);
  t.same(outcomes(made), []);
  made.answers['worker.storeSteps'] = refusing(ErrorCode.CONFLICT);
  await made.clock.advance(200);
  made.answers['worker.storeSteps'] = () => new TaskdError(ErrorCode.FORBIDDEN, 'no right');
  await start(made, [21]);
  const refused = { outcome: Outcome.OUTCOME_FAILED, nonRetryable: false, error: /can't be stored: no right/ };
  t.match(made.owner.session.reports(), [{ outcome: Outcome.OUTCOME_ABANDONED }, refused]);
});

t.test('a drain ends although no server stores the step', async (t) => {
  const made = await stepRig(twoSteps);
  made.answers['worker.storeSteps'] = () => new TaskdError(ErrorCode.DEADLINE, 'no answer');
  await start(made, [11]);
  const drained = made.worker.drain();
  await made.clock.advance(16_000);
  await drained;
  t.match(made.owner.session.reports(), [{ outcome: Outcome.OUTCOME_ABANDONED, workerStops: true }]);
});

t.test('work outside steps that outlasts a suspension is logged with the remedy', async (t) => {
  const warnings: string[] = [];
  let finish!: () => void;
  const work: Processor = async (_, { waitFor }) => {
    void waitFor('w').then(() => {});
    await new Promise<void>((resolve) => {
      finish = resolve;
    });
  };
  const made = await stepRig(work, 1, { ...silentLogger, warn: (_, message) => void warnings.push(message) });
  await start(made, [11]);
  finish();
  await made.clock.settle();
  t.same(outcomes(made), [Outcome.OUTCOME_SUSPENDED]);
  t.match(warnings, [/put that work into a step/]);
});

t.test('after the process was paused, no step begins until the owner has confirmed the lease', async (t) => {
  for (const kept of [[], [11]]) {
    let calls = 0;
    const made = await stepRig(async (_, { step }) => {
      await step('a', () => 1);
      made.clock.ms += 15_000;
      await step('b', () => ++calls);
    });
    await start(made, [11]);
    t.equal(calls, 0);
    made.owner.kept = kept;
    made.owner.session.lose();
    await made.clock.advance(2_000);
    t.equal(calls, kept.length);
  }
});
