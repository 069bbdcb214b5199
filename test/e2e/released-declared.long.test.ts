/** Mailboxes, undos, declared tasks, job sets, paused workers and working days of a release hold with this tree. */

import { join } from 'node:path';
import type { Run } from '../../src/client/client.js';
import { task } from '../../src/worker/worker.js';
import { poll } from '../support/poll.js';
import {
  declaredApps,
  declaredDueMs,
  mailboxFlows,
  officeTasks,
  type Program,
  shopTasks,
  undoFlows,
} from '../support/released-declared.js';
import { clusters, releasesFolder, releasesSince } from '../support/released-folders.js';
import t, { type Test } from '../support/tap.js';
import { unversioned } from '../support/versions.js';
import { type Reopened, reopen } from './released-checks.js';

interface Scene extends Reopened, Program {
  readonly release: string;
  /** The effects that this tree has had, by run. */
  readonly effects: Record<string, string[]>;
  /** `name` is the run's idempotency key. */
  runOf(name: string): Promise<Run>;
}

async function mailboxes(t: Test, scene: Scene): Promise<void> {
  const { app, client, idOf, endOf, runOf, startWorker, effect, effects } = scene;
  const { runs } = client;
  t.has(await runOf('ended'), { state: 'SUCCEEDED', status: { items: 1 }, unreadSignals: 1 });
  t.has(await runOf('restarted'), { status: { items: 3 }, restarts: 1 });
  const cart = await idOf(app, 'restarted');
  const askAgain = (idempotencyKey: string) => runs.ask(cart, 'add', 'a repetition', { idempotencyKey });
  await runs.signal(await idOf(app, 'auction'), 'bid', 30);

  await startWorker(app, mailboxFlows('new', effect));
  t.equal(await askAgain('answered'), 'jam by old', 'a repeated ask gets the stored reply');
  t.equal(await askAgain('open'), 'bread by new', 'an open ask gets its reply');
  await runs.signal(cart, 'checkout');
  t.strictSame(await endOf(app, 'restarted'), ['tea', 'milk', 'jam', 'bread']);

  t.strictSame(await endOf(app, 'auction'), [10, 20], 'a wait gets only the signals from before its end');
  t.has(await runOf('auction'), { unreadSignals: 1 });
  await poll(() => effects['basket']?.length === 2);
  t.strictSame(effects['basket'], ['sell tea', 'sell milk'], 'unread signals start the next run');
}

async function deploys(t: Test, scene: Scene): Promise<void> {
  const { app, client, endOf, runOf, startWorker, effects } = scene;
  const { apps, jobs, runs, tasks } = client;
  const deploy = (version: 1 | 2 | 3) => startWorker(app, {}, { tasks: shopTasks(scene, version), jobSet: 'shop' });
  const jobsOfSet = async () => (await jobs.list(app)).filter(({ set }) => set === 'shop');
  const { hash, sinceMs, settings } = await tasks.get(app, 'ship');
  t.has(settings, { rate: { count: 2 } }, 'the newer declaration is the current one');

  // The newer worker is first. Without it, the older one would become current.
  await deploy(2);
  t.has(await jobsOfSet(), [{ name: 'tidy' }], 'the removed job is still gone');
  await deploy(1);
  t.has(await tasks.get(app, 'ship'), { hash, sinceMs, outdatedCount: 1 }, 'the older declaration is known');
  t.has(await jobsOfSet(), [{ name: 'report', paused: true }, { name: 'tidy' }], 'a job returns with its pause');
  t.has(await runOf('third parcel'), { waitReason: { code: 'rate' } }, "the backlog keeps to the task's rate");

  await deploy(3);
  t.equal(await endOf(app, 'third parcel'), 'SUCCEEDED', 'the backlog follows a new declaration');
  t.strictSame(effects, { 'third parcel': ['ship'] });
  t.equal(client.decode((await jobsOfSet())[0]!.arguments), 'version 3', 'the newest definition of a job holds');
  await apps.resume(app, { processor: 'report' });
  const report = (await runs.list(app)).find(({ job }) => job === 'report')!;
  t.equal((await runs.result(report.id)).value, 'version 1', 'the run of a removed job keeps its arguments');
}

async function declaredSettings(t: Test, scene: Scene): Promise<void> {
  const { app, client, idOf, endOf, runOf, startWorker, effects } = scene;
  const { apps, runs } = client;
  await apps.resume(app, { processor: 'invoice' });
  t.equal((await runOf('unprepared')).key, undefined, 'no worker has computed the key yet');
  t.has(await runOf('submitted'), { waitReason: { code: 'overlapTurn' } });
  const duplicate = runs.submit(app, { processor: 'invoice', idempotencyKey: 'ticket' });
  await t.rejects(duplicate, { message: /a run of "ticket" has/ }, 'an idempotency key keeps its task');

  await startWorker(app, {}, { tasks: Object.values(officeTasks(scene)) });
  await endOf(app, 'unprepared');
  // 0.5.0 gave a run its place only with its key.
  const firstTwo = scene.release === '0.5.0' ? ['with its key', 'prepared'] : ['prepared', 'with its key'];
  t.strictSame(effects['invoices'], [...firstTwo, 'unprepared'], 'a prepared run keeps its place');
  t.has(await runOf('prepared'), { key: 'customer-7', labels: { preparedBy: 'old' } });
  t.has(await runOf('unprepared'), { key: 'customer-7', labels: { preparedBy: 'new' } });

  await endOf(app, 'submitted');
  t.strictSame(effects['refreshes'], ['unlock scheduled', 'lock submitted'], 'a run waits for its scheduled rival');
  t.equal(await endOf(app, 'ticket'), 'old', "a run keeps its schema's default");
  await runs.signal(await idOf(app, 'offer'), 'accepted');
  t.equal(await endOf(app, 'offer'), 'old', 'a flow goes on with arguments that a schema has accepted before');
}

async function pausedWorker(t: Test, { app, client: { apps, runs }, endOf, runOf, startWorker }: Scene): Promise<void> {
  t.has((await apps.stats(app)).pausedWorkers, [{ workerId: 'canary' }]);
  await startWorker(app, { probe: (name) => name }, { workerId: 'canary' });
  const trial = (await runs.list(app)).find(({ job }) => job === 'probe')!;
  t.has(await runs.result(trial.id), { value: 'trial', workerId: 'canary' }, 'a paused worker gets its trial');
  t.has(await runOf('for any worker'), { waitReason: { code: 'workersPaused' } });
  await apps.resumeWorker(app, 'canary');
  t.equal(await endOf(app, 'for any worker'), 'for any worker');
}

async function schedules(t: Test, { app, client: { calendars, jobs } }: Scene): Promise<void> {
  t.strictSame(unversioned(await calendars.describe(app, 'office')), {
    days: ['03-04', '03-05', '03-06'],
    workdays: ['2026-03-08'],
  });
  const afterItsFire = async (name: string) => {
    await poll(async () => (await jobs.get(app, name)).fires > 0);
    return jobs.get(app, name);
  };
  const workingSundayMs = Date.parse('2026-03-08T09:05Z');
  t.has(await afterItsFire('workdays'), { onlyWorkdays: true, fires: 1, nextFireMs: workingSundayMs });
  const firstTuesdayMs = Date.parse('2026-04-07T09:05Z');
  t.has(await afterItsFire('spring'), { dialect: 'spring', fires: 1, nextFireMs: firstTuesdayMs });
}

const allUndos = ['undo old car', 'undo old seat', 'undo old room'];

/** For each run: its value or else its state, and its effects with this tree. */
const undoEnds: Record<string, [end: unknown, effects: string[]]> = {
  'not yet cancelled': ['CANCELLED', allUndos],
  overdue: ['TIMED_OUT', allUndos],
  'in time': ['SUCCEEDED', ['confirm']],
  failing: ['DEAD', allUndos.slice(1)],
  'failed undo': ['CANCELLED', ['undo old seat']],
  replayed: [{ keepsItsId: true }, ['render', 'confirm']],
  'killed in an undo': ['CANCELLED', allUndos.slice(1)],
};

async function undos(t: Test, { app, client, idOf, endOf, runOf, startWorker, effect, effects }: Scene): Promise<void> {
  const { apps, dead, runs } = client;
  t.has(await runOf('not yet cancelled'), { hasUndo: true });
  t.has(await runOf('failed undo'), { state: 'DEAD', isUndoIncomplete: true });
  const forced = await runOf('forced');
  t.has(forced, { state: 'CANCELLED', isUndoIncomplete: true });
  t.match(forced.error, /room.*seat.*car/, 'the error names the work that is left');
  t.equal((await apps.stats(app)).undoIncompleteTotal, 2);
  const { processors } = await apps.processors(app);
  t.equal(processors.find(({ name }) => name === 'trip')?.undoIncomplete?.[0], forced.id, 'the run needs attention');

  await startWorker(app, undoFlows('new', effect));
  await runs.cancel(await idOf(app, 'not yet cancelled'));
  await runs.signal(await idOf(app, 'in time'), 'paid');
  await runs.retryNow(await idOf(app, 'failing'));
  await dead.replay(await idOf(app, 'failed undo'));
  for (const [run, expected] of Object.entries(undoEnds)) {
    const end = await endOf(app, run);
    t.strictSame([end, effects[run], (await runOf(run)).isUndoIncomplete], [...expected, undefined], run);
  }
  t.match((await runOf('failing')).error, /no seat is left/, 'a run keeps its error through its undos');
}

for (const release of releasesSince('0.5.0')) {
  for (const { name, size } of clusters) {
    await t.test(`the mailboxes, undos and declarations of ${release} hold: ${name}`, async (t) => {
      const prefix = join(releasesFolder, release, `declared-${name}`);
      const reopened = await reopen(t, prefix, size, declaredDueMs + 300_000);
      // `undos` is last, because one of its runs waits until its lease is lost.
      for (const check of [mailboxes, deploys, declaredSettings, pausedWorker, schedules, undos]) {
        for (const app of declaredApps) {
          const effects: Scene['effects'] = {};
          const effect = (run: string, what: string): void => void (effects[run] ??= []).push(what);
          const runOf = async (run: string) => reopened.client.runs.get(await reopened.idOf(app, run));
          const scene: Scene = { ...reopened, release, task, app, author: 'new', effect, effects, runOf };
          await t.test(`${app}: ${check.name}`, (t) => check(t, scene));
        }
      }
    });
  }
}
