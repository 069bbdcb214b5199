import { readConfig } from '../../../../src/programs/hosting/config.js';
import { parseBucketUrl } from '../../../../src/programs/hosting/parse-bucket-url.js';
import t from '../../../support/tap.js';

t.test('a bucket URL', async (t) => {
  t.has(parseBucketUrl('s3://shop'), { bucket: 'shop', prefix: '' });
  t.strictSame(parseBucketUrl('s3://shop/a/b/?endpoint=http://127.0.0.1:9000&region=eu-west-1&path-style=off'), {
    ...{ bucket: 'shop', prefix: 'a/b', endpoint: 'http://127.0.0.1:9000', region: 'eu-west-1', hasPathStyle: false },
  });
  for (const [text, message] of [
    ['https://shop.example.com', /form s3:/],
    ['s3://store:9000/shop', /a host goes into/],
    ['s3://shop//a', /prefix/],
    ['s3://shop/a/../b', /prefix/],
    ['s3://shop?endpoint=store:9000', /must be a URL/],
    ['s3://shop?region=eu west', /region=/],
    ['s3://shop?regoin=eu', /no option "regoin": use endpoint, region/],
  ] as const) {
    t.throws(() => parseBucketUrl(text), message);
  }
});

t.test('the setting needs the role, and its errors show no secret', async (t) => {
  const fault = (artifactBucket: string, flags: object = { log: 'kafka://k' }): string => {
    try {
      return JSON.stringify(readConfig('standalone', { artifactBucket, ...flags }, {}, '/').bucket);
    } catch (error) {
      return (error as Error).message;
    }
  };
  t.match(fault('s3://shop'), /"bucket":"shop"/);
  t.match(fault('s3://shop', {}), /is for the role "artifacts" on Kafka: leave it out, or add --log/);
  for (const text of [
    's3://key:hu/sh@shop',
    's3://shop?endpoint=http://key:hu/sh@store',
    's3://shop?secret=hu/sh',
    'https://key:hu/sh@store/shop',
    's3a://key:hu/sh@shop',
    's3://key:hu/sh@shop?endpoint=http://key:hu/sh@store',
  ]) {
    t.match(fault(text), /^(?!.*hu\/sh).*--artifact-bucket is/s);
  }
});
