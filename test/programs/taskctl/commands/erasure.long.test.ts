/** Labels, search, erasure and retention in taskctl, with a simulated server. */
import type { ControlClient } from '../../../../src/admin/operations/control-client.js';
import { silentLogger } from '../../../../src/base/logger.js';
import { applyJobs } from '../../../../src/programs/taskctl/apply-jobs.js';
import { control } from '../../../../src/programs/taskctl/control.js';
import { parseJobFile } from '../../../../src/programs/taskctl/job-file.js';
import { nodeRuntime } from '../../../../src/runtime/node/node-runtime.js';
import { NonRetryable, type ProcessorContext } from '../../../../src/worker/worker.js';
import { onStage, type Stage } from '../../../roles/scheduler/policy-world.js';
import { lines } from '../../../support/fake-control-client.js';
import { noNameServers } from '../../../support/fake-name-servers.js';
import t from '../../../support/tap.js';

const { files } = nodeRuntime(silentLogger);

function controlClient({ client: { jobs, runs, dead, bulk, calendars, apps } }: Stage): ControlClient {
  return { jobs, runs, dead, bulk, calendars, apps, close: async () => {} } as unknown as ControlClient;
}

/** Runs a command line, split at spaces. With an `answer`, there is a terminal, and its questions go to `err`. */
async function taskctl(
  stage: Stage,
  line: string | string[],
  answer?: string,
): Promise<{ code: number; out: string; err: string }> {
  const ended = { code: -1, out: '', err: '' };
  const ask = async (question: string): Promise<string> => {
    ended.err += question;
    return answer!;
  };
  ended.code = await control(typeof line === 'string' ? line.split(' ') : line, {
    ...{ files, lines, nowMs: stage.now(), environment: {}, nameServers: noNameServers, onStop: () => {} },
    sink: { out: (text) => void (ended.out += text), err: (text) => void (ended.err += text) },
    connect: async () => controlClient(stage),
    ask: answer === undefined ? undefined : ask,
  });
  return ended;
}

const submit = async (stage: Stage, rest: string): Promise<string> =>
  (await taskctl(stage, `runs submit a ${rest}`)).out.trim();
const processors = {
  echo: (given: unknown) => given,
  fail: () => Promise.reject(new NonRetryable('no')),
};

t.test('runs are found by labels, and a list continues at its cursor', (t) =>
  onStage(async (stage) => {
    await stage.worker(processors);
    const ended = await submit(stage, 'echo --args 7 --label tenant=acme --label document=d7');
    await stage.client.runs.result(ended);
    const waiting = await submit(stage, 'later --label tenant=acme');
    await submit(stage, 'later --label tenant=other');
    const { out, err } = await taskctl(stage, 'runs search --label tenant=acme --limit 1');
    t.match(out, new RegExp(`^ID +APP .* LABELS +ERROR\n${waiting} .* tenant=acme\n$`));
    const after = /--after '?([^\s']+)/.exec(err)![1];
    const rest = await taskctl(stage, `runs search --app a --label tenant=acme --after ${after} --json`);
    t.match(JSON.parse(rest.out), [{ id: ended, result: 7, labels: { document: 'd7' }, cursor: String }]);
    t.match(await taskctl(stage, 'runs search --label tenant=acme --label document=d8'), { err: /no matching runs/ });
    t.match((await taskctl(stage, `runs get ${ended}`)).out, /^labels +document=d7, tenant=acme$/m);
  }),
);

t.test('a label that looks like a mistake needs JSON, and is shown in quotes', (t) =>
  onStage(async (stage) => {
    for (const label of ['a', 'a=', '=b', 'a=1,b=2', 'a =b', 'a=b\r', 'a=\u202eb', '{a:1}', '{"a":1}']) {
      t.equal((await taskctl(stage, ['runs', 'search', '--label', label])).code, 2, label);
    }
    t.match(await taskctl(stage, 'dlq replay 0:1 --label a=1 --label a=2'), { code: 2, err: /given twice/ });
    const id = await submit(stage, 'p --label {"dn":"cn=a,dc=b","name":"x\u202ey\u200f"}');
    const shown = String.raw`dn="cn=a,dc=b", name="x\u202ey\u200f"`;
    for (const line of [`runs get ${id}`, 'runs ls a', 'runs search --label {"dn":"cn=a,dc=b"}']) {
      t.ok((await taskctl(stage, line)).out.includes(shown), line);
    }
  }),
);

t.test('the bulk commands select by labels', (t) =>
  onStage(async (stage) => {
    await stage.worker(processors);
    for (const tenant of ['acme', 'other']) {
      await submit(stage, `later --label tenant=${tenant}`);
      await stage.client.runs.result(await submit(stage, `fail --label tenant=${tenant}`));
    }
    t.match(await taskctl(stage, 'runs cancel --app a --label tenant=acme --yes'), { out: '1 of 1 run cancelled\n' });
    t.match(await taskctl(stage, 'dlq replay --all a --label tenant=acme --dry-run'), { err: /1 dead letter would/ });
    t.match(await taskctl(stage, 'dlq purge --all a --label tenant=acme --yes'), { out: /^1 of 1 dead letter/ });
    for (const line of ['runs cancel 0:1', 'dlq purge 0:1', 'dlq purge --group g']) {
      t.equal((await taskctl(stage, `${line} --label tenant=acme`)).code, 2, line);
    }
  }),
);

t.test('an erasure says how many runs it hits, and needs a yes', (t) =>
  onStage(async (stage) => {
    const ids: string[] = [];
    for (const tenant of ['acme', 'acme', 'b', 'c', 'd']) ids.push(await submit(stage, `p --label tenant=${tenant}`));
    const erased = async (): Promise<number> =>
      (await Promise.all(ids.map((id) => stage.client.runs.get(id)))).filter((run) => run.isErased).length;
    for (const rest of [
      '',
      ' --app a',
      ' --label tenant=b',
      ` ${ids[0]} --app a`,
      ` ${ids[0]} --key k`,
      ' --app a --key=',
    ]) {
      t.equal((await taskctl(stage, `runs erase --yes${rest}`)).code, 2, rest);
    }
    t.equal((await taskctl(stage, `runs erase --yes ${ids[0]} ${ids[0]}999`)).code, 3);
    const line = 'runs erase --app a --label tenant=acme';
    t.match(await taskctl(stage, line), { code: 2, err: /2 runs would be erased.*add --yes/ });
    for (const answer of ['', 'n', 'yesterday']) t.equal((await taskctl(stage, line, answer)).code, 2);
    t.match(await taskctl(stage, `${line} --dry-run --yes`), { out: `${ids[0]}\n${ids[1]}\n` });
    t.equal(await erased(), 0);

    t.match(await taskctl(stage, line, 'Y'), { code: 0, err: /^2 runs .*\[y\/N\]/, out: '2 of 2 runs erased\n' });
    t.match(await taskctl(stage, `runs erase ${ids[2]} ${ids[2]} --yes`), { out: '1 of 1 run erased\n' });
    t.equal(await erased(), 3);
    t.match((await taskctl(stage, `runs get ${ids[2]}`)).out, /^erased +yes$/m);

    t.match(await taskctl(stage, 'apps remove a --erase'), { code: 2, err: /would be erased: 2 runs;/ });
    t.equal((await taskctl(stage, 'apps rm mistyped --erase', 'y')).code, 3);
    await taskctl(stage, 'apps rm a --yes');
    t.match(await taskctl(stage, 'apps rm a --erase', 'y'), { code: 0, err: /would be erased: 2 runs\./ });
    t.equal(await erased(), 5);
    t.match(JSON.parse((await taskctl(stage, 'apps wipe a --json')).out), { app: 'a', left: Array });
  }),
);

t.test('an erasure by label names the other apps that have the label', (t) =>
  onStage(async (stage) => {
    for (const app of ['a', 'b', 'c']) await stage.client.runs.submit(app, { processor: 'p', labels: { tenant: 'x' } });
    const line = 'runs erase --app a --label tenant=x';
    const err = /other apps have runs with these labels too: b, c; /;
    t.match(await taskctl(stage, `${line} --dry-run`), { code: 0, err });
    t.match(await taskctl(stage, `${line} --yes`), { code: 0, out: '1 of 1 run erased\n', err });
    t.match(JSON.parse((await taskctl(stage, `${line} --yes --json`)).out), { total: 0, otherApps: ['b', 'c'] });
  }),
);

t.test('a retention keeps its other time, and asks if runs would expire now', (t) =>
  onStage(async (stage) => {
    t.match(await taskctl(stage, 'apps retention a --failed 30d'), {
      out: /succeeded +the server's limits\nfailed +30d/,
    });
    await stage.worker(processors);
    const id = await submit(stage, 'echo');
    await stage.elapse(90_000);
    t.match(await taskctl(stage, 'apps retention a --succeeded 5s'), { code: 2, err: /at least 1m/ });
    t.match(await taskctl(stage, 'apps retention a --succeeded 1m'), { code: 2, err: /1 run of a would expire/ });
    t.equal((await taskctl(stage, 'apps retention a --succeeded 1h')).code, 0);
    t.equal((await taskctl(stage, `runs get ${id}`)).code, 0);
    t.equal((await taskctl(stage, 'apps retention a --succeeded 1m', 'yes')).code, 0);
    await stage.elapse(60_000);
    t.equal((await taskctl(stage, `runs get ${id}`)).code, 3);
    await taskctl(stage, 'apps retention a --failed none');
    const { out } = await taskctl(stage, 'apps retention a --json');
    t.has(JSON.parse(out), { app: 'a', succeededMs: 60_000, failedMs: null });
  }),
);

t.test("a job's labels stay text in a file, and a crontab's export names their loss", (t) =>
  onStage(async (stage) => {
    const file = (labels: string): string =>
      `- { app: a, name: j, processor: exec, cron: '0 3 * * *', arguments: { command: /bin/date }, labels: ${labels} }`;
    const labels = { '007': '007', big: '1e3', flag: 'true', sum: '=1+1', version: '1.10' };
    const entries = parseJobFile(file('{ 007: 007, flag: true, big: 1e3, version: 1.10, sum: =1+1 }'), 'f');
    await applyJobs(controlClient(stage), entries);
    t.strictSame(parseJobFile((await taskctl(stage, 'jobs ls a --json')).out, 'f')[0]!.job.labels, labels);
    t.strictSame(parseJobFile(file('[a=1, b=2]'), 'f')[0]!.job.labels, { a: '1', b: '2' });
    for (const wrong of ['"a=1, b=2"', '{ a: }', '{ a: [1] }', '[a]'])
      t.throws(() => parseJobFile(file(wrong), 'f'), /f:1/);
    t.match((await taskctl(stage, 'export crontab a --user me --zone UTC')).err, /DIFFERS: a\/j: cron has no labels/);
    await taskctl(stage, 'jobs put a j --label none');
    t.equal((await stage.client.jobs.get('a', 'j')).labels, undefined);
  }),
);

t.test('an expired run tells its state to a duplicate, and its id erases its child', (t) =>
  onStage(async (stage) => {
    const flow = (_: unknown, { call }: ProcessorContext) => call('c', { processor: 'fail' }).catch(() => 0);
    await stage.worker({ ...processors, flow });
    const id = await submit(stage, 'flow --idempotency-key k');
    await stage.client.apps.setRetention('a', { succeededMs: 60_000 });
    await stage.elapse(90_000);
    const { code, out } = await taskctl(stage, 'runs submit a flow --idempotency-key k --wait --json');
    t.same([code, out && JSON.parse(out)], [0, { id, isDuplicate: true, state: 'SUCCEEDED' }]);
    await taskctl(stage, `runs erase ${id} --yes`);
    t.match((await stage.client.runs.searchPage()).runs, [{ processor: 'fail', isErased: true }]);
  }),
);

t.test('an erasure names the runs that still undo their steps, and --force erases them', (t) =>
  onStage(async (stage) => {
    const order = async (_: unknown, { step, waitFor }: ProcessorContext): Promise<void> => {
      await step('charge', () => 1, { undo: () => stage.elapse(600_000) });
      await waitFor('packed');
    };
    await stage.worker({ ...processors, order });
    const [undoing, ended] = [await submit(stage, 'order'), await submit(stage, 'echo')];
    await stage.elapse(1_000);
    const refused = await taskctl(stage, `runs erase ${undoing} ${ended} --yes`);
    t.match(refused.err, new RegExp(`1 of 2 runs erased.*cut off the undoing of ${undoing}:`, 's'));
    t.not(refused.code, 0);
    t.match(await taskctl(stage, 'apps rm a --erase --yes'), { code: refused.code, err: /cut off the undoing/ });
    t.match(await taskctl(stage, `runs erase ${undoing} --yes --force`), { code: 0, err: /effects may remain/ });
  }),
);

t.test('an erasure by id counts and erases a dead letter with its replay', (t) =>
  onStage(async (stage) => {
    const { runs, dead } = stage.client;
    await stage.worker(processors);
    const { id } = await runs.result(await submit(stage, 'fail --args 7'));
    const replay = await runs.result((await dead.replay(id)).id);
    t.match(await taskctl(stage, `runs erase ${id}`, 'y'), { code: 0, err: /2 runs/, out: /2 runs/ });
    t.match(await runs.get(replay.id), { isErased: true });
  }),
);
