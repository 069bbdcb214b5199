/** The first call of a new client ends as usual, whichever answer of the servers is late or lost. */
import type { TaskdError } from '../../src/client/client.js';
import { Discovery } from '../../src/discovery/discovery.js';
import { type Net, NetError } from '../../src/runtime/net.js';
import type { Runtime } from '../../src/runtime/runtime.js';
import { elapse } from '../../src/runtime/waiting.js';
import { Worker } from '../../src/worker/worker.js';
import t from '../support/tap.js';
import { Cluster, chosen, fixed, record } from './public-calls.js';

/** Decides about each piece of data that arrives: it is held until the promise resolves, or its connection is cut. */
type Fault = (runtime: Runtime) => Promise<void> | 'cut' | undefined;
type Call = (cluster: Cluster, runtime: Runtime) => Promise<unknown>;

function withFault(runtime: Runtime, fault: Fault): Runtime {
  const dial: Net['dial'] = async (...target) => {
    const connection = await runtime.net.dial(...target);
    const start = connection.start.bind(connection);
    let cut: Error | undefined;
    let isClosed = false;
    connection.start = (events) =>
      start({
        data: (chunk) => {
          const verdict = fault(runtime);
          if (verdict === undefined) return events.data(chunk);
          if (verdict === 'cut') {
            cut = new NetError('ECONNRESET', 'read ECONNRESET');
            return connection.reset();
          }
          const copy = Buffer.from(chunk);
          void verdict.then(() => runtime.clock.timer(0, () => isClosed || events.data(copy)));
        },
        end: () => events.end(),
        drained: () => events.drained(),
        closed: (error) => {
          isClosed = true;
          events.closed(cut ?? error);
        },
      });
    return connection;
  };
  return { ...runtime, net: { dial, listen: (...all) => runtime.net.listen(...all), regions: runtime.net.regions } };
}

const faults: Record<string, (answers: number) => Fault> = {
  stall: (answers) => {
    let stall: Promise<void> | undefined;
    return ({ clock }) => (answers-- > 0 ? undefined : (stall ??= elapse(clock, 4_000)));
  },
  cut: (answers) => () => (answers-- === 0 ? 'cut' : undefined),
};

const options = (cluster: Cluster, runtime: Runtime) => ({ servers: [cluster.addressOf('n')], runtime });
const userOf = (cluster: Cluster, runtime: Runtime) => cluster.user(20_000, undefined, runtime);
const calls: Record<string, Call> = {
  'client.nodes': (...at) => userOf(...at).client.nodes(),
  'consumer.run': (...at) =>
    userOf(...at)
      .client.consumer({ topics: ['topic'], from: 'earliest', stopAtEnd: true })
      .run(() => {}),
  'consumer.run in a group': async (cluster, runtime) => {
    await cluster.user(20_000).producer.send('topic', record);
    const consumer = userOf(cluster, runtime).client.consumer({ topics: ['topic'], group: 'g', from: 'earliest' });
    await new Promise((resolve, reject) => consumer.run(resolve).catch(reject));
    await consumer.close();
  },
  'runs.watch': (...at) =>
    userOf(...at)
      .client.runs.watch(at[0].id)
      [Symbol.asyncIterator]()
      .next(),
  'registry.list': (...at) => new Discovery(options(...at)).registry.list(),
  'registry.known': (...at) => new Discovery(options(...at)).registry.known('service'),
  'service.known': (...at) => new Discovery(options(...at)).service('service').known,
  'worker.start': (...at) => new Worker({ ...options(...at), app: 'other', processors: { p: () => {} } }).start(),
};
for (const [name, call] of [chosen, ...Object.values(fixed)].flatMap((table) => Object.entries(table))) {
  calls[name] = (...at) => {
    const user = userOf(...at);
    return call(user.client, user);
  };
}

/** Makes the call in a new process. */
async function outcome(cluster: Cluster, call: Call, fault: Fault): Promise<string> {
  const host = cluster.host('user');
  host.start(() => {});
  const ending = call(cluster, withFault(host.runtime, fault)).then(
    () => 'ok',
    (error: TaskdError) => error.codeName ?? error.message,
  );
  const waiting = elapse(host.runtime.clock, 40_000).then(() => 'waits');
  return cluster.finish(Promise.race([ending, waiting])).finally(() => host.kill());
}

/** Calls that remove something come late, so that the others find it. */
const rank = (name: string): number =>
  [/\.(cancel|erase|remove)/, /(apps|topics).remove/].filter((it) => it.test(name)).length;
const names = Object.keys(calls).sort((a, b) => rank(a) - rank(b));

async function outcomes(newFault: () => Fault): Promise<string[]> {
  const cluster = await Cluster.open();
  const all: string[] = [];
  for (const name of names) all.push(`${name}: ${await outcome(cluster, calls[name]!, newFault())}`);
  return all;
}

let usual: string[] | undefined;

// Ten answers cover the first exchanges with a name server, a scheduler and a broker.
for (let passed = 0; passed < 10; passed++) {
  for (const [kind, fault] of Object.entries(faults)) {
    t.test(`a ${kind} after ${passed} answers`, async (t) => {
      usual ??= await outcomes(() => () => undefined);
      const seen = await outcomes(() => fault(passed));
      t.same(
        seen.flatMap((each, i) => (each === usual![i] ? [] : `${each}, instead of ${usual![i]}`)),
        [],
      );
    });
  }
}

t.test('a name server that always needs more than a second is reached', async (t) => {
  t.equal(await outcome(await Cluster.open(), calls['topics.list']!, ({ clock }) => elapse(clock, 1_200)), 'ok');
});
