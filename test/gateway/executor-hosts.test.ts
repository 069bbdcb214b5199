import { ExecutorClient } from '../../src/gateway/executor-client.js';
import { baseOf, ExecutorHosts, parseHostRule } from '../../src/gateway/executor-hosts.js';
import { ManualClock } from '../support/manual-clock.js';
import t from '../support/tap.js';
import { accessToken, MockExecutor } from './mock-executor.js';

t.test('rules', async (t) => {
  const rules = ['10.1.0.0/16', 'fd00::/8', '*.jobs.test', 'one.test:80', 'https://10.2.0.1'].map(parseHostRule);
  const hosts = new ExecutorHosts(rules, async (host) => [
    { address: host === 'in.test' ? '10.1.0.9' : '10.9.0.9', family: 4 },
  ]);
  const allowed = [
    'http://10.1.2.3:9',
    'http://[fd00::1]:9',
    'http://a.jobs.test:9',
    'http://one.test',
    'https://10.2.0.1:9',
    'http://in.test:9',
  ];
  for (const url of allowed) t.equal(await hosts.problem(baseOf(url)!), undefined, url);
  for (const url of ['http://10.3.0.1', 'http://xjobs.test', 'http://one.test:81', 'http://10.2.0.1:9']) {
    t.match(await hosts.problem(baseOf(url)!), /is not an allowed host/, url);
  }
  for (const url of ['ftp://a.test', 'a.test:9', 'http://me@a.test', 'http://a.test/?q'])
    t.equal(baseOf(url), undefined);
  for (const rule of ['10.0.0.0/33', '10.0/8', '*', 'a.test/path'])
    t.throws(() => parseHostRule(rule), /give one network/);
});

t.test('each connection is checked, a redirect is not followed, and a call has a time limit', async (t) => {
  const [executor, other] = [await new MockExecutor().listen(), await new MockExecutor().listen()];
  t.teardown(() => [executor, other].map((each) => each.close()));
  const base = new URL(executor.address.replace('127.0.0.1', 'executor.test'));
  const clock = new ManualClock();
  const clientWith = (rule: string): ExecutorClient => {
    const hosts = new ExecutorHosts([parseHostRule(rule)], async () => [{ address: '127.0.0.1', family: 4 }]);
    return new ExecutorClient(clock, base, 'shop', accessToken, hosts.lookupFor(base));
  };
  t.match(await clientWith('127.0.0.2/32').call('beat', {}), { kind: 'unsent', message: /not an allowed host/ });
  t.equal(executor.calls.beat!.length, 0);
  const client = clientWith('127.0.0.1/32');
  t.match(await client.call('beat', {}), { kind: 'reply', code: 200 });
  executor.answers.beat = (response) => response.writeHead(307, { location: `${other.address}beat` }).end();
  t.match(await client.call('beat', {}), { kind: 'unclear', message: /307/ });
  t.equal(other.calls.beat!.length, 0);
  executor.answers.run = () => {};
  const unanswered = client.call('run', {});
  await executor.next('run');
  await clock.advance(3_000);
  t.match(await unanswered, { kind: 'unclear', message: /no answer within/ });
});
