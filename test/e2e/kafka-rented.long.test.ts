/** taskd on a real Kafka that behaves like a rented one: it refuses topic settings, and requires short-lived tokens. */
import { generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import Provider from 'oidc-provider';
import { AuditedLoad } from '../../scripts/e2e/kafka/audited-load.js';
import { fetchJars, kafkaProblem, LocalKafka } from '../../scripts/e2e/kafka/local-kafka.js';
import { Program, root, runProgram, whenReady } from '../../scripts/support/programs.js';
import { poll } from '../support/poll.js';
import t, { type Test } from '../support/tap.js';
import { compileCapPolicy } from './kafka-limits.js';
import { connected } from './kafka-logs.js';

const problem = kafkaProblem();
if (problem !== undefined) throw new Error(problem);
await fetchJars();
const folder = mkdtempSync(join(tmpdir(), 'taskd-rented-kafka-'));
t.teardown(() => rmSync(folder, { recursive: true, force: true }));

const secret = 'the-client-secret';
const tokenSeconds = 8;
/** The tokens of each client. */
const issued: Record<string, string[]> = { direct: [], command: [], stranger: [] };
/** The clients for which the issuer is down. */
const down = new Set<string>();
const server = createServer().listen(0, '127.0.0.1');
await once(server, 'listening');
t.teardown(() => server.close().closeAllConnections());
const issuer = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
const provider = new Provider(issuer, {
  clients: Object.keys(issued).map((client_id) => ({
    ...{ client_id, client_secret: secret },
    ...{ grant_types: ['client_credentials'], redirect_uris: [], response_types: [] },
  })),
  jwks: { keys: [generateKeyPairSync('rsa', { modulusLength: 2048 }).privateKey.export({ format: 'jwk' })] },
  cookies: { keys: ['a key'] },
  ttl: { ClientCredentials: tokenSeconds },
  features: {
    devInteractions: { enabled: false },
    clientCredentials: { enabled: true },
    resourceIndicators: {
      defaultResource: () => 'urn:kafka',
      getResourceServerInfo: (_context, _resource, { clientId }) => ({
        scope: 'kafka',
        audience: clientId === 'stranger' ? 'other' : 'kafka',
        accessTokenFormat: 'jwt',
      }),
    },
  },
});
provider.use(async (context, next) => {
  await next();
  const token = (context.body as { access_token?: string } | undefined)?.access_token;
  if (token === undefined) return;
  const { clientId } = context['oidc'].client;
  if (down.has(clientId)) Object.assign(context, { status: 503, body: {} });
  else issued[clientId]!.push(token);
});
server.on('request', provider.callback());

compileCapPolicy(folder);
const oauth = 'org.apache.kafka.common.security.oauthbearer';
const listener = 'listener.name.oauth.oauthbearer';
const kafka = await LocalKafka.start({
  ...{ nodes: 1, isBrief: true, classes: folder, listeners: { OAUTH: 'SASL_PLAINTEXT' } },
  javaOptions: [`-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=${issuer}/jwks`],
  properties: {
    'create.topic.policy.class.name': 'Cap',
    'log.index.size.max.bytes': '65536',
    'listener.name.oauth.sasl.enabled.mechanisms': 'OAUTHBEARER',
    [`${listener}.sasl.jaas.config`]: `${oauth}.OAuthBearerLoginModule required;`,
    [`${listener}.sasl.server.callback.handler.class`]: `${oauth}.OAuthBearerValidatorCallbackHandler`,
    // With this, Kafka closes a connection whose token has expired.
    [`${listener}.connections.max.reauth.ms`]: '3600000',
    'sasl.oauthbearer.jwks.endpoint.url': `${issuer}/jwks`,
    'sasl.oauthbearer.expected.audience': 'kafka',
    'sasl.oauthbearer.expected.issuer': issuer,
    'sasl.oauthbearer.clock.skew.seconds': '0',
  },
});
t.teardown(() => kafka.stop());

const script = join(folder, 'token.mjs');
writeFileSync(
  script,
  `const headers = { authorization: 'Basic ' + btoa('command:' + process.env.CLIENT_SECRET) };
  const body = new URLSearchParams({ grant_type: 'client_credentials' });
  const token = (await (await fetch('${issuer}/token', { method: 'POST', headers, body })).json()).access_token;
  console.error('got', token);
  if (token === undefined) process.exit(1);
  console.log(token);`,
);
const fromIssuer = (client: string): string => `token-url=${issuer}/token&user=${client}&scope=kafka`;
const fromCommand = `token-command=${encodeURIComponent(`"${process.execPath}" "${script}"`)}`;
const environment = { TASKD_KAFKA_PASSWORD: secret, CLIENT_SECRET: secret };

function flags(prefix: string, login: string): string[] {
  const url = `kafka://localhost:${kafka.ports['OAUTH']}/${prefix}?replicas=1&sasl=oauthbearer&extensions=pool=1&${login}`;
  return [
    ...['standalone', '--log', url, '--shards', '2', '--data', join(folder, prefix)],
    ...['--port', '0', '--admin-port', '0', '--log-format', 'json', '--log-level', 'debug'],
  ];
}

function checkNoSecret(t: Test, output: string): void {
  const secrets = [secret, ...Object.values(issued).flatMap((tokens) => tokens.flatMap((each) => each.split('.')))];
  t.notOk(
    secrets.some((each) => output.includes(each)),
    'no part of a token, and no secret, is in the output',
  );
}

async function testLoad(t: Test, client: string, login: string): Promise<void> {
  const program = new Program('taskd', join(root, 'bin', 'taskd.cjs'), flags(`fixed-${client}`, login), environment);
  t.teardown(() => program.stop('SIGKILL'));
  const lines: string[] = [];
  program.waitFor('its end', (line) => void lines.push(line)).catch(() => {});
  const load = new AuditedLoad([await whenReady(program)]);
  await load.start(50);
  const tokens = issued[client]!;
  // By the third renewal, the token with which the load began has expired.
  const renewed = tokens.length + 3;
  await poll(() => tokens.length >= renewed);
  await load.flowing();
  t.equal(lines.filter((line) => /"warn".*segment.bytes/.test(line)).length, 1, 'the refused setting is logged once');
  down.add(client);
  // On a busy machine, a request can also fail for another reason, before any renewal has met the outage.
  const isOfOutage = (line: string): boolean => /"reason":"[^"]*( 503|exit code 1)/.test(line);
  await poll(() => lines.some((line) => line.includes('a request to Kafka has failed') && isOfOutage(line)));
  down.delete(client);
  await load.flowing();
  await load.audit({ check: (isRight, finding) => void t.ok(isRight, `${client}: ${finding}`) }, true);
  t.has(await program.stop(), { code: 0 });
  t.match(lines.join('\n'), /was not renewed/);
  checkNoSecret(t, lines.join('\n'));
}

await t.test('a load goes on through three renewals, and resumes after an outage of the issuer', async (t) => {
  await Promise.all([testLoad(t, 'direct', fromIssuer('direct')), testLoad(t, 'command', fromCommand)]);
});

await t.test('a wrong login fails the start, with a remedy', async (t) => {
  const cases = [
    [fromIssuer('direct'), { TASKD_KAFKA_PASSWORD: 'wrong' }, /401 invalid_client for the client "direct"/],
    [fromIssuer('stranger'), {}, /Kafka refuses taskd's token \(invalid_token\): check .* audience/],
    [fromCommand, { CLIENT_SECRET: 'wrong' }, /token-command= ended with exit code 1/],
  ] as const;
  const checks = cases.map(async ([login, more, remedy], at) => {
    const { code, out, err } = await runProgram('taskd', flags(`wrong${at}`, login), {
      environment: { ...environment, ...more },
    });
    t.not(code, 0);
    t.match(err, remedy);
    checkNoSecret(t, out + err);
  });
  await Promise.all(checks);
});

await t.test('topics do without the settings that Kafka refuses, if that is safe', async (t) => {
  const cluster = await connected(t, kafka.url('cap8388608-fixed'));
  const { logs } = await cluster.open('taskd.jobs', { partitions: 1 });
  t.equal(logs[0]!.partition.messageBytesMax, 8_388_608);
  await t.rejects(
    cluster.open('taskd.brief', { partitions: 1 }),
    /refuses retention.ms=-1, and its own value 604800000/,
  );
});
