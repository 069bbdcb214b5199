/** Values and errors in the shapes that libraries give them. */
import { inspect } from 'node:util';
import { z } from 'zod';
import { copiedError } from '../../../src/model/copied-error.js';
import { decodePayload, encodePayload, ways } from '../../../src/model/payload.js';
import { Classes, noClasses } from '../../../src/model/values/classes.js';
import { copyOfThrown } from '../../../src/worker/attempts/error-copy.js';
import t from '../../support/tap.js';

// biome-ignore lint/suspicious/noExplicitAny: each test reads other fields
type Arrived = any;

const asResult = (value: unknown, classes?: Classes): Arrived =>
  decodePayload(encodePayload(value, 'they', classes, ways.result), 'the results', classes);
const asThrown = (error: unknown): Arrived => copiedError(copyOfThrown(error, noClasses, 'store'), '', noClasses);

t.test("zod's error is a ZodError, also when it is sent on", async (t) => {
  const { error } = z.object({ to: z.string() }).safeParse({});
  for (const copy of [asThrown(error), asResult(error), asThrown(asThrown(error)), asResult(asThrown(error))]) {
    t.ok(copy instanceof z.ZodError && copy instanceof z.core.$ZodError);
    t.equal(z.prettifyError(copy), z.prettifyError(error!));
    t.notOk(Object.keys(copy).includes('_zod'));
  }
  t.notOk(asThrown(new Error('other')) instanceof z.ZodError);
});

t.test('the headers and the response of a thrown error answer as those of fetch do', async (t) => {
  const headers = new Headers({ 'retry-after': '3', 'set-cookie': 'id=7', 'x-should-retry': 'true' });
  const response = new Response('', { status: 429, headers });
  const copy = asThrown(Object.assign(new Error('slow down'), { headers, response }));
  for (const each of [copy, asThrown(copy)].flatMap((error) => [error.headers, error.response.headers])) {
    t.strictSame([each.get('Retry-After'), each.has('retry-after'), each.get('location')], ['3', true, null]);
    t.equal(each['retry-after'], '3');
    t.throws(() => each.get('x-should-retry'), /x-should-retry.* inside the step/);
    t.notMatch(JSON.stringify(each), /id=7/);
  }
  t.equal(copy.response.ok, false);
  t.equal(asThrown(Object.assign(new Error('odd'), { response: new Response('') })).response.ok, true);
});

t.test('a field of a thrown error that is too long an integer is lost', async (t) => {
  t.throws(() => asThrown(Object.assign(new Error('x'), { n: 10n ** 4_000n })).n, /more than 4000 digits/);
});

class ZonedDate extends Date {
  readonly zone = 'Asia/Tokyo';
  override toISOString(): string {
    return `${super.toISOString()}[${this.zone}]`;
  }
}

class Counts extends Map<string, number> {
  readonly start = 0;
  override get(key: string): number {
    return super.get(key) ?? this.start;
  }
}

t.test('a date with a zone of its own can be printed and sent on', async (t) => {
  const got = asResult({ at: new ZonedDate(0) });
  t.match(JSON.stringify(got), /1970-01-01T00:00:00.000Z/);
  t.match(inspect(got), /1970/);
  t.equal(asResult(got).at.getTime(), 0);
});

t.test("a built-in class's subclass doesn't lose its fields and look-ups in silence", async (t) => {
  const got = asResult(new Counts([['tea', 1]]));
  t.strictSame([...got], [['tea', 1]]);
  for (const use of [() => got.get('milk'), () => got.start]) t.throws(use, /it was a member of Counts/);

  const classes = new Classes([Counts, ZonedDate]);
  t.throws(() => asResult(new Counts(), classes).get('milk'), /start in the results .* member of Counts/);
  t.throws(() => encodePayload(new ZonedDate(0), 'they', classes), /at zone: .*\{ class: ZonedDate, fromJSON \}/);
});

const textClass = () =>
  class Text {
    toJSON(): string {
      return 'text';
    }
  };

t.test("an unlisted class doesn't arrive as a listed one with its name", async (t) => {
  const [Listed, Other] = [textClass(), textClass()];
  const classes = new Classes([{ class: Listed, fromJSON: () => new Listed() }]);
  t.throws(() => asResult({ it: new Other() }, classes).it, /an instance of Text \(not the listed one\)/);
  const copy = copyOfThrown(Object.assign(new Error('x'), { it: new Other() }), classes, 'store');
  t.throws(() => (copiedError(copy, '', classes) as Arrived).it, /not the listed one/);
});

t.test('errors name the class and the part', async (t) => {
  const Model = Object.assign(textClass(), { modelName: 'User' });
  t.throws(() => `${asResult(new Model())}`, /^(TaskdError: )?the value in the results .* an instance of User:/);
  t.throws(() => encodePayload(new Model(), 'they'), /by name or id/);

  // As in big.js, only the instance knows its constructor.
  function Big(this: object): void {
    Object.assign(this, { constructor: Big, digits: [2] });
  }
  Big.prototype = { toJSON: () => '2' };
  t.throws(() => encodePayload(Reflect.construct(Big, []), 'they', new Classes([Big])), /\{ class: Big, fromJSON \}/);
});

t.test('a listed class of a polyfill for Temporal needs no fromJSON', async (t) => {
  class PlainDate {
    #text = '';
    static from(text: string): PlainDate {
      const made = new PlainDate();
      made.#text = text;
      return made;
    }
    toJSON(): string {
      return this.#text;
    }
  }
  Object.defineProperty(PlainDate.prototype, Symbol.toStringTag, { value: 'Temporal.PlainDate' });
  const got = asResult(PlainDate.from('2020-01-01'), new Classes([PlainDate]));
  t.strictSame([got instanceof PlainDate, got.toJSON()], [true, '2020-01-01']);
});

t.test('what an instance has left behind stays lost when the copy is sent on', async (t) => {
  class Row {
    readonly role = 'admin';
    toJSON(): object {
      return { mail: 'ann@example.com' };
    }
  }
  const first = asResult({ row: new Row(), at: new ZonedDate(0), counts: new Counts() });
  for (const got of [asResult(first), decodePayload(encodePayload(first, 'they'), 'they') as Arrived]) {
    t.throws(() => got.row.role, /it was a member of Row/);
    t.throws(() => got.at.zone, /it was a member of ZonedDate/);
    t.throws(() => got.counts.get('tea'), /it was a member of Counts/);
    t.equal(got.row.mail, 'ann@example.com');
  }
  first.row.role = 'guest';
  t.equal(asResult(first).row.role, 'guest');
});
