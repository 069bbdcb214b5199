/** Instants and sets between Node.js and Python. e2e/ has the trips with a real Python. */
import { deepStrictEqual } from 'node:assert';
import { spelled } from '../../../src/base/white-space.js';
import { decodePayload, encodePayload } from '../../../src/model/payload.js';
import { joinPayload, splitPayload } from '../../../src/model/values/trailer.js';
import { payloadFields } from '../../../src/text/payload-fields.js';
import t from '../../support/tap.js';

const fromPython = (json: unknown, types: unknown): Uint8Array =>
  joinPayload(JSON.stringify(json), JSON.stringify(types));

/** The payload as 0.6.0 has stored it. */
function old(payload: Uint8Array): Uint8Array {
  const { body, types } = splitPayload(payload);
  const trailer = Buffer.from(`${types}sizetype`);
  trailer.writeUInt32BE(types.length, types.length);
  return Buffer.concat([body, spelled(trailer)]);
}

t.test('a datetime with a zone is a Date, and a set is a Set', async (t) => {
  for (const [text, types, expected] of [
    ['2020-01-01T00:00:00Z', 'datetime', new Date('2020-01-01T00:00:00Z')],
    ['2020-01-01T01:00:00.123999+01:00', ['datetime', null, 'Europe/Berlin'], new Date('2020-01-01T00:00:00.123Z')],
    ['1880-01-01T00:00:00-04:56:02', ['datetime', null, 'America/New_York'], new Date('1880-01-01T04:56:02Z')],
    ['2020-01-01T00:00:00', 'datetime', '2020-01-01T00:00:00'],
    ['2020-01-01', 'date', '2020-01-01'],
    [['a', 'b'], 'set', new Set(['a', 'b'])],
    [['0001-01-01T00:00:00Z'], ['frozenset', { '*': 'datetime' }], new Set([new Date('0001-01-01T00:00:00Z')])],
  ]) {
    const payload = fromPython({ text }, { text: types });
    deepStrictEqual(decodePayload(payload, 'they'), { text: expected });
    deepStrictEqual(decodePayload(old(payload), 'they'), { text }, 'what 0.6.0 has stored arrives as before');
  }
  t.throws(() => decodePayload(fromPython('2020-02-31T00:00:00Z', 'datetime'), 'they'), /a date in ISO 8601/);
});

t.test('the HTTP API says which dates and sets are old, and Node.js reads its own in both forms', async (t) => {
  const many = Object.fromEntries(['created', 'changed', 'paid', 'sent'].map((key) => [key, new Date(0)]));
  for (const value of [{ at: new Date(0) }, many, new Set([1])]) {
    const payload = encodePayload(value, 'they');
    const [fields, ofOld] = [payload, old(payload)].map((each) => payloadFields('result', each));
    t.equal(JSON.stringify(ofOld), JSON.stringify({ ...fields, resultTypesAreOld: true }));
    t.strictSame(Object.keys(fields!), ['result', 'resultTypes']);
    for (const each of [payload, old(payload)]) deepStrictEqual(decodePayload(each, 'they'), value);
  }
  const other = encodePayload([1n], 'they');
  t.strictSame(other, old(other), 'other payloads have the same bytes as before');
});
