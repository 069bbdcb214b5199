import { randomBytes } from 'node:crypto';
import { LocalStore } from '../../../scripts/e2e/kafka/local-store.js';
import { freePort } from '../../../scripts/support/programs.js';
import { ErrorCode, Retry } from '../../../src/base/errors.js';
import { inParallel } from '../../../src/base/in-parallel.js';
import { parseBucketUrl } from '../../../src/programs/hosting/parse-bucket-url.js';
import type { Bucket, ByteRange } from '../../../src/roles/broker/bucket/bucket.js';
import type { Timer } from '../../../src/runtime/clock.js';
import { OfferedBucket } from '../../../src/server/bucket/artifact-place.js';
import { openBucket } from '../../../src/server/bucket/open-bucket.js';
import { ManualClock } from '../../support/manual-clock.js';
import { openProxy } from '../../support/mock-proxy.js';
import t from '../../support/tap.js';

const store = await LocalStore.start();
t.teardown(() => store.stop());

/** Only the test ends a request's time limit. The shorter pauses pass by themselves, because the store may fail a write. */
class PausingClock extends ManualClock {
  override timer(delayMs: number, callback: () => void): Timer {
    if (delayMs >= 15_000) return super.timer(delayMs, callback);
    const timeout = setTimeout(callback, delayMs);
    return { cancel: () => clearTimeout(timeout) };
  }
}
const clock = new PausingClock();

async function open(url: string, environment = store.environment()): Promise<Bucket> {
  const bucket = await openBucket(clock, parseBucketUrl(url), environment);
  t.teardown(() => bucket.close());
  return bucket;
}

async function read(bucket: Bucket, key: string, range?: ByteRange): Promise<Buffer | undefined> {
  const chunks: Uint8Array[] = [];
  return (await bucket.get(key, (chunk) => chunks.push(chunk), range)) ? Buffer.concat(chunks) : undefined;
}

await t.test('objects', async (t) => {
  const bucket = await open(store.url('a/b'));
  const part = randomBytes(1024 * 1024);
  const failure = new Error('the disk has failed');
  const streamed = (good: number) => ({
    size: 20 * part.length,
    chunks: {
      async *[Symbol.asyncIterator]() {
        for (let i = 0; i < good; i++) yield part;
        if (good < 20) throw failure;
      },
    },
  });
  await bucket.put('empty', new Uint8Array(0));
  await bucket.put('large', streamed(20));
  t.equal((await read(bucket, 'empty'))?.length, 0);
  t.equal((await read(bucket, 'large'))?.length, 20 * part.length);
  t.same(await read(bucket, 'large', { offset: 19 * part.length + 5, length: 9 }), part.subarray(5, 14));
  t.equal((await read(bucket, 'large', { offset: 21 * part.length, length: 9 }))?.length, 0);
  t.equal(await bucket.put('broken', streamed(19)).catch((error: unknown) => error), failure);
  t.equal(await read(bucket, 'broken'), undefined);
  await bucket.remove('large');
  await bucket.remove('large');
  t.equal(await read(bucket, 'large', { offset: 0, length: 1 }), undefined);

  const keys = Array.from({ length: 1_001 }, (_, i) => `files/${i}`).sort();
  await inParallel(keys, 8, (key) => bucket.put(key, new Uint8Array(0)));
  const pages: (readonly string[])[] = [];
  for await (const page of bucket.list('files/')) pages.push(page);
  t.ok(pages.length > 1);
  t.equal(pages.flat().join(), keys.join());
});

await t.test('signatures stay valid through a proxy, and with keys that end in a line end', async (t) => {
  const proxy = await openProxy(t);
  const keys = Object.fromEntries(Object.entries(store.environment()).map(([name, value]) => [name, `${value}\r\n`]));
  const bucket = await open(store.url('proxied'), { ...keys, NODE_USE_ENV_PROXY: '1', HTTP_PROXY: proxy.url });
  const [key, bytes] = ["a b+(ä)'", randomBytes(3 * 1024 * 1024)];
  await bucket.put(key, bytes);
  t.ok((await read(bucket, key))?.equals(bytes));
  for await (const page of bucket.list(key)) t.strictSame(page, [key]);
  await bucket.remove(key);
  t.equal(proxy.seen.length, 4);
});

await t.test('each refusal has its cause and remedy, and no credentials', async (t) => {
  const url = store.url('refused');
  for (const [given, environment, message] of [
    [url.replace('shop', 'shpo'), {}, /bucket "shpo" does not exist at http:.*create it/],
    [url, store.environment('reader'), /may not write to s3:\/\/shop\/refused.*s3:PutObject/],
    [url, { AWS_SECRET_ACCESS_KEY: 'wrong-secret' }, /refuses the credentials \(SignatureDoesNotMatch\)/],
    [url, { AWS_ACCESS_KEY_ID: 'wrong-key' }, /refuses the credentials \(InvalidAccessKeyId\)/],
    [url.replace(/\d+$/, String(await freePort())), {}, /can't be reached at http:.*\(ECONNREFUSED\).*endpoint=/],
  ] as const) {
    const bucket = await open(given, { ...store.environment(), ...environment });
    const error = await OfferedBucket.inspect(bucket).catch((error: unknown) => error);
    t.match(error, { code: ErrorCode.NOT_READY, retry: Retry.OTHER, message });
    t.notMatch(String(error), /-key|-secret/);
  }
});

await t.test('a request to a store that hangs ends', async (t) => {
  const bucket = await open(store.url('hangs'));
  store.signal('SIGSTOP');
  const refused = t.rejects(read(bucket, 'any'), /no answer within 15 s/);
  await clock.advance(15_000);
  await refused;
});
