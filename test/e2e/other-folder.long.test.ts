/**
 * An operator adopts an empty data folder, and later the first one again.
 * Schedulers, workers and clients continue throughout.
 */
import { renameSync } from 'node:fs';
import { join } from 'node:path';
import { runProgram, startTaskd } from '../../scripts/support/programs.js';
import { silentLogger } from '../../src/base/logger.js';
import { ErrorCode, isTaskdError, TaskdClient } from '../../src/client/client.js';
import { Worker } from '../../src/worker/worker.js';
import { temporaryFolder } from '../support/broker-node.js';
import t from '../support/tap.js';

const common = ['--admin-port', '0', '--log-format', 'json'];

t.test('a scheduler, a worker and a client follow the broker to another data folder and back', async (t) => {
  const folder = temporaryFolder(t);
  const at = (name: string): string => join(folder, name);
  const names = await startTaskd(['--role=nameserver', '--data', at('n'), '--listen', '127.0.0.1:0', ...common]);
  t.teardown(() => names.program.stop('SIGKILL'));
  const others = ['--name-servers', names.listen, ...common];
  const data = at('data');
  const argv = (listen: string): string[] => ['--role=broker', '--data', data, '--listen', listen, ...others];
  const broker = (listen: string) => startTaskd(argv(listen));
  const adopted = async (listen: string): ReturnType<typeof broker> => {
    const refused = await runProgram('taskd', argv(listen));
    t.equal(refused.code, 8);
    const command = /"taskctl (cluster adopt \w+)"/.exec(refused.err)![1]!;
    const health = await runProgram('taskctl', ['--server', names.listen, 'cluster', 'health']);
    t.match(health, { code: 1, out: new RegExp(command) });
    t.match(await runProgram('taskctl', ['--server', names.listen, ...command.split(' ')]), { code: 0 });
    return broker(listen);
  };
  const right = await broker('127.0.0.1:0');
  const scheduler = await startTaskd(['--role=scheduler', '--listen', '127.0.0.1:0', ...others]);
  t.teardown(() => scheduler.program.stop('SIGKILL'));

  const options = { servers: names.listen, logger: silentLogger };
  const started: string[] = [];
  let finish = (_result: string): void => {};
  const worker = new Worker({
    ...options,
    app: 'a',
    processors: {
      work: (text: string) => `${text} done`,
      wait: (text: string) => {
        started.push(text);
        return new Promise<string>((resolve) => {
          finish = resolve;
        });
      },
    },
  });
  await worker.start();
  t.teardown(() => worker.stop());
  const client = new TaskdClient(options);
  t.teardown(() => client.close());
  const run = async (text: string): Promise<unknown> => {
    const { id } = await client.runs.submit('a', { processor: 'work', arguments: text });
    return (await client.runs.result(id, 60_000)).value;
  };

  t.equal(await run('first'), 'first done');
  await client.jobs.put('a', 'nightly', { processor: 'work', cron: '0 3 * * *' });
  const { id } = await client.runs.submit('a', { processor: 'wait', arguments: 'long', retry: { attemptsMax: 1 } });
  const long = client.runs.result(id, 300_000);
  long.catch(() => {});
  while (started.length === 0) await new Promise(setImmediate);
  await client.topics.create('words', { partitions: 1 });
  const producer = client.producer();
  const words: string[] = [];
  const consumers = [client.consumer({ topics: ['words'], from: 'earliest' })];
  consumers.push(client.consumer({ topics: ['words'], from: 'earliest', group: 'g' }));
  for (const [i, consumer] of consumers.entries()) {
    void consumer.run((record) => {
      words.push(`${i} ${record.value}`);
    });
  }
  const send = async (word: string): Promise<void> => {
    // The first record after a change can fail, because it was meant for the topic in the other folder.
    for (;;) {
      try {
        await producer.send('words', { value: word });
        break;
      } catch (error) {
        if (!isTaskdError(error, ErrorCode.NOT_FOUND)) throw error;
      }
    }
    while (words.filter((each) => each.endsWith(word)).length < consumers.length) await new Promise(setImmediate);
  };
  await send('one');
  await consumers[1]!.commit();

  await right.program.stop('SIGTERM');
  renameSync(data, at('right'));
  const empty = await adopted(right.listen);
  // In the empty folder, this app gets the id that the app `a` has in the right one.
  const newcomer = new TaskdClient(options);
  t.teardown(() => newcomer.close());
  await newcomer.runs.submit('b', { processor: 'work', arguments: 'b' });
  t.equal(await run('second'), 'second done');
  t.match(await newcomer.apps.stats('b'), { submittedTotal: 1 });
  await t.rejects(client.jobs.get('a', 'nightly'), { code: ErrorCode.NOT_FOUND });
  await newcomer.topics.create('words', { partitions: 1 });
  await send('two');
  finish('at last');

  await empty.program.stop('SIGTERM');
  renameSync(data, at('empty'));
  renameSync(at('right'), data);
  const again = await adopted(right.listen);
  t.teardown(() => again.program.stop('SIGKILL'));
  t.match(await long, { state: 'SUCCEEDED', value: 'at last' });
  t.same(started, ['long'], 'the run did not start again');
  t.equal(await run('third'), 'third done');
  t.match(await client.jobs.get('a', 'nightly'), { cron: '0 3 * * *' });
  await send('three');
  t.same(words.sort(), ['0 one', '0 three', '0 two', '1 one', '1 three', '1 two'], 'each record is read once');

  const errors = scheduler.program.lastLines.filter((line) => /"level":"error".*folder/.test(line));
  t.match(errors, [/now has a different data folder/, /now has a different data folder/]);
  t.equal(errors.length, 2, 'one error for each change');
  // While the broker still runs, because the consumer waits until it has left its group.
  await client.close();
});
