import { ErrorCode, Retry, TaskdClient } from '../../../src/client/client.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import t from '../../support/tap.js';
import { open } from './fake-network.js';

t.test('a wrong option is refused in one sentence that names the right one', async (t) => {
  const { client, network } = open();
  const submit = (submission: unknown): Promise<unknown> => client.runs.submit('shop', submission as never);
  const refusals: [unknown, string | RegExp][] = [
    [{ processor: 'p', delay: 5 }, 'a submission: there is no option delay: did you mean delayMs?'],
    [{ processor: 'p', args: {} }, /did you mean arguments\?$/],
    [{ processor: 'p', timeout: 5 }, /did you mean timeoutMs\?$/],
    [
      { processor: 'p', cron: '* * * * *' },
      'a submission: there is no option cron: this option is only for jobs; see jobs.put',
    ],
    [{ processor: 'p', attempts: 5 }, /write retry: { attemptsMax }$/],
    [{ processor: 'p', colour: 5 }, /no option colour; valid options: processor, arguments/],
    [{ processor: 'p', delayMs: '5' }, /^delayMs is "5"; a whole number from 0/],
    [{ processor: 'p', runAtMs: '2030-01-01' }, /^runAtMs is "2030-01-01": give milliseconds since 1970/],
    [{ processor: 'p', runAtMs: new Date('nonsense') }, /an invalid Date/],
    [{ processor: 'p', runAtMs: 1_893_456_000 }, /^runAtMs is 1893456000, which looks like seconds/],
    [{ processor: 'p', runAtMs: Date.UTC(2999, 0, 1) }, /at most 3660 days are allowed/],
    [{ processor: 'p', retry: 3 }, 'retry is 3: give an object with options such as attemptsMax, delaysMs'],
    [{ processor: 'p', retry: { delaysMs: 1_000 } }, /^retry.delaysMs is 1000: give an array/],
    [{ processor: function greet() {} }, 'the processor is the function greet: give its name as a string'],
    [{ processor: 'greet ' }, /whitespace/],
    [{ processor: 'gr\u200bet' }, /U\+200B/],
    [{}, /the processor is not specified/],
    [null, /^a submission is null: give an object/],
    ['greet', /^a submission is "greet"/],
  ];
  for (const [submission, message] of refusals) {
    await t.rejects(submit(submission), { code: ErrorCode.INVALID, message }, String(message));
  }
  const job = { processor: 'p', tz: 'UTC' } as never;
  await t.rejects(client.jobs.put('shop', 'j', job), { message: /did you mean zone/ });
  await t.rejects(client.jobs.put('shop', 'j', { processor: 'p', paused: 'no' as never }), {
    message: /true or false/,
  });
  await t.rejects(client.runs.list('shop', { states: 'DEAD' as never }), { message: /give an array/ });
  for (const limit of ['2' as never, Number.NaN, -1, 1.5]) {
    await t.rejects(client.runs.list('shop', { limit }), { message: /^limit is .*: give a whole number/ });
    await t.rejects(client.jobs.list('shop', { limit }), { message: /^limit is .*: give a whole number/ });
  }
  for (const timeoutMs of ['500', { timeoutMs: '500' }, null, Number.NaN]) {
    await t.rejects(client.runs.result('1:1' as never, timeoutMs as never), { message: /^timeoutMs is/ });
  }
  const ifAbsent = 'false' as never;
  await t.rejects(client.topics.create('orders', { partitions: 1, ifAbsent }), { message: /^ifAbsent is "false"/ });
  const retryDelaysMs = 1_000 as never;
  await t.rejects(client.topics.create('orders', { partitions: 1, retryDelaysMs }), { message: /give an array/ });
  await t.rejects(client.topics.create('orders', { partition: 3 } as never), { message: /did you mean partitions/ });
  t.same(network.sent, []);
});

t.test('runAtMs can be a Date', async (t) => {
  const { client, network } = open();
  await client.runs.submit('shop', { processor: 'p', runAtMs: new Date(1_234) });
  t.equal(taskd.RunSubmit.decode(network.sent[0]!.record.value!).runAtMs, 1_234);
});

t.test('a client refuses invalid options', async (t) => {
  const refusals: [unknown, RegExp][] = [
    [null, /^TaskdClient is null: give an object with options such as servers/],
    ['127.0.0.1:7400', /^TaskdClient is "127.0.0.1:7400"/],
    [{ server: '127.0.0.1:7400' }, /no option server: did you mean servers\?/],
    [{ servers: 7400 }, /^servers: 7400 is not a valid address: expected host:port/],
    [{ servers: 'localhost' }, /"localhost" is not a valid address/],
    [{ logger: {} }, /has no debug\(\) method: give a pino/],
    [{ discoveryCache: 7 }, /absolute path/],
    [{ deliveryTimeoutMs: '5' }, /deliveryTimeoutMs is "5"/],
  ];
  for (const [options, message] of refusals) {
    t.throws(() => new TaskdClient(options as never), { code: ErrorCode.INVALID, message }, String(message));
  }
  const client = new TaskdClient();
  t.throws(() => client.producer({ linger: 5 } as never), { message: /did you mean lingerMs/ });
  t.throws(() => client.consumer({ topic: 'orders' } as never), { message: /write topics/ });
  t.equal(Retry.AFTER, 4);
  await client.close();
});
