/** The checks of `taskd/testing` accept the examples, and reject wrong implementations for the right reason. */
import { once } from 'node:events';
import { join } from 'node:path';
import { setImmediate as turn } from 'node:timers/promises';
import { pathToFileURL } from 'node:url';
import { deserialize, serialize } from 'node:v8';
import { gunzipSync, gzipSync } from 'node:zlib';
import { root } from '../../scripts/support/programs.js';
import type { WorkerPicker } from '../../src/discovery/discovery.js';
import {
  checkCodec,
  checkPicker,
  checkProcessorType,
  checkRetryRule,
  type ManagedProcessor,
  type PayloadCodec,
  type RetryRule,
  type TaskContext,
} from '../../src/worker/testing.js';
import t from '../support/tap.js';

const example = (name: string): URL => pathToFileURL(join(root, 'examples', 'extending', name));

t.test('the examples pass', async (t) => {
  await t.resolves(import(example('check.mjs').href));
});

t.test('checkPicker, for workers', async (t) => {
  const check =
    (pick: WorkerPicker['pick'], traits = {}) =>
    () =>
      checkPicker(() => ({ pick }), { forWorkers: true, ...traits });
  const least: WorkerPicker['pick'] = (_key, all) =>
    all.filter((one) => !one.isDisabled).reduce((a, b) => (b.leases / b.weight < a.leases / a.weight ? b : a));
  t.doesNotThrow(check(least));
  t.throws(check(least, { holdsKeys: true }), { message: /although nothing had changed/ });
  t.throws(
    check((_key, all) => all[0]),
    { message: /which is disabled/ },
  );
  t.throws(
    check((_key, all) => all.find(({ tags }) => tags.includes('gpu'))),
    { message: /picked nothing/ },
  );
  t.throws(
    check((_key, all) => all.find((one) => !one.isDisabled)),
    { message: /got 2000 of 2000 picks/ },
  );
  t.throws(
    check((key, all) => all[key!.length]),
    { message: /breaks a rule/ },
  );
});

t.test('checkRetryRule', async (t) => {
  class Gone extends Error {}
  const wrong: [(error: Error & { response?: { status: number } }, run: { attempt: number }) => unknown, RegExp][] = [
    [(_error, { attempt }) => 1_000 * 2 ** attempt, /more than 7 days.*attempt 20/],
    [(error) => error.response!.status, /threw TypeError/],
    [() => -1, /returned -1: .* false for no retry/],
    [async () => 5, /must not be async/],
    [(_error, { attempt }) => [10, 20][attempt - 1]! * 2, /returned NaN.*attempt 3/],
    [
      (error) => (error instanceof Gone ? false : 5),
      /returned false for an error, but returned a delay for the same error from a thread/,
    ],
  ];
  for (const [rule, message] of wrong) {
    t.throws(() => checkRetryRule(rule as RetryRule, { errors: [new Gone()] }), { codeName: 'INVALID', message });
  }
});

t.test('checkCodec', async (t) => {
  const text = (encoding: BufferEncoding): PayloadCodec => ({
    encode: (value) => Buffer.from(JSON.stringify(value), encoding),
    decode: (bytes) => JSON.parse(Buffer.from(bytes).toString(encoding)),
  });
  const json = text('utf8');
  const zipped: PayloadCodec = {
    encode: (value) => gzipSync(serialize(value)),
    decode: (bytes) => deserialize(gunzipSync(bytes)),
  };
  const reused = Buffer.alloc(1_000_000);
  await checkCodec({ ...json, encode: (value) => reused.subarray(0, reused.write(JSON.stringify(value))) });
  await checkCodec(zipped);
  await t.rejects(checkCodec(json, { values: [new Date(0)] }), { message: /'1970-.*' instead of 1970-/ });
  let last: unknown;
  const wrong: [object, RegExp][] = [
    [text('latin1'), /é 调度/],
    [{ ...json, encode: JSON.stringify }, /must return a Uint8Array/],
    [{ ...json, encode: async () => Buffer.of(1) }, /must not be async/],
    [{ ...json, encode: (value: unknown) => (value === null ? Buffer.alloc(0) : json.encode(value)) }, /no bytes/],
    [
      { ...json, encode: (value: unknown) => json.encode(value).subarray(0, 65_536) },
      /can't decode the bytes of 'large/,
    ],
    [
      { ...json, encode: (value: unknown) => json.encode(Array.isArray(value) ? value.push(1) : value) },
      /encode changed/,
    ],
    [{ encode: (value: unknown) => json.encode((last = value)), decode: () => last }, /after other payloads/],
    [{ ...json, file: example('v8-codec.mjs') }, /can't decode/],
    [{ ...json, file: example('fill-first.mjs') }, /is not a codec/],
  ];
  for (const [codec, message] of wrong)
    await t.rejects(checkCodec(codec as PayloadCodec), { codeName: 'INVALID', message });
});

t.test('checkProcessorType', async (t) => {
  const aborted = (signal: AbortSignal): Promise<never> =>
    new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)));
  const double = async (n: number, { signal }: TaskContext): Promise<number> => {
    signal.throwIfAborted();
    if (n < 0) throw new Error('negative');
    return 2 * (await (n === 0 ? aborted(signal) : turn(n)));
  };
  /** Checks a correct type in which `change` replaces some functions. */
  const check = (
    change: (state: { open: number; shared?: number }) => Partial<ManagedProcessor>,
    limitMs = 5_000,
  ): Promise<void> => {
    const state = { open: 0 };
    const type = () => ({ start: () => state.open++, process: double, close: () => state.open--, ...change(state) });
    const succeeds = [1, 2].map((args) => ({ args, value: 2 * args }));
    return checkProcessorType(type, {
      settings: {},
      succeeds,
      fails: -1,
      waits: 0,
      openCount: () => state.open,
      limitMs,
    });
  };
  await check(() => ({}));
  await check(() => ({
    process: (n, context) => double(n, context).catch((error) => (n === 0 ? 0 : Promise.reject(error))),
  }));
  const wrong: [Parameters<typeof check>[0], RegExp][] = [
    [() => ({ process: (n) => n }), /alone, returned 1 instead of 2/],
    [() => ({ process: (n, context) => double(Math.abs(n), context) }), /throw to fail a run/],
    [
      () => ({ process: (n, context) => (n === 0 ? new Promise(() => {}) : double(n, context)) }),
      /aborted did not end/,
    ],
    [
      () => ({ process: (n, context) => (n === 0 ? aborted(context.signal) : double(n, context)) }),
      /before the call did not end/,
    ],
    [
      () => ({ process: (n, context) => (n === 0 ? once(context.signal, 'abort').then(() => 0) : double(n, context)) }),
      /throw signal.reason/,
    ],
    [
      (state) => ({ process: (n, context) => double((state.shared = n), context).then(() => 2 * state.shared!) }),
      /at the same time as other runs/,
    ],
    [
      (state) => ({ process: (n, context) => double((state.shared = Math.min(state.shared ?? 0, n)) || n, context) }),
      /after a failed run/,
    ],
    [
      (state) => ({ process: (n, context) => double(state.open === 2 ? n : -1, context) }),
      /another processor .* was closed/,
    ],
    [(state) => ({ start: () => state.open, close: void state.open++ as never }), /before start/],
    [() => ({ close() {} }), /openCount is 2 after close/],
    [() => ({ start: () => Promise.reject(new Error('no database')) }), /start threw Error: no database/],
  ];
  await Promise.all([
    ...wrong.map(([change, message]) => t.rejects(check(change), { codeName: 'INVALID', message })),
    t.rejects(
      check(() => ({ start: () => new Promise(() => {}) }), 20),
      { message: /start did not end within 20 ms/ },
    ),
  ]);
});
