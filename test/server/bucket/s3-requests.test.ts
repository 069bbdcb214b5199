import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { parseBucketUrl } from '../../../src/programs/hosting/parse-bucket-url.js';
import type { Streamed } from '../../../src/roles/broker/bucket/bucket.js';
import type { Timer } from '../../../src/runtime/clock.js';
import type { Environment } from '../../../src/runtime/process.js';
import { openBucket } from '../../../src/server/bucket/open-bucket.js';
import { ManualClock } from '../../support/manual-clock.js';
import { openProxy } from '../../support/mock-proxy.js';
import t from '../../support/tap.js';

process.env['AWS_EC2_METADATA_DISABLED'] = 'true';

/** Pauses end at once, and the time limit of a request never does. */
class HastyClock extends ManualClock {
  override timer(delayMs: number, callback: () => void): Timer {
    if (delayMs < 15_000) setImmediate(callback);
    return { cancel: () => {} };
  }
}

const parts = ['a', 'b', 'c'].map((letter) => Buffer.alloc(2 ** 20, letter));
const whole = Buffer.concat(parts);
const streamed: Streamed = {
  size: whole.length,
  chunks: {
    async *[Symbol.asyncIterator]() {
      yield* parts;
    },
  },
};
const role = `<AssumeRoleResponse><AssumeRoleResult><Credentials><AccessKeyId>role</AccessKeyId>
  <SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken></Credentials></AssumeRoleResult></AssumeRoleResponse>`;

/** `refusals` are the store's first answers: a status and a code, or "reset". */
async function open(environment: Environment = {}, refusals: string[] = [], scheme = 'http') {
  const seen = { requests: 0, object: Buffer.alloc(0) as Buffer, login: '' };
  const store = createServer(async (request, response) => {
    const [status, code] = refusals[seen.requests++]?.split(' ') ?? [];
    seen.login = `${request.headers.authorization} ${request.headers['x-amz-security-token']}`;
    if (status === 'reset') return void request.socket.destroy();
    const body = await buffer(request);
    if (status) return void response.writeHead(Number(status)).end(code ? `<Error><Code>${code}</Code></Error>` : 'no');
    if (request.method === 'PUT') seen.object = body;
    if (request.url!.includes('list-type')) return void response.end('<ListBucketResult></ListBucketResult>');
    response.end({ GET: seen.object, POST: role }[request.method!]);
  });
  await once(store.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => store.close().closeAllConnections());
  const endpoint = `${scheme}://127.0.0.1:${(store.address() as AddressInfo).port}`;
  const keys = { AWS_ACCESS_KEY_ID: 'key', AWS_SECRET_ACCESS_KEY: 'secret' };
  const url = parseBucketUrl(`s3://shop?endpoint=${endpoint}`);
  const bucket = await openBucket(new HastyClock(), url, { ...keys, ...environment });
  t.teardown(() => bucket.close());
  return { bucket, seen, endpoint };
}

const through = (url: string): Environment => ({ NODE_USE_ENV_PROXY: '1', HTTP_PROXY: url, HTTPS_PROXY: url });

t.test('a write is repeated from its first byte after a temporary failure', async (t) => {
  for (const refusal of ['503 SlowDown', '500 InternalError', '400 RequestTimeout', '429', '502', 'reset']) {
    const { bucket, seen } = await open({}, [refusal, refusal]);
    await bucket.put('a', streamed);
    t.ok(seen.object.equals(whole), refusal);
  }
  await (await open({}, ['409 OperationAborted'])).bucket.put('a', whole);
});

t.test('a refusal that lasts reaches the caller', async (t) => {
  for (const [refusal, requests, message] of [
    ['503 SlowDown', 6, /SlowDown.*request rate/],
    ['403 AccessDenied', 1, /may not write/],
    ['507 StorageFull', 1, /free space/],
  ] as const) {
    const { bucket, seen } = await open({}, Array(20).fill(refusal));
    await t.rejects(bucket.put('a', streamed), message);
    t.equal(seen.requests, requests);
  }
});

t.test('variables may end in a line end', async (t) => {
  const { bucket, seen } = await open({ AWS_ACCESS_KEY_ID: 'key\r\n', AWS_SESSION_TOKEN: 'pass\n', AWS_REGION: 'r\n' });
  await bucket.remove('a');
  t.match(seen.login, /Credential=key\/\d+\/r\/.* pass$/);
  await t.rejects(open({ AWS_SECRET_ACCESS_KEY: 'one\ntwo' }), /AWS_SECRET_ACCESS_KEY has a line break/);
});

t.test('requests go through the proxy, except for NO_PROXY', async (t) => {
  const proxy = await openProxy(t);
  const { bucket } = await open(through(proxy.url), ['503 SlowDown']);
  await bucket.put('a', streamed);
  const chunks: Uint8Array[] = [];
  await bucket.get('a', (chunk) => chunks.push(chunk));
  t.ok(Buffer.concat(chunks).equals(whole));
  for await (const keys of bucket.list('a b+/')) t.strictSame(keys, []);
  t.match(proxy.seen.splice(0), [/^PUT/, /^PUT/, /^GET/, /prefix=a%20b%2B%2F/]);
  await (await open({ ...through(proxy.url), NO_PROXY: '127.0.0.1' })).bucket.remove('a');
  t.strictSame(proxy.seen, []);
  proxy.refusal = 407;
  await t.rejects(bucket.remove('a'), /s3:\/\/shop.*407.*password in HTTP_PROXY/);
  proxy.refusal = 403;
  const secure = (await open(through(proxy.url), [], 'https')).bucket;
  await t.rejects(secure.put('a', streamed), /the proxy .* 403.*NO_PROXY/);
  proxy.refusal = 'silent';
  const refused = t.rejects(secure.remove('a'), /was closed/);
  const ended = once(await proxy.tunnel(), 'end');
  secure.close();
  await Promise.all([refused, ended]);
});

t.test('a role is assumed through the proxy', async (t) => {
  const proxy = await openProxy(t);
  const config = `[profile keys]\naws_access_key_id=key\naws_secret_access_key=secret
[profile role]\nsource_profile=keys\nrole_arn=arn:aws:iam::1:role/taskd\n`;
  const folder = t.testdir({ config, credentials: '' });
  Object.assign(process.env, {
    ...{ AWS_CONFIG_FILE: `${folder}/config`, AWS_SHARED_CREDENTIALS_FILE: `${folder}/credentials` },
    ...{ AWS_PROFILE: 'role', AWS_ENDPOINT_URL_STS: (await open()).endpoint },
  });
  const { bucket, seen } = await open({ ...through(proxy.url), AWS_ACCESS_KEY_ID: '' });
  await bucket.remove('a');
  t.match(proxy.seen, [/^POST/, /^DELETE/]);
  t.match(seen.login, /Credential=role\//);
});
