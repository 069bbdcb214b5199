/** What the code around a failed step or child sees: the error's class, fields and stack. */

import { deserialize, serialize } from 'node:v8';
import { ErrorCode, isTaskdError, TaskdError } from '../../../src/client/client.js';
import { noClasses } from '../../../src/model/values/classes.js';
import { failureReport } from '../../../src/worker/attempts/report.js';
import { failureStep, storedError } from '../../../src/worker/steps/step-errors.js';
import { checkRetryRule, runProcessor } from '../../../src/worker/testing.js';
import {
  AttemptStopped,
  type ClassList,
  NonRetryable,
  RetryAfter,
  StepFailed,
  task,
} from '../../../src/worker/worker.js';
import t from '../../support/tap.js';

// biome-ignore lint/suspicious/noExplicitAny: the tests read whatever fields an error has
type Caught = any;

class Order {
  readonly lines = [{ cents: 5n }];
  get count(): number {
    return this.lines.length;
  }
}
class PaymentError extends Error {
  readonly order = new Order();
  get isLarge(): boolean {
    return this.order.count > 9;
  }
  advice(): string {
    return `tell them: ${this.message}`;
  }
}
class CardDeclined extends PaymentError {}
class Gone extends NonRetryable {}

const app = 'shop';
const retry = { attemptsMax: 2, delaysMs: [1_000] };

/** Returns what a step's caller gets in two executions, without retries and as the cause of `StepFailed`. */
async function caught(thrown: unknown, classes: ClassList = []): Promise<Caught[]> {
  const seen: unknown[] = [];
  const fail = (): Promise<never> => Promise.reject(thrown);
  const flow = task({
    app,
    name: 'flow',
    classes,
    async run(_, { step, sleep }) {
      const plain = await step('plain', fail).catch((error) => error);
      const retried = await step('retried', fail, { retry: { attemptsMax: 1 } }).catch((error) => error);
      seen.push(plain, retried instanceof StepFailed && retried.cause);
      await sleep('rest', 3_600_000);
    },
  });
  await runProcessor(flow);
  if (seen.length !== 4) throw new Error(`the flow has seen ${seen.length} errors`);
  return seen;
}

t.test('an error has its own class where it was thrown, and in a replay its nearest listed one', async (t) => {
  for (const [i, error] of (await caught(new CardDeclined('no funds'), [PaymentError, Order])).entries()) {
    t.equal(error.constructor, i < 2 ? CardDeclined : PaymentError);
    t.strictSame([error.name, error.advice(), error.isLarge], ['CardDeclined', 'tell them: no funds', false]);
    t.strictSame(error.order, new Order());
  }
  for (const error of await caught(new CardDeclined(), { a: PaymentError, b: CardDeclined }))
    t.ok(error instanceof CardDeclined);
  const unlisted = await caught(new CardDeclined(), [Order]);
  t.strictSame(
    unlisted.map((error) => [error.constructor, error.isLarge]),
    [CardDeclined, CardDeclined, Error, Error].map((each) => [each, false]),
  );
});

t.test('another class with the name of a listed one is not taken for it', async (t) => {
  const Other = class CardDeclined extends Error {};
  for (const error of await caught(new Other(), [CardDeclined])) t.notOk(error instanceof CardDeclined);
});

t.test("built-in errors and taskd's own need no entry, also as causes and members", async (t) => {
  const members = [new RangeError('r'), new DOMException('slow', 'TimeoutError'), new Gone('g'), new CardDeclined()];
  const cause = new TypeError('t', { cause: new TaskdError(ErrorCode.CONFLICT, 'taken') });
  for (const [i, error] of (await caught(new AggregateError(members, 'all', { cause }), [CardDeclined])).entries()) {
    t.ok(error instanceof AggregateError && error.cause instanceof TypeError);
    t.ok(isTaskdError(error.cause.cause, ErrorCode.CONFLICT));
    const classes = error.errors.map((each: object) => each.constructor);
    t.strictSame(classes, [RangeError, DOMException, i < 2 ? Gone : NonRetryable, CardDeclined]);
    t.strictSame([error.errors[1].name, error.errors[1].code], ['TimeoutError', 23]);
  }
  for (const error of await caught(new Gone('g'), [Gone])) t.ok(error instanceof Gone);
  for (const error of await caught(new AttemptStopped('cancelled'))) t.notOk(error instanceof AttemptStopped);
});

t.test('a class with private fields is restored by fromJSON, and a listed class need not extend Error', async (t) => {
  class Locked extends Error {
    readonly #until: Date;
    constructor(until: Date) {
      super('locked');
      this.#until = until;
    }
    get until(): Date {
      return this.#until;
    }
    toJSON(): object {
      return { until: this.#until, password: 'hush' };
    }
    static fromJSON({ until }: { until: Date }): Locked {
      return new Locked(until);
    }
  }
  for (const error of await caught(new Locked(new Date(5)), [Locked])) t.strictSame(error.until, new Date(5));
  for (const error of await caught(new Order(), [Order]))
    t.strictSame([error instanceof Order, error.count], [true, 1]);
});

t.test('the fields of an error keep their types, and lose their credentials', async (t) => {
  const kept = {
    at: new Date(5),
    id: 2n ** 70n,
    ratio: Number.NaN,
    tags: new Set(['a']),
    body: Buffer.from('no'),
    pattern: /x/g,
  };
  const given = {
    url: new URL('https://me:hush@shop.test/'),
    settings: new Map([['password', 'hush']]),
    stderr: Buffer.from('postgres://me:hush@db.test'),
    byItem: new Map([[7, new RangeError('r')]]),
  };
  for (const error of await caught(Object.assign(new Error('no'), kept, given))) {
    const { name: _, url, settings, stderr, byItem, ...others } = error;
    t.strictSame(others, kept);
    t.strictSame([url.href, [...settings], stderr], ['https://shop.test/', [['password', '[redacted]']], '[redacted]']);
    t.ok(byItem.get(7) instanceof RangeError);
  }
});

t.test("a field that has only its JSON is lost, unless its class is listed, and Temporal's values stay", async (t) => {
  class Price {
    toJSON(): string {
      return '4.50';
    }
  }
  const thrown = Object.assign(new Error('no'), {
    price: new Price(),
    item: { price: new Price() },
    day: (globalThis as Caught).Temporal.PlainDate.from('2030-01-05'),
  });
  for (const error of await caught(thrown)) {
    for (const holder of [error, error.item]) t.throws(() => holder.price, /price in .* has not arrived.*class: Price/);
    t.equal(JSON.stringify({ ...error }), '{"name":"Error","item":{"price":"4.50"},"day":"2030-01-05"}');
    t.equal(error.day.dayOfWeek, 6);
  }
  for (const error of await caught(thrown, [{ class: Price, asJson: true }]))
    t.strictSame([error.price, error.item], ['4.50', { price: '4.50' }]);
});

t.test('keys of Symbol.for and the values of getters stay in each execution', async (t) => {
  const [own, inherited] = [Symbol.for('shop.error'), Symbol.for('shop.error.limit')];
  class Limited extends Error {
    readonly #seconds = 7;
    get retryAfter(): number {
      return this.#seconds;
    }
  }
  Object.defineProperty(Limited.prototype, inherited, { get: () => true });
  for (const error of await caught(new Error('outer', { cause: Object.assign(new Limited(), { [own]: true }) })))
    t.strictSame([error.cause[own], error.cause[inherited], error.cause.retryAfter], [true, true, 7]);
});

t.test('a thrown instance that is no error has its class and its fields', async (t) => {
  class Refusal {
    readonly message = 'refused';
    readonly reasons = ['stolen'];
  }
  const seen = await caught(new Refusal());
  t.strictSame(
    seen.map((error) => [error instanceof Refusal, error.message, error.reasons]),
    [true, true, false, false].map((is) => [is, 'refused', ['stolen']]),
  );
});

t.test('a replay in a test lacks the class, and its error says so', async (t) => {
  const paying = (classes: ClassList, rethrows: boolean) =>
    task({
      ...{ app, name: 'pay', classes },
      async run(_, { step, sleep }) {
        const error = await step('charge', () => Promise.reject(new CardDeclined())).catch((error) => error);
        if (!(error instanceof CardDeclined)) return rethrows ? Promise.reject(error) : step('ship', () => 'shipped');
        await step('reject', () => {});
        await sleep('rest', 3_600_000);
        return 'rejected';
      },
    });
  for (const rethrows of [false, true]) {
    await t.rejects(runProcessor(paying([], rethrows)), /class CardDeclined this worker lacks.*"classes"/);
    t.match(await runProcessor(paying([CardDeclined], rethrows)), { value: 'rejected' });
  }
});

t.test('a SuppressedError shows both errors, and each may decide about a retry', async (t) => {
  const failing = async (first: Error, second: Error): Promise<never> => {
    await using _ = { [Symbol.asyncDispose]: () => Promise.reject(second) };
    throw first;
  };
  const [down, closed] = [new Error('the database is down'), new TypeError('cannot roll back')];
  const outcome: Caught = await failing(down, closed).catch(failureReport);
  t.match(outcome.error, /^SuppressedError: Error: the database is down; then TypeError: cannot roll back\n/);
  t.match(
    outcome.error,
    /\[error\]: TypeError: cannot roll back\n +at .*\[suppressed\]: Error: the database is down\n +at /s,
  );
  t.notOk(outcome.nonRetryable);
  for (const errors of [
    [new Gone('gone'), closed],
    [new RetryAfter(5_000), new Gone('gone')],
  ] as [Error, Error][])
    t.match(await failing(...errors).catch(failureReport), { nonRetryable: true });
  t.match(await failing(new RetryAfter(5_000), closed).catch(failureReport), { retryAfterMs: 5_000 });
  for (const error of await caught(new SuppressedError(closed, down))) {
    t.strictSame([error.constructor, error.error.constructor], [SuppressedError, TypeError]);
    t.equal(error.suppressed.stack.split('\n')[1].trim(), down.stack!.split('\n')[1]!.trim());
  }
});

t.test('own fields that are not enumerable are copied too, unless they are internal', async (t) => {
  const thrown = Object.defineProperties(new Error('no'), { issues: { value: [{ at: 'a' }] }, _state: { value: 1 } });
  for (const error of await caught(thrown)) t.strictSame([error.issues, error._state], [[{ at: 'a' }], undefined]);
});

t.test('a codec must restore the listed classes, except errors', async (t) => {
  const lossy = { encode: serialize, decode: deserialize };
  const restoring = {
    ...lossy,
    decode: (bytes: Uint8Array) => Object.setPrototypeOf(deserialize(bytes), Order.prototype),
  };
  const listing = (classes: ClassList) => task({ app, name: 'list', classes, run: () => {} });
  await t.rejects(
    async () => runProcessor(listing([Order]), undefined, { codec: lossy }),
    /Order is in the classes of task "list", but the codec.*make the codec restore Order/,
  );
  t.equal((await runProcessor(listing([Order]), undefined, { codec: restoring })).outcome, 'succeeded');
  t.equal((await runProcessor(listing([CardDeclined]), undefined, { codec: lossy })).outcome, 'succeeded');
});

t.test('a shortened error keeps its class and the types of what is left', async (t) => {
  const days = Array.from({ length: 2_000 }, (_, i) => ({ [`day number ${i}`]: new Date(i) }));
  const thrown = Object.assign(new CardDeclined('no'), { days, at: new Date(5), file: Buffer.alloc(8_000) });
  t.ok(failureStep('s', thrown, noClasses).errorCopy!.length <= 8_192);
  for (const error of await caught(thrown, [CardDeclined])) {
    t.strictSame([error instanceof CardDeclined, error.at, error.file], [true, new Date(5), undefined]);
    t.strictSame([error.days.length > 20, error.days], [true, days.slice(0, error.days.length)]);
  }
});

t.test("a child's error has its class if the child or its caller lists it", async (t) => {
  const run = (): Promise<never> => Promise.reject(new CardDeclined('no'));
  for (const [ofChild, ofCaller, expected] of [
    [[CardDeclined], [], CardDeclined],
    [[], [CardDeclined], CardDeclined],
    [[], [PaymentError], PaymentError],
    [[], [], Error],
  ] as const) {
    const child = task({ app, name: 'child', classes: ofChild, retry, run });
    const middle = task({ app, name: 'middle', classes: ofChild, run: (_, { step }) => step('pay', run, { retry }) });
    const seen: unknown[] = [];
    const caller = task({
      app,
      name: 'caller',
      classes: ofCaller,
      async run(_, { call }) {
        const direct: Caught = await call('a', child).catch((error) => error);
        const inStep: Caught = await call('b', middle).catch((error) => error);
        seen.push(direct.cause.constructor, inStep.cause.constructor);
        if (ofChild.length > 0) t.ok(inStep.cause.cause instanceof CardDeclined);
      },
    });
    await runProcessor(caller, undefined, { children: { child, middle } });
    t.strictSame(seen.slice(-2), [expected, StepFailed]);
  }
});

function openTheFile(): never {
  throw new RangeError('too far');
}
function countTheLines(): never {
  try {
    return openTheFile();
  } catch (cause) {
    throw new Error('no lines', { cause });
  }
}

t.test('each copy has its own stack', async (t) => {
  const seen = await caught(
    await Promise.resolve()
      .then(countTheLines)
      .catch((error) => error),
  );
  for (const error of seen) {
    t.match(error.stack, /^Error: no lines\n +at countTheLines/);
    t.match(error.cause.stack, /^RangeError: too far\n +at openTheFile/);
  }
  t.equal(seen[0].stack, seen[2].stack);
  t.match(seen[0].stack, /\n {4}at step "plain"$/);
});

t.test('a copy that the last release has stored is read as before, and other types reach no class', async (t) => {
  const old = storedError({ error: 'TypeError: x', errorCopy: '{"fields":{"name":"TypeError","id":"5"}}' }, noClasses);
  t.strictSame([old.constructor, { ...old }], [Error, { name: 'TypeError', id: '5' }]);
  const errorCopy = `{"fields":{"message":"x","at":5,"__proto__":{"a":1}},"base":"Function","classes":["Order"],"types":{"fields":{"at":"Date"}}}`;
  const odd = storedError({ error: '', errorCopy }, noClasses);
  t.strictSame([Object.getPrototypeOf(odd), odd.message, { ...odd }], [Error.prototype, 'x', { at: 5 }]);
});

t.test('checkRetryRule lets a rule decide by a built-in or listed class', async (t) => {
  const rule = (error: Error): false | undefined =>
    error instanceof CardDeclined || error instanceof TypeError ? false : undefined;
  t.doesNotThrow(() => checkRetryRule(rule, { errors: [new CardDeclined()], classes: [CardDeclined] }));
  t.throws(() => checkRetryRule(rule, { errors: [new CardDeclined()] }), /add its class to the classes/);
});
