import { ErrorCode, Retry, TaskdError } from '../../../src/base/errors.js';
import { TaskdClient } from '../../../src/client/client.js';
import { replayRulesNewest } from '../../../src/model/replay-rules.js';
import { splitPayload } from '../../../src/model/values/trailer.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import { BatchClass as Classes } from '../../../src/storage/batch/header.js';
import t from '../../support/tap.js';
import { first, open, second } from './fake-network.js';

t.test("submit stores one record, whose offset is the run's id", async (t) => {
  const { client, network } = open();
  const { id } = await client.runs.submit('shop', {
    processor: 'mail',
    arguments: { to: 'a' },
    delayMs: 5,
    priority: 9,
  });
  t.equal(id, '3:40');
  const [sent] = network.sent;
  t.match(sent, { topicId: 9, partition: 3, batchClass: Classes.CLIENT });
  t.equal(sent!.record.type, taskd.RecordType.RUN_SUBMIT);
  const record = taskd.RunSubmit.decode(sent!.record.value!);
  t.match(record, { appId: 7, processor: 'mail', delayMs: 5, priority: 9 });
  t.equal(record.runAtMs ?? undefined, undefined);
  t.equal(Buffer.from(record.arguments).toString(), '{"to":"a"}');
  await client.runs.submit('shop', { processor: 'mail', arguments: Uint8Array.of(1, 2) });
  const { body, types } = splitPayload(taskd.RunSubmit.decode(network.sent[1]!.record.value!).arguments);
  t.same([[...body], types], [[1, 2], '"bytes"']);
  t.equal(
    network.names().filter((name) => name === 'scheduler.resolveApp').length,
    1,
    'the location of the app is cached',
  );
  await client.close();
  t.ok(network.isClosed);
});

t.test('after the data folder of the broker is replaced, submit looks up the app again', async (t) => {
  const places = [
    { appId: 7, shard: 3, jobsTopicId: 9, owner: first },
    { appId: 8, shard: 1, jobsTopicId: 500, owner: first },
  ];
  const { client, network } = open({ 'scheduler.resolveApp': () => ({ ...places[0], rules: replayRulesNewest }) });
  const old = await client.runs.submit('shop', { processor: 'mail' });
  const { send } = network.sender;
  network.sender.send = async (topicId, ...record) => {
    if (topicId === 500) return send(topicId, ...record);
    places.shift();
    throw new TaskdError(ErrorCode.NOT_FOUND, 'no such topic');
  };
  const submitted = client.runs.submit('shop', { processor: 'mail' });
  await network.clock.advance(1_000);
  t.equal((await submitted).id, '1:41');
  t.match(taskd.RunSubmit.decode(network.sent[1]!.record.value!), { appId: 8 });
  network.handlers['scheduler.getRun'] = ({ shard, run }: taskd.GetRunRequest) => ({ run: { shard, run } });
  await client.runs.get(old.id);
  t.match(network.asked.at(-1)!.request, { jobsTopicId: 9 }, 'the first run is not mistaken for one in the new folder');
});

t.test('invalid options are refused before anything is sent', async (t) => {
  const { client, network } = open();
  const submit = (submission: object): Promise<unknown> =>
    client.runs.submit('shop', { processor: 'p', ...submission } as never);
  const refusals: [object, RegExp][] = [
    [{ processor: '' }, /processor is not specified/],
    [{ processor: 'x'.repeat(129) }, /129 bytes; at most 128/],
    [{ processor: 'a\nb' }, /control character/],
    [{ arguments: 'x'.repeat(2 ** 26 - 1) }, /67108865 bytes; at most 67108864/],
    [{ arguments: () => 1 }, /can't have a function/],
    [{ delayMs: -1 }, /delayMs is -1/],
    [{ delayMs: 1.5 }, /whole number/],
    [{ delayMs: 1, runAtMs: 1 }, /both given/],
    [{ priority: 10 }, /priority is 10; a whole number from 0 to 9/],
    [{ timeoutMs: 7 * 86_400_000 + 1 }, /timeoutMs/],
    [{ retry: { attemptsMax: 0 } }, /attemptsMax is 0/],
    [{ retry: { delaysMs: new Array(33).fill(1) } }, /33 entries; at most 32/],
    [{ retry: { delaysMs: [-5] } }, /delaysMs is -5/],
  ];
  for (const [submission, message] of refusals) await t.rejects(submit(submission), { message }, String(message));
  await t.rejects(client.runs.submit('', { processor: 'p' }), { code: ErrorCode.INVALID });
  await t.rejects(client.jobs.put('shop', 'j', { processor: 'p', cron: '* '.repeat(80) }), {
    message: /160 characters/,
  });
  await t.rejects(client.runs.submit('shop', { processor: 'p' }, { delayMs: 5 } as never), {
    message: /two arguments/,
  });
  await t.rejects(client.runs.get('seven'), { message: /"seven" is not a run id/ });
  await t.rejects(client.runs.list('shop', { states: ['ODD' as never] }), { message: /"ODD" is not a run state/ });
  t.same(network.sent, []);
  t.throws(() => new TaskdClient({ servers: ['nonsense'] }), { code: ErrorCode.INVALID });
});

t.test("put waits for the scheduler's decision and rejects with its reason", async (t) => {
  const view = { shard: 3, app: 'shop', name: 'nightly', version: 40, retry: { attemptsMax: 3, delaysMs: [1, 2] } };
  const { client, network } = open({ 'scheduler.getJob': () => ({ job: { ...view, nextFireMs: 99 }, applied: 41 }) });
  const job = await client.jobs.put('shop', 'nightly', { processor: 'p', cron: '0 3 * * *', zone: 'Europe/Rome' });
  t.match(job, { app: 'shop', name: 'nightly', version: 40, attemptsMax: 3, delaysMs: [1, 2], nextFireMs: 99 });
  t.match(network.asked.at(-1)!.request, { shard: 3, appId: 7, name: 'nightly', atLeast: 40, decided: 40 });
  t.match(taskd.JobPut.decode(network.sent[0]!.record.value!), { cron: '0 3 * * *', zone: 'Europe/Rome', appId: 7 });
  network.handlers['scheduler.getJob'] = () => {
    throw new TaskdError(ErrorCode.INVALID, 'the minute field "61" is out of range');
  };
  await t.rejects(client.jobs.put('shop', 'nightly', { processor: 'p', cron: '61 * * * *' }), {
    code: ErrorCode.INVALID,
    message: /minute/,
  });
});

t.test('pause, resume and remove reject for a missing job', async (t) => {
  let exists = true;
  const { client, network } = open({
    'scheduler.getJob': ({ decided }: taskd.GetJobRequest) => {
      if (!exists || (decided != null && network.sent.at(-1)!.record.type === taskd.RecordType.JOB_DELETE)) {
        throw new TaskdError(ErrorCode.NOT_FOUND, 'there is no job');
      }
      return { job: { name: 'j', paused: network.sent.at(-1)?.record.type === taskd.RecordType.JOB_PAUSE } };
    },
  });
  t.ok((await client.jobs.pause('shop', 'j')).paused);
  t.notOk((await client.jobs.resume('shop', 'j')).paused);
  await client.jobs.remove('shop', 'j');
  t.same(
    network.sent.map((each) => each.record.type),
    [taskd.RecordType.JOB_PAUSE, taskd.RecordType.JOB_RESUME, taskd.RecordType.JOB_DELETE],
  );
  exists = false;
  for (const call of ['pause', 'resume', 'remove'] as const) {
    await t.rejects(client.jobs[call]('shop', 'j') as Promise<unknown>, { code: ErrorCode.NOT_FOUND }, call);
  }
  await t.rejects(client.jobs.list('nobody'), { code: ErrorCode.NOT_FOUND });
  t.equal(network.sent.length, 3);
});

t.test('an empty page does not end a list of runs', async (t) => {
  const { client } = open({
    // A scheduler examines a limited number of runs per request, and perhaps none of them matches.
    'scheduler.listRuns': ({ before }: taskd.ListRunsRequest) =>
      before === 9 ? { runs: [8, 7].map((run) => ({ shard: 3, run, state: taskd.RunState.DEAD })) } : { nextBefore: 9 },
  });
  t.match(await client.runs.list('shop'), [{ id: '3:8', state: 'DEAD' }, { id: '3:7' }]);
});

t.test('result repeats its long poll, even while a scheduler is away', async (t) => {
  let polls = 0;
  const { client, network } = open({
    'scheduler.getRun': ({ untilFinal }: taskd.GetRunRequest) => {
      t.ok(untilFinal);
      polls++;
      if (polls === 1) throw new TaskdError(ErrorCode.DEADLINE, 'no answer in time');
      if (polls === 2) throw new TaskdError(ErrorCode.CONNECTION_LOST, 'cut');
      if (polls === 3) return { run: { shard: 3, run: 8, state: taskd.RunState.RUNNING } };
      return { run: { shard: 3, run: 8, state: taskd.RunState.SUCCEEDED, result: Buffer.from('{"n":1}') } };
    },
  });
  const result = client.runs.result('3:8');
  await network.clock.advance(2_000);
  t.match(await result, { id: '3:8', state: 'SUCCEEDED', value: { n: 1 } });
  network.handlers['scheduler.getRun'] = (_request, options) => {
    network.clock.ms += options!.deadlineMs!;
    throw new TaskdError(ErrorCode.DEADLINE, 'no answer in time');
  };
  await t.rejects(client.runs.result('3:8', 45_000), { code: ErrorCode.DEADLINE, message: /45000 ms/ });
});

t.test('cancel rejects if the run has ended, and replay if it is not dead', async (t) => {
  let state = taskd.RunState.RUNNING;
  const { client, network } = open({
    'scheduler.getRun': ({ shard, run, atLeast }: taskd.GetRunRequest) => {
      return { run: { shard, run, app: 'shop', state: atLeast! > 39 ? taskd.RunState.CANCELLING : state } };
    },
  });
  t.equal((await client.runs.cancel('3:8')).state, 'CANCELLING');
  t.match(network.sent[0], { topicId: 9, partition: 3 });
  t.equal(taskd.RunCancel.decode(network.sent[0]!.record.value!).run, 8);
  await t.rejects(client.dead.replay('3:8'), { code: ErrorCode.CONFLICT, message: /RUNNING, not DEAD/ });
  state = taskd.RunState.SUCCEEDED;
  await t.rejects(client.runs.cancel('3:8'), { code: ErrorCode.CONFLICT });
  state = taskd.RunState.DEAD;
  t.same(await client.dead.replay('3:8'), { id: '3:41' });
  t.equal(network.sent.length, 2);
});

t.test('a client finds the owner of a shard by a hint or by trying, and also finds its next owner', async (t) => {
  const notOwner = new TaskdError(ErrorCode.NOT_OWNER, 'not here', { retry: Retry.OTHER, hint: '127.0.0.1:2' });
  const { client, network } = open({
    'scheduler.appStats@1': () => {
      throw notOwner;
    },
    'scheduler.appStats@2': () => ({ ready: 4, workers: [{ workerId: 'w', capacity: 8, processors: ['p'] }] }),
  });
  t.match(await client.apps.stats('shop'), {
    ready: 4,
    workers: [{ workerId: 'w', capacity: 8, processors: ['p'] }],
  });
  await client.apps.stats('shop');
  t.same(
    network.asked.filter((each) => each.name === 'scheduler.appStats').map((each) => each.at),
    ['127.0.0.1:1', '127.0.0.1:2', '127.0.0.1:2'],
    'the scheduler that answered last is asked first',
  );
  network.handlers['scheduler.appStats@2'] = () => {
    throw new TaskdError(ErrorCode.NOT_SENT, 'refused');
  };
  network.handlers['scheduler.appStats@1'] = () => ({ ready: 5 });
  network.known = [second, first];
  network.heard.length = 0;
  const answer = client.apps.stats('shop');
  await network.clock.advance(1_000);
  t.equal((await answer).ready, 5);
  t.same(
    network.heard,
    ['2 TaskdError: refused', '2 TaskdError: refused', '1 answered'],
    'the success or failure of each call is reported to the load balancer',
  );
});

t.test('without a scheduler, requests reject at their deadline with the reason', async (t) => {
  const { client, network } = open();
  network.known = [];
  const answer = client.apps.list();
  answer.catch(() => {});
  await network.clock.advance(11_000);
  await t.rejects(answer, { code: ErrorCode.NOT_READY, message: /no scheduler was found within 10000 ms/ });
});

t.test('close rejects pending requests', async (t) => {
  const { client, network } = open({
    'scheduler.getRun': () => {
      throw new TaskdError(ErrorCode.CONNECTION_LOST, 'cut');
    },
  });
  const result = client.runs.result('3:8');
  result.catch(() => {});
  await network.clock.advance(1_000);
  await client.close();
  await network.clock.advance(1_000);
  await t.rejects(result, { code: ErrorCode.CANCELLED });
  await t.rejects(client.apps.list(), { code: ErrorCode.CANCELLED });
  t.equal(network.clock.timersPending, 0);
});

t.test('topics can be listed and created', async (t) => {
  const { client } = open({
    'broker.describeTopics': () => ({ topics: [{ topicId: 2, name: 'a', partitions: 3, replicas: 1 }] }),
    'broker.createTopic': ({ name, partitions }: taskd.CreateTopicRequest) => ({
      topic: { topicId: 3, name, partitions, replicas: 1 },
    }),
  });
  t.match(await client.topics.list(), [{ topicId: 2, name: 'a', partitions: 3, internal: false }]);
  t.match(await client.topics.create('b', { partitions: 4 }), { topicId: 3, name: 'b', partitions: 4 });
});

t.test('if no scheduler confirms a stored command, its outcome is unknown', async (t) => {
  const { client, network } = open({});
  const answerUntilStored = (answer: object) => {
    const stored = network.sent.length;
    return () => {
      if (network.sent.length === stored) return answer;
      throw new TaskdError(ErrorCode.NOT_SENT, 'no connection');
    };
  };
  const calls = [
    [taskd.RunState.READY, () => client.jobs.put('shop', 'j', { processor: 'p' })],
    [taskd.RunState.READY, () => client.jobs.remove('shop', 'j')],
    [taskd.RunState.READY, () => client.runs.cancel('3:8')],
    [taskd.RunState.DEAD, () => client.dead.replay('3:8')],
  ] as const;
  for (const [state, call] of calls) {
    network.handlers['scheduler.getJob'] = answerUntilStored({ job: { name: 'j' } });
    network.handlers['scheduler.getRun'] = answerUntilStored({ run: { shard: 3, run: 8, app: 'shop', state } });
    const failed = t.rejects(call() as Promise<unknown>, {
      code: ErrorCode.OUTCOME_UNKNOWN,
      message: /is stored, but/,
    });
    await network.clock.advance(121_000);
    await failed;
  }
});

t.test('close waits for commands that are still looking up their app or their confirmation', async (t) => {
  const { client, network } = open({
    'scheduler.getJob': () => ({ job: { name: 'j' } }),
    'scheduler.getRun': () => ({ run: { shard: 3, run: 8, app: 'shop', state: taskd.RunState.READY } }),
  });
  const commands = Promise.allSettled([
    client.runs.submit('shop', { processor: 'p' }),
    client.jobs.update('shop', 'j', { processor: 'p', paused: true }),
    client.runs.cancel('3:8'),
  ]);
  const closed = client.close();
  await network.clock.advance(1);
  await closed;
  t.same(
    (await commands).map(({ status }) => status),
    ['fulfilled', 'fulfilled', 'fulfilled'],
  );
});
