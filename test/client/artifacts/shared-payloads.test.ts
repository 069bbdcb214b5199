/** What many large payloads at once cost in requests, and that sharing a request doesn't tie their outcomes together. */
import fs from 'node:fs';
import { digestOf, formatDigest } from '../../../src/base/digest.js';
import { ErrorCode, Retry, TaskdError } from '../../../src/base/errors.js';
import { SharedRequests } from '../../../src/client/artifacts/shared-requests.js';
import { type ArtifactBrokers, Transfers } from '../../../src/client/artifacts/transfers.js';
import { Deadline } from '../../../src/link/deadline.js';
import type { Caller } from '../../../src/net/rpc/caller.js';
import { collectArtifacts } from '../../../src/net/wire/methods.js';
import { FreshPayloads } from '../../../src/roles/broker/artifacts/fresh-payloads.js';
import type { BrokerOptions } from '../../../src/roles/broker/broker-options.js';
import { NodeClock } from '../../../src/runtime/node/node-clock.js';
import { onStage, range } from '../../roles/scheduler/policy-world.js';
import { brokerAndClient } from '../../support/broker-node.js';
import t, { type Test } from '../../support/tap.js';

const app = 'shop';
const anySize = 2 ** 26;
const payload = (n: number, size = 100_000): Buffer => Buffer.alloc(size, `${n},`);
const codes = (outcomes: PromiseSettledResult<unknown>[]): unknown[] =>
  outcomes.map((each) => (each.status === 'fulfilled' ? 'ok' : each.reason.code));

/** `sent` has the name of each request. */
async function withBroker(t: Test, options: Partial<BrokerOptions> = {}) {
  const { client, folder } = await brokerAndClient(t, options);
  const sent: string[] = [];
  const callers = new Map<Caller, Caller>();
  const noting = (caller: Caller): Caller => {
    const call: Caller['call'] = (method, ...rest) => {
      sent.push(method.name);
      return caller.call(method, ...rest);
    };
    return callers.get(caller) ?? callers.set(caller, { call } as Caller).get(caller)!;
  };
  const anyBroker: ArtifactBrokers['anyBroker'] = (kind, limit, use) =>
    client.topics.anyBroker(kind, limit, (caller, leftMs) => use(noting(caller), leftMs));
  return { transfers: new Transfers({ anyBroker, localClock: client.topics.localClock }), sent, folder };
}

t.test('the payloads of one moment are stored with one request, and loaded with one', async (t) => {
  const { transfers, sent } = await withBroker(t);
  const payloads = range(8).map((n) => payload(n, 70_000 + n));
  const digests = await Promise.all(payloads.map((bytes) => transfers.store(app, bytes)));
  for (const source of ['memory', 'disk']) {
    const loaded = await Promise.all(digests.map((digest) => transfers.within(9_000).load(app, digest, anySize)));
    t.same(loaded.map(digestOf).map(formatDigest), digests, source);
  }
  t.same(sent, ['artifacts.put', 'artifacts.get', 'artifacts.get']);
});

t.test('payloads of any size arrive whole beside each other', async (t) => {
  const { transfers } = await withBroker(t);
  const sizes = [1, 2 ** 18, 2 ** 19 - 1, 2 ** 19, 2 ** 19 + 1, 2 ** 20, 2 ** 20 + 1, 2 ** 20 + 2 ** 19 + 1];
  const digests = await Promise.all(sizes.map((size, n) => transfers.store(app, payload(n, size))));
  const loaded = await Promise.all(digests.map((digest) => transfers.load(app, digest, anySize)));
  t.ok(loaded.every((bytes, n) => payload(n, sizes[n]).equals(bytes)));
});

t.test('the same payload for many runs is sent once, and again after its removal', async (t) => {
  const { transfers, sent } = await withBroker(t);
  const puts = (): number => sent.filter((name) => name === 'artifacts.put').length;
  const [digest] = await Promise.all(range(20).map(() => transfers.store(app, payload(1, 600_000))));
  t.equal(puts(), 1);
  await transfers.ask(collectArtifacts, { app, digest: digestOf(payload(1, 600_000)) });
  await t.rejects(transfers.load(app, digest!, anySize), { code: ErrorCode.NOT_FOUND });
  await transfers.store(app, payload(1, 600_000));
  t.equal((await transfers.load(app, digest!, anySize)).length, 600_000);
});

t.test('a burst waits in the client, so the broker refuses no bytes', async (t) => {
  const { transfers, sent } = await withBroker(t);
  await Promise.all(range(40).map((n) => transfers.store(`app-${n}`, payload(n))));
  t.equal(sent.length, 40);
});

t.test('a payload that is missing, too large or beyond the quota fails alone', async (t) => {
  const quotas = { perApp: 250_000, apps: new Map() };
  const { transfers } = await withBroker(t, { artifacts: { leaseMs: 3_600_000, quotas } });
  const payloads = [payload(0), payload(1, 300_000), payload(2, 120_000)];
  const stored = await Promise.allSettled(payloads.map((bytes) => transfers.store(app, bytes)));
  t.same(codes(stored), ['ok', ErrorCode.QUOTA, 'ok']);
  const loads = payloads.map((bytes) => transfers.load(app, formatDigest(digestOf(bytes)), 110_000));
  t.same(codes(await Promise.allSettled(loads)), ['ok', ErrorCode.NOT_FOUND, ErrorCode.TOO_LARGE]);
});

t.test('only the first read of a payload comes from memory', async (t) => {
  const { transfers, folder } = await withBroker(t);
  const digest = await transfers.store(app, payload(1));
  fs.rmSync(`${folder}/artifacts/files`, { recursive: true });
  t.equal((await transfers.load(app, digest, anySize)).length, 100_000);
  await t.rejects(transfers.load(app, digest, anySize), { code: ErrorCode.DATA_LOSS });
});

t.test('payloads that are never read take a fixed amount of memory', async (t) => {
  const fresh = new FreshPayloads(25);
  const files = [10, 10, 10, 26].map((size, i) => ({ digest: new Uint8Array(32), number: i + 1, size }));
  for (const file of files) fresh.keep(file, new Uint8Array(file.size));
  t.same(
    files.map((file) => fresh.read(file, 0, 4)?.length),
    [undefined, 4, 4, undefined],
  );
});

t.test("a shared request ends at its earliest deadline, and the other calls don't", async (t) => {
  const clock = new NodeClock();
  const [long, short] = [new Deadline(clock, 60_000), new Deadline(clock, 0)];
  const away = new TaskdError(ErrorCode.NOT_SENT, 'away', { retry: Retry.OTHER });
  const requests = new SharedRequests<string, string>(clock, 10, async (_app, items, deadline) => {
    if (deadline.hasPassed) throw away;
    return items;
  });
  const outcomes = await Promise.allSettled([requests.add(app, 'a', 1, long), requests.add(app, 'b', 1, short)]);
  t.same(codes(outcomes), ['ok', ErrorCode.NOT_SENT]);
  t.match(long.cause, { message: 'away' });
});

t.test('the client that has submitted large arguments gets the same result as any other', (t) =>
  onStage(async ({ client: { runs }, worker }) => {
    await worker({ measure: (given: unknown) => (given as { length: number }).length });
    for (const given of ['x'.repeat(100_000), payload(1)]) {
      const { id } = await runs.submit('a', { processor: 'measure', arguments: given });
      const own = await runs.result(id);
      t.match(own, { value: 100_000, argumentsArtifact: /^sha256:/ });
      t.strictSame(own, await runs.result(id));
    }
  }),
);
