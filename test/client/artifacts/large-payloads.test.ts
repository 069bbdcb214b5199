import { digestOf, formatDigest } from '../../../src/base/digest.js';
import { ErrorCode, TaskdError } from '../../../src/base/errors.js';
import { LargePayloads, needsArtifact } from '../../../src/client/artifacts/large-payloads.js';
import { Transfers } from '../../../src/client/artifacts/transfers.js';
import type { App } from '../../../src/link/schedulers.js';
import type { Job } from '../../../src/model/job.js';
import type { Run } from '../../../src/model/run.js';
import { brokerAndClient } from '../../support/broker-node.js';
import t from '../../support/tap.js';

const app = 'shop';
const gone = formatDigest(digestOf(Buffer.from('gone')));
const payloadsOf = (transfers: object) => new LargePayloads(transfers as Transfers);

t.test('arguments above 64 KiB need an artifact', async (t) => {
  t.same(
    [65_536, 65_537].map((size) => needsArtifact({ arguments: Buffer.alloc(size) })),
    [false, true],
  );
});

t.test('a payload is loaded whole, cut above the limit, or named in a warning', async (t) => {
  const transfers = new Transfers((await brokerAndClient(t)).client.topics);
  const payloads = payloadsOf(transfers);
  payloads.loadedBytesMax = 9_000;
  const fits = await transfers.store(app, Buffer.alloc(9_000));
  const large = await transfers.store(app, Buffer.alloc(9_001));
  const lost = (what: string): string => `${what} no longer stored: the artifact ${gone} has expired or is damaged`;
  /** The fields that loading adds, with lengths in place of bytes. */
  const added = (loaded: object) =>
    Object.fromEntries(
      Object.entries(loaded)
        .filter(([name]) => !/^app$|Artifact$/.test(name))
        .map(([name, value]) => [name, value instanceof Uint8Array ? value.length : value]),
    );
  for (const [argumentsArtifact, resultArtifact, withArguments, expected] of [
    [fits, large, true, { arguments: 9_000, result: 8_192, resultBytes: 9_001 }],
    [large, fits, true, { arguments: 8_192, argumentsBytes: 9_001, result: 9_000 }],
    [gone, gone, true, { warning: `${lost('the arguments are')}; ${lost('the result is')}` }],
    [fits, fits, false, { result: 9_000 }],
    [undefined, undefined, true, {}],
  ] as const) {
    const run = { app, argumentsArtifact, resultArtifact } as Run;
    t.strictSame(added(await payloads.run(run, { withArguments })), expected);
  }
  for (const [argumentsArtifact, warning, expected] of [
    [fits, 'own', { warning: 'own', arguments: 9_000 }],
    [large, '', { warning: '' }],
    [gone, '', { warning: lost('the arguments are') }],
    [gone, 'own', { warning: `own; ${lost('the arguments are')}` }],
  ] as const) {
    t.strictSame(added(await payloads.job({ app, argumentsArtifact, warning } as Job)), expected);
  }
  await t.rejects(payloads.result(app, gone), { code: ErrorCode.NOT_FOUND });
});

t.test('a damaged payload counts as missing, but an outage is an error', async (t) => {
  const load = (code: ErrorCode) =>
    payloadsOf({ within: () => ({ load: () => Promise.reject(new TaskdError(code, 'no')) }) }).load(app, gone);
  t.equal(await load(ErrorCode.DATA_LOSS), undefined);
  await t.rejects(load(ErrorCode.DEADLINE), { code: ErrorCode.DEADLINE });
});

t.test('argumentsArtifact must be a file of up to 64 MiB; it is renewed, and keeps what it names', async (t) => {
  const calls: unknown[] = [];
  const stored = (size: number, isFolder: boolean) =>
    payloadsOf({
      async stat(_app: string, _digest: unknown, options: unknown) {
        calls.push(options);
        return { size, isFolder };
      },
      markText: async () => calls.push('markText'),
    }).stored({ name: app } as App, { argumentsArtifact: gone });
  t.same(await stored(2 ** 26, false), { argumentsArtifact: gone });
  t.match(calls, [{ renews: true }, 'markText']);
  await t.rejects(stored(2 ** 26 + 1, false), { code: ErrorCode.INVALID, message: /are limited to/ });
  await t.rejects(stored(1, true), { code: ErrorCode.INVALID, message: /is a folder/ });
});
