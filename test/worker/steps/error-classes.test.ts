/** What the code around a failed step or child sees: the error's class, fields and stack. */
import { deserialize, serialize } from 'node:v8';
import { ErrorCode, isTaskdError, TaskdError } from '../../../src/client/client.js';
import { noClasses } from '../../../src/model/values/classes.js';
import { failureStep, storedError } from '../../../src/worker/steps/step-errors.js';
import { checkRetryRule, runProcessor } from '../../../src/worker/testing.js';
import { AttemptStopped, type ClassList, NonRetryable, StepFailed, task } from '../../../src/worker/worker.js';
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

t.test('an error has its nearest listed class, with getters and methods', async (t) => {
  for (const error of await caught(new CardDeclined('no funds'), [PaymentError, Order])) {
    t.equal(Object.getPrototypeOf(error), PaymentError.prototype);
    t.strictSame([error.name, error.advice(), error.isLarge], ['CardDeclined', 'tell them: no funds', false]);
    t.strictSame(error.order, new Order());
  }
  for (const error of await caught(new CardDeclined(), { a: PaymentError, b: CardDeclined }))
    t.ok(error instanceof CardDeclined);
  for (const error of await caught(new CardDeclined())) t.equal(Object.getPrototypeOf(error), Error.prototype);
});

t.test('another class with the name of a listed one is not taken for it', async (t) => {
  const Other = class CardDeclined extends Error {};
  for (const error of await caught(new Other(), [CardDeclined])) t.notOk(error instanceof CardDeclined);
});

t.test("built-in errors and taskd's own need no entry, also as causes and members", async (t) => {
  const members = [new RangeError('r'), new DOMException('slow', 'TimeoutError'), new Gone('g'), new CardDeclined()];
  const cause = new TypeError('t', { cause: new TaskdError(ErrorCode.CONFLICT, 'taken') });
  for (const error of await caught(new AggregateError(members, 'all', { cause }), [CardDeclined])) {
    t.ok(error instanceof AggregateError && error.cause instanceof TypeError);
    t.ok(isTaskdError(error.cause.cause, ErrorCode.CONFLICT));
    const classes = error.errors.map((each: object) => each.constructor);
    t.strictSame(classes, [RangeError, DOMException, NonRetryable, CardDeclined]);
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
    price: new (class {
      toJSON = (): string => '4.50';
    })(),
    byItem: new Map([[7, new RangeError('r')]]),
  };
  for (const error of await caught(Object.assign(new Error('no'), kept, given))) {
    const { name: _, url, settings, stderr, price, byItem, ...others } = error;
    t.strictSame(others, kept);
    t.strictSame([url.href, [...settings], stderr], ['https://shop.test/', [['password', '[redacted]']], '[redacted]']);
    t.strictSame([price, byItem.get(7) instanceof RangeError], ['4.50', true]);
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
    /task "list" has Order in its classes, but the codec.*make the codec restore Order/,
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
