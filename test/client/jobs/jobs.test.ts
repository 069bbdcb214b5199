import { digestOf, formatDigest } from '../../../src/base/digest.js';
import { ErrorCode, type JobChange, type Period } from '../../../src/client/client.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import { range } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';
import { inTurn, markingCodec, refusal, ScriptedClient } from './scripted-client.js';

const job = { app: 'shop', name: 'j', processor: 'p', version: 12, arguments: Buffer.from('"old"') };
const handlers = { getJob: () => ({ job }), getRun: () => ({ run: { state: taskd.RunState.READY } }) };

t.test("put, update, run and decode use the client's codec, also for falsy arguments", async (t) => {
  for (const value of [0, '', false, {}, []]) {
    const client = new ScriptedClient(handlers, { codec: markingCodec });
    await client.jobs.put('shop', 'j', { processor: 'p', arguments: value });
    await client.jobs.update('shop', 'j', { arguments: value });
    const encoded = { arguments: markingCodec.encode(value) };
    t.match(client.records(taskd.JobPut), [encoded, encoded]);
    client.network.sent.length = 0;
    await client.jobs.run('shop', 'j', { arguments: value });
    t.match(client.records(taskd.JobRun), [encoded]);
    t.same(client.decode(encoded.arguments), value);
  }
});

t.test('update keeps arguments in an artifact, and replaces either form by the other', async (t) => {
  const argumentsArtifact = formatDigest(digestOf(job.arguments));
  const large = { ...job, arguments: null, argumentsArtifact };
  const rows: [object, JobChange, text: string, artifact: string][] = [
    [large, { priority: 0 }, '', argumentsArtifact],
    [large, { arguments: 1 }, '1', ''],
    [large, { arguments: null }, '', ''],
    [job, { argumentsArtifact }, '', argumentsArtifact],
  ];
  for (const [before, change, ...after] of rows) {
    const client = new ScriptedClient({ getJob: () => ({ job: before }) });
    client.payloads.stored = async (_app, record) => record;
    await client.jobs.update('shop', 'j', change);
    const [put] = client.records(taskd.JobPut);
    t.same([Buffer.from(put!.arguments).toString(), put!.argumentsArtifact], after);
  }
});

t.test('run stores large arguments as an artifact, and get loads them', async (t) => {
  const client = new ScriptedClient(handlers);
  client.payloads.stored = async (_app, record) => ({ ...record, arguments: null, argumentsArtifact: 'stored' });
  client.payloads.load = async () => ({ bytes: Buffer.from('"loaded"') });
  await client.jobs.run('shop', 'j', { arguments: 'x'.repeat(2 ** 20) });
  t.equal(client.records(taskd.JobRun)[0]!.argumentsArtifact, 'stored');
  t.equal(client.decode((await client.jobs.get('shop', 'j')).arguments), 'loaded');
});

t.test('update checks expectedVersion for any change, and repeats only after a conflict', async (t) => {
  const client = new ScriptedClient(handlers);
  for (const change of [{ expectedVersion: 0 }, { expectedVersion: 13, paused: true }]) {
    await t.rejects(client.jobs.update('shop', 'j', change), { code: ErrorCode.CONFLICT });
  }
  client.answer({ getJob: inTurn({ job }, refusal(ErrorCode.INVALID), { job }) });
  await t.rejects(client.jobs.update('shop', 'j', { priority: 1, paused: true }), { code: ErrorCode.INVALID });
  t.match(client.records(taskd.JobPut), [{ isPausedCopied: true }]);
  client.answer({ getJob: ({ decided }: taskd.GetJobRequest) => ({ job: { ...job, paused: decided != null } }) });
  t.match(await client.jobs.update('shop', 'j', { paused: true }), { paused: true });
});

t.test('remove rejects if the scheduler refuses it', async (t) => {
  const { jobs } = new ScriptedClient({ getJob: inTurn({ job }, refusal(ErrorCode.CONFLICT)) });
  await t.rejects(jobs.remove('shop', 'j'), { code: ErrorCode.CONFLICT });
});

/** The job fires each millisecond. Each answer takes more than half of a call's time limit. */
function withFires(): ScriptedClient {
  const client = new ScriptedClient({}, { deliveryTimeoutMs: 10_000 });
  const slowly = (answer: object): object => {
    client.network.clock.ms += 6_000;
    return answer;
  };
  client.answer({
    jobFires: ({ fromMs, toMs, countMax }: taskd.JobFiresRequest) =>
      slowly({ firesMs: range(Math.min(countMax, toMs - fromMs + 1)).map((i) => fromMs + i) }),
    findRun: ({ atLeast }: taskd.FindRunRequest) => slowly({ run: atLeast === 41 ? 8 : atLeast }),
  });
  return client;
}

t.test('fires includes both ends of the period, and returns 1,000 times unless it has a limit', async (t) => {
  const client = withFires();
  const rows: [Period & { limit?: number }, first: number, count: number][] = [
    [{ fromMs: 5, toMs: 5 }, 5, 1],
    [{ fromMs: 4.2, toMs: 7.8 }, 5, 3],
    [{ fromMs: new Date(0), toMs: new Date(9_000) }, 0, 1_000],
    [{ fromMs: 1, toMs: 9_000, limit: 2_500 }, 1, 2_500],
    [{ fromMs: 1, toMs: 9_000, limit: 0 }, 1, 0],
  ];
  for (const [period, firstMs, count] of rows) {
    t.equal(String(await client.jobs.fires('shop', 'j', period)), String(range(count).map((i) => firstMs + i)));
  }
  t.match(client.requests('jobFires')[0], { name: 'j', forBackfill: false });
  await t.rejects(client.jobs.fires('shop', 'j', { fromMs: 6, toMs: 5 }), { message: 'ends before it begins' });
});

t.test('a backfill names the new or existing run of each time, for at most 10,000 times', async (t) => {
  const client = withFires();
  const traceparent = `00-${'a'.repeat(32)}-${'b'.repeat(16)}-01`;
  const runs = await client.jobs.backfill('shop', 'j', { fromMs: 5, toMs: 7 }, { traceparent });
  t.same(
    runs,
    ['3:40', '3:8', '3:42'].map((id, i) => ({ id, fireMs: 5 + i })),
  );
  t.match(
    client.records(taskd.JobRun),
    [5, 6, 7].map((fireMs) => ({ name: 'j', fireMs, traceparent })),
  );
  t.match(client.requests('jobFires'), [{ forBackfill: true }]);
  t.equal((await client.jobs.backfillFires('shop', 'j', { fromMs: 1, toMs: 10_000 })).length, 10_000);
  await t.rejects(client.jobs.backfill('shop', 'j', { fromMs: 0, toMs: 10_000 }), { code: ErrorCode.TOO_LARGE });
});

/** Each page has one job, and takes 4 s. Shard 3 has the apps `B` and `c`, and shard 4 has `a`. */
function withPages(onPage = (): void => {}): ScriptedClient {
  const client = new ScriptedClient({ listApps: () => ({ apps: [3, 4, 3].map((shard) => ({ shard })) }) });
  const page = (all: string[], after: string): object => {
    onPage();
    client.network.clock.ms += 4_000;
    const rest = all.filter((each) => each > after).map(([app, name]) => ({ ...job, app, name }));
    return { jobs: rest.slice(0, 1), more: rest.length > 1 };
  };
  client.answer({
    listJobs: ({ after }: taskd.ListJobsRequest) => page(['a1', 'a2', 'a3', 'a4'], `a${after}`),
    searchJobs: ({ shard, afterApp, after }: taskd.SearchJobsRequest) =>
      page(shard === 3 ? ['B8', 'B9', 'c1'] : ['a2', 'a3'], afterApp + after),
  });
  return client;
}

t.test('list and search are sorted, end at their limit of jobs or bytes, and say if there are more', async (t) => {
  const { jobs } = withPages();
  const rows: [() => ReturnType<typeof jobs.page>, string, hasMore: boolean][] = [
    [() => jobs.page('a', {}, 99), 'a1 a2 a3 a4', false],
    [() => jobs.page('a', { after: '1', limit: 2 }, 99), 'a2 a3', true],
    [() => jobs.page('a', { after: '2', limit: 2 }, 99), 'a3 a4', false],
    [() => jobs.page('a', { limit: 0 }, 99), '', true],
    [() => jobs.page('a', {}, 10), 'a1 a2', true],
    [() => jobs.searchPage({ limit: 5 }, 99), 'B8 B9 a2 a3 c1', false],
    [() => jobs.searchPage({ limit: 4 }, 99), 'B8 B9 a2 a3', true],
    [() => jobs.searchPage({ limit: 0 }, 99), '', true],
    [() => jobs.searchPage({ after: { app: 'a', name: '2' } }, 99), 'a3 c1', false],
    [() => jobs.searchPage({}, 10), 'B8 B9', true],
  ];
  for (const [call, ...expected] of rows) {
    const page = await call();
    t.same([page.jobs.map(({ app, name }) => app + name).join(' '), page.hasMore], expected, String(call));
  }
});

t.test('each page of a search has its conditions, and an abort stops the pages', async (t) => {
  const searching = withPages();
  const search = { app: 'B', text: 'night', failing: true };
  await searching.jobs.search({ ...search, limit: 2 });
  t.match(
    searching.requests('searchJobs'),
    [2, 1].map((countMax) => ({ ...search, shard: 3, jobsTopicId: 9, countMax })),
  );
  for (const method of ['listJobs', 'searchJobs']) {
    const stop = new AbortController();
    const { signal } = stop;
    const client = withPages(() => stop.abort(new Error('enough')));
    const call = method === 'listJobs' ? client.jobs.list('a', { signal }) : client.jobs.search({ app: 'B', signal });
    await t.rejects(call, { message: 'enough' });
    await client.network.clock.settle();
    t.equal(client.requests(method).length, 1);
  }
});
