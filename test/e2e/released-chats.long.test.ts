/** Values with types, the work of children, held runs, conversations and versions of a release hold with this tree. */
import { join } from 'node:path';
import { AskRejected, ErrorCode, type Run } from '../../src/client/client.js';
import { task } from '../../src/worker/worker.js';
import { poll } from '../support/poll.js';
import {
  chatApps,
  chatFlows,
  chatsDueMs,
  deskTasks,
  largeTyped,
  renamedFlow,
  sweepTask,
  typed,
} from '../support/released-chats.js';
import type { Program } from '../support/released-declared.js';
import { all, clusters, releasesFolder, releasesSince } from '../support/released-folders.js';
import t, { type Test } from '../support/tap.js';
import { type Reopened, reopen } from './released-checks.js';

interface Scene extends Reopened, Program {
  /** The effects that this tree has had, by run. */
  readonly effects: Record<string, string[]>;
  /** `name` is the run's idempotency key. */
  runOf(name: string): Promise<Run>;
}

async function values(t: Test, scene: Scene): Promise<void> {
  const { app, client, idOf, endOf, runOf, startWorker } = scene;
  await client.runs.signal(await idOf(app, 'typed'), 'go');
  await poll(async () => (await runOf('typed')).waitReason?.code === 'noLibraryWorker');
  t.has((await runOf('typed')).waitReason, { release: '0.6.0' }, 'the run needs a library that knows types');
  await startWorker(app, chatFlows(scene));
  t.strictSame(await endOf(app, 'typed'), [typed, typed, largeTyped], 'arguments, steps and signals keep their types');
}

async function leftWork(t: Test, { app, client: { dead, runs }, idOf, endOf, runOf, effects }: Scene): Promise<void> {
  for (const name of ['left', 'kept']) {
    await runs.cancel(await idOf(app, name));
    t.equal(await endOf(app, name), 'CANCELLED');
  }
  t.has(await runOf('left'), { isUndoIncomplete: true }, "a caller answers for its child's work");
  t.equal((await runOf('kept')).isUndoIncomplete, undefined, 'unless the call keeps it');

  const replay = await dead.replay(await idOf(app, 'all pages'));
  t.has((await runs.result(replay.id)).value, { succeeded: 2, failed: 0 }, 'a summary follows the replayed part');
  const [, waiting] = await all(runs.parts(await idOf(app, 'some pages')));
  await runs.cancel(waiting!.id!);
  t.has(await endOf(app, 'some pages'), { succeeded: 1, failed: 1 }, 'a map keeps its allowFailures');
  t.strictSame(effects, { left: ['free the seat'], kept: ['free the seat'], 'all pages': ['print 2'] });
}

async function conversations(t: Test, { app, client: { runs }, idOf, endOf }: Scene): Promise<void> {
  const approving = await idOf(app, 'approving');
  t.has(await all(runs.search({ app, waitsAbout: 'rent' })), [{ id: approving }]);
  await runs.signal(approving, 'approval', 'the rent', { about: 'rent' });
  t.strictSame(await endOf(app, 'approving'), ['the rent', 'no car'], 'a wait takes only the signal about it');

  await runs.signal(await idOf(app, 'stopped'), 'go');
  t.strictSame(await endOf(app, 'stopped'), [true, false], 'a call that the code has cancelled stays so');

  const chat = await idOf(app, 'chat');
  await runs.signal((await runs.steps(chat)).find(({ name }) => name === 'agent')!.child!.runId!, 'go');
  const events = await all(runs.watch(chat, { from: 'restart', children: true }));
  t.strictSame(
    events.flatMap((event) => (event.type === 'output' ? [event.value] : [])),
    ['turn 2', 'begun by old', 'ended by new'],
    'a watch finds the last restart, and the output of a child',
  );
}

async function heldRuns(t: Test, scene: Scene): Promise<void> {
  const { app, client, idOf, endOf, runOf, startWorker, effect, effects } = scene;
  const held = async () => (await all(client.runs.search({ app, onlyMismatched: true }))).map(({ id }) => id);
  t.strictSame(await held(), [await idOf(app, 'held until a catch-up'), await idOf(app, 'held')]);
  await client.runs.catchUp(await idOf(app, 'held until a catch-up'));
  await client.runs.signal(await idOf(app, 'caught up'), 'packed');
  await startWorker(app, renamedFlow(effect, 'bill'));
  for (const name of ['caught up', 'held until a catch-up']) await endOf(app, name);
  await poll(async () => (await runOf('held')).waitReason?.code === 'mismatch');
  await startWorker(app, renamedFlow(effect, 'charge'));
  await endOf(app, 'held');
  t.strictSame(effects, { 'caught up': ['ship'], 'held until a catch-up': ['bill', 'ship'], held: ['ship'] });
}

async function declarations(t: Test, scene: Scene): Promise<void> {
  const { app, client, idOf, endOf, runOf, startWorker } = scene;
  const { jobs, runs } = client;
  const counting = await idOf(app, 'counting');
  const askAgain = (idempotencyKey: string) => runs.ask(counting, 'add', 0, { idempotencyKey });
  t.has(await runOf('counting'), { refusedSignals: 1 });
  await t.rejects(askAgain('set aside'), { code: ErrorCode.INVALID });
  const rejection = await askAgain('rejected').catch((error: unknown) => error);
  t.equal(rejection instanceof AskRejected && String(rejection.cause), 'RangeError: refused by old');
  await t.rejects(runs.signal(counting, 'subtract', 1), { code: ErrorCode.INVALID }, 'a task keeps its signals');
  t.has(await jobs.list(app), [{ name: 'digest', isDeclared: true }]);
  t.equal(await endOf(app, 'enrol:ann'), 'old', "a run by name keeps its task's idempotency key");

  await startWorker(app, {}, { tasks: deskTasks(scene) });
  await runs.signal(counting, 'add', 7);
  t.equal(await endOf(app, 'counting'), 7);

  await startWorker(app, {}, { tasks: [sweepTask(scene, true)], jobSet: 'desk' });
  // `sweep` was not in its set when its fire was due.
  for (const name of ['digest', 'sweep']) {
    let fired: readonly Run[] = [];
    await poll(async () => (fired = (await runs.list(app)).filter(({ job }) => job === name)).length > 0);
    t.has([fired.length, await runs.result(fired[0]!.id)], [1, { value: 'new' }], `${name} catches up on its fire`);
  }
}

async function versions(t: Test, { app, client: { apps, budgets, calendars } }: Scene): Promise<void> {
  const settings: [read: Promise<{ version: number }>, put: (expectedVersion: number) => Promise<void>][] = [
    [budgets.get(app, 'seats'), (expectedVersion) => budgets.put(app, 'seats', { concurrency: 2, expectedVersion })],
    [
      calendars.describe(app, 'closed'),
      (expectedVersion) => calendars.put(app, 'closed', { days: [], expectedVersion }),
    ],
    [apps.limits(app), (expectedVersion) => apps.setLimits(app, { concurrency: 200, expectedVersion })],
    [apps.retention(app), (expectedVersion) => apps.setRetention(app, { failedMs: 86_400_000, expectedVersion })],
  ];
  for (const [read, put] of settings) {
    const { version } = await read;
    t.ok(version > 0, 'the setting has its version');
    await put(version);
    await t.rejects(put(version), { code: ErrorCode.CONFLICT });
  }
}

/** The topic and the group have the app's name. */
async function group(t: Test, { app: name, client }: Scene): Promise<void> {
  const audit = async () => (await client.audit.list({ kind: 'group', name })).entries;
  await poll(async () => (await audit()).length >= 2);
  const change = { via: 'client-1', after: { deadRecords: 1 } };
  t.has(await audit(), [
    { action: 'group.replay', ...change },
    { action: 'group.purge', ...change },
  ]);
  t.equal((await client.deadRecords.page(name)).total, 1);

  const got: string[] = [];
  const consumer = client.consumer({ group: name, topics: [name] });
  await consumer.run((record) => {
    if (got.push(`${record.text()} ${record.attempt}`) === 3) void consumer.close();
  });
  t.ok(got.includes('replayed 1'));
  t.strictSame(
    got.filter((each) => each !== 'replayed 1'),
    ['retried 2', 'behind the retried 1'],
    'a record keeps its attempts and its place',
  );
}

for (const release of releasesSince('0.6.0')) {
  for (const { name, size } of clusters) {
    await t.test(`the values, held runs and conversations of ${release} hold: ${name}`, async (t) => {
      const reopened = await reopen(t, join(releasesFolder, release, `chats-${name}`), size, chatsDueMs + 300_000);
      for (const app of chatApps) {
        const effects: Scene['effects'] = {};
        const effect = (run: string, what: string): void => void (effects[run] ??= []).push(what);
        const runOf = async (run: string) => reopened.client.runs.get(await reopened.idOf(app, run));
        const scene: Scene = { ...reopened, task, app, author: 'new', effect, effects, runOf };
        // `values` is first, because it starts the worker of the next two.
        for (const check of [values, leftWork, conversations, heldRuns, declarations, versions, group]) {
          await t.test(`${app}: ${check.name}`, (t) => check(t, scene));
          for (const run of Object.keys(effects)) delete effects[run];
        }
      }
    });
  }
}
