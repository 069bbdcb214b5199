import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { ErrorCode } from '../../../src/base/errors.js';
import { silentLogger } from '../../../src/base/logger.js';
import { parseKafkaUrl } from '../../../src/programs/hosting/kafka-url.js';
import { nodeRuntime } from '../../../src/runtime/node/node-runtime.js';
import { usedApis, versionProblem } from '../../../src/server/kafka/api-versions.js';
import { kafkaCluster } from '../../../src/server/kafka/open-kafka.js';
import t from '../../support/tap.js';

/** A recent Kafka without the requests for logins. `changes` has other ranges by key; an empty one removes the request. */
function offered(changes: Record<number, number[]>) {
  return usedApis.flatMap(([, apiKey]) => {
    const [minVersion, maxVersion = 0] = changes[apiKey] ?? [0, 20];
    return minVersion === undefined ? [] : { apiKey, minVersion, maxVersion };
  });
}

t.test('an old Kafka is told apart from a broker that lacks a request', async (t) => {
  const problem = (changes: Record<number, number[]>) => versionProblem(offered(changes), false);
  t.equal(problem({}), undefined);
  t.match(problem({ 0: [0, 9], 1: [0, 15] }), /^is older than Kafka 3.7/);
  t.match(problem({ 0: [0, 8], 1: [0, 11], 3: [0, 9] }), /^is older than Kafka 3.7/);
  t.match(problem({ 1: [4, 13] }), /^lacks version 16 of Fetch \(it has 4 to 13\)/);
  t.match(problem({ 1: [0, 15] }), /^lacks version 16 of Fetch/);
  t.match(
    problem({ 0: [7, 9], 1: [10, 12], 21: [] }),
    /version 13 of Fetch \(it has 10 to 12\), DeleteRecords \(not offered\); use a service/,
  );
  t.match(problem({ 0: [10, 20] }), /version 9 of Produce \(it has 10 to 20\); update taskd/);
  t.match(versionProblem(offered({}), true), /SaslHandshake \(not offered\)/);
});

t.test('versions are checked before the login', async (t) => {
  const keys: number[] = [];
  const server = createServer((socket) =>
    socket.on('data', (request: Buffer) => {
      keys.push(request.readInt16BE(4));
      // UNSUPPORTED_VERSION in the format of version 0, with the range 0 to 2 for ApiVersions.
      const body = Buffer.from('002300000001001200000002', 'hex');
      socket.write(Buffer.concat([Buffer.from([0, 0, 0, 4 + body.length]), request.subarray(8, 12), body]));
    }),
  ).listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.teardown(() => server.close());
  const url = parseKafkaUrl(`kafka://127.0.0.1:${(server.address() as AddressInfo).port}?sasl=plain&user=me`);
  const cluster = await kafkaCluster(nodeRuntime(silentLogger), url, 0, { TASKD_KAFKA_PASSWORD: 'x' });
  await t.rejects(
    cluster.connect(true).finally(() => cluster.close()),
    { code: ErrorCode.UNSUPPORTED_VERSION, message: /lacks version 3 of ApiVersions/ },
  );
  t.strictSame(keys, [18]);
});
