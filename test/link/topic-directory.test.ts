import { ErrorCode, Retry, TaskdError } from '../../src/base/errors.js';
import { TopicDirectory } from '../../src/link/topic-directory.js';
import type { Caller } from '../../src/net/rpc/caller.js';
import type { Address } from '../../src/runtime/net.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import { MemoryLogger } from '../support/rpc-pair.js';
import t from '../support/tap.js';

const here: Address = { host: '127.0.0.1', port: 1 };
const there: Address = { host: '127.0.0.1', port: 2 };

/** Brokers whose answers come from the test. A thrown error is an error answer. */
function directory(answer: (address: Address, request: unknown) => unknown) {
  const asked: { port: number; request: unknown }[] = [];
  const callers = {
    to: (address: Address) =>
      ({
        call: async (_method: unknown, request: unknown) => {
          asked.push({ port: address.port, request });
          return { message: answer(address, request), payload: new Uint8Array(0) };
        },
      }) as unknown as Caller,
  };
  const reports: string[] = [];
  const source = {
    brokers: async () => [here, there],
    report: ({ port }: Address, error?: unknown) => void reports.push(`${port} ${error ?? 'answered'}`),
  };
  return { topics: new TopicDirectory(nodeRuntime(new MemoryLogger()), callers, source), asked, reports };
}

const topic = (leaders: unknown[]) => ({ topicId: 5, name: 'a', partitions: leaders.length, leaders });

t.test('a name is looked up once, and an unknown one gives NOT_FOUND', async (t) => {
  const { topics, asked } = directory((_address, request) => {
    const { names } = request as { names: string[] };
    return { topics: names[0] === 'a' ? [topic([here])] : [] };
  });
  t.match(await topics.named('a'), { topicId: 5, leaders: [here] });
  t.match(await topics.named('a'), { topicId: 5 });
  t.equal(asked.length, 1);
  t.same(topics.leader(5, 0), here);
  await t.rejects(topics.named('b'), { code: ErrorCode.NOT_FOUND });
  topics.close();
});

t.test('the lookup is repeated while name servers are starting', async (t) => {
  let isUp = false;
  const callers = { to: () => ({ call: async () => ({ message: { topics: [topic([here])] } }) }) as unknown as Caller };
  const brokers = async () => {
    if (isUp) return [here];
    isUp = true;
    throw new TaskdError(ErrorCode.NOT_SENT, 'no name server answers', { retry: Retry.OTHER });
  };
  const topics = new TopicDirectory(nodeRuntime(new MemoryLogger()), callers, { brokers });
  t.match(await topics.named('a'), { topicId: 5 });
  topics.close();
});

t.test('another broker is asked if one is unavailable, but not after a final answer', async (t) => {
  const away = directory((address) => {
    if (address.port === here.port) throw new TaskdError(ErrorCode.NOT_SENT, 'away');
    return { topics: [topic([there])] };
  });
  t.match(await away.topics.named('a'), { leaders: [there] });
  t.same(
    away.asked.map(({ port }) => port),
    [1, 2],
  );
  t.same(away.reports, ['1 TaskdError: away', '2 answered'], 'results are reported to the source of the brokers');
  const final = directory(() => {
    throw new TaskdError(ErrorCode.FORBIDDEN, 'no');
  });
  await t.rejects(final.topics.named('a'), { code: ErrorCode.FORBIDDEN });
  t.equal(final.asked.length, 1);
});

t.test('a missing leader is looked up until there is one, and listeners are called', async (t) => {
  let answers = 0;
  const { topics } = directory(() => ({ topics: [topic(++answers < 3 ? [{}] : [there])] }));
  await new Promise<void>((resolve) => {
    const stop = topics.onChange(() => {
      if (topics.leader(5, 0) === undefined) return;
      stop();
      resolve();
    });
    t.equal(topics.leader(5, 0), undefined);
  });
  t.same(topics.leader(5, 0), there);
  t.equal(answers, 3);
  topics.close();
});

t.test('a lookup rejects at its deadline with the last error', async (t) => {
  const { topics } = directory(() => {
    throw new TaskdError(ErrorCode.NOT_READY, 'starting', { retry: Retry.AFTER, retryAfterMs: 1 });
  });
  const method = { id: 1 } as never;
  await t.rejects(topics.ask(method, {}, 500), { code: ErrorCode.NOT_READY, message: 'starting' });
  topics.close();
});

t.test('a lookup of too many topics is split into several requests', async (t) => {
  const { topics, asked } = directory((_address, request) => {
    const { topicIds } = request as { topicIds: number[] };
    if (topicIds.length > 1_000) throw new TaskdError(ErrorCode.INVALID, 'too many');
    return { topics: topicIds.map((topicId) => ({ topicId, name: `t${topicId}`, partitions: 1, leaders: [here] })) };
  });
  const count = 2_345;
  for (let id = 1; id <= count; id++) topics.leader(id, 0);
  await new Promise<void>((resolve) => {
    const stop = topics.onChange(() => {
      if (topics.known(count) === undefined) return;
      stop();
      resolve();
    });
  });
  for (let id = 1; id <= count; id++) if (topics.leader(id, 0) === undefined) t.fail(`${id} is not known`);
  t.equal(asked.length, 4, 'one request for the first topic, three for the others');
  topics.close();
});

t.test("a failing lookup of one topic doesn't block the others", async (t) => {
  const { topics } = directory((_address, request) => {
    const { topicIds } = request as { topicIds: number[] };
    if (topicIds.includes(1)) throw new TaskdError(ErrorCode.INVALID, 'not this one');
    return { topics: topicIds.map((topicId) => ({ topicId, name: `t${topicId}`, partitions: 1, leaders: [here] })) };
  });
  for (let id = 1; id <= 1_001; id++) topics.leader(id, 0);
  await new Promise<unknown>((resolve) => void topics.onChange(resolve));
  t.same(topics.leader(1_001, 0), here);
  topics.close();
});
