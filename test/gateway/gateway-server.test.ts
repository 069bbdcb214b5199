import { silentLogger } from '../../src/base/logger.js';
import { type AdminCalls, GatewayServer } from '../../src/gateway/gateway-server.js';
import { Warnings } from '../../src/gateway/warnings.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import { answersToLargeBody } from '../support/large-bodies.js';
import t from '../support/tap.js';
import { accessToken, post } from './mock-executor.js';

t.test("a callback that can't be stored gets no answer, so that pyxxl repeats it", async (t) => {
  const { clock } = nodeRuntime(silentLogger);
  const refuse = (): Promise<void> => Promise.reject(new Error('no scheduler'));
  const calls: AdminCalls = { register: refuse, remove: () => {}, callbacks: refuse };
  const server = new GatewayServer(clock, calls, accessToken, new Warnings(clock, silentLogger, accessToken));
  t.teardown(() => server.close());
  const url = `http://127.0.0.1:${(await server.listen({ host: '127.0.0.1', port: 0 })).port}/api`;
  await t.rejects(post(`${url}/callback`, [{ logId: 1, handleCode: 200 }]));
  const registration = { registryGroup: 'EXECUTOR', registryKey: 'shop', registryValue: 'http://127.0.0.1:1/' };
  t.same(await post(`${url}/registry`, registration), { code: 500, msg: 'no scheduler' });
  for (const answer of await answersToLargeBody(`${url}/callback`, 2 ** 25, `XXL-JOB-ACCESS-TOKEN: ${accessToken}`)) {
    t.match(answer, /"code":500.*more than 16777216 bytes/, 'a body that is too large does get an answer');
  }
});
