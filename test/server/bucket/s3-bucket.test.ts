import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { parseBucketUrl } from '../../../src/programs/hosting/parse-bucket-url.js';
import { labelKey } from '../../../src/roles/broker/bucket/bucket-label.js';
import { openBucket } from '../../../src/server/bucket/open-bucket.js';
import { ManualClock } from '../../support/manual-clock.js';
import t from '../../support/tap.js';

/** The size of the library's pool. */
const socketsMax = 50;

t.test('the label can be read while transfers occupy all sockets', async (t) => {
  let transfers = 0;
  const store = createServer(({ url }, response) => {
    if (url!.includes(labelKey)) response.end('{}');
    else if (++transfers === socketsMax) store.emit('full');
  });
  await once(store.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => void store.close());
  const url = parseBucketUrl(`s3://shop?endpoint=http://127.0.0.1:${(store.address() as AddressInfo).port}`);
  const clock = new ManualClock();
  const bucket = await openBucket(clock, url, { AWS_ACCESS_KEY_ID: 'key', AWS_SECRET_ACCESS_KEY: 'secret' });
  const full = once(store, 'full');
  // The first request creates the pool.
  await bucket.get(`files/${labelKey}`, () => {});
  const ended = Promise.allSettled(Array.from({ length: socketsMax }, (_, i) => bucket.get(`files/${i}`, () => {})));
  await full;
  t.ok(await bucket.get(labelKey, () => {}));
  await clock.advance(15_000);
  await ended;
  bucket.close();
});
