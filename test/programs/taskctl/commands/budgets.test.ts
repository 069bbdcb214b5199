import type { ControlClient } from '../../../../src/admin/operations/control-client.js';
import { silentLogger } from '../../../../src/base/logger.js';
import { policyOf } from '../../../../src/model/policy.js';
import { applyJobs } from '../../../../src/programs/taskctl/apply-jobs.js';
import { control } from '../../../../src/programs/taskctl/control.js';
import { parseJobFile } from '../../../../src/programs/taskctl/job-file.js';
import { nodeRuntime } from '../../../../src/runtime/node/node-runtime.js';
import { Throttled } from '../../../../src/worker/worker.js';
import { onSplitStage, type SplitStage } from '../../../roles/scheduler/split/split-stage.js';
import { lines } from '../../../support/fake-control-client.js';
import { noNameServers } from '../../../support/fake-name-servers.js';
import t from '../../../support/tap.js';

const { files } = nodeRuntime(silentLogger);

/** Runs a command line, split at spaces. Resolves with all that it has printed. */
async function taskctl({ client, runtime }: SplitStage, line: string): Promise<string> {
  let printed = '';
  const print = (text: unknown): void => void (printed += text);
  const { jobs, runs, budgets, apps } = client;
  await control(line.split(' '), {
    ...{ files, lines, nowMs: runtime.clock.wallMs(), environment: {}, nameServers: noNameServers },
    onStop: () => {},
    sink: { out: print, err: print },
    connect: async () => ({ jobs, runs, budgets, apps, close: async () => {} }) as unknown as ControlClient,
  });
  return printed;
}

const usesIn = (yaml: string): unknown =>
  parseJobFile(`- app: a\n  name: j\n  processor: p\n  uses: ${yaml}\n`, 'jobs.yaml')[0]!.job.uses;

t.test('a job file has costs as a mapping, a list or text', async (t) => {
  for (const yaml of ['{ a: 1, b=c: 20 }', '[a=1, b=c=20]', 'a = 1, b=c=20', `'{"a":1,"b=c":20}'`]) {
    t.strictSame(usesIn(yaml), { a: 1, 'b=c': 20 }, yaml);
  }
  t.throws(() => usesIn('[a]'), { message: /jobs.yaml:4.*each budget with its cost/ });
  t.throws(() => usesIn('a=1,000'), { message: /without separators/ });
  t.throws(() => usesIn('[a=1, a=2]'), { message: /budget a is given twice/ });
  for (const cost of ['0', '1.5', 'many', '1000000001']) t.throws(() => usesIn(`{ a: ${cost} }`), { message: /uses/ });
});

t.test('budgets are changed and shown, and jobs and runs use them', (t) =>
  onSplitStage(
    async (stage) => {
      const run = (line: string): Promise<string> => taskctl(stage, line);
      t.match(await run('budgets put a api'), /give --rate, --concurrency, or both/);
      await run('budgets put a api --rate 2000000/h');
      t.match(await run('budgets put a api --concurrency 5'), /^rate +2000000\/1h\nspent +0\nconcurrency +5$/m);
      await run('budgets put a gpu --rate 1/s --concurrency 1');
      t.strictSame(JSON.parse(await run('--json budgets put a gpu --rate none')), {
        ...{ app: 'a', name: 'gpu', concurrency: 1 },
        ...{ spent: 0, inUse: 0, waiting: 0 },
      });

      const settings = { key: 'k', ordered: true, uses: { api: 5, gpu: 1 } };
      const job = await run('jobs put a j --processor p --key k --ordered --uses api=5 --uses gpu=1');
      t.match(job, /^ordered +yes$/m);
      t.match(job, /^uses +api=5, gpu=1$/m);
      const exported = await run('--json jobs get a j');
      t.notMatch(await run('jobs put a j --uses none --ordered off'), /uses|ordered/);
      await t.rejects(applyJobs(stage.client, parseJobFile(exported.replace('gpu', 'gpus'), 'f')), {
        message: /a has no budget gpus: create it with "taskctl budgets put" \(nothing was changed\)/,
      });
      t.strictSame(policyOf((await applyJobs(stage.client, parseJobFile(exported, 'f')))[0]!), settings);
      t.match(await run('budgets rm a gpu'), /job/);

      const id = (await run('runs submit a p --key k --ordered --uses api=2')).trim();
      t.match(await run(`runs get ${id}`), /^ordered +yes\nuses +api=2$/m);
      t.match(await run('runs submit a p --key k --overlap skip'), `run ${id} has this --key and is unfinished`);
      t.match(await run('runs submit a p --uses api=6'), /api/);

      const refuse = (): never => {
        throw new Throttled(600_000, 'api');
      };
      await stage.worker({ p: refuse, many: { batch: { size: 9, waitMs: 0 }, run: (items) => items } });
      await stage.elapse(1_000);
      t.match(await run('budgets ls a'), /^api +2000000\/1h +2 +5 +0 +1 +in 9m/m);
      t.match(await run('apps ls'), /THROTTLED\n.* budget api for 9m/);
      t.match(await run('apps workers a'), 'many (batches of 9)');
      t.match(await run(`runs steps ${id}`), 'the run was throttled 1 time');

      const rows = (name: string): string[] =>
        [
          ...stage.metrics[0]!.families()
            .find((family) => family.name === name)!
            .read(),
        ].map(({ labels, value }) => `${Object.values(labels!).join(' ')} ${value}`);
      t.same(rows('budget_limit'), ['a api rate 2000000', 'a api concurrency 5', 'a gpu concurrency 1']);
      t.same(rows('budget_used'), ['a api rate 2', 'a api concurrency 0', 'a gpu concurrency 0']);
      t.same(rows('budget_waiting_runs'), ['a api 1', 'a gpu 0']);
      t.same(rows('budget_throttled'), ['a api 1', 'a gpu 0']);
      t.same(rows('app_throttles'), ['a budget 1', 'a key 0', 'a processor 0']);
      t.same(rows('runs_throttled_total'), ['a 1']);

      await run('jobs rm a j');
      t.match(await run('budgets rm a gpu'), 'budget a/gpu is deleted');
    },
    { schedulers: 1 },
  ),
);
