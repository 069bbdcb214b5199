import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { ControlClient } from '../../../../src/admin/operations/control-client.js';
import { silentLogger } from '../../../../src/base/logger.js';
import type { JobSearch } from '../../../../src/client/client.js';
import { parseServers } from '../../../../src/discovery/name-servers.js';
import { withFormat1 } from '../../../../src/model/job-definition.js';
import { policyOf } from '../../../../src/model/policy.js';
import { unfitWorker } from '../../../../src/processors/run-arguments.js';
import { applyJobs } from '../../../../src/programs/taskctl/apply-jobs.js';
import { control } from '../../../../src/programs/taskctl/control.js';
import { parseJobFile } from '../../../../src/programs/taskctl/job-file.js';
import { nodeRuntime } from '../../../../src/runtime/node/node-runtime.js';
import { AttemptContext } from '../../../../src/worker/attempts/attempt.js';
import { ClusterLink } from '../../../../src/worker/cluster-link.js';
import { NonRetryable } from '../../../../src/worker/worker.js';
import { WorkerDriver } from '../../../../src/worker/worker-driver.js';
import { address, onStage, range, type Stage } from '../../../roles/scheduler/policy-world.js';
import { lines } from '../../../support/fake-control-client.js';
import { noNameServers } from '../../../support/fake-name-servers.js';
import t from '../../../support/tap.js';
import { unversioned } from '../../../support/versions.js';

const { files } = nodeRuntime(silentLogger);

interface Ended {
  code: number;
  out: string;
  err: string;
}

/** Runs a command line, split at spaces. Presses Ctrl-C when standard error matches `stopAt`. */
async function taskctl({ client, now }: Stage, line: string, stopAt?: RegExp): Promise<Ended> {
  const ended = { code: -1, out: '', err: '' };
  let stop = (): void => {};
  const { jobs, runs, dead, bulk, calendars, apps } = client;
  ended.code = await control(line.split(' '), {
    ...{ files, lines, nowMs: now(), environment: {}, nameServers: noNameServers },
    onStop: (callback) => void (stop = callback),
    sink: {
      out: (text) => void (ended.out += text),
      err(text) {
        ended.err += text;
        if (stopAt?.test(text)) stop();
      },
    },
    connect: async () =>
      ({ jobs, runs, dead, bulk, calendars, apps, close: async () => {} }) as unknown as ControlClient,
  });
  return ended;
}

const fail = (): never => {
  throw new NonRetryable('no');
};

t.test('jobs are found by their labels and their last run, across apps', (t) =>
  onStage(async (stage) => {
    const { jobs, runs } = stage.client;
    await stage.worker({ fail });
    await jobs.put('c', 'Café', { processor: 'p', arguments: 'x'.repeat(60_000), description: 'Große\nΟΔΟΣΤ' });
    for (const i of range(12)) await jobs.put('b', `big-${i}`, { processor: 'p', arguments: 'x'.repeat(60_000) });
    await taskctl(stage, 'jobs put a bill --processor fail --description 每日对账ＡＢＣ --owner Ada --external-id 7');
    await runs.result((await jobs.run('a', 'bill')).id);
    const found = async (search: JobSearch): Promise<string[]> => (await jobs.search(search)).map(({ name }) => name);
    for (const text of ['对账abc', 'ａｄＡ', ' IL ']) t.same(await found({ text }), ['bill'], text);
    for (const text of ['CAFE\u0301', 'grosse οδος']) t.same(await found({ text }), ['Café'], text);
    t.same(await found({ text: 'abc ada' }), []);
    for (const search of [{ text: 'FAI' }, { processor: 'fail' }]) t.same(await found(search), ['bill']);
    for (const search of [{ processor: 'fai' }, { processor: 'p', failing: true }]) t.same(await found(search), []);
    t.match((await taskctl(stage, 'jobs ls --processor fail')).out, /^APP.*PROCESSOR.*\na +bill .* fail .*\n$/);
    const all = await found({});
    t.same(
      all,
      [
        'bill',
        ...range(12)
          .map((i) => `big-${i}`)
          .sort(),
        'Café',
      ],
      'a shard answers in several pages',
    );
    t.same(await found({ after: { app: 'b', name: 'big-8' }, limit: 2 }), ['big-9', 'Café']);
    t.match((await taskctl(stage, 'jobs ls --failing')).out, /^APP.*\na +bill +\d+:\d+ DEAD .* Ada +每日对账ＡＢＣ\n$/);
    t.match((await taskctl(stage, 'jobs ls a')).err, '1 failing job');

    await taskctl(stage, 'jobs put a bill --priority 3 --owner none');
    const [entry] = parseJobFile((await taskctl(stage, 'jobs ls a --json')).out, 'f');
    t.same([entry!.job.description, entry!.job.owner, entry!.job.externalId], ['每日对账ＡＢＣ', undefined, '7']);
    t.equal((await jobs.put('a', 'bill', { processor: 'fail' })).description, undefined);
    await t.rejects(jobs.update('a', 'bill', { owner: 'a\nb' }), /write one line/);
  }),
);

t.test('a worker that takes any processor gets external ids, and is listed with what it lacks', (t) =>
  onStage(async (stage) => {
    const { runtime, client } = stage;
    const worker = new WorkerDriver(runtime, new ClusterLink(runtime, parseServers([address]), 'a', 'executor'), {
      ...{ workerId: 'executor', incarnation: 1, slots: 2, prefetch: 0, processors: new Map() },
      anyProcessor: (name) => (_, context) => {
        if (name === 'moved') throw unfitWorker('no such handler');
        return `${name} ${AttemptContext.attemptOf(context).externalId}`;
      },
    });
    await worker.start();
    for (const name of ['moved', 'old'])
      await client.jobs.put('a', name, { processor: name, externalId: '7', retry: { attemptsMax: 1 } });
    const moved = await client.jobs.run('a', 'moved');
    t.match(await client.runs.result((await client.jobs.run('a', 'old')).id), { value: 'old 7' });
    t.match((await taskctl(stage, 'apps workers a')).out, /executor .* \(any\) +lacks moved\n/);
    await stage.worker({ moved: () => 'new' });
    t.match(await client.runs.result(moved.id), { value: 'new' });
    await worker.stop();
  }),
);

t.test('flags set and reset the settings, and the JSON output is a valid file', (t) =>
  onStage(async (stage) => {
    const { client } = stage;
    await client.calendars.put('a', 'off', ['12-25']);
    const cases: [string, object][] = [
      [
        '--every 150s --start 2040-01-01T00:00Z --end 2041-01-01T00:00Z --jitter 5s --calendars off --overlap queue-all --queue-max 7 --missed all --missed-within 400d --shared-with b,c',
        {
          ...{ everyMs: 150_000, startMs: Date.UTC(2040, 0), endMs: Date.UTC(2041, 0), jitterMs: 5_000 },
          ...{ calendars: ['off'], overlap: 'queue-all', queueMax: 7, missed: 'all' },
          ...{ missedWithinMs: 400 * 86_400_000, sharedWith: ['b', 'c'] },
        },
      ],
      [
        '--after-end 1h --key 007 --concurrency 2 --rate 10/min --share 3 --strategy failover --tags ["x,y","z"] --worker w --worker-zone eu --parts 4 --summary s',
        {
          ...{ afterEndMs: 3_600_000, key: '007', concurrency: 2, rate: { count: 10, perMs: 60_000 }, share: 3 },
          ...{ strategy: 'failover', tags: ['x,y', 'z'], worker: 'w', workerZone: 'eu', parts: 4, summary: 's' },
        },
      ],
      [
        '--after x/y,b::z --after-within 1d --broadcast',
        { after: ['x/y', { app: 'b', job: 'z' }], afterWithinMs: 86_400_000, broadcast: true },
      ],
    ];
    await client.jobs.put('b', 'z', { processor: 'p', sharedWith: ['a'] });
    for (const [flags, policy] of cases) {
      const put = await taskctl(stage, `jobs put a j --processor p ${flags} --json`);
      t.same(policyOf(await client.jobs.get('a', 'j')), policy, put.err);
      const reset = flags.match(/--[a-z-]+/g)!.map((flag) => `${flag} none`);
      await taskctl(stage, `jobs put a j ${reset.join(' ')}`);
      t.same(policyOf(await client.jobs.get('a', 'j')), {});
      t.same(policyOf((await applyJobs(client, parseJobFile(put.out, 'f')))[0]!), policy);
      await client.jobs.remove('a', 'j');
    }
    const put = await taskctl(stage, 'jobs put a j --processor p --every 150s --rate 5/s');
    t.match(put.out, /^every +2m30s\nrate +5\/1s$/m);
    t.match((await taskctl(stage, 'jobs ls a')).out, /SCHEDULE.*\na +j +p +every 2m30s /);
    t.match(await taskctl(stage, 'jobs put a j --cron @daily'), { code: 5, err: /add "--every none"/ });
    t.match(await taskctl(stage, 'jobs put a j --jitter 1h'), { code: 5, err: /--jitter is longer than --every/ });
    t.match(await taskctl(stage, 'jobs put a j --rate 5'), { code: 2, err: /such as 10\/1s/ });
    t.match(await taskctl(stage, 'jobs put a k --processor p --after b/z'), { code: 0, err: /"b\/z".*APP::JOB/ });
  }),
);

t.test('a file may reverse an edge, and a refused file leaves all settings as they were', (t) =>
  onStage(async ({ client }) => {
    const put = (...entries: string[]) =>
      applyJobs(client, parseJobFile(entries.map((each) => `- { app: a, processor: p, ${each} }`).join('\n'), 'f'));
    await put('name: x, every: 5m, rate: 10/1s', 'name: y, after: [x]');
    t.match(await put('name: x, after: [{ app: a, job: y }], tags: gpu', 'name: y'), [{ name: 'x' }, { name: 'y' }]);
    const policies = async () => (await client.jobs.list('a')).map(policyOf);
    const before = await policies();
    await t.rejects(put('name: x, every: 1h', 'name: y, after: z', 'name: z, after: y'), {
      message: /dependency cycle: y after z after y \(nothing was changed/,
    });
    const putAll = client.jobs.putAll.bind(client.jobs);
    const refusing = t.capture(client.jobs, 'putAll', (app, jobs) =>
      putAll(app, jobs.has('z') ? new Map(jobs).set('z', { processor: 'p', expectedVersion: 1 }) : jobs),
    );
    await t.rejects(put('name: x, every: 1h', 'name: z'), {
      message: /^the jobs of a: job z: .*nothing was changed\)$/,
    });
    const twoApps = '[{ app: a, name: x, processor: p, every: 1h }, { app: b, name: z, processor: p }]';
    await t.rejects(applyJobs(client, parseJobFile(twoApps, 'f')), { message: /changed and then restored.*: a\/x\)$/ });
    refusing.restore();
    t.same(await policies(), before);
    await t.rejects(put('name: x', 'name: y, every: 1h, calendars: off'), { message: /no calendar off.*nothing was/ });
    await client.jobs.put('a', 'old', withFormat1({ processor: 'p', cron: '0 3 * * *', overlap: 'skip' }));
    const [old] = await put('name: old, cron: "0 3 * * *", dialect: format-1, jitter: 1s');
    t.same([old!.dialect, policyOf(old!)], ['format-1', { jitterMs: 1_000 }], 'omitted settings get their defaults');
    t.throws(() => put('name: x, every: 1h, everyMs: 5'), /every and everyMs mean the same/);
    t.throws(() => put('name: x, after: [{ app: b, name: c }]'), /f:1, job a\/x: after: give exactly app and job/);
  }),
);

t.test('a file with a cycle or an unshared job is refused before it changes a job', (t) =>
  onStage(async ({ client }) => {
    const put = (...entries: string[]) =>
      applyJobs(client, parseJobFile(entries.map((each) => `- { processor: p, ${each} }`).join('\n'), 'f'));
    await put('app: a, name: report, after: [x, y]', 'app: a, name: last, after: report', 'app: b, name: own');
    const before = await client.jobs.list('a');
    const change = 'app: a, name: report, after: [y, z]';
    const follower = 'app: a, name: new, after: [{ app: b, job: own }]';
    const cases: [string, RegExp][] = [
      ['app: a, name: z, after: last', /cycle: report after z after last after report \(nothing was changed/],
      [follower, /job a\/new: the job b\/own is not shared.*add "a" to its sharedWith \(nothing was changed/],
    ];
    for (const [entry, message] of cases) {
      await t.rejects(put('app: a, name: poll, afterEnd: 1h', change, entry), { message });
      t.same(await client.jobs.list('a'), before);
    }
    t.same(await client.runs.list('a'), []);
    t.equal((await put(follower, 'app: b, name: own, sharedWith: a')).length, 2, 'the file itself may share the job');
  }),
);

t.test('dlq replay --all begins with the oldest run', (t) =>
  onStage(async (stage) => {
    const ids: string[] = [];
    for (const _ of range(12)) ids.push((await stage.client.runs.submit('a', { processor: 'p', key: 'k' })).id);
    const worker = await stage.worker({ p: fail });
    await stage.elapse(1_000);
    await worker.drain();
    await taskctl(stage, 'dlq replay --all a');
    const replays = await stage.client.runs.list('a', { states: ['READY'] });
    const origins = await Promise.all(replays.map(async ({ id }) => (await stage.client.runs.get(id)).replayOf));
    t.same(origins.reverse(), ids);
  }),
);

t.test('skips are shown with their reasons; fires are listed and backfilled', (t) =>
  onStage(async (stage) => {
    await taskctl(stage, 'jobs put a j --processor p --every 1s --overlap skip');
    await stage.elapse(3_500);
    const { out } = await taskctl(stage, 'jobs get a j');
    t.match(out, /^skipped +\d \(overlap \d\)$/m);
    t.match(out, /^skips +\S+Z .*overlap: an earlier run was unfinished$/m);
    await taskctl(stage, 'jobs put b j --processor p --cron @daily --zone Asia/Tokyo');
    t.equal(JSON.parse((await taskctl(stage, 'jobs fires b j --json')).out).length, 10);
    const backfill = 'jobs backfill b j --from 2020-01-01T00:00Z --to 2020-01-03T00:00Z';
    t.match(
      (await taskctl(stage, `${backfill} --dry-run`)).out,
      /^Thu 2020-01-02 00:00:00 Asia\/Tokyo = 2020-01-01T15/m,
    );
    t.same(await stage.client.runs.list('b'), []);
    const runs = JSON.parse((await taskctl(stage, `${backfill} --json`)).out);
    t.equal(runs.length, 2);
    t.match((await taskctl(stage, `runs get ${runs[1].id}`)).out, /^fire +2020-01-02T15:00:00Z/m);
  }),
);

t.test('a graph shows states and causes, and names stay text in pictures', (t) =>
  onStage(async (stage) => {
    const { client } = stage;
    const odd = 'x"]\\N&lt;<b>';
    await client.jobs.put('a', odd, { processor: 'bad', parts: 2 });
    await client.jobs.put('a', 'alone', { processor: 'p' });
    await client.jobs.put('a', 'report', { processor: 'p', after: [odd, 'absent'], sharedWith: ['b'] });
    await client.jobs.put('b', 'send', { processor: 'p', after: [{ app: 'a', job: 'report' }] });
    await stage.worker({ bad: fail });
    const { id } = await client.runs.result((await client.jobs.run('a', odd)).id);
    const { out } = await taskctl(stage, 'jobs graph a');
    t.same(out.match(/^\S+/gm), ['JOB', odd, 'absent', 'report', 'b::send']);
    t.match(out, new RegExp(`${id} +DEAD[^]*no such job[^]*^report .*no recent run .*absent`, 'm'));
    t.notMatch((await taskctl(stage, `jobs graph a ${odd}`)).out, /^absent/m);
    const dot = (await taskctl(stage, 'jobs graph a --format dot')).out;
    t.match(dot, String.raw`n0 [label="x\"]\\N&amp;lt;<b>\nDEAD"`);
    t.same(dot.match(/n\d -> n\d/g), ['n0 -> n2', 'n1 -> n2', 'n2 -> n3']);
    const mermaid = (await taskctl(stage, 'jobs graph a --format mermaid')).out;
    t.match(mermaid, 'n0["x#34;#93;#92;N#38;lt#59;#60;b#62;<br>DEAD"]');
    await client.jobs.put('a', 'absent', { processor: 'p' });
    t.match((await taskctl(stage, 'jobs graph a')).out, new RegExp(`^report .* ${id} `, 'm'));
  }),
);

t.test('runs are debounced', (t) =>
  onStage(async (stage) => {
    const keyed = 'runs submit a p --debounce-key k';
    const submit = `${keyed} --debounce-delay 1m`;
    const first = await taskctl(stage, `${submit} --debounce-max-delay 1h --args 1`);
    t.same(await taskctl(stage, `${submit} --args 2`), { code: 0, out: first.out, err: '' });
    for (const bad of [keyed, `${submit} --after 1s`, `${submit} --debounce-max-delay 1s`])
      t.match(await taskctl(stage, bad), { code: 2, err: /--debounce-delay/ });
  }),
);

t.test('runs are found by idempotency key, and maps list their parts', (t) => {
  const items = join(t.testdir({ items: '1\n2\n3\n' }), 'items');
  return onStage(async (stage) => {
    const submit = 'runs submit a later --after 1h --key k --idempotency-key once';
    const first = await taskctl(stage, submit);
    t.equal(first.err, '');
    t.match(await taskctl(stage, submit), { out: first.out, err: /earlier run .* has this idempotency key/ });
    t.match(JSON.parse((await taskctl(stage, `${submit} --json`)).out), { isDuplicate: true });
    const ofOther = await taskctl(stage, 'runs submit a other --idempotency-key once');
    t.match(ofOther, { out: '', err: /a run of "later" has its idempotency key/ });
    t.match((await taskctl(stage, 'runs get --app a --idempotency-key once')).out, /^key +k$/m);
    t.match(await taskctl(stage, 'runs cancel --app a --idempotency-key other'), { code: 3 });
    await taskctl(stage, 'runs cancel --app a --idempotency-key once');
    t.match(await stage.client.runs.get(first.out.trim()), { state: 'CANCELLED' });

    await stage.worker({ p: (n: unknown) => (n === 2 ? fail() : Number(n) * 10) });
    const map = await taskctl(stage, `runs map a p --items ${items} --wait`);
    t.match(map, { code: 7, out: /^parts +3: 2 succeeded, 1 failed$/m });
    const id = /^id +(\S+)/.exec(map.out)![1];
    t.match(await taskctl(stage, `runs parts ${id} --limit 2`), {
      out: /SUCCEEDED .* 10\n.*DEAD .*no\n$/,
      err: /--from 2/,
    });
    const [dead] = JSON.parse((await taskctl(stage, `runs parts ${id} --state dead --json`)).out);
    t.match((await taskctl(stage, `runs get ${dead.id}`)).out, `index 1 of 3 parts of run ${id}`);
  });
});

t.test('each line of a file of runs has its outcome', (t) => {
  const text = '{"processor":"p","arguments":[10.0]}\r\n\nnonsense\n{"processor":"p","priority":99}\n{"processor":"q"}';
  const file = join(t.testdir({ runs: text }), 'runs');
  return onStage(async (stage) => {
    const ended = await taskctl(stage, `runs submit-many a ${file}`);
    t.match(ended, {
      code: 1,
      out: /^1: \S+\n3: error: .*not JSON.*\n4: error: .*priority.*\n5: \S+\n$/,
      err: /2 of 4/,
    });
    const first = await stage.client.runs.get(/^1: (\S+)/.exec(ended.out)![1]!);
    t.equal(Buffer.from(first.arguments).toString(), '[10.0]');
  });
});

t.test('a run is watched until it ends', (t) =>
  onStage(async (stage) => {
    await stage.worker({ p: fail });
    const { id } = await stage.client.runs.submit('a', { processor: 'p', delayMs: 1_000 });
    t.match(await taskctl(stage, `runs watch ${id}`), { code: 7, out: /^SCHEDULED.*\nDEAD: [^\n]*no\n$/s });
    const { out } = await taskctl(stage, `runs watch ${id} --json`);
    t.match(JSON.parse(out.trim().split('\n').at(-1)!), { type: 'end', run: { id, state: 'DEAD' } });

    await stage.worker({ talk: (_, { emit, step }) => emit('a').then(() => step('s', () => emit({ b: 1 }))) });
    const talk = (await stage.client.runs.submit('a', { processor: 'talk' })).id;
    const { values } = await stage.client.runs.outputPage(talk, { waitMs: 5_000 });
    const { cursor } = values.find((each) => 'cursor' in each)!;
    await stage.client.runs.result(talk);
    t.match(await taskctl(stage, `runs watch ${talk} --after ${cursor}`), {
      out: /^#1 output 2 of step "s": {"b":1}\nSUCC/,
    });
  }),
);

t.test('removing jobs names those that run after them, and changing a job of a set warns', (t) =>
  onStage(async (stage) => {
    const { jobs } = stage.client;
    await jobs.put('a', 'x-1', { processor: 'p', sharedWith: ['b', 'missing'], set: 'web' });
    await jobs.put('a', 'x-2', { processor: 'p', after: ['x-1'] });
    await jobs.put('b', 'copy', { processor: 'p', after: [{ app: 'a', job: 'x-1' }] });
    t.match(await taskctl(stage, 'jobs put a x-1 --priority 2'), { err: /the next deploy undoes this change/ });
    t.match(await taskctl(stage, 'jobs rm a --name x-*'), { code: 2, err: /--after: b\/copy\n/ });
    t.match(await taskctl(stage, 'jobs rm a x-1'), { code: 0, err: /--after: a\/x-2, b\/copy\n/ });
    t.equal((await taskctl(stage, 'jobs rm a x-2')).err, '');
  }),
);

t.test('bulk actions count first, need --yes to destroy, and can be stopped', (t) =>
  onStage(async (stage) => {
    const { client } = stage;
    for (const name of ['x-1', 'x-2', 'y']) await client.jobs.put('a', name, { processor: 'p' });
    t.match(await taskctl(stage, 'jobs pause a --name x-*'), {
      out: '2 of 2 jobs paused\n',
      err: /2 jobs to be paused/,
    });
    t.equal((await taskctl(stage, 'jobs resume a --all --dry-run')).out, 'x-1\nx-2\n');
    t.match(await taskctl(stage, 'jobs rm a --all'), { code: 2, err: /3 jobs would be deleted.*--yes/ });
    await taskctl(stage, 'jobs rm a --name x-* --yes');
    await Promise.all(range(250).map((i) => client.runs.submit('a', { processor: 'p', key: i < 5 ? 'kept' : 'gone' })));
    for (const line of [
      'jobs rm a --yes',
      'jobs rm a y --all --yes',
      'jobs rm a y --dry-run',
      'runs cancel --app a',
      'runs cancel --app a --key= --yes',
      'runs cancel 1:1 --dry-run',
      'dlq purge 1:1 --job j',
      'dlq purge --all a --error x --yes',
      'apps rm a',
    ]) {
      t.equal((await taskctl(stage, line)).code, 2, line);
    }
    t.match(await client.jobs.list('a'), { length: 1, 0: { name: 'y' } });
    const cancel = 'runs cancel --app a --key gone --yes';
    t.match(await taskctl(stage, cancel, /200 of/), { code: 1, err: /stopped with 200 of 245 runs cancelled/ });
    t.same(JSON.parse((await taskctl(stage, `${cancel} --json`)).out), { total: 45, done: 45, skipped: 0 });

    const worker = await stage.worker({ p: fail });
    await stage.elapse(1_000);
    await worker.drain();
    t.match(await taskctl(stage, 'dlq replay --all a --key other'), { code: 0, out: /^$/ });
    const replay = await taskctl(stage, 'dlq replay --all a --key kept', /2 of/);
    t.match(replay, { code: 1, out: /^RUN +REPLAYS\n(.+\n){3}$/, err: /stopped with 3 of 5/ });
    await taskctl(stage, `dlq purge ${(await client.dead.list('a'))[0]!.id}`);
    t.match(await taskctl(stage, 'dlq purge --all a'), { code: 2, err: /1 dead letter would be purged/ });
    t.match(await taskctl(stage, 'dlq purge --all a --before 2001-01-01 --yes'), { out: /^0 of 0/ });
    await taskctl(stage, 'dlq purge --all a --yes');
    t.match(await taskctl(stage, 'apps rm a --yes'), { out: /1 job, 3 unfinished runs and 0 dead letters/ });
    t.same(await client.apps.list(), []);
  }),
);

t.test('pausing an app and its processors', (t) =>
  onStage(async (stage) => {
    await taskctl(stage, 'jobs put a j --processor send');
    t.match(await taskctl(stage, 'apps pause a --processor sennd'), { code: 0, err: /did you mean "send"/ });
    await taskctl(stage, 'apps pause a --processor send');
    t.match((await taskctl(stage, 'apps ls')).out, /PAUSED\na .* send,sennd\n/);
    t.match((await taskctl(stage, 'apps resume a --processor send')).out, /is resumed; still paused: sennd/);
    await taskctl(stage, 'apps pause a');
    t.match(await taskctl(stage, 'apps resume a --processor send'), { code: 5 });
    t.match((await taskctl(stage, 'apps resume a')).out, /is resumed; still paused: sennd/);
    await taskctl(stage, 'apps resume a --processor sennd');
    t.notMatch((await taskctl(stage, 'apps ls')).out, /PAUSED/);
  }),
);

t.test('working days come from feeds, and survive an export of the calendar and its job', (t) => {
  const feed = (date: string, isOffDay: boolean): string => JSON.stringify({ days: [{ date, isOffDay }] });
  const files = { off: feed('2030-10-11', true), on: feed('2030-10-12', false), clash: '2030-10-12' };
  const folder = t.testdir(files);
  const [off, on, clash, saved] = [...Object.keys(files), 'saved'].map((name) => join(folder, name));
  return onStage(async (stage) => {
    const put = `calendars put a cn --file ${off} --file ${on}`;
    t.match(await taskctl(stage, put), { out: /has 1 day$/m, err: /left out; --make-up-days stores it/ });
    t.match(await taskctl(stage, `${put} --make-up-days --with-working-days`), { code: 2, err: /cannot be used with/ });
    t.match(await taskctl(stage, `${put} --make-up-days --file ${clash} --dry-run`), {
      code: 2,
      err: /2030-10-12 is both/,
    });
    t.match(await taskctl(stage, `${put} --make-up-days`), { out: /has 1 day off and 1 working day$/m });
    t.equal((await taskctl(stage, 'calendars get a cn')).out, '2030-10-11\n2030-10-12 workday\n');
    for (const format of ['', ' --json']) {
      writeFileSync(saved!, (await taskctl(stage, `calendars get a cn${format}`)).out);
      await taskctl(stage, `calendars put a cn --file ${saved}`);
      t.same(unversioned(await stage.client.calendars.describe('a', 'cn')), {
        days: ['2030-10-11'],
        workdays: ['2030-10-12'],
      });
    }
    await taskctl(stage, 'jobs put a j --processor p --cron @daily --dialect spring --only-workdays --calendars cn');
    writeFileSync(saved!, (await taskctl(stage, 'jobs ls a --json')).out);
    await taskctl(stage, 'jobs rm a j');
    t.match((await taskctl(stage, `jobs put --file ${saved}`)).out, /@daily \(spring\) on working days/);
    const { out } = await taskctl(stage, 'jobs fires a j --from 2030-10-10 --to 2030-10-14');
    t.same(out.match(/^\w{3}(?= 2030)/gm), ['Thu', 'Sat', 'Mon']);
    t.match((await taskctl(stage, 'calendars ls a')).out, /WORKDAYS.*\ncn +1 +1 +\d+ +j$/m);

    const weekdays = '- { app: a, name: k, processor: p, cron: "0 9 * * 1-5", calendars: [cn], onlyWorkdays: true }\n';
    writeFileSync(saved!, `${weekdays}- { app: a, name: l, processor: p, cron: "0 0 9 1-7 * MON" }`);
    t.match((await taskctl(stage, `jobs put --file ${saved}`)).err, /--dialect spring.*nothing was changed/s);
    writeFileSync(saved!, weekdays);
    t.match((await taskctl(stage, `jobs put --file ${saved}`)).err, /WARNING: a\/k: cron .* working weekend/);
  });
});

t.test('limits and calendars of an app', (t) => {
  const event = (start: string): string => `BEGIN:VEVENT\nDTSTART:${start}\nEND:VEVENT\n`;
  const ics = `BEGIN:VCALENDAR\n${event('20300101')}${event('20300102T090000')}END:VCALENDAR\n`;
  const path = join(t.testdir({ ics }), 'ics');
  return onStage(async (stage) => {
    await taskctl(stage, 'apps limits a --concurrency 5 --rate 10/1s');
    t.match((await taskctl(stage, 'apps limits a --concurrency none')).out, /concurrency +no limit\nrate +10\/1s/);
    t.same(unversioned(await stage.client.apps.limits('a')), { rate: { count: 10, perMs: 1_000 } });
    const put = `calendars put a off --file ${path}`;
    t.match(await taskctl(stage, put), { code: 2, err: /ics:6: DTSTART has a time of day.*--skip-unsupported/ });
    t.match(await taskctl(stage, 'calendars get a off'), { code: 3 });
    t.match(await taskctl(stage, `${put} --skip-unsupported`), { code: 0, err: /left out: .*ics:6/ });
    t.equal((await taskctl(stage, 'calendars get a off')).out, '2030-01-01\n');
    await taskctl(stage, 'jobs put a j --processor p --every 1d --calendars off');
    t.match((await taskctl(stage, 'calendars ls a')).out, /^off +1 +\d+ +j$/m);
    t.match(await taskctl(stage, 'calendars rm a off'), { code: 5 });
    await taskctl(stage, 'jobs rm a j');
    t.match(await taskctl(stage, 'calendars rm a off'), { code: 0 });
  });
});

t.test('apps split and apps merge', (t) =>
  onStage(async (stage) => {
    await stage.worker({ p: () => {} });
    t.match(await taskctl(stage, 'apps split a'), { code: 2, err: /--groups/ });
    t.match(await taskctl(stage, 'apps split a --groups 9'), { err: /at most 4/ });
    t.match(await taskctl(stage, 'apps split a --groups 2'), { code: 0, out: /is split over the shards \d, \d/ });
    t.match((await taskctl(stage, 'apps ls')).out, /\d,\d \(by hand\)/);
    t.match(await taskctl(stage, 'apps merge a'), { code: 0, out: /is merged/ });
    t.notMatch((await taskctl(stage, 'apps ls')).out, /,|by hand/);
  }),
);

t.test("times without an offset are in the job's zone, or else in UTC, whatever TZ is", (t) => {
  const before = process.env['TZ'];
  process.env['TZ'] = 'America/Denver';
  t.teardown(() => void (before === undefined ? delete process.env['TZ'] : (process.env['TZ'] = before)));
  const entry = (more: string) => parseJobFile(`{ app: a, name: j, processor: p, ${more} }`, 'f')[0]!.job;
  t.has(entry('start: 2040-01-01 09:00, zone: Asia/Tokyo'), { startMs: Date.UTC(2040, 0, 1) });
  t.has(entry('end: 2040-01-01'), { endMs: Date.UTC(2040, 0, 1) });
  t.has(entry('end: 2040-01-01 09:00, zone: CET, dialect: format-1'), { endMs: Date.UTC(2040, 0, 1, 8) });
  // The clocks skip this midnight.
  t.has(entry('end: 2018-11-04, zone: America/Sao_Paulo'), { endMs: Date.UTC(2018, 10, 4, 3) });
  t.throws(() => entry('end: 2040-01-01, zone: Tokyo'), /f:1, job a\/j: end: .*Asia\/Tokyo/);
  t.throws(() => entry('end: 2025-10-26 02:30, zone: Europe/Berlin'), /end: .*occurs twice in Europe\/Berlin/);
  return onStage(async (stage) => {
    const put = async (flags: string) => {
      await taskctl(stage, `jobs put a j ${flags}`);
      return stage.client.jobs.get('a', 'j');
    };
    const first = '--processor p --cron @daily --zone Asia/Tokyo --start 2040-01-01T09:00';
    t.has(await put(first), { startMs: Date.UTC(2040, 0, 1) });
    t.has(await put('--end 2041-01-01T09:00'), { endMs: Date.UTC(2041, 0, 1) });
    t.has(await put('--zone none --end 2041-01-01T09:00'), { endMs: Date.UTC(2041, 0, 1, 9) });
    t.has(await put('--zone +02:00 --end 2041-01-01T09:00'), { endMs: Date.UTC(2041, 0, 1, 7) });
    const skipped = await taskctl(stage, 'jobs put a j --zone Europe/Berlin --start 2025-03-30T02:30');
    t.match(skipped, { code: 2, err: /--start: .*does not exist in Europe\/Berlin/ });
    await put('--zone Asia/Tokyo --start none --end none');
    for (const command of ['fires', 'backfill --dry-run']) {
      const { out } = await taskctl(stage, `--json jobs ${command} a j --from 2020-01-01 --to 2020-01-01T12:00`);
      t.same(JSON.parse(out), [{ fire: '2019-12-31T15:00:00.000Z' }], command);
    }
  });
});

t.test('keys and worker ids with invisible characters are refused', (t) =>
  onStage(async (stage) => {
    const starts = ['--idempotency-key', '--key', '--worker', '--worker-zone'].map((flag) => `runs submit a p ${flag}`);
    for (const start of [...starts, 'jobs put a j --processor p --key', 'runs get --app a --idempotency-key']) {
      for (const key of ['k\r', '\ufeffk']) {
        t.match(await taskctl(stage, `${start} ${key}`), { code: 2, err: /carriage return|byte-order mark/ }, start);
      }
    }
    t.match(await taskctl(stage, 'runs submit a p --key k\u200b'), { code: 2, err: /U\+200B/ });
    // The library allows any key, and the output of "jobs get" must remain a valid file.
    await stage.client.jobs.put('a', 'j', { processor: 'p', key: 'k\r' });
    t.equal(parseJobFile((await taskctl(stage, '--json jobs get a j')).out, 'f')[0]!.job.key, 'k\r');
  }),
);

t.test('only a bare "none" resets a value that may be any text', (t) =>
  onStage(async (stage) => {
    await taskctl(stage, 'jobs put a j --processor p --args "none" --key None --tags NONE --timeout None');
    const job = await stage.client.jobs.get('a', 'j');
    t.same([Buffer.from(job.arguments).toString(), job.key, job.tags], ['"none"', 'None', ['NONE']]);
    await taskctl(stage, 'jobs put a j --args none --key none --tags none');
    const reset = await stage.client.jobs.get('a', 'j');
    t.same([reset.arguments.length, policyOf(reset)], [0, {}]);
  }),
);

t.test('new names must have a URL, and existing names are kept', (t) =>
  onStage(async (stage) => {
    for (const names of ['a .', 'a ..', '.. j']) {
      t.match(await taskctl(stage, `jobs put ${names} --processor p`), { err: /URL/ }, names);
    }
    await stage.client.jobs.put('.', '..', { processor: 'p' });
    t.match(await taskctl(stage, 'jobs put . .. --priority 1'), { code: 0 });
    t.match(await taskctl(stage, 'jobs put . ... --processor p'), { code: 0 });
  }),
);

t.test('messages name a typographic dash, a repeated key and a space before a URL', (t) =>
  onStage(async (stage) => {
    const put = async (flags: string) => (await taskctl(stage, `jobs put a j --processor http ${flags}`)).err;
    t.match(await put('\u2013paused'), /typographic dash: write --paused/);
    t.match(await put('--args {"a":1,"a":2}'), /give each key only once/);
    t.match(await put('--args {"url":"\\u0020http://127.0.0.1/"}'), /url.*begins with whitespace/);
    t.match(await put('--args {"url":"http://u:50%off@127.0.0.1/"}'), /write % as %25/);
  }),
);
