import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { silentLogger } from '../../../../src/base/logger.js';
import { readConfig } from '../../../../src/programs/hosting/config.js';
import type { Flags } from '../../../../src/programs/hosting/given-settings.js';
import { parseKafkaUrl } from '../../../../src/programs/hosting/kafka-url.js';
import { kafkaSettings } from '../../../../src/server/kafka/open-kafka.js';
import { ManualClock } from '../../../support/manual-clock.js';
import t from '../../../support/tap.js';

const runtime = { clock: new ManualClock(), logger: silentLogger };

t.test('a URL has servers, a prefix and options', async (t) => {
  t.has(parseKafkaUrl('kafka://a'), {
    servers: [{ host: 'a', port: 9092 }],
    prefix: 'taskd',
    replicas: 3,
    hasTls: false,
  });
  t.has(parseKafkaUrl('kafka://a:1, [::1]:2/shop/?replicas=1&sasl=SCRAM-SHA-512&user=me+you%40x&ca=/ca.pem'), {
    servers: [{ port: 1 }, { host: '::1', port: 2 }],
    ...{ prefix: 'shop', replicas: 1, hasTls: true, files: { ca: '/ca.pem' } },
    login: { mechanism: 'SCRAM-SHA-512', username: 'me+you@x' },
  });
  const oauth = 'kafka://a?sasl=oauthbearer&user=me&token-url=https://b/token&scope=a%20b&extensions=x=1,y=a=b';
  t.strictSame(parseKafkaUrl(oauth).login, {
    mechanism: 'OAUTHBEARER',
    extensions: { x: '1', y: 'a=b' },
    source: { url: 'https://b/token', clientId: 'me', fields: { scope: 'a b' } },
  });
});

t.test('wrong settings are refused with a remedy, and without the password', async (t) => {
  const log = 'kafka://a';
  const cases: [Flags, RegExp][] = [
    [{ log: 'debug' }, /--log-level/],
    [{ log: 'kafka://' }, /not the address of a Kafka broker/],
    [{ log: 'kafka://me:hunter2@a' }, /TASKD_KAFKA_PASSWORD/],
    [{ log: 'kafka://me:hun/ter2@a' }, /TASKD_KAFKA_PASSWORD/],
    [{ log: 'kafka://a?sasl=plain&password=hunter2' }, /TASKD_KAFKA_PASSWORD/],
    [{ log: 'kafka://a?sasl.password=hunter2' }, /no option "sasl.password"/],
    [{ log: 'kafka://a/x/y' }, /the prefix/],
    [{ log: 'kafka://a?ssl=true' }, /no option "ssl": use replicas, tls/],
    [{ log: 'kafka://a?sasl=plain' }, /sasl= needs user=/],
    [{ log: 'kafka://a?sasl=oauthbearer' }, /either token-url= or token-command=/],
    [{ log: 'kafka://a?token-command=x' }, /token-command= needs sasl=oauthbearer/],
    [{ log: 'kafka://a?sasl=oauthbearer&token-command=x&scope=s' }, /scope= has no effect/],
    [{ log: 'kafka://a?sasl=oauthbearer&token-command=x&extensions=a_b=c' }, /only letters/],
    [{ log: 'kafka://a?sasl=oauthbearer&token-url=https://b' }, /needs user=/],
    [{ log: 'kafka://a?sasl=oauthbearer&user=me&token-url=http://b' }, /use https/],
    [{ log: 'kafka://a?sasl=oauthbearer&user=me&token-url=b' }, /token endpoint/],
    [{ log: 'kafka://a?sasl=oauthbearer&user=me&token-url=https://me:hunter2@b' }, /TASKD_KAFKA_PASSWORD/],
    [{ log: 'kafka://a?sasl=oauthbearer&user=me&token-url=https://b&client_secret=hunter2' }, /no option/],
    [{ log: 'kafka://a?replicas=0' }, /replicas= is wrong/],
    [{ log: 'kafka://a?tls=false&ca=x' }, /certificates need TLS/],
    [{ log, role: 'nameserver,broker' }, /replaces the broker/],
    [{ role: 'nameserver,scheduler,artifacts' }, /add --log/],
    [{ log, listen: '0.0.0.0:7400' }, /taskd keys DIR/],
    [{ log, keys: 'keys' }, /TLS and tokens are off/],
    [{ keys: 'keys', security: 'on' }, /add --log/],
  ];
  for (const [flags, remedy] of cases) {
    const error = t.throws(
      () => readConfig('roles', { role: 'nameserver,scheduler', ...flags }, {}, '/'),
      remedy,
    ) as Error;
    t.notMatch(error.message, /ter2/);
  }
  t.strictSame(readConfig('standalone', { log }, { TASKD_KAFKA_PASSWORD: 'x' }, '/').roles, [
    'nameserver',
    'scheduler',
    'artifacts',
  ]);
});

t.test('a password file may come from any editor', async (t) => {
  const file = join(t.testdir(), 'password');
  const url = parseKafkaUrl(`kafka://a?sasl=plain&user=me&password-file=${file}`);
  t.throws(() => kafkaSettings(runtime, url, {}), /ENOENT.*password-file=/);
  for (const bytes of [
    'pä ss',
    'pä ss\n',
    'pä ss\r',
    'pä ss\n\n ',
    '\ufeffpä ss\r\n',
    Buffer.from('\ufeffpä ss\r\n', 'utf16le'),
    Buffer.from('\ufeffpä ss\r\n', 'utf16le').swap16(),
  ]) {
    writeFileSync(file, bytes);
    t.has(kafkaSettings(runtime, url, {}).sasl, { password: 'pä ss' });
  }
  t.throws(() => kafkaSettings(runtime, parseKafkaUrl(`kafka://a?ca=${file}`), {}), /not a plain PEM file/);
  writeFileSync(file, 'pä ss', 'latin1');
  t.throws(() => kafkaSettings(runtime, url, {}), /password-file=\) is not text: save it as UTF-8/);
  t.throws(() => kafkaSettings(runtime, parseKafkaUrl('kafka://a?sasl=plain&user=me'), {}), /has no password/);
});

t.test('an error about the URL shows neither the token command nor the query of the issuer', async (t) => {
  for (const [option, remedy] of [
    [`token-command=get "a" 'b' --key hush && cat hush`, /token-command=…": .* write %26/],
    ['token-url=https://id.example/token?key=hush&nonsense=1', /token-url=https:..id.example.token\?…&/],
  ] as const) {
    const read = () => readConfig('standalone', { log: `kafka://k:9092?sasl=oauthbearer&${option}` } as Flags, {}, '/');
    t.throws(read, { message: remedy });
    t.throws(read, { message: /^(?!.*hush)/s });
  }
});
